package logstore

import (
	"errors"
	"io"
	"io/fs"
	"math/bits"
	"os"
	"path/filepath"
	"strings"

	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/internal/journal"
	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/internal/recovery"
	"github.com/moldau-broker/moldau/logstore/internal/sidefiles"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// DirReader reads a data directory without opening a Store, and changes no file.
type DirReader struct {
	fs   vfs.FS
	dir  string
	lock io.Closer // Nil if the directory has no lock file.
}

// OpenDirReader returns a reader that keeps other processes out until it is closed. If a node runs
// on the directory, the error is a *DirLockedError.
func OpenDirReader(fsys vfs.FS, dir string) (*DirReader, error) {
	r := &DirReader{fs: fsys, dir: dir}
	if !r.Has(lockName) {
		return r, nil // No node runs here, and Lock would create the file.
	}
	var err error
	switch r.lock, err = fsys.Lock(filepath.Join(dir, lockName)); {
	case errors.Is(err, vfs.ErrLocked):
		return nil, &DirLockedError{dir, err}
	case err != nil:
		return nil, &DirNotWritableError{dir, err}
	}
	return r, nil
}

// NewUnlockedDirReader returns a reader for a directory that cannot be locked, such as a read-only mount. A node may
// change the files meanwhile.
func NewUnlockedDirReader(fsys vfs.FS, dir string) *DirReader { return &DirReader{fs: fsys, dir: dir} }

// Close releases the directory.
func (r *DirReader) Close() error {
	if r.lock == nil {
		return nil
	}
	return r.lock.Close()
}

// Has reports whether the data directory has an entry with this name.
func (r *DirReader) Has(name string) bool {
	_, err := r.fs.Stat(filepath.Join(r.dir, name))
	return err == nil
}

// WasCleanShutdown reports whether the last shutdown was clean.
func (r *DirReader) WasCleanShutdown() bool { return r.Has(checkpoint.CleanShutdown) }

// HasServed reports whether a broker has registered with this directory (see Store.RecordStart).
// It assumes so if the journal cannot be read.
func (r *DirReader) HasServed() bool {
	exists, condition, _ := journal.Peek(r.fs, r.dir, lastStart.key())
	return exists || condition == journal.Corrupt || r.Has(sidefiles.LastStartFile)
}

// MetaProperties returns the content of meta.properties.
func (r *DirReader) MetaProperties() (MetaProperties, error) {
	m, err := checkpoint.ReadMetaProperties(r.fs, filepath.Join(r.dir, checkpoint.MetaProperties))
	return MetaProperties{m.ClusterID, m.NodeID, m.Directory, err == nil && m.Version == 0}, toFormatTooNewError(err)
}

// PartitionDir identifies the directory of a partition before its log is opened.
type PartitionDir struct {
	Topic     string
	Partition int32
}

// FoundDir is a directory that has the name of a partition.
type FoundDir struct {
	PartitionDir

	Name   string
	Future bool // Kafka was moving the partition here from another of its log.dirs.
}

// ListPartitionDirs lists the partitions in the data directory. It skips the metadata log, its
// copies, and directories with the suffix -delete or -stray.
func (r *DirReader) ListPartitionDirs() ([]FoundDir, error) {
	entries, err := r.fs.ReadDir(r.dir)
	if err != nil {
		return nil, err
	}
	var list []FoundDir
	for _, e := range entries {
		if !isDirOrLinkToDir(r.fs, r.dir, e) || isIgnoredDir(e.Name()) {
			continue
		}
		topic, partition, kind, reason := parseDirName(e.Name())
		if (kind == liveDir || kind == futureDir) && reason == "" && !strings.HasPrefix(topic, metadataTopic) {
			list = append(list, FoundDir{PartitionDir{topic, partition}, e.Name(), kind == futureDir})
		}
	}
	return list, nil
}

// CheckpointedPartitions returns the directory names of the partitions that the checkpoint files
// list. The node has served these partitions, so they are not copies. It ignores a corrupt file.
func (r *DirReader) CheckpointedPartitions() map[string]bool {
	names := make(map[string]bool)
	for _, file := range []string{checkpoint.RecoveryPoints, checkpoint.HighWatermarks} {
		list, _ := checkpoint.ReadOffsets(r.fs, filepath.Join(r.dir, file))
		for _, o := range list {
			names[partitionDirName(o.Topic, o.Partition)] = true
		}
	}
	return names
}

// TopicID returns the id in a partition's partition.metadata, or zero if that file cannot be read.
func (r *DirReader) TopicID(d FoundDir) kafkaid.ID {
	id, err := checkpoint.ReadTopicID(r.fs, filepath.Join(r.dir, d.Name, checkpoint.PartitionMetadata))
	if err != nil {
		return kafkaid.ID{}
	}
	return id
}

// CheckpointedEpoch returns the newest epoch in a partition's leader epoch file, or -1 if there is none.
func (r *DirReader) CheckpointedEpoch(d FoundDir) int32 {
	epochs, err := checkpoint.ReadLeaderEpochs(r.fs, filepath.Join(r.dir, d.Name, checkpoint.LeaderEpochs))
	if latest, ok := epochs.Latest(); ok && err == nil {
		return latest.Epoch
	}
	return -1
}

// PartitionSummary holds what the batch headers and producer snapshots of a partition show.
type PartitionSummary struct {
	FirstHeader string  // Of the first batch. A copy has the same header as its original.
	LastEpoch   int32   // Of the last batch; -1 if there is no batch.
	ProducerIDs []int64 // May have duplicates.
}

// Summarize reads the headers of a partition's newest segment with batches, and its producer
// snapshots. It skips what it cannot read.
func (r *DirReader) Summarize(d FoundDir) PartitionSummary {
	sum := PartitionSummary{LastEpoch: -1}
	dir := filepath.Join(r.dir, d.Name)
	found, _ := recovery.List(r.fs, dir)
	for i := len(found.Bases) - 1; i >= 0 && sum.LastEpoch < 0; i-- {
		r.forEachHeader(filepath.Join(dir, logfiles.FileName(found.Bases[i], logfiles.LogSuffix)), func(h batch.Batch) bool {
			sum.LastEpoch = h.LeaderEpoch()
			if n := len(sum.ProducerIDs); n == 0 || sum.ProducerIDs[n-1] != h.ProducerID() {
				sum.ProducerIDs = append(sum.ProducerIDs, h.ProducerID())
			}
			return true
		})
	}
	if len(found.Bases) > 0 {
		r.forEachHeader(filepath.Join(dir, logfiles.FileName(found.Bases[0], logfiles.LogSuffix)), func(h batch.Batch) bool {
			sum.FirstHeader = string(h)
			return false
		})
	}
	for _, offset := range found.Snapshots {
		content, _ := vfs.ReadFile(r.fs, filepath.Join(dir, logfiles.FileName(offset, logfiles.SnapshotSuffix)))
		entries, _ := producer.DecodeSnapshot(content)
		for _, e := range entries {
			sum.ProducerIDs = append(sum.ProducerIDs, e.ProducerID)
		}
	}
	return sum
}

// BeginsWithOldMessage reports whether the first record of a partition has the message format 0 or 1.
func (r *DirReader) BeginsWithOldMessage(d FoundDir) bool {
	dir := filepath.Join(r.dir, d.Name)
	found, _ := recovery.List(r.fs, dir)
	for _, base := range found.Bases {
		f, err := r.fs.OpenFile(filepath.Join(dir, logfiles.FileName(base, logfiles.LogSuffix)), os.O_RDONLY, 0)
		if err != nil {
			continue
		}
		start := make([]byte, batch.MinStoredLen)
		n, _ := f.ReadAt(start, 0)
		_ = f.Close() // It was only read.
		if n > 0 {
			return batch.IsOldMessage(start[:n])
		}
	}
	return false
}

// forEachHeader passes the batch headers of a segment to visit, until visit returns false or a header is invalid.
func (r *DirReader) forEachHeader(path string, visit func(batch.Batch) bool) {
	f, err := r.fs.OpenFile(path, os.O_RDONLY, 0)
	if err != nil {
		return
	}
	defer f.Close()
	h := make(batch.Batch, batch.HeaderLen)
	for at := int64(0); ; at += int64(h.Size()) {
		n, _ := f.ReadAt(h, at)
		if batch.IsOldMessage(h[:n]) {
			continue // It has no epoch and no producer.
		}
		if n < len(h) || h.Magic() != batch.Magic || h.Size() < len(h) || !visit(h) {
			return
		}
	}
}

// isDirOrLinkToDir follows a symbolic link, as Kafka does. Otherwise a partition that an operator has
// moved to another disk would look empty.
func isDirOrLinkToDir(fsys vfs.FS, parent string, e fs.DirEntry) bool {
	if e.Type()&fs.ModeSymlink == 0 {
		return e.IsDir()
	}
	info, err := fsys.Stat(filepath.Join(parent, e.Name()))
	return err == nil && info.IsDir()
}

// IsCorruptedTopicID reports whether id looks like a corrupted copy of want. id is the topic id that
// was read from a partition's directory. It counts as corrupted if it is zero, or if it differs from
// want in only a few bits. The ids of two different topics differ in many bits, because topic ids are
// random.
func IsCorruptedTopicID(id, want kafkaid.ID) bool {
	const oneCharacter = 6 // Bits per character; the file stores the id in base64.
	differ := 0
	for i := range id {
		differ += bits.OnesCount8(id[i] ^ want[i])
	}
	return id == (kafkaid.ID{}) || differ > 0 && differ <= oneCharacter
}
