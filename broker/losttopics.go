package broker

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

const (
	// maxMissingDirs limits how many partitions of a restored topic may lack a directory, as empty
	// partitions do. The limit is necessary because a directory name can contain any partition number.
	maxMissingDirs = 10_000
	// restoreBatch is how many metadata records are appended at once.
	restoreBatch = 1_000
)

// restoreLostTopics adds lost topics back to the metadata log. Topics are lost when files of that log
// are corrupted, truncated or deleted. restoreLostTopics finds the topics from their partition
// directories, which the broker would otherwise treat as stray. It cannot recover topic settings.
//
// The parameter internal supplies the settings and partition counts of internal topics, such as
// __consumer_offsets. restoreLostTopics does nothing if the quorum has other voters, because their
// metadata is authoritative.
func (c *controlPlane) restoreLostTopics(ctx context.Context, store *logstore.Store, meta logstore.MetaProperties, internal ...kmsg.CreateTopicsRequestTopic) error {
	dirs, err := store.ListPartitionDirs()
	if err != nil {
		return err
	}
	im := c.image.Load()
	unknown := func(d logstore.PartitionDir) bool {
		_, ok := im.Partition(d.Topic, d.Partition)
		return !ok
	}
	if !slices.ContainsFunc(dirs, unknown) || len(c.node.Status().Voters) != 1 {
		return nil
	}
	r := lostTopicRestorer{im: im, node: meta.NodeID, directory: meta.DirectoryID, internal: internal}
	if r.deleted, err = c.readDeletedTopicIDs(ctx); err != nil {
		return err
	}
	found := make(map[string][]partitionDirInfo)
	for _, d := range dirs {
		id, epoch, err := store.InspectPartitionDir(d)
		if err != nil {
			return err
		}
		found[d.Topic] = append(found[d.Topic], partitionDirInfo{d.Partition, id, epoch})
	}
	for _, topic := range slices.Sorted(maps.Keys(found)) {
		r.restoreTopic(topic, found[topic])
	}
	if len(r.records) == 0 {
		return nil
	}
	c.log.Error("the metadata log had lost topics, they were restored from their partitions: "+
		"check their partition counts and set their settings again, until then they keep all records",
		slog.Any("topics", r.names), slog.String("metadata_log", c.metadataLog.Dir()), slog.Int64("metadata_end", im.Offset))
	return c.appendMetadataRepairRecords(ctx, r.records)
}

// appendMetadataRepairRecords stops the controller and appends records directly to the metadata log.
// It then resigns the quorum leadership, so that the controller starts again in a new epoch and reads
// the records.
func (c *controlPlane) appendMetadataRepairRecords(ctx context.Context, records []metadata.Record) error {
	l, err := c.node.WaitForLeadership(ctx)
	if err != nil {
		return err
	}
	c.runtime.ResignLeadership(0, -1)
	log := l.NewControllerLog(0)
	level := c.image.Load().MetadataVersion()
	for part := range slices.Chunk(records, restoreBatch) {
		var recs []coordinator.Record
		for _, r := range part {
			recs = append(recs, coordinator.Record{Value: metadata.EncodeRecord(r, level.RecordVersion(r))})
		}
		if _, err := log.Append(time.Now(), recs); err != nil {
			return fmt.Errorf("restore topics: %w", err)
		}
	}
	end := log.LogEndOffset()
	if err := l.Resign(ctx); err != nil {
		return err
	}
	return c.awaitMetadataOffset(ctx, end+1) // +1 for the record that starts the next epoch.
}

// readDeletedTopicIDs returns the ids of the topics whose deletion is in the metadata log.
func (c *controlPlane) readDeletedTopicIDs(ctx context.Context) (map[[16]byte]bool, error) {
	ids := make(map[[16]byte]bool)
	_, err := c.node.NewCommittedLogReader().Next(ctx, func() {}, func(b batch.Batch) error {
		if b.IsControl() {
			return nil
		}
		it := b.Records(1 << 30)
		defer it.Close()
		for it.Next() {
			r, err := metadata.DecodeRecord(it.Record().Value)
			if err != nil {
				return err
			}
			if r, ok := r.(*metadata.RemoveTopicRecord); ok {
				ids[r.TopicID] = true
			}
		}
		return it.Err()
	})
	return ids, err
}

// partitionDirInfo is the information read from a partition's directory. id is the topic id, or zero
// if it is unknown. epoch is -1 if it is unknown.
type partitionDirInfo struct {
	number int32
	id     [16]byte
	epoch  int32 // The newest leader epoch of its records.
}

// lostTopicRestorer builds the metadata records that restore lost topics.
type lostTopicRestorer struct {
	im        *controller.Image
	deleted   map[[16]byte]bool
	node      int32
	directory [16]byte
	internal  []kmsg.CreateTopicsRequestTopic

	records []metadata.Record
	names   []string
}

// restoreTopic builds the metadata records for the parts of a topic that exist on disk but are
// missing from the cluster metadata: the whole topic, some partitions, or newer leader epochs.
func (r *lostTopicRestorer) restoreTopic(name string, found []partitionDirInfo) {
	// Ignore a directory such as "orders-20261225", because it is a backup and not a partition.
	limit := int32(len(found) + maxMissingDirs)
	found = slices.DeleteFunc(slices.Clone(found), func(p partitionDirInfo) bool { return p.number >= limit })
	id := r.topicID(name, found)
	known, ok := r.im.Topic(name)
	if id == ([16]byte{}) {
		return
	}
	found = slices.DeleteFunc(found, func(p partitionDirInfo) bool { return p.id != id && p.id != [16]byte{} })
	count := slices.MaxFunc(found, func(a, b partitionDirInfo) int { return cmp.Compare(a.number, b.number) }).number + 1
	var have []*controller.Partition
	switch {
	case ok && known.ID == id:
		have = known.Partitions
	case ok:
		r.records = append(r.records, &metadata.RemoveTopicRecord{TopicID: known.ID})
		fallthrough
	default:
		r.records = append(r.records, &metadata.TopicRecord{Name: name, TopicID: id})
		count = max(count, r.restoreTopicConfigs(name))
	}
	before := len(r.records)
	for n := range max(count, int32(len(have))) {
		epoch := int32(-1)
		if i := slices.IndexFunc(found, func(p partitionDirInfo) bool { return p.number == n }); i >= 0 {
			epoch = found[i].epoch
		}
		rec := &metadata.PartitionRecord{
			PartitionID: n, TopicID: id, Replicas: []int32{r.node}, ISR: []int32{r.node}, Leader: r.node,
			Directories: [][16]byte{r.directory}, LeaderEpoch: epoch + 1,
		}
		if int(n) < len(have) {
			if have[n].LeaderEpoch >= epoch || !slices.Equal(have[n].Replicas, rec.Replicas) {
				continue
			}
			rec.PartitionEpoch = have[n].PartitionEpoch + 1
		}
		r.records = append(r.records, rec)
	}
	if have == nil || len(r.records) > before {
		r.names = append(r.names, name)
	}
}

// topicID determines a topic's id from its partition directories on disk. It returns zero if the
// topic was deleted. It also returns zero if no id can be found, because the directories might then
// not be partitions at all.
func (r *lostTopicRestorer) topicID(name string, found []partitionDirInfo) (id [16]byte) {
	known, ok := r.im.Topic(name)
	for _, p := range found {
		if ok && (p.id == known.ID || p.id == [16]byte{}) {
			return known.ID
		}
		if id == ([16]byte{}) && !r.deleted[p.id] {
			id = p.id
		}
	}
	return id
}

// restoreTopicConfigs builds the config records of a restored topic. For an internal topic, it uses
// the known settings and returns the configured partition count. For any other topic, it disables
// retention and returns 0.
func (r *lostTopicRestorer) restoreTopicConfigs(name string) (partitions int32) {
	set := func(key, value string) {
		r.records = append(r.records, &metadata.ConfigRecord{
			ResourceType: int8(controller.KindTopic), ResourceName: name, Name: key, Value: &value,
		})
	}
	for _, t := range r.internal {
		if t.Topic == name {
			for _, c := range t.Configs {
				set(c.Name, *c.Value)
			}
			return t.NumPartitions
		}
	}
	// The topic's original retention settings are lost. Disable retention, so that no records are
	// deleted by mistake.
	set(config.RetentionMs, "-1")
	set(config.RetentionBytes, "-1")
	return 0
}
