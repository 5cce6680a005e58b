// The server of etcd, as the reference for comparisons. Its module has replace directives, so `go install`
// cannot build it. This builds all three programs:
//
//	go -C checks/interop/etcd build -o DIRECTORY/ ./...
package main

import (
	"os"

	"go.etcd.io/etcd/server/v3/etcdmain"
)

func main() {
	etcdmain.Main(os.Args)
}
