package datadir

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/broker/internal/control/quorum"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/lineage"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// Repair replaces the corrupt metadata log of the only voter by its readable records, plus the topics
// that only the directories of partitions still show. It describes the result to out, for a person.
// It changes nothing if the log is intact, or if apply is false.
func (d *Dir) Repair(apply bool, out io.Writer) (err error) {
	reader, err := logstore.OpenDirReader(d.FS, d.Path)
	if _, running := errors.AsType[*logstore.DirLockedError](err); running {
		return fmt.Errorf("a node runs on the data directory %s; stop it before the repair", d.Path)
	}
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, reader.Close()) }()
	if d.Meta, err = reader.MetaProperties(); err != nil {
		return fmt.Errorf("%s is not a usable data directory: %w", d.Path, err)
	}
	if d.Meta.NodeID < 0 {
		return &MetaPropertiesError{d.Path, "is damaged, it has no node.id"}
	}
	content, err := d.inspect(reader)
	defer content.close()
	if err != nil {
		return err
	}
	return content.repair(apply, out)
}

func (d *directory) repair(apply bool, out io.Writer) error {
	if err := cmp.Or(d.checkRepairable(), d.checkVotersKnown()); err != nil {
		return err
	}
	reason := d.findCorruption(true)
	if reason == "" {
		fmt.Fprintf(out, "The metadata log %s is intact. There is nothing to repair.\n", d.metadataPath())
		return nil
	}
	lost := d.log.Lost
	if len(lost) == 0 && d.log.Corruption == "" {
		lost = []string{fmt.Sprintf("any records from offset %d on", d.log.End)}
	}
	fmt.Fprintf(out, "The metadata log %s is damaged: %s.\n\n", d.metadataPath(), reason)
	d.describeSalvage(out, lost)
	d.restoreClusterSettings(d.Settings.Values(config.MinInsyncReplicas))
	if len(lost) > 0 {
		d.metadata.restoreGeneration(d.Meta.ClusterID)
		d.restoreTopics(d.Settings.InternalTopics(), out)
	}
	if !apply {
		fmt.Fprintln(out, "Nothing was changed. To repair the log, run this command again with --apply.")
		return nil
	}
	kept, err := quorum.ReplaceLog(d.FS, d.metadataPath(), d.log, d.votersAfterRepair(), d.encodeRecords())
	if err != nil {
		return fmt.Errorf("the repair of %s was not finished: %w; correct the cause and run this command again", d.metadataPath(), err)
	}
	fmt.Fprintln(out, "The metadata log was repaired. The node can start.")
	if kept != "" {
		fmt.Fprintf(out, "The old files are in %s.\n", kept)
	}
	return nil
}

func (d *directory) checkRepairable() error {
	if !d.isOnlyVoter() {
		return errors.New("this node is not the only voter of its cluster, so it needs no repair: start it, and it copies the metadata log from the other controllers")
	}
	if err := d.offlineErrors(); err != nil {
		return fmt.Errorf("the repair needs the partitions of all directories: %w", err)
	}
	if err := d.checkSupported(); err != nil {
		return err
	}
	if d.log.Corruption != "" || d.log.End == 0 { // The settings that show tiered storage may be lost.
		if slices.ContainsFunc(d.partitions, func(p foundDir) bool { return p.Topic == "__remote_log_metadata" }) {
			return fmt.Errorf("data directory %s has __remote_log_metadata, so its cluster uses Apache Kafka's tiered storage, which Moldau cannot read; "+
				"if no topic is tiered, move the directories of __remote_log_metadata away", d.Path)
		}
	}
	return nil
}

// describeSalvage says what the readable records hold, and what the loss of the others means.
func (d *directory) describeSalvage(out io.Writer, lost []string) {
	im := d.metadata.image()
	users := make(map[string]bool)
	for c := range im.SCRAMCredentials() {
		users[c.Name] = true
	}
	fmt.Fprintf(out, "Readable: %d topics, %d ACLs, %d users, %d quotas, and the settings of %d topics, brokers or groups.\n",
		im.TopicCount(), count(im.ACLs()), len(users), count(im.Quotas()), count(im.ConfigResources()))
	if len(lost) == 0 {
		fmt.Fprint(out, "No record is lost.\n\n")
		return
	}
	if d.metadata.skipped > 0 {
		lost = append(slices.Clone(lost), fmt.Sprintf("%d later records that depend on these", d.metadata.skipped))
	}
	fmt.Fprintf(out, "LOST: %s.\n", strings.Join(lost, "; "))
	fmt.Fprint(out, `All changes in the lost records are undone. ACLs, users, quotas and settings that they added are gone.
ACLs, users and passwords that they removed are valid again. A topic may get an older, shorter retention.
Keep clients away until you have checked ACLs, users and settings.

`)
	for b := range im.Brokers() {
		if b.ID != d.Meta.NodeID {
			fmt.Fprintf(out, "Broker %d has a copy of the metadata log. It is better to stop that broker and copy its %s here:\n"+
				"this repair sees only the partitions of this node, and other brokers set the partitions of lost topics aside.\n\n", b.ID, MetadataDir)
			return
		}
	}
}

func count[T any](items iter.Seq[T]) (n int) {
	for range items {
		n++
	}
	return n
}

// restoreClusterSettings restores what the first controller of a cluster writes, if that is lost.
func (d *directory) restoreClusterSettings(minInsyncReplicas string) {
	if d.metadata.builder.IsEmpty() {
		// The users of the bootstrap snapshot stay out, because they may have been deleted since.
		formatted, _ := quorum.ReadBootstrapRecords(d.FS, d.metadataPath()) // The defaults replace a corrupt file.
		for _, records := range [][]metadata.Record{formatted, controller.BootstrapRecords(metadata.NewestLevel)} {
			if !d.metadata.builder.IsEmpty() {
				break
			}
			for _, r := range records {
				if _, ok := r.(*metadata.FeatureLevelRecord); ok {
					d.metadata.apply(r)
				}
			}
		}
	}
	if im := d.metadata.image(); im.IsELREnabled() && im.ResourceConfig(controller.KindBroker, "")[config.MinInsyncReplicas] == "" {
		d.metadata.apply(&metadata.ConfigRecord{ResourceType: int8(controller.KindBroker), Name: config.MinInsyncReplicas, Value: &minInsyncReplicas})
	}
}

// restoreGeneration takes from the cluster id what a restore has stored. Without it, the cluster would take itself for the
// replaced one, and a drill would write to the store of production.
func (m *salvagedMetadata) restoreGeneration(clusterID string) {
	if origin := lineage.Of(clusterID); origin.Generation > 0 || origin.Drill {
		restored := controller.Restored{Generation: origin.Generation, ReadOnly: origin.Drill, ClusterID: clusterID}
		for _, r := range restored.Records() {
			m.apply(r)
		}
	}
}

// votersAfterRepair returns the voter set of the repaired log, or nil if the settings have the voters.
func (d *directory) votersAfterRepair() *metadata.VotersRecord {
	if len(d.Settings.Quorum.Voters) > 0 && len(d.log.StaticVoters) > 0 {
		return d.log.Voters
	}
	self := metadata.VoterNode{ID: d.Meta.NodeID, DirectoryID: d.Meta.DirectoryID, MaxKRaftVersion: 1}
	return cmp.Or(d.log.Voters, &metadata.VotersRecord{Voters: []metadata.VoterNode{self}})
}

// encodeRecords returns the records of the repaired log.
func (d *directory) encodeRecords() iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for r := range controller.SnapshotRecords(d.metadata.image()) {
			if !yield(r.Value) {
				return
			}
		}
	}
}
