package interop

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

// sessionTTL is in seconds. No fault lasts as long, so no session may expire.
const sessionTTL = 12

// TestFaults uses mutexes, elections and leases while members are killed, suspended and restarted, also with TLS.
// Owners must exclude each other and have increasing revisions. No session may expire while its client runs.
func TestFaults(t *testing.T) {
	for _, secure := range []bool{false, true} {
		t.Run(transport(secure), func(t *testing.T) {
			c := startCluster(t, secure)
			ctx, stop := context.WithCancel(context.Background())
			defer stop()
			var clients sync.WaitGroup
			results := []func(){useMutex(c, ctx, &clients), useElection(c, ctx, &clients), keepLeases(c, ctx, &clients)}
			c.causeFaults()
			stop()
			clients.Wait()
			for _, check := range results {
				check()
			}
		})
	}
}

func transport(secure bool) string {
	if secure {
		return "TLS"
	}
	return "plain"
}

// causeFaults causes each kind of fault, in the order and with the durations that the seed determines.
func (c *cluster) causeFaults() {
	c.t.Helper()
	random := rand.New(rand.NewPCG(uint64(*seed), 0))
	pause := func(from, until time.Duration) { time.Sleep(from + time.Duration(random.Int64N(int64(until-from)))) }
	faults := []string{"kill leader", "kill leader", "suspend leader", "suspend leader", "restart follower", "restart leader"}
	random.Shuffle(len(faults), func(a, b int) { faults[a], faults[b] = faults[b], faults[a] })
	for _, fault := range faults {
		pause(300*time.Millisecond, time.Second)
		target := c.leader()
		if fault == "restart follower" {
			for _, m := range c.members {
				if m != target {
					target = m
					break
				}
			}
		}
		began := time.Now()
		switch fault {
		case "kill leader":
			c.kill(target)
			pause(300*time.Millisecond, 2*time.Second)
			c.start(target)
		case "suspend leader":
			c.signal(target, syscall.SIGSTOP)
			pause(1500*time.Millisecond, 4*time.Second)
			c.signal(target, syscall.SIGCONT)
		default:
			c.signal(target, syscall.SIGTERM)
			_ = target.process.Wait()
			c.start(target)
		}
		c.awaitAll()
		c.t.Logf("%s: all members are back after %.1f s", fault, time.Since(began).Seconds())
	}
	time.Sleep(time.Second)
}

// A critical section checks that its users exclude each other and enter with increasing revisions. The
// revision is the fencing token: a resource that remembers the highest one refuses a previous owner.
type critical struct {
	t        *testing.T
	name     string
	inside   atomic.Int32
	revision atomic.Int64
	entered  atomic.Int64
}

func (s *critical) enter(revision int64) {
	if s.inside.Add(1) != 1 {
		s.t.Errorf("%s: two owners at revision %d", s.name, revision)
	}
	if last := s.revision.Swap(revision); last >= revision {
		s.t.Errorf("%s: an owner with revision %d follows one with %d", s.name, revision, last)
	}
	s.entered.Add(1)
}

func (s *critical) leave() { s.inside.Add(-1) }

// attempt repeats a call that may be repeated until it succeeds. Each try has two seconds.
func attempt(t *testing.T, what string, call func(context.Context) error) bool {
	var err error
	for end := time.Now().Add(20 * time.Second); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		err = call(ctx)
		cancel()
		if err == nil {
			return true
		}
	}
	t.Errorf("%s fails for 20 s: %v", what, err)
	return false
}

// newSession reports an error if the session ends before the test stops it.
func newSession(c *cluster, ctx context.Context, name string) *concurrency.Session {
	c.t.Helper()
	session, err := concurrency.NewSession(c.connect(), concurrency.WithTTL(sessionTTL))
	if err != nil {
		c.t.Fatal(err)
	}
	go func() {
		select {
		case <-session.Done():
			if ctx.Err() == nil {
				c.t.Errorf("%s: the session expired", name)
			}
		case <-ctx.Done():
		}
	}()
	return session
}

// useMutex has four clients increment a counter under a mutex. Reading and writing are separate calls, so
// two owners at a time would lose an increment.
func useMutex(c *cluster, ctx context.Context, clients *sync.WaitGroup) func() {
	section := &critical{t: c.t, name: "mutex"}
	var increments atomic.Int64
	for n := range 4 {
		session := newSession(c, ctx, fmt.Sprintf("mutex client %d", n))
		clients.Go(func() {
			mutex := concurrency.NewMutex(session, "mutex")
			for ctx.Err() == nil {
				// A failed call may have queued this client. The next one continues there.
				if err := mutex.Lock(ctx); err != nil {
					time.Sleep(10 * time.Millisecond)
					continue
				}
				section.enter(mutex.Header().Revision)
				if increment(c.t, session.Client(), mutex.IsOwner()) {
					increments.Add(1)
				}
				section.leave()
				attempt(c.t, "unlock", mutex.Unlock)
			}
		})
	}
	return func() {
		found, err := c.connect().Get(context.Background(), "counter")
		if err != nil || len(found.Kvs) != 1 {
			c.t.Fatalf("the counter: %v, %v", found, err)
		}
		if counter := string(found.Kvs[0].Value); counter != strconv.FormatInt(increments.Load(), 10) {
			c.t.Errorf("the counter is %s after %d increments", counter, increments.Load())
		}
		requireProgress(c.t, section)
	}
}

// increment repeats the write until its result is known. That is idempotent while the client owns the mutex.
func increment(t *testing.T, client *clientv3.Client, isOwner clientv3.Cmp) bool {
	value := 0
	read := attempt(t, "read the counter", func(ctx context.Context) error {
		found, err := client.Get(ctx, "counter")
		if err == nil && len(found.Kvs) > 0 {
			value, err = strconv.Atoi(string(found.Kvs[0].Value))
		}
		return err
	})
	return read && attempt(t, "write the counter", func(ctx context.Context) error {
		written, err := client.Txn(ctx).If(isOwner).Then(clientv3.OpPut("counter", strconv.Itoa(value+1))).Commit()
		if err == nil && !written.Succeeded {
			t.Error("mutex: the key of the owner is gone")
		}
		return err
	})
}

// useElection has three candidates lead in turn, and an observer that must see them in order.
func useElection(c *cluster, ctx context.Context, clients *sync.WaitGroup) func() {
	section := &critical{t: c.t, name: "election"}
	for n := range 3 {
		name := fmt.Sprintf("candidate %d", n)
		session := newSession(c, ctx, name)
		clients.Go(func() {
			for ctx.Err() == nil {
				election := concurrency.NewElection(session, "election")
				if err := election.Campaign(ctx, name); err != nil {
					time.Sleep(10 * time.Millisecond)
					continue
				}
				key, revision := election.Key(), election.Rev()
				section.enter(revision)
				attempt(c.t, "proclaim", func(ctx context.Context) error {
					return election.Proclaim(ctx, name+" leads")
				})
				time.Sleep(20 * time.Millisecond)
				section.leave()
				attempt(c.t, "resign", func(ctx context.Context) error {
					// After an error, an Election has forgotten its key.
					return concurrency.ResumeElection(session, "election/", key, revision).Resign(ctx)
				})
			}
		})
	}
	observer := newSession(c, ctx, "observer")
	var observed atomic.Int64
	clients.Go(func() {
		last := int64(0)
		for ctx.Err() == nil {
			// The channel closes when a call fails.
			for leader := range concurrency.NewElection(observer, "election").Observe(ctx) {
				revision := leader.Kvs[0].CreateRevision
				if revision < last {
					c.t.Errorf("election: the observer sees the leader of revision %d after that of %d", revision, last)
				}
				last = revision
				observed.Add(1)
			}
			time.Sleep(10 * time.Millisecond)
		}
	})
	return func() {
		requireProgress(c.t, section)
		if observed.Load() < 20 {
			c.t.Errorf("election: the observer saw only %d leaders", observed.Load())
		}
	}
}

func requireProgress(t *testing.T, section *critical) {
	t.Helper()
	t.Logf("%s: %d owners, one after the other", section.name, section.entered.Load())
	if section.entered.Load() < 50 {
		t.Errorf("%s: only %d owners during the test", section.name, section.entered.Load())
	}
}

// keepLeases renews 50 leases, each with a key, over one connection.
func keepLeases(c *cluster, ctx context.Context, clients *sync.WaitGroup) func() {
	client := c.connect()
	const count = 50
	var renewals atomic.Int64
	for n := range count {
		lease, err := client.Grant(ctx, sessionTTL)
		if err != nil {
			c.t.Fatal(err)
		}
		if _, err := client.Put(ctx, fmt.Sprintf("leased/%d", n), "", clientv3.WithLease(lease.ID)); err != nil {
			c.t.Fatal(err)
		}
		responses, err := client.KeepAlive(ctx, lease.ID)
		if err != nil {
			c.t.Fatal(err)
		}
		clients.Go(func() {
			for range responses {
				renewals.Add(1)
			}
			if ctx.Err() == nil {
				c.t.Errorf("lease %x expired", lease.ID)
			}
		})
	}
	return func() {
		found, err := client.Get(context.Background(), "leased/", clientv3.WithPrefix(), clientv3.WithCountOnly())
		if err != nil || found.Count != count {
			c.t.Errorf("%d keys with leases are left of %d: %v", found.Count, count, err)
		}
		c.t.Logf("leases: %d renewals of %d", renewals.Load(), count)
		if renewals.Load() < 3*count {
			c.t.Errorf("only %d renewals of %d leases", renewals.Load(), count)
		}
	}
}
