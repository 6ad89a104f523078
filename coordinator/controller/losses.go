package controller

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/moldau-broker/moldau/internal/tagged/logreport"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// This file remembers the records that partitions have given up as corrupt. A copy of such a log has only a gap, and so
// has the log itself once its segment is compacted or tiered.

// Losses are stored as settings of a broker id that no node can have, one for each partition.
const lossesResource = "-3"

// maxLosses bounds the losses of one partition. Beyond it, two of the oldest become one.
const maxLosses = 32

type storedLosses struct {
	logreport.PartitionID

	Losses []logreport.Loss `json:"losses"`
}

func lossesKey(id logreport.PartitionID) string {
	return fmt.Sprintf("moldau.losses.%x.%d", id.TopicID[:], id.Partition)
}

// Losses returns what the partitions have given up, oldest first, or nil if none has. It decodes them at each call, and
// they may include deleted topics.
func (im *Image) Losses() map[logreport.PartitionID][]logreport.Loss { return im.state.losses() }

// ChangesLosses reports whether the result of Image.Losses may be another than before.
func (d *MetadataDelta) ChangesLosses() bool {
	return slices.Contains(d.Configs, ConfigResource{KindBroker, lossesResource})
}

func (s *clusterState) losses() (all map[logreport.PartitionID][]logreport.Loss) {
	for _, text := range s.resourceConfig(ConfigResource{KindBroker, lossesResource}) {
		var stored storedLosses
		if json.Unmarshal([]byte(text), &stored) != nil {
			continue
		}
		if all == nil {
			all = map[logreport.PartitionID][]logreport.Loss{}
		}
		all[stored.PartitionID] = stored.Losses
	}
	return all
}

// storeLosses answers the field logreport.Losses. It also forgets the losses of deleted topics. The broker repeats what does
// not fit into the records.
func (s *Shard) storeLosses(reported []logreport.PartitionLoss) (recs []metadata.Record) {
	all, changed := s.losses(), map[string]*string{}
	for id := range all {
		if !s.hasPartitionWithID(id) {
			changed[lossesKey(id)] = nil
		}
	}
	if all == nil {
		all = map[logreport.PartitionID][]logreport.Loss{}
	}
	for _, r := range reported {
		if r.From < 0 || r.To <= r.From || !s.hasPartitionWithID(r.PartitionID) || r.IsCoveredBy(all[r.PartitionID]) {
			continue
		}
		list := slices.Concat(all[r.PartitionID], []logreport.Loss{r.Loss})
		if len(list) > maxLosses {
			list = joinOldest(list)
		}
		text, _ := json.Marshal(storedLosses{r.PartitionID, list}) // It has only numbers.
		all[r.PartitionID], changed[lossesKey(r.PartitionID)] = list, new(string(text))
	}
	for _, key := range slices.Sorted(maps.Keys(changed)) {
		recs = append(recs, &metadata.ConfigRecord{ResourceType: int8(KindBroker), ResourceName: lossesResource, Name: key, Value: changed[key]})
	}
	return recs[:min(len(recs), maxRecords)]
}

// joinOldest joins the first two losses.
func joinOldest(list []logreport.Loss) []logreport.Loss {
	a, b := list[0], &list[1]
	b.From, b.To, b.MirrorSinceMs = min(a.From, b.From), max(a.To, b.To), max(a.MirrorSinceMs, b.MirrorSinceMs)
	return list[1:]
}

func (s *Shard) hasPartitionWithID(id logreport.PartitionID) bool {
	t, ok := s.topicByID(id.TopicID)
	if ok {
		_, ok = t.partition(id.Partition)
	}
	return ok
}
