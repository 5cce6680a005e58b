package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	keys, valueBytes = 1000, 500
	putTimeout       = 30 * time.Second
)

// serveWrites starts a put for each byte of its input, until that ends. It prints the revision of each, or 0 if it has failed.
func serveWrites(endpoints []string) {
	var clients []*clientv3.Client
	for _, endpoint := range endpoints {
		clients = append(clients, connect(endpoint))
	}
	input, value := bufio.NewReader(os.Stdin), strings.Repeat("v", valueBytes)
	for number := 0; ; number++ {
		if _, err := input.ReadByte(); err != nil {
			return
		}
		go func() {
			ctx, cancel := context.WithTimeout(context.Background(), putTimeout)
			defer cancel()
			if response, err := clients[number%len(clients)].Put(ctx, fmt.Sprint(number%keys), value); err == nil {
				fmt.Println(response.Header.Revision)
			} else {
				fmt.Println(0)
			}
		}()
	}
}
