package datadir

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/netip"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/moldau-broker/moldau/broker/internal/control/quorum"
	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/broker/internal/observe/audit"
	"github.com/moldau-broker/moldau/broker/internal/settings"
	"github.com/moldau-broker/moldau/internal/lineage"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// Options says where a node's data directories are, and whose they must be.
type Options struct {
	Settings *settings.Settings
	FS       vfs.FS
	Logger   *slog.Logger
	// ClusterID, if not empty, is the id that the directory must have or gets. With KeepClusterID, another
	// id causes only a warning. A cluster that was restored from that one fits, too.
	ClusterID     string
	KeepClusterID bool
	Features      map[string]int16 // The feature levels of a new cluster that differ from the defaults.
	Fatal         func(error)      // See logdir.Options.
	MustStay      func() bool      // See logdir.Options.
	// Resolve is for settings.ParseResolving. It may be nil.
	Resolve func(name string) []netip.Addr
}

// WithSettings returns the options with parsed settings (see settings.Parse), and with defaults for FS and Logger.
func (o Options) WithSettings(values map[string]string, dir, listen string) (_ Options, err error) {
	if o.FS == nil {
		o.FS = vfs.OS
	}
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	o.Settings, err = settings.ParseResolving(values, dir, listen, o.Resolve)
	return o, err
}

// Dir is the data directories of a node. Path, Meta and Store are those of the directory of the metadata log,
// which also gives the node its identity. Only one goroutine at a time may call the methods.
type Dir struct {
	Options

	Set      *logdir.Set // Has their stores after Open.
	Path     string
	Findings Findings                // Set by Check.
	Meta     logstore.MetaProperties // Set by Open, and by Check if the directory is formatted.
	Store    *logstore.Store         // Set by Open.
	Survey   *Survey                 // Set by Preview, and by Check if Apache Kafka ran here last. Open drops it.

	preview bool
	scan    quorum.LogScan // Set by Check.
}

// New returns a Dir. It touches no file.
func New(o Options) *Dir {
	dirs := o.Settings.Log.Dirs
	dirs.FS, dirs.Logger, dirs.Fatal, dirs.MustStay = o.FS, o.Logger, o.Fatal, o.MustStay
	if !o.Settings.Roles.Broker {
		dirs.Paths = []string{dirs.MetadataPath} // A controller has no replicas.
	}
	set := logdir.New(dirs)
	o.FS = set.FS
	return &Dir{Options: o, Set: set, Path: o.Settings.Dir}
}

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
		filepath.Join(e.Dir, "meta.properties"), e.Reason, filepath.Join(e.Dir, MetadataDir, "quorum-state"))
}

// NeedsFormat reports whether Open would format the directory. It returns an error if the directory
// has no meta.properties, but must not be formatted.
func (d *Dir) NeedsFormat() (bool, error) {
	if _, err := d.FS.Stat(filepath.Join(d.Path, "meta.properties")); !errors.Is(err, fs.ErrNotExist) {
		return false, nil // Open reports any other error.
	}
	err := d.checkNoUnrelatedFiles(d.Path)
	if err == nil {
		err = d.checkAllEmpty()
	}
	return err == nil, err
}

// Open locks the directories. If all are empty, it formats them with f. The caller has called Check before, because
// opening a corrupt log may shorten it.
func (d *Dir) Open(f Founding, metrics prometheus.Registerer, clock logstore.Clock, skippedSince func(time.Time) time.Duration) error {
	if _, err := d.NeedsFormat(); err != nil {
		return err
	}
	if d.Survey != nil { // Before the store removes the mark of the clean shutdown, by which a start recognizes Apache Kafka.
		if err := d.Survey.takeOverTiered(); err != nil {
			return err
		}
	}
	d.Survey = nil
	opts := d.Settings.Log.Store
	opts.Dir, opts.Clock = d.Path, clock
	opts.FS, opts.Logger, opts.Metrics, opts.SkippedSince = d.FS, d.Logger, logstore.NewMetrics(metrics), skippedSince
	// The store asks before it changes a file, so the directory of another node stays as it is.
	opts.Accept = func(m logstore.MetaProperties, formatted bool) error {
		if !formatted {
			return nil
		}
		if err := d.checkOwner(m, d.Logger); err != nil {
			return err
		}
		return quorum.KeepSignOfCorruption(d.FS, d.metadataPath(), d.scan) // The mark of a clean stop may be the only one.
	}
	store, err := logstore.Open(opts)
	if corrupt, ok := errors.AsType[*logstore.CorruptFileError](err); ok && filepath.Base(corrupt.Path) == "meta.properties" {
		return &MetaPropertiesError{d.Path, "is damaged (" + corrupt.Reason + ")"}
	} else if err != nil {
		return err
	}
	meta, formatted := store.MetaProperties()
	switch {
	case !formatted:
		meta, err = d.format(f, store)
	case meta.DirectoryID == (kafkaid.ID{}): // Kafka before 3.7 wrote no directory id, but controllers need it.
		meta.DirectoryID = NewID()
		err = store.WriteMetaProperties(meta)
	}
	if err != nil {
		return errors.Join(err, store.CloseWithoutFlush())
	}
	d.Store, d.Meta = store, meta
	d.Set.Metadata.Attach(store)
	if err := d.openOthers(opts, !formatted); err != nil {
		_ = d.Close(-1) // The first error says more.
		return err
	}
	if !d.Settings.IsSingleNode() {
		for _, o := range d.Set.Online() {
			o.GiveUpAfterTimeout(o.Store.ForgetBrokerEpochIfLogsChanged)
		}
	}
	return nil
}

// Close closes directories whose partitions were not loaded; otherwise replica.Manager closes the stores.
// The parameter brokerEpoch is that of the node's registration, or -1.
func (d *Dir) Close(brokerEpoch int64) error {
	// The logs are unchanged. If the previous shutdown was clean, record this one as clean too. The
	// controller then knows that no records were lost (KIP-966).
	allClean := d.Set.CleanEpoch() >= 0
	return d.Set.Close(func(o *logdir.Dir) int64 {
		epoch, _ := o.Store.WasCleanShutdown()
		if allClean {
			epoch = max(epoch, brokerEpoch)
		}
		return epoch
	})
}

// checkOwner checks that a formatted directory belongs to this node.
func (d *Dir) checkOwner(meta logstore.MetaProperties, log *slog.Logger) error {
	if meta.NodeID < 0 {
		return &MetaPropertiesError{d.Path, "is damaged, it has no node.id"}
	}
	if d.ClusterID != "" && d.ClusterID != meta.ClusterID && !lineage.Succeeds(meta.ClusterID, d.ClusterID) {
		if !d.KeepClusterID {
			return &ForeignDirectoryError{d.Path, "cluster id", meta.ClusterID, d.ClusterID}
		}
		log.Warn("the data directory keeps its cluster id", slog.String("dir", d.Path),
			slog.String("cluster_id", meta.ClusterID), slog.String("asked", d.ClusterID))
	}
	if meta.NodeID != d.Settings.NodeID {
		return &ForeignDirectoryError{d.Path, "node id", strconv.Itoa(int(meta.NodeID)), strconv.Itoa(int(d.Settings.NodeID))}
	}
	return nil
}

// UnfinishedRestore is the name of a file in the directory of the metadata log while package restore fills it.
const UnfinishedRestore = "moldau-restore-is-unfinished"

// checkNoUnrelatedFiles returns an error if dir has no meta.properties file but contains a metadata
// log or unrelated files. Such a directory must not be formatted.
func (d *Dir) checkNoUnrelatedFiles(dir string) error {
	files, err := d.FS.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("data directory %s cannot be read: %w", dir, err)
	}
	other, log, restoring := "", false, false
	for _, f := range files {
		switch name := f.Name(); {
		case name == "meta.properties":
			return nil
		case name == UnfinishedRestore:
			restoring = true
		case strings.HasPrefix(name, "."), name == "lost+found", name == logstore.JournalFile, strings.HasPrefix(name, audit.FilePrefix), strings.HasSuffix(name, ".tmp"):
		case d.leadsToOwnDir(filepath.Join(dir, name)):
		case name == MetadataDir:
			// Look for log segments. A metadata directory without segments is accepted, because an
			// interrupted formatting leaves only a snapshot there.
			inside, err := d.FS.ReadDir(filepath.Join(dir, name))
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
	case restoring:
		return fmt.Errorf("data directory %s has an unfinished restore; run the same moldau restore again, or empty the data directories", dir)
	case log:
		return &MetaPropertiesError{dir, "is missing"}
	case other != "":
		return &NotEmptyError{dir, other}
	}
	return nil
}

// leadsToOwnDir reports whether path is a directory of the settings, or has one below it.
func (d *Dir) leadsToOwnDir(path string) bool {
	return slices.ContainsFunc(append([]string{d.Path}, d.Settings.LogDirs...), func(own string) bool {
		return own == path || strings.HasPrefix(own, path+string(filepath.Separator))
	})
}
