package repair

import (
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/moldau-broker/moldau/logstore/internal/recovery"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
)

// EvidenceLog is what Evidence needs of a log.
type EvidenceLog interface {
	Log

	ScheduleDeletion(due time.Time, run func() error)
}

// Evidence has the files in a log's directory that hold bytes which were removed from its segments. Only the holder of the
// log's lock may use it, or the goroutine that loads the log.
type Evidence struct{ log EvidenceLog }

// NewEvidence returns the evidence of a log.
func NewEvidence(log EvidenceLog) Evidence { return Evidence{log} }

const (
	// evidenceRetention is how long the bytes are kept that were removed from a log. They are evidence for those who look for the cause.
	evidenceRetention = 24 * time.Hour
	// maxKeptBytes keeps the refill of a whole file from needing its size a third time.
	maxKeptBytes = 16 << 20
)

// Keep copies the bytes of a corrupt range to a file of their own, and returns its path. It only logs a failure, and returns "".
func (e Evidence) Keep(seg *segment.Segment, h segment.CorruptRange) (path string) {
	name := recovery.KeptName(seg.BaseOffset(), h.Position)
	f, err := e.log.SegmentDir().Open(name, os.O_CREATE|os.O_TRUNC|os.O_WRONLY)
	if err == nil {
		e.Expire(name, time.Now())
		// The caller removes the bytes from the segment next, and a power cut must not take both copies.
		_, err = seg.Salvage(io.NewOffsetWriter(f, 0), h.Position, h.SizeBytes, e.log.ProbeDisk)
		if err = errors.Join(err, f.Sync(), f.Close(), e.log.SegmentDir().Sync()); err != nil {
			err = errors.Join(err, e.log.SegmentDir().DeleteTree(name)) // It must not fill the disk.
		}
	}
	if err != nil {
		e.log.Logger().Warn("bytes that are removed from a damaged segment could not be kept", slog.String("path", e.path(name)), slog.Any("err", err))
		return ""
	}
	return e.path(name)
}

// ExpireAll schedules the deletion of the files that an earlier process has quarantined.
func (e Evidence) ExpireAll(dir recovery.Listing) {
	for name, stat := range dir.Files {
		if recovery.IsKept(name) {
			e.Expire(name, time.Unix(0, stat.ModTimeNs))
		}
	}
}

// Expire schedules the deletion of a file that was quarantined at the given time.
func (e Evidence) Expire(name string, since time.Time) {
	e.log.ScheduleDeletion(since.Add(evidenceRetention), func() error { return e.log.SegmentDir().DeleteTree(name) })
}

func (e Evidence) path(name string) string { return filepath.Join(e.log.SegmentDir().Path(), name) }
