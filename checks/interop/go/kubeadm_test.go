package interop

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// TestKubeadm starts and adds members with the options and calls of kubeadm, for control plane nodes that run
// a member each.
func TestKubeadm(t *testing.T) {
	c := newCluster(t)
	options, config := createCertificates(t, c.dir)
	c.tls = config
	path, err := filepath.Abs(*program)
	if err != nil {
		t.Fatal(err)
	}
	// The container image has this name for it too.
	etcd := filepath.Join(c.dir, "etcd")
	if err := os.Symlink(path, etcd); err != nil {
		t.Fatal(err)
	}
	ports := freePorts(t, 9)
	node := func(n int) (name, peerURL string) {
		return fmt.Sprintf("node%d", n), fmt.Sprintf("https://127.0.0.1:%d", ports[3*n+1])
	}
	start := func(n int, initial ...string) (readyProbe string) {
		name, peerURL := node(n)
		clientURL := fmt.Sprintf("https://127.0.0.1:%d", ports[3*n])
		metricsURL := fmt.Sprintf("http://127.0.0.1:%d", ports[3*n+2])
		m := &member{clientURL: clientURL, log: filepath.Join(c.dir, name+".log"), command: []string{
			etcd, "--name=" + name, "--feature-gates=InitialCorruptCheck=true",
			"--listen-client-urls=" + clientURL, "--advertise-client-urls=" + clientURL,
			"--listen-peer-urls=" + peerURL, "--initial-advertise-peer-urls=" + peerURL,
			"--data-dir=" + filepath.Join(c.dir, name), "--snapshot-count=10000",
			"--listen-metrics-urls=" + metricsURL, "--watch-progress-notify-interval=5s",
		}}
		for n := 0; n < len(options); n++ {
			if n+1 < len(options) && !strings.HasPrefix(options[n+1], "--") {
				m.command = append(m.command, options[n]+"="+options[n+1])
				n++
			} else {
				m.command = append(m.command, options[n]+"=true")
			}
		}
		m.command = append(m.command, initial...)
		c.start(m)
		c.members = append(c.members, m)
		awaitProbe(t, metricsURL+"/livez")
		return metricsURL + "/readyz"
	}

	name, peerURL := node(0)
	awaitProbe(t, start(0, "--initial-cluster="+name+"="+peerURL))
	for n := 1; n < 3; n++ {
		client := c.connect()
		name, peerURL := node(n)
		var added *clientv3.MemberAddResponse
		// Refused until the previous member has been connected for some seconds.
		if !attempt(t, "add "+name, func(ctx context.Context) (err error) {
			added, err = client.MemberAddAsLearner(ctx, []string{peerURL})
			return err
		}) {
			return
		}
		var initial []string
		for _, m := range added.Members {
			if m.PeerURLs[0] == peerURL {
				m.Name = name
			}
			initial = append(initial, m.Name+"="+m.PeerURLs[0])
		}
		readyProbe := start(n, "--initial-cluster="+strings.Join(initial, ","), "--initial-cluster-state=existing")
		promote(t, client, added.Member.ID, name) // a learner is not ready
		awaitProbe(t, readyProbe)
	}
	c.awaitAll()
}

func awaitProbe(t *testing.T, url string) {
	t.Helper()
	var last any
	for end := time.Now().Add(20 * time.Second); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		response, err := http.Get(url)
		if err != nil {
			last = err
			continue
		}
		response.Body.Close()
		if last = response.Status; response.StatusCode == http.StatusOK {
			return
		}
	}
	t.Fatalf("%s: %v", url, last)
}

// promote waits until the learner has published its name, as kubeadm does, and makes it a voter.
func promote(t *testing.T, client *clientv3.Client, id uint64, name string) {
	t.Helper()
	var last any
	for end := time.Now().Add(20 * time.Second); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		list, err := client.MemberList(t.Context())
		if err != nil {
			last = err
			continue
		}
		for _, m := range list.Members {
			if m.ID != id {
				continue
			}
			if last = m; m.Name == name && !m.IsLearner {
				return
			}
			if m.Name == name {
				if _, err := client.MemberPromote(t.Context(), id); err != nil {
					last = err
				}
			}
		}
	}
	t.Fatalf("%s is not promoted: %v", name, last)
}
