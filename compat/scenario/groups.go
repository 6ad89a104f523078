package scenario

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

// DeleteCommittedOffset deletes a committed offset. It returns the top-level error code and the partition's
// error code.
func (t *T) DeleteCommittedOffset(group, topic string, partition int32) (top, part int16) {
	req := &kmsg.OffsetDeleteRequest{Group: group, Topics: []kmsg.OffsetDeleteRequestTopic{{
		Topic: topic, Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{Partition: partition}},
	}}}
	resp := RoundTrip[*kmsg.OffsetDeleteResponse](t, 0, req)
	if resp.ErrorCode != 0 {
		return resp.ErrorCode, 0
	}
	return 0, RequireOneElement(t, "partitions", RequireOneElement(t, "topics", resp.Topics).Partitions).ErrorCode
}

// JoinGroupAsConsumer creates a classic group with one member and returns the member. The member
// subscribes to the topics in the same way as a Java consumer.
func (t *T) JoinGroupAsConsumer(group string, topics ...string) *ClassicGroupMember {
	m := t.NewClassicGroupMember(group)
	m.Kind = "consumer"
	m.Metadata = func(string) []byte {
		s := kmsg.NewConsumerMemberMetadata()
		s.Topics = topics
		return s.AppendTo(nil)
	}
	return m.JoinAndSync()
}
