package interop

import (
	"context"
	"fmt"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

const (
	watchedPrefix = "ordinary/"
	// Writers and readers pause for this time after each call.
	callPause = 1500 * time.Millisecond
)

// A writeHistory has the acknowledged puts of watched keys.
type writeHistory struct {
	sync.Mutex
	puts []acknowledgedPut
}

type acknowledgedPut struct {
	key      []byte
	revision int64
	at       time.Time
}

func (r *trial) startWriter(via route, pause time.Duration) {
	who := via.name("writer")
	number := 0
	r.repeat(pause, func() {
		number++
		key := fmt.Append(nil, watchedPrefix, who, "/", number)
		if revision := r.create(who, via, key); revision != 0 {
			r.writes.Lock()
			defer r.writes.Unlock()
			r.writes.puts = append(r.writes.puts, acknowledgedPut{key, revision, time.Now()})
		}
	})
}

// writeInBatches sends 1,000 puts of unwatched keys at once, again and again. Unlike a writer with one call at a time, it
// notices a member that admits only 100 writes a second.
func (r *trial) writeInBatches(ctx context.Context, target role) {
	via := route{target: target, client: connectTo(r.t, r.cluster.members[target].clientURL)}
	for round := 0; ctx.Err() == nil; round++ {
		var batch sync.WaitGroup
		for n := range 1000 {
			batch.Go(func() { r.create(via.name("writer of batches"), via, fmt.Append(nil, "unwatched/", round, "/", n)) })
		}
		batch.Wait()
		sleep(ctx, callPause)
	}
}

// create puts a new key, and returns its revision, or 0 after a failure.
func (r *trial) create(who clientName, via route, key []byte) (revision int64) {
	r.call(who, func(ctx context.Context) error {
		response, err := via.put(ctx, &pb.PutRequest{Key: key, Value: []byte("value"), PrevKv: true})
		if response.GetPrevKv() != nil {
			r.violate(who, "the put of %s was executed twice", key)
		}
		revision = response.GetHeader().GetRevision()
		return err
	})
	return revision
}

// startReader starts a client that must find the latest acknowledged put of any writer.
func (r *trial) startReader(via route) {
	who := via.name("reader")
	r.repeat(callPause, func() {
		r.writes.Lock()
		puts := r.writes.puts
		r.writes.Unlock()
		if len(puts) == 0 {
			return
		}
		latest := puts[len(puts)-1]
		r.call(who, func(ctx context.Context) error {
			response, err := via.get(ctx, &pb.RangeRequest{Key: latest.key})
			if err == nil && (len(response.Kvs) != 1 || response.Kvs[0].ModRevision != latest.revision) {
				r.violate(who, "%s was written at revision %d, but a later read returns %v", latest.key, latest.revision, response.Kvs)
			}
			return err
		})
	})
}
