package interop

import (
	"context"
	"fmt"
	"math"
	"math/rand"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

// The index of the program has blocks of one or two thousand keys.
const keysPerGroup, groups = 5000, 4

type comparison struct {
	*rand.Rand
	t                   *testing.T
	both                [2]*stubs
	revision, compacted int64
	leases              []int64
	streams             [2]*stream
	nextWatch           int64
	differences         int
	done                map[string]int
}

// TestRandomOperations sends the same generated operations to etcd and to the program, and compares all answers
// and events.
func TestRandomOperations(t *testing.T) {
	servers := startPair(t, "http")
	r := &comparison{Rand: rand.New(rand.NewSource(*seed)), t: t, done: map[string]int{},
		both: [2]*stubs{dial(t, servers.driftless.url), dial(t, servers.etcd.url)}}
	r.revision, r.compacted = 1, 1
	for n, s := range r.both {
		r.streams[n] = openStream(s)
	}
	for step := 0; step < 1200 && r.differences < 10; step++ {
		r.step(step)
	}
	r.compareEvents()
	keys := r.everything()
	t.Logf("revision %d, compacted %d, %d keys; %v", r.revision, r.compacted, keys, r.done)
}

// stubs call a server without the retries of etcd's client.
type stubs struct {
	kv    pb.KVClient
	lease pb.LeaseClient
	watch pb.WatchClient
}

// dial opens a connection, which is closed at the end of the test.
func dial(t *testing.T, url string) *stubs {
	connection := openConnection(url)
	t.Cleanup(func() { connection.Close() })
	return &stubs{pb.NewKVClient(connection), pb.NewLeaseClient(connection), pb.NewWatchClient(connection)}
}

// The fixed window makes the server notice a client that does not read.
func openConnection(url string) *grpc.ClientConn {
	return must(grpc.NewClient(strings.TrimPrefix(url, "http://"), grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithInitialWindowSize(1<<16), grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32), grpc.WaitForReady(true))))
}

func assume(err error) {
	if err != nil {
		panic(err)
	}
}

func (r *comparison) step(step int) {
	// The store grows and shrinks in turns, so that blocks are split and merged.
	isGrowing := step/400%3 != 2
	switch n := r.Intn(1000); {
	case n < 170 && isGrowing:
		r.txn(r.manyPuts())
	case n < 230:
		r.txn(&pb.TxnRequest{Success: []*pb.RequestOp{putOp(r.put())}})
	case n < 290:
		r.txn(&pb.TxnRequest{Success: []*pb.RequestOp{deleteOp(r.deletion(isGrowing))}})
	case n < 360:
		r.txn(r.mixed(2))
	case n < 440:
		r.lock()
	case n < 444:
		r.compact()
	case n < 470:
		r.addWatcher()
	case n < 485:
		r.compareEvents()
	case n < 495:
		r.pages()
	case n < 580:
		r.read(r.queueRange())
	default:
		r.read(r.rangeRequest())
	}
}

// same makes a call at both servers, and returns etcd's answer.
func same[T any](r *comparison, kind string, request any, call func(context.Context, *stubs) (T, error), show func(T) []string) (answer T, ok bool) {
	var lines [2][]string
	for n, s := range r.both {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		var err error
		answer, err = call(ctx, s)
		cancel()
		if ok = err == nil; ok {
			lines[n] = show(answer)
		} else {
			lines[n] = []string{err.Error()}
		}
	}
	r.check(kind, request, lines)
	return answer, ok
}

func (r *comparison) check(kind string, request any, lines [2][]string) {
	r.done[kind]++
	if slices.Equal(lines[0], lines[1]) {
		return
	}
	r.differences++
	at := 0
	for at < min(len(lines[0]), len(lines[1])) && lines[0][at] == lines[1][at] {
		at++
	}
	r.t.Errorf("another %s at revision %d, compacted %d: %.400s", kind, r.revision, r.compacted, fmt.Sprint(request))
	for n, name := range []string{"the program", "etcd"} {
		r.t.Logf("%s, line %d of %d: %.300s", name, at, len(lines[n]), append(lines[n], "(end)")[at])
	}
}

// everything compares all keys and all events, and counts at the oldest and the newest revision.
func (r *comparison) everything() int64 {
	all := []byte{0}
	r.read(&pb.RangeRequest{Key: all, RangeEnd: all, Revision: r.compacted})
	r.watchBoth(&pb.WatchCreateRequest{Key: all, RangeEnd: all, StartRevision: r.compacted, PrevKv: true})
	r.compareEvents()
	r.cancelWatcher(r.nextWatch)
	return r.read(&pb.RangeRequest{Key: all, RangeEnd: all}).GetCount()
}

func keyAt(n int) []byte {
	n = max(n, 0)
	return fmt.Appendf(nil, "/registry/%c/%05d", 'a'+n/keysPerGroup, n%keysPerGroup)
}

func (r *comparison) keyRange(widths ...int) (key, end []byte) {
	first := r.Intn(groups * keysPerGroup)
	switch width := widths[r.Intn(len(widths))]; width {
	case 0:
		return keyAt(first), nil
	case -1:
		return keyAt(first), []byte{0}
	case -2:
		group := string(keyAt(first)[:11])
		return []byte(group + "/"), []byte(group + "0")
	default:
		// A bound may be shorter or longer than the keys, as the separators of blocks are.
		key, end = keyAt(first), keyAt(first+1+r.Intn(width))
		if r.Intn(4) == 0 {
			key = append(key, 0)
		} else if r.Intn(4) == 0 {
			key = key[:len(key)-r.Intn(4)]
		}
		if shorter := end[:len(end)-r.Intn(4)]; r.Intn(3) == 0 && string(shorter) > string(key) {
			end = shorter
		}
		return key, end
	}
}

func (r *comparison) oldRevision() int64 {
	switch r.Intn(12) {
	case 0:
		return r.compacted
	case 1:
		return max(r.compacted-1, 1)
	case 2:
		return r.compacted + 1
	case 3:
		return r.revision
	case 4:
		return max(r.revision-r.Int63n(5), 1)
	}
	return r.compacted + r.Int63n(r.revision-r.compacted+1)
}

func (r *comparison) someLease() int64 {
	if len(r.leases) == 0 {
		return 0
	}
	return r.leases[r.Intn(len(r.leases))]
}

func (r *comparison) put() *pb.PutRequest {
	put := &pb.PutRequest{Key: keyAt(r.Intn(groups * keysPerGroup)), PrevKv: r.Intn(4) == 0}
	if r.Intn(3) == 0 {
		// A few keys get long histories.
		put.Key = keyAt(r.Intn(8) * 2400)
	}
	put.Value = fmt.Appendf(nil, "%d%s", r.Int63(), strings.Repeat("v", []int{0, 0, 0, 30, 30, 900}[r.Intn(6)]))
	if r.Intn(12) == 0 {
		put.Lease = r.someLease()
	}
	return put
}

func putOp(put *pb.PutRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}}
}

func deleteOp(deletion *pb.DeleteRangeRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: deletion}}
}

func (r *comparison) manyPuts() *pb.TxnRequest {
	txn, first, stride := &pb.TxnRequest{}, r.Intn(groups*keysPerGroup), []int{1, 1, 2, 7, 131}[r.Intn(5)]
	for n := range 64 + r.Intn(64) {
		put := r.put()
		put.Key = keyAt((first + n*stride) % (groups * keysPerGroup))
		txn.Success = append(txn.Success, putOp(put))
	}
	r.Shuffle(len(txn.Success), func(a, b int) { txn.Success[a], txn.Success[b] = txn.Success[b], txn.Success[a] })
	return txn
}

func (r *comparison) deletion(isGrowing bool) *pb.DeleteRangeRequest {
	widths := []int{0, 0, 5, 60, 200}
	if !isGrowing {
		widths = []int{0, 60, 500, 500, 3000}
	}
	key, end := r.keyRange(widths...)
	if r.Intn(6) == 0 {
		key, end = keyAt(r.Intn(8)*2400), nil
	}
	return &pb.DeleteRangeRequest{Key: key, RangeEnd: end, PrevKv: r.Intn(3) == 0}
}

func (r *comparison) mixed(depth int) *pb.TxnRequest {
	txn := &pb.TxnRequest{}
	for range r.Intn(3) {
		key, end := r.keyRange(0, 0, 20, 3000, -1)
		txn.Compare = append(txn.Compare, &pb.Compare{Key: key, RangeEnd: end, Result: pb.Compare_CompareResult(r.Intn(4)),
			Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{ModRevision: r.oldRevision() * r.Int63n(2)}})
	}
	for _, branch := range []*[]*pb.RequestOp{&txn.Success, &txn.Failure} {
		for range r.Intn(5) {
			var op *pb.RequestOp
			switch n := r.Intn(10); {
			case n < 3:
				op = putOp(r.put())
			case n < 5:
				op = deleteOp(r.deletion(true))
			case n < 6 && depth > 0:
				op = &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: r.mixed(depth - 1)}}
			default:
				read := r.rangeRequest()
				// etcd 3.7 reports errors in another order, and does not sort equal keys in a fixed one.
				read.SortTarget, read.KeysOnly = pb.RangeRequest_KEY, false
				if read.Revision < r.compacted || read.Revision > r.revision {
					read.Revision = 0
				}
				op = &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: read}}
			}
			*branch = append(*branch, op)
		}
	}
	return txn
}

func (r *comparison) txn(txn *pb.TxnRequest) {
	call := func(ctx context.Context, s *stubs) (*pb.TxnResponse, error) { return s.kv.Txn(ctx, txn) }
	if answer, ok := same(r, "txn", txn, call, showTxn); ok {
		r.revision = answer.Header.Revision
	}
}

func (r *comparison) lock() {
	name, lease := fmt.Sprintf("/lock/%d/", r.Intn(3)), r.someLease()
	key := fmt.Appendf(nil, "%s%x", name, lease)
	var op *pb.RequestOp
	switch n := r.Intn(40); {
	case n < 6 || lease == 0:
		id := r.Int63() >> (r.Intn(2) * 40) * int64(1-r.Intn(8)/7*2)
		same(r, "grant", id, func(ctx context.Context, s *stubs) (*pb.LeaseGrantResponse, error) {
			return s.lease.LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: id, TTL: 100000})
		}, func(it *pb.LeaseGrantResponse) []string { return []string{fmt.Sprint(it.ID, it.TTL)} })
		r.leases = append(r.leases, id)
		return
	case n < 9:
		answer, ok := same(r, "revoke", lease, func(ctx context.Context, s *stubs) (*pb.LeaseRevokeResponse, error) {
			return s.lease.LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: lease})
		}, func(it *pb.LeaseRevokeResponse) []string { return []string{fmt.Sprint(it.Header.Revision)} })
		if r.leases = slices.DeleteFunc(r.leases, func(it int64) bool { return it == lease }); ok {
			r.revision = answer.Header.Revision
		}
		return
	case n < 14:
		op = deleteOp(&pb.DeleteRangeRequest{Key: key})
	case n < 15:
		op = deleteOp(&pb.DeleteRangeRequest{Key: []byte(name), RangeEnd: []byte(name[:7] + "0")})
	case n < 16:
		// A key in the queue that is not named after its lease.
		op = putOp(&pb.PutRequest{Key: key, Lease: r.someLease() * r.Int63n(2)})
	case n < 18:
		op = putOp(&pb.PutRequest{Key: key, Value: []byte("proclaimed"), IgnoreLease: true})
	default:
		op = putOp(&pb.PutRequest{Key: key, Lease: lease})
	}
	r.txn(&pb.TxnRequest{Success: []*pb.RequestOp{op}})
}

func (r *comparison) queueRange() *pb.RangeRequest {
	name := fmt.Sprintf("/lock/%d", r.Intn(3))
	read := &pb.RangeRequest{Key: []byte(name + "/"), RangeEnd: []byte(name + "0"), Limit: 1 + r.Int63n(2)*r.Int63n(5),
		SortTarget: pb.RangeRequest_CREATE, SortOrder: pb.RangeRequest_SortOrder(r.Intn(3))}
	for _, field := range []*int64{&read.MaxCreateRevision, &read.MinCreateRevision, &read.Revision} {
		if r.Intn(4) == 0 {
			*field = r.oldRevision()
		}
	}
	return read
}

func (r *comparison) rangeRequest() *pb.RangeRequest {
	read := &pb.RangeRequest{Limit: []int64{0, 1, 1, 2, 10, 100, 500, 511, 512, 513, 1500}[r.Intn(11)]}
	read.Key, read.RangeEnd = r.keyRange(0, 10, 300, 2500, 2500, 9000, -1, -2)
	read.CountOnly, read.KeysOnly = r.Intn(5) == 0 || read.Limit == 0 && r.Intn(2) == 0, r.Intn(5) == 0
	if r.Intn(4) > 0 {
		read.Revision = r.oldRevision()
	}
	if r.Intn(4) == 0 {
		read.SortOrder = pb.RangeRequest_SortOrder(r.Intn(3))
		read.SortTarget = pb.RangeRequest_SortTarget(r.Intn(2) * r.Intn(4))
	}
	for _, filter := range []*int64{&read.MinModRevision, &read.MaxModRevision, &read.MinCreateRevision, &read.MaxCreateRevision} {
		if r.Intn(30) == 0 {
			*filter = r.oldRevision()
		}
	}
	return read
}

func (r *comparison) read(read *pb.RangeRequest) *pb.RangeResponse {
	call := func(ctx context.Context, s *stubs) (*pb.RangeResponse, error) { return s.kv.Range(ctx, read) }
	answer, _ := same(r, "range", read, call, func(answer *pb.RangeResponse) []string {
		for n, kv := range answer.Kvs {
			if read.KeysOnly {
				kv.Lease = 0 // A documented difference.
			}
			// Only the sorted field has a defined order.
			switch read.SortTarget {
			case pb.RangeRequest_VERSION:
				answer.Kvs[n] = &mvccpb.KeyValue{Version: kv.Version}
			case pb.RangeRequest_MOD:
				answer.Kvs[n] = &mvccpb.KeyValue{ModRevision: kv.ModRevision}
			case pb.RangeRequest_CREATE:
				if read.Key[1] != 'l' {
					answer.Kvs[n] = &mvccpb.KeyValue{CreateRevision: kv.CreateRevision}
				}
			}
		}
		return showRange(answer)
	})
	return answer
}

// pages lists a group as an API server does, with writes between the pages.
func (r *comparison) pages() {
	key, end := r.keyRange(-2)
	revision := r.oldRevision()
	for range 30 {
		page := r.read(&pb.RangeRequest{Key: key, RangeEnd: end, Limit: 500, Revision: revision})
		if !page.GetMore() {
			return
		}
		key = append(page.Kvs[len(page.Kvs)-1].Key, 0)
		r.txn(r.mixed(0))
	}
}

func (r *comparison) compact() {
	// Whether a watcher that lags gets previous values, or is cancelled, depends on timing.
	r.compareEvents()
	revision := r.oldRevision()
	if _, ok := same(r, "compact", revision, func(ctx context.Context, s *stubs) (*pb.CompactionResponse, error) {
		return s.kv.Compact(ctx, &pb.CompactionRequest{Revision: revision, Physical: true})
	}, func(it *pb.CompactionResponse) []string { return []string{fmt.Sprint(it.Header.Revision)} }); ok {
		r.compacted = revision
	}
}

func showKV(kv *mvccpb.KeyValue) string {
	if kv == nil {
		return "-"
	}
	return fmt.Sprintf("%s c%d m%d v%d l%d %d:%.20s", kv.Key, kv.CreateRevision, kv.ModRevision, kv.Version, kv.Lease, len(kv.Value), kv.Value)
}

func showKVs(head string, kvs []*mvccpb.KeyValue) []string {
	lines := []string{head}
	for _, kv := range kvs {
		lines = append(lines, showKV(kv))
	}
	return lines
}

func showRange(it *pb.RangeResponse) []string {
	return showKVs(fmt.Sprint("revision ", it.Header.GetRevision(), " count ", it.Count, " more ", it.More), it.Kvs)
}

func showTxn(it *pb.TxnResponse) []string {
	lines := []string{fmt.Sprint("revision ", it.Header.GetRevision(), it.Succeeded)}
	for _, op := range it.Responses {
		if read := op.GetResponseRange(); read != nil {
			lines = append(lines, showRange(read)...)
		} else if put := op.GetResponsePut(); put != nil {
			lines = append(lines, fmt.Sprint("put ", put.Header.GetRevision(), showKV(put.PrevKv)))
		} else if deleted := op.GetResponseDeleteRange(); deleted != nil {
			lines = append(lines, showKVs(fmt.Sprint("deleted ", deleted.Header.GetRevision(), deleted.Deleted), deleted.PrevKvs)...)
		} else {
			lines = append(lines, showTxn(op.GetResponseTxn())...)
		}
	}
	return lines
}
