package interop

import (
	"context"
	"fmt"
	"sync"
	"time"
)

const lockHoldTime = 2 * time.Second

type lockHistory struct {
	sync.Mutex
	tenures []tenure
}

// A tenure is the time from the answer to Lock until the call of Unlock. It counts only while its lease is promised.
type tenure struct {
	lock        string
	lease       *heldLease
	from, until time.Time
}

// startLockHolders starts two live clients that take turns at one lock, with different protocols and members. Each of
// these routes also has a holder that dies, and a successor that waits for the lock of the other route's dead holder.
func (r *trial) startLockHolders() {
	routes := []route{r.routes[0], r.routes[3]}
	for n, via := range routes {
		r.repeat(callPause, func() { r.takeTurn(via.name("live holder of a lock"), via, "lock/shared") })
		r.running.Go(func() {
			name := fmt.Sprint("lock/abandoned", n)
			successor := routes[1-n]
			r.dieWithLock(via, name)
			r.takeTurn(successor.name("successor of a lock's dead holder"), successor, name)
		})
	}
}

// takeTurn holds a lock once. Each turn has a new lease, so a delayed Unlock cannot release the lock of a later turn.
func (r *trial) takeTurn(who clientName, via route, name string) {
	ctx, cancel := context.WithCancel(r.ctx)
	defer cancel()
	if lease, unlock := r.acquire(ctx, who, via, name, r.ttlSeconds[1]); lease != nil {
		from := time.Now()
		sleep(ctx, lockHoldTime)
		r.locks.add(tenure{name, lease, from, time.Now()})
		r.call(who, unlock)
	}
}

func (r *trial) dieWithLock(via route, name string) {
	if lease, _ := r.acquire(r.life, via.name("dead holder of a lock"), via, name, r.ttlSeconds[0]); lease != nil {
		// The holder never unlocks, so its tenure ends with its lease.
		r.locks.add(tenure{name, lease, time.Now(), time.Now().Add(time.Hour)})
		<-r.life.Done()
	}
}

// acquire waits for a lock with a new lease, which it renews until the context ends. It returns nil after a failure.
func (r *trial) acquire(ctx context.Context, who clientName, via route, name string, ttlSeconds int64) (*heldLease, func(context.Context) error) {
	lease := r.grant(who, via, ttlSeconds)
	if lease == nil {
		return nil, nil
	}
	r.running.Go(func() { r.keepAlive(ctx, via, lease) })
	// The lease of the previous holder may have to expire first.
	waiting, cancel := context.WithTimeout(ctx, lease.ttl+failoverTime+r.patience)
	defer cancel()
	unlock, err := via.lock(waiting, name, lease.id)
	if err != nil {
		if ctx.Err() == nil {
			r.fail(who, fmt.Errorf("the client does not get the lock: %w", err))
		}
		return nil, nil
	}
	return lease, unlock
}

func (h *lockHistory) add(held tenure) {
	h.Lock()
	defer h.Unlock()
	h.tenures = append(h.tenures, held)
}

// checkLocks expects that no tenure begins during another tenure of the same lock.
func (r *trial) checkLocks() {
	for _, first := range r.locks.tenures {
		for _, second := range r.locks.tenures {
			if first.lease != second.lease && first.lock == second.lock && first.includes(second.from) && second.includes(second.from) {
				r.violate(second.lease.who, "%s is also held by the %v", first.lock, first.lease.who)
			}
		}
	}
}

func (t tenure) includes(moment time.Time) bool {
	promisedUntil, _ := t.lease.times()
	return !moment.Before(t.from) && moment.Before(t.until) && moment.Before(promisedUntil)
}
