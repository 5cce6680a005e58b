package interop

import (
	"context"
	"fmt"
	"math"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
)

type demandKind string

const (
	noDemand       demandKind = ""
	manyWatches    demandKind = "watches on one stream, of a prefix that gets 4 MB"
	unreadLists    demandKind = "lists of 8 MB that are never read"
	slowLists      demandKind = "lists of 8 MB that are read slowly"
	writeFlood     demandKind = "writers that each offer five puts a second"
	cancelledCalls demandKind = "clients that cancel lists, and as many that reconnect"
	manyLeases     demandKind = "leases that expire together"
)

// A demand is the work of a demanding neighbour at one member. The results of its calls are not judged.
type demand struct {
	kind   demandKind
	target role
	count  int
}

var largestDemands = []demand{
	{kind: manyWatches, count: 1200}, {kind: unreadLists, count: 60}, {kind: slowLists, count: 24},
	{kind: writeFlood, count: 300}, {kind: cancelledCalls, count: 4}, {kind: manyLeases, count: 3000},
}

func (d demand) String() string {
	if d.kind == noDemand {
		return "no neighbour"
	}
	return fmt.Sprintf("%d %s (%v)", d.count, d.kind, d.target)
}

// prepareDemand writes the keys that the neighbour lists.
func (r *trial) prepareDemand() {
	if kind := r.demand.kind; kind == unreadLists || kind == slowLists || kind == cancelledCalls {
		for key := range 8 {
			r.setUp("a large put", func(ctx context.Context) error {
				_, err := r.routes[0].put(ctx, &pb.PutRequest{Key: fmt.Append(nil, "large/", key), Value: make([]byte, 1_000_000)})
				return err
			})
		}
	}
}

// runDemand returns when the neighbour has left. A neighbour that needs much CPU time stays just long enough to
// exhaust the patience of a client.
func (r *trial) runDemand() {
	stay := r.patience + 8*time.Second
	if r.demand.kind == unreadLists || r.demand.kind == slowLists {
		stay = r.duration
	}
	ctx, leave := context.WithTimeout(r.ctx, stay)
	defer leave()
	c := &crowd{t: r.t, ctx: ctx}
	url := r.cluster.members[r.demand.target].clientURL
	count := r.demand.count
	switch r.demand.kind {
	case manyWatches:
		c.watchBurst(url, count)
		r.writeInBatches(ctx, r.demand.target)
	case unreadLists:
		for n := range count {
			c.leaveUnread(url, largeList(n))
		}
	case slowLists:
		for n := range count {
			c.readSlowly(url, largeList(n))
		}
	case writeFlood:
		kv := dial(r.t, url).kv
		for n := range count {
			put := &pb.PutRequest{Key: fmt.Append(nil, "flood/", n), Value: make([]byte, 1000)}
			c.repeat(200*time.Millisecond, func() { _, _ = kv.Put(ctx, put) })
		}
	case cancelledCalls:
		c.startNeighbours(url, neighbours{cancellers: count, reconnectors: count, pause: 40 * time.Millisecond})
	case manyLeases:
		c.abandonLeases(url, count)
	}
	<-ctx.Done()
	c.running.Wait()
}

// largeList sorts three of four lists, because the server cannot stream a sorted list from its store.
func largeList(number int) *pb.RangeRequest {
	list := &pb.RangeRequest{Key: []byte("large/"), RangeEnd: []byte("large0")}
	if number%4 != 0 {
		list.SortTarget, list.SortOrder = pb.RangeRequest_MOD, pb.RangeRequest_DESCEND
	}
	return list
}

// watchBurst creates the watches, and returns when their prefix is written. The client decodes no event and has a large
// window, so the member limits the speed of the stream.
func (c *crowd) watchBurst(url string, watches int) {
	client := connectTo(c.t, url, grpc.WithInitialWindowSize(1<<24), grpc.WithInitialConnWindowSize(1<<24))
	stream, err := pb.NewWatchClient(client.ActiveConnection()).Watch(c.ctx, grpc.MaxCallRecvMsgSize(math.MaxInt32),
		grpc.ForceCodecV2(discardingCodec{encoding.GetCodecV2("proto")}))
	for n := 0; n < watches && err == nil; n++ {
		err = stream.Send(creation(&pb.WatchCreateRequest{Key: []byte("burst/"), RangeEnd: []byte("burst0")}))
	}
	for n := 0; n < watches && err == nil; n++ {
		_, err = stream.Recv()
	}
	if err != nil {
		c.t.Logf("the neighbour cannot create its watches: %v", err)
		return
	}
	c.running.Go(func() {
		for stream.RecvMsg(new(pb.WatchResponse)) == nil {
		}
	})
	kv := dial(c.t, url).kv
	// The events are few and large, because etcd stalls its writes while it assigns many events to many watches.
	value := make([]byte, 40_000)
	for n := range 4 {
		txn := &pb.TxnRequest{}
		for key := range 25 {
			txn.Success = append(txn.Success, putOp(&pb.PutRequest{Key: fmt.Append(nil, "burst/", n, "/", key), Value: value}))
		}
		_, _ = kv.Txn(c.ctx, txn)
	}
}

type discardingCodec struct{ encoding.CodecV2 }

func (discardingCodec) Unmarshal(mem.BufferSlice, any) error { return nil }

func (c *crowd) readSlowly(url string, list *pb.RangeRequest) {
	reader := &pacedReader{throttles: []*throttle{{bytesPerSecond: 300_000}}}
	kv := clientv3.RetryKVClient(connectTo(c.t, url, grpc.WithContextDialer(reader.dial)))
	c.running.Go(func() { _, _ = kv.Range(c.ctx, list, grpc.MaxCallRecvMsgSize(math.MaxInt32)) })
}

func (c *crowd) abandonLeases(url string, count int) {
	member := dial(c.t, url)
	for n := range count {
		c.running.Go(func() {
			if lease, err := member.lease.LeaseGrant(c.ctx, &pb.LeaseGrantRequest{TTL: 10}); err == nil {
				_, _ = member.kv.Put(c.ctx, &pb.PutRequest{Key: fmt.Append(nil, "abandoned/", n), Lease: lease.ID})
			}
		})
	}
}
