package controller

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/moldau-broker/moldau/internal/tagged/logreport"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// This file stores where the partitions of mirrors begin again. Such a step raises the high watermark of a log without its followers.
// So it is committed here first: each later leader takes it, too, and none gives the offsets below it to other records.

// Restarts are stored as settings of broker names that no node can have. Each change copies all settings of its resource, so
// one resource has only a few partitions of one topic.
const (
	restartsPrefix      = "-4."
	restartsPerResource = 64
)

func restartsResource(id logreport.PartitionID) ConfigResource {
	return ConfigResource{KindBroker, fmt.Sprintf("%s%x.%d", restartsPrefix, id.TopicID[:], id.Partition/restartsPerResource)}
}

// HasRestarts reports whether the settings of a resource are restarts of mirrors; see Image.Restart.
func (r ConfigResource) HasRestarts() bool {
	return r.Kind == KindBroker && strings.HasPrefix(r.Name, restartsPrefix)
}

// Restart returns the newest restart of a partition, or zero. It stays after a promotion. A MetadataDelta names a new one as a
// change of the topic's settings.
func (im *Image) Restart(id logreport.PartitionID) logreport.Restart { return im.state.restart(id) }

func (s *clusterState) restart(id logreport.PartitionID) (r logreport.Restart) {
	if text := s.resourceConfig(restartsResource(id))[strconv.Itoa(int(id.Partition))]; text != "" {
		_ = json.Unmarshal([]byte(text), &r) // Only storeRestarts writes it.
	}
	return r
}

// storeRestarts answers the field logreport.Restarts. The broker repeats what it does not find in the metadata.
func (s *Shard) storeRestarts(broker int32, requests []logreport.RestartRequest) (recs []metadata.Record) {
	seen := map[logreport.PartitionID]bool{}
	for _, r := range requests {
		t, ok := s.topicByID(r.TopicID)
		if !ok || seen[r.PartitionID] || len(recs) == maxRecords {
			continue
		}
		// A producer may have these offsets after a promotion, or under a leader that does not know of the restart.
		p, ok := t.partition(r.Partition)
		link := config.ParseMirrorLink(s.mirrorLinkOf(t.Name))
		if !ok || p.Leader != broker || p.LeaderEpoch != r.LeaderEpoch || !link.IsSet() || link.Paused || link.SinceMs != r.MirrorSinceMs {
			continue
		}
		if !s.restart(r.PartitionID).Covers(r.Restart) && !slices.ContainsFunc(p.Replicas, s.overlooksRestarts) {
			seen[r.PartitionID] = true
			text, _ := json.Marshal(r.Restart) // It has only numbers.
			recs = append(recs, restartsResource(r.PartitionID).record(strconv.Itoa(int(r.Partition)), new(string(text))))
		}
	}
	return recs
}

// overlooksRestarts reports whether a broker runs release 0.3.0, which would not find a new restart in the metadata.
func (s *Shard) overlooksRestarts(broker int32) bool {
	b, ok := s.brokers.Get(broker)
	return ok && b.Features[FeatureMirrors].Max == 1
}

// markRestartsChanged names the topic in the delta. A change of a broker's settings would make each broker look at all partitions.
func (mr *metadataReplayer) markRestartsChanged(r ConfigResource) {
	text, _, _ := strings.Cut(strings.TrimPrefix(r.Name, restartsPrefix), ".")
	id, _ := hex.DecodeString(text)
	if t, ok := mr.topicIDs.Get(string(id)); ok {
		mr.changes.markConfigChanged(ConfigResource{KindTopic, t.Name})
	}
}

func (mr *metadataReplayer) removeRestarts(t *Topic) {
	for i := 0; i < len(t.Partitions); i += restartsPerResource {
		mr.configs.Delete(configKey(restartsResource(logreport.PartitionID{TopicID: t.ID, Partition: int32(i)})))
	}
}
