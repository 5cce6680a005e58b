package interop

import (
	"bytes"
	"context"
	"crypto/tls"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
)

var (
	program = flag.String("program", "../../../target/debug/driftless", "the program to test: driftless or etcd")
	seed    = flag.Int64("seed", time.Now().UnixNano()%1_000_000, "seed of the faults, certificates and tokens")
)

// TestMain reports the seed, because go test prints nothing of a test that passes.
func TestMain(m *testing.M) {
	flag.Parse()
	fmt.Printf("running with -seed %d\n", *seed)
	os.Exit(m.Run())
}

// A member is one process of the cluster.
type member struct {
	command   []string
	clientURL string
	log       string
	process   *exec.Cmd
	// The member listens at peerURL, and its peers dial advertisedURL.
	peerURL, advertisedURL string
	// A member without a simulated disk syncs the real disk.
	disk *disk
}

// A cluster has three members on loopback, with or without mutual TLS.
type cluster struct {
	t       *testing.T
	dir     string
	members []*member
	tls     *tls.Config
}

// startCluster returns when all members are ready.
func startCluster(t *testing.T, secure bool) *cluster {
	t.Helper()
	return startClusterOf(t, serveCommand(), secure)
}

// startClusterOf starts each member with these words. The functions in prepare change each member before its start.
func startClusterOf(t *testing.T, serve []string, secure bool, prepare ...func(*member)) *cluster {
	t.Helper()
	c := newCluster(t)
	scheme := "http"
	var options []string
	if secure {
		scheme = "https"
		options, c.tls = createCertificates(t, c.dir)
	}
	var peers []string
	for n, port := range freePorts(t, 6) {
		url := fmt.Sprintf("%s://127.0.0.1:%d", scheme, port)
		if n < 3 {
			c.members = append(c.members, &member{clientURL: url, log: filepath.Join(c.dir, fmt.Sprintf("m%d.log", n))})
		} else {
			m := c.members[n-3]
			m.peerURL, m.advertisedURL = url, url
			for _, change := range prepare {
				change(m)
			}
			peers = append(peers, fmt.Sprintf("m%d=%s", n-3, m.advertisedURL))
		}
	}
	for n, m := range c.members {
		name, _, _ := strings.Cut(peers[n], "=")
		m.command = append(slices.Clone(serve),
			"--name", name, "--data-dir", filepath.Join(c.dir, name),
			"--listen-client-urls", m.clientURL, "--advertise-client-urls", m.clientURL,
			"--listen-peer-urls", m.peerURL, "--initial-advertise-peer-urls", m.advertisedURL,
			"--initial-cluster", strings.Join(peers, ","))
		m.command = append(m.command, options...)
		c.start(m)
	}
	c.awaitAll()
	return c
}

// serveCommand returns the words that start a member of the program.
func serveCommand() []string {
	if strings.HasPrefix(filepath.Base(*program), "driftless") {
		return []string{*program, "serve"}
	}
	return []string{*program}
}

// newCluster returns a cluster without members. Those that are added later are killed at the end of the test.
func newCluster(t *testing.T) *cluster {
	c := &cluster{t: t, dir: t.TempDir()}
	t.Cleanup(func() {
		for _, m := range c.members {
			c.kill(m)
			if t.Failed() {
				text, _ := os.ReadFile(m.log)
				lines := bytes.Split(bytes.TrimSpace(text), []byte("\n"))
				t.Logf("the end of %s:\n%s", filepath.Base(m.log), bytes.Join(lines[max(0, len(lines)-12):], []byte("\n")))
			}
		}
	})
	return c
}

// freePorts returns ports that are reserved until the end of the test. The kernel gives the port of a bound
// socket to no other, but a member can listen on it, because the socket has SO_REUSEADDR and does not listen.
func freePorts(t *testing.T, count int) (ports []int) {
	t.Helper()
	check := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	for range count {
		socket, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
		check(err)
		syscall.CloseOnExec(socket)
		t.Cleanup(func() { syscall.Close(socket) })
		check(syscall.Bind(socket, &syscall.SockaddrInet4{}))
		check(syscall.SetsockoptInt(socket, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1))
		address, err := syscall.Getsockname(socket)
		check(err)
		ports = append(ports, address.(*syscall.SockaddrInet4).Port)
	}
	return ports
}

func (c *cluster) start(m *member) {
	c.t.Helper()
	log, err := os.OpenFile(m.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		c.t.Fatal(err)
	}
	defer log.Close()
	m.process = exec.Command(m.command[0], m.command[1:]...)
	m.process.Stdout, m.process.Stderr = log, log
	// A member must not outlive a test that is killed.
	m.process.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if m.disk != nil {
		err = m.disk.start(c.t, m.process)
	} else {
		err = m.process.Start()
	}
	if err != nil {
		c.t.Fatalf("%v: build it with `cargo build --bins`, or name it with -program", err)
	}
}

func (c *cluster) signal(m *member, signal syscall.Signal) {
	c.t.Helper()
	if err := m.process.Process.Signal(signal); err != nil {
		c.t.Errorf("%s: %v", signal, err)
	}
}

func (c *cluster) kill(m *member) {
	if m.process == nil || m.process.Process == nil {
		return
	}
	_ = m.process.Process.Kill()
	_ = m.process.Wait()
}

// connect returns a client that knows all members. It is closed at the end of the test.
func (c *cluster) connect(options ...grpc.DialOption) *clientv3.Client {
	c.t.Helper()
	var endpoints []string
	for _, m := range c.members {
		endpoints = append(endpoints, m.clientURL)
	}
	client, err := clientv3.New(clientv3.Config{
		Endpoints: endpoints, TLS: c.tls, Logger: zap.NewNop(), DialOptions: options,
		DialTimeout: 5 * time.Second, DialKeepAliveTime: 10 * time.Second, DialKeepAliveTimeout: 3 * time.Second,
	})
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { client.Close() })
	return client
}

// connectTo returns etcd's Go client for one endpoint, with its usual retries. It is closed at the end of the test.
func connectTo(t *testing.T, endpoint string, options ...grpc.DialOption) *clientv3.Client {
	client := must(clientv3.New(clientv3.Config{Endpoints: []string{endpoint}, Logger: zap.NewNop(), DialOptions: options}))
	t.Cleanup(func() { client.Close() })
	return client
}

// status asks one member, and returns nil if it does not answer.
func (c *cluster) status(m *member) *clientv3.StatusResponse {
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{m.clientURL}, TLS: c.tls, Logger: zap.NewNop()})
	if err != nil {
		c.t.Fatal(err)
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	status, err := client.Status(ctx, m.clientURL)
	if err != nil {
		return nil
	}
	return status
}

// leader waits until a member leads.
func (c *cluster) leader() *member {
	c.t.Helper()
	for end := time.Now().Add(20 * time.Second); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		for _, m := range c.members {
			if status := c.status(m); status != nil && status.Leader == status.Header.MemberId {
				return m
			}
		}
	}
	c.t.Fatal("no member leads after 20 s")
	return nil
}

// awaitAll waits until all members know the same leader.
func (c *cluster) awaitAll() {
	c.t.Helper()
	for end := time.Now().Add(30 * time.Second); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		leaders := map[uint64]int{}
		for _, m := range c.members {
			if status := c.status(m); status != nil && status.Leader != 0 {
				leaders[status.Leader]++
			}
		}
		for _, members := range leaders {
			if members == len(c.members) {
				return
			}
		}
	}
	c.t.Fatal("the members do not agree on a leader within 30 s")
}
