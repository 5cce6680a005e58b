package interop

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

const leasedPrefix = "leased/"

// A leaseHistory has the leases of the ordinary clients.
type leaseHistory struct{ byID sync.Map }

// A heldLease is a lease as its clients see it.
type heldLease struct {
	who         clientName
	id          int64
	ttl         time.Duration
	mustSurvive bool
	// The holder has stopped renewing at this time. The time is zero for a live holder.
	diedAt time.Time

	mutex sync.Mutex
	// The server has promised the TTL from the time at which the last acknowledged grant or renewal was sent.
	promisedUntil time.Time
	// A client has first learned at this time that the lease has ended.
	endedAt time.Time
}

// startLiveHolders starts a holder for each TTL, and a watcher of the keys that holders attach to their leases.
func (r *trial) startLiveHolders(via route) {
	if via.client != nil {
		r.running.Go(func() { r.observeExpiries(via.client) })
	}
	for _, ttl := range r.ttlSeconds {
		r.granting.Add(1)
		r.running.Go(func() {
			// The holders at different members renew at different times.
			sleep(r.ctx, time.Duration(via.target)*700*time.Millisecond)
			if lease := r.grantWithKey(via, "live", ttl); lease != nil {
				lease.mustSurvive = true
				r.keepAlive(r.ctx, via, lease)
			}
		})
	}
}

// startDeadHolders starts a holder for each TTL that stops renewing soon after the fault has begun.
func (r *trial) startDeadHolders(via route) {
	for _, ttl := range r.ttlSeconds {
		r.granting.Add(1)
		r.running.Go(func() {
			if lease := r.grantWithKey(via, "dead", ttl); lease != nil {
				r.keepAlive(r.life, via, lease)
				lease.diedAt = time.Now()
			}
		})
	}
}

// grant returns nil after a failure.
func (r *trial) grant(who clientName, via route, ttlSeconds int64) (lease *heldLease) {
	r.call(who, func(ctx context.Context) error {
		sentAt := time.Now()
		response, err := via.grant(ctx, &pb.LeaseGrantRequest{TTL: ttlSeconds})
		if err == nil {
			lease = &heldLease{who: who, id: response.ID, ttl: time.Duration(response.TTL) * time.Second}
			lease.noteAnswer(sentAt, response.TTL)
			r.leases.byID.Store(lease.id, lease)
		}
		return err
	})
	return lease
}

func (r *trial) grantWithKey(via route, fate string, ttlSeconds int64) *heldLease {
	defer r.granting.Done()
	lease := r.grant(via.name(fmt.Sprintf("%s holder of a lease of %d s", fate, ttlSeconds)), via, ttlSeconds)
	attach := func(ctx context.Context) error {
		_, err := via.put(ctx, &pb.PutRequest{Key: fmt.Append(nil, leasedPrefix, lease.id), Lease: lease.id})
		return err
	}
	if lease == nil || !r.call(lease.who, attach) {
		return nil
	}
	return lease
}

// keepAlive renews a lease after each third of its TTL. The holder gives up after a whole TTL without an answer.
func (r *trial) keepAlive(ctx context.Context, via route, lease *heldLease) {
	if via.client == nil {
		for renewWithJSON(ctx, via, lease) {
			sleep(ctx, lease.ttl/3)
		}
	} else if answers, err := via.client.KeepAlive(ctx, clientv3.LeaseID(lease.id)); err == nil {
		for range answers {
		}
	}
	if ctx.Err() == nil {
		r.fail(lease.who, errors.New("the holder has lost its lease"))
	}
}

// renewWithJSON tries to renew a lease during the remaining two thirds of its TTL.
func renewWithJSON(ctx context.Context, via route, lease *heldLease) bool {
	ctx, cancel := context.WithTimeout(ctx, lease.ttl*2/3)
	defer cancel()
	for ; ctx.Err() == nil; sleep(ctx, 500*time.Millisecond) {
		sentAt := time.Now()
		response := new(pb.LeaseKeepAliveResponse)
		text, err := via.post(ctx, "lease/keepalive", object{"ID": fmt.Sprint(lease.id)})
		if err == nil && decodeResult(text, response) == nil {
			lease.noteAnswer(sentAt, response.TTL)
			return response.TTL > 0
		}
	}
	return false
}

func (r *trial) observeExpiries(client *clientv3.Client) {
	for response := range client.Watch(r.ctx, leasedPrefix, clientv3.WithPrefix(), clientv3.WithRev(1), clientv3.WithFilterPut()) {
		for _, event := range response.Events {
			r.leases.find(must(strconv.ParseInt(string(event.Kv.Key[len(leasedPrefix):]), 10, 64))).noteEnd()
		}
	}
}

// checkLeases expects that no lease has ended early, and that the leases of dead holders have ended in time. It returns
// the number of leases that have ended.
func (r *trial) checkLeases(trialEndedAt time.Time) (expired int) {
	for _, value := range r.leases.byID.Range {
		lease := value.(*heldLease)
		promisedUntil, endedAt := lease.times()
		if endedAt.IsZero() {
			endedAt = trialEndedAt
		} else {
			expired++
			if early := promisedUntil.Sub(endedAt); early > 0 {
				r.violate(lease.who, "the lease has ended %v early", early)
			}
			if lease.mustSurvive {
				r.fail(lease.who, errors.New("the lease has expired"))
			}
		}
		if after := endedAt.Sub(lease.diedAt); !lease.diedAt.IsZero() && after > lease.ttl+failoverTime+r.patience {
			r.fail(lease.who, fmt.Errorf("the lease still exists %.1f s after its holder's death", after.Seconds()))
		}
	}
	return expired
}

func (h *leaseHistory) find(id int64) *heldLease {
	lease, _ := h.byID.Load(id)
	return lease.(*heldLease)
}

func (l *heldLease) times() (promisedUntil, endedAt time.Time) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	return l.promisedUntil, l.endedAt
}

// noteAnswer records the answer to a grant or a renewal.
func (l *heldLease) noteAnswer(sentAt time.Time, ttlSeconds int64) {
	if ttlSeconds <= 0 {
		l.noteEnd()
		return
	}
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.promisedUntil = sentAt.Add(time.Duration(ttlSeconds) * time.Second)
}

func (l *heldLease) noteEnd() {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	if l.endedAt.IsZero() {
		l.endedAt = time.Now()
	}
}

// observeRenewals intercepts the streams of etcd's Go client, which does not report when it has sent a renewal.
func (h *leaseHistory) observeRenewals(ctx context.Context, description *grpc.StreamDesc, connection *grpc.ClientConn,
	method string, open grpc.Streamer, options ...grpc.CallOption) (grpc.ClientStream, error) {
	stream, err := open(ctx, description, connection, method, options...)
	if err != nil || method != pb.Lease_LeaseKeepAlive_FullMethodName {
		return stream, err
	}
	return &renewalStream{ClientStream: stream, history: h, sentAt: map[int64][]time.Time{}}, nil
}

// A renewalStream matches each answer with the oldest unanswered renewal of its lease.
type renewalStream struct {
	grpc.ClientStream
	history *leaseHistory
	mutex   sync.Mutex
	sentAt  map[int64][]time.Time
}

func (s *renewalStream) SendMsg(message any) error {
	id := message.(*pb.LeaseKeepAliveRequest).ID
	s.mutex.Lock()
	s.sentAt[id] = append(s.sentAt[id], time.Now())
	s.mutex.Unlock()
	return s.ClientStream.SendMsg(message)
}

func (s *renewalStream) RecvMsg(message any) error {
	if err := s.ClientStream.RecvMsg(message); err != nil {
		return err
	}
	answer := message.(*pb.LeaseKeepAliveResponse)
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if times := s.sentAt[answer.ID]; len(times) > 0 {
		s.history.find(answer.ID).noteAnswer(times[0], answer.TTL)
		s.sentAt[answer.ID] = times[1:]
	}
	return nil
}
