package datadir

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/control/quorum"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/lineage"
	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// Founding holds what a node formats its data directory with. Only the initial voters of a dynamic
// quorum (controller.quorum.bootstrap.servers) need the directory id and the voters.
type Founding struct {
	ClusterID   string // Learned from the other nodes. Options.ClusterID takes precedence.
	DirectoryID kafkaid.ID
	Voters      *metadata.VotersRecord // Nil if the node learns the voters from its settings or from the leader.
	Users       []*metadata.UserScramCredentialRecord
}

// ErrFormatted means that all data directories are formatted already.
var ErrFormatted = errors.New("the data directory is formatted already")

// Format formats the directories that are not formatted yet, and leaves them closed.
func (d *Dir) Format(f Founding) error {
	var empty []string
	var foreign error
	for _, path := range slices.Concat([]string{d.Path}, slices.DeleteFunc(slices.Clone(d.Settings.LogDirs), func(p string) bool { return p == d.Path })) {
		meta, err := d.readMeta(path)
		if errors.Is(err, fs.ErrNotExist) {
			empty, err = append(empty, path), d.checkNoUnrelatedFiles(path)
		} else if err == nil {
			if d.Meta.ClusterID == "" {
				d.ClusterID = chooseClusterID(d.ClusterID, meta.ClusterID)
			}
			d.Meta = logstore.MetaProperties{ClusterID: d.ClusterID, NodeID: d.Settings.NodeID}
			foreign = errors.Join(foreign, checkSameNode(path, meta, d.Meta))
		}
		if err != nil {
			return err
		}
	}
	if len(empty) == 0 {
		return ErrFormatted
	}
	if foreign != nil {
		return foreign
	}
	for _, path := range empty {
		store, err := logstore.Open(logstore.Options{Dir: path, FS: d.FS})
		if err != nil {
			return err
		}
		switch _, formatted := store.MetaProperties(); {
		case formatted: // Another process was faster.
			err = ErrFormatted
		case path == d.Path:
			d.Meta, err = d.format(f, store)
		default:
			err = store.WriteMetaProperties(logstore.MetaProperties{ClusterID: d.Meta.ClusterID, NodeID: d.Meta.NodeID, DirectoryID: NewID()})
		}
		if err := errors.Join(err, store.CloseWithoutFlush()); err != nil {
			return err
		}
	}
	return nil
}

// chooseClusterID returns the configured id, unless there is none, or the cluster was restored since.
func chooseClusterID(configured, found string) string {
	if lineage.Succeeds(found, configured) {
		return found
	}
	return cmp.Or(configured, found)
}

// format writes the files of a new node.
func (d *Dir) format(f Founding, store *logstore.Store) (meta logstore.MetaProperties, err error) {
	meta = logstore.MetaProperties{ClusterID: chooseClusterID(d.ClusterID, f.ClusterID), NodeID: d.Settings.NodeID, DirectoryID: cmp.Or(f.DirectoryID, NewID())}
	if meta.ClusterID == "" {
		if meta.ClusterID, err = newClusterID(d.Settings); err != nil {
			return meta, err
		}
	}
	if err := d.writeFirstSnapshot(meta, f); err != nil {
		return meta, err
	}
	// `rm -r DIR/*` leaves hidden files, so the offset of an earlier log may still be there.
	if err := quorum.WriteSyncedEnd(d.FS, d.metadataPath(), 0); err != nil {
		return meta, err
	}
	// Write meta.properties last, so that the directory still counts as unformatted after a crash.
	if err := store.WriteMetaProperties(meta); err != nil || f.DirectoryID == (kafkaid.ID{}) {
		return meta, err
	}
	// The reserved id may go only now, because other nodes may have it in their voter set.
	if err := d.FS.Remove(filepath.Join(d.Path, reservedIDFile)); !errors.Is(err, fs.ErrNotExist) {
		return meta, err
	}
	return meta, nil // No id file exists, because the directory id came from Format.
}

func (d *Dir) metadataPath() string { return filepath.Join(d.Path, MetadataDir) }

// writeFirstSnapshot writes the initial snapshot of a new metadata log. In a single-node cluster, the
// node becomes the only voter.
func (d *Dir) writeFirstSnapshot(meta logstore.MetaProperties, f Founding) error {
	voters := f.Voters
	if d.Settings.IsSingleNode() {
		voters = &metadata.VotersRecord{Voters: []metadata.VoterNode{{ID: meta.NodeID, DirectoryID: meta.DirectoryID, MaxKRaftVersion: 1}}}
	}
	features, err := controller.BootstrapRecordsForFeatures(d.Features)
	if err != nil {
		return err
	}
	if level, ok := d.Features[metadata.FeatureMetadataVersion]; ok && len(f.Users) > 0 && !metadata.VersionLevel(level).SupportsSCRAM() {
		return fmt.Errorf("SCRAM users need metadata.version %v or later", metadata.Level35IV2)
	}
	var records [][]byte
	for _, r := range features {
		records = append(records, metadata.EncodeRecord(r, 0))
	}
	for _, r := range f.Users {
		records = append(records, metadata.EncodeRecord(r, 0))
	}
	return quorum.WriteBootstrapSnapshot(d.FS, d.metadataPath(), voters, records, time.Now().UnixMilli())
}

// ReplaceMetadataLog renames an unusable metadata log, without deleting its files, and prepares a new
// one. The node then fetches the records from the other controllers.
func (d *Dir) ReplaceMetadataLog(log *logstore.Log, lost *quorum.UnrecoverableLogError) error {
	// Nobody has a copy of the only voter's log. That voter gets a new log only if it never had one, as
	// after kafka-storage format of Apache Kafka.
	if d.Findings.OnlyVoter && d.Findings.HasRecords {
		return d.corruptLogError(lost.Reason)
	}
	if err := d.Store.MarkLogAsStray(log); err != nil {
		return err
	}
	kept := log.Dir()
	if d.Findings.HasRecords {
		d.Logger.Error("metadata log lost, copying it from the other controllers",
			slog.String("reason", lost.Reason), slog.String("dir", lost.Dir), slog.String("kept_files", kept), runbook.NodeLostData.Attr())
	}
	if err := d.writeFirstSnapshot(d.Meta, Founding{}); err != nil {
		return err
	}
	// Keep the epoch and the vote, or this node could vote twice in one epoch.
	return quorum.CopyElectionStateFile(d.FS, kept, lost.Dir)
}

// BootstrapRecords returns the metadata records that this node writes if it becomes the first
// active controller of a new cluster. These records were stored when the data directory was
// formatted. If they set no metadata.version, the default feature levels are added.
func (d *Dir) BootstrapRecords() []metadata.Record {
	records, err := quorum.ReadBootstrapRecords(d.FS, d.metadataPath())
	if err != nil {
		d.Logger.Warn("the bootstrap snapshot was not read, so a new cluster will have the default features and lack the users of --add-scram",
			slog.Any("err", err))
	}
	if slices.ContainsFunc(records, func(r metadata.Record) bool {
		f, ok := r.(*metadata.FeatureLevelRecord)
		return ok && f.Name == metadata.FeatureMetadataVersion && f.FeatureLevel > 0
	}) {
		return records
	}
	return append(controller.BootstrapRecords(metadata.NewestLevel), records...)
}
