package broker

import (
	"context"
	"log/slog"
	"maps"
	"slices"

	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

const (
	// producerIDGap is how many producer ids are skipped when the next producer id is restored from
	// the partition logs. The gap is needed because a producer that has not written yet may have a
	// higher id than any id in the logs.
	producerIDGap = 1_000_000
	// maxPlausibleProducerID limits the ids that count when the next producer id is restored from the
	// partition logs. Higher ids are ignored, because a client can write any id to a log, and a huge
	// id would use up all remaining ids.
	maxPlausibleProducerID = 1 << 48
)

// restoreEpochsAndProducerID repairs a metadata log that has lost its newest records. It raises the
// leader epochs and the next producer id in the metadata above the values found in the partition
// logs. If no metadata was lost, the partition logs never have higher values.
//
// Without this repair, acknowledged records could be lost. If a producer id is reused, the partition
// drops the new producer's first batch as a duplicate. If a batch has a lower leader epoch than the
// previous batch, recovery treats it as corruption.
//
// The repair does not read the leader epochs in __share_group_state. If an epoch there is higher than
// the restored epoch, that share partition stays fenced. docs/share-groups.md describes how to fix
// this manually.
//
// restoreEpochsAndProducerID does nothing if the quorum has other voters, because their metadata is
// authoritative.
func (c *controlPlane) restoreEpochsAndProducerID(ctx context.Context, logs []*logstore.Log, meta logstore.MetaProperties) error {
	if len(c.node.Status().Voters) != 1 {
		return nil
	}
	im := c.image.Load()
	ahead := make(map[string][]partitionDirInfo)
	highestID := int64(-1)
	for _, l := range logs {
		if p, ok := im.Partition(l.Topic(), l.Partition()); ok && l.LastEpoch() > p.LeaderEpoch {
			ahead[l.Topic()] = append(ahead[l.Topic()], partitionDirInfo{l.Partition(), l.TopicID(), l.LastEpoch()})
		}
		for _, p := range l.ProducerStates() {
			if p.ProducerID < maxPlausibleProducerID {
				highestID = max(highestID, p.ProducerID)
			}
		}
	}
	r := lostTopicRestorer{im: im, node: meta.NodeID, directory: meta.DirectoryID}
	for _, topic := range slices.Sorted(maps.Keys(ahead)) {
		r.restoreTopic(topic, ahead[topic])
	}
	nextID := im.NextProducerID()
	if highestID >= nextID {
		nextID = highestID + producerIDGap
		r.records = append(r.records, &metadata.ProducerIDsRecord{BrokerID: -1, BrokerEpoch: -1, NextProducerID: nextID})
	}
	if len(r.records) == 0 {
		return nil
	}
	c.log.Warn("partitions had higher leader epochs or producer ids than the metadata log, which was raised to match them",
		slog.Any("topics", r.names), slog.Int64("next_producer_id", nextID), slog.String("metadata_log", c.metadataLog.Dir()))
	return c.appendMetadataRepairRecords(ctx, r.records)
}
