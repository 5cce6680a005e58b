package interop

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// A stream is read only when events are compared, so its watchers lag meanwhile.
type stream struct {
	pb.Watch_WatchClient
	responses chan *pb.WatchResponse
	requests  map[int64]*pb.WatchCreateRequest
	lines     map[int64][]string
	// The revision up to which each watcher was told to have everything.
	through map[int64]int64
}

func openStream(s *stubs) *stream {
	client, err := s.watch.Watch(context.Background())
	assume(err)
	it := &stream{client, make(chan *pb.WatchResponse), map[int64]*pb.WatchCreateRequest{}, map[int64][]string{}, map[int64]int64{}}
	go func() {
		for {
			response, err := client.Recv()
			if err != nil {
				return
			}
			it.responses <- response
		}
	}()
	// Progress is reported only to a stream with a watcher.
	assume(client.Send(creation(&pb.WatchCreateRequest{Key: []byte("idle"), WatchId: 1 << 40})))
	return it
}

func creation(create *pb.WatchCreateRequest) *pb.WatchRequest {
	return &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}
}

var progress = &pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}}

func cancellation(id int64) *pb.WatchRequest {
	return &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{WatchId: id}}}
}

func (s *stream) record(response *pb.WatchResponse) {
	id := response.WatchId
	if response.Created || response.Canceled {
		s.lines[id] = append(s.lines[id], fmt.Sprint(response.Created, response.Canceled, response.CompactRevision, response.CancelReason))
	}
	for _, event := range response.Events {
		if event.Kv.ModRevision <= s.through[id] {
			s.lines[id] = append(s.lines[id], fmt.Sprint("an event after the end of its revision ", event.Kv.ModRevision))
		}
		s.lines[id] = append(s.lines[id], fmt.Sprint(event.Type, " ", showKV(event.Kv), " after ", showKV(event.PrevKv)))
	}
	if len(response.Events) > 0 && !response.Fragment {
		s.through[id] = response.Events[len(response.Events)-1].Kv.ModRevision
	}
}

// readUntil records responses, and asks for progress meanwhile if `asks`.
func (s *stream) readUntil(asks bool, isLast func(*pb.WatchResponse) bool) {
	ticker := time.NewTicker(20 * time.Millisecond)
	defer ticker.Stop()
	for end := time.After(2 * time.Minute); ; {
		select {
		case response := <-s.responses:
			if s.record(response); isLast(response) {
				return
			}
		case <-ticker.C:
			if asks {
				assume(s.Send(progress))
			}
		case <-end:
			assume(fmt.Errorf("a watch stream is silent"))
		}
	}
}

func (r *comparison) addWatcher() {
	if ids := slices.Sorted(maps.Keys(r.streams[0].requests)); len(ids) > 12 {
		r.compareEvents()
		r.cancelWatcher(ids[r.Intn(len(ids))])
	}
	create := &pb.WatchCreateRequest{PrevKv: r.Intn(2) == 0, Fragment: r.Intn(3) == 0}
	create.Key, create.RangeEnd = r.keyRange(0, 10, 300, 300, 3000, 9000, -1, -2)
	if r.Intn(6) == 0 {
		create.Key, create.RangeEnd = keyAt(r.Intn(8)*2400), nil
	}
	if r.Intn(5) > 0 {
		create.StartRevision = min(r.oldRevision(), r.revision)
	}
	if filter := r.Intn(6); filter < 2 {
		create.Filters = []pb.WatchCreateRequest_FilterType{pb.WatchCreateRequest_FilterType(filter)}
	}
	r.watchBoth(create)
}

func (r *comparison) watchBoth(create *pb.WatchCreateRequest) {
	r.nextWatch++
	create.WatchId = r.nextWatch
	isCompacted := create.StartRevision > 0 && create.StartRevision < r.compacted && r.compacted > 1
	for _, s := range r.streams {
		s.requests[create.WatchId] = create
		assume(s.Send(creation(create)))
		s.readUntil(false, func(it *pb.WatchResponse) bool {
			return it.WatchId == create.WatchId && (it.Canceled || it.Created && !isCompacted)
		})
		if isCompacted {
			// etcd reports no progress until the client has cancelled it too.
			assume(s.Send(cancellation(create.WatchId)))
		}
	}
	if isCompacted {
		r.check("compacted watch", create, [2][]string{r.streams[0].lines[create.WatchId], r.streams[1].lines[create.WatchId]})
		r.forget(create.WatchId)
	}
}

func (r *comparison) cancelWatcher(id int64) {
	for _, s := range r.streams {
		assume(s.Send(cancellation(id)))
		s.readUntil(false, func(it *pb.WatchResponse) bool { return it.WatchId == id && it.Canceled })
	}
	r.forget(id)
}

func (r *comparison) forget(id int64) {
	for _, s := range r.streams {
		delete(s.requests, id)
		delete(s.lines, id)
	}
}

// compareEvents relies on progress notifications: no event may be missing when one arrives.
func (r *comparison) compareEvents() {
	for _, s := range r.streams {
		assume(s.Send(progress))
		s.readUntil(true, func(it *pb.WatchResponse) bool {
			return it.WatchId == -1 && it.Header.Revision >= r.revision && s.isAnswered()
		})
	}
	for id, create := range r.streams[0].requests {
		r.done["events"] += len(r.streams[1].lines[id])
		r.check("watch", create, [2][]string{r.streams[0].lines[id], r.streams[1].lines[id]})
		for _, s := range r.streams {
			delete(s.lines, id)
			s.through[id] = r.revision
		}
	}
}

// isAnswered is true once all watchers that are new have all events: an answer to an earlier request may have been on its way.
func (s *stream) isAnswered() bool {
	marker := &pb.WatchCreateRequest{Key: []byte("b"), RangeEnd: []byte("a")}
	assume(s.Send(creation(marker)))
	s.readUntil(false, func(it *pb.WatchResponse) bool { return it.WatchId == -1 && it.Created })
	assume(s.Send(progress))
	s.readUntil(true, func(it *pb.WatchResponse) bool { return it.WatchId == -1 && !it.Created })
	return true
}
