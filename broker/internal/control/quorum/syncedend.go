package quorum

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/moldau-broker/moldau/logstore/vfs"
)

// syncedEndFile holds an offset up to which the metadata log was synced. It tells damage from a
// crash: a crash can remove only records after this offset. The file is beside the log's directory,
// so that it survives if that directory is deleted or replaced by an older copy.
//
// A node raises the offset after each sync of the log and does not sync the file, because a value
// that is too low is still true. It syncs the file when it lowers the offset.
const syncedEndFile = ".moldau_metadata_end"

func syncedEndPath(logDir string) string { return filepath.Join(filepath.Dir(logDir), syncedEndFile) }

// encodeSyncedEnd returns the offset and its checksum. The length is fixed, so that an overwrite needs no disk space.
func encodeSyncedEnd(end int64) []byte {
	digits := fmt.Appendf(nil, "%020d", end)
	return fmt.Appendf(digits, " %08x\n", crc32.ChecksumIEEE(digits))
}

// readSyncedEnd returns the offset in syncedEndFile, or -1 if the file is missing or damaged.
func readSyncedEnd(fsys vfs.FS, logDir string) (int64, error) {
	text, err := vfs.ReadFile(fsys, syncedEndPath(logDir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return -1, err
	}
	digits, _, _ := strings.Cut(string(text), " ")
	if end, err := strconv.ParseInt(digits, 10, 64); err == nil && string(encodeSyncedEnd(end)) == string(text) {
		return end, nil
	}
	return -1, nil
}

// WriteSyncedEnd durably records that the metadata log in logDir is synced up to the offset end.
func WriteSyncedEnd(fsys vfs.FS, logDir string, end int64) error {
	return vfs.WriteFileAtomic(fsys, syncedEndPath(logDir), encodeSyncedEnd(end))
}

// raiseSyncedEnd stores the synced end of the log. A failure is not fatal, because the old offset is still true.
func (n *Node) raiseSyncedEnd() {
	end := min(n.log.FlushedOffset(), n.log.EndPosition().Offset)
	if end <= n.syncedEnd {
		return
	}
	n.syncedEnd = end // Also after an error, because the write may have reached the file.
	f, err := n.opts.FS.OpenFile(syncedEndPath(n.log.Dir()), os.O_CREATE|os.O_WRONLY, 0o644)
	if err == nil {
		_, err = f.WriteAt(encodeSyncedEnd(end), 0)
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		n.opts.Logger.Warn("the end offset of the metadata log was not stored, so a start may miss damage at its end", slog.Any("err", err))
	}
}

// lowerSyncedEnd must precede a truncation of the log, or the next start would report lost records.
func (n *Node) lowerSyncedEnd(end int64) error {
	if end >= n.syncedEnd {
		return nil
	}
	n.syncedEnd = end
	return WriteSyncedEnd(n.opts.FS, n.log.Dir(), end)
}
