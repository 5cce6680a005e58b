package interop

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// A throttle limits the speed of all connections that share it.
type throttle struct {
	sync.Mutex
	bytesPerSecond float64
	busyUntil      time.Time
}

func (l *throttle) pass(size int) {
	l.Lock()
	if earliest := time.Now().Add(-10 * time.Millisecond); l.busyUntil.Before(earliest) {
		l.busyUntil = earliest
	}
	l.busyUntil = l.busyUntil.Add(time.Duration(float64(size) / l.bytesPerSecond * float64(time.Second)))
	until := l.busyUntil
	l.Unlock()
	time.Sleep(time.Until(until))
}

// A pacedReader reads the connections of one visitor.
type pacedReader struct {
	visitor
	throttles  []*throttle
	vanish     func()
	received   atomic.Int64
	hasStopped atomic.Bool
}

type pacedConnection struct {
	net.Conn
	reader *pacedReader
}

func (r *pacedReader) dial(ctx context.Context, address string) (net.Conn, error) {
	// On loopback, the kernel would take megabytes on behalf of the client, in segments as large as a small buffer.
	dialer := net.Dialer{Control: func(_, _ string, connection syscall.RawConn) error {
		return connection.Control(func(socket uintptr) {
			assume(syscall.SetsockoptInt(int(socket), syscall.SOL_SOCKET, syscall.SO_RCVBUF, 128<<10))
			assume(syscall.SetsockoptInt(int(socket), syscall.IPPROTO_TCP, syscall.TCP_MAXSEG, 8000))
		})
	}}
	connection, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	return pacedConnection{connection, r}, nil
}

func (c pacedConnection) Read(buffer []byte) (int, error) {
	r := c.reader
	if (r.pace == "pausing" || r.pace == "vanishing") && r.received.Load() > int64(r.afterBytes) && !r.hasStopped.Swap(true) {
		time.Sleep(clientPause)
		if r.pace == "vanishing" {
			r.vanish()
			return 0, errors.Join(net.ErrClosed, c.Close())
		}
	}
	size, err := c.Conn.Read(buffer)
	r.received.Add(int64(size))
	for _, throttle := range r.throttles {
		throttle.pass(size)
	}
	return size, err
}
