package migration

import (
	"context"
	"slices"

	"github.com/moldau-broker/moldau/broker/internal/datadir"
	"github.com/moldau-broker/moldau/broker/internal/settings"
	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/logstore/remote"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/config"
)

// This file has the rules for topics that Apache Kafka has tiered. docs/internals/adr/0018-import.md explains them.

const importAdvice = "copy its records with `moldau remote import --pause --apply` while Apache Kafka runs (docs/guide/migrate-tiered.md)"

// checkKafkaTiering checks the settings of a topic for the way to Moldau. It takes remote.storage.enable out of set, so
// that no later rule objects.
func (r *Report) checkKafkaTiering(where string, set map[string]string, c Cluster, nodes []*settings.Settings) {
	switch {
	case !config.IsTiered(set):
		return
	case !c.TieredByApache || !config.IsCopyDisabled(set):
		r.Add(Stops, KindTiered, where, "Moldau cannot read the remote storage of Apache Kafka (remote.storage.enable=true)", importAdvice)
	case slices.ContainsFunc(nodes, func(s *settings.Settings) bool { return !config.CanTier(s.Static) }):
		r.Add(Stops, KindTiered, where, "it is tiered, and a node has no "+config.RemoteURL+", or has a plugin in remote.log.metadata.manager.class.name",
			"set "+config.RemoteURL+" to the store of `moldau remote import`, and remove that plugin when you switch the node")
	}
	delete(set, config.RemoteStorageEnable)
}

// checkImported looks for offsets that a disk lacks, and the bucket too.
func (r *Report) checkImported(ctx context.Context, fsys vfs.FS, url, clusterID string, partitions []*TieredPartition) {
	partitions = slices.DeleteFunc(partitions, func(p *TieredPartition) bool { return p.Needed <= p.Start })
	if len(partitions) == 0 {
		return
	}
	if url == "" {
		r.Add(Stops, KindTiered, "the cluster", "the check does not know the store, so it cannot tell whether the import is complete",
			"name a server.properties with "+config.RemoteURL+", or give the check of a cluster MOLDAU_REMOTE_URL")
		return
	}
	var bucket *Bucket
	store, err := host.OpenStore(r.Plugins, url, fsys)
	defer objectstore.CloseIdle(store)
	if err == nil {
		bucket, err = OpenBucket(ctx, store, clusterID)
	}
	if err == nil {
		err = bucket.Read(ctx, partitions)
	}
	if err != nil {
		r.Add(Stops, KindTiered, "the store", "it cannot show that the import is complete: "+err.Error(), "run `moldau remote check`")
		return
	}
	for _, p := range partitions {
		if p.Missing() > 0 {
			r.Add(Stops, KindTiered, "partition "+p.String(), "some of its records are neither on the disk nor in Moldau's bucket", importAdvice)
		}
	}
}

// checkTieredReplicas checks the files of a node's replicas.
func (r *Report) checkTieredReplicas(ctx context.Context, d *datadir.Dir) {
	var partitions []*TieredPartition
	for _, t := range d.Survey.Tiered {
		p := &TieredPartition{
			Topic: t.Topic, TopicID: t.TopicID, Partition: t.Partition, Start: t.Start, Needed: t.LocalStart,
			epochs: remote.EpochsForManifest(t.Epochs),
		}
		switch {
		case t.Err != nil:
			r.Add(Stops, KindDirectory, "partition "+p.String(), t.Err.Error(), "")
		case !r.To.isKafka():
			partitions = append(partitions, p)
		case t.Start < t.LocalStart && len(t.Epochs) == 0:
			r.Add(Stops, KindTiered, "partition "+p.String(), "its leader epoch file does not reach back to the remote records, so Apache Kafka would delete them",
				"move the partition's folder away if another replica is in sync")
		}
	}
	r.checkImported(ctx, d.FS, d.Settings.Remote.URL, d.Meta.ClusterID, partitions)
}
