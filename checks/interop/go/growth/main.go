// Command growth measures the CPU time that a server needs for work of a given size. It prints one line for
// each step: the seconds, and what was done. `.ci/side-by-side` runs it for the table `growth`.
//
//	growth WORK SIZE ADDRESS PID
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

var (
	address, pid string
	ctx          = context.Background()
	works        = map[string]func(*grpc.ClientConn, int){
		"streams": streams, "watches": watches, "resume": resume, "pages": pages,
		"leases": leases, "lock": lock, "users": users, "connections": connections,
	}
)

func main() {
	if len(os.Args) != 5 || works[os.Args[1]] == nil {
		log.Fatal("usage: growth WORK SIZE ADDRESS PID")
	}
	address, pid = os.Args[3], os.Args[4]
	time.AfterFunc(10*time.Minute, func() { log.Fatal("the work took more than ten minutes") })
	works[os.Args[1]](connect(), must(strconv.Atoi(os.Args[2])))
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func connect() *grpc.ClientConn {
	return must(grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials())))
}

// cpuSeconds adds the fields utime and stime, which count hundredths of a second.
func cpuSeconds() float64 {
	stat := string(must(os.ReadFile("/proc/" + pid + "/stat")))
	fields := strings.Fields(stat[strings.LastIndex(stat, ")")+1:])
	return float64(must(strconv.Atoi(fields[11]))+must(strconv.Atoi(fields[12]))) / 100
}

// settled waits until the server is nearly idle, and returns its CPU time.
func settled() float64 {
	for before := cpuSeconds(); ; {
		time.Sleep(250 * time.Millisecond)
		now := cpuSeconds()
		if now-before < 0.025 {
			return now
		}
		before = now
	}
}

func measure(what string, step func()) {
	before := settled()
	step()
	fmt.Printf("%.2f %s\n", settled()-before, what)
}

// together calls do(0) to do(count-1), from this many workers.
func together(count, workers int, do func(int)) {
	var group sync.WaitGroup
	for worker := range workers {
		group.Go(func() {
			for i := worker; i < count; i += workers {
				do(i)
			}
		})
	}
	group.Wait()
}

func key(prefix string, number int) []byte { return fmt.Appendf(nil, "%s%08d", prefix, number) }

func put(connection *grpc.ClientConn, key []byte) {
	must(pb.NewKVClient(connection).Put(ctx, &pb.PutRequest{Key: key, Value: make([]byte, 100)}))
}

// fill writes the keys from 0 to count, in transactions of this size.
func fill(connection *grpc.ClientConn, prefix string, count, size int) {
	together(count/size, 32, func(txn int) {
		var puts []*pb.RequestOp
		for i := range size {
			put := &pb.PutRequest{Key: key(prefix, txn*size+i), Value: make([]byte, 100)}
			puts = append(puts, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
		}
		must(pb.NewKVClient(connection).Txn(ctx, &pb.TxnRequest{Success: puts}))
	})
}

// watch opens a stream with this many watches, and waits until they exist.
func watch(connection *grpc.ClientConn, count int, create func(int) *pb.WatchCreateRequest) pb.Watch_WatchClient {
	stream := must(pb.NewWatchClient(connection).Watch(ctx))
	go func() {
		for i := range count {
			check(stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create(i)}}))
		}
	}()
	for range count {
		must(stream.Recv())
	}
	return stream
}

func streams(connection *grpc.ClientConn, count int) {
	prefix := func(int) *pb.WatchCreateRequest {
		return &pb.WatchCreateRequest{Key: []byte("k"), RangeEnd: []byte("l")}
	}
	measure("create N watches of one prefix, 100 on a stream", func() {
		together(count/100, 32, func(int) { watch(connection, 100, prefix) })
	})
	measure("close them all at once", func() { check(connection.Close()) })
}

func watches(connection *grpc.ClientConn, count int) {
	var stream pb.Watch_WatchClient
	measure("create N watches of different ranges on one stream", func() {
		stream = watch(connection, count, func(i int) *pb.WatchCreateRequest {
			return &pb.WatchCreateRequest{Key: key("w", 3*i), RangeEnd: key("w", 3*i+2)}
		})
	})
	measure("2,000 events for one of them", func() {
		for range 2000 {
			put(connection, key("w", 0))
			must(stream.Recv())
		}
	})
	measure("write 50,000 unwatched keys beside them", func() { fill(connection, "x", 50_000, 100) })
}

func resume(connection *grpc.ClientConn, count int) {
	fill(connection, "x", 100_000, 5)
	fill(connection, "w", count, 100)
	measure("resume N streams from 100,000 writes ago", func() {
		together(count, count, func(i int) {
			own := func(int) *pb.WatchCreateRequest { return &pb.WatchCreateRequest{Key: key("w", i), StartRevision: 2} }
			must(watch(connection, 1, own).Recv())
		})
	})
}

func pages(connection *grpc.ClientConn, count int) {
	measure("write N keys", func() { fill(connection, "k", count, 100) })
	measure("list them in pages of 500, while keys are created", func() {
		request := &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), Limit: 500}
		for number := 0; number < count/500; number++ {
			page := must(pb.NewKVClient(connection).Range(ctx, request))
			if number == 0 {
				request.Revision = page.Header.Revision
			}
			request.Key = append(page.Kvs[499].Key, 0)
			put(connection, append(key("k", number*7919%count), '+'))
		}
	})
}

func leases(connection *grpc.ClientConn, count int) {
	client := pb.NewLeaseClient(connection)
	measure("grant, renew and revoke N leases", func() {
		together(count, 64, func(i int) { must(client.LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: int64(i + 1), TTL: 3600})) })
		stream := must(client.LeaseKeepAlive(ctx))
		go together(count, 1, func(i int) { check(stream.Send(&pb.LeaseKeepAliveRequest{ID: int64(i + 1)})) })
		for range count {
			must(stream.Recv())
		}
		together(count, 64, func(i int) { must(client.LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: int64(i + 1)})) })
	})
}

func lock(_ *grpc.ClientConn, count int) {
	client := must(clientv3.New(clientv3.Config{Endpoints: []string{address}}))
	mutexes := make([]*concurrency.Mutex, count+1)
	together(count+1, 64, func(i int) {
		mutexes[i] = concurrency.NewMutex(must(concurrency.NewSession(client, concurrency.WithTTL(3600))), "lock")
	})
	check(mutexes[count].Lock(ctx))
	measure("N clients wait for one lock, and pass it on", func() {
		var group sync.WaitGroup
		for i, mutex := range mutexes[:count] {
			group.Go(func() { check(mutex.Lock(ctx)); check(mutex.Unlock(ctx)) })
			for i%100 == 99 && must(client.Get(ctx, "lock/", clientv3.WithPrefix(), clientv3.WithCountOnly())).Count < int64(i+2) {
				time.Sleep(10 * time.Millisecond)
			}
		}
		check(mutexes[count].Unlock(ctx))
		group.Wait()
	})
}

func users(connection *grpc.ClientConn, count int) {
	client := pb.NewAuthClient(connection)
	measure("add N users, each with a role and a permission", func() {
		together(count, 16, func(i int) {
			name := string(key("u", i))
			must(client.UserAdd(ctx, &pb.AuthUserAddRequest{Name: name, Options: &authpb.UserAddOptions{NoPassword: true}}))
			must(client.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: name}))
			must(client.RoleGrantPermission(ctx, &pb.AuthRoleGrantPermissionRequest{Name: name, Perm: &authpb.Permission{Key: []byte(name)}}))
			must(client.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: name, Role: name}))
		})
	})
}

func connections(connection *grpc.ClientConn, count int) {
	measure("open N connections, each with a watch", func() {
		together(count, 64, func(i int) {
			watch(connect(), 1, func(int) *pb.WatchCreateRequest { return &pb.WatchCreateRequest{Key: key("w", i)} })
		})
	})
	measure("2,000 puts beside them", func() { together(2000, 1, func(i int) { put(connection, key("k", i)) }) })
}
