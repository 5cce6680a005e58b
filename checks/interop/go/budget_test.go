package interop

import (
	"context"
	"io"
	"net/http"
	"regexp"
	"strconv"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// Responses share this much memory, as "Memory of clients" in docs/operators/limits.md says.
const budgetBytes = 256 << 20

var clientMemory = regexp.MustCompile(`(?m)^driftless_client_memory_bytes (\S+)$`)

// fillBudget asks for more sorted lists than the budget holds, and reads none of them. The visitors alone may hold too little.
// The lists are cancelled when the budget has been full for long enough to end stalled reads.
func (s *site) fillBudget() {
	ctx, cancel := context.WithTimeout(s.t.Context(), callTime)
	defer cancel()
	hoarders := &crowd{t: s.t, ctx: ctx}
	for range budgetBytes / *listBytes + 4 {
		hoarders.leaveUnread(s.address, &pb.RangeRequest{Key: []byte("listed/"), RangeEnd: []byte("listed0"),
			SortTarget: pb.RangeRequest_MOD, SortOrder: pb.RangeRequest_DESCEND})
	}
	for ; ctx.Err() == nil; sleep(ctx, 200*time.Millisecond) {
		response := must(http.Get("http://" + s.address + "/metrics"))
		metric := clientMemory.FindSubmatch(must(io.ReadAll(response.Body)))
		response.Body.Close()
		if metric == nil {
			break // etcd has no budget.
		}
		if s.heldBytes = max(s.heldBytes, must(strconv.ParseFloat(string(metric[1]), 64))); s.heldBytes > budgetBytes {
			break
		}
	}
	sleep(ctx, clientPause)
}
