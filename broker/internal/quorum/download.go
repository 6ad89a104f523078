package quorum

import (
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/quorum/kraft"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// download is a snapshot that is being fetched from the leader, into a file that does not
// have its name yet.
type download struct {
	file vfs.File
}

func (n *Node) downloadPath() string {
	return filepath.Join(n.log.Dir(), "fetched"+snapshotSuffix+partSuffix)
}

// writeDownload adds bytes to the snapshot that is being fetched. The state has checked
// that they follow what is there, or begin a new one.
func (n *Node) writeDownload(position int64, bytes []byte) error {
	if position == 0 {
		n.dropDownload()
		f, err := n.opts.FS.OpenFile(n.downloadPath(), os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o644)
		if err != nil {
			return err
		}
		n.download = &download{file: f}
	}
	_, err := n.download.file.WriteAt(bytes, position)
	return err
}

// dropDownload closes the file of a snapshot that is no longer wanted. The next one
// overwrites it.
func (n *Node) dropDownload() {
	if n.download != nil {
		_ = n.download.file.Close() // The content is not needed.
		n.download = nil
	}
}

// installSnapshot puts a fetched snapshot in the place of the log.
func (n *Node) installSnapshot(id kraft.SnapshotID) (kraft.SnapshotInstalled, error) {
	var out kraft.SnapshotInstalled
	f := n.download.file
	n.download = nil
	if err := errors.Join(f.Sync(), f.Close()); err != nil {
		return out, err
	}
	dir := n.log.Dir()
	if err := n.opts.FS.Rename(n.downloadPath(), filepath.Join(dir, fileName(id))); err != nil {
		return out, err
	}
	if err := n.opts.FS.SyncDir(dir); err != nil {
		return out, err
	}
	snap, err := readSnapshot(n.opts.FS, dir, id)
	if err != nil {
		return out, err
	}
	// A crash before this line is mended by readLog.
	if err := n.log.TruncateFully(id.End); err != nil {
		return out, err
	}
	n.log.SetHighWatermark(id.End)
	out.KRaftVersion, out.Voters = snap.kraftVersion, snap.voters
	return out, nil
}

// addSnapshotBytes adds to a response the bytes of a snapshot from its position on.
func (n *Node) addSnapshotBytes(p *kmsg.FetchSnapshotResponseTopicPartition, maxBytes int) {
	id := kraft.SnapshotID{End: p.SnapshotID.EndOffset, Epoch: p.SnapshotID.Epoch}
	size, bytes, err := readPiece(n.opts.FS, filepath.Join(n.log.Dir(), fileName(id)), p.Position, min(maxBytes, kraft.MaxFetchBytes))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		p.ErrorCode = kerr.SnapshotNotFound.Code
	case err != nil:
		n.opts.Logger.Error("a metadata snapshot cannot be sent",
			slog.String("dir", n.log.Dir()), slog.Int64("offset", id.End), slog.Any("err", err))
		p.ErrorCode = kerr.UnknownServerError.Code
	case p.Position >= size:
		p.ErrorCode = kerr.PositionOutOfRange.Code
	default:
		p.Size, p.Bytes = size, bytes
	}
}

// readPiece reads up to maxBytes of a file, from a position on, and tells its size.
func readPiece(fsys vfs.FS, path string, position int64, maxBytes int) (size int64, piece []byte, err error) {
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
