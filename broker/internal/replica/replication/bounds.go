package replication

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/peer"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/reads"
	"github.com/moldau-broker/moldau/broker/internal/replica/state"
)

// listLeaderStartAndEndOffsets asks the leader for the earliest and latest offsets of the partitions whose fetch
// failed with OFFSET_OUT_OF_RANGE.
func (f *fetcher) listLeaderStartAndEndOffsets(ctx context.Context, parts []*replica.Partition) {
	bounds := map[*replica.Partition]*state.LeaderOffsetsReceived{}
	for _, p := range parts {
		bounds[p] = &state.LeaderOffsetsReceived{CurrentEpoch: p.LeaderAndISR().LeaderEpoch}
	}
	f.listOffsets(ctx, parts, reads.Latest, bounds, func(b *state.LeaderOffsetsReceived, offset int64) { b.End = offset })
	f.listOffsets(ctx, parts, reads.Earliest, bounds, func(b *state.LeaderOffsetsReceived, offset int64) { b.Start = offset })
	now := time.Now()
	for _, p := range parts {
		p.OnLeaderOffsetsReceived(now, *bounds[p])
		f.updateSessionPartition(now, p)
	}
}

// listOffsets asks the leader for either the earliest or the latest offset of each partition.
// A partition that gets no offset is marked as failed and retries after a backoff.
func (f *fetcher) listOffsets(ctx context.Context, parts []*replica.Partition, which int64, bounds map[*replica.Partition]*state.LeaderOffsetsReceived, set func(*state.LeaderOffsetsReceived, int64)) {
	req := kmsg.NewPtrListOffsetsRequest()
	req.Version, req.ReplicaID = peer.ReplicaFetcherAPIVersion(f.opt.Level(), kmsg.ListOffsets), f.opt.NodeID
	topics := map[string]int{}
	for _, p := range parts {
		i, ok := topics[p.Topic()]
		if !ok {
			i = len(req.Topics)
			topics[p.Topic()] = i
			req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: p.Topic()})
		}
		rp := kmsg.NewListOffsetsRequestTopicPartition()
		rp.Partition, rp.CurrentLeaderEpoch, rp.Timestamp = p.Index(), bounds[p].CurrentEpoch, which
		req.Topics[i].Partitions = append(req.Topics[i].Partitions, rp)
	}
	type partition struct {
		topic  string
		number int32
	}
	answers := map[partition]*kmsg.ListOffsetsResponseTopicPartition{}
	if resp, err := f.client.Do(ctx, req); err == nil {
		r := resp.(*kmsg.ListOffsetsResponse)
		for i := range r.Topics {
			for j := range r.Topics[i].Partitions {
				rp := &r.Topics[i].Partitions[j]
				answers[partition{r.Topics[i].Topic, rp.Partition}] = rp
			}
		}
	}
	for _, p := range parts {
		b := bounds[p]
		rp, ok := answers[partition{p.Topic(), p.Index()}]
		switch {
		case b.Failure != state.OK:
		case !ok:
			b.Failure = state.Later
		case rp.ErrorCode != 0:
			b.Failure = classifyFetchError(rp.ErrorCode)
		default:
			set(b, rp.Offset)
		}
	}
}
