package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/units"
	"github.com/moldau-broker/moldau/plugin/mirror/internal/plan"
)

// A committed offset carries the leader epoch of the last record that the group has read. If the source loses that record, a consumer
// there rewinds to the end of that epoch (KIP-320). An offset that the mirror has copied has no epoch, so a consumer here would skip
// records. The mirror only warns and does not rewind, because the Go client sarama keeps committing an old epoch even if nothing was lost.

// findBeyondEpoch records a warning for each group offset in round that lies past the end of its leader epoch at the source. The caller
// must have read the metadata m after those offsets.
func (r *runner) findBeyondEpoch(ctx context.Context, m *sourceMetadata, round *plan.Round) error {
	current := map[string][]int32{}
	for name := range round.Topics {
		current[name] = leaderEpochs(m.partitions[name])
	}
	past := map[client.TopicPartition]map[int32]int64{} // The end offset of each past epoch that a group has committed.
	var requests []map[client.TopicPartition]int32      // One request can ask for only one epoch of a partition.
	for _, offsets := range round.Offsets {
		for p, o := range offsets {
			_, isAsked := past[p][o.Epoch]
			if now := current[p.Topic]; !isAsked && o.Epoch > 0 && int(p.Partition) < len(now) && o.Epoch < now[p.Partition] {
				n := len(past[p])
				if n == 0 {
					past[p] = map[int32]int64{}
				}
				if n == len(requests) {
					requests = append(requests, map[client.TopicPartition]int32{})
				}
				past[p][o.Epoch], requests[n][p] = -1, o.Epoch
			}
		}
	}
	for _, epochs := range requests {
		if err := r.askEpochEnds(ctx, epochs, past); err != nil {
			return fmt.Errorf("the source did not report where the leader epochs of its groups end: %w", err)
		}
	}
	var found []plan.FailoverWarning
	for group, offsets := range round.Offsets {
		for p, o := range offsets {
			if end, isPast := past[p][o.Epoch]; isPast && 0 <= end && end < o.At {
				found = append(found, plan.FailoverWarning{Kind: plan.BeyondEpoch, Name: group, Topic: p.Topic, Index: p.Partition, From: end})
			}
		}
	}
	r.warnings.Note(round, plan.BeyondEpoch, found)
	return nil
}

// askEpochEnds asks the source where the leader epochs end, and writes the answers to ends. It ignores CLUSTER_AUTHORIZATION_FAILED,
// because Kafka before 2.3 requires the ClusterAction permission for this request.
func (r *runner) askEpochEnds(ctx context.Context, epochs map[client.TopicPartition]int32, ends map[client.TopicPartition]map[int32]int64) error {
	req := &kmsg.OffsetForLeaderEpochRequest{ReplicaID: -1}
	for topic, indexes := range client.GroupByTopic(slices.Collect(maps.Keys(epochs))) {
		t := kmsg.OffsetForLeaderEpochRequestTopic{Topic: topic}
		for _, i := range indexes {
			epoch := epochs[client.TopicPartition{Topic: topic, Partition: i}]
			t.Partitions = append(t.Partitions, kmsg.OffsetForLeaderEpochRequestTopicPartition{Partition: i, CurrentLeaderEpoch: -1, LeaderEpoch: epoch})
		}
		req.Topics = append(req.Topics, t)
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	var failed error
	for _, shard := range r.source.Raw.RequestSharded(ctx, req) {
		if failed = cmp.Or(failed, shard.Err); shard.Err != nil {
			continue
		}
		for _, t := range shard.Resp.(*kmsg.OffsetForLeaderEpochResponse).Topics {
			for _, p := range t.Partitions {
				at := client.TopicPartition{Topic: t.Topic, Partition: p.Partition}
				if err := kerr.ErrorForCode(p.ErrorCode); err == nil && epochs[at] > 0 {
					ends[at][epochs[at]] = p.EndOffset
				} else if !errors.Is(err, kerr.ClusterAuthorizationFailed) {
					failed = cmp.Or(failed, err)
				}
			}
		}
	}
	return failed
}

// describeBeyondEpoch describes the copied offsets in the sorted topics that lie past the end of their leader epoch, or returns "".
func (r *runner) describeBeyondEpoch(topics []string, view plan.WarningView) string {
	var found []string
	for _, d := range r.warnings.Of(plan.BeyondEpoch, view) {
		at := client.TopicPartition{Topic: d.Topic, Partition: d.Index}
		if _, isChosen := slices.BinarySearch(topics, d.Topic); isChosen && !r.groups.HasLeftCopy(d.Name, at) {
			found = append(found, fmt.Sprintf("%s (%v from offset %d on)", d.Name, at, d.From))
		}
	}
	if len(found) == 0 {
		return ""
	}
	return "the source may have lost records that these groups had read, so here they would skip the records that have replaced them: " + units.Abridge(found) +
		"; set those offsets with moldau groups reset-offsets: to that offset, or to their present values if the source " +
		"has lost nothing. The change applies once a sync cycle has copied them. If such a group has committed here, " +
		"also stop it, and delete it here"
}
