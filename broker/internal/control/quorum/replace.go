package quorum

import (
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"path/filepath"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/control/quorum/kraft"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// offsetGap is how many offsets ReplaceLog skips. Broker epochs are offsets of the metadata log and
// must not repeat, and lost records may have had higher offsets than any file shows.
const offsetGap = 1_000_000

// ReplaceLog replaces the metadata log in dir by one snapshot with the given records. It keeps the old
// files in another directory and returns its path, or "" if there were no files. Use it only for the
// only voter of a quorum, while that node is stopped. voters is nil for a static voter.
//
// The snapshot takes effect in one step, because it ends after all old records. After a crash, the
// log is therefore either unchanged or replaced.
func ReplaceLog(fsys vfs.FS, dir string, old LogScan, voters *metadata.VotersRecord, records iter.Seq[[]byte]) (kept string, err error) {
	now := time.Now().UnixMilli()
	id := kraft.SnapshotID{End: old.Highest + offsetGap, Epoch: old.Epoch + 1}
	files, err := fsys.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}
	if len(files) > 0 {
		// Apache Kafka does not start if a directory has a name of another form. The name is the same
		// when the repair runs again after a crash.
		kept = fmt.Sprintf("%s.%032x-stray", dir, id.End)
		if err := copyFiles(fsys, dir, kept, files); err != nil {
			return "", err
		}
	}
	if err := errors.Join(fsys.MkdirAll(dir, vfs.DirMode), fsys.SyncDir(filepath.Dir(dir))); err != nil {
		return "", err
	}
	snapshot := snapshotToWrite{id: id, kraftVersion: 1, voters: voters, lastTimestampMs: now, records: records}
	if err := writeSnapshot(fsys, dir, id, snapshot.encode(now)); err != nil {
		return "", err
	}
	if err := WriteSyncedEnd(fsys, dir, id.End); err != nil {
		return kept, err
	}
	for _, f := range files {
		switch f.Name() {
		case stateFile, conflictFile, "partition.metadata":
		default:
			if err := fsys.Remove(filepath.Join(dir, f.Name())); !f.IsDir() && err != nil && !errors.Is(err, fs.ErrNotExist) {
				return kept, err
			}
		}
	}
	return kept, fsys.SyncDir(dir)
}

// copyFiles durably copies the given files of one directory to another, which it creates.
func copyFiles(fsys vfs.FS, from, to string, files []fs.DirEntry) error {
	if err := fsys.MkdirAll(to, vfs.DirMode); err != nil {
		return err
	}
	for _, f := range files {
		if f.IsDir() {
			continue
		}
		content, err := vfs.ReadFile(fsys, filepath.Join(from, f.Name()))
		if errors.Is(err, fs.ErrNotExist) {
			continue // A running node has deleted it.
		}
		if err != nil {
			return err
		}
		if err := vfs.WriteFileAtomic(fsys, filepath.Join(to, f.Name()), content); err != nil {
			return err
		}
	}
	return nil
}
