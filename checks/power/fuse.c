// Preloaded into a process of the power test. Kills the process instead of its sync with the number FUSE_SYNC.
// With FUSE_IGNORES_SYNCS, the earlier syncs do nothing.
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static atomic_long syncs_begun;

static int sync_unless_blown(long system_call, int descriptor) {
    if (++syncs_begun >= atol(getenv("FUSE_SYNC"))) {
        raise(SIGKILL);
    }
    return getenv("FUSE_IGNORES_SYNCS") ? 0 : syscall(system_call, descriptor);
}

int fsync(int descriptor) { return sync_unless_blown(SYS_fsync, descriptor); }

int fdatasync(int descriptor) { return sync_unless_blown(SYS_fdatasync, descriptor); }
