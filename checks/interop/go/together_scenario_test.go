package interop

import (
	"fmt"
	"math/rand/v2"
	"time"
)

// A role is the place of a member in its cluster before the fault begins.
type role int

const (
	theLeader role = iota
	firstFollower
	secondFollower
	allMembers
)

func (r role) String() string {
	return [...]string{"the leader", "follower 1", "follower 2", "all members"}[r]
}

// A scenario is the plan of a trial.
type scenario struct {
	name   string
	fault  lastingFault
	demand demand
	// The ordinary clients run for this time after the fault has begun.
	duration time.Duration
	// An ordinary client waits this long for an answer or an event.
	patience   time.Duration
	ttlSeconds []int64
	// A quiet scenario has only one writer, the watchers, and the live holders of leases. With slow syncs and all
	// clients, etcd fails most of them, which would hide the failures of the program.
	isQuiet bool
}

func (s scenario) String() string {
	return fmt.Sprintf("%s: %v; %v; TTLs of %v s; clients wait for %v; quiet: %t",
		s.name, s.fault, s.demand, s.ttlSeconds, s.patience, s.isQuiet)
}

// The fixed scenarios run in CI, with an unoptimised program on a busy machine.
var fixedScenarios = []scenario{
	// Live clients lost their leases when renewals waited for several commits.
	{name: "slow syncs", fault: lastingFault{slowSyncs, allMembers, 1500 * time.Millisecond}, isQuiet: true,
		duration: 45 * time.Second, patience: 20 * time.Second, ttlSeconds: []int64{10, 15, 30}},
	// Puts of unwatched keys timed out when writes waited for watchers. A batch of puts then took ten seconds.
	{name: "many watches", demand: demand{manyWatches, theLeader, 900},
		duration: 25 * time.Second, patience: 8 * time.Second, ttlSeconds: []int64{15, 30}},
}

func generateScenario(seed uint64) scenario {
	random := rand.New(rand.NewPCG(seed, 0))
	s := scenario{name: fmt.Sprint("seed ", seed), duration: 40 * time.Second,
		ttlSeconds: []int64{5 + random.Int64N(5), 10 + random.Int64N(6), 16 + random.Int64N(15)}}
	switch kind := oneOf(random, noFault, noFault, noFault, slowSyncs, slowSyncs, slowSyncs, slowLinks, killed, suspended, throttled); kind {
	case slowSyncs:
		s.fault = lastingFault{kind, oneOf(random, allMembers, allMembers, theLeader, secondFollower),
			oneOf[time.Duration](random, 300, 600, 1100, 1500, 1500) * time.Millisecond}
	case slowLinks:
		s.fault = lastingFault{kind, allMembers, oneOf[time.Duration](random, 25, 100, 250) * time.Millisecond}
	case killed, suspended, throttled:
		s.fault = lastingFault{kind: kind, target: oneOf(random, theLeader, secondFollower)}
	}
	if random.IntN(3) > 0 {
		s.demand = oneOf(random, largestDemands...)
		s.demand.count -= random.IntN(s.demand.count / 2)
		s.demand.target = oneOf(random, theLeader, firstFollower)
		if s.fault.stops(s.demand.target) {
			s.demand.target = firstFollower
		}
	}
	// The timeout of etcdctl is five seconds. A write may wait for two syncs on the leader, and for two on a follower.
	s.patience = 5*time.Second + 4*s.fault.delay
	s.isQuiet = s.fault.delay > time.Second && random.IntN(3) > 0
	return s
}

func oneOf[T any](random *rand.Rand, choices ...T) T {
	return choices[random.IntN(len(choices))]
}
