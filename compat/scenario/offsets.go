package scenario

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// EndOffset returns the high watermark of partition 0.
func (t *T) EndOffset(topic string) int64 { return t.OffsetForTimestamp(topic, -1).Offset }

// StartOffset returns the log start offset of partition 0.
func (t *T) StartOffset(topic string) int64 { return t.OffsetForTimestamp(topic, -2).Offset }

// OffsetForTimestamp looks up the offset for a timestamp in partition 0. An error fails the
// scenario. Negative timestamps have special meanings in ListOffsets, such as -1 for latest and -2
// for earliest.
func (t *T) OffsetForTimestamp(topic string, at int64) kmsg.ListOffsetsResponseTopicPartition {
	p := t.ListOffset(t.NewestAPIVersion(kmsg.ListOffsets, 8), topic, at)
	t.RequireNoErrorCode("ListOffsets", p.ErrorCode)
	return p
}

// ListOffset sends a ListOffsets request for a timestamp in partition 0. It returns the partition's
// response, even if that contains an error.
func (t *T) ListOffset(version int16, topic string, at int64) kmsg.ListOffsetsResponseTopicPartition {
	return t.ListPartitionOffset(version, topic, 0, at, -1)
}

// ListPartitionOffset sends a ListOffsets request for one partition and returns the partition's
// response. The argument epoch sets CurrentLeaderEpoch; -1 disables the broker's epoch check.
func (t *T) ListPartitionOffset(version int16, topic string, partition int32, at int64, epoch int32) kmsg.ListOffsetsResponseTopicPartition {
	resp := RoundTrip[*kmsg.ListOffsetsResponse](t, version, NewListOffsetsRequest(topic, partition, at, epoch))
	return RequireOneElement(t, "partitions", RequireOneElement(t, "topics", resp.Topics).Partitions)
}

// NewListOffsetsRequest returns a ListOffsets request for one partition.
func NewListOffsetsRequest(topic string, partition int32, at int64, epoch int32) *kmsg.ListOffsetsRequest {
	req := kmsg.NewPtrListOffsetsRequest()
	req.ReplicaID = -1
	rp := kmsg.NewListOffsetsRequestTopicPartition()
	rp.Partition, rp.Timestamp, rp.CurrentLeaderEpoch = partition, at, epoch
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{rp}}}
	return req
}

// RequireOffsetForTimestamp looks up a timestamp in partition 0 with ListOffsets. It fails the scenario
// unless the response has the expected offset and timestamp.
func (t *T) RequireOffsetForTimestamp(version int16, topic string, at, wantOffset, wantAt int64) {
	p := t.ListOffset(version, topic, at)
	t.RequireNoErrorCode(fmt.Sprintf("ListOffsets of %d", at), p.ErrorCode)
	RequireEqual(t, fmt.Sprintf("offset of %d", at), p.Offset, wantOffset)
	if wantAt < 0 { // Clients ignore the timestamp unless they search by time and find a record.
		CheckDetail(t, fmt.Sprintf("timestamp of %d", at), p.Timestamp, wantAt)
	} else {
		RequireEqual(t, fmt.Sprintf("timestamp of %d", at), p.Timestamp, wantAt)
	}
	if version >= 4 {
		epoch := int32(0)
		if wantOffset < 0 {
			epoch = -1
		}
		CheckDetail(t, fmt.Sprintf("leader epoch of %d", at), p.LeaderEpoch, epoch)
	}
}

// OffsetForLeaderEpoch asks for the end offset of a leader epoch. The argument current sets
// CurrentLeaderEpoch; -1 disables the broker's epoch check.
func (t *T) OffsetForLeaderEpoch(version int16, topic string, partition, current, epoch int32) kmsg.OffsetForLeaderEpochResponseTopicPartition {
	req := &kmsg.OffsetForLeaderEpochRequest{ReplicaID: -1}
	rp := kmsg.OffsetForLeaderEpochRequestTopicPartition{Partition: partition, CurrentLeaderEpoch: current, LeaderEpoch: epoch}
	req.Topics = []kmsg.OffsetForLeaderEpochRequestTopic{{Topic: topic, Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{rp}}}
	resp := RoundTrip[*kmsg.OffsetForLeaderEpochResponse](t, version, req)
	return RequireOneElement(t, "partitions", RequireOneElement(t, "topics", resp.Topics).Partitions)
}

// LeaderEpoch returns the leader epoch of partition 0. It skips the scenario if the broker reports none.
func (t *T) LeaderEpoch(topic string) int32 {
	t.RequireAPIVersion(kmsg.Metadata, 7)
	epoch := RequireOneElement(t, "partitions", t.PartitionMetadata(topic)).LeaderEpoch
	if epoch < 0 {
		t.SkipNotOffered("the broker reports no leader epochs")
	}
	return epoch
}
