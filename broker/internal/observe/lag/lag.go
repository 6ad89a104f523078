// Package lag measures consumer lag: how far a group is behind the end of each partition, in records
// and in seconds.
//
// The coordinator of a group measures the group's lag, so exactly one node reports each group. The
// coordinator first reads the committed offsets. It then asks the leader of each partition for the
// high watermark and for the timestamp of the first unconsumed record (remote.go). Nothing is cached.
// A value that cannot be measured in time is NaN, never 0.
package lag

import (
	"cmp"
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/reads"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/coordinator/group"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// GroupPartitionLag holds a group's offset in one partition, and the group's lag at that offset.
type GroupPartitionLag struct {
	Topic     *controller.Topic
	Partition int32
	// Completed is the number of records after Offset that a share group has already processed.
	Completed int32
	// Offset is the group's committed offset. For a share group, it is the start offset. It is
	// UnknownOffset if it could not be read.
	Offset int64
	// Records is the lag in records: high watermark - Offset - Completed. It is never negative.
	Records float64
	// Seconds is the age of the first record that the group has not consumed, or 0 if there is none.
	Seconds float64
	// IsAhead is true if Offset is above the high watermark, which happens if the partition has lost its end.
	IsAhead bool
}

// UnknownOffset means that a group's offset for a partition could not be read. The lag is then
// unknown too.
const UnknownOffset = -1

// NewGroupPartitionLag returns a GroupPartitionLag for a group's offset. Records and Seconds are NaN
// until Meter.MeasureGroupLags sets them. The partition must exist in the topic.
func NewGroupPartitionLag(topic *controller.Topic, partition int32, offset int64) GroupPartitionLag {
	return GroupPartitionLag{Topic: topic, Partition: partition, Offset: offset, Records: math.NaN(), Seconds: math.NaN()}
}

// ReplicaFinder finds the replicas of this broker.
type ReplicaFinder interface {
	Partition(topic string, n int32) (*replica.Partition, error)
}

// Meter measures the lag of groups on their partitions. It is safe for concurrent use.
type Meter struct {
	NodeID   int32
	Replicas ReplicaFinder
	// Send sends a request to another broker.
	Send func(ctx context.Context, broker int32, req kmsg.Request) (kmsg.Response, error)
}

// NewGroupPartitionLags returns a GroupPartitionLag for each offset of a group, sorted by topic and
// partition. It skips negative offsets and offsets of deleted topics. Call Meter.MeasureGroupLags to compute
// the lag.
func NewGroupPartitionLags(im *controller.Image, offsets []group.PartitionOffset) []GroupPartitionLag {
	positions := make([]GroupPartitionLag, 0, len(offsets))
	for _, o := range offsets {
		t, ok := im.Topic(o.Topic)
		if !ok || o.Offset < 0 || o.TopicID != (kafkaid.ID{}) && o.TopicID != t.ID {
			continue
		}
		if _, ok := t.Partition(o.Partition); ok {
			positions = append(positions, NewGroupPartitionLag(t, o.Partition, o.Offset))
		}
	}
	slices.SortFunc(positions, func(a, b GroupPartitionLag) int {
		return cmp.Or(cmp.Compare(a.Topic.Name, b.Topic.Name), cmp.Compare(a.Partition, b.Partition))
	})
	return positions
}

// MeasureGroupLags sets the fields Records and Seconds in as many elements of positions as it can before ctx
// is done. It asks all partition leaders in parallel, so a leader that does not answer does not delay
// the results of other leaders.
func (m Meter) MeasureGroupLags(ctx context.Context, positions []*GroupPartitionLag) {
	byLeader := map[int32][]*GroupPartitionLag{}
	for _, p := range positions {
		if leader := p.Topic.Partitions[p.Partition].Leader; leader >= 0 && p.Offset != UnknownOffset {
			byLeader[leader] = append(byLeader[leader], p)
		}
	}
	var measuring sync.WaitGroup
	defer measuring.Wait()
	for leader, led := range byLeader {
		if leader != m.NodeID {
			measuring.Go(func() { m.measureFromRemoteLeader(ctx, leader, led) })
		}
	}
	local := byLeader[m.NodeID]
	for part := range slices.Chunk(local, len(local)/parallelDiskReads+1) {
		measuring.Go(func() { m.measureFromLocalReplicas(ctx, part) })
	}
}

// parallelDiskReads is the number of goroutines that read record timestamps. With a single
// goroutine, these reads would take half of the time of a metrics scrape.
const parallelDiskReads = 4

func (m Meter) measureFromLocalReplicas(ctx context.Context, positions []*GroupPartitionLag) {
	now := time.Now()
	for _, p := range positions {
		r := FindLocalReplica(m.Replicas, p.Topic, p.Partition)
		if end, ok := ReadHighWatermark(r); ok {
			p.setLag(now, end, readNextRecordTimestamp(ctx, r, p.firstUnconsumedOffset()))
		}
	}
}

// ReadHighWatermark returns the high watermark of a replica, as ListOffsets would report it to a
// consumer. ok is false if r is nil, is not the leader, or has not learned the high watermark since
// its election.
func ReadHighWatermark(r *replica.Partition) (offset int64, ok bool) {
	if r == nil {
		return 0, false
	}
	latest, err := reads.ListOffset(r, reads.Latest, reads.ListOffsetOptions{CurrentEpoch: -1, Client: true})
	return latest.Offset, err == nil
}

// FindLocalReplica returns this broker's replica of a partition, or nil.
func FindLocalReplica(replicas ReplicaFinder, t *controller.Topic, partition int32) *replica.Partition {
	if r, err := replicas.Partition(t.Name, partition); err == nil && r.ID().TopicID == t.ID {
		return r
	}
	return nil
}

// readNextRecordTimestamp returns the timestamp of the record that a consumer at the given offset
// reads next. This may need a disk read. It returns reads.UnknownRecordTime if r is nil or ctx is
// done.
func readNextRecordTimestamp(ctx context.Context, r *replica.Partition, offset int64) int64 {
	if r == nil || ctx.Err() != nil {
		return reads.UnknownRecordTime
	}
	return reads.BatchTimestampAtOffset(r, offset)
}

// firstUnconsumedOffset returns the first offset that the group has not consumed. The stored start
// offset of a share group can be behind the group's real progress, so the number of completed records
// is added. This assumes that the group completes records in order.
func (p *GroupPartitionLag) firstUnconsumedOffset() int64 { return p.Offset + int64(p.Completed) }

func (p *GroupPartitionLag) setLag(now time.Time, highWatermark, nextRecordMs int64) {
	p.IsAhead = p.Offset > highWatermark
	p.Records = float64(max(highWatermark-p.firstUnconsumedOffset(), 0))
	switch {
	case p.Records == 0 || nextRecordMs == reads.NoNextRecord:
		p.Seconds = 0
	case nextRecordMs >= 0:
		p.Seconds = float64(max(now.UnixMilli()-nextRecordMs, 0)) / 1000
	}
}
