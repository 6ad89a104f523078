package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/plugin/mirror/internal/plan"
)

// This file warns of groups that would skip records after a failover, because the source has lost records that they had read.
//
// For example, a group commits offset 100 with leader epoch 3. The source then loses the offsets from 90 on, and writes new records
// there. A consumer at the source notices that epoch 3 ends at 90, and rewinds (KIP-320). The copied offset has no epoch, so a
// consumer here would skip the new records 90-99.
//
// The mirror only warns and does not rewind, because the Go client sarama keeps committing an old epoch even if nothing was lost.

// findBeyondEpoch records a warning for each group offset in round that lies past the end of its leader epoch at the source.
func (r *runner) findBeyondEpoch(ctx context.Context, round *plan.Round) error {
	var asked []epochOf
	for _, offsets := range round.Offsets {
		for p, o := range offsets {
			if o.Epoch > 0 && o.Epoch < round.Epoch(p) {
				asked = append(asked, epochOf{p, o.Epoch})
			}
		}
	}
	ends, err := r.askEpochEnds(ctx, round, asked)
	if err != nil {
		return fmt.Errorf("the source did not report where the leader epochs of its groups end: %w", err)
	}
	var found []plan.FailoverWarning
	for group, offsets := range round.Offsets {
		for p, o := range offsets {
			if end, isPast := ends[epochOf{p, o.Epoch}]; isPast && end.EndOffset < o.At {
				found = append(found, plan.FailoverWarning{Kind: plan.BeyondEpoch, Name: group, Topic: p.Topic, Index: p.Partition, From: end.EndOffset})
			}
		}
	}
	r.warnings.Note(round, plan.BeyondEpoch, found)
	return nil
}

// renewRounds keeps waiting snapshots of the source (rounds) usable after an election there. Their group offsets are committed only
// while the source has the leader epochs that they name. If the source shows that it has lost none of a round's records, renewRounds
// gives the round the new epoch. Otherwise a mirror that lags by more than the time between two elections would never copy group
// offsets.
func (r *runner) renewRounds(ctx context.Context, newest *plan.Round) {
	var asked []epochOf
	r.rounds.EachOutdated(func(round *plan.Round, p client.TopicPartition) { asked = append(asked, epochOf{p, round.Epoch(p)}) })
	ends, _ := r.askEpochEnds(ctx, newest, asked) // The next poll asks again for the missing answers.
	r.rounds.EachOutdated(func(round *plan.Round, p client.TopicPartition) {
		// Nothing was lost if the round's epoch ends at the round's high watermark or later. If that epoch has no records, the
		// source answers for an older one. Accept such an answer only if it ends exactly at the high watermark.
		if end, has := ends[epochOf{p, round.Epoch(p)}]; has && (end.EndOffset == round.Mark(p) || end.EndOffset > round.Mark(p) && end.LeaderEpoch == round.Epoch(p)) {
			round.Topics[p.Topic].Epochs[p.Partition] = newest.Epoch(p)
		}
	})
}

// epochOf names a leader epoch of a partition at the source.
type epochOf struct {
	client.TopicPartition

	epoch int32
}

type epochEnd = kmsg.OffsetForLeaderEpochResponseTopicPartition

// askEpochEnds asks the source's leaders in round where some earlier leader epochs end. The result lacks the epochs that they do not
// know. It ignores CLUSTER_AUTHORIZATION_FAILED, because Kafka before 2.3 requires the ClusterAction permission for this request.
func (r *runner) askEpochEnds(ctx context.Context, round *plan.Round, epochs []epochOf) (ends map[epochOf]epochEnd, failed error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	slices.SortFunc(epochs, func(a, b epochOf) int { return cmp.Or(a.Compare(b.TopicPartition), cmp.Compare(a.epoch, b.epoch)) })
	for ends, epochs = map[epochOf]epochEnd{}, slices.Compact(epochs); len(epochs) > 0 && ctx.Err() == nil; {
		req, asked, sizeBytes := &kmsg.OffsetForLeaderEpochRequest{ReplicaID: -1}, map[client.TopicPartition]int32{}, 0
		epochs = slices.DeleteFunc(epochs, func(e epochOf) bool {
			if _, has := asked[e.TopicPartition]; has || sizeBytes > client.MaxRequestBytes { // A request can name each partition only once.
				return false
			}
			asked[e.TopicPartition], sizeBytes = e.epoch, sizeBytes+len(e.Topic)+20
			req.Topics = append(req.Topics, kmsg.OffsetForLeaderEpochRequestTopic{Topic: e.Topic, Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{
				{Partition: e.Partition, CurrentLeaderEpoch: round.Epoch(e.TopicPartition), LeaderEpoch: e.epoch},
			}})
			return true
		})
		for _, shard := range r.source.Raw.RequestSharded(ctx, req) {
			if failed = cmp.Or(failed, shard.Err); shard.Err != nil {
				continue
			}
			for _, t := range shard.Resp.(*kmsg.OffsetForLeaderEpochResponse).Topics {
				for _, p := range t.Partitions {
					at := client.TopicPartition{Topic: t.Topic, Partition: p.Partition}
					if err := kerr.ErrorForCode(p.ErrorCode); err == nil && p.EndOffset >= 0 {
						ends[epochOf{at, asked[at]}] = p
					} else if !errors.Is(err, kerr.ClusterAuthorizationFailed) {
						failed = cmp.Or(failed, err)
					}
				}
			}
		}
	}
	return ends, cmp.Or(failed, ctx.Err())
}

// listBeyondEpoch lists the copied offsets in the sorted topics that lie past the end of their leader epoch, for beyondEpochText.
func (r *runner) listBeyondEpoch(topics []string, view plan.WarningView) (found []string) {
	for _, d := range r.warnings.Of(plan.BeyondEpoch, view) {
		at := client.TopicPartition{Topic: d.Topic, Partition: d.Index}
		if _, isChosen := slices.BinarySearch(topics, d.Topic); isChosen && !r.groups.HasLeftCopy(d.Name, at) {
			found = append(found, fmt.Sprintf("%s (%v from offset %d on)", d.Name, at, d.From))
		}
	}
	return found
}
