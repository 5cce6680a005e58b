package main

import (
	"fmt"
	"sync/atomic"

	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
)

// The numbers of WatchResponse.events, Event.kv and KeyValue.mod_revision.
const eventsField, kvField, modRevisionField = 11, 2, 3

// A skimmer is a codec that takes only the revisions from a response of a watch. To decode the events would need more CPU
// time than to send them, and the watchers share their machine with the members.
type skimmer struct{}

func (skimmer) Name() string { return proto.Name }

func (skimmer) Marshal(message any) (mem.BufferSlice, error) {
	return encoding.GetCodecV2(proto.Name).Marshal(message)
}

// Unmarshal advances a counter of revisions. It decodes a message as usual.
func (skimmer) Unmarshal(data mem.BufferSlice, into any) error {
	received, isCounter := into.(*atomic.Int64)
	if !isCounter {
		return encoding.GetCodecV2(proto.Name).Unmarshal(data, into)
	}
	buffer := data.MaterializeToBuffer(mem.DefaultBufferPool())
	defer buffer.Free()
	for event, rest := field(buffer.ReadOnlyData(), eventsField); event != nil; event, rest = field(rest, eventsField) {
		kv, _ := field(event, kvField)
		number, _ := field(kv, modRevisionField)
		revision, _ := protowire.ConsumeVarint(number)
		if before := received.Swap(int64(revision)); int64(revision) != before+1 {
			return fmt.Errorf("a watcher has revision %d after %d", revision, before)
		}
	}
	return nil
}

// field returns the content of the next field with this number, and the rest of the message.
func field(message []byte, wanted protowire.Number) (content, rest []byte) {
	for len(message) > 0 {
		number, kind, tagBytes := protowire.ConsumeTag(message)
		end := tagBytes + protowire.ConsumeFieldValue(number, kind, message[tagBytes:])
		content, message = message[tagBytes:end], message[end:]
		if number == wanted {
			if kind == protowire.BytesType {
				content, _ = protowire.ConsumeBytes(content)
			}
			return content, message
		}
	}
	return nil, nil
}
