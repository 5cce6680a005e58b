package interop

import (
	"context"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
)

// A crowd is a group of clients that run until its context ends.
type crowd struct {
	t       *testing.T
	ctx     context.Context
	running sync.WaitGroup
}

// repeat runs a client again and again, with a pause after each time.
func (c *crowd) repeat(pause time.Duration, client func()) {
	c.running.Go(func() {
		for ; c.ctx.Err() == nil; sleep(c.ctx, pause) {
			client()
		}
	})
}

// sleep returns early if the context ends.
func sleep(ctx context.Context, duration time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(duration):
	}
}

// startNeighbours starts clients that stop reading, cancel their calls and reconnect.
func (c *crowd) startNeighbours(url string, bad neighbours) {
	large := &pb.RangeRequest{Key: []byte("large/"), RangeEnd: []byte("large0")}
	for range bad.stalledWatchers {
		stream := must(dial(c.t, url).watch.Watch(c.ctx))
		assume(stream.Send(creation(&pb.WatchCreateRequest{Key: []byte("large/watched"), PrevKv: true})))
		must(stream.Recv())
	}
	for range bad.stalledLists {
		c.leaveUnread(url, large)
	}
	for range bad.cancellers {
		canceller := dial(c.t, url)
		c.repeat(bad.pause, func() {
			ctx, cancel := context.WithTimeout(c.ctx, bad.pause)
			defer cancel()
			_, _ = canceller.kv.Range(ctx, large)
		})
	}
	for range bad.reconnectors {
		c.repeat(5*bad.pause, func() {
			connection := openConnection(url)
			defer connection.Close()
			if stream, err := pb.NewWatchClient(connection).Watch(c.ctx); err == nil {
				_ = stream.Send(creation(&pb.WatchCreateRequest{Key: []byte("ordinary/key"), StartRevision: 1}))
				_, _ = stream.Recv()
			}
		})
	}
}

// leaveUnread asks for a list on a new connection, and never reads the response.
func (c *crowd) leaveUnread(url string, list *pb.RangeRequest) {
	connection := openConnection(url)
	c.t.Cleanup(func() { connection.Close() })
	stream, err := connection.NewStream(c.ctx, &grpc.StreamDesc{}, pb.KV_Range_FullMethodName)
	if err == nil {
		err = stream.SendMsg(list)
	}
	if err != nil && c.ctx.Err() == nil {
		c.t.Errorf("a list cannot be requested: %v", err)
	}
}
