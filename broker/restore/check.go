package restore

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/broker/internal/backup/catalog"
	"github.com/moldau-broker/moldau/broker/internal/datadir"
	"github.com/moldau-broker/moldau/broker/internal/settings"
	"github.com/moldau-broker/moldau/broker/internal/settings/dynamic"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// This file validates a restore point's metadata records, because the store is not trusted and the controller's code assumes valid records.

// checkRecord rejects a metadata record that a controller would never write to a snapshot.
func checkRecord(value []byte) error {
	record, err := metadata.DecodeRecord(value)
	if err != nil {
		return nil //nolint:nilerr // The replay reports this error with better advice.
	}
	switch r := record.(type) {
	case *metadata.TopicRecord:
		if controller.CheckTopicName(r.Name) != "" || r.Name+"-0" == datadir.MetadataDir || r.TopicID == (kafkaid.ID{}) {
			return fmt.Errorf("the topic %.300q has an invalid name or id", r.Name)
		}
	case *metadata.PartitionRecord:
		ids := slices.Sorted(slices.Values(r.Replicas))
		if len(ids) == 0 || ids[0] < 0 || len(slices.Compact(ids)) != len(r.Replicas) || len(r.AddingReplicas) > len(r.Replicas) ||
			len(r.Directories) > 0 && len(r.Directories) != len(r.Replicas) || r.LeaderEpoch < -1 || r.PartitionEpoch < -1 {
			return fmt.Errorf("partition %d of a topic has invalid replicas or epochs", r.PartitionID)
		}
	case *metadata.RegisterBrokerRecord:
		if r.BrokerID < 0 {
			return fmt.Errorf("a broker has the id %d", r.BrokerID)
		}
	case *metadata.ConfigRecord:
		lookup := map[controller.ConfigResourceType]func(string) (*config.SettingDefinition, bool){
			controller.KindTopic: config.LookupTopicSetting, controller.KindBroker: config.LookupBrokerSetting,
		}[controller.ConfigResourceType(r.ResourceType)]
		if lookup == nil || r.Value == nil {
			break
		}
		if d, ok := lookup(r.Name); ok && !canRead(d, *r.Value) {
			return fmt.Errorf("the setting %s of %.300q has an invalid value", d.Name, r.ResourceName)
		}
	case *metadata.PartitionChangeRecord, *metadata.BeginTransactionRecord:
		return fmt.Errorf("a snapshot has no %s", r.RecordType())
	}
	return nil
}

// canRead reports whether a broker can parse a setting's value. It accepts a value out of range, because an older Kafka may have allowed it.
func canRead(d *config.SettingDefinition, value string) bool {
	if d.Name == config.CompressionType {
		_, err := d.NormalizeValue(value)
		return err == nil
	}
	return d.CanParse(value)
}

func checkImage(im *controller.Image) error {
	if im.MetadataVersion() == 0 {
		return errors.New("it has no metadata.version")
	}
	for t := range im.Topics() {
		if len(t.Partitions) == 0 {
			return fmt.Errorf("the topic %s has no partition", t.Name)
		}
	}
	return nil
}

// checkRoomForGaps fails if epochs or producer ids would overflow. A restore raises them by large amounts (epochGap and
// producerIDGap), so that they exceed all values that the old cluster used.
func (r *nodeRestore) checkRoomForGaps(context.Context) error {
	highest := int64(r.point.Name.Generation) * epochGap
	for t := range r.old.Topics() {
		for _, p := range t.Partitions {
			highest = max(highest, int64(p.LeaderEpoch), int64(p.PartitionEpoch), int64(r.point.Partitions[idOf(t, p)].LeaderEpoch))
		}
	}
	if r.gaps() < 1 || highest+(int64(r.gaps())+1)*epochGap > math.MaxInt32 || r.old.NextProducerID() > batch.MirrorProducerStep/2 {
		return fmt.Errorf("generation %d after the restore point %v has run out of epochs or producer ids; look under %s for objects that no cluster or restore has written",
			r.generation, r.point.Name, catalog.PointsFolder)
	}
	return nil
}

func (r *nodeRestore) checkTopicSettings(context.Context) error {
	configOf := (&settings.Live{Settings: r.settings}).TopicConfigs(r.old)
	for t := range r.old.Topics() {
		cfg := configOf(t.Name).Log
		if err := cfg.Validate(); err != nil {
			return fmt.Errorf("the settings of the topic %s in the restore point are invalid: %w", t.Name, err)
		}
	}
	return nil
}

// checkDynamicSettings fails if the restored dynamic settings would keep the node from starting. The operator could not repair that
// afterwards, because changing a dynamic setting needs a running node.
func (r *nodeRestore) checkDynamicSettings(p *plan) error {
	w := dynamic.Watcher{NodeID: r.settings.NodeID, Static: r.settings.Static, Logger: slog.New(slog.DiscardHandler)}
	if err := w.CheckAtStart(p.image); err != nil {
		return fmt.Errorf("the restored node could not start with these settings, because %w", err)
	}
	return nil
}

// checkPacks fails if a stored object with batches (a pack) of the restore point is missing or too short. It also
// checks the packs that only other nodes need, so that the restore fails on all nodes or on none.
func (r *nodeRestore) checkPacks(ctx context.Context) error {
	if r.SkipCorrupt {
		return nil
	}
	needed := map[string]int64{}
	for _, p := range r.point.Partitions {
		for _, e := range p.Extents {
			if e.Size > 0 {
				needed[e.Pack] = max(needed[e.Pack], e.Position+e.Size)
			}
		}
	}
	packs, err := r.ListObjects(ctx, catalog.PacksFolder, "")
	for _, o := range packs {
		if name := strings.TrimPrefix(o.Key, catalog.PacksFolder); o.Size >= needed[name] {
			delete(needed, name)
		}
	}
	if err == nil && len(needed) > 0 {
		return fmt.Errorf("the restore point %v cannot be restored, because %d objects are missing or too short, such as "+
			"%s%s; moldau remote verify lists them all. Recover them if you can. %s", r.point.Name, len(needed), catalog.PacksFolder, slices.Min(slices.Collect(maps.Keys(needed))), corruptionAdvice)
	}
	return err
}
