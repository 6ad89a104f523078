package quorum

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/moldau-broker/moldau/broker/internal/control/quorum/kraft"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

const (
	snapshotSuffix = ".checkpoint"
	partSuffix     = ".part"
	deletedSuffix  = ".deleted"
	corruptSuffix  = ".damaged"

	// snapshotBatchBytes is the approximate size of each batch in a snapshot.
	snapshotBatchBytes = 64 << 10

	// maxControlBytes is the maximum size of the records in a control batch.
	maxControlBytes = 1 << 20
)

// bootstrapID identifies the bootstrap snapshot, which holds the initial metadata of a new cluster
// (see WriteBootstrapSnapshot). This snapshot is never sent to other nodes.
var bootstrapID = kraft.SnapshotID{}

func snapshotFileName(id kraft.SnapshotID) string {
	return fmt.Sprintf("%020d-%010d%s", id.End, id.Epoch, snapshotSuffix)
}

// parseSnapshotName parses the snapshot id from a file name. It returns false if the name is
// not a snapshot file name.
func parseSnapshotName(name string) (kraft.SnapshotID, bool) {
	stem, ok := strings.CutSuffix(name, snapshotSuffix)
	if !ok || len(stem) != 20+1+10 || stem[20] != '-' {
		return kraft.SnapshotID{}, false
	}
	offset, err1 := strconv.ParseInt(stem[:20], 10, 64)
	epoch, err2 := strconv.ParseInt(stem[21:], 10, 32)
	return kraft.SnapshotID{End: offset, Epoch: int32(epoch)}, err1 == nil && err2 == nil && offset >= 0 && epoch >= 0
}

// decodedSnapshot is the content of a .checkpoint file.
type decodedSnapshot struct {
	id kraft.SnapshotID
	// kraftVersion and voters come from the snapshot's control records. voters is nil with
	// kraft.version 0.
	kraftVersion int16
	voters       *metadata.VotersRecord
	// batches holds the data batches in order, without the control batches.
	batches []batch.Batch
}

// snapshotToWrite holds the data to write to a new snapshot file.
type snapshotToWrite struct {
	id              kraft.SnapshotID
	kraftVersion    int16
	voters          *metadata.VotersRecord // Nil with kraft.version 0.
	lastTimestampMs int64                  // Timestamp of the newest record that the snapshot covers.
	records         iter.Seq[[]byte]
}

// encode returns the contents of the snapshot file. The first batch is a control batch with
// the header; from kraft.version 1 on, it also has the kraft.version and the voters. The
// record batches follow, and then a footer that marks the snapshot as complete. Offsets start
// at 0.
func (c snapshotToWrite) encode(nowMs int64) []byte {
	head := []metadata.ControlRecord{
		&metadata.SnapshotHeaderRecord{LastContainedLogTimestamp: c.lastTimestampMs},
	}
	if c.voters != nil {
		head = append(head, &metadata.KRaftVersionRecord{KRaftVersion: c.kraftVersion}, c.voters)
	}
	out := []byte(buildControlBatch(nowMs, 0, c.id.Epoch, head...))
	next := int64(len(head))

	newBuilder := func() *batch.Builder {
		return batch.NewBuilder(batch.HeaderFields{
			BaseOffset: next, LeaderEpoch: c.id.Epoch, ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1,
		})
	}
	b := newBuilder()
	flush := func() {
		if b.RecordCount() > 0 {
			next += int64(b.RecordCount())
			out = append(out, b.Build()...)
			b = newBuilder()
		}
	}
	for r := range c.records {
		b.Append(nowMs, nil, r)
		if b.UncompressedSize() >= snapshotBatchBytes {
			flush()
		}
	}
	flush()
	return append(out, buildControlBatch(nowMs, next, c.id.Epoch, &metadata.SnapshotFooterRecord{})...)
}

// decodeSnapshot parses the contents of a snapshot file, which must end with a snapshot
// footer.
func decodeSnapshot(id kraft.SnapshotID, in []byte) (*decodedSnapshot, error) {
	s := &decodedSnapshot{id: id}
	whole := false
	for len(in) > 0 {
		b, rest, err := batch.ParseFirstBatch(in)
		if err == nil {
			err = b.CheckCRC()
		}
		if err != nil {
			return nil, err
		}
		in = rest
		if whole {
			return nil, errPastFooter
		}
		if !b.IsControl() {
			s.batches = append(s.batches, b)
			continue
		}
		if whole, err = s.readControlBatch(b); err != nil {
			return nil, err
		}
	}
	if !whole {
		return nil, errors.New("it has no footer: it was not written to its end")
	}
	return s, nil
}

var errPastFooter = errors.New("it has data after its footer")

// readControlBatch reads a control batch into s and reports whether the batch contains the snapshot
// footer.
func (s *decodedSnapshot) readControlBatch(b batch.Batch) (footer bool, err error) {
	it := b.Records(maxControlBytes)
	defer it.Close()
	for it.Next() {
		if footer {
			return false, errPastFooter
		}
		typ, ok := batch.ParseControlType(it.Record().Key)
		if !ok {
			return false, fmt.Errorf("control record at offset %d has no type", it.Offset())
		}
		switch typ {
		case metadata.ControlKRaftVersion, metadata.ControlVoters, metadata.ControlSnapshotFooter:
		default:
			continue
		}
		r, err := metadata.DecodeControlRecord(typ, it.Record().Value)
		if err != nil {
			return false, err
		}
		switch r := r.(type) {
		case *metadata.KRaftVersionRecord:
			s.kraftVersion = r.KRaftVersion
		case *metadata.VotersRecord:
			s.voters = r
		case *metadata.SnapshotFooterRecord:
			footer = true
		}
	}
	return footer, it.Err()
}

// listSnapshots lists dir's snapshots, oldest first.
func listSnapshots(fsys vfs.FS, dir string) ([]kraft.SnapshotID, error) {
	files, err := fsys.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	var ids []kraft.SnapshotID
	for _, f := range files {
		if id, ok := parseSnapshotName(f.Name()); ok {
			ids = append(ids, id)
		}
	}
	slices.SortFunc(ids, func(a, b kraft.SnapshotID) int {
		return cmp.Or(cmp.Compare(a.End, b.End), cmp.Compare(a.Epoch, b.Epoch))
	})
	return ids, nil
}

// removeTempSnapshotFiles deletes the temporary files left by a crash while a snapshot was being
// written or deleted.
func removeTempSnapshotFiles(fsys vfs.FS, dir string) error {
	files, err := fsys.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, f := range files {
		name := f.Name()
		if strings.HasSuffix(name, snapshotSuffix+partSuffix) || strings.HasSuffix(name, snapshotSuffix+deletedSuffix) {
			if err := fsys.Remove(filepath.Join(dir, name)); err != nil {
				return err
			}
		}
	}
	return nil
}

// writeSnapshot writes a snapshot file atomically.
func writeSnapshot(fsys vfs.FS, dir string, id kraft.SnapshotID, content []byte) error {
	path := filepath.Join(dir, snapshotFileName(id))
	part := path + partSuffix
	f, err := fsys.OpenFile(part, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, vfs.FileMode)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(content, 0)
	if err == nil {
		err = f.Sync()
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return fmt.Errorf("snapshot %s was not written: %w", path, err)
	}
	if err := fsys.Rename(part, path); err != nil {
		return err
	}
	return fsys.SyncDir(dir)
}

// corruptFileError means that the content of a file is not valid.
type corruptFileError struct {
	path string
	err  error
}

func (e *corruptFileError) Error() string { return fmt.Sprintf("%s is corrupt: %v", e.path, e.err) }
func (e *corruptFileError) Unwrap() error { return e.err }

// readNewestSnapshot lists the snapshots in dir, oldest first, and reads the newest. If that
// snapshot is corrupt, it renames the file and tries the previous snapshot. It returns nil if
// there is no valid snapshot.
func readNewestSnapshot(fsys vfs.FS, dir string, logger *slog.Logger) ([]kraft.SnapshotID, *decodedSnapshot, error) {
	for {
		ids, err := listSnapshots(fsys, dir)
		if err != nil || len(ids) == 0 {
			return nil, nil, err
		}
		snap, err := readSnapshot(fsys, dir, ids[len(ids)-1])
		corrupt, ok := errors.AsType[*corruptFileError](err)
		if !ok {
			return ids, snap, err
		}
		logger.Warn("corrupt metadata snapshot renamed, older records are read instead",
			slog.String("path", corrupt.path), slog.String("renamed_to", corrupt.path+corruptSuffix), slog.Any("reason", corrupt.err))
		if err := fsys.Rename(corrupt.path, corrupt.path+corruptSuffix); err != nil {
			return nil, nil, err
		}
		if err := fsys.SyncDir(dir); err != nil {
			return nil, nil, err
		}
	}
}

// readSnapshot reads and checks a snapshot. If its content is not valid, the error is a
// *corruptFileError.
func readSnapshot(fsys vfs.FS, dir string, id kraft.SnapshotID) (*decodedSnapshot, error) {
	path := filepath.Join(dir, snapshotFileName(id))
	in, err := vfs.ReadFile(fsys, path)
	if err != nil {
		return nil, err
	}
	s, err := decodeSnapshot(id, in)
	if err != nil {
		return nil, &corruptFileError{path, err}
	}
	return s, nil
}

// removeSnapshot deletes a snapshot. It renames the file first, so that a partly deleted
// snapshot is never mistaken for a complete one.
func removeSnapshot(fsys vfs.FS, dir string, id kraft.SnapshotID) error {
	path := filepath.Join(dir, snapshotFileName(id))
	if err := fsys.Rename(path, path+deletedSuffix); err != nil {
		return err
	}
	return fsys.Remove(path + deletedSuffix)
}
