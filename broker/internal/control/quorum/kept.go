package quorum

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/control/quorum/kraft"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// A node copies a corrupt log before it repairs it, because the other nodes may be corrupt in other places. The
// copy then has the only intact version of some records.

const (
	keptAge  = 7 * 24 * time.Hour // How long a copy stays after the repair, for an operator to look at.
	keptMost = 3                  // A dying disk must not fill with copies.
)

// keptPrefix begins the names of the copies. Apache Kafka does not start if a directory has a name of another
// form. The directory id keeps out the copies of an earlier cluster, whose offsets and epochs mean other records.
func keptPrefix(dir string, directoryID kafkaid.ID) string {
	return fmt.Sprintf("%s.%x", dir, directoryID[8:])
}

// KeepCorruptLog copies the metadata log in dir to a directory beside it. Call it before the corrupt log is
// opened, because that truncates the log.
func KeepCorruptLog(fsys vfs.FS, dir string, directoryID kafkaid.ID) error {
	files, err := fsys.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	kept, listErr := listKeptLogs(fsys, dir, directoryID)
	if err := errors.Join(err, listErr); err != nil {
		return err
	}
	at := time.Now().Unix()
	if len(kept) > 0 {
		at = max(at, kept[0].madeAt+1)
	}
	to := fmt.Sprintf("%s%016x-stray", keptPrefix(dir, directoryID), at)
	files = slices.DeleteFunc(files, func(f fs.DirEntry) bool { return strings.HasSuffix(f.Name(), "index") }) // Kafka preallocates them.
	err = copyFiles(fsys, dir, to, files)
	if text, readErr := vfs.ReadFile(fsys, syncedEndPath(dir)); err == nil && readErr == nil {
		err = vfs.WriteFileAtomic(fsys, filepath.Join(to, syncedEndFile), text)
	}
	if err == nil {
		err = fsys.SyncDir(filepath.Dir(dir))
	}
	if err != nil {
		_ = fsys.RemoveAll(to) // It may have filled the disk.
		return fmt.Errorf("the corrupt metadata log was not repaired, because it cannot be copied to %s first: %w", to, err)
	}
	return nil
}

// keptLog is a copy of a corrupt log.
type keptLog struct {
	fs     vfs.FS
	dir    string
	madeAt int64 // In seconds since 1970.
}

// listKeptLogs returns the copies, newest first.
func listKeptLogs(fsys vfs.FS, dir string, directoryID kafkaid.ID) (kept []keptLog, err error) {
	entries, err := fsys.ReadDir(filepath.Dir(dir))
	for _, e := range slices.Backward(entries) {
		path := filepath.Join(filepath.Dir(dir), e.Name())
		if rest, ok := strings.CutPrefix(path, keptPrefix(dir, directoryID)); ok {
			if at, err := strconv.ParseInt(strings.TrimSuffix(rest, "-stray"), 16, 64); err == nil && at > 0 {
				kept = append(kept, keptLog{fsys, path, at})
			}
		}
	}
	return kept, err
}

// keptLogs returns this node's copies. If they cannot be listed, the caller tries again later.
func (n *Node) keptLogs() []keptLog {
	kept, _ := listKeptLogs(n.opts.FS, n.log.Dir(), n.opts.Quorum.Replica.DirectoryID)
	return kept
}

// removeOldKeptLogs must be called only while this node has all its records.
func (n *Node) removeOldKeptLogs(now time.Time) (err error) {
	for i, k := range n.keptLogs() {
		if i >= keptMost || now.Sub(time.Unix(k.madeAt, 0)) > keptAge {
			err = errors.Join(err, n.opts.FS.RemoveAll(k.dir))
		}
	}
	return err
}

func (k keptLog) epochs() (epochs []kraft.EpochStartOffset) {
	for _, e := range logstore.ReadLeaderEpochs(k.fs, k.dir) {
		epochs = append(epochs, kraft.EpochStartOffset(e))
	}
	return epochs
}

// read returns the intact batches from an offset on, up to the next corruption or the end of the segment. No checksum
// covers the offset and the epoch of a batch, so each needs a second witness.
func (k keptLog) read(from int64) (records []byte) {
	bases, _ := listSegments(k.fs, k.dir)
	i, _ := slices.BinarySearch(bases, from+1)
	if i == 0 {
		return nil
	}
	content, _ := vfs.ReadFile(k.fs, filepath.Join(k.dir, segmentFileName(bases[i-1])))
	text, _ := vfs.ReadFile(k.fs, filepath.Join(k.dir, syncedEndFile))
	end := decodeSyncedEnd(string(text)).End
	if i < len(bases) {
		end = bases[i]
	}
	epochs := logstore.ReadLeaderEpochs(k.fs, k.dir)
	for _, b := range batchesWithConfirmedOffsets(content, bases[i-1], end) {
		if b.BaseOffset() == from && b.LeaderEpoch() == epochs.EpochForOffset(from) && len(records) < kraft.MaxFetchBytes {
			records, from = append(records, b...), b.NextOffset()
		}
	}
	return records
}

// batchesWithConfirmedOffsets returns the readable batches of a segment whose offset fits what comes directly
// before or after them. The segment begins at the offset base, and should end at the offset end.
func batchesWithConfirmedOffsets(content []byte, base, end int64) (confirmed []batch.Batch) {
	var unverified batch.Batch
	next := base
	forEachReadableBatch(content, func(b batch.Batch) {
		fits := b.BaseOffset() == next
		if fits && unverified != nil {
			confirmed = append(confirmed, unverified)
		}
		if unverified, next = b, b.NextOffset(); fits {
			confirmed, unverified = append(confirmed, b), nil
		}
	}, func(int) { unverified, next = nil, -1 })
	if unverified != nil && next == end {
		confirmed = append(confirmed, unverified)
	}
	return confirmed
}
