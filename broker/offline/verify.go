package offline

import (
	"context"

	"github.com/moldau-broker/moldau/broker/internal/datadir"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// Finding is a result of Verify.
type Finding struct {
	// Severity is "damaged" if records cannot be read or are missing, "faulty" if only an index or another file that
	// describes them is wrong, "unchecked" if a file could not be checked, and "note" if nothing is wrong.
	Severity string
	Path     string
	// From and To are the offsets that may be lost: [From, To). Both are 0 if they are unknown or there are none. To
	// is math.MaxInt64 if only the end is unknown.
	From, To int64
	Text     string
}

// VerifyProgress says how many partitions Verify has read, and how many bytes of their segments.
type VerifyProgress struct {
	Partitions, DonePartitions int
	Bytes, DoneBytes           int64
}

// Verify checks all records and indexes in the data directories of a stopped node, of Moldau or of Apache Kafka. It
// changes no file, and no node can start there meanwhile. It calls progress at least once, and never concurrently.
// The error wraps fs.ErrNotExist if a path is no data directory.
func Verify(ctx context.Context, fsys vfs.FS, dirs []string, progress func(VerifyProgress)) (findings []Finding, err error) {
	found, err := datadir.Verify(ctx, fsys, dirs, func(p datadir.VerifyProgress) { progress(VerifyProgress(p)) })
	for _, f := range found {
		findings = append(findings, Finding{string(f.Severity), f.Path, f.From, f.To, f.Text})
	}
	return findings, err
}
