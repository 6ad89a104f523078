package mirror

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
)

// minEpochEndVersion is the first version of OffsetForLeaderEpoch that a consumer may send.
const minEpochEndVersion = 3

// An epochCheck asks the source cluster at which offset one leader epoch of a partition ends. The answer is ignored if the partition
// has left its connection to the source since the question was asked.
type epochCheck struct {
	*partition
	fetchPosition

	epoch int32
}

func (c epochCheck) answer(end int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ticket == c.mu.ticket {
		c.mu.state.OnEpochEnd(end)
	}
}

// askEpochEnds sends OffsetForLeaderEpoch for the checks. A partition that gets a temporary error asks again after its next fetch.
func (l *lane) askEpochEnds(ctx context.Context, checks []epochCheck) error {
	if len(checks) == 0 || l.client.MaxVersion(kmsg.OffsetForLeaderEpoch) < minEpochEndVersion {
		for _, c := range checks {
			c.answer(mirrorstate.Unknown)
		}
		return nil
	}
	byKey, byTopic := map[mirrorstate.Key]epochCheck{}, map[string][]kmsg.OffsetForLeaderEpochRequestTopicPartition{}
	for _, c := range checks {
		key := mirrorstate.Key{Topic: c.key().Topic, Index: c.key().Index}
		byKey[key] = c
		byTopic[key.Topic] = append(byTopic[key.Topic], kmsg.OffsetForLeaderEpochRequestTopicPartition{Partition: key.Index, CurrentLeaderEpoch: c.leaderEpoch, LeaderEpoch: c.epoch})
	}
	req := &kmsg.OffsetForLeaderEpochRequest{Version: 4, ReplicaID: -1}
	for topic, partitions := range byTopic {
		req.Topics = append(req.Topics, kmsg.OffsetForLeaderEpochRequestTopic{Topic: topic, Partitions: partitions})
	}
	defer l.memory.release()
	resp, err := l.ask(ctx, req, minEpochEndVersion)
	if err != nil {
		return err
	}
	for _, t := range resp.(*kmsg.OffsetForLeaderEpochResponse).Topics {
		for _, p := range t.Partitions {
			c, isAsked := byKey[mirrorstate.Key{Topic: t.Topic, Index: p.Partition}]
			switch err := kerr.ErrorForCode(p.ErrorCode); {
			case !isAsked:
			case err == nil:
				c.answer(p.EndOffset)
			case errors.Is(err, kerr.ClusterAuthorizationFailed), errors.Is(err, kerr.UnsupportedVersion):
				c.answer(mirrorstate.Unknown)
			}
		}
	}
	return nil
}
