package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ErrOldLeader is wrapped by the error of CheckLeaderEpochs for a leader that was replaced, or a new partition.
var ErrOldLeader = errors.New("if this persists, a broker is isolated from its cluster; use the address of another broker")

// CheckLeaderEpochs makes sure that no broker knows another partition or a later leader epoch than those given. -1 fits any. A leader that is
// cut off from the controller goes on answering, with an old end. A broker that does not answer within two seconds is left out.
func (cl *Client) CheckLeaderEpochs(ctx context.Context, topic string, epochs map[int32]int32) error {
	first, err := cl.ReadMetadata(ctx, AnyBroker, []string{topic})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	views, _ := AskBrokers(LiveBrokers(first), func(id int32) (*kmsg.MetadataResponse, error) { return cl.ReadMetadata(ctx, id, []string{topic}) })
	views[AnyBroker] = first
	for _, view := range views {
		for _, t := range view.Topics {
			for _, p := range t.Partitions {
				if epoch, has := epochs[p.Partition]; !has {
					return fmt.Errorf("%s has got the partition %d: %w", topic, p.Partition, ErrOldLeader)
				} else if 0 <= epoch && epoch < p.LeaderEpoch {
					return fmt.Errorf("%s-%d has got another leader: %w", topic, p.Partition, ErrOldLeader)
				}
			}
		}
	}
	return nil
}

// ConfirmedOffset returns the offset of a partition for Earliest or Latest, from a leader that passes CheckLeaderEpochs and has at
// least the leader epoch known, which may be -1. Ask it before you blame a log for a loss.
func (cl *Client) ConfirmedOffset(ctx context.Context, at TopicPartition, which int64, known int32) (offset int64, _ error) {
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	m, err := cl.ReadMetadata(ctx, AnyBroker, []string{at.Topic})
	if err != nil {
		return 0, err
	}
	asked, epochs := &TieredOffsets{TopicPartition: at, Leader: -1}, map[int32]int32{}
	for _, t := range m.Topics {
		for _, p := range t.Partitions {
			if epochs[p.Partition] = -1; p.Partition == at.Partition {
				asked.Leader, asked.LeaderEpoch, epochs[p.Partition] = p.Leader, p.LeaderEpoch, p.LeaderEpoch
			}
		}
	}
	switch {
	case asked.Leader < 0:
		return 0, fmt.Errorf("%v: %w", at, kerr.LeaderNotAvailable)
	case 0 <= asked.LeaderEpoch && asked.LeaderEpoch < known && len(m.Brokers) > 1: // The only broker has a disk from a snapshot.
		return 0, fmt.Errorf("%v has had a newer leader: %w; or the disks of the cluster come from snapshots, and have lost records", at, ErrOldLeader)
	}
	q := offsetQuestion{asked: map[int32][]*TieredOffsets{asked.Leader: {asked}}, replica: -1, timestamp: which, set: func(_ *TieredOffsets, found int64) { offset = found }}
	if err := cl.askOffsets(ctx, asked.Leader, q); err != nil {
		return 0, err
	}
	return offset, cl.CheckLeaderEpochs(ctx, at.Topic, epochs)
}

// ConfirmedEnds returns the high watermark and the last stable offset of each partition of a topic, from leaders that pass
// CheckLeaderEpochs. It asks again while leaders change, up to the client's timeout.
func (cl *Client) ConfirmedEnds(ctx context.Context, topic string) (highs, stables map[int32]int64, _ error) {
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout) // Also for the requests.
	defer cancel()
	mayPass := func(err error) bool {
		return errors.Is(err, ErrOldLeader) || kerr.IsRetriable(err) || errors.Is(err, context.DeadlineExceeded) || cl.isFailoverError(err)
	}
	highs, stables = map[int32]int64{}, map[int32]int64{}
	return highs, stables, cl.retryWhile(ctx, mayPass, func() error {
		m, err := cl.ReadMetadata(ctx, AnyBroker, []string{topic})
		if err != nil {
			return err
		}
		asked, epochs := map[int32][]*TieredOffsets{}, map[int32]int32{}
		for _, t := range m.Topics {
			for _, p := range t.Partitions {
				o := &TieredOffsets{TopicPartition: TopicPartition{topic, p.Partition}, Leader: p.Leader, LeaderEpoch: p.LeaderEpoch}
				if p.Leader < 0 {
					return fmt.Errorf("%v: %w", o.TopicPartition, kerr.LeaderNotAvailable)
				}
				asked[p.Leader], epochs[p.Partition] = append(asked[p.Leader], o), p.LeaderEpoch
			}
		}
		for broker := range asked {
			for isolation, ends := range []map[int32]int64{highs, stables} {
				set := func(o *TieredOffsets, end int64) { ends[o.Partition] = end }
				if err := cl.askOffsets(ctx, broker, offsetQuestion{asked: asked, replica: -1, isolation: int8(isolation), timestamp: Latest, set: set}); err != nil {
					return err
				}
			}
		}
		return cl.CheckLeaderEpochs(ctx, topic, epochs)
	})
}
