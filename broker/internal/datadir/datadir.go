// Package datadir prepares a node's data directories. It decides whether the node may start on them, formats
// them (format.go), opens them (open.go, logdirs.go), and repairs the metadata log. Package logdir holds them
// while the node runs. Begin with Dir.
//
// Check only reads. It refuses a directory that uses a feature of Apache Kafka which this release
// lacks (unsupported.go). It also refuses a corrupt metadata log if no other voter has a copy
// (corruption.go), because the node would serve without some of its topics, ACLs or users.
//
// Only Repair derives metadata from the directories of partitions. That is a guess, so an operator
// has to ask for it and sees the result first (repair.go, topics.go).
package datadir

import (
	"cmp"
	"errors"
	"log/slog"
	"path/filepath"
	"slices"

	"github.com/moldau-broker/moldau/broker/internal/control/quorum"
	"github.com/moldau-broker/moldau/internal/lineage"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// MetadataDir is the directory of the metadata log within a data directory.
const MetadataDir = "__cluster_metadata-0"

// Findings is what Check has learned about a directory on which the node may start.
type Findings struct {
	// OnlyVoter is true if this node is the only voter of its quorum.
	OnlyVoter bool
	// HasRecords is true if the metadata log has records, or once had some.
	HasRecords bool
	// LostRecords is true if the metadata log is corrupt. The node must copy the log from the other
	// voters before it votes.
	LostRecords bool
}

// Check returns an error if the node must not start on its data directory. It changes no file.
func (d *Dir) Check() (err error) {
	reader, err := logstore.OpenDirReader(d.FS, d.Path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, reader.Close()) }()
	meta, err := reader.MetaProperties()
	if meta.OfZooKeeper && !reader.Has(MetadataDir) {
		return ranWithZooKeeper(d.Path)
	}
	if _, tooNew := errors.AsType[*logstore.FormatTooNewError](err); tooNew {
		return err
	}
	if err != nil {
		return nil // Open formats the directory, or reports the error.
	}
	if err := d.checkOwner(meta, slog.New(slog.DiscardHandler)); err != nil {
		return err // Open would find it too, but only after it has created the lock file.
	}
	d.Meta = meta
	content, err := d.inspect(reader)
	defer content.close()
	if err != nil {
		return err
	}
	im := content.metadata.image()
	// Somebody may have edited meta.properties, or copied the metadata log of a restored node.
	if id := im.Restored().ClusterID; id != "" {
		err := lineage.CheckNoMix(lineage.Member{Name: d.metadataPath(), ClusterID: id}, lineage.Member{Name: "its meta.properties", ClusterID: meta.ClusterID})
		if err != nil {
			return err
		}
	}
	if b, ok := im.Broker(meta.NodeID); ok {
		d.Set.PreviousIDs, d.Set.PreviousEpoch = b.Dirs, b.Epoch
	}
	if d.preview || content.isFromKafka() {
		d.Survey = content.survey()
	}
	d.scan = content.log
	if d.Findings, err = content.check(); err != nil {
		return err
	}
	return quorum.CheckBeforeOpen(d.FS, d.metadataPath(), content.log, d.Settings.KRaft(meta.DirectoryID), len(d.Settings.ControllerListeners) > 0)
}

// StoredVoters returns the newest readable voter set of the metadata log, or none with static voters.
func StoredVoters(o Options) ([]metadata.VoterNode, error) {
	log, err := quorum.ScanLog(o.FS, filepath.Join(o.Settings.Dir, MetadataDir), false, func(batch.Batch, bool) {})
	if err != nil || log.Voters == nil {
		return nil, err
	}
	return log.Voters.Voters, nil
}

func (d *directory) check() (Findings, error) {
	if err := d.checkSupported(); err != nil {
		return Findings{}, err
	}
	if !d.isOnlyVoter() {
		return Findings{HasRecords: d.log.Highest > 0, LostRecords: d.findLogCorruption() != ""}, nil
	}
	if err := d.checkVotersKnown(); err != nil {
		return Findings{}, err
	}
	if reason := d.findCorruption(false); reason != "" {
		return Findings{}, d.corruptLogError(reason)
	}
	return Findings{HasRecords: d.log.Highest > 0, OnlyVoter: true}, nil
}

// directory is the content of the data directories.
type directory struct {
	*Dir

	reader     *logstore.DirReader   // Of the directory of the metadata log.
	readers    []*logstore.DirReader // Of the others.
	ids        map[kafkaid.ID]string // The paths of the readable log.dirs, by their id.
	log        quorum.LogScan
	metadata   *salvagedMetadata
	partitions []foundDir // Without those in futures.
	futures    []foundDir
}

// inspect reads the directories. The caller must close the result, also after an error.
func (d *Dir) inspect(reader *logstore.DirReader) (*directory, error) {
	c := &directory{Dir: d, reader: reader, ids: map[kafkaid.ID]string{}, metadata: newSalvagedMetadata(d.Meta.ClusterID)}
	var err error
	if c.log, err = quorum.ScanLog(d.FS, c.metadataPath(), reader.WasCleanShutdown(), c.metadata.replayBatch); err != nil {
		return c, err
	}
	c.metadata.endOpenTransaction(len(c.log.Lost) > 0)
	err = c.readLogDirs()
	slices.SortFunc(c.partitions, func(a, b foundDir) int {
		return cmp.Or(cmp.Compare(len(a.Name), len(b.Name)), cmp.Compare(a.Name, b.Name))
	})
	return c, err
}

func (d *directory) close() {
	for _, r := range d.readers {
		_ = r.Close() // Open reports a lock that stays.
	}
}

// isOnlyVoter reports whether no other node has a vote. The voters in the log take precedence over the
// settings, as they do in the quorum.
func (d *directory) isOnlyVoter() bool {
	if d.log.CatchingUp && !d.Settings.IsSingleNode() {
		return false // What is left of the log may end where the quorum still had one voter.
	}
	if v := d.log.Voters; v != nil {
		return d.Settings.Roles.Controller && len(v.Voters) == 1 && v.Voters[0].ID == d.Meta.NodeID
	}
	return d.Settings.Roles.Controller && d.Settings.IsSingleNode() && !slices.ContainsFunc(d.log.StaticVoters, func(id int32) bool { return id != d.Meta.NodeID })
}
