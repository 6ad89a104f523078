package scenario

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

// NoTopic is a topic id that belongs to no topic.
var NoTopic = [16]byte{5, 5, 5}

// ExpectedProduceResponse builds an expected Produce response. topics maps each topic name to the
// expected results of its partitions. missing may name a topic that does not exist on the broker.
// That topic gets the placeholder id NoTopic.
func (t *T) ExpectedProduceResponse(topics map[string][]kmsg.ProduceResponseTopicPartition, missing string) *kmsg.ProduceResponse {
	resp := kmsg.NewPtrProduceResponse()
	for name, partitions := range topics {
		rt := kmsg.ProduceResponseTopic{Topic: name, TopicID: NoTopic, Partitions: partitions}
		if name != missing {
			rt.TopicID = t.TopicID(name)
		}
		resp.Topics = append(resp.Topics, rt)
	}
	return SortProduceResponse(resp)
}

// SortProduceResponse sorts the topics of a response by their number of partitions, and the
// partitions by their index.
func SortProduceResponse(resp *kmsg.ProduceResponse) *kmsg.ProduceResponse {
	SortBy(resp.Topics, func(rt kmsg.ProduceResponseTopic) int { return len(rt.Partitions) })
	for _, rt := range resp.Topics {
		SortBy(rt.Partitions, func(p kmsg.ProduceResponseTopicPartition) int32 { return p.Partition })
	}
	return resp
}

// NewProducePartitionSuccess returns the expected Produce response for partition n after a successful write, with
// the given base offset and log start offset.
func NewProducePartitionSuccess(n int32, base, start int64) kmsg.ProduceResponseTopicPartition {
	return BuildWithDefaults(func(p *kmsg.ProduceResponseTopicPartition) {
		p.Partition, p.BaseOffset, p.LogAppendTime, p.LogStartOffset = n, base, -1, start
	})
}

// ProduceWithRetries repeats a Produce request while any partition reports that the coordinator is busy
// (see IsCoordinatorBusy).
func (t *T) ProduceWithRetries(v int16, req *kmsg.ProduceRequest) *kmsg.ProduceResponse {
	return SortProduceResponse(RetryWhileCoordinatorBusy(t, v, req, func(r *kmsg.ProduceResponse) (codes []int16) {
		for _, rt := range r.Topics {
			for _, p := range rt.Partitions {
				codes = append(codes, p.ErrorCode)
			}
		}
		return codes
	}))
}
