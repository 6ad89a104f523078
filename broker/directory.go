package broker

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/control/quorum"
	"github.com/moldau-broker/moldau/broker/internal/datadir"
	"github.com/moldau-broker/moldau/broker/internal/observe/admin"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// metadataDir is the directory of the metadata log within a data directory.
const metadataDir = datadir.MetadataDir

// A ForeignDirectoryError means that a data directory belongs to another node or cluster.
type ForeignDirectoryError struct {
	Dir          string
	What         string // "cluster id" or "node id"
	There, Asked string
}

func (e *ForeignDirectoryError) Error() string {
	return fmt.Sprintf("data directory %s has the %s %s, this broker is configured with %s: "+
		"configure %[3]s, or give this broker a directory of its own", e.Dir, e.What, e.There, e.Asked)
}

// A NotEmptyError means that a data directory is not formatted but contains unrelated files.
type NotEmptyError struct{ Dir, Found string }

func (e *NotEmptyError) Error() string {
	return fmt.Sprintf("data directory %s was not formatted, and is not empty: it holds %s; "+
		"name an empty directory, or the one that holds the broker's data", e.Dir, e.Found)
}

// A MetaPropertiesError means that a data directory has a metadata log, but no usable file
// meta.properties.
type MetaPropertiesError struct{ Dir, Reason string }

func (e *MetaPropertiesError) Error() string {
	return fmt.Sprintf("%s %s: restore it from a backup, or write these four lines into it: version=1, node.id=ID of this node, "+
		"cluster.id=ID of the cluster, directory.id=ID that is votedDirectoryId in %s",
		filepath.Join(e.Dir, "meta.properties"), e.Reason, filepath.Join(e.Dir, metadataDir, "quorum-state"))
}

// openDataDirectory opens the data directory. All checks come first, so that the directory stays
// untouched if the node cannot start.
func (r *runningNode) openDataDirectory(ctx context.Context, f storageFormatConfig) error {
	if err := r.checkPortsFree(); err != nil {
		return err
	}
	r.setHealthState(admin.Starting, "opening the data directory")
	if err := r.checkDataDirectory(); err != nil {
		return err
	}
	if r.findings.OnlyVoter { // Before the quorum runs, because a leader with the same cluster id could overwrite this log.
		if err := r.checkNoSecondCluster(ctx); err != nil {
			return err
		}
	}
	store, meta, err := openOrFormatDataDirectory(r.cfg, r.settings, f, logstore.Options{
		Dir: r.settings.dir, FS: r.cfg.FS, Logger: r.log,
		Metrics:               logstore.NewMetrics(r.cfg.Metrics),
		MaxFiles:              maxOpenFiles(),
		LoadThreads:           int(r.settings.values.Int("num.recovery.threads.per.data.dir")),
		HighWatermarkInterval: r.settings.values.NonZeroDuration("replica.high.watermark.checkpoint.interval.ms"),
		PointsInterval:        r.settings.values.NonZeroDuration("log.flush.offset.checkpoint.interval.ms"),
		RetentionInterval:     r.settings.values.DurationFromMillis("log.retention.check.interval.ms"),
		FirstRetention:        r.settings.values.DurationFromMillis("log.initial.task.delay.ms"),
		SkippedSince:          r.cfg.Harness.SkippedSince,
	})
	if err != nil {
		return err
	}
	if !r.settings.isSingleNode() {
		store.ForgetBrokerEpochIfLogsChanged()
	}
	r.store, r.meta = store, meta
	return nil
}

// openOrFormatDataDirectory opens the data directory. It formats an empty directory, either for a single-node
// cluster or for the cluster that the settings describe.
func openOrFormatDataDirectory(cfg Config, s *settings, f storageFormatConfig, opts logstore.Options) (*logstore.Store, logstore.MetaProperties, error) {
	if err := checkNoUnrelatedFiles(cfg.FS, s.dir); err != nil {
		return nil, logstore.MetaProperties{}, err
	}
	opts.Accept = func(m logstore.MetaProperties, formatted bool) error {
		if !formatted {
			return nil
		}
		return s.checkDirectoryBelongsToNode(cfg, m)
	}
	store, err := logstore.Open(opts)
	if err != nil {
		return nil, logstore.MetaProperties{}, err
	}
	meta, formatted := store.MetaProperties()
	switch {
	case !formatted:
		meta, err = formatDataDirectory(cfg, s, f, store)
	case meta.DirectoryID == [16]byte{}: // Kafka before 3.7 wrote no directory id, but controllers need it.
		meta.DirectoryID = newRandomUUID()
		err = store.WriteMetaProperties(meta)
	}
	if err != nil {
		return nil, logstore.MetaProperties{}, errors.Join(err, store.CloseWithoutFlush())
	}
	return store, meta, nil
}

// checkDirectoryBelongsToNode checks that a formatted directory belongs to this node.
func (s *settings) checkDirectoryBelongsToNode(cfg Config, meta logstore.MetaProperties) error {
	if meta.NodeID < 0 {
		return &MetaPropertiesError{s.dir, "is damaged, it has no node.id"}
	}
	if cfg.ClusterID != "" && cfg.ClusterID != meta.ClusterID {
		if !cfg.KeepClusterID {
			return &ForeignDirectoryError{s.dir, "cluster id", meta.ClusterID, cfg.ClusterID}
		}
		cfg.Logger.Warn("the data directory keeps its cluster id", slog.String("dir", s.dir),
			slog.String("cluster_id", meta.ClusterID), slog.String("asked", cfg.ClusterID))
	}
	if meta.NodeID != s.nodeID {
		return &ForeignDirectoryError{s.dir, "node id", strconv.Itoa(int(meta.NodeID)), strconv.Itoa(int(s.nodeID))}
	}
	return nil
}

// formatDataDirectory initializes the data directory for a new node. In a single-node cluster, the
// node becomes the only voter. Otherwise f supplies the voters. The file meta.properties is written
// last, so that the directory still counts as unformatted if the node crashes during formatting.
func formatDataDirectory(cfg Config, s *settings, f storageFormatConfig, store *logstore.Store) (logstore.MetaProperties, error) {
	meta := logstore.MetaProperties{ClusterID: cfg.ClusterID, NodeID: s.nodeID, DirectoryID: cmp.Or(f.directory, newRandomUUID())}
	if meta.ClusterID == "" {
		var err error
		if meta.ClusterID, err = s.newClusterID(); err != nil {
			return meta, err
		}
	}
	if err := writeInitialMetadataSnapshot(cfg, s, meta, f); err != nil {
		return meta, err
	}
	// `rm -r DIR/*` leaves hidden files, so the offset of an earlier log may still be there.
	if err := quorum.WriteSyncedEnd(cfg.FS, filepath.Join(s.dir, metadataDir), 0); err != nil {
		return meta, err
	}
	if err := store.WriteMetaProperties(meta); err != nil || f.directory == [16]byte{} {
		return meta, err
	}
	if err := cfg.FS.Remove(filepath.Join(s.dir, reservedIDFile)); !errors.Is(err, fs.ErrNotExist) {
		return meta, err
	}
	return meta, nil // No id file exists, because the directory id came from Format.
}

// writeInitialMetadataSnapshot writes the initial snapshot of a new node's metadata log. f.voters is nil if
// the node learns the voters from its settings or from the leader.
func writeInitialMetadataSnapshot(cfg Config, s *settings, meta logstore.MetaProperties, f storageFormatConfig) error {
	voters := f.voters
	if s.isSingleNode() {
		voters = &metadata.VotersRecord{Voters: []metadata.VoterNode{{ID: meta.NodeID, DirectoryID: meta.DirectoryID, MaxKRaftVersion: 1}}}
	}
	features, err := controller.BootstrapRecordsForFeatures(cfg.InitialFeatureLevels)
	if err != nil {
		return err
	}
	if level, ok := cfg.InitialFeatureLevels[metadata.FeatureMetadataVersion]; ok && len(f.users) > 0 && !metadata.VersionLevel(level).SupportsSCRAM() {
		return fmt.Errorf("SCRAM users need metadata.version %v or later", metadata.Level35IV2)
	}
	var records [][]byte
	for _, r := range features {
		records = append(records, metadata.EncodeRecord(r, 0))
	}
	for _, r := range f.users {
		records = append(records, metadata.EncodeRecord(r, 0))
	}
	return quorum.WriteBootstrapSnapshot(cfg.FS, filepath.Join(s.dir, metadataDir), voters, records, time.Now().UnixMilli())
}

// newRandomUUID returns a random id. As in Kafka, its base64 form never starts with a dash, because
// command-line tools would mistake it for a flag.
func newRandomUUID() [16]byte {
	for {
		var id [16]byte
		rand.Read(id[:])
		id[6] = id[6]&0x0f | 0x40
		id[8] = id[8]&0x3f | 0x80
		if !strings.HasPrefix(base64.RawURLEncoding.EncodeToString(id[:]), "-") {
			return id
		}
	}
}

// checkNoUnrelatedFiles returns an error if dir has no meta.properties file but contains a metadata
// log or unrelated files. Such a directory must not be formatted.
func checkNoUnrelatedFiles(fsys vfs.FS, dir string) error {
	files, err := fsys.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("data directory %s cannot be read: %w", dir, err)
	}
	other, log := "", false
	for _, f := range files {
		switch name := f.Name(); {
		case name == "meta.properties":
			return nil
		case strings.HasPrefix(name, "."), name == "lost+found", strings.HasSuffix(name, ".tmp"):
		case name == metadataDir:
			// Look for log segments. A metadata directory without segments is accepted, because an
			// interrupted formatting leaves only a snapshot there.
			inside, err := fsys.ReadDir(filepath.Join(dir, name))
			if err != nil {
				return err
			}
			for _, g := range inside {
				log = log || strings.HasSuffix(g.Name(), ".log")
			}
		default:
			other = name
		}
	}
	switch {
	case log:
		return &MetaPropertiesError{dir, "is missing"}
	case other != "":
		return &NotEmptyError{dir, other}
	}
	return nil
}

// checkMetadataLogDir refuses a metadata log outside the data directory. The node would not find that
// log, and with it the ACLs and users.
func (s *settings) checkMetadataLogDir() error {
	dir := s.values("metadata.log.dir")
	if dir == "" || filepath.Clean(dir) == filepath.Clean(s.dir) {
		return nil
	}
	return &SettingError{"metadata.log.dir", dir, "this release keeps the metadata log in the data directory " + s.dir +
		"; take the line out for a new node, and keep Apache Kafka on a node that has its metadata log there"}
}
