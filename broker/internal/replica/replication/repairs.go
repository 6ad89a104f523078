package replication

import (
	"context"
	"encoding/binary"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/peer"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/maintenance"
	"github.com/moldau-broker/moldau/broker/internal/replica/reads"
	"github.com/moldau-broker/moldau/broker/internal/replica/repair"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/tagged"
)

// repairFetchBytes is the size of a response to a repair.
const repairFetchBytes = 1 << 20

// NewRepairFetcher returns the function with which replicas ask each other for the records of their corrupt ranges.
func NewRepairFetcher(brokers *peer.Brokers, image func() *controller.Image, logger *slog.Logger) maintenance.AskReplica {
	var warned atomic.Int64 // When, in Unix seconds.
	warn := func(p *replica.Partition, id int32, err error) repair.Response {
		if now := time.Now().Unix(); now-warned.Load() >= 60 {
			warned.Store(now)
			logger.Warn("another replica has not served a repair; an Apache Kafka broker needs the right READ on the topic for this broker",
				slog.Int("broker", int(id)), slog.String("topic", p.Topic()), slog.Int("partition", int(p.Index())), slog.Any("err", err))
		}
		return repair.Response{}
	}
	return func(ctx context.Context, p *replica.Partition, r repair.Request) repair.Response {
		if b, ok := image().Broker(r.Replica); !ok || b.Fenced {
			return repair.Response{} // The repairs of all replicas would wait for its timeouts.
		}
		part := kmsg.NewFetchRequestTopicPartition()
		part.Partition, part.FetchOffset, part.PartitionMaxBytes = p.Index(), r.Offset, repairFetchBytes
		req := kmsg.NewPtrFetchRequest()
		req.ReplicaID, req.ReplicaState.ID, req.MaxBytes = reads.RepairReplicaID, reads.RepairReplicaID, repairFetchBytes
		req.Version = peer.ReplicaFetcherAPIVersion(image().MetadataVersion(), kmsg.Fetch)
		req.Topics = []kmsg.FetchRequestTopic{{Topic: p.Topic(), TopicID: p.ID().TopicID, Partitions: []kmsg.FetchRequestTopicPartition{part}}}
		resp, err := brokers.Do(ctx, r.Replica, req)
		if err != nil {
			return warn(p, r.Replica, err)
		}
		topics := resp.(*kmsg.FetchResponse).Topics
		if len(topics) != 1 || len(topics[0].Partitions) != 1 { // As when a quota holds the records back.
			return repair.Response{}
		}
		got := &topics[0].Partitions[0]
		switch got.ErrorCode {
		case 0:
			return repair.Response{Status: repair.Served, Records: got.RecordBatches, State: sourceStateOf(got)}
		case kerr.OffsetOutOfRange.Code:
			return repair.Response{Status: repair.OutOfRange, State: sourceStateOf(got)}
		case kerr.CorruptMessage.Code:
			return repair.Response{Status: repair.Corrupt, State: sourceStateOf(got)}
		}
		return warn(p, r.Replica, kerr.ErrorForCode(got.ErrorCode))
	}
}

// sourceStateOf returns nil if the response has no tagged.RepairSource.
func sourceStateOf(p *kmsg.FetchResponseTopicPartition) *repair.SourceState {
	value, _ := tagged.Find(&p.UnknownTags, tagged.RepairSource)
	if len(value) < 4*8 {
		return nil
	}
	offset := func(i int) int64 { return int64(binary.BigEndian.Uint64(value[8*i:])) }
	return &repair.SourceState{Values: offset(0), Deletions: offset(1), Done: offset(2), Resume: offset(3)}
}
