package api

import (
	"slices"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica"
)

// This file lets consumers read from a follower in their rack (KIP-392). The leader names that follower,
// and tells its followers quickly which records are committed.

// preferredReadReplica returns the follower to which the consumer should turn for a partition, or -1 and false.
func (f *fetchOperation) preferredReadReplica(r *partitionFetchState) (id int32, ok bool) {
	if !f.env.ReadFromRack || f.isFromFollower() || f.req.Rack == "" {
		return -1, false
	}
	return r.partition.PreferredReadReplica(r.ask.Offset, f.isNearConsumer)
}

// isNearConsumer reports whether a broker is in the consumer's rack, and the consumer gets its address from Metadata.
func (f *fetchOperation) isNearConsumer(id int32) bool {
	b, ok := f.image.Broker(id)
	if !ok || b.Fenced || b.Rack == nil || *b.Rack != f.req.Rack {
		return false
	}
	_, ok = b.Endpoint(f.call.Conn.Listener)
	return ok
}

// watermarkDelay is how long a follower's fetch still waits for records when it has a new high watermark to
// tell. Under load the next records come within this time, and so the high watermark costs no response of its own.
const watermarkDelay = 2 * time.Millisecond

// watchLevel says which changes of a partition wake this fetch.
func (f *fetchOperation) watchLevel() replica.IsolationLevel {
	if f.isFromFollower() && f.env.ReadFromRack {
		return replica.LogEndAndWatermark
	}
	return f.isolation
}

// hasWatermarkNews reports whether the consumers of the fetching follower wait for a high watermark that
// this response would tell it.
func (f *fetchOperation) hasWatermarkNews() bool {
	return f.watchLevel() == replica.LogEndAndWatermark && slices.ContainsFunc(f.reads, func(r partitionFetchState) bool {
		// Without a session nothing is known to be sent, and the follower would fetch without a pause.
		return r.out.highWatermark > r.ask.SentHighWatermark && (r.ask.SentHighWatermark >= 0 || f.woken)
	})
}
