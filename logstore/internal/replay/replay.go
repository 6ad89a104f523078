// Package replay writes the entries of a write-ahead log to their segments, at a startup after a crash. It runs before package
// recovery, which then finds the logs as if each durable batch had been synced in its segment.
//
// A replay can be repeated, so a crash may interrupt it at any point. It creates the directories, topic ids and segments that a
// power cut has taken. It never overwrites a valid batch with another one.
package replay

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/logstore/internal/wal"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// Replay is one replay of a write-ahead log. Set the fields, and call Run.
type Replay struct {
	FS       vfs.FS
	Pool     *logfiles.Pool
	DataDir  string
	Contents *wal.Contents
	Threads  int // The number of logs that are written at the same time.
	// Volume makes one sync of the file system take the place of the syncs of single files. It may be nil.
	Volume vfs.VolumeSyncer
	// Log returns what the data directory records about a log. It is called from several goroutines.
	Log func(wal.LogID) Log
	// IsSameTopic reports whether the id in a log's directory may be that of an entry, although the two differ.
	IsSameTopic func(stored, logged kafkaid.ID) bool
}

// Log is what the journal and the checkpoints say about a log.
type Log struct {
	DirName string
	Start   int64                  // The first offset that the log must have on this disk.
	Seals   map[int64]segment.Seal // By base offset.
}

// Result is the outcome for one log.
type Result struct {
	// Seals are the seals that must be raised, because their segments are durable up to a later mark now.
	Seals []Seal
	// Skipped says why entries were left out that the log may need, or is nil.
	Skipped error
}

// Seal is the seal of the segment with the base offset Base.
type Seal struct {
	segment.Seal

	Base int64
}

// Run replays all entries, durably. The result has one element for each of Contents.Logs.
func (r *Replay) Run() ([]Result, error) {
	logs := r.Contents.Logs
	results, errs := make([]Result, len(logs)), make([]error, r.Threads)
	var next atomic.Int64
	var wg sync.WaitGroup
	for thread := range r.Threads {
		wg.Go(func() {
			for i := int(next.Add(1)) - 1; i < len(logs) && errs[thread] == nil; i = int(next.Add(1)) - 1 {
				l := logReplay{Replay: r, log: r.Log(logs[i].LogID), result: &results[i]}
				errs[thread] = l.run(logs[i].Entries)
			}
		})
	}
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	if r.Volume != nil {
		return results, r.Volume.SyncAll()
	}
	return results, r.FS.SyncDir(r.DataDir)
}

// logReplay is the replay of one log.
type logReplay struct {
	*Replay

	log           Log
	result        *Result
	dir           *logfiles.Dir
	syncsEachFile bool
	expiredEnd    int64 // Retention has removed the segments below this offset, but could not write that to the journal.

	logged, stored []byte // Buffers.
}

func (l *logReplay) run(entries []wal.Entry) error {
	path := filepath.Join(l.DataDir, l.log.DirName)
	l.dir = logfiles.NewDir(l.Pool, path)
	if _, err := l.FS.Stat(path); errors.Is(err, fs.ErrNotExist) {
		if l.wasSynced(entries[0]) { // No power cut can take such a directory. The log would come back with a part of its records.
			l.result.Skipped = fmt.Errorf("%s is missing", path)
			return nil
		}
		if err := l.FS.MkdirAll(path, vfs.DirMode); err != nil {
			return err
		}
	} else if err != nil {
		return err
	}
	l.syncsEachFile = l.Volume == nil || !l.Volume.ContainsDir(path)
	if err := l.writeTopicID(entries[len(entries)-1].TopicID); err != nil {
		return err
	}
	files, err := l.FS.ReadDir(path)
	if err != nil {
		return err
	}
	for _, f := range files {
		if end, suffix, ok := logfiles.ParseFileName(f.Name()); ok && suffix == logfiles.ExpiredSuffix {
			l.expiredEnd = max(l.expiredEnd, end)
		}
	}
	for len(entries) > 0 && l.result.Skipped == nil {
		n := slices.IndexFunc(entries, func(e wal.Entry) bool { return e.Segment != entries[0].Segment })
		if n < 0 {
			n = len(entries)
		}
		if err := l.writeSegment(entries[:n]); err != nil {
			return err
		}
		entries = entries[n:]
	}
	if l.syncsEachFile {
		return l.dir.Sync()
	}
	return nil
}

// wasSynced reports whether the log's directory was durable, because some of its batches were synced in their segment.
func (l *logReplay) wasSynced(first wal.Entry) bool {
	for _, seal := range l.log.Seals {
		if seal.Synced.Position > 0 {
			return true
		}
	}
	return first.Position > 0 && l.Contents.Loss == nil // After a loss, the first entries of the log may be missing.
}

// writeTopicID makes sure that partition.metadata has the id, unless it names another topic.
func (l *logReplay) writeTopicID(id kafkaid.ID) error {
	if id == (kafkaid.ID{}) {
		return nil
	}
	stored, err := checkpoint.ReadTopicID(l.FS, filepath.Join(l.dir.Path(), checkpoint.PartitionMetadata))
	if err == nil && stored != id && !l.IsSameTopic(stored, id) {
		l.result.Skipped = fmt.Errorf("%s belongs to another topic", l.dir.Path())
		return nil
	}
	if err != nil || stored != id {
		if err := l.dir.WriteTemp(checkpoint.PartitionMetadata, checkpoint.EncodeTopicID(id)); err != nil {
			return err
		}
		if err := l.dir.CommitTemp(checkpoint.PartitionMetadata); err != nil {
			return err
		}
	}
	if l.syncsEachFile {
		return l.dir.SyncFile(checkpoint.PartitionMetadata)
	}
	return nil
}

// writeSegment writes the entries of one segment.
func (l *logReplay) writeSegment(entries []wal.Entry) (err error) {
	base, flag := entries[0].Segment, os.O_RDWR|os.O_CREATE
	// Retention may have removed a segment below the start. One that is logged in full comes back all the same,
	// because the power cut may have taken it instead, and only its batches tell which producers the log knows.
	if base < l.expiredEnd || entries[len(entries)-1].End.Offset <= l.log.Start && !coversWholeSegment(entries) {
		flag = os.O_RDWR
	}
	name := logfiles.FileName(base, logfiles.LogSuffix)
	f, err := l.dir.Open(name, flag)
	if errors.Is(err, fs.ErrNotExist) && flag == os.O_RDWR {
		return nil
	} else if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	var end segment.Mark
	for _, e := range entries {
		if written, err := l.writeEntry(f, e); err != nil {
			return err
		} else if !written {
			l.result.Skipped = fmt.Errorf("%s has other batches at position %d", filepath.Join(l.dir.Path(), name), e.Position)
			break
		}
		if e.End.Position > end.Position { // A range without bytes may be behind the one before it.
			end = e.End
		}
	}
	l.raiseSeal(base, end)
	if l.syncsEachFile {
		return f.Sync()
	}
	return nil
}

func coversWholeSegment(entries []wal.Entry) bool {
	var end int64
	for _, e := range entries {
		if e.Position > end {
			return false
		}
		end = max(end, e.End.Position)
	}
	return true
}

// writeEntry returns false, and writes nothing, if the file has another valid batch in the place of a batch of the entry.
func (l *logReplay) writeEntry(f vfs.File, e wal.Entry) (written bool, err error) {
	if e.SizeBytes() == 0 {
		return true, nil
	}
	if l.logged, err = l.Contents.ReadBatches(e, l.logged); err != nil {
		return false, err
	}
	if l.stored, err = readUpTo(f, l.stored, e.Position, len(l.logged)); err != nil {
		return false, err
	}
	isEqual := bytes.Equal(l.stored, l.logged)
	if !isEqual {
		if has, err := l.hasOtherBatch(f, e.Position); has || err != nil {
			return false, err
		}
	}
	// Equal bytes are written, too. After a failed sync, the page cache can have bytes that the disk lacks.
	if _, err := f.WriteAt(l.logged, e.Position); err != nil && !(isEqual && vfs.IsNoSpace(err)) {
		return false, err
	}
	return true, nil
}

// hasOtherBatch compares the logged batches, which begin at a position, with the file. It ignores the offset and the leader epoch,
// because the checksum of a batch does not cover them. A torn write or a flipped bit can change them, and leave a valid batch.
func (l *logReplay) hasOtherBatch(f vfs.File, position int64) (bool, error) {
	info, err := f.Stat()
	if err != nil {
		return false, err
	}
	for rest := l.logged; ; {
		logged, after, invalid := batch.ParseStoredHeader(rest)
		if invalid != nil {
			return false, nil //nolint:nilerr // All batches are compared.
		}
		if l.stored, err = readUpTo(f, l.stored, position, batch.HeaderLen); err != nil {
			return false, err
		}
		if h := batch.Batch(l.stored); len(h) == batch.HeaderLen && h.Size() >= len(h) && int64(h.Size()) <= info.Size()-position && h.CRC() != logged.CRC() {
			if l.stored, err = readUpTo(f, l.stored, position, h.Size()); err != nil {
				return false, err
			}
			if stored, _, invalid := batch.ParseFirstBatch(l.stored); invalid == nil && stored.CheckCRC() == nil {
				return true, nil
			}
		}
		position, rest = position+int64(len(rest)-len(after)), after
	}
}

// readUpTo returns at most n bytes from a position on, in the memory of buf. It takes a bad sector for the end of the file, because
// the write that follows repairs the sector.
func readUpTo(f vfs.File, buf []byte, position int64, n int) ([]byte, error) {
	buf = slices.Grow(buf[:0], n)[:n]
	n, err := f.ReadAt(buf, position)
	if errors.Is(err, io.EOF) || errors.Is(err, syscall.EIO) {
		err = nil
	}
	return buf[:n], err
}

// raiseSeal notes that a segment is durable up to a mark. Package recovery then treats invalid bytes before the mark as a corrupt range.
func (l *logReplay) raiseSeal(base int64, end segment.Mark) {
	seal, isSealed := l.log.Seals[base]
	if end.Position <= seal.Synced.Position {
		return
	}
	raised := segment.Seal{Written: seal.Written, Synced: end, Txns: seal.Txns}
	if !isSealed {
		raised.Txns = segment.TxnSeal{End: base}
	}
	if end.Position > seal.Written.Position {
		raised.Written = end
	}
	l.result.Seals = append(l.result.Seals, Seal{raised, base})
}
