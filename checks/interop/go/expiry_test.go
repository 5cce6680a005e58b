package interop

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"google.golang.org/grpc"
)

// TestExpiry checks that a session which is no longer renewed ends in time, and that its owner notices.
func TestExpiry(t *testing.T) {
	for _, secure := range []bool{false, true} {
		t.Run(transport(secure), func(t *testing.T) {
			t.Parallel() // it mostly waits
			c := startCluster(t, secure)
			t.Run("unreachable owner", func(t *testing.T) { unreachableOwner(t, c, false) })
			t.Run("unreachable owner and new leader", func(t *testing.T) { unreachableOwner(t, c, true) })
			t.Run("revoked", func(t *testing.T) { revoked(t, c) })
		})
	}
}

// A gate suspends the connections of a client.
type gate struct{ sync.RWMutex }

func (g *gate) dial(ctx context.Context, address string) (net.Conn, error) {
	connection, err := (&net.Dialer{}).DialContext(ctx, "tcp", address)
	return &gatedConnection{connection, g}, err
}

type gatedConnection struct {
	net.Conn
	gate *gate
}

func (c *gatedConnection) Read(to []byte) (int, error) {
	count, err := c.Conn.Read(to)
	c.gate.RLock()
	defer c.gate.RUnlock()
	return count, err
}

func (c *gatedConnection) Write(from []byte) (int, error) {
	c.gate.RLock()
	defer c.gate.RUnlock()
	return c.Conn.Write(from)
}

// unreachableOwner interrupts the connection of a mutex's owner. The next client gets the mutex when the
// TTL has passed, and not before; the previous owner notices, and its write is refused.
func unreachableOwner(t *testing.T, c *cluster, newLeader bool) {
	const ttl = 4 * time.Second
	gate := &gate{}
	owner, err := concurrency.NewSession(c.connect(grpc.WithContextDialer(gate.dial)), concurrency.WithTTL(int(ttl.Seconds())))
	if err != nil {
		t.Fatal(err)
	}
	previous := concurrency.NewMutex(owner, "expiry")
	if err := previous.Lock(context.Background()); err != nil {
		t.Fatal(err)
	}
	next, err := concurrency.NewSession(c.connect(), concurrency.WithTTL(sessionTTL))
	if err != nil {
		t.Fatal(err)
	}
	defer next.Close()
	locked := make(chan time.Time, 1)
	mutex := concurrency.NewMutex(next, "expiry")
	go func() {
		for mutex.Lock(next.Ctx()) != nil {
			time.Sleep(10 * time.Millisecond)
		}
		locked <- time.Now()
	}()
	time.Sleep(2 * time.Second) // the client renews the session every third of the TTL

	interrupted := time.Now()
	gate.Lock()
	latest := ttl + 2500*time.Millisecond
	if newLeader {
		leader := c.leader()
		c.kill(leader)
		defer c.awaitAll()
		defer c.start(leader)
		latest += 3 * time.Second
	}
	select {
	case at := <-locked:
		t.Logf("locked %.1f s after the interruption", at.Sub(interrupted).Seconds())
		if earliest := ttl * 2 / 3; at.Sub(interrupted) < earliest-200*time.Millisecond {
			t.Errorf("the session ended %s after the interruption, before its TTL had passed", at.Sub(interrupted))
		}
	case <-time.After(latest):
		t.Errorf("the session has not ended %s after the interruption", latest)
	}
	select {
	case <-owner.Done():
	case <-time.After(2 * time.Second):
		t.Error("the previous owner does not notice that its session expired")
	}
	gate.Unlock()
	attempt(t, "write as the previous owner", func(ctx context.Context) error {
		written, err := owner.Client().Txn(ctx).If(previous.IsOwner()).Then(clientv3.OpPut("resource", "")).Commit()
		if err == nil && written.Succeeded {
			t.Error("the previous owner can still write")
		}
		return err
	})
	attempt(t, "unlock", mutex.Unlock)
}

// revoked ends a session from another client. Its owner notices with the next renewal.
func revoked(t *testing.T, c *cluster) {
	session, err := concurrency.NewSession(c.connect(), concurrency.WithTTL(3))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.connect().Revoke(context.Background(), session.Lease()); err != nil {
		t.Fatal(err)
	}
	select {
	case <-session.Done():
	case <-time.After(3 * time.Second):
		t.Error("the owner does not notice that its session was revoked")
	}
}
