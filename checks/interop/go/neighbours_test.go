package interop

import (
	"context"
	"errors"
	"fmt"
	"math/rand"
	"net"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	// The lease would end during the outage, but its client renews it in time if the outage does not count.
	leaseSeconds = 24
	outage       = 20 * time.Second
	listedKeys   = 4200
	largePuts    = 12
	// The formula of "Sizing" in docs/operators/operations.md, for 20 MB of values and 220 connections.
	memoryBytesMax = 1_150_000_000
)

// The neighbours of one run, as a seed generates them.
type neighbours struct {
	stalledWatchers, stalledLists, cancellers, reconnectors int
	valueBytes                                              int
	pause                                                   time.Duration
}

// A neighbourhood is one member's clients, and what the ordinary ones have seen.
type neighbourhood struct {
	crowd
	url    string
	client *clientv3.Client
	dials  atomic.Int32
	// The highest revision in any answer to the ordinary client.
	revision atomic.Int64
	// The kinds of errors, with an example of each.
	failures sync.Map
}

// TestBadNeighbours runs ordinary clients beside generated ones that cancel, stop reading, ask for much and reconnect,
// and lets the cluster lose its majority. The ordinary clients must fare no worse than with etcd.
//
// An ordinary client runs a watch, a lease, a lock, puts and lists on one connection. It must keep its connection and its
// lease, and its revisions must never go back. Apart from timeouts and Unavailable, it must see no error that it does not
// see with etcd. The member must stay within the manual's formula for its memory.
func TestBadNeighbours(t *testing.T) {
	requireEtcd(t)
	random := rand.New(rand.NewSource(*seed))
	bad := neighbours{
		stalledWatchers: 120 + random.Intn(60), stalledLists: 10 + random.Intn(30), cancellers: 1 + random.Intn(4),
		reconnectors: 1 + random.Intn(4), valueBytes: 700_000 + random.Intn(300_000),
		pause: time.Duration(2+random.Intn(20)) * time.Millisecond,
	}
	t.Logf("%+v", bad)
	var withEtcd *sync.Map
	t.Run("etcd", func(t *testing.T) { withEtcd, _ = live(t, []string{*reference}, bad) })
	t.Run("program", func(t *testing.T) {
		failures, peakBytes := live(t, serveCommand(), bad)
		for kind, example := range failures.Range {
			if _, isKnown := withEtcd.Load(kind); !isKnown {
				t.Errorf("%v: %v", kind, example)
			}
		}
		if peakBytes > memoryBytesMax {
			t.Errorf("the member has used %d MiB", peakBytes>>20)
		}
	})
}

// live returns the errors of the ordinary clients, and the most memory that their member has used.
func live(t *testing.T, serve []string, bad neighbours) (*sync.Map, int64) {
	c := startClusterOf(t, serve, false)
	serving := c.leader()
	ctx, end := context.WithCancel(context.Background())
	n := &neighbourhood{crowd: crowd{t: t, ctx: ctx}, url: serving.clientURL}
	defer n.running.Wait()
	defer end()
	n.client = must(clientv3.New(clientv3.Config{Endpoints: []string{n.url}, Logger: zap.NewNop(),
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
			n.dials.Add(1)
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		})}}))
	t.Cleanup(func() { n.client.Close() })
	n.fill()
	n.startOrdinaryClients()
	n.startNeighbours(n.url, bad)
	for range largePuts {
		n.put("large/watched", bad.valueBytes)
	}
	n.renewOften()
	n.outlastOutage(c, serving)
	n.put("ordinary/last", 1)
	if n.dials.Load() != 1 {
		n.failures.Store("the ordinary client has lost its connection", n.dials.Load())
	}
	peak := regexp.MustCompile(`VmHWM:\s*(\d+)`).FindSubmatch(must(os.ReadFile(fmt.Sprintf("/proc/%d/status", serving.process.Process.Pid))))
	peakBytes := must(strconv.ParseInt(string(peak[1]), 10, 64)) << 10
	t.Logf("revision %d, at most %d MiB", n.revision.Load(), peakBytes>>20)
	for kind, example := range n.failures.Range {
		t.Logf("%v: %v", kind, example)
	}
	return &n.failures, peakBytes
}

// call makes a call of an ordinary client, and returns whether it has succeeded. The call returns the revision in its
// answer, or 0.
func (n *neighbourhood) call(kind string, call func(context.Context) (int64, error)) bool {
	ctx, cancel := context.WithTimeout(n.ctx, time.Minute)
	defer cancel()
	before := n.revision.Load()
	revision, err := call(ctx)
	if err != nil && n.ctx.Err() == nil && !isTransient(err) {
		n.failures.Store(fmt.Sprint(kind, " fails with ", codeOf(err)), err)
	} else if err == nil && revision != 0 && revision < before {
		n.t.Errorf("%s has the revision %d after an answer with %d", kind, revision, before)
	}
	for known := before; revision > known && !n.revision.CompareAndSwap(known, revision); {
		known = n.revision.Load()
	}
	return err == nil
}

// isTransient reports whether either server may fail in this way when it has no leader. The connection is checked apart.
func isTransient(err error) bool {
	return errors.Is(err, context.DeadlineExceeded) || codeOf(err) == codes.Unavailable || codeOf(err) == codes.DeadlineExceeded
}

func codeOf(err error) codes.Code {
	if known, isKnown := errors.AsType[rpctypes.EtcdError](err); isKnown {
		return known.Code()
	}
	return status.Code(err)
}

// insist repeats a call until it succeeds.
func (n *neighbourhood) insist(kind string, call func(context.Context) (int64, error)) {
	for end := time.Now().Add(2 * time.Minute); !n.call(kind, call); time.Sleep(100 * time.Millisecond) {
		if time.Now().After(end) {
			n.t.Fatalf("%s does not succeed", kind)
		}
	}
}

func (n *neighbourhood) put(key string, valueBytes int) {
	n.insist("a put", func(ctx context.Context) (int64, error) {
		answer, err := n.client.Put(ctx, key, strings.Repeat("v", valueBytes))
		return (*pb.PutResponse)(answer).GetHeader().GetRevision(), err
	})
}

func (n *neighbourhood) grant(seconds int64) (id clientv3.LeaseID) {
	n.insist("a grant", func(ctx context.Context) (int64, error) {
		answer, err := n.client.Grant(ctx, seconds)
		if err == nil {
			id = answer.ID
		}
		return 0, err
	})
	return id
}

func (n *neighbourhood) fill() {
	for first := 0; first < listedKeys; first += 100 {
		var puts []clientv3.Op
		for key := range 100 {
			puts = append(puts, clientv3.OpPut(fmt.Sprintf("listed/%05d", first+key), "value"))
		}
		n.insist("a transaction", func(ctx context.Context) (int64, error) {
			_, err := n.client.Txn(ctx).Then(puts...).Commit()
			return 0, err
		})
	}
	for key := range 8 {
		n.put(fmt.Sprint("large/", key), 1_000_000)
	}
}

func (n *neighbourhood) startOrdinaryClients() {
	often := func(kind string, call func(context.Context) (int64, error)) {
		n.repeat(100*time.Millisecond, func() { n.call(kind, call) })
	}
	often("a put", func(ctx context.Context) (int64, error) {
		answer, err := n.client.Put(ctx, "ordinary/key", "value")
		return (*pb.PutResponse)(answer).GetHeader().GetRevision(), err
	})
	for _, limit := range []int64{500, 0} {
		often("a list", func(ctx context.Context) (int64, error) {
			answer, err := n.client.Get(ctx, "listed/", clientv3.WithPrefix(), clientv3.WithLimit(limit))
			if err == nil && answer.Count != listedKeys {
				n.t.Errorf("a list counts %d keys", answer.Count)
			}
			return (*pb.RangeResponse)(answer).GetHeader().GetRevision(), err
		})
	}
	for range 2 {
		mutex := concurrency.NewMutex(must(concurrency.NewSession(n.client, concurrency.WithLease(n.grant(600)))), "lock")
		often("a lock", func(ctx context.Context) (int64, error) {
			if err := mutex.Lock(ctx); err != nil {
				return 0, err
			}
			return 0, mutex.Unlock(ctx)
		})
	}
	n.running.Go(n.watchEverything)
}

// watchEverything expects each revision once and in order, although the neighbours watch the same keys.
func (n *neighbourhood) watchEverything() {
	last := n.revision.Load()
	for response := range n.client.Watch(n.ctx, "", clientv3.WithPrefix(), clientv3.WithRev(last+1), clientv3.WithPrevKV()) {
		for _, event := range response.Events {
			if event.Kv.ModRevision != last+1 {
				n.t.Errorf("the watch has the revision %d after %d", event.Kv.ModRevision, last)
			}
			last = event.Kv.ModRevision
		}
	}
	if n.ctx.Err() == nil {
		n.failures.Store("the watch has ended", last)
	}
}

// renewOften cancels thousands of streams on the ordinary connection, as KeepAliveOnce does after each answer.
func (n *neighbourhood) renewOften() {
	lease := n.grant(600)
	var renewers sync.WaitGroup
	for range 50 {
		renewers.Go(func() {
			for range 60 {
				n.call("a renewal", func(ctx context.Context) (int64, error) {
					_, err := n.client.KeepAliveOnce(ctx, lease)
					return 0, err
				})
			}
		})
	}
	renewers.Wait()
}

// outlastOutage suspends the other members. A client that renews at a fixed interval must find its lease afterwards.
func (n *neighbourhood) outlastOutage(c *cluster, serving *member) {
	lease := n.grant(leaseSeconds)
	time.Sleep(leaseSeconds * time.Second / 4)
	for _, signal := range []syscall.Signal{syscall.SIGSTOP, syscall.SIGCONT} {
		for _, m := range c.members {
			if m != serving {
				c.signal(m, signal)
			}
		}
		if signal == syscall.SIGSTOP {
			time.Sleep(outage)
		}
	}
	n.put("ordinary/key", 1)
	time.Sleep(leaseSeconds * time.Second / 5)
	n.call("the renewal after the outage", func(ctx context.Context) (int64, error) {
		_, err := n.client.KeepAliveOnce(ctx, lease)
		return 0, err
	})
}
