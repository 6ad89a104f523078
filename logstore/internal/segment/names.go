package segment

import (
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
)

// File name suffixes of segment files and producer snapshots, and the extra suffixes that are
// appended while a file is being replaced or removed.
const (
	LogSuffix       = ".log"
	IndexSuffix     = ".index"
	TimeIndexSuffix = ".timeindex"
	TxnIndexSuffix  = ".txnindex"
	SnapshotSuffix  = ".snapshot"

	DeletedSuffix = ".deleted" // To be deleted after a delay.
	CleanedSuffix = ".cleaned" // Being written by compaction.
	SwapSuffix    = ".swap"    // Complete, and about to replace older segments.
)

// digits is the length of the zero-padded base offset in a segment's file names.
const digits = 20

// FileName returns the name of a segment's file: the base offset with 20 digits, and the
// suffix.
func FileName(base int64, suffix string) string {
	return fmt.Sprintf("%0*d%s", digits, base, suffix)
}

// ParseFileName splits a file name into base offset and suffix. It returns false if name is
// not a segment file name.
func ParseFileName(name string) (base int64, suffix string, ok bool) {
	if len(name) <= digits || name[digits] != '.' || strings.ContainsAny(name[:digits], "+-_") {
		return 0, "", false
	}
	base, err := strconv.ParseInt(name[:digits], 10, 64)
	return base, name[digits:], err == nil
}

// SharedDirPath holds the path of a log's directory. All segments of the log share one Dir, so that they all
// see the new path if the directory is renamed.
type SharedDirPath struct {
	path  atomic.Pointer[string]
	opens sync.RWMutex // Read-locked while a segment opens a file; see BlockOpens.

	// Only the goroutine that writes the log uses the following fields.
	deletedBelow int64 // No segment at or above this base offset was deleted yet.
	reused       int   // How many deleted segments got a number.
}

// nextDeletedSuffix returns the suffix for the files of a segment that is deleted now. No two segments get the same
// names, because a slow reader may still open the files of the earlier one.
func (d *SharedDirPath) nextDeletedSuffix(base int64) string {
	if base >= d.deletedBelow {
		d.deletedBelow = base + 1
		return DeletedSuffix
	}
	d.reused++
	return "." + strconv.Itoa(d.reused) + DeletedSuffix
}

// NewSharedDirPath returns a Dir at path.
func NewSharedDirPath(path string) *SharedDirPath {
	d := new(SharedDirPath)
	d.SetPath(path)
	return d
}

// Path returns the current path.
func (d *SharedDirPath) Path() string { return *d.path.Load() }

// SetPath sets the path after the directory was renamed.
func (d *SharedDirPath) SetPath(path string) { d.path.Store(&path) }

// BlockOpens makes segments wait with opening a file until the result is called. A reader then never looks
// for a file between a rename of the directory and SetPath, and takes it for lost.
func (d *SharedDirPath) BlockOpens() (allow func()) {
	d.opens.Lock()
	return d.opens.Unlock
}

// Join returns the path of a file in the directory.
func (d *SharedDirPath) Join(name string) string { return filepath.Join(d.Path(), name) }
