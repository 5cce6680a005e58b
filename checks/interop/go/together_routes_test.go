package interop

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

// A route leads ordinary clients to the cluster. It uses etcd's Go client, or JSON if it has no client.
type route struct {
	target role
	url    string
	client *clientv3.Client
}

// openRoutes opens both kinds of routes to each member that keeps running. If a member stops, a further Go client knows
// all members, and must fail over.
func (r *trial) openRoutes() {
	observer := grpc.WithChainStreamInterceptor(r.leases.observeRenewals)
	for n, m := range r.cluster.members {
		if !r.fault.stops(role(n)) {
			r.routes = append(r.routes, route{target: role(n), client: connectTo(r.t, m.clientURL, observer)},
				route{target: role(n), url: m.clientURL})
		}
	}
	if r.fault.stops(r.fault.target) {
		r.routes = append(r.routes, route{target: allMembers, client: r.cluster.connect(observer)})
	}
}

func (via route) name(kind string) clientName {
	if via.client == nil {
		return clientName{"JSON " + kind, via.target}
	}
	return clientName{"gRPC " + kind, via.target}
}

func (via route) put(ctx context.Context, request *pb.PutRequest) (*pb.PutResponse, error) {
	if via.client != nil {
		return clientv3.RetryKVClient(via.client).Put(ctx, request, grpc.WaitForReady(true))
	}
	response := new(pb.PutResponse)
	return response, callJSON(ctx, dialTCP, via.url+"/v3/kv/put", request, response)
}

func (via route) get(ctx context.Context, request *pb.RangeRequest) (*pb.RangeResponse, error) {
	if via.client != nil {
		return clientv3.RetryKVClient(via.client).Range(ctx, request, grpc.WaitForReady(true))
	}
	response := new(pb.RangeResponse)
	return response, callJSON(ctx, dialTCP, via.url+"/v3/kv/range", request, response)
}

func (via route) grant(ctx context.Context, request *pb.LeaseGrantRequest) (*pb.LeaseGrantResponse, error) {
	if via.client != nil {
		return clientv3.RetryLeaseClient(via.client).LeaseGrant(ctx, request, grpc.WaitForReady(true))
	}
	response := new(pb.LeaseGrantResponse)
	return response, callJSON(ctx, dialTCP, via.url+"/v3/lease/grant", request, response)
}

// lock waits for a lock, and returns the function that releases it.
func (via route) lock(ctx context.Context, name string, lease int64) (func(context.Context) error, error) {
	if via.client != nil {
		session, err := concurrency.NewSession(via.client, concurrency.WithLease(clientv3.LeaseID(lease)), concurrency.WithContext(ctx))
		if err != nil {
			return nil, err
		}
		mutex := concurrency.NewMutex(session, name)
		// A cancelled Lock deletes its key without a deadline, so it may return only when the client is closed.
		locked := make(chan error, 1)
		go func() { locked <- mutex.Lock(ctx) }()
		select {
		case err := <-locked:
			return mutex.Unlock, err
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	text, err := via.post(ctx, "lock/lock", object{"name": []byte(name), "lease": fmt.Sprint(lease)})
	var locked object
	if err == nil {
		err = json.Unmarshal(text, &locked)
	}
	return func(ctx context.Context) error {
		_, err := via.post(ctx, "lock/unlock", object{"key": locked["key"]})
		return err
	}, err
}

func (via route) post(ctx context.Context, path string, request object) ([]byte, error) {
	return postJSON(ctx, dialTCP, via.url+"/v3/"+path, must(json.Marshal(request)))
}

// decodeResult decodes one response of a stream in JSON.
func decodeResult(text []byte, response proto.Message) error {
	var envelope struct{ Result json.RawMessage }
	if err := json.Unmarshal(text, &envelope); err != nil {
		return fmt.Errorf("a response is not one JSON object: %w", err)
	}
	if envelope.Result == nil {
		return fmt.Errorf("a response has no result: %.150s", bytes.TrimSpace(text))
	}
	return protojson.Unmarshal(envelope.Result, response)
}
