// Package repair finds the faults of an open log that no reader has met, and removes corrupt ranges. See
// docs/internals/adr/0040-seals.md and 0041-rebuild-and-salvage.md.
//
//   - A Scrubber reads segments past the page cache, and mends what needs no other replica (scrub.go).
//   - A Refiller puts the batches of another replica into a corrupt range, if they match the sums (refill.go).
//   - A Salvage gives up the offsets that no replica has (salvage.go), and keeps the others (copies.go). Package salvage has its rules.
//   - Evidence keeps the bytes that a repair or a startup removes (evidence.go).
//
// Each has an interface for the log that it works on. The broker decides when to call which, and fetches the batches. A
// rebuild replaces the whole Log, so package logstore has it.
package repair

import (
	"log/slog"
	"sync"

	"github.com/moldau-broker/moldau/logstore/internal/logerr"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/logstore/internal/verify"
)

// Log is what all repairs need of a log.
type Log interface {
	// The lock keeps the log from changing. Methods that end in Locked need it.
	sync.Locker

	// List returns the present segments.
	List() segment.List
	SegmentDir() *segment.Dir
	Verifier() *verify.Verifier
	Logger() *slog.Logger
	CheckWritableLocked() error
	// ProbeDisk fails while the disk reads nothing at all.
	ProbeDisk() error
}

func storageError(l Log, op string, err error) error {
	return logerr.Storage(op, l.SegmentDir().Path(), err)
}
