package logstore

import (
	"fmt"
	"path/filepath"
	"slices"

	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// Apache Kafka has no file like tieredName. Its log-start-offset-checkpoint and leader-epoch-checkpoint describe the whole
// of a tiered log, and it deletes the remote segments that they do not cover. Ours describe only the disk.
//
// A tiered log passes between the two products only while its uploads are paused (Config.CopyDisabled). So such a log
// writes both files as Apache Kafka does, and KafkaTieredLog.TakeOver reads them.

// KafkaTieredLog is a tiered log, as the files of Apache Kafka describe it.
type KafkaTieredLog struct {
	// Start is the log start offset, and LocalStart the base offset of the first segment.
	Start, LocalStart int64
	// Epochs are the leader epochs that begin below LocalStart.
	Epochs []EpochEntry

	fs  vfs.FS
	dir string
}

// LogStarts returns the entries of log-start-offset-checkpoint. It ignores a damaged file, but not one that it cannot read.
func (r *DirReader) LogStarts() (map[PartitionDir]int64, error) {
	starts := map[PartitionDir]int64{}
	list, err := checkpoint.ReadOffsets(r.fs, filepath.Join(r.dir, checkpoint.LogStarts))
	for _, o := range list {
		starts[PartitionDir{o.Topic, o.Partition}] = o.Offset
	}
	return starts, errIfUnreadable(err)
}

// KafkaTieredLog describes a partition whose entry in LogStarts is start.
func (r *DirReader) KafkaTieredLog(d FoundDir, start int64) (KafkaTieredLog, error) {
	k := KafkaTieredLog{Start: start, LocalStart: start, fs: r.fs, dir: filepath.Join(r.dir, d.Name)}
	files, _, err := listFiles(r.fs, k.dir)
	var found logDirListing
	if found.addFiles(files); len(found.bases) > 0 {
		k.LocalStart = found.bases[0]
	}
	epochs, _ := checkpoint.ReadLeaderEpochs(r.fs, filepath.Join(k.dir, checkpoint.LeaderEpochs)) // The ledger has them, too.
	for _, e := range epochs {
		if e.Start < k.LocalStart {
			k.Epochs = append(k.Epochs, e)
		}
	}
	return k, err
}

// TakeOver stores the log start offset and the epochs in our own file. Call it before the store loads the log.
func (k KafkaTieredLog) TakeOver() error {
	dir := logfiles.NewDir(logfiles.NewPool(k.fs, 0), k.dir)
	if err := dir.ReplaceFile(tieredName, encodeTiered(&tieredState{start: k.Start, epochs: toEpochList(k.Epochs)})); err != nil {
		return fmt.Errorf("write %s: %w", filepath.Join(k.dir, tieredName), err)
	}
	return nil
}

func (l *Log) keepsKafkaFiles() bool {
	c := l.config.Load()
	return c.Tiered && c.CopyDisabled
}

// startForCheckpoint returns the entry of log-start-offset-checkpoint.
func (l *Log) startForCheckpoint() (start int64, needed bool) {
	start, local := l.StartOffsets()
	if !l.keepsKafkaFiles() {
		start = local
	}
	return start, start > 0
}

// epochsForFileLocked returns the content of leader-epoch-checkpoint. The caller holds l.mu.
func (l *Log) epochsForFileLocked() checkpoint.LeaderEpochList {
	t := l.tiered.state.Load()
	if t == nil || !l.keepsKafkaFiles() {
		return slices.Clone(l.mu.epochs)
	}
	// Not cut at the log start offset, because epochsReachIntoBucket must recognize the first entry.
	return slices.Clone(l.joinEpochsLocked(t, 0))
}

// epochsReachIntoBucket reports whether an epoch file whose first entry begins at the offset "first" also describes
// records in the bucket. Such a file is no sign of a lost segment. It reads tieredName, because the log is not loaded yet.
func (l *Log) epochsReachIntoBucket(first int64) (bool, error) {
	if !l.config.Load().Tiered {
		return false, nil
	}
	data, err := l.readIfExists(tieredName)
	t, ok := decodeTiered(data)
	if l.keepsKafkaFiles() { // Only Apache Kafka lets a segment leave the disk before this file has its epochs.
		return !l.store.hasRunBefore || len(t.epochs) > 0 || len(data) > 0 && !ok, err
	}
	return ok && len(t.epochs) > 0 && first <= t.epochs[0].Start, err
}
