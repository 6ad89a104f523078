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
	// producerIDGap is how many producer ids to skip above the highest id found in any
	// partition, because producers that have not written yet may already have higher ids.
	producerIDGap = 1_000_000
	// maxPlausibleProducerID is the upper bound for producer ids that are assumed to come from
	// the controller. A client can write any id to a log, and a huge id must not exhaust the
	// id space.
	maxPlausibleProducerID = 1 << 48
)

// restoreEpochsAndProducerID raises the leader epochs and the next producer id in the metadata log above
// the values found in the partition logs. The metadata can be behind only if the tail of the
// metadata log was lost.
//
// A producer id or leader epoch that is too low would lose acknowledged records. If a producer
// id is reused, the partition drops the new producer's first batch as a duplicate. If a batch
// has a lower epoch than the previous batch, recovery treats it as corruption.
//
// The leader epochs in __share_group_state are not read. If one is higher, its share partition stays
// fenced. docs/share-groups.md describes the repair.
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
