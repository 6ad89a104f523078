package sidefiles

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/internal/journal"
	"github.com/moldau-broker/moldau/logstore/internal/logerr"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// LastStartFile exists in each data directory with which a broker has registered.
const LastStartFile = ".moldau_last_start"

const (
	deletedFile  = ".moldau_deleted"
	manifestFile = ".moldau_manifest" // It only made a startup faster.
)

// factFiles have the same bytes as their entries in the journal.
var factFiles = []struct {
	name string
	kind journal.Kind
}{
	{".moldau_flushed", journal.FlushedTopics},
	{".moldau_power_cut", journal.MayBeShort},
	{".moldau_awaits_logs", journal.AwaitsLogs},
	{".moldau_scrub", journal.ScrubProgress},
}

// IsOfDataDir reports whether a name in a data directory is that of a side file.
func IsOfDataDir(name string) bool {
	name = strings.TrimSuffix(name, ".tmp")
	for _, f := range factFiles {
		if f.name == name {
			return true
		}
	}
	return slices.Contains([]string{LastStartFile, deletedFile, manifestFile}, name)
}

// DataDir is the content of the side files of a data directory.
type DataDir struct {
	// Facts has the entries of the directory itself.
	Facts journal.Batch
	// Deleted has the logs whose earlier records were all deleted, and not moved to a bucket.
	Deleted []checkpoint.PartitionOffset
}

// ReadDataDir returns an error only if a file exists and cannot be read.
func ReadDataDir(fsys vfs.FS, dir string) (d DataDir, _ error) {
	for _, f := range factFiles {
		if value, err := vfs.ReadFile(fsys, filepath.Join(dir, f.name)); err == nil {
			d.Facts.Set(journal.Key{Kind: f.kind}, value)
		} else if !errors.Is(err, fs.ErrNotExist) {
			return d, err
		}
	}
	text, err := vfs.ReadFile(fsys, filepath.Join(dir, LastStartFile))
	if err := logerr.IfUnreadable(err); err != nil {
		return d, err
	}
	if value := convertLastStart(string(text)); value != nil {
		d.Facts.Set(journal.Key{Kind: journal.LastStart}, value)
	}
	d.Deleted, err = checkpoint.ReadOffsets(fsys, filepath.Join(dir, deletedFile))
	return d, logerr.IfUnreadable(err)
}

// convertLastStart turns each line, a broker epoch and an id in hexadecimal, into the 24 bytes of journal.LastStart.
func convertLastStart(text string) (value []byte) {
	for line := range strings.Lines(text) {
		var epoch int64
		var id []byte
		if _, err := fmt.Sscanf(line, "%d %x\n", &epoch, &id); err != nil || len(id) != 16 {
			return nil
		}
		value = append(binary.BigEndian.AppendUint64(value, uint64(epoch)), id...)
	}
	return value
}
