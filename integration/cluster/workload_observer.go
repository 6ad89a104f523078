package cluster

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/integration/history"
)

const offsetsTopic = "__consumer_offsets"

// sampleOffsets repeatedly records the end offsets of the input partitions and the committed offsets of all
// groups, until ctx ends. It ignores errors, because brokers are often down.
func (r *Workload) sampleOffsets(ctx context.Context) {
	r.repeatWithNewClient(ctx, func(cl *kgo.Client, _ int) {
		for r.sleepBetweenOperations(ctx) {
			ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
			r.sampleEndOffsets(ctx, kadm.NewClient(cl))
			for _, g := range r.groups {
				r.sampleCommittedOffsets(ctx, cl, g.name)
			}
			cancel()
		}
	})
}

func (r *Workload) sampleEndOffsets(ctx context.Context, adm *kadm.Client) {
	stable, err := adm.ListCommittedOffsets(ctx, historyIn) // Read first, so that it cannot exceed the high watermark.
	if err != nil {
		return
	}
	high, err := adm.ListEndOffsets(ctx, historyIn)
	if err != nil {
		return
	}
	high.Each(func(h kadm.ListedOffset) {
		if s, ok := stable.Lookup(h.Topic, h.Partition); ok && errors.Join(s.Err, h.Err) == nil && s.LeaderEpoch == h.LeaderEpoch {
			r.History.AddWatermarkSample(history.WatermarkSample{Partition: partitionOf(h.Topic, h.Partition), Stable: s.Offset, High: h.Offset, Epoch: h.LeaderEpoch})
		}
	})
}

// sampleCommittedOffsets records the committed offsets of a group together with the leader epoch of its
// coordinator. The OffsetFetch response does not have that epoch. So the method reads the
// coordinator's metadata before and after the request, and drops the sample if it changed.
func (r *Workload) sampleCommittedOffsets(ctx context.Context, cl *kgo.Client, group string) {
	at, ok := coordinatorOf(ctx, cl, group)
	if !ok {
		return
	}
	broker := cl.Broker(int(at.node))
	if before, _ := coordinatorOf(ctx, broker, group); before != at {
		return
	}
	req, wanted := kmsg.NewPtrOffsetFetchRequest(), kmsg.NewOffsetFetchRequestGroup()
	wanted.Group = group
	req.Groups = append(req.Groups, wanted)
	resp, err := req.RequestWith(ctx, broker)
	if after, _ := coordinatorOf(ctx, broker, group); after != at || err != nil || resp.Groups[0].ErrorCode != 0 {
		return
	}
	offsets := map[int32]int64{}
	for _, topic := range resp.Groups[0].Topics { // The group reads one topic.
		for _, p := range topic.Partitions {
			offsets[p.Partition] = p.Offset
		}
	}
	for p := range int32(historyPartitions) {
		offset, ok := offsets[p]
		if !ok {
			offset = -1
		}
		r.History.AddCommittedOffset(history.CommittedOffsetSample{Group: group, Partition: partitionOf(historyIn, p), Offset: offset, Epoch: at.epoch})
	}
}

// leaderAndEpoch is the leader of a partition and its leader epoch.
type leaderAndEpoch struct{ node, epoch int32 }

// coordinatorOf asks a broker for the leader of a group's partition of __consumer_offsets.
func coordinatorOf(ctx context.Context, broker kmsg.Requestor, group string) (leaderAndEpoch, bool) {
	none := leaderAndEpoch{-1, -1}
	req := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new(offsetsTopic)}}}
	resp, err := req.RequestWith(ctx, broker)
	if err != nil {
		return none, false
	}
	var hash int32 // Java's String.hashCode.
	for _, c := range group {
		hash = 31*hash + c
	}
	partitions := resp.Topics[0].Partitions
	for _, p := range partitions {
		if p.Partition == (max(hash, -hash)&math.MaxInt32)%int32(len(partitions)) {
			return leaderAndEpoch{p.Leader, p.LeaderEpoch}, p.Leader >= 0
		}
	}
	return none, false
}
