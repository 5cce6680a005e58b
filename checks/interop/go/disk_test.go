package interop

import (
	"context"
	"fmt"
	"os/exec"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// A disk simulates the syncs of one process: each sync takes a chosen time, and does not reach the real disk.
//
// The kernel passes the syncs to this test, as seccomp_unotify(2) describes. Other system calls run at full speed, and
// the time can change while the process runs. strace offers only one of these two properties at a time.
type disk struct{ extraNanoseconds atomic.Int64 }

const healthySyncTime = 2 * time.Millisecond

// start starts a process that uses the disk until the end of the test.
func (d *disk) start(t *testing.T, process *exec.Cmd) error {
	started := make(chan error)
	go func() {
		// The process inherits the filter from this thread. The thread stays locked, so it ends with the goroutine.
		runtime.LockOSThread()
		listener, err := interceptSyncs()
		if err != nil {
			started <- err
			return
		}
		defer unix.Close(int(listener))
		started <- process.Start()
		d.answerSyncs(t.Context(), listener)
	}()
	return <-started
}

// requireSimulatedDisks skips the test if the kernel or the container does not let it intercept syncs.
func requireSimulatedDisks(t *testing.T) {
	process := exec.Command("true")
	if err := new(disk).start(t, process); err != nil {
		fmt.Printf("SKIPPED: %s needs the user notifications of seccomp: %v\n", t.Name(), err)
		t.SkipNow()
	}
	assume(process.Wait())
}

// interceptSyncs returns a descriptor that receives the syncs of the calling thread and of its children.
func interceptSyncs() (uintptr, error) {
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // The number of the system call is at offset 0.
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: unix.SYS_FSYNC, Jt: 2},
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: unix.SYS_FDATASYNC, Jt: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF},
	}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return 0, err
	}
	listener, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_NEW_LISTENER,
		uintptr(unsafe.Pointer(&unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]})))
	if errno != 0 {
		return 0, errno
	}
	return listener, nil
}

func (d *disk) answerSyncs(ctx context.Context, listener uintptr) {
	var syncs sync.WaitGroup
	defer syncs.Wait()
	for ctx.Err() == nil {
		if ready, _ := unix.Poll([]unix.PollFd{{Fd: int32(listener), Events: unix.POLLIN}}, 500); ready <= 0 {
			continue
		}
		// The structs seccomp_notif and seccomp_notif_resp both begin with the ID of the call. Zeros mean success.
		var call [10]uint64
		if _, _, errno := unix.Syscall(unix.SYS_IOCTL, listener, unix.SECCOMP_IOCTL_NOTIF_RECV, uintptr(unsafe.Pointer(&call))); errno != 0 {
			continue
		}
		syncs.Go(func() {
			sleep(ctx, healthySyncTime+time.Duration(d.extraNanoseconds.Load()))
			answer := [3]uint64{call[0]}
			// The kernel refuses the answer if a signal has interrupted the sync.
			_, _, _ = unix.Syscall(unix.SYS_IOCTL, listener, unix.SECCOMP_IOCTL_NOTIF_SEND, uintptr(unsafe.Pointer(&answer)))
		})
	}
}
