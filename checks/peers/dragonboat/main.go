// A host of dragonboat for the benchmark of many groups. It has the arguments and the commands of
// `../src/bin/groups/host.rs`.
package main

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lni/dragonboat/v4"
	"github.com/lni/dragonboat/v4/config"
	"github.com/lni/dragonboat/v4/logger"
	"github.com/lni/dragonboat/v4/plugin/tan"
	"github.com/lni/dragonboat/v4/statemachine"
)

// counter adds the first eight bytes of each command.
type counter struct{ sum uint64 }

func (c *counter) Update(entry statemachine.Entry) (statemachine.Result, error) {
	c.sum += binary.LittleEndian.Uint64(entry.Cmd)
	return statemachine.Result{Value: c.sum}, nil
}

func (c *counter) Lookup(any) (any, error) { return c.sum, nil }

func (c *counter) SaveSnapshot(to io.Writer, _ statemachine.ISnapshotFileCollection, _ <-chan struct{}) error {
	return binary.Write(to, binary.LittleEndian, c.sum)
}

func (c *counter) RecoverFromSnapshot(from io.Reader, _ []statemachine.SnapshotFile, _ <-chan struct{}) error {
	return binary.Read(from, binary.LittleEndian, &c.sum)
}

func (c *counter) Close() error { return nil }

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

type host struct {
	*dragonboat.NodeHost
	id    uint64
	peers map[uint64]string
}

func (h host) create(groups uint64) {
	machine := func(uint64, uint64) statemachine.IStateMachine { return &counter{} }
	for group := uint64(1); group <= groups; group++ {
		settings := config.Config{ShardID: group, ReplicaID: h.id, ElectionRTT: 10, HeartbeatRTT: 2, CheckQuorum: true, PreVote: true}
		if err := h.StartReplica(h.peers, false, machine, settings); !errors.Is(err, dragonboat.ErrShardAlreadyExist) {
			must(0, err)
		}
	}
}

// call sends one command, and reports whether it was applied.
func (h host) call(group uint64) bool {
	limit, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	_, err := h.SyncPropose(limit, h.GetNoOPSession(group), []byte{1, 15: 0})
	return err == nil
}

// each runs `work` for the numbers below `count`, all at once.
func each(count uint64, work func(number uint64)) {
	var all sync.WaitGroup
	for number := range count {
		all.Go(func() { work(number) })
	}
	all.Wait()
}

func (h host) touch(groups uint64) {
	each(groups, func(group uint64) {
		for !h.call(group + 1) {
			time.Sleep(100 * time.Millisecond)
		}
	})
}

// load returns the number of commands, and the 99th percentile of their latency.
func (h host) load(groups, callers, milliseconds uint64) (uint64, time.Duration) {
	latencies := make([][]time.Duration, callers)
	var count atomic.Uint64
	end := time.Now().Add(time.Duration(milliseconds) * time.Millisecond)
	each(callers, func(caller uint64) {
		group := caller%groups + 1
		if leader, _, _, _ := h.GetLeaderID(group); leader != h.id {
			return
		}
		for time.Now().Before(end) {
			began := time.Now()
			isApplied := h.call(group)
			latencies[caller] = append(latencies[caller], time.Since(began))
			if !isApplied {
				time.Sleep(time.Millisecond)
			} else if time.Now().Before(end) {
				count.Add(1)
			}
		}
	})
	all := append(slices.Concat(latencies...), 0)
	slices.Sort(all)
	return count.Load(), all[len(all)*99/100]
}

func main() {
	for _, name := range []string{"config", "dragonboat", "logdb", "raft", "raftpb", "rsm", "settings", "tan", "transport"} {
		logger.GetLogger(name).SetLevel(logger.CRITICAL)
	}
	h := host{id: must(strconv.ParseUint(os.Args[2], 10, 64)), peers: map[uint64]string{}}
	for index, address := range strings.Split(os.Args[3], ",") {
		h.peers[uint64(index+1)] = address
	}
	settings := config.NodeHostConfig{NodeHostDir: os.Args[4], RTTMillisecond: 100, RaftAddress: h.peers[h.id]}
	if os.Args[1] == "tan" {
		settings.Expert.LogDBFactory = tan.Factory
	}
	h.NodeHost = must(dragonboat.NewNodeHost(settings))
	var latency time.Duration
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		var verb string
		var groups, callers, milliseconds, answer uint64
		_, _ = fmt.Sscan(lines.Text(), &verb, &groups, &callers, &milliseconds)
		switch verb {
		case "create":
			h.create(groups)
		case "touch":
			h.touch(groups)
		case "load":
			answer, latency = h.load(groups, callers, milliseconds)
		case "latency":
			answer = uint64(latency.Microseconds())
		}
		fmt.Println(answer)
	}
}
