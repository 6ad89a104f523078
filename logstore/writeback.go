package logstore

import (
	"time"

	"github.com/moldau-broker/moldau/logstore/internal/segment"
)

// A sync of the write-ahead log waits behind all other writes to its disk. So the batches that it has copies of must reach their
// segments in small steps, and not all at the checkpoint.

const (
	// writeBackBytes is how much a segment grows before those bytes are sent to the disk.
	writeBackBytes = 1 << 20
	// writeBackShare is the part of the time between two checkpoints over which a checkpoint spreads its writes. The rest is for its syncs.
	writeBackShare = 3
	// minWriteBackPause keeps a checkpoint of many logs from waking up for each of them.
	minWriteBackPause = 2 * time.Millisecond
)

// startEarlyWriteBack is called for each range that a round copies. If the range completes a part of writeBackBytes, it has that part written.
func (c *syncer) startEarlyWriteBack(seg *segment.Segment, from, to int64) {
	first, end := from/writeBackBytes*writeBackBytes, to/writeBackBytes*writeBackBytes
	if first == end {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.startLocked(func() []*Log {
		seg.StartWriteBack(first, end-first)
		return nil
	})
}

// writeBackSlowly sends the unsynced batches of the logs to the disk, one log after the other. filledFor is the time in which they were
// appended. It returns at once on a system that cannot do that.
func (c *syncer) writeBackSlowly(logs []*Log, filledFor time.Duration) {
	began, total := c.store.now(), min(filledFor, c.opt.CheckpointInterval)/writeBackShare
	for i, l := range logs {
		seg := l.state.Load().activeSegment() // The maintenance syncs the others.
		if l.closed.Load() || !seg.HasUnsyncedBatches() {
			continue
		}
		if synced, _, _ := seg.Marks(); !seg.StartWriteBack(synced.Position, seg.Size()-synced.Position) {
			return
		}
		if pause := total/time.Duration(len(logs))*time.Duration(i) - c.store.now().Sub(began); pause >= minWriteBackPause {
			select {
			case <-time.After(pause):
			case <-c.stopped:
				return
			}
		}
	}
}
