package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/lineage"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// This file checks and opens the directories of log.dirs that do not have the metadata log. One that cannot be
// used goes offline. Only a mistake in the settings stops the start.

// others returns the directories that do not have the metadata log.
func (d *Dir) others() []*logdir.Dir { return d.Set.All[1:] }

// notFormatted describes a directory without meta.properties beside formatted ones. The mount point of a
// missing disk looks the same as a new disk, so only an operator can decide to format it.
func notFormatted(path, clusterID string) error {
	return fmt.Errorf("%s is not formatted, but another directory of this node is. If its disk is not mounted, mount it. If the disk is new, run: "+
		"moldau tool kafka-storage format --ignore-formatted --cluster-id %s --config FILE", path, clusterID)
}

// checkAllEmpty returns an error if a node whose metadata directory is empty must not format by itself.
func (d *Dir) checkAllEmpty() (err error) {
	for _, o := range d.others() {
		o.GiveUpAfterTimeout(func() {
			var meta logstore.MetaProperties
			if meta, err = d.readMeta(o.Path); err == nil {
				err = notFormatted(d.Path, meta.ClusterID)
				if meta.OfZooKeeper {
					err = ranWithZooKeeper(o.Path)
				}
			} else if errors.Is(err, fs.ErrNotExist) {
				err = d.checkNoUnrelatedFiles(o.Path)
			}
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (d *Dir) readMeta(path string) (logstore.MetaProperties, error) {
	r, err := logstore.OpenDirReader(d.FS, path)
	if err != nil {
		return logstore.MetaProperties{}, err
	}
	defer func() { _ = r.Close() }() // It was only read.
	return r.MetaProperties()
}

// foundDir is the directory of a partition, with the reader of its log directory.
type foundDir struct {
	logstore.FoundDir

	reader *logstore.DirReader
}

func (f foundDir) topicID() kafkaid.ID                  { return f.reader.TopicID(f.FoundDir) }
func (f foundDir) checkpointedEpoch() int32             { return f.reader.CheckpointedEpoch(f.FoundDir) }
func (f foundDir) summarize() logstore.PartitionSummary { return f.reader.Summarize(f.FoundDir) }

// readLogDirs lists the partitions of all of log.dirs, and takes the directories offline that it cannot read.
func (d *directory) readLogDirs() error {
	for _, o := range d.Set.Dirs {
		var err error
		o.GiveUpAfterTimeout(func() { err = d.readLogDir(o) })
		if err != nil && (o == d.Set.Metadata || isMistake(err)) {
			return err
		}
		if err != nil {
			o.Fail(err)
		}
	}
	return d.checkAnyOnline()
}

func (d *directory) readLogDir(o *logdir.Dir) (err error) {
	reader, meta := d.reader, d.Meta
	if o != d.Set.Metadata {
		if reader, err = logstore.OpenDirReader(d.FS, o.Path); err != nil {
			return err
		}
		d.readers = append(d.readers, reader)
		if meta, err = reader.MetaProperties(); errors.Is(err, fs.ErrNotExist) {
			return notFormatted(o.Path, d.Meta.ClusterID)
		}
		if err == nil {
			err = d.checkSibling(o.Path, meta, reader)
		}
		if err != nil {
			return err
		}
	}
	found, err := reader.ListPartitionDirs()
	if err != nil {
		return err
	}
	d.ids[meta.DirectoryID] = o.Path
	for _, p := range found {
		if p.Future {
			d.futures = append(d.futures, foundDir{p, reader})
		} else {
			d.partitions = append(d.partitions, foundDir{p, reader})
		}
	}
	return nil
}

// A MisplacedError means that the settings name a directory that cannot be one of this node's log.dirs.
type MisplacedError struct{ Dir, Reason string }

func (e *MisplacedError) Error() string { return fmt.Sprintf("data directory %s %s", e.Dir, e.Reason) }

// isMistake reports whether err says that the settings are wrong, and not the disk.
func isMistake(err error) bool {
	_, foreign := errors.AsType[*ForeignDirectoryError](err)
	_, misplaced := errors.AsType[*MisplacedError](err)
	_, locked := errors.AsType[*logstore.DirLockedError](err)
	_, tooNew := errors.AsType[*logstore.FormatTooNewError](err)
	_, zooKeeper := errors.AsType[*ZooKeeperError](err)
	_, mixed := errors.AsType[*lineage.MixError](err)
	return mixed || foreign || misplaced || locked || tooNew || zooKeeper
}

// checkSibling checks that a formatted directory belongs to the same node as that of the metadata log.
func (d *directory) checkSibling(path string, meta logstore.MetaProperties, reader *logstore.DirReader) error {
	if meta.OfZooKeeper && d.log.Highest == 0 {
		return ranWithZooKeeper(path)
	}
	if err := checkSameNode(path, meta, d.Meta); err != nil {
		return err
	}
	twin, taken := d.ids[meta.DirectoryID]
	if meta.DirectoryID == d.Meta.DirectoryID {
		twin, taken = d.Path, true
	}
	switch {
	case taken && meta.DirectoryID != (kafkaid.ID{}):
		return &MisplacedError{path, "has the same directory.id as " + twin + "; if it is a copy, take one of the two out of the settings"}
	case reader.Has(filepath.Join(MetadataDir, "quorum-state")):
		return &MisplacedError{path, "has a metadata log, but the settings expect that in " + d.Path +
			"; set metadata.log.dir to the directory of the one that this node has used last, and move any other away"}
	}
	return nil
}

func checkSameNode(path string, meta, want logstore.MetaProperties) error {
	switch {
	case meta.NodeID < 0:
		return fmt.Errorf("%s is damaged, it has no node.id", filepath.Join(path, "meta.properties"))
	case meta.ClusterID != want.ClusterID && lineage.AreRelated(meta.ClusterID, want.ClusterID):
		return &lineage.MixError{
			A: lineage.Member{Name: "data directory " + path, ClusterID: meta.ClusterID},
			B: lineage.Member{Name: "the metadata log of this node", ClusterID: want.ClusterID},
		}
	case meta.ClusterID != want.ClusterID:
		return &ForeignDirectoryError{path, "cluster id", meta.ClusterID, want.ClusterID}
	case meta.NodeID != want.NodeID:
		return &ForeignDirectoryError{path, "node id", strconv.Itoa(int(meta.NodeID)), strconv.Itoa(int(want.NodeID))}
	}
	return nil
}

// checkAnyOnline returns an error if the node cannot go on without the directories that are offline.
func (d *Dir) checkAnyOnline() error {
	if err := d.Set.Metadata.Err(); err != nil || len(d.Set.Online()) > 0 {
		return err
	}
	return d.offlineErrors()
}

func (d *Dir) offlineErrors() error {
	var errs []error
	for _, o := range d.Set.Dirs {
		errs = append(errs, o.Err())
	}
	return errors.Join(errs...)
}

// checkNoDirLeftOut returns an error if log.dirs has become shorter, and the only replica of a partition is
// not in the remaining directories. The node would otherwise serve that partition as empty.
func (d *directory) checkNoDirLeftOut(im *controller.Image) error {
	b, ok := im.Broker(d.Meta.NodeID)
	if !ok || !d.Settings.Roles.Broker || len(b.Dirs) <= len(d.Set.Dirs) {
		return nil
	}
	present := map[logstore.PartitionDir]bool{}
	for _, p := range slices.Concat(d.partitions, d.futures) {
		present[p.PartitionDir] = true
	}
	for t := range im.Topics() {
		for _, p := range t.Partitions {
			if !slices.Equal(p.Replicas, []int32{b.ID}) || present[logstore.PartitionDir{Topic: t.Name, Partition: p.ID}] {
				continue
			}
			if _, listed := d.ids[p.Directories[0]]; !listed && len(d.Set.Online()) == len(d.Set.Dirs) {
				return fmt.Errorf("this node ran with %d log.dirs, and %s lacks the partition %s-%d, which has no other replica. Put its directory back into "+
					"log.dirs, or move the directories of its partitions here. If that disk is lost, start once with it in log.dirs, and then take it out",
					len(b.Dirs), strings.Join(d.Settings.LogDirs, ","), t.Name, p.ID)
			}
		}
	}
	return nil
}

// openOthers opens the directories that do not have the metadata log. If the node is new, it formats them.
func (d *Dir) openOthers(opts logstore.Options, isNew bool) error {
	errs := make([]error, len(d.others()))
	d.Set.Each(d.others(), func(i int, o *logdir.Dir) {
		if o.Err() != nil {
			return
		}
		var err error
		o.GiveUpAfterTimeout(func() { err = d.openOther(o, opts, isNew) })
		if isMistake(err) {
			errs[i] = err
		} else if err != nil {
			o.Fail(err)
		}
	})
	return errors.Join(append(errs, d.checkAnyOnline())...)
}

func (d *Dir) openOther(o *logdir.Dir, opts logstore.Options, isNew bool) error {
	opts.Dir, opts.Sibling = o.Path, d.Store
	opts.Accept = func(m logstore.MetaProperties, formatted bool) error {
		switch {
		case formatted:
			return checkSameNode(o.Path, m, d.Meta)
		case isNew:
			return nil
		}
		return notFormatted(o.Path, d.Meta.ClusterID)
	}
	store, err := logstore.Open(opts)
	if err != nil {
		return err
	}
	if meta, _ := store.MetaProperties(); meta.DirectoryID == (kafkaid.ID{}) {
		if err := store.WriteMetaProperties(logstore.MetaProperties{ClusterID: d.Meta.ClusterID, NodeID: d.Meta.NodeID, DirectoryID: NewID()}); err != nil {
			return errors.Join(err, store.CloseWithoutFlush())
		}
	}
	o.Attach(store)
	return nil
}
