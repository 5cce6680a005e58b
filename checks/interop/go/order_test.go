package interop

import (
	"context"
	"fmt"
	"math/rand"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// TestOrderUnderLoad checks one member while many clients write: every revision arrives once and in order, a progress notification is
// neither ahead of the events nor behind them, and a watch that follows a read does not begin before that read.
func TestOrderUnderLoad(t *testing.T) {
	address := startPair(t, "http").driftless.url
	ctx, cancel := context.WithTimeout(context.Background(), 15*time.Second)
	defer cancel()
	var group sync.WaitGroup
	var faults sync.Map
	var watches, notifications atomic.Int64
	fault := func(kind, detail string) {
		if _, isKnown := faults.LoadOrStore(kind, true); !isKnown {
			t.Error(kind+":", detail)
		}
	}
	writer := dial(t, address)
	for range 600 {
		group.Go(func() {
			for ctx.Err() == nil {
				// Each revision has one watched key. The others make batches that are applied in several steps.
				txn := &pb.TxnRequest{Success: []*pb.RequestOp{putOp(&pb.PutRequest{Key: []byte("watched")})}}
				for n, first := 0, rand.Intn(3000); n < 20; n++ {
					txn.Success = append(txn.Success, putOp(&pb.PutRequest{Key: keyAt(first + n)}))
				}
				writer.kv.Txn(ctx, txn)
			}
		})
	}
	for range 16 {
		group.Go(func() {
			for s := dial(t, address); ctx.Err() == nil; watches.Add(1) {
				watchOnce(ctx, s, fault, &notifications)
			}
		})
	}
	group.Wait()
	t.Log(watches.Load(), "watches,", notifications.Load(), "progress notifications")
	if notifications.Load() == 0 {
		t.Error("no watcher got a progress notification")
	}
}

func watchOnce(ctx context.Context, s *stubs, fault func(kind, detail string), notifications *atomic.Int64) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	client, err := s.watch.Watch(ctx)
	read, readErr := s.kv.Range(ctx, &pb.RangeRequest{Key: []byte("x"), Serializable: rand.Intn(2) == 0})
	if err != nil || readErr != nil {
		return
	}
	start := max(read.Header.Revision+1-rand.Int63n(2)*rand.Int63n(300), 2) * min(rand.Int63n(4), 1)
	client.Send(creation(&pb.WatchCreateRequest{Key: []byte("watched"), StartRevision: start}))
	client.Send(progress)
	isCreated := false
	for last, left := start-1, 1+rand.Intn(3); left > 0; {
		response, err := client.Recv()
		if err != nil {
			return
		}
		switch revision := response.Header.Revision; {
		case response.Created:
			isCreated = true
			if revision < read.Header.Revision {
				fault("a watch begins before an earlier read", fmt.Sprint("read ", read.Header.Revision, ", created ", revision))
			}
			if start == 0 {
				last = -1
			}
		case !isCreated:
			// etcd may answer the request for progress first.
		case len(response.Events) == 0:
			notifications.Add(1)
			if left--; revision < last {
				fault("progress is behind the events", fmt.Sprint("event ", last, ", then progress ", revision))
			} else if revision > last && last >= 0 {
				fault("progress is ahead of the events", fmt.Sprint("event ", last, ", then progress ", revision))
			}
		}
		for _, event := range response.Events {
			if event.Kv.ModRevision != last+1 && last >= 0 {
				fault("a revision is missing or repeated", fmt.Sprint(last, ", then ", event.Kv.ModRevision))
			}
			last = event.Kv.ModRevision
		}
		client.Send(progress)
	}
}
