package quorum

import (
	"context"
	"fmt"
	"iter"
	"log/slog"
	"path/filepath"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/control/quorum/kraft"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// TakeSnapshot writes a snapshot that ends at the given offset. It then deletes old snapshots and
// log records that exceed the retention limits. The offset must be committed and on a batch
// boundary. The records iterator yields the metadata state at that offset, encoded as metadata
// records.
//
// The file is written on the caller's goroutine. The event loop is blocked only briefly.
func (n *Node) TakeSnapshot(ctx context.Context, offset int64, now time.Time, records iter.Seq[[]byte]) error {
	if offset <= n.log.LocalStartOffset() {
		return nil // The log begins at a snapshot that has these records, for example a fetched one.
	}
	c, ok, err := n.planSnapshot(ctx, offset, records)
	if err != nil {
		return err
	}
	if !ok {
		return fmt.Errorf("a metadata snapshot at offset %d: the committed log goes from %d to %d", offset, n.log.LocalStartOffset(), n.Status().Committed)
	}
	known, timestampMs, err := n.checkSnapshotEndOffset(c.id)
	if known || err != nil {
		return err
	}
	c.lastTimestampMs = timestampMs
	began := time.Now()
	content := c.encode(now.UnixMilli())
	if err := writeSnapshot(n.opts.FS, n.log.Dir(), c.id, content); err != nil {
		return err
	}
	derr := n.runOnEventLoop(ctx, func() { err = n.enforceRetention(now, false) })
	n.opts.Logger.LogAttrs(ctx, slog.LevelDebug, "metadata snapshot written",
		slog.Int64("offset", offset), slog.Int("size_bytes", len(content)), slog.Int64("took_us", time.Since(began).Microseconds()))
	return firstError(derr, err)
}

// planSnapshot describes the snapshot that ends at an offset. ok is false unless the committed log reaches that offset.
func (n *Node) planSnapshot(ctx context.Context, offset int64, records iter.Seq[[]byte]) (c snapshotToWrite, ok bool, err error) {
	err = n.runOnEventLoop(ctx, func() {
		if ok = offset > 0 && offset <= n.state.HighWatermark() && offset >= n.log.LocalStartOffset(); !ok {
			return
		}
		c = snapshotToWrite{id: kraft.SnapshotID{End: offset, Epoch: n.epochBefore(offset)}, records: records}
		if set := n.state.VotersAtOffset(offset); set.KRaftVersion > 0 {
			c.kraftVersion, c.voters = set.KRaftVersion, &metadata.VotersRecord{Voters: set.Voters}
		}
	})
	return c, ok, err
}

// LastSnapshot returns the end offset of the newest snapshot, and the time when that snapshot was
// written.
func (n *Node) LastSnapshot() (offset int64, written time.Time, err error) {
	ids, err := listSnapshots(n.opts.FS, n.log.Dir())
	if err != nil || len(ids) == 0 {
		return 0, time.Time{}, err
	}
	newest := ids[len(ids)-1]
	st, err := n.opts.FS.Stat(filepath.Join(n.log.Dir(), snapshotFileName(newest)))
	if err != nil {
		return 0, time.Time{}, err
	}
	return newest.End, st.ModTime(), nil
}

// checkSnapshotEndOffset checks that the snapshot's end offset is on a batch boundary, and returns the
// timestamp of the batch that ends there. known is true if the snapshot already exists.
func (n *Node) checkSnapshotEndOffset(id kraft.SnapshotID) (known bool, timestampMs int64, err error) {
	ids, err := listSnapshots(n.opts.FS, n.log.Dir())
	if err != nil || slices.Contains(ids, id) {
		return err == nil, 0, err
	}
	for b, err := range n.log.Batches(id.End-1, id.End) {
		if err != nil {
			return false, 0, err
		}
		if b.NextOffset() == id.End {
			return false, b.MaxTimestamp(), nil
		}
	}
	return false, 0, fmt.Errorf("a metadata snapshot at offset %d: no batch ends there", id.End)
}

// enforceRetention deletes the oldest snapshots while the retention limits are exceeded, and deletes the
// log records below the oldest remaining snapshot. It always keeps the newest snapshot, and with onlyNewest no other.
func (n *Node) enforceRetention(now time.Time, onlyNewest bool) error {
	ids, err := listSnapshots(n.opts.FS, n.log.Dir())
	if err != nil || len(ids) == 0 {
		return err
	}
	if newest := ids[len(ids)-1]; newest.End > max(n.state.HighWatermark(), n.state.Log().Newest.End) {
		return removeSnapshot(n.opts.FS, n.log.Dir(), newest) // Corruption has emptied the log while this one was written.
	}
	total := n.log.Size()
	infos := make([]struct {
		size int64
		made time.Time
	}, len(ids))
	for i, id := range ids {
		st, err := n.opts.FS.Stat(filepath.Join(n.log.Dir(), snapshotFileName(id)))
		if err != nil {
			return err
		}
		infos[i].size, infos[i].made = st.Size(), st.ModTime()
		total += st.Size()
	}
	large := func() bool { return n.opts.RetentionBytes >= 0 && total > n.opts.RetentionBytes }
	old := func() bool { return n.opts.RetentionAge >= 0 && now.Sub(infos[0].made) > n.opts.RetentionAge }
	// A fetched snapshot leaves older ones behind, from which the log does not go on.
	for len(ids) > 1 && (onlyNewest || ids[0].End < n.log.LocalStartOffset() || large() || old()) {
		if err := removeSnapshot(n.opts.FS, n.log.Dir(), ids[0]); err != nil {
			return err
		}
		before := n.log.Size()
		total -= infos[0].size
		ids, infos = ids[1:], infos[1:]
		if err := n.log.AdvanceStartOffset(ids[0].End); err != nil {
			return err
		}
		if _, err := n.log.ApplyRetention(now); err != nil {
			return err
		}
		total -= before - n.log.Size()
	}
	if err := n.log.AdvanceStartOffset(ids[0].End); err != nil { // Someone may have deleted the older snapshots.
		return err
	}
	taken := kraft.SnapshotsChanged{Newest: ids[len(ids)-1]}
	if n.log.LocalStartOffset() > 0 {
		taken.Oldest = ids[0]
	}
	n.stepStateMachine(taken, fetchResponsePayload{})
	return nil
}

func firstError(errs ...error) error {
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}
