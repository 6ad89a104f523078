package quorum

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/control/quorum/kraft"
	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// snapshotDownload is a snapshot that is being fetched from the leader into a temporary file.
type snapshotDownload struct {
	file vfs.File
}

func (n *Node) snapshotDownloadPath() string {
	return filepath.Join(n.log.Dir(), "fetched"+snapshotSuffix+partSuffix)
}

// writeSnapshotChunk writes a chunk of the snapshot that is being fetched. kraft.StateMachine has already
// checked that the chunk either continues the file or starts a new snapshot.
func (n *Node) writeSnapshotChunk(position int64, bytes []byte) error {
	if position == 0 {
		n.abortSnapshotDownload()
		f, err := n.opts.FS.OpenFile(n.snapshotDownloadPath(), os.O_CREATE|os.O_TRUNC|os.O_WRONLY, vfs.FileMode)
		if err != nil {
			return err
		}
		n.download = &snapshotDownload{file: f}
	}
	_, err := n.download.file.WriteAt(bytes, position)
	return err
}

// abortSnapshotDownload closes the temporary file of an abandoned snapshot download. The next download
// overwrites the file.
func (n *Node) abortSnapshotDownload() {
	if n.download != nil {
		_ = n.download.file.Close() // The content is not needed.
		n.download = nil
	}
}

// installSnapshot replaces the contents of the log with a fetched snapshot.
func (n *Node) installSnapshot(id kraft.SnapshotID) (kraft.SnapshotInstalled, error) {
	var out kraft.SnapshotInstalled
	f := n.download.file
	n.download = nil
	if err := errors.Join(f.Sync(), f.Close()); err != nil {
		return out, err
	}
	content, err := vfs.ReadFile(n.opts.FS, n.snapshotDownloadPath())
	if err != nil {
		return out, err
	}
	snap, err := decodeSnapshot(id, content)
	if err != nil {
		if n.refusedSnapshot != id {
			n.refusedSnapshot = id
			n.opts.Logger.Error("another controller has sent a corrupt metadata snapshot; if this node does not catch up, restart the active controller",
				slog.String("snapshot", snapshotFileName(id)), slog.Any("reason", err), runbook.MetadataCorrupt.Attr())
		}
		return kraft.SnapshotInstalled{Corrupt: true}, nil
	}
	dir := n.log.Dir()
	// A diverged log may be longer than the snapshot that replaces it.
	err = n.writeWhenSpaceIsFree(func() error {
		return n.synced.truncateTo(kraft.EpochEndOffset{Epoch: id.Epoch, End: id.End}, func() error {
			return n.opts.FS.Rename(n.snapshotDownloadPath(), filepath.Join(dir, snapshotFileName(id)))
		})
	})
	if err != nil {
		return out, err
	}
	if err := n.opts.FS.SyncDir(dir); err != nil {
		return out, err
	}
	// If the process crashes before this truncation, recoverLogState completes it at the next startup.
	if err := n.writeWhenSpaceIsFree(func() error { return n.synced.emptyLog(id) }); err != nil {
		return out, err
	}
	n.log.SetHighWatermark(id.End)
	out.KRaftVersion, out.Voters = snap.kraftVersion, snap.voters
	return out, nil
}

// addSnapshotChunkToResponse adds a chunk of the snapshot, starting at p.Position, to a FetchSnapshot
// response.
func (n *Node) addSnapshotChunkToResponse(p *kmsg.FetchSnapshotResponseTopicPartition, maxBytes int) {
	id := kraft.SnapshotID{End: p.SnapshotID.EndOffset, Epoch: p.SnapshotID.Epoch}
	size, bytes, err := readFileChunk(n.opts.FS, filepath.Join(n.log.Dir(), snapshotFileName(id)), p.Position, min(maxBytes, kraft.MaxFetchBytes))
	switch {
	case p.Position == 0 && n.isNewestAndCorrupt(id):
		p.ErrorCode = kerr.UnknownServerError.Code // After SNAPSHOT_NOT_FOUND, the follower would ask again without a pause.
	case errors.Is(err, fs.ErrNotExist):
		p.ErrorCode = kerr.SnapshotNotFound.Code
	case err != nil:
		n.opts.Logger.Error("a metadata snapshot cannot be sent; check the disk, or stop this node so that another controller leads",
			slog.String("dir", n.log.Dir()), slog.Int64("offset", id.End), slog.Any("err", err), runbook.MetadataCorrupt.Attr())
		p.ErrorCode = kerr.UnknownServerError.Code
	case p.Position >= size:
		p.ErrorCode = kerr.PositionOutOfRange.Code
	default:
		p.Size, p.Bytes = size, bytes
	}
}

// isNewestAndCorrupt checks a snapshot before it is sent, and asks for a repair if necessary.
func (n *Node) isNewestAndCorrupt(id kraft.SnapshotID) (corrupt bool) {
	if _, err := readSnapshot(n.opts.FS, n.log.Dir(), id); isCorruption(err) {
		_ = n.runOnEventLoop(context.Background(), func() { // If the node stops, the next start checks the file.
			if corrupt = id == n.state.Log().Newest; corrupt { // Retention may have removed an older one.
				n.noteCorruption(err)
			}
		})
	}
	return corrupt
}

// readFileChunk reads up to maxBytes of a file, starting at position. It also returns the size of
// the whole file.
func readFileChunk(fsys vfs.FS, path string, position int64, maxBytes int) (size int64, piece []byte, err error) {
	f, err := fsys.OpenFile(path, os.O_RDONLY, 0)
	if err != nil {
		return 0, nil, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	st, err := f.Stat()
	if err != nil || position >= st.Size() {
		return 0, nil, err
	}
	piece = make([]byte, min(int64(max(maxBytes, 0)), st.Size()-position))
	if _, err := f.ReadAt(piece, position); err != nil && !errors.Is(err, io.EOF) {
		return 0, nil, err
	}
	return st.Size(), piece, nil
}
