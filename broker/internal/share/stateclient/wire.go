package stateclient

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator/share"
	"github.com/moldau-broker/moldau/internal/tagged"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// The five share group state APIs (KIP-932) have the same structure, but kmsg has separate types
// for each.

// InitOffsetField carries share.PartitionState.InitOffset in a partition of a ReadShareGroupState response. In a
// partition of a WriteShareGroupState request, it makes the write conditional.
const InitOffsetField tagged.Field[int64] = tagged.ShareInitOffset

type (
	readBatch    = kmsg.ReadShareGroupStateResponseTopicPartitionStateBatch
	writtenBatch = kmsg.WriteShareGroupStateRequestTopicPartitionStateBatch
)

func decodeStateBatches[B readBatch | writtenBatch](batches []B) []share.StateBatch {
	out := make([]share.StateBatch, len(batches))
	for i := range batches {
		b := readBatch(batches[i])
		out[i] = share.StateBatch{First: b.FirstOffset, Last: b.LastOffset, DeliveryState: b.DeliveryState, DeliveryCount: b.DeliveryCount}
	}
	return out
}

func encodeStateBatches[B readBatch | writtenBatch](batches []share.StateBatch) (out []B) {
	for _, b := range batches {
		out = append(out, B(readBatch{FirstOffset: b.First, LastOffset: b.Last, DeliveryState: b.DeliveryState, DeliveryCount: b.DeliveryCount}))
	}
	return out
}

// topicWithPartitions is the struct layout that the kmsg topic types of all share group state
// requests and responses have in common. P is the partition type.
type topicWithPartitions[P any] = struct {
	TopicID     [16]byte
	Partitions  []P
	UnknownTags kmsg.Tags
}

// forEachPartition visits the partitions of a request or response.
func forEachPartition[T ~topicWithPartitions[P], P any](topics []T, visit func(topicID kafkaid.ID, partition P)) {
	for _, t := range topics {
		topic := topicWithPartitions[P](t)
		for _, p := range topic.Partitions {
			visit(topic.TopicID, p)
		}
	}
}

// appendPartitionToTopics adds a partition to the last topic in the list if that topic has the given id.
// Otherwise it appends a new topic with the partition.
func appendPartitionToTopics[T ~topicWithPartitions[P], P any](topics []T, topicID kafkaid.ID, partition P) []T {
	topic := topicWithPartitions[P]{TopicID: topicID}
	if last := len(topics) - 1; last >= 0 && topicWithPartitions[P](topics[last]).TopicID == topicID {
		topic, topics = topicWithPartitions[P](topics[last]), topics[:last]
	}
	topic.Partitions = append(topic.Partitions, partition)
	return append(topics, T(topic))
}

// splitRequestByPartition splits a Kafka request into one share.PartitionStateRequest per partition.
func splitRequestByPartition(message kmsg.Request) (requests []share.PartitionStateRequest) {
	add := func(op share.PartitionStateOperation, group string, topicID kafkaid.ID, partition int32, state share.PartitionState) {
		requests = append(requests, share.PartitionStateRequest{Operation: op, Group: group, TopicID: topicID, Partition: partition, PartitionState: state})
	}
	switch m := message.(type) {
	case *kmsg.InitializeShareGroupStateRequest:
		forEachPartition(m.Topics, func(id kafkaid.ID, p kmsg.InitializeShareGroupStateRequestTopicPartition) {
			add(share.Initialize, m.GroupID, id, p.Partition, share.PartitionState{StateEpoch: p.StateEpoch, StartOffset: p.StartOffset})
		})
	case *kmsg.ReadShareGroupStateRequest:
		forEachPartition(m.Topics, func(id kafkaid.ID, p kmsg.ReadShareGroupStateRequestTopicPartition) {
			add(share.Read, m.GroupID, id, p.Partition, share.PartitionState{LeaderEpoch: p.LeaderEpoch})
		})
	case *kmsg.WriteShareGroupStateRequest:
		forEachPartition(m.Topics, func(id kafkaid.ID, p kmsg.WriteShareGroupStateRequestTopicPartition) {
			add(share.Write, m.GroupID, id, p.Partition, share.PartitionState{
				StateEpoch: p.StateEpoch, LeaderEpoch: p.LeaderEpoch, StartOffset: p.StartOffset,
				DeliveryCompleteCount: p.DeliveryCompleteCount, Batches: decodeStateBatches(p.StateBatches),
			})
			write := &requests[len(requests)-1]
			write.InitOffset, write.IsConditional = InitOffsetField.Get(&p.UnknownTags)
		})
	case *kmsg.DeleteShareGroupStateRequest:
		forEachPartition(m.Topics, func(id kafkaid.ID, p kmsg.DeleteShareGroupStateRequestTopicPartition) {
			add(share.Delete, m.GroupID, id, p.Partition, share.PartitionState{})
		})
	case *kmsg.ReadShareGroupStateSummaryRequest:
		forEachPartition(m.Topics, func(id kafkaid.ID, p kmsg.ReadShareGroupStateSummaryRequestTopicPartition) {
			add(share.ReadSummary, m.GroupID, id, p.Partition, share.PartitionState{})
		})
	}
	return requests
}

// mergePartitionRequests combines requests for single partitions into one Kafka request. They must all have
// the same operation and group.
func mergePartitionRequests(requests []share.PartitionStateRequest) kmsg.Request {
	switch group := requests[0].Group; requests[0].Operation {
	case share.Initialize:
		m := &kmsg.InitializeShareGroupStateRequest{GroupID: group}
		for _, r := range requests {
			m.Topics = appendPartitionToTopics(m.Topics, r.TopicID, kmsg.InitializeShareGroupStateRequestTopicPartition{
				Partition: r.Partition, StateEpoch: r.StateEpoch, StartOffset: r.StartOffset,
			})
		}
		return m
	case share.Read:
		m := &kmsg.ReadShareGroupStateRequest{GroupID: group}
		for _, r := range requests {
			m.Topics = appendPartitionToTopics(m.Topics, r.TopicID, kmsg.ReadShareGroupStateRequestTopicPartition{Partition: r.Partition, LeaderEpoch: r.LeaderEpoch})
		}
		return m
	case share.Write:
		m := &kmsg.WriteShareGroupStateRequest{Version: 1, GroupID: group}
		for _, r := range requests {
			p := kmsg.WriteShareGroupStateRequestTopicPartition{
				Partition: r.Partition, StateEpoch: r.StateEpoch, LeaderEpoch: r.LeaderEpoch,
				StartOffset: r.StartOffset, DeliveryCompleteCount: r.DeliveryCompleteCount, StateBatches: encodeStateBatches[writtenBatch](r.Batches),
			}
			if r.IsConditional {
				InitOffsetField.Put(&p.UnknownTags, r.InitOffset)
			}
			m.Topics = appendPartitionToTopics(m.Topics, r.TopicID, p)
		}
		return m
	case share.Delete:
		m := &kmsg.DeleteShareGroupStateRequest{GroupID: group}
		for _, r := range requests {
			m.Topics = appendPartitionToTopics(m.Topics, r.TopicID, kmsg.DeleteShareGroupStateRequestTopicPartition{Partition: r.Partition})
		}
		return m
	case share.ReadSummary:
		m := &kmsg.ReadShareGroupStateSummaryRequest{Version: 1, GroupID: group}
		for _, r := range requests {
			m.Topics = appendPartitionToTopics(m.Topics, r.TopicID, kmsg.ReadShareGroupStateSummaryRequestTopicPartition{Partition: r.Partition})
		}
		return m
	}
	panic(fmt.Sprintf("BUG: share state operation %d", requests[0].Operation))
}

// mergePartitionResults combines the results for single partitions into the response to one Kafka request.
// results[i] belongs to requests[i].
func mergePartitionResults(message kmsg.Request, requests []share.PartitionStateRequest, results []share.PartitionStateResult) kmsg.Response {
	resp := message.ResponseKind()
	for i, r := range results {
		k := requests[i].PartitionKey
		switch m := resp.(type) {
		case *kmsg.InitializeShareGroupStateResponse:
			m.Topics = appendPartitionToTopics(m.Topics, k.TopicID, kmsg.InitializeShareGroupStateResponseTopicPartition{
				Partition: k.Partition, ErrorCode: r.ErrorCode, ErrorMessage: r.ErrorMessage,
			})
		case *kmsg.ReadShareGroupStateResponse:
			p := kmsg.ReadShareGroupStateResponseTopicPartition{
				Partition: k.Partition, ErrorCode: r.ErrorCode, ErrorMessage: r.ErrorMessage,
				StateEpoch: r.StateEpoch, StartOffset: r.StartOffset, StateBatches: encodeStateBatches[readBatch](r.Batches),
			}
			if r.InitOffset != 0 {
				InitOffsetField.Put(&p.UnknownTags, r.InitOffset)
			}
			m.Topics = appendPartitionToTopics(m.Topics, k.TopicID, p)
		case *kmsg.WriteShareGroupStateResponse:
			m.Topics = appendPartitionToTopics(m.Topics, k.TopicID, kmsg.WriteShareGroupStateResponseTopicPartition{
				Partition: k.Partition, ErrorCode: r.ErrorCode, ErrorMessage: r.ErrorMessage,
			})
		case *kmsg.DeleteShareGroupStateResponse:
			m.Topics = appendPartitionToTopics(m.Topics, k.TopicID, kmsg.DeleteShareGroupStateResponseTopicPartition{
				Partition: k.Partition, ErrorCode: r.ErrorCode, ErrorMessage: r.ErrorMessage,
			})
		case *kmsg.ReadShareGroupStateSummaryResponse:
			m.Topics = appendPartitionToTopics(m.Topics, k.TopicID, kmsg.ReadShareGroupStateSummaryResponseTopicPartition{
				Partition: k.Partition, ErrorCode: r.ErrorCode, ErrorMessage: r.ErrorMessage,
				StateEpoch: r.StateEpoch, LeaderEpoch: r.LeaderEpoch, StartOffset: r.StartOffset,
				DeliveryCompleteCount: r.DeliveryCompleteCount,
			})
		}
	}
	return resp
}

// splitResponseByPartition returns the result for each partition of a response. It returns a map,
// because Kafka may list the partitions in any order.
func splitResponseByPartition(group string, resp kmsg.Response) map[share.PartitionKey]share.PartitionStateResult {
	results := map[share.PartitionKey]share.PartitionStateResult{}
	add := func(topicID kafkaid.ID, partition int32, code int16, message *string, state share.PartitionState) {
		results[share.PartitionKey{Group: group, TopicID: topicID, Partition: partition}] = share.PartitionStateResult{ErrorCode: code, ErrorMessage: message, PartitionState: state}
	}
	switch m := resp.(type) {
	case *kmsg.InitializeShareGroupStateResponse:
		forEachPartition(m.Topics, func(id kafkaid.ID, p kmsg.InitializeShareGroupStateResponseTopicPartition) {
			add(id, p.Partition, p.ErrorCode, p.ErrorMessage, share.PartitionState{})
		})
	case *kmsg.ReadShareGroupStateResponse:
		forEachPartition(m.Topics, func(id kafkaid.ID, p kmsg.ReadShareGroupStateResponseTopicPartition) {
			initOffset, _ := InitOffsetField.Get(&p.UnknownTags)
			add(id, p.Partition, p.ErrorCode, p.ErrorMessage, share.PartitionState{
				StateEpoch: p.StateEpoch, InitOffset: initOffset, StartOffset: p.StartOffset, Batches: decodeStateBatches(p.StateBatches),
			})
		})
	case *kmsg.WriteShareGroupStateResponse:
		forEachPartition(m.Topics, func(id kafkaid.ID, p kmsg.WriteShareGroupStateResponseTopicPartition) {
			add(id, p.Partition, p.ErrorCode, p.ErrorMessage, share.PartitionState{})
		})
	case *kmsg.DeleteShareGroupStateResponse:
		forEachPartition(m.Topics, func(id kafkaid.ID, p kmsg.DeleteShareGroupStateResponseTopicPartition) {
			add(id, p.Partition, p.ErrorCode, p.ErrorMessage, share.PartitionState{})
		})
	case *kmsg.ReadShareGroupStateSummaryResponse:
		forEachPartition(m.Topics, func(id kafkaid.ID, p kmsg.ReadShareGroupStateSummaryResponseTopicPartition) {
			add(id, p.Partition, p.ErrorCode, p.ErrorMessage, share.PartitionState{
				StateEpoch: p.StateEpoch, LeaderEpoch: p.LeaderEpoch, StartOffset: p.StartOffset,
				DeliveryCompleteCount: p.DeliveryCompleteCount,
			})
		})
	}
	return results
}
