// Package logstoretest checks the files that package logstore has written. Only tests use it.
package logstoretest

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"path/filepath"
	"slices"

	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// VerificationError is an error that VerifyPartitionDir found.
type VerificationError struct {
	Path string
	What string
}

func (f *VerificationError) Error() string { return f.Path + ": " + f.What }

// VerifyPartitionDir checks the files in the directory of a closed partition. It returns all errors
// as joined *VerificationError values, or nil. It makes the checks of Kafka's kafka-dump-log tool,
// and more:
//
//   - Batches are complete, their checksums are right, and their offsets increase.
//   - If dense is true, the offsets have no gaps. Pass false for a compacted log.
//   - Each batch header has the right record count, last offset and newest timestamp.
//   - Each offset index entry has the last offset of the batch that it points to.
//   - Each time index entry has the last offset and the newest timestamp of a batch. No earlier
//     record has a newer timestamp.
//   - Transaction indexes and producer snapshots can be decoded.
//   - The leader epoch file matches the batches.
//
// VerifyPartitionDir is meant as an independent check of the storage code. So it reuses only the
// functions that decode whole files.
func VerifyPartitionDir(fsys vfs.FS, dir string, dense bool) error {
	v := &partitionDirVerifier{fs: fsys, dir: dir, dense: dense}
	if err := v.run(); err != nil {
		v.faults = append(v.faults, err)
	}
	return errors.Join(v.faults...)
}

type partitionDirVerifier struct {
	fs     vfs.FS
	dir    string
	dense  bool
	faults []error

	epochs checkpoint.LeaderEpochList
	next   int64 // Offset after the last batch so far; -1 before the first one.
}

// batchInfoForIndexCheck holds the properties of a batch that are needed to verify index entries.
type batchInfoForIndexCheck struct {
	pos, last, newest int64
	empty             bool // Emptied by compaction; its timestamp comes from removed records.
}

func (v *partitionDirVerifier) addError(path, format string, args ...any) {
	v.faults = append(v.faults, &VerificationError{path, fmt.Sprintf(format, args...)})
}

func (v *partitionDirVerifier) run() error {
	entries, err := v.fs.ReadDir(v.dir)
	if err != nil {
		return err
	}
	if v.epochs, err = checkpoint.ReadLeaderEpochs(v.fs, v.filePath(checkpoint.LeaderEpochs)); err != nil {
		return err
	}
	v.next = -1
	for _, e := range entries { // Sorted, so segments are in order.
		base, kind, ok := logfiles.ParseFileName(e.Name())
		if !ok {
			continue
		}
		switch kind {
		case logfiles.LogSuffix:
			if err := v.verifySegment(base); err != nil {
				return err
			}
		case logfiles.SnapshotSuffix:
			bytes, err := vfs.ReadFile(v.fs, v.filePath(e.Name()))
			if err != nil {
				return err
			}
			if _, err := producer.DecodeSnapshot(bytes); err != nil {
				v.addError(v.filePath(e.Name()), "%v", err)
			}
		case logfiles.IndexSuffix, logfiles.TimeIndexSuffix, logfiles.TxnIndexSuffix:
			if !slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() == logfiles.FileName(base, logfiles.LogSuffix) }) {
				v.addError(v.filePath(e.Name()), "no segment belongs to it")
			}
		}
	}
	return nil
}

func (v *partitionDirVerifier) filePath(name string) string { return filepath.Join(v.dir, name) }

// verifySegment checks one segment and its indexes.
func (v *partitionDirVerifier) verifySegment(base int64) error {
	path := v.filePath(logfiles.FileName(base, logfiles.LogSuffix))
	bytes, err := vfs.ReadFile(v.fs, path)
	if err != nil {
		return err
	}
	if base < v.next {
		v.addError(path, "begins at %d, the one before it ends at %d", base, v.next)
	}
	v.next = max(v.next, base)
	var batches []batchInfoForIndexCheck
	for rest := bytes; len(rest) > 0; {
		pos := int64(len(bytes) - len(rest))
		b, after, err := batch.ParseStored(rest)
		if err != nil {
			v.addError(path, "%d bytes at %d are no batch: %v", len(rest), pos, err)
			break
		}
		v.verifyBatch(path, pos, b, base)
		batches = append(batches, batchInfoForIndexCheck{pos, b.LastOffset(), b.MaxTimestamp(), b.RecordCount() == 0})
		rest = after
	}
	return errors.Join(v.verifyOffsetIndex(base, batches), v.verifyTimeIndex(base, batches), v.verifyTxnIndex(base))
}

func (v *partitionDirVerifier) verifyBatch(path string, pos int64, b batch.Batch, base int64) {
	if err := b.CheckCRC(); err != nil {
		v.addError(path, "at %d: %v", pos, err)
		return
	}
	// A follower that truncates to its leader's log start may cut within a batch. Nobody reads the gap below that start.
	followsDeleted := len(v.epochs) > 0 && b.BaseOffset() <= v.epochs[0].Start
	if b.BaseOffset() < v.next || v.dense && b.BaseOffset() != v.next && !followsDeleted {
		v.addError(path, "at %d: offset %d follows %d", pos, b.BaseOffset(), v.next-1)
	}
	if b.LastOffset()-base > math.MaxInt32 {
		v.addError(path, "at %d: offset %d is too far from the base", pos, b.LastOffset())
	}
	if e := b.LeaderEpoch(); e >= 0 && len(v.epochs) > 0 && v.epochs[0].Start <= b.BaseOffset() && v.epochs.EpochForOffset(b.BaseOffset()) != e {
		v.addError(path, "at %d: leader epoch %d, the checkpoint says %d", pos, e, v.epochs.EpochForOffset(b.BaseOffset()))
	}
	v.verifyRecords(path, pos, b)
	v.next = max(v.next, b.NextOffset())
}

// verifyRecords compares the records of a batch with its header.
func (v *partitionDirVerifier) verifyRecords(path string, pos int64, b batch.Batch) {
	newest, count, last := int64(batch.NoTimestamp), int32(0), b.BaseOffset()-1
	it := b.NewRecordScanner()
	defer it.Close()
	for it.Next(io.Discard) {
		if it.Offset() <= last || v.dense && it.Offset() != last+1 {
			v.addError(path, "at %d: record %d follows %d", pos, it.Offset(), last)
		}
		last, newest, count = it.Offset(), max(newest, it.Timestamp()), count+1
	}
	switch {
	case it.Err() != nil:
		v.addError(path, "at %d: %v", pos, it.Err())
	case count != b.RecordCount() || last > b.LastOffset() || v.dense && last != b.LastOffset():
		v.addError(path, "at %d: %d records up to %d, the header says %d up to %d", pos, count, last, b.RecordCount(), b.LastOffset())
	case count > 0 && newest != b.MaxTimestamp():
		v.addError(path, "at %d: newest timestamp is %d, the header says %d", pos, newest, b.MaxTimestamp())
	}
}

// forEachIndexEntry calls visit for each entry of an index file. size is the entry size in bytes. A
// missing file is treated as empty.
func (v *partitionDirVerifier) forEachIndexEntry(base int64, kind string, size int, visit func(path string, entry []byte)) error {
	path := v.filePath(logfiles.FileName(base, kind))
	bytes, err := vfs.ReadFile(v.fs, path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if len(bytes)%size != 0 {
		v.addError(path, "%d bytes are not a multiple of %d", len(bytes), size)
	}
	for ; len(bytes) >= size; bytes = bytes[size:] {
		visit(path, bytes[:size])
	}
	return nil
}

func (v *partitionDirVerifier) verifyOffsetIndex(base int64, batches []batchInfoForIndexCheck) error {
	before := base
	return v.forEachIndexEntry(base, logfiles.IndexSuffix, 8, func(path string, e []byte) {
		offset, pos := base+int64(int32(binary.BigEndian.Uint32(e))), int64(int32(binary.BigEndian.Uint32(e[4:])))
		i, ok := slices.BinarySearchFunc(batches, pos, func(b batchInfoForIndexCheck, pos int64) int { return int(b.pos - pos) })
		switch {
		case !ok:
			v.addError(path, "offset %d leads to %d, where no batch begins", offset, pos)
		case batches[i].last != offset:
			v.addError(path, "offset %d leads to the batch that ends at %d", offset, batches[i].last)
		case offset <= before:
			v.addError(path, "offset %d follows %d", offset, before)
		}
		before = offset
	})
}

func (v *partitionDirVerifier) verifyTimeIndex(base int64, batches []batchInfoForIndexCheck) error {
	before := int64(batch.NoTimestamp)
	return v.forEachIndexEntry(base, logfiles.TimeIndexSuffix, 12, func(path string, e []byte) {
		ts, offset := int64(binary.BigEndian.Uint64(e)), base+int64(int32(binary.BigEndian.Uint32(e[8:])))
		i, ok := slices.BinarySearchFunc(batches, offset, func(b batchInfoForIndexCheck, o int64) int { return int(b.last - o) })
		switch {
		case !ok:
			v.addError(path, "offset %d is not the last of a batch", offset)
		case batches[i].newest != ts:
			v.addError(path, "timestamp %d of the batch up to %d, whose newest is %d", ts, offset, batches[i].newest)
		case ts <= before:
			v.addError(path, "timestamp %d follows %d", ts, before)
		default:
			for _, b := range batches[:i] {
				if b.newest > ts && !b.empty {
					v.addError(path, "timestamp %d up to offset %d, but the batch up to %d has %d", ts, offset, b.last, b.newest)
				}
			}
		}
		before = ts
	})
}

func (v *partitionDirVerifier) verifyTxnIndex(base int64) error {
	path := v.filePath(logfiles.FileName(base, logfiles.TxnIndexSuffix))
	bytes, err := vfs.ReadFile(v.fs, path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if _, err := producer.DecodeTxnIndex(bytes, base); err != nil {
		v.addError(path, "%v", err)
	}
	return nil
}
