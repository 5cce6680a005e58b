package interop

import (
	"bytes"
	"crypto/tls"
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

var reference = flag.String("etcd", "etcd", "etcd 3.7, whose decisions are compared with those of the program")

// A pair is etcd and the program under test, each as a cluster of one member with the same options.
type pair struct{ etcd, driftless server }

// A server is called through its JSON gateway.
type server struct {
	t   *testing.T
	url string
}

type object = map[string]any

// startPair returns when both servers are ready. It skips the test without etcd 3.7.
func startPair(t *testing.T, scheme string, options ...string) pair {
	t.Helper()
	requireEtcd(t)
	c := newCluster(t)
	start := func(name string, command ...string) server {
		ports := freePorts(t, 3)
		url := func(scheme string, n int) string { return fmt.Sprintf("%s://127.0.0.1:%d", scheme, ports[n]) }
		command = append(command, "--name", name, "--data-dir", filepath.Join(c.dir, name),
			"--listen-client-urls", url(scheme, 0), "--advertise-client-urls", url(scheme, 0),
			"--listen-peer-urls", url("http", 1), "--initial-advertise-peer-urls", url("http", 1),
			"--initial-cluster", name+"="+url("http", 1), "--listen-metrics-urls", url("http", 2),
			"--heartbeat-interval", "20", "--election-timeout", "200", "--bcrypt-cost", "4")
		m := &member{command: append(command, options...), log: filepath.Join(c.dir, name+".log")}
		c.members = append(c.members, m)
		c.start(m)
		for end := time.Now().Add(30 * time.Second); !answers(url("http", 2)+"/readyz", nil); time.Sleep(20 * time.Millisecond) {
			if time.Now().After(end) {
				t.Fatalf("%s is not ready after 30 s", name)
			}
		}
		return server{t, url(scheme, 0)}
	}
	return pair{start("etcd", *reference), start("driftless", serveCommand()...)}
}

// requireEtcd skips the test without etcd 3.7.
func requireEtcd(t *testing.T) {
	version, _ := exec.Command(*reference, "--version").Output()
	if !regexp.MustCompile(`etcd Version: 3\.([7-9]|\d\d)`).Match(version) {
		fmt.Printf("SKIPPED: %s needs etcd 3.7 or newer: build checks/interop/etcd, and name it with -etcd\n", t.Name())
		t.SkipNow()
	}
}

// answers reports whether a GET on a new connection succeeds.
func answers(url string, config *tls.Config) bool {
	transport := &http.Transport{TLSClientConfig: config, DisableKeepAlives: true}
	response, err := (&http.Client{Transport: transport, Timeout: 20 * time.Second}).Get(url)
	if err != nil {
		return false
	}
	defer response.Body.Close()
	return response.StatusCode == http.StatusOK
}

// call returns the response, or nil if the call is refused.
func (s server) call(path string, request object, token string) (answer object) {
	s.t.Helper()
	post := must(http.NewRequest("POST", s.url+"/v3/"+path, bytes.NewReader(must(json.Marshal(request)))))
	if token != "" {
		post.Header.Set("Authorization", token)
	}
	response := must(http.DefaultClient.Do(post))
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil
	}
	if err := json.NewDecoder(response.Body).Decode(&answer); err != nil {
		s.t.Fatal(err)
	}
	return answer
}

// logIn returns a token, or nothing if the password is refused.
func (s server) logIn(name, password string) string {
	token, _ := s.call("auth/authenticate", object{"name": name, "password": password}, "")["token"].(string)
	return token
}

// enableAuth adds the user root with the password "secret" to both servers, and enables authentication.
func (p pair) enableAuth() {
	for _, s := range []server{p.etcd, p.driftless} {
		s.call("auth/user/add", object{"name": "root", "password": "secret"}, "")
		s.call("auth/role/add", object{"name": "root"}, "")
		s.call("auth/user/grant", object{"user": "root", "role": "root"}, "")
		if s.call("auth/enable", object{}, "") == nil {
			s.t.Fatalf("%s does not enable authentication", s.url)
		}
	}
}

// A tally compares the decisions of a test. Driftless must never admit a caller whom etcd refuses. It may
// refuse more only in cases whose description contains the word stricter.
type tally struct {
	t                 *testing.T
	admitted, refused int
}

const stricter = "[stricter]"

func (y *tally) compare(p pair, description string, admits func(server) bool) {
	y.t.Helper()
	switch etcd, driftless := admits(p.etcd), admits(p.driftless); {
	case etcd && driftless:
		y.admitted++
	case driftless:
		y.t.Errorf("only Driftless admits: %s", description)
	case !etcd:
		y.refused++
	case !strings.Contains(description, stricter):
		y.t.Errorf("only etcd admits: %s", description)
	}
}

// expectBoth fails if one of the two decisions was rare, because the cases then show little.
func (y *tally) expectBoth(count int) {
	y.t.Helper()
	y.t.Logf("both servers admit %d cases and refuse %d", y.admitted, y.refused)
	if min(y.admitted, y.refused) < count {
		y.t.Errorf("expected at least %d of each", count)
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
