package datadir

import (
	"fmt"
	"slices"

	"github.com/moldau-broker/moldau/broker/internal/control/quorum"
	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// States of a migration from ZooKeeper in which ZooKeeper still holds metadata (KIP-866).
const (
	zkMigration    = 1
	zkPreMigration = 2
)

// LeaveZooKeeper says what a cluster with ZooKeeper must do before Moldau can take over its data.
const LeaveZooKeeper = "first finish the migration to KRaft with Apache Kafka 3.9 (docs/guide/migrate.md), " +
	"or copy the topics to a new cluster with the same offsets (docs/guide/mirrors.md)"

// A ZooKeeperError means that ZooKeeper still holds metadata of the cluster.
type ZooKeeperError struct{ Dir, Reason string }

func (e *ZooKeeperError) Error() string {
	return fmt.Sprintf("data directory %s %s; %s", e.Dir, e.Reason, LeaveZooKeeper)
}

// ranWithZooKeeper is for a directory that has a meta.properties of version 0 and no metadata log. The version alone
// proves nothing, because it can outlive a migration.
func ranWithZooKeeper(dir string) error {
	return &ZooKeeperError{dir, "belongs to a broker that keeps its metadata in ZooKeeper, so its topics would be lost"}
}

// An UnsupportedError means that the metadata has a feature level or a record of another release.
type UnsupportedError struct{ error }

func (e *UnsupportedError) Unwrap() error { return e.error }

// TieredError means that the cluster has a tiered topic whose older records this node cannot reach.
type TieredError struct {
	Topic string
	// ByApache is true if the cluster has Apache Kafka's list of tiered segments.
	ByApache bool
}

func (e *TieredError) Error() string {
	if e.ByApache {
		return fmt.Sprintf("topic %s has remote.storage.enable=true, and Apache Kafka has tiered it (%s exists). Moldau cannot read the objects of "+
			"its plugin: it would report the oldest local record as the start of the log, and Apache Kafka would then delete the remote segments; "+
			"run Apache Kafka on this node, copy the records with `moldau remote import --pause --apply`, and set moldau.remote.url", e.Topic, config.ApacheTieringTopic)
	}
	return fmt.Sprintf("topic %s has remote.storage.enable=true, and this node has no moldau.remote.url, or has a plugin in "+
		"remote.log.metadata.manager.class.name. If Moldau has tiered the topic, give this node the URL of the other nodes. If Apache Kafka has, "+
		"Moldau cannot read its objects: run Apache Kafka on this node, and see `moldau remote import`", e.Topic)
}

// isOutOfReach reports whether a topic is tiered, and not by Moldau alone. While its uploads are paused, a node with a
// store relies on an import. migration.CheckStart, and later each replica, check that the import is whole.
func isOutOfReach(im *controller.Image, topic string, static map[string]string) bool {
	set := im.ResourceConfig(controller.KindTopic, topic)
	return config.IsTiered(set) && (!config.CanTier(static) || !config.IsCopyDisabled(set))
}

// CheckNoTieredTopic returns a *TieredError if any topic has tiered storage that a node with these static settings
// cannot serve.
func CheckNoTieredTopic(im *controller.Image, static map[string]string) error {
	_, byApache := im.Topic(config.ApacheTieringTopic)
	if config.CanTier(static) && !byApache {
		return nil
	}
	for r := range im.ConfigResources() {
		if r.Kind == controller.KindTopic && isOutOfReach(im, r.Name, static) {
			return &TieredError{r.Name, byApache}
		}
	}
	return nil
}

// CheckNoTieredReplica returns a *TieredError if the changes in an image give a running broker a replica
// of a tiered topic that it cannot serve. Tiered topics on other brokers are no reason to stop.
func CheckNoTieredReplica(im *controller.Image, broker int32, static map[string]string) error {
	_, byApache := im.Topic(config.ApacheTieringTopic)
	if config.CanTier(static) && !byApache {
		return nil
	}
	d := im.DeltaFromPreviousImage()
	topics := slices.Concat(d.Created, d.Changed)
	if d.Full {
		topics = slices.Collect(im.Topics())
	}
	for _, r := range d.Configs {
		if t, ok := im.Topic(r.Name); ok && r.Kind == controller.KindTopic {
			topics = append(topics, t)
		}
	}
	for _, t := range topics {
		if isOutOfReach(im, t.Name, static) && slices.ContainsFunc(t.Partitions, func(p *controller.Partition) bool { return slices.Contains(p.Replicas, broker) }) {
			return &TieredError{t.Name, byApache}
		}
	}
	return nil
}

// checkSupported returns an error if the directory needs a feature that this release lacks.
func (d *directory) checkSupported() error {
	if err := d.metadata.unsupported; err != nil {
		return &UnsupportedError{fmt.Errorf("metadata log %s: %w; the broker cannot go on without it, so run the release that wrote it", d.metadataPath(), err)}
	}
	if s := d.metadata.zkMigration; s == zkMigration || s == zkPreMigration {
		return &ZooKeeperError{d.Path, "belongs to a cluster that is migrating from ZooKeeper"}
	}
	if d.Settings.Roles.Controller && d.metadata.builder.IsEmpty() {
		if err := d.checkBootstrapRecords(); err != nil {
			return err
		}
	}
	im := d.metadata.image()
	// If Moldau wrote the log last, it may have stopped because of a tiered topic that is gone by now.
	// The node then checks the metadata that it gets from the other voters.
	if d.isOnlyVoter() || d.log.SyncedEnd < d.log.End {
		if err := CheckNoTieredTopic(im, d.Settings.Static); err != nil {
			return err
		}
	}
	return d.checkNoDirLeftOut(im)
}

// checkBootstrapRecords returns an error if the directory was formatted with feature levels that
// this release does not support.
func (d *directory) checkBootstrapRecords() error {
	records, _ := quorum.ReadBootstrapRecords(d.FS, d.metadataPath()) // The start reports a corrupt file.
	trial := controller.NewImageBuilder(d.Meta.ClusterID, nil)
	for _, r := range records {
		if _, ok := r.(*metadata.FeatureLevelRecord); !ok {
			continue
		}
		if err := trial.Replay(coordinator.RecordMetadata{}, coordinator.Record{Value: metadata.EncodeRecord(r, 0)}); err != nil {
			return &UnsupportedError{fmt.Errorf("data directory %s was formatted for another release: %w, or move the directory away and format a new one", d.Path, err)}
		}
	}
	return nil
}
