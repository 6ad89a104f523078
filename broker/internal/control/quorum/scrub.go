package quorum

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/control/quorum/kraft"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// Scrub reads all files of the metadata log, as the next start would. It writes the small files again if they
// are corrupt. After corruption in a segment or a snapshot, NeedsRepair is true.
func (n *Node) Scrub(ctx context.Context) error {
	var before kraft.LogSummary
	if err := n.runOnEventLoop(ctx, func() { before = n.state.Log() }); err != nil {
		return err
	}
	suspect := n.checkFiles(before) != nil
	var err error
	loopErr := n.runOnEventLoop(ctx, func() {
		if suspect { // A truncation during the first reading looks like corruption.
			if err = n.checkFiles(n.state.Log()); isCorruption(err) {
				n.noteCorruption(err)
				err = nil
			}
		}
		err = errors.Join(err, n.rewriteCorruptSmallFiles())
	})
	if st := n.Status(); !st.CatchingUp && !n.NeedsRepair() && n.HasLiveLeader() { // So no other node needs them.
		err = errors.Join(err, n.removeOldKeptLogs(time.Now()))
	}
	return firstError(loopErr, err)
}

// rewriteCorruptSmallFiles runs on the event loop.
func (n *Node) rewriteCorruptSmallFiles() error {
	corrupt, err := n.synced.rewriteIfCorrupt()
	election := n.state.ElectionState()
	if stored, readErr := readElectionState(n.opts.FS, n.log.Dir()); election.Epoch > 0 && (readErr != nil || !haveSameVote(stored, election)) {
		corrupt, err = true, errors.Join(err, n.persistElectionState())
	}
	if corrupt && err == nil {
		n.activity.Repairs.Add(1)
		n.opts.Logger.Warn("the stored vote or end offset of the metadata log was corrupt and has been rewritten; check the disk", slog.String("dir", n.log.Dir()))
	}
	return err
}

// haveSameVote ignores the directory id of the vote, which the file lacks with static voters.
func haveSameVote(a, b kraft.ElectionState) bool {
	a.Voted.DirectoryID = b.Voted.DirectoryID
	return a == b
}

// checkFiles returns an error unless the files have the given log and its snapshots.
func (n *Node) checkFiles(log kraft.LogSummary) error {
	ids, err := listSnapshots(n.opts.FS, n.log.Dir())
	if err != nil {
		return err
	}
	for _, id := range []kraft.SnapshotID{log.Oldest, log.Newest} {
		if id != bootstrapID && !slices.Contains(ids, id) {
			ids = append(ids, id)
		}
	}
	for _, id := range ids {
		if err := n.checkSnapshotFile(id); err != nil {
			return err
		}
	}
	return checkSegments(n.opts.FS, n.log.Dir(), log)
}

// checkSegments reads the files by their names, because an open file hides that it was deleted or replaced. It
// also reads the records below the start of the log, because a start truncates the log at any corruption.
func checkSegments(fsys vfs.FS, dir string, log kraft.LogSummary) error {
	bases, err := listSegments(fsys, dir)
	if err != nil {
		return err
	}
	c := segmentChecker{log: log, next: -1}
	for _, base := range bases {
		if c.next < 0 {
			c.next = min(base, log.Start)
		}
		path := filepath.Join(dir, segmentFileName(base))
		if base > log.End {
			break
		}
		if base != c.next {
			return &corruptFileError{path, fmt.Errorf("the records before it end at offset %d", c.next)}
		}
		if err := c.check(fsys, path); errors.Is(err, fs.ErrNotExist) {
			c.next = -1 // Retention deletes the oldest files while the log is open.
		} else if err != nil {
			return err
		}
	}
	if end := max(c.next, log.Start); end < log.End {
		return &corruptFileError{dir, fmt.Errorf("the records from offset %d to %d are missing", end, log.End)}
	}
	return nil
}

type segmentChecker struct {
	log       kraft.LogSummary
	next      int64 // The offset that the next batch must have.
	lastEpoch int32
	buffer    bytes.Buffer
}

func (c *segmentChecker) check(fsys vfs.FS, path string) error {
	return readFromDisk(fsys, path, func(file *io.SectionReader) error {
		r := bufio.NewReader(file)
		for at := int64(0); at < file.Size() && c.next < c.log.End; at += int64(c.buffer.Len()) {
			if err := c.checkBatch(r, file.Size()-at); err != nil {
				return fmt.Errorf("offset %d at byte %d: %w", c.next, at, err)
			}
		}
		return nil
	})
}

// readFromDisk passes a file to check. It bypasses the page cache, which would hide what the disk has done to the file.
func readFromDisk(fsys vfs.FS, path string, check func(*io.SectionReader) error) error {
	info, err := fsys.Stat(path)
	if err != nil {
		return err
	}
	f, err := vfs.OpenUncached(fsys, path, nil)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // It was only read.
	if err := check(io.NewSectionReader(f, 0, info.Size())); err != nil {
		return &corruptFileError{path, err}
	}
	return nil
}

func (n *Node) checkSnapshotFile(id kraft.SnapshotID) error {
	return readFromDisk(n.opts.FS, filepath.Join(n.log.Dir(), snapshotFileName(id)), func(file *io.SectionReader) error {
		content, err := io.ReadAll(file)
		if err == nil {
			_, err = decodeSnapshot(id, content)
		}
		return err
	})
}

func (c *segmentChecker) checkBatch(r *bufio.Reader, bytesLeft int64) error {
	header, err := r.Peek(batch.HeaderLen)
	if err != nil {
		return err
	}
	size := int64(batch.Batch(header).Size())
	if size > bytesLeft {
		return io.ErrUnexpectedEOF
	}
	c.buffer.Reset()
	if _, err := io.CopyN(&c.buffer, r, size); err != nil {
		return err
	}
	b, _, err := batch.ParseFirstBatch(c.buffer.Bytes())
	if err == nil {
		err = b.CheckCRC()
	}
	if err != nil {
		return err
	}
	wrongEpoch := b.LeaderEpoch() < c.lastEpoch || c.next >= c.log.Start && b.LeaderEpoch() != c.log.EpochAt(c.next)
	if b.BaseOffset() != c.next || wrongEpoch {
		return errWrongHeader
	}
	c.next, c.lastEpoch = b.NextOffset(), b.LeaderEpoch()
	return nil
}
