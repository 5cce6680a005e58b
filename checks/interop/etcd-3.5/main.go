// The server of etcd 3.5, whose data directories the tests take over:
//
//	go -C checks/interop/etcd-3.5 build -o DIRECTORY/
package main

import (
	"os"

	"go.etcd.io/etcd/server/v3/etcdmain"
)

func main() {
	etcdmain.Main(os.Args)
}
