// Command large writes objects of 2 to 10 kB, as Kubernetes has them. `.ci/side-by-side` runs it for the table `large`.
//
//	large ENDPOINT KEYS fill
//	large ENDPOINT KEYS PUTS
//
// The first form writes each key once. The second one overwrites random keys, and compacts all history whenever the
// revision has advanced by a tenth of the keys.
package main

import (
	"context"
	cryptorand "crypto/rand"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"sync/atomic"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

const (
	clients       = 64
	valueBytesMin = 2_000
	valueBytesMax = 10_000
)

func main() {
	if len(os.Args) != 4 {
		log.Fatal("usage: large ENDPOINT KEYS fill|PUTS")
	}
	keys, fills := must(strconv.ParseInt(os.Args[2], 10, 64)), os.Args[3] == "fill"
	puts := keys
	if !fills {
		puts = must(strconv.ParseInt(os.Args[3], 10, 64))
	}
	client := must(clientv3.New(clientv3.Config{Endpoints: os.Args[1:2], Logger: zap.NewNop()}))
	noise := make([]byte, valueBytesMax)
	must(cryptorand.Read(noise))
	values := string(noise)

	var begun atomic.Int64
	var writers sync.WaitGroup
	for range clients {
		writers.Go(func() {
			for n := begun.Add(1); n <= puts; n = begun.Add(1) {
				if !fills {
					n = 1 + rand.Int64N(keys)
				}
				key := fmt.Sprintf("/registry/pods/namespace-%03d/pod-%012d", n%1000, n)
				value := values[:valueBytesMin+rand.IntN(valueBytesMax-valueBytesMin)]
				revision := must(client.Put(context.Background(), key, value)).Header.Revision
				if !fills && revision%max(keys/10, 1) == 0 {
					must(client.Compact(context.Background(), revision))
				}
			}
		})
	}
	writers.Wait()
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
