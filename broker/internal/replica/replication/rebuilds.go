package replication

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/peer"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/reads"
	"github.com/moldau-broker/moldau/broker/internal/replica/rebuild"
	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/coordinator/controller"
)

// copyFetchBytes is the size of a response to a rebuild.
const copyFetchBytes = 1 << 20

// NewCopyFetcher returns the function with which followers fetch the records of a rebuild from their leaders.
func NewCopyFetcher(brokers *peer.Brokers, image func() *controller.Image, logger *slog.Logger) rebuild.FetchCopy {
	var warned atomic.Int64 // When, in Unix seconds.
	warn := func(p *replica.Partition, leader int32, err error) {
		if now := time.Now().Unix(); now-warned.Load() >= 60 {
			warned.Store(now)
			logger.Warn("the rebuild of a replica waits for the leader; if the error is about authorization, give this broker the READ permission on the topic",
				slog.Int("leader", int(leader)), slog.String("topic", p.Topic()), slog.Int("partition", int(p.Index())), slog.Any("err", err))
		}
	}
	return func(ctx context.Context, p *replica.Partition, f state.FetchRequest) rebuild.CopyResponse {
		part := kmsg.NewFetchRequestTopicPartition()
		part.Partition, part.FetchOffset, part.PartitionMaxBytes = p.Index(), f.Offset, copyFetchBytes
		part.CurrentLeaderEpoch, part.LastFetchedEpoch = f.CurrentEpoch, f.LastEpoch
		req := kmsg.NewPtrFetchRequest()
		req.ReplicaID, req.ReplicaState.ID, req.MaxBytes = reads.RepairReplicaID, reads.RepairReplicaID, copyFetchBytes
		req.Version = peer.ReplicaFetcherAPIVersion(image().MetadataVersion(), kmsg.Fetch)
		req.Topics = []kmsg.FetchRequestTopic{{Topic: p.Topic(), TopicID: p.ID().TopicID, Partitions: []kmsg.FetchRequestTopicPartition{part}}}
		later := rebuild.CopyResponse{Event: state.FetchResponseReceived{Request: f, Failure: state.Later}}
		resp, err := brokers.Do(ctx, f.Leader, req)
		if err != nil {
			return later // The fetchers of the other partitions report a leader that is down.
		}
		topics := resp.(*kmsg.FetchResponse).Topics
		if len(topics) != 1 || len(topics[0].Partitions) != 1 { // As when a quota holds the records back.
			return later
		}
		got := &topics[0].Partitions[0]
		ev := toFetchResponseEvent(f, got)
		if ev.Failure == state.Later {
			warn(p, f.Leader, kerr.ErrorForCode(got.ErrorCode))
		}
		return rebuild.CopyResponse{Event: ev, Records: got.RecordBatches, Epochs: leaderEpochs(got)}
	}
}
