package datadir

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/broker/internal/settings"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

const (
	// maxMissingDirs limits how many partitions of a restored topic may lack a directory, as empty
	// partitions do. The limit is necessary because a directory name can contain any partition number.
	maxMissingDirs = 10_000
	// epochGap is how many leader epochs a repair skips. Clients and share groups may know a higher
	// epoch than the partition's records show.
	epochGap = controller.MinEpochGap
	// producerIDGap is how many producer ids a repair skips. A producer that has not written yet may have
	// a higher id than any id in the logs. If its id were reused, batches would be dropped as duplicates.
	producerIDGap = 1_000_000
	// maxPlausibleProducerID limits the producer ids that count. A client can write any id to a log,
	// and a huge id would use up all remaining ids.
	maxPlausibleProducerID = 1 << 48
)

// foundTopic is a topic as the directories of its partitions show it.
type foundTopic struct {
	id      kafkaid.ID
	epochs  map[int32]int32   // The newest leader epoch of each partition that has a directory.
	headers map[string]string // The directory names, by the header of their first batch.
}

// topicFinder groups the directories of partitions into topics, and leaves out copies.
type topicFinder struct {
	*directory

	im         *controller.Image
	topics     map[string]*foundTopic
	names      map[kafkaid.ID]string // The keys of topics, by id.
	producerID int64                 // The highest one in the partitions.
}

// restoreTopics adds the topics and partitions that only the directories show, and raises the
// leader epochs and the next producer id above those in the directories.
func (d *directory) restoreTopics(internal []settings.InternalTopic, out io.Writer) {
	f := topicFinder{directory: d, im: d.metadata.image(), topics: map[string]*foundTopic{}, names: map[kafkaid.ID]string{}}
	leftOut := f.findTopics()
	for t := range f.im.Topics() {
		if f.topics[t.Name] == nil {
			f.topics[t.Name] = &foundTopic{id: t.ID}
		}
	}
	var restored []string
	for _, name := range slices.Sorted(maps.Keys(f.topics)) {
		if change := f.restoreTopic(name, internal); change != "" {
			restored = append(restored, name+": "+change)
		}
	}
	for r := range f.im.ConfigResources() { // A new topic must not inherit the settings of a lost one.
		if r.Kind == controller.KindTopic && f.topics[r.Name] == nil {
			for key := range f.im.ResourceConfig(r.Kind, r.Name) {
				d.metadata.setTopicConfig(r.Name, key, nil)
			}
		}
	}
	d.metadata.apply(&metadata.ProducerIDsRecord{BrokerID: -1, BrokerEpoch: -1, NextProducerID: max(f.producerID, f.im.NextProducerID()) + producerIDGap})
	if len(restored) > 0 {
		fmt.Fprintf(out, "Restored from the directories of partitions:\n  %s\n"+
			"A restored topic keeps all records until you set its retention and cleanup.policy again. An empty partition has no\n"+
			"directory, so a count may be too low. If a count is too high, move the copy out of the data directory.\n\n", strings.Join(restored, "\n  "))
	}
	if len(leftOut) > 0 {
		fmt.Fprintf(out, "Not used; the next start renames these directories to *-stray:\n  %s\n\n", strings.Join(leftOut, "\n  "))
	}
	d.metadata.stopDeletions(out)
}

// findTopics fills f.topics. It returns a description of each directory that it leaves out.
func (f *topicFinder) findTopics() (leftOut []string) {
	served := f.reader.CheckpointedPartitions()
	for _, r := range f.readers {
		maps.Copy(served, r.CheckpointedPartitions())
	}
	// The first directory of a topic decides its name and id, so the most trustworthy ones come first.
	// Among equals the shorter name comes first, because a copy usually gets a longer one.
	var known, checkpointed, others, withoutID []foundDir
	for _, dir := range f.partitions {
		switch _, ok := f.im.Partition(dir.Topic, dir.Partition); {
		case ok && f.belongsToTopic(f.im, dir):
			known = append(known, dir)
		case dir.topicID() == (kafkaid.ID{}):
			withoutID = append(withoutID, dir)
		case served[dir.Name]:
			checkpointed = append(checkpointed, dir)
		default:
			others = append(others, dir)
		}
	}
	for i, dir := range slices.Concat(known, checkpointed, others, withoutID) {
		if reason := f.addDirectory(dir, i < len(known) || served[dir.Name]); reason != "" {
			leftOut = append(leftOut, dir.Name+": "+reason)
		}
	}
	return leftOut
}

// addDirectory adds a directory to its topic, or says why it is no partition. served is true if
// the node is known to have served a partition of that name.
func (f *topicFinder) addDirectory(dir foundDir, served bool) (reason string) {
	id, t := dir.topicID(), f.topics[dir.Topic]
	if t != nil && logstore.IsCorruptedTopicID(id, t.id) {
		id = t.id
	} else if known, _ := f.im.Topic(dir.Topic); t == nil && f.belongsToTopic(f.im, dir) {
		id = known.ID
	}
	owner := f.names[id]
	if known, ok := f.im.TopicByID(id); ok {
		owner = known.Name
	}
	sum := dir.summarize()
	switch {
	case id == (kafkaid.ID{}) || controller.CheckTopicName(dir.Topic) != "":
		return "it has no topic id, or no valid name"
	case f.metadata.deleted[id]:
		return "its topic was deleted"
	case owner != "" && owner != dir.Topic:
		return "it is a copy from the topic " + owner
	case t != nil && t.id != id:
		return "it belongs to another topic of the same name"
	case !served && t != nil && sum.FirstHeader != "" && t.headers[sum.FirstHeader] != "":
		return "it is a copy of " + t.headers[sum.FirstHeader]
	case !served && int(dir.Partition) >= len(f.partitions)+maxMissingDirs:
		return "its number is too high for a partition"
	case t == nil:
		t = &foundTopic{id: id, epochs: map[int32]int32{}, headers: map[string]string{}}
		f.topics[dir.Topic], f.names[id] = t, dir.Topic
	}
	t.epochs[dir.Partition], t.headers[sum.FirstHeader] = max(sum.LastEpoch, dir.checkpointedEpoch()), dir.Name
	for _, producer := range sum.ProducerIDs {
		if producer < maxPlausibleProducerID {
			f.producerID = max(f.producerID, producer)
		}
	}
	return ""
}

// restoreTopic applies the records for one topic. It describes the change, or returns "" if only the epochs change.
func (f *topicFinder) restoreTopic(name string, internal []settings.InternalTopic) (change string) {
	found, partitions, highestEpoch := f.topics[name], int32(1), int32(0)
	for n, epoch := range found.epochs {
		partitions, highestEpoch = max(partitions, n+1), max(highestEpoch, epoch)
	}
	var have []*controller.Partition
	if known, ok := f.im.Topic(name); ok && known.ID == found.id {
		have = known.Partitions
	} else {
		if ok { // The topic was deleted and created again in the lost records.
			f.metadata.apply(&metadata.RemoveTopicRecord{TopicID: known.ID})
		}
		f.metadata.apply(&metadata.TopicRecord{Name: name, TopicID: found.id})
		partitions = max(partitions, f.restoreTopicConfigs(name, internal))
	}
	self, dir := []int32{f.Meta.NodeID}, f.Meta.DirectoryID
	if len(f.Set.All) > 1 {
		dir = kafkaid.ID{} // The broker tells the controller where it finds the replica.
	}
	for n := range max(partitions, int32(len(have))) {
		r := &metadata.PartitionRecord{
			PartitionID: n, TopicID: found.id, Replicas: self, ISR: self, Leader: self[0], Directories: []kafkaid.ID{dir},
		}
		if int(n) < len(have) {
			r = f.im.PartitionRecord(found.id, have[n])
		} else if _, ok := found.epochs[n]; !ok { // Only the other partitions show the gaps of earlier repairs and restores.
			r.LeaderEpoch = highestEpoch
		}
		r.LeaderEpoch, r.PartitionEpoch = max(r.LeaderEpoch, found.epochs[n])+epochGap, r.PartitionEpoch+epochGap
		r.CleanEpochs, r.Lossless = 0, false // The lost records may have had an unclean election.
		f.metadata.apply(r)
	}
	switch {
	case int(partitions) <= len(have):
		return ""
	case len(have) > 0:
		return fmt.Sprintf("%d partitions instead of %d", partitions, len(have))
	}
	return fmt.Sprintf("%d partitions, %d of them with a directory", partitions, len(found.epochs))
}

// restoreTopicConfigs applies the settings of a restored topic. For an internal topic, it uses the
// known settings and returns the configured partition count. For any other topic, it disables
// retention, so that no records are deleted by mistake, and returns 0.
func (f *topicFinder) restoreTopicConfigs(name string, internal []settings.InternalTopic) (partitions int32) {
	set := func(key, value string) { f.metadata.setTopicConfig(name, key, &value) }
	for _, t := range internal {
		if t.Topic == name {
			for _, c := range t.Configs {
				set(c.Name, *c.Value)
			}
			return t.NumPartitions
		}
	}
	if config.IsJournalTopic(name) {
		for _, c := range config.JournalSettings(name, 1) {
			set(c[0], c[1])
		}
		return 1
	}
	if f.im.ResourceConfig(controller.KindTopic, name)[config.CleanupPolicy] == "" { // The broker's default may be to compact.
		set(config.CleanupPolicy, "delete")
	}
	set(config.RetentionMs, "-1")
	set(config.RetentionBytes, "-1")
	return 0
}
