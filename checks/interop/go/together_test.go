package interop

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
)

var (
	firstSeed  = flag.Uint64("first-seed", 1, "the first seed of TestClientsTogether")
	seeds      = flag.Uint64("seeds", 0, "the number of seeds of TestClientsTogether; 0 runs its fixed scenarios")
	sideBySide = flag.Int("side-by-side", 2, "the number of scenarios that TestClientsTogether runs at once")
	runsMax    = flag.Int("runs", 3, "the number of runs in a row that must show a difference before TestClientsTogether fails")
)

// TestClientsTogether runs ordinary clients beside a lasting fault, a demanding neighbour, both or neither.
//
// The clients are writers, readers, watchers, and live and dead holders of leases and locks, with gRPC and JSON. The
// faults are simulated slow syncs and slow peer links, and a dead, suspended or throttled member. The neighbours have
// many watches or leases, read lists slowly or never, flood a member with writes, or cancel their calls. Without
// -seeds, the test runs two fixed scenarios: syncs of 1.5 s, and 900 watches on one stream.
//
// The test fails if a kind of client fails with the program and succeeds with etcd, in each run of a scenario. A
// violation of safety fails the test at once: a lock with two holders, a lease that ends early, a stale read, a skipped
// event, or a write that is executed twice. The log has every difference, in both directions.
func TestClientsTogether(t *testing.T) {
	requireEtcd(t)
	requireSimulatedDisks(t)
	scenarios := fixedScenarios
	if *seeds > 0 {
		scenarios = nil
		for n := range *seeds {
			scenarios = append(scenarios, generateScenario(*firstSeed+n))
		}
	}
	var running sync.WaitGroup
	places := make(chan struct{}, max(1, *sideBySide))
	for _, s := range scenarios {
		places <- struct{}{}
		running.Go(func() {
			defer func() { <-places }()
			t.Run(s.name, func(t *testing.T) { judge(t, s) })
		})
	}
	running.Wait()
}

// judge repeats a scenario for as long as the same kind of client is worse off with the program.
func judge(t *testing.T, s scenario) {
	t.Log(s)
	worseOff := compareOnce(t, s, 1)
	for run := 2; run <= *runsMax && len(worseOff) > 0 && !t.Failed(); run++ {
		again := compareOnce(t, s, run)
		worseOff = slices.DeleteFunc(worseOff, func(kind string) bool { return !slices.Contains(again, kind) })
	}
	if len(worseOff) > 0 && !t.Failed() {
		t.Errorf("these clients are worse off than with etcd in each of %d runs:\n%s", *runsMax, strings.Join(worseOff, "\n"))
	}
}

// compareOnce returns the kinds of clients of which more fail with the program than with etcd. Both clusters run at
// the same time, so other work on the machine disturbs them alike.
func compareOnce(t *testing.T, s scenario, run int) (worseOff []string) {
	var withEtcd, withProgram *outcome
	var both sync.WaitGroup
	both.Go(func() {
		t.Run(fmt.Sprint("etcd ", run), func(t *testing.T) { withEtcd = runTrial(t, []string{*reference}, s) })
	})
	if s.demand.kind == manyWatches {
		// This neighbour takes all CPU time that it can get, so each cluster would slow the other down.
		both.Wait()
	}
	t.Run(fmt.Sprint("program ", run), func(t *testing.T) { withProgram = runTrial(t, serveCommand(), s) })
	both.Wait()
	if withEtcd == nil || withProgram == nil {
		t.Fatal("the comparison needs the runs of both servers")
	}
	for who, violation := range withEtcd.violations {
		t.Logf("%s, run %d: etcd violates safety: %v: %s", s.name, run, who, violation)
	}
	for who, violation := range withProgram.violations {
		t.Errorf("%s, run %d: the program violates safety: %v: %s", s.name, run, who, violation)
	}
	var lines []string
	excess := map[string]int{}
	for who, err := range withProgram.failures {
		excess[who.kind]++
		if other := withEtcd.failures[who]; other != nil {
			lines = append(lines, fmt.Sprintf("fails with both: %v: %v; etcd: %v", who, err, other))
		} else {
			lines = append(lines, fmt.Sprintf("fails only with the program: %v: %v", who, err))
		}
	}
	for who, err := range withEtcd.failures {
		excess[who.kind]--
		if withProgram.failures[who] == nil {
			lines = append(lines, fmt.Sprintf("fails only with etcd: %v: %v", who, err))
		}
	}
	slices.Sort(lines)
	for _, line := range lines {
		t.Logf("%s, run %d: %s", s.name, run, line)
	}
	for kind, clients := range excess {
		if clients > 0 {
			worseOff = append(worseOff, kind)
		}
	}
	slices.Sort(worseOff)
	return worseOff
}
