package interop

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// TestShortListsAfterALongOne sends many short lists together, with ample time, to a member that has just served a long one.
// They may time out on a busy machine, but no client repeats a read that is refused.
func TestShortListsAfterALongOne(t *testing.T) {
	member := dial(t, startPair(t, "http").driftless.url)
	fill := func(prefix string, keys, valueBytes int) *pb.RangeRequest {
		for first := 0; first < keys; first += 100 {
			txn := &pb.TxnRequest{}
			for key := range 100 {
				put := &pb.PutRequest{Key: fmt.Append(nil, prefix, "/", first+key), Value: make([]byte, valueBytes)}
				txn.Success = append(txn.Success, putOp(put))
			}
			must(member.kv.Txn(t.Context(), txn))
		}
		return &pb.RangeRequest{Key: []byte(prefix + "/"), RangeEnd: []byte(prefix + "0")}
	}
	short, long := fill("short", listedKeys, 10), fill("long", 20_000, 10_000)
	// The filter keeps the answers small, so that this client does not take the time.
	short.MinModRevision = 1 << 40
	burst := func(timeout time.Duration) time.Duration {
		began := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		var lists sync.WaitGroup
		for range 60 {
			lists.Go(func() {
				if _, err := member.kv.Range(ctx, short); err != nil && !isTransient(err) {
					t.Error(err)
				}
			})
		}
		lists.Wait()
		return time.Since(began)
	}
	timeout := 10 * burst(time.Minute)
	must(member.kv.Range(t.Context(), long))
	burst(timeout)
}
