package datadir

import (
	"fmt"
	"path/filepath"
	"slices"

	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// CorruptLogError means that the metadata log of the only voter has lost records.
type CorruptLogError struct {
	Dir, Reason string

	several bool // The node has several directories, and --data-dir would replace them by one.
}

func (d *Dir) corruptLogError(reason string) error {
	return &CorruptLogError{d.Path, reason, len(d.Set.All) > 1}
}

func (e *CorruptLogError) Error() string {
	command := "`moldau repair-metadata --data-dir " + e.Dir + "` (add the node's --config)"
	if e.several {
		command = "`moldau repair-metadata --config FILE`"
	}
	return fmt.Sprintf("metadata log %s is damaged: %s. The node does not start, because it might serve without some topics, ACLs or users. "+
		"Restore the whole data directory from a backup, or see what can be saved with %s. See %s",
		filepath.Join(e.Dir, MetadataDir), e.Reason, command, runbook.MetadataCorrupt.URL())
}

// findLogCorruption says why the metadata log has lost records. It returns "" if there is no sign of that.
func (d *directory) findLogCorruption() string {
	switch l := d.log; {
	case l.End == 0 && l.Highest > 0 && !d.reader.Has(MetadataDir):
		return "its directory is missing"
	case l.Corruption != "":
		return l.Corruption
	case l.End > 0:
		return ""
	case l.SyncedEnd == 0 && len(d.Set.All) == 1:
		return "" // Just formatted. With several directories, the others show whether the node has run before.
	case len(d.partitions) > 0:
		return "it has no records, but there are partitions such as " + d.partitions[0].Name +
			" (it is elsewhere if the node ran with ZooKeeper, another metadata.log.dir or other log.dirs)"
	case slices.ContainsFunc(d.readers, (*logstore.DirReader).HasServed):
		return "it has no records, but another directory shows that the node has run"
	}
	return ""
}

// checkVotersKnown returns an error if an intact log leaves its voters to a setting that is missing. That is no corruption,
// and a repair would only do harm.
func (d *directory) checkVotersKnown() error {
	if d.log.End == 0 || d.log.Voters != nil || len(d.Settings.Quorum.Voters) > 0 || d.findLogCorruption() != "" {
		return nil
	}
	return fmt.Errorf("the data in %s was written with controller.quorum.voters, and this setting is missing now. "+
		"Start the node with its earlier settings file, or set controller.quorum.voters=%d@HOST:PORT with the address of its controller listener", d.Path, d.Meta.NodeID)
}

// findCorruption is findLogCorruption for the only voter. Such a node commits a change before its partitions
// see it, so partitions that are newer than the log show corruption, too. If thorough is false, it reads
// batches only to confirm a suspicion.
func (d *directory) findCorruption(thorough bool) string {
	l := d.log
	formattedByKafka := d.reader.Has("bootstrap.checkpoint")
	switch reason := d.findLogCorruption(); {
	case reason != "":
		return reason
	case l.End == 0 && l.SyncedEnd < 0 && l.Epoch > 0:
		return "it has no records, but quorum-state shows that the node has run"
	case l.End == 0 && !l.HasSnapshot && !formattedByKafka:
		return "it has neither records nor a snapshot"
	}
	im := d.metadata.image()
	for _, p := range d.partitions {
		if reason := d.findNewerPartition(im, p, thorough); reason != "" {
			return "it is older than the partitions beside it: " + reason
		}
	}
	return ""
}

// findNewerPartition says why a partition's directory is newer than the metadata, or returns "".
func (d *directory) findNewerPartition(im *controller.Image, dir foundDir, thorough bool) string {
	// If the log ends where this node left it, a directory of an unknown topic was copied here from elsewhere.
	if d.log.SyncedEnd < 0 {
		id := dir.topicID()
		if _, known := im.TopicByID(id); !known && id != (kafkaid.ID{}) && !d.metadata.deleted[id] && !d.belongsToTopic(im, dir) {
			return "it does not have the topic of " + dir.Name + " (if that is a copy, move it out of the data directory)"
		}
	}
	p, ok := im.Partition(dir.Topic, dir.Partition)
	if !ok {
		return ""
	}
	// No checksum covers the epochs, so a start needs both the epoch file and the batches as evidence.
	epoch := dir.checkpointedEpoch()
	switch {
	case thorough:
		epoch = max(epoch, dir.summarize().LastEpoch)
	case epoch > p.LeaderEpoch:
		epoch = dir.summarize().LastEpoch
	}
	if epoch <= p.LeaderEpoch || !d.belongsToTopic(im, dir) {
		return ""
	}
	return describeNewerEpoch(dir.Name, epoch, p.LeaderEpoch)
}

// belongsToTopic reports whether a start would take the directory for a part of the topic of its name.
func (d *directory) belongsToTopic(im *controller.Image, dir foundDir) bool {
	t, ok := im.Topic(dir.Topic)
	if !ok {
		return false
	}
	id := dir.topicID()
	return id == t.ID || logstore.IsCorruptedTopicID(id, t.ID)
}

// CheckLeaderEpochs returns a *CorruptRangeError if an open log of the only voter has a higher leader epoch
// than the metadata. Check can miss this after a crash, because the epoch file is written late. The node
// must not append with the lower epoch, because recovery would drop those batches as corrupt.
func (d *Dir) CheckLeaderEpochs(im *controller.Image) error {
	for _, l := range d.Set.Logs() {
		if p, ok := im.Partition(l.Topic(), l.Partition()); ok && l.LastEpoch() > p.LeaderEpoch {
			return d.corruptLogError(describeNewerEpoch(filepath.Base(l.Dir()), l.LastEpoch(), p.LeaderEpoch))
		}
	}
	return nil
}

func describeNewerEpoch(partition string, found, known int32) string {
	return fmt.Sprintf("%s has leader epoch %d, the metadata only %d", partition, found, known)
}
