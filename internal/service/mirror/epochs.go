package mirror

import (
	"context"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/service/mirror/plan"
)

// An offset comes with the leader epoch of the last record that its group has read. If the source has lost that record,
// a consumer there goes back to where the epoch ends (KIP-320). The copy of the offset has no epoch, so it goes back now.

// pastEpoch is an earlier leader epoch of a partition. Its end does not change during the current one.
type pastEpoch struct {
	client.TopicPartition

	topicID        string
	epoch, current int32
}

// lowerToEpochEnds changes offsets that the source has told before m, and removes their epochs. An offset stays if the source
// does not tell the end, as before Kafka 2.3 without ClusterAction.
func (r *runner) lowerToEpochEnds(ctx context.Context, m *sourceMetadata, offsets plan.Offsets) {
	find := func(p client.TopicPartition, o plan.Offset) (e pastEpoch, isPast bool) {
		partitions := m.partitions[p.Topic]
		if !o.HasEpoch || int(p.Partition) >= len(partitions) {
			return e, false
		}
		e = pastEpoch{p, m.topics[p.Topic].ID, o.Epoch, partitions[p.Partition].LeaderEpoch}
		return e, e.epoch < e.current
	}
	ends, unknown := map[pastEpoch]int64{}, map[pastEpoch]bool{}
	for _, group := range offsets {
		for p, o := range group {
			e, isPast := find(p, o)
			if end, isKnown := r.epochEnds[e]; isPast && isKnown {
				ends[e] = end
			} else if isPast {
				unknown[e] = true
			}
		}
	}
	for len(unknown) > 0 {
		asked := map[client.TopicPartition]pastEpoch{} // A request names a partition only once.
		for e := range unknown {
			asked[e.TopicPartition] = e
		}
		maps.DeleteFunc(unknown, func(e pastEpoch, _ bool) bool { return asked[e.TopicPartition] == e })
		if !r.askEpochEnds(ctx, m, asked, ends) {
			break
		}
	}
	r.epochEnds = ends
	for _, group := range offsets {
		for p, o := range group {
			e, _ := find(p, o)
			if end, isKnown := ends[e]; isKnown && end >= 0 {
				o.At = min(o.At, end)
			}
			o.Epoch, o.HasEpoch = 0, false
			group[p] = o
		}
	}
}

// askEpochEnds adds to ends, with -1 for an epoch that the leader does not know. It reports whether all leaders have answered.
func (r *runner) askEpochEnds(ctx context.Context, m *sourceMetadata, asked map[client.TopicPartition]pastEpoch, ends map[pastEpoch]int64) bool {
	requests := map[int32]*kmsg.OffsetForLeaderEpochRequest{}
	for _, p := range slices.SortedFunc(maps.Keys(asked), client.TopicPartition.Compare) {
		leader := m.partitions[p.Topic][p.Partition].Leader
		if leader < 0 {
			continue
		}
		if requests[leader] == nil {
			requests[leader] = &kmsg.OffsetForLeaderEpochRequest{ReplicaID: -1}
		}
		req := requests[leader]
		if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != p.Topic {
			req.Topics = append(req.Topics, kmsg.OffsetForLeaderEpochRequestTopic{Topic: p.Topic})
		}
		t := &req.Topics[len(req.Topics)-1]
		t.Partitions = append(t.Partitions, kmsg.OffsetForLeaderEpochRequestTopicPartition{Partition: p.Partition, CurrentLeaderEpoch: asked[p].current, LeaderEpoch: asked[p].epoch})
	}
	answers, failures := client.AskBrokers(slices.Collect(maps.Keys(requests)), func(id int32) (*kmsg.OffsetForLeaderEpochResponse, error) {
		return client.SendToBroker[*kmsg.OffsetForLeaderEpochResponse](ctx, r.source, id, requests[id])
	})
	for _, resp := range answers {
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				if e, isAsked := asked[client.TopicPartition{Topic: t.Topic, Partition: p.Partition}]; isAsked && p.ErrorCode == 0 {
					ends[e] = p.EndOffset
				}
			}
		}
	}
	return len(failures) == 0
}
