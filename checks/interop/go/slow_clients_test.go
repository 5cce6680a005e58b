package interop

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

var (
	slowClients = flag.Int("slow-clients", 48, "the number of clients in TestSlowClients")
	mixSeed     = flag.Int64("mix-seed", 1, "the seed of the clients in TestSlowClients")
	fullBudget  = flag.Bool("full-budget", false, "add unread lists to TestSlowClients, and require that they fill the memory budget")
	listBytes   = flag.Int("list-bytes", 7_000_000, "the size of each list in TestSlowClients")
)

const (
	// The server ends a stalled read after this time if another call waits for its memory.
	stallTime   = 10 * time.Second
	clientPause = stallTime + 3*time.Second
	// A slow client needs this long for a list, and the narrow link for the lists of all its clients.
	slowTime, linkTime = 8 * time.Second, 10 * time.Second
	callTime           = 4 * time.Minute
	probeTime          = 10 * time.Second
	arrivalTime        = 3 * time.Second
	proxyProbes        = "the probes through the proxy"
)

// A visitor is one generated client, which makes one call with a large response.
type visitor struct {
	number                      int
	call, pace, route, protocol string
	// It pauses or vanishes after this many bytes.
	afterBytes int
	start      time.Duration
}

// repeatsByItself reports whether the server may end the visitor's call in a way that no library repeats, as "Memory of
// clients" in the manual says. That needs a stalled read whose response is built at once.
func (v visitor) repeatsByItself() bool {
	isBuiltAtOnce := v.call == "sorted list" || v.call == "reading txn"
	isRepeatedByLibrary := v.call == "sorted list" && v.protocol == "gRPC" && v.route != "proxy"
	mayStall := v.pace == "pausing" || v.route == "proxy" && v.protocol == "gRPC" && v.pace != "vanishing"
	return isBuiltAtOnce && mayStall && !isRepeatedByLibrary
}

// A site is one server with its proxy, and the history of its listed keys.
type site struct {
	t              *testing.T
	address, proxy string
	client         *clientv3.Client
	link           *throttle
	listedKeys     int
	mutex          sync.Mutex
	revisionsByKey map[string][]int64
	answered       map[string]bool
	slowest        string
	longest        time.Duration
	failure        map[string]string
	// The server has reported at most this much memory of clients.
	heldBytes float64
}

// TestSlowClients runs a generated mix of fast, slow, pausing and vanishing clients, with etcd and then with the program.
// Every write must be executed once, every list must be that of one revision, and the program must answer what etcd answers.
//
// The clients list, delete, or read in a transaction. They use gRPC or JSON: directly, through haproxy, or on a simulated
// narrow link. Meanwhile the listed keys are overwritten and compacted, and an ordinary client without a proxy must be answered
// within ten seconds. A stalled client repeats its read once, if the server may end it and its library does not repeat it.
func TestSlowClients(t *testing.T) {
	if _, err := exec.LookPath("haproxy"); err != nil {
		fmt.Printf("SKIPPED: %s needs haproxy\n", t.Name())
		t.SkipNow()
	}
	servers := startPair(t, "http")
	visitors := generateVisitors(rand.New(rand.NewSource(*mixSeed)))
	withEtcd := visit(t, servers.etcd.url, visitors)
	withProgram := visit(t, servers.driftless.url, visitors)
	t.Logf("etcd has answered %d calls, and the program %d", len(withEtcd.answered), len(withProgram.answered))
	t.Logf("these fail with etcd: %v; with the program: %v", withEtcd.failure, withProgram.failure)
	// While one of its clients pauses, haproxy 2 may stop reading the connection that all of them share.
	delete(withProgram.failure, proxyProbes)
	for call, failure := range withProgram.failure {
		if _, failsWithEtcd := withEtcd.failure[call]; !failsWithEtcd {
			t.Errorf("only etcd answers %s: %s", call, failure)
		}
	}
	if *fullBudget && withProgram.heldBytes <= budgetBytes {
		t.Errorf("the test shows little, because clients have held only %.0f of the budget's %d bytes", withProgram.heldBytes, budgetBytes)
	}
	if len(withEtcd.answered) < len(visitors)/2 {
		t.Error("the test shows little, because most calls fail with etcd")
	}
}

func generateVisitors(random *rand.Rand) (visitors []visitor) {
	pick := func(choices ...string) string { return choices[random.Intn(len(choices))] }
	for number := range *slowClients {
		visitors = append(visitors, visitor{
			number: number, call: pick("list", "list", "sorted list", "reading txn", "writing txn", "writing txn", "deletion"),
			pace: pick("fast", "slow", "pausing", "pausing", "vanishing"), route: pick("direct", "proxy", "narrow link"),
			protocol: pick("gRPC", "gRPC", "JSON"), afterBytes: 1000 + random.Intn(*listBytes/8),
			start: time.Duration(random.Intn(int(arrivalTime.Milliseconds()))) * time.Millisecond,
		})
	}
	return visitors
}

func visit(t *testing.T, url string, visitors []visitor) *site {
	s := &site{t: t, address: strings.TrimPrefix(url, "http://"), revisionsByKey: map[string][]int64{},
		answered: map[string]bool{}, failure: map[string]string{},
		link: &throttle{bytesPerSecond: float64(*slowClients**listBytes/3) / linkTime.Seconds()}}
	s.client, s.proxy = connectTo(t, s.address), startProxy(t, s.address, visitors)
	s.listedKeys = s.fill("listed/")
	for _, v := range visitors {
		if v.call == "deletion" {
			s.fill(fmt.Sprintf("deleted/%d/", v.number))
		}
	}
	began := time.Now()
	var running sync.WaitGroup
	var hasEnded atomic.Bool
	for _, v := range visitors {
		running.Go(func() {
			time.Sleep(v.start)
			began := time.Now()
			err := s.callAs(v)
			if err != nil && v.repeatsByItself() && time.Since(began) >= stallTime {
				t.Logf("%s: %+v repeats its read after: %v", url, v, err)
				again := v
				again.pace = "fast"
				err = s.callAs(again)
			}
			if v.pace != "vanishing" {
				s.record(fmt.Sprintf("%+v", v), began, err)
			}
		})
	}
	if *fullBudget {
		running.Go(func() {
			time.Sleep(arrivalTime)
			s.fillBudget()
		})
	}
	go func() {
		running.Wait()
		hasEnded.Store(true)
	}()
	viaProxy := connectTo(t, s.proxy)
	for round := 0; !hasEnded.Load(); round++ {
		s.probe("the direct probes", s.client)
		s.probe(proxyProbes, viaProxy)
		s.overwriteAndCompact(round)
		time.Sleep(300 * time.Millisecond)
	}
	t.Logf("%s: the last call has ended after %v; the slowest was %s", url, time.Since(began), s.slowest)
	for _, kv := range must(s.client.Get(t.Context(), "counter/", clientv3.WithPrefix())).Kvs {
		if kv.Version != 1 {
			t.Errorf("%s: the transaction that writes %s was executed %d times", url, kv.Key, kv.Version)
		}
	}
	return s
}

func (s *site) record(call string, began time.Time, err error) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if took := time.Since(began); took > s.longest {
		s.slowest, s.longest = call, took
	}
	if err != nil {
		s.failure[call] = fmt.Sprint(err, ", after ", time.Since(began))
	} else {
		s.answered[call] = true
	}
}

// startProxy returns the address of haproxy, which carries the calls of all its clients with gRPC on one connection.
//
// haproxy 2.6.12 closes that connection if trailers have to wait while its receive buffer is full (its issue 2382).
// So the buffer has twice the size of the flow-control windows of all calls, and never fills.
func startProxy(t *testing.T, server string, visitors []visitor) string {
	const windowBytes = 16 << 10
	calls := 1 // The probes make one call at a time.
	for _, v := range visitors {
		if v.route == "proxy" && v.protocol == "gRPC" {
			calls++
		}
	}

	address, file := fmt.Sprint("127.0.0.1:", freePorts(t, 1)[0]), filepath.Join(t.TempDir(), "haproxy.cfg")
	assume(os.WriteFile(file, fmt.Appendf(nil, `global
  nbthread 1
  tune.h2.initial-window-size %[3]d
  tune.bufsize %[4]d
defaults
  mode http
  timeout connect 10s
  timeout client 10m
  timeout server 10m
frontend clients
  bind %[1]s
  use_backend grpc if { req.hdr(content-type) -m beg application/grpc }
  default_backend json
backend grpc
  http-reuse always
  server member %[2]s proto h2
backend json
  server member %[2]s
`, address, server, windowBytes, 2*calls*windowBytes), 0o600))
	c := newCluster(t)
	c.members = []*member{{command: []string{"haproxy", "-db", "-f", file}, log: filepath.Join(c.dir, "haproxy.log")}}
	c.start(c.members[0])
	for end := time.Now().Add(30 * time.Second); !answers("http://"+address+"/version", nil); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("haproxy does not answer after 30 s")
		}
	}
	return address
}

type dialer = func(ctx context.Context, address string) (net.Conn, error)

// fill writes small and large values with a total of listBytes, and returns the number of keys.
func (s *site) fill(prefix string) (keys int) {
	for left := *listBytes; left > 0; keys++ {
		size := []int{1_000_000, 50_000, 200_000, 10}[keys%4]
		s.write(fmt.Sprintf("%s%04d", prefix, keys), size)
		left -= size
	}
	return keys
}

// write puts a value that consists of the number of its version.
func (s *site) write(key string, size int) int64 {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	version := len(s.revisionsByKey[key])
	value := bytes.Repeat([]byte{byte(version + 1)}, size)
	for end := time.Now().Add(callTime); ; time.Sleep(100 * time.Millisecond) {
		// A busy etcd times out, and may have executed the put.
		response, err := s.client.Txn(s.t.Context()).If(clientv3.Compare(clientv3.Version(key), "=", version)).
			Then(clientv3.OpPut(key, string(value)), clientv3.OpGet(key, clientv3.WithKeysOnly())).
			Else(clientv3.OpGet(key, clientv3.WithKeysOnly())).Commit()
		if err == nil {
			revision := response.Responses[len(response.Responses)-1].GetResponseRange().Kvs[0].ModRevision
			s.revisionsByKey[key] = append(s.revisionsByKey[key], revision)
			return revision
		}
		if time.Now().After(end) {
			s.t.Fatalf("%s: %v", s.address, err)
		}
	}
}

// overwriteAndCompact changes the last keys of the list, which a slow client has not received yet.
func (s *site) overwriteAndCompact(round int) {
	revision := s.write(fmt.Sprintf("listed/%04d", s.listedKeys-1-round%4), 300_000)
	_, err := s.client.Compact(s.t.Context(), revision)
	s.record("the compactions", time.Now(), err)
}

// probe makes the calls of an ordinary client, which no visitor may delay for long.
func (s *site) probe(name string, client *clientv3.Client) {
	began := time.Now()
	ctx, cancel := context.WithTimeout(s.t.Context(), probeTime)
	defer cancel()
	put, err := client.Put(ctx, "probe", strings.Repeat("p", 100_000), clientv3.WithPrevKV())
	if err == nil {
		_, err = client.Get(ctx, "listed/0000")
	}
	if err == nil && len((<-client.Watch(ctx, "probe", clientv3.WithRev(put.Header.Revision))).Events) == 0 {
		err = errors.New("the watch gets no event")
	}
	s.record(name, began, err)
}

// callAs makes the call of a visitor, and checks its response.
func (s *site) callAs(v visitor) error {
	ctx, cancel := context.WithTimeout(s.t.Context(), callTime)
	defer cancel()
	call := s.caller(ctx, v, cancel)
	list := &pb.RangeRequest{Key: []byte("listed/"), RangeEnd: []byte("listed0")}
	txn := &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: list}}}}
	listed, executed, deleted := new(pb.RangeResponse), new(pb.TxnResponse), new(pb.DeleteRangeResponse)
	switch v.call {
	case "sorted list":
		list.SortTarget, list.SortOrder = pb.RangeRequest_MOD, pb.RangeRequest_DESCEND
		fallthrough
	case "list":
		if err := call("range", list, listed); err != nil {
			return err
		}
		s.check(v, listed.Kvs, listed.Header.Revision)
	case "writing txn":
		txn.Success = append(txn.Success, putOp(&pb.PutRequest{Key: fmt.Append(nil, "counter/", v.number)}))
		fallthrough
	case "reading txn":
		if err := call("txn", txn, executed); err != nil {
			return err
		}
		s.check(v, executed.Responses[0].GetResponseRange().Kvs, executed.Header.Revision)
	case "deletion":
		prefix := fmt.Sprint("deleted/", v.number)
		if err := call("deleterange", &pb.DeleteRangeRequest{Key: []byte(prefix + "/"), RangeEnd: []byte(prefix + "0"), PrevKv: true}, deleted); err != nil {
			return err
		}
		s.check(v, deleted.PrevKvs, deleted.Header.Revision)
	}
	return nil
}

// check expects all keys, each with the version that it had at this revision.
func (s *site) check(v visitor, kvs []*mvccpb.KeyValue, revision int64) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if len(kvs) != s.listedKeys {
		s.t.Errorf("%s: %+v gets %d of %d keys", s.address, v, len(kvs), s.listedKeys)
	}
	for _, kv := range kvs {
		var version int64
		for _, written := range s.revisionsByKey[string(kv.Key)] {
			if written <= revision {
				version++
			}
		}
		if kv.Version != version || bytes.Count(kv.Value, []byte{byte(version)}) != len(kv.Value) {
			s.t.Errorf("%s: %+v does not get version %d of %s", s.address, v, version, kv.Key)
		}
	}
}

// caller returns a function that makes a call of the service KV in the way of a visitor.
func (s *site) caller(ctx context.Context, v visitor, vanish func()) func(method string, request, response proto.Message) error {
	address, reader := s.address, &pacedReader{visitor: v, vanish: vanish}
	switch v.route {
	case "proxy":
		address = s.proxy
	case "narrow link":
		reader.throttles = append(reader.throttles, s.link)
	}
	if v.pace == "slow" {
		reader.throttles = append(reader.throttles, &throttle{bytesPerSecond: float64(*listBytes) / slowTime.Seconds()})
	}
	if v.protocol == "JSON" {
		return func(method string, request, response proto.Message) error {
			return callJSON(ctx, reader.dial, "http://"+address+"/v3/kv/"+method, request, response)
		}
	}
	kv := clientv3.RetryKVClient(connectTo(s.t, address, grpc.WithContextDialer(reader.dial)))
	return func(_ string, request, response proto.Message) (err error) {
		var answer proto.Message
		large := grpc.MaxCallRecvMsgSize(2 * *listBytes)
		switch request := request.(type) {
		case *pb.RangeRequest:
			answer, err = kv.Range(ctx, request, large)
		case *pb.TxnRequest:
			answer, err = kv.Txn(ctx, request, large)
		case *pb.DeleteRangeRequest:
			answer, err = kv.DeleteRange(ctx, request, large)
		}
		if err == nil {
			proto.Merge(response, answer)
		}
		return err
	}
}

func callJSON(ctx context.Context, dial dialer, url string, request, response proto.Message) error {
	text, err := postJSON(ctx, dial, url, must(protojson.Marshal(request)))
	if err != nil {
		return err
	}
	return protojson.Unmarshal(text, response)
}

// postJSON makes a call on a new connection, and returns the body of the response.
func postJSON(ctx context.Context, dial dialer, url string, request []byte) ([]byte, error) {
	transport := &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
		return dial(ctx, address)
	}}
	answer, err := transport.RoundTrip(must(http.NewRequestWithContext(ctx, "POST", url, bytes.NewReader(request))))
	if err != nil {
		return nil, err
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	if err != nil || answer.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s, %v: %.100s", answer.Status, err, text)
	}
	return text, nil
}
