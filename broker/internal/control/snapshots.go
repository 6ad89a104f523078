package control

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/control/quorum"
	"github.com/moldau-broker/moldau/broker/internal/datadir"
	"github.com/moldau-broker/moldau/broker/internal/settings"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/logstore"
)

// scrubInterval is much shorter than that of partitions, because the metadata log is small and all depends on it.
const scrubInterval = time.Hour

// WriteSnapshots writes snapshots of the metadata until ctx is done, so that the log before them can be
// deleted. It also scrubs the log, and repairs corruption by a snapshot.
func (p *Plane) WriteSnapshots(ctx context.Context) {
	tick := time.NewTicker(10 * time.Second)
	defer tick.Stop()
	w := snapshotWriter{settings: p.settings.Metadata, dir: p.dir, quorum: p.Quorum, log: p.metadataLog, images: p.images, logger: p.log, scrubbed: time.Now()}
	for failing := false; ; {
		select {
		case <-tick.C:
		case <-p.Quorum.CorruptionFound():
		case <-p.scrubWanted:
			w.scrubbed = time.Time{}
		case <-ctx.Done():
			return
		}
		err := w.step(ctx, time.Now(), failing)
		switch {
		case ctx.Err() != nil:
		case err != nil && !failing:
			p.log.Error("metadata snapshot failed; retrying every ten seconds; check the disk and its free space", slog.Any("err", err), runbook.DiskFailed.Attr())
		case err == nil && failing:
			p.log.Info("metadata snapshots are being written again")
		}
		failing = err != nil
	}
}

// StartScrub makes WriteSnapshots scrub the metadata log now. It does not wait.
func (p *Plane) StartScrub() {
	select {
	case p.scrubWanted <- struct{}{}:
	default:
	}
}

// snapshotWriter decides when a snapshot is due, and writes it. Only one goroutine may use it.
type snapshotWriter struct {
	settings settings.Metadata
	dir      *datadir.Dir
	quorum   *quorum.Node
	log      *logstore.Log
	images   *Images
	logger   *slog.Logger
	scrubbed time.Time
	// last describes the last snapshot: its offset, the size of the metadata log at that point, and the time.
	last struct {
		offset, bytes int64
		at            time.Time
	}
	// outdatedRecords is the value of Image.OutdatedRecords at the last snapshot.
	outdatedRecords int
}

// step does what is due. failing says that the last step has failed.
func (w *snapshotWriter) step(ctx context.Context, now time.Time, failing bool) (err error) {
	// Without its disk, the log would look corrupt, and the repair would write below the mount point.
	if _, err := w.dir.FS.Stat(filepath.Join(w.dir.Path, "meta.properties")); errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("the data directory is gone; if its disk was unmounted, stop the node and mount it: %w", err)
	}
	if !w.quorum.NeedsRepair() {
		err = w.writeIfDue(ctx, now)
	}
	if now.Sub(w.scrubbed) >= scrubInterval || err != nil && !failing { // Corruption may be the cause.
		w.scrubbed = now
		err = errors.Join(err, w.quorum.Scrub(ctx))
	}
	if !w.quorum.NeedsRepair() {
		return err
	}
	w.last.at = time.Time{} // Read it from the disk again.
	im := w.images.Newest()
	return w.quorum.Repair(ctx, im.Offset, now, snapshotRecords(im))
}

func snapshotRecords(im *controller.Image) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for r := range controller.SnapshotRecords(im) {
			if !yield(r.Value) {
				return
			}
		}
	}
}

// writeIfDue writes a snapshot of the newest image if one is due. After a failure the
// next call tries again.
func (w *snapshotWriter) writeIfDue(ctx context.Context, now time.Time) error {
	last, every := &w.last, w.settings
	if last.at.IsZero() {
		if err := w.loadLast(); err != nil {
			return err
		}
	}
	logBytes := w.log.Size()
	im := w.images.Newest()
	isTooOld := every.SnapshotAge > 0 && now.Sub(last.at) >= every.SnapshotAge
	old := (isTooOld || im.OutdatedRecords > w.outdatedRecords) && im.Offset > last.offset
	// After corruption, the log is behind the image until it is copied again.
	if logBytes-last.bytes < every.SnapshotBytes && !old || im.Offset > w.quorum.Status().Committed {
		return nil
	}
	if err := w.quorum.TakeSnapshot(ctx, im.Offset, now, snapshotRecords(im)); err != nil {
		return fmt.Errorf("metadata snapshot: %w", err)
	}
	w.logger.Info("metadata snapshot written", slog.Int64("offset", im.Offset), slog.Int64("took_ms", time.Since(now).Milliseconds()))
	// Read the log size again, because taking a snapshot may delete old log segments.
	last.at, last.bytes, last.offset = now, w.log.Size(), im.Offset
	w.outdatedRecords = im.OutdatedRecords
	return nil
}

// loadLast reads from disk when the last metadata snapshot
// was written, and how many bytes were appended to the log since then. If these values were reset at
// each start, frequent restarts would keep postponing the next snapshot.
func (w *snapshotWriter) loadLast() error {
	offset, at, err := w.quorum.LastSnapshot()
	if err != nil {
		return fmt.Errorf("last metadata snapshot: %w", err)
	}
	before := w.log.Size()
	for b, err := range w.log.Batches(offset, w.log.EndOffset()) {
		if err != nil {
			return err
		}
		before -= int64(len(b))
	}
	w.last.offset, w.last.bytes, w.last.at = offset, before, at
	return nil
}
