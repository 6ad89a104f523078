package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/leadercheck"
)

// SendTo sends a request to one broker. It is a leadercheck.Send.
func (cl *Client) SendTo(ctx context.Context, broker int32, req kmsg.Request) (kmsg.Response, error) {
	return SendToBroker[kmsg.Response](ctx, cl, broker, req)
}

// ConfirmLeaders returns nil if the metadata t is still true: its leaders pass leadercheck.Confirm, and know of no further
// partition. It skips the partitions that have no leader. Call it after reading from the leaders.
func (cl *Client) ConfirmLeaders(ctx context.Context, t kmsg.MetadataResponseTopic) error {
	var claims []leadercheck.Claim
	var leaders []int32
	for _, p := range t.Partitions {
		if p.Leader >= 0 {
			claims, leaders = append(claims, leadercheck.ClaimOf(*t.Topic, p)), append(leaders, p.Leader)
		}
	}
	_, failures := AskBrokers(leaders, func(id int32) (*kmsg.MetadataResponse, error) {
		view, err := cl.ReadMetadata(ctx, id, []string{*t.Topic})
		if err == nil && len(view.Topics) == 1 && len(view.Topics[0].Partitions) > len(t.Partitions) {
			err = fmt.Errorf("%s has got more partitions; %w", *t.Topic, leadercheck.ErrUnconfirmed)
		}
		return view, err
	})
	for _, id := range leaders {
		if failures[id] != nil {
			return failures[id]
		}
	}
	return cmp.Or(leadercheck.Confirm(ctx, cl.SendTo, claims...)...)
}

// Bounds are the offsets of a partition, as reported by a confirmed leader.
type Bounds struct {
	Start, Stable, HighWatermark int64
	// LeaderEpoch is the epoch of that leader, or -1 if the cluster is older than Kafka 2.1.
	LeaderEpoch int32
}

// ConfirmedBounds returns the offsets of a topic's partitions, from leaders that pass ConfirmLeaders. If only is not negative,
// it asks just for that partition. It tries again while leaders change, up to the client's timeout.
func (cl *Client) ConfirmedBounds(ctx context.Context, topic string, only int32) (map[int32]*Bounds, error) {
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	mayPass := func(err error) bool {
		return errors.Is(err, leadercheck.ErrUnconfirmed) || kerr.IsRetriable(err) || errors.Is(err, context.DeadlineExceeded) || cl.isFailoverError(err)
	}
	all := map[int32]*Bounds{}
	return all, cl.retryWhile(ctx, mayPass, func() error {
		m, err := cl.ReadMetadata(ctx, AnyBroker, []string{topic})
		if err != nil {
			return err
		}
		if len(m.Topics) != 1 {
			return fmt.Errorf("%s: %w", topic, kerr.UnknownTopicOrPartition)
		}
		t, asked := m.Topics[0], map[int32][]*TieredOffsets{}
		t.Topic = &topic
		clear(all)
		for i, p := range t.Partitions {
			o := &TieredOffsets{TopicPartition: TopicPartition{topic, p.Partition}, Leader: p.Leader, LeaderEpoch: p.LeaderEpoch}
			switch {
			case only >= 0 && p.Partition != only:
				t.Partitions[i].Leader = -1 // ConfirmLeaders then skips it.
			case p.Leader < 0:
				return fmt.Errorf("%v: %w", o.TopicPartition, kerr.LeaderNotAvailable)
			default:
				asked[p.Leader], all[p.Partition] = append(asked[p.Leader], o), &Bounds{LeaderEpoch: p.LeaderEpoch}
			}
		}
		if len(all) == 0 {
			return fmt.Errorf("%s: %w", topic, cmp.Or[error](kerr.ErrorForCode(t.ErrorCode), kerr.UnknownTopicOrPartition))
		}
		for broker := range asked {
			for _, q := range []offsetQuestion{
				{timestamp: Latest, set: func(o *TieredOffsets, offset int64) { all[o.Partition].HighWatermark = offset }},
				{timestamp: Latest, isolation: 1, set: func(o *TieredOffsets, offset int64) { all[o.Partition].Stable = offset }},
				{timestamp: Earliest, set: func(o *TieredOffsets, offset int64) { all[o.Partition].Start = offset }},
			} {
				q.asked, q.replica = asked, -1
				if err := cl.askOffsets(ctx, broker, q); err != nil {
					return err
				}
			}
		}
		return cl.ConfirmLeaders(ctx, t)
	})
}
