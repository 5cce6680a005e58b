// Command lag measures how far watchers fall behind when more is written than the members can deliver.
// `.ci/side-by-side` runs it for the table `watchers`.
//
//	lag RATE SECONDS ENDPOINT...
//
// It watches all keys at each endpoint, offers RATE puts a second, spread over the endpoints, and prints
// a result in JSON. With a RATE of 0, it writes as fast as the slowest watcher receives the events. The puts
// are made by a second process, so that they do not take the watchers' share of the cores.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"flag"
	"io"
	"log"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
)

const (
	// At the rate 0, the slowest watcher is at most this many revisions behind.
	window          = 500
	catchUpTimeMax  = 2 * time.Minute
	sampleInterval  = 20 * time.Millisecond
	writingInterval = time.Millisecond
)

var (
	watchersEach = flag.Int("watchers", 100, "the watchers at each endpoint, each with a connection of its own")
	isWriter     = flag.Bool("writer", false, "run as the second process, with only the endpoints as arguments")
)

// A timeline has the times at which rising revisions were acknowledged.
type timeline struct {
	sync.Mutex
	revisions []int64
	times     []time.Time
}

// A member is an endpoint, with the last revision that each of its watchers has received.
type member struct {
	received []atomic.Int64
}

type run struct {
	members                   []*member
	writer                    io.Writer
	acknowledged              timeline
	offered, accepted, failed atomic.Int64
}

type result struct {
	AcceptedPerSecond float64   `json:"accepted_per_second"`
	FailedWrites      int64     `json:"failed_writes"`
	LagSeconds        []float64 `json:"lag_seconds"`
	CatchUpSeconds    float64   `json:"catch_up_seconds"`
}

func main() {
	flag.Parse()
	if *isWriter {
		serveWrites(flag.Args())
		return
	}
	if flag.NArg() < 3 {
		log.Fatal("usage: lag RATE SECONDS ENDPOINT...")
	}
	rate, seconds := must(strconv.ParseFloat(flag.Arg(0), 64)), must(strconv.ParseFloat(flag.Arg(1), 64))
	r := new(run)
	for _, endpoint := range flag.Args()[2:] {
		r.members = append(r.members, startWatchers(endpoint))
	}
	end := time.Now().Add(time.Duration(seconds * float64(time.Second)))
	r.startWriter(flag.Args()[2:])
	go r.write(rate, end)
	outcome := result{LagSeconds: make([]float64, len(r.members))}
	for isBehind := true; isBehind && time.Since(end) < catchUpTimeMax; time.Sleep(sampleInterval) {
		if time.Now().Before(end) {
			outcome.AcceptedPerSecond = float64(r.accepted.Load()) / seconds
		}
		isBehind = time.Now().Before(end) || r.accepted.Load()+r.failed.Load() < r.offered.Load()
		for n, m := range r.members {
			lag := r.acknowledged.lag(m.slowest())
			outcome.LagSeconds[n] = max(outcome.LagSeconds[n], lag.Seconds())
			isBehind = isBehind || lag > 0
		}
	}
	outcome.FailedWrites, outcome.CatchUpSeconds = r.failed.Load(), time.Since(end).Seconds()
	must(0, json.NewEncoder(os.Stdout).Encode(outcome))
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func connect(endpoint string) *clientv3.Client {
	return must(clientv3.New(clientv3.Config{Endpoints: []string{endpoint}, Logger: zap.NewNop()}))
}

func startWatchers(endpoint string) *member {
	m := &member{received: make([]atomic.Int64, *watchersEach)}
	for n := range m.received {
		stream := must(pb.NewWatchClient(connect(endpoint).ActiveConnection()).Watch(context.Background(), grpc.ForceCodecV2(skimmer{})))
		all := &pb.WatchCreateRequest{Key: []byte{0}, RangeEnd: []byte{0}, PrevKv: true}
		must(0, stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: all}}))
		m.received[n].Store(must(stream.Recv()).Header.Revision)
		go func() {
			for {
				must(0, stream.RecvMsg(&m.received[n]))
			}
		}()
	}
	return m
}

func (m *member) slowest() int64 {
	revision := m.received[0].Load()
	for n := range m.received {
		revision = min(revision, m.received[n].Load())
	}
	return revision
}

func (r *run) slowest() int64 {
	revision := r.members[0].slowest()
	for _, m := range r.members {
		revision = min(revision, m.slowest())
	}
	return revision
}

// write starts each put when it is due, whether earlier ones were answered or not.
func (r *run) write(rate float64, end time.Time) {
	began, first := time.Now(), r.slowest()
	for ; time.Now().Before(end); time.Sleep(writingInterval) {
		due := int64(rate * time.Since(began).Seconds())
		if rate == 0 {
			due = r.slowest() - first + window
		}
		if puts := due - r.offered.Load(); puts > 0 {
			r.offered.Add(puts)
			must(r.writer.Write(make([]byte, puts)))
		}
	}
}

// startWriter starts the second process, and counts its results.
func (r *run) startWriter(endpoints []string) {
	writer := exec.Command(os.Args[0], append([]string{"-writer"}, endpoints...)...)
	r.writer = must(writer.StdinPipe())
	results := bufio.NewScanner(must(writer.StdoutPipe()))
	must(0, writer.Start())
	go func() {
		for results.Scan() {
			if revision := must(strconv.ParseInt(results.Text(), 10, 64)); revision == 0 {
				r.failed.Add(1)
			} else {
				r.acknowledged.add(revision)
				r.accepted.Add(1)
			}
		}
		log.Fatal("the writer has ended")
	}()
}

func (t *timeline) add(revision int64) {
	t.Lock()
	defer t.Unlock()
	if len(t.revisions) == 0 || revision > t.revisions[len(t.revisions)-1] {
		t.revisions, t.times = append(t.revisions, revision), append(t.times, time.Now())
	}
}

// lag returns for how long a later revision than this one has been acknowledged.
func (t *timeline) lag(revision int64) time.Duration {
	t.Lock()
	defer t.Unlock()
	next, _ := slices.BinarySearch(t.revisions, revision+1)
	if next == len(t.revisions) {
		return 0
	}
	return time.Since(t.times[next])
}
