package interop

import (
	"fmt"
	"syscall"
	"time"
)

type faultKind string

const (
	noFault   faultKind = ""
	slowSyncs faultKind = "slow syncs"
	slowLinks faultKind = "slow peer links"
	killed    faultKind = "death"
	suspended faultKind = "suspension"
	throttled faultKind = "pauses for 90 of each 100 ms"
)

// A lastingFault begins in a running cluster, and lasts until the end of the trial.
type lastingFault struct {
	kind   faultKind
	target role
	// Each sync, or each direction of a link, takes this time.
	delay time.Duration
}

func (f lastingFault) String() string {
	if f.kind == noFault {
		return "no fault"
	}
	if f.delay == 0 {
		return fmt.Sprintf("%s (%v)", f.kind, f.target)
	}
	return fmt.Sprintf("%s (%v, %v)", f.kind, f.target, f.delay)
}

// stops reports whether the member with this role answers no call during the fault.
func (f lastingFault) stops(r role) bool {
	return f.target == r && (f.kind == killed || f.kind == suspended)
}

// prepareForFault gives a member its simulated disk, and a relay if the fault needs one.
func (r *trial) prepareForFault(m *member) {
	m.disk = new(disk)
	if r.fault.kind == slowLinks {
		m.advertisedURL = r.links.listen(r.t, m.peerURL)
	}
}

func (r *trial) beginFault() {
	for n, m := range r.cluster.members {
		if r.fault.target != allMembers && r.fault.target != role(n) {
			continue
		}
		switch r.fault.kind {
		case slowSyncs:
			m.disk.extraNanoseconds.Store(int64(r.fault.delay))
		case slowLinks:
			r.links.delayNanoseconds.Store(int64(r.fault.delay))
		case killed:
			r.cluster.kill(m)
		case suspended:
			r.cluster.signal(m, syscall.SIGSTOP)
		case throttled:
			r.repeat(10*time.Millisecond, func() {
				r.cluster.signal(m, syscall.SIGSTOP)
				time.Sleep(90 * time.Millisecond)
				r.cluster.signal(m, syscall.SIGCONT)
			})
		}
	}
}
