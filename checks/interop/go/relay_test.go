package interop

import (
	"bytes"
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// A relay forwards TCP connections, and delays their bytes in each direction.
type relay struct{ delayNanoseconds atomic.Int64 }

// listen returns a URL that leads to the target until the end of the test.
func (r *relay) listen(t *testing.T, targetURL string) string {
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	t.Cleanup(func() { listener.Close() })
	go func() {
		for {
			caller, err := listener.Accept()
			if err != nil {
				return
			}
			target, err := dialTCP(t.Context(), strings.TrimPrefix(targetURL, "http://"))
			if err != nil {
				caller.Close()
				continue
			}
			go r.forward(caller, target)
			go r.forward(target, caller)
		}
	}()
	return "http://" + listener.Addr().String()
}

func (r *relay) forward(from, to net.Conn) {
	type segment struct {
		data []byte
		due  time.Time
	}
	inFlight := make(chan segment, 4096)
	defer close(inFlight)
	go func() {
		defer to.Close()
		for next := range inFlight {
			time.Sleep(time.Until(next.due))
			if _, err := to.Write(next.data); err != nil {
				from.Close()
			}
		}
	}()
	buffer := make([]byte, 64<<10)
	for {
		size, err := from.Read(buffer)
		if err != nil {
			return
		}
		inFlight <- segment{bytes.Clone(buffer[:size]), time.Now().Add(time.Duration(r.delayNanoseconds.Load()))}
	}
}

func dialTCP(ctx context.Context, address string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", address)
}
