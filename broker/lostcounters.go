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
	// producerIDGap is how many ids are skipped above the highest one in any partition. Producers
	// that have written nothing yet may hold some of them.
	producerIDGap = 1_000_000
	// maxPlausibleProducerID bounds the ids that count as given out by the controller. A client can
	// write any id, and must not be able to use up the rest.
	maxPlausibleProducerID = 1 << 48
)

// restoreCounters raises the leader epochs and the next producer id in the metadata log above
// those in the loaded logs. They are lower only if the metadata log has lost its end.
//
// Both would lose acknowledged records. A partition drops the first batch of a producer with a
// reused id as a duplicate. Recovery takes a batch with a lower epoch than the one before for damage.
//
// Nothing happens if there are other voters: then their metadata is right.
func (c *controlPlane) restoreCounters(ctx context.Context, logs []*logstore.Log, meta logstore.Meta) error {
	if len(c.node.Status().Voters) != 1 {
		return nil
	}
	im := c.image.Load()
	ahead := make(map[string][]foundPartition)
	highestID := int64(-1)
	for _, l := range logs {
		if p, ok := im.Partition(l.Topic(), l.Partition()); ok && l.LastEpoch() > p.LeaderEpoch {
			ahead[l.Topic()] = append(ahead[l.Topic()], foundPartition{l.Partition(), l.TopicID(), l.LastEpoch()})
		}
		for _, p := range l.Producers() {
			if p.ProducerID < maxPlausibleProducerID {
				highestID = max(highestID, p.ProducerID)
			}
		}
	}
	r := restoration{im: im, node: meta.NodeID, directory: meta.DirectoryID}
	for _, topic := range slices.Sorted(maps.Keys(ahead)) {
		r.restoreTopic(topic, ahead[topic])
	}
	nextID := im.NextProducerID()
	if highestID >= nextID {
		nextID = highestID + producerIDGap
		r.records = append(r.records, &metadata.ProducerIDs{BrokerID: -1, BrokerEpoch: -1, NextProducerID: nextID})
	}
	if len(r.records) == 0 {
		return nil
	}
	c.log.Warn("partitions had higher leader epochs or producer ids than the metadata log, which was raised to match them",
		slog.Any("topics", r.names), slog.Int64("next_producer_id", nextID), slog.String("metadata_log", c.metadataLog.Dir()))
	return c.appendRepairs(ctx, r.records)
}
