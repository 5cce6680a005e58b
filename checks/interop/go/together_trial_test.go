package interop

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

const (
	// The clients run for this time before the fault begins.
	warmUpTime = 2 * time.Second
	// The dead holders stop renewing, and the neighbour arrives, this long after the fault has begun.
	deathTime = 2 * time.Second
	// A cluster should have replaced its leader after this time.
	failoverTime = 8 * time.Second
)

// A trial is one run of a scenario with one server.
type trial struct {
	crowd
	scenario
	outcome
	// The members of the cluster are in the order of their roles.
	cluster *cluster
	links   relay
	routes  []route
	// The fault begins when all holders have their leases.
	granting sync.WaitGroup
	faultAt  atomic.Pointer[time.Time]
	// The dead holders renew their leases until this context ends.
	life   context.Context
	writes writeHistory
	leases leaseHistory
	locks  lockHistory
}

// A clientName identifies an ordinary client in all trials of a scenario.
type clientName struct {
	kind   string
	target role
}

func (n clientName) String() string { return fmt.Sprintf("%s at %v", n.kind, n.target) }

// An outcome has the first failure and the first violation of safety that each client has seen.
type outcome struct {
	mutex      sync.Mutex
	failures   map[clientName]error
	violations map[clientName]string
	answered   int
	slowest    time.Duration
}

func runTrial(t *testing.T, serve []string, s scenario) *outcome {
	ctx, end := context.WithCancel(t.Context())
	r := &trial{crowd: crowd{t: t, ctx: ctx}, scenario: s,
		outcome: outcome{failures: map[clientName]error{}, violations: map[clientName]string{}}}
	defer r.running.Wait()
	defer end()
	r.cluster = startClusterOf(t, serve, false, r.prepareForFault)
	members := r.cluster.members
	leader := slices.Index(members, r.cluster.leader())
	members[theLeader], members[leader] = members[leader], members[theLeader]
	r.openRoutes()
	r.prepareDemand()

	life, die := context.WithCancel(ctx)
	defer die()
	r.life = life
	var watchers []*watcher
	for _, via := range r.routes {
		r.startLiveHolders(via)
		watchers = append(watchers, r.startWatchers(via)...)
	}
	if s.isQuiet {
		// The writer keeps the disks busy, so each other commit first waits for a running sync.
		r.startWriter(r.routes[0], 100*time.Millisecond)
	} else {
		for _, via := range r.routes {
			r.startWriter(via, callPause)
			r.startReader(via)
			r.startDeadHolders(via)
		}
		r.startLockHolders()
	}
	r.granting.Wait()
	time.Sleep(warmUpTime)
	r.faultAt.Store(new(time.Now()))
	r.beginFault()
	time.Sleep(deathTime)
	die()
	r.running.Go(r.runDemand)
	time.Sleep(s.duration - deathTime)
	endedAt := time.Now()
	end()
	r.running.Wait()

	events := 0
	for _, w := range watchers {
		r.checkWatcher(w, endedAt)
		events += len(w.arrivals)
	}
	expired := r.checkLeases(endedAt)
	r.checkLocks()
	t.Logf("%d calls are answered, the slowest after %.1f s; %d events; %d leases have expired; %d locks were held; %d clients fail",
		r.answered, r.slowest.Seconds(), events, expired, len(r.locks.tenures), len(r.failures))
	if r.answered == 0 || events == 0 {
		t.Error("the trial shows nothing, because its clients were never served")
	}
	return &r.outcome
}

// ageOfFault returns for how long the fault has lasted at a moment, or 0 if it has not begun.
func (r *trial) ageOfFault(moment time.Time) time.Duration {
	if began := r.faultAt.Load(); began != nil {
		return moment.Sub(*began)
	}
	return 0
}

// setUp repeats a call that the trial needs before its clients start.
func (r *trial) setUp(what string, call func(context.Context) error) {
	ctx, cancel := context.WithTimeout(r.ctx, 2*time.Minute)
	defer cancel()
	for err := call(ctx); err != nil; err = call(ctx) {
		if ctx.Err() != nil {
			r.t.Fatalf("%s does not succeed: %v", what, err)
		}
		sleep(ctx, 100*time.Millisecond)
	}
}

// call makes one call of an ordinary client, and reports whether it has succeeded.
func (r *trial) call(who clientName, call func(context.Context) error) bool {
	began := time.Now()
	ctx, cancel := context.WithTimeout(r.ctx, r.patience)
	defer cancel()
	if err := call(ctx); err != nil {
		// Either server may lose a call with its leader. That failure must not hide a later failure of the same client.
		if r.fault.stops(theLeader) && r.ageOfFault(began) < failoverTime {
			who.kind += " during the failover"
		}
		if r.ctx.Err() == nil {
			r.fail(who, err)
		}
		return false
	}
	r.mutex.Lock()
	defer r.mutex.Unlock()
	r.answered++
	r.slowest = max(r.slowest, time.Since(began))
	return true
}

func (r *trial) fail(who clientName, err error) {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	if r.failures[who] == nil {
		r.failures[who] = fmt.Errorf("%w (second %.0f)", err, r.ageOfFault(time.Now()).Seconds())
	}
}

func (r *trial) violate(who clientName, format string, values ...any) {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	if r.violations[who] == "" {
		r.violations[who] = fmt.Sprintf(format, values...)
	}
}
