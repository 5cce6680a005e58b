package interop

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/http/httputil"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

// A resuming watcher ends its watch at the first event after this time.
const resumeInterval = 5 * time.Second

// A watcher follows the keys of the ordinary writers.
type watcher struct {
	who          clientName
	lastRevision int64
	// The map has the time at which the event of each revision has arrived.
	arrivals map[int64]time.Time
}

// A watchFunc passes events to receive, until receive returns false or the watch fails.
type watchFunc func(ctx context.Context, from int64, receive func([]*mvccpb.Event) bool) error

func (r *trial) startWatchers(via route) []*watcher {
	watch := via.watchWithGoClient
	if via.client == nil {
		watch = via.watchWithJSON(readLines)
	}
	watchers := []*watcher{
		r.startWatcher(via.name("watcher"), watch, math.MaxInt64),
		r.startWatcher(via.name("resuming watcher"), watch, resumeInterval),
	}
	if via.client == nil && via.target == firstFollower {
		watchers = append(watchers, r.startWatcher(via.name("watcher that decodes chunks"), via.watchWithJSON(readChunks), resumeInterval))
	}
	return watchers
}

// startWatcher starts a watcher that pauses between its watches, so each new watch begins with past events.
func (r *trial) startWatcher(who clientName, watch watchFunc, resumeAfter time.Duration) *watcher {
	w := &watcher{who: who, arrivals: map[int64]time.Time{}}
	r.repeat(callPause, func() {
		ctx, cancel := context.WithCancel(r.ctx)
		defer cancel()
		began := time.Now()
		err := watch(ctx, w.lastRevision+1, func(events []*mvccpb.Event) bool {
			for _, event := range events {
				if event.Kv.ModRevision <= w.lastRevision {
					r.violate(who, "revision %d follows revision %d", event.Kv.ModRevision, w.lastRevision)
				}
				if event.Kv.Version != 1 {
					r.violate(who, "the put of %s was executed %d times", event.Kv.Key, event.Kv.Version)
				}
				w.lastRevision = event.Kv.ModRevision
				w.arrivals[w.lastRevision] = time.Now()
			}
			return len(events) == 0 || time.Since(began) < resumeAfter
		})
		if err != nil && r.ctx.Err() == nil {
			r.fail(who, err)
		}
	})
	return w
}

// checkWatcher expects a timely event for each acknowledged put.
func (r *trial) checkWatcher(w *watcher, endedAt time.Time) {
	var lag time.Duration
	for _, put := range r.writes.puts {
		arrivedAt, hasArrived := w.arrivals[put.revision]
		if !hasArrived {
			arrivedAt = endedAt
			if put.revision < w.lastRevision {
				r.violate(w.who, "the event of revision %d was skipped", put.revision)
			}
		}
		lag = max(lag, arrivedAt.Sub(put.at))
	}
	if lag > r.patience+callPause {
		r.fail(w.who, fmt.Errorf("an event is %.1f s late", lag.Seconds()))
	}
}

func (via route) watchWithGoClient(ctx context.Context, from int64, receive func([]*mvccpb.Event) bool) error {
	for response := range via.client.Watch(ctx, watchedPrefix, clientv3.WithPrefix(), clientv3.WithRev(from)) {
		if err := response.Err(); err != nil || !receive(response.Events) {
			return err
		}
	}
	return errors.New("the watch has ended")
}

// A framing returns a function that reads the next response from a chunked HTTP body.
type framing func(body *bufio.Reader) func() ([]byte, error)

func (via route) watchWithJSON(split framing) watchFunc {
	return func(ctx context.Context, from int64, receive func([]*mvccpb.Event) bool) error {
		body, err := openChunked(ctx, via.url+"/v3/watch", creation(&pb.WatchCreateRequest{
			Key: []byte(watchedPrefix), RangeEnd: []byte(clientv3.GetPrefixRangeEnd(watchedPrefix)), StartRevision: from}))
		if err != nil {
			return err
		}
		for next := split(body); ; {
			text, err := next()
			if err != nil {
				return err
			}
			// After a long response, etcd sends the line break in a chunk of its own.
			if len(bytes.TrimSpace(text)) == 0 {
				continue
			}
			response := new(pb.WatchResponse)
			if err := decodeResult(text, response); err != nil || !receive(response.Events) {
				return err
			}
			if response.Canceled {
				return fmt.Errorf("the watch is cancelled: %s", response.CancelReason)
			}
		}
	}
}

// openChunked returns the body of a response with the sizes of its chunks, which Go's HTTP client would remove.
func openChunked(ctx context.Context, url string, request proto.Message) (*bufio.Reader, error) {
	post := must(http.NewRequest("POST", url, bytes.NewReader(must(protojson.Marshal(request)))))
	connection, err := dialTCP(ctx, post.Host)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { connection.Close() })
	if err := post.Write(connection); err != nil {
		return nil, err
	}
	reader := bufio.NewReader(connection)
	response, err := http.ReadResponse(reader, post)
	if err == nil && response.StatusCode != http.StatusOK {
		err = errors.New(response.Status)
	}
	return reader, err
}

func readLines(body *bufio.Reader) func() ([]byte, error) {
	lines := bufio.NewReader(httputil.NewChunkedReader(body))
	return func() ([]byte, error) { return lines.ReadBytes('\n') }
}

// readChunks takes each chunk for one response, as OpenStack's client etcd3gw does.
func readChunks(body *bufio.Reader) func() ([]byte, error) {
	return func() ([]byte, error) {
		var size uint32
		if _, err := fmt.Fscanf(body, "%x\n", &size); err != nil {
			return nil, err
		}
		if size == 0 {
			return nil, io.EOF
		}
		chunk := make([]byte, int(size)+len("\r\n"))
		_, err := io.ReadFull(body, chunk)
		return chunk, err
	}
}
