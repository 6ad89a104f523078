package quorum

import (
	"log/slog"
	"time"

	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// spaceRetryPause is how often a write is repeated while the disk is full.
const spaceRetryPause = 500 * time.Millisecond

// isDiskFull reports whether err is a lack of disk space, after which the log still works.
func (n *Node) isDiskFull(err error) bool { return vfs.IsNoSpace(err) && n.log.Err() == nil }

// writeWhenSpaceIsFree repeats a write for as long as the disk is full. The state machine already counts on the write, so
// the node must not go on without it. To the other nodes it looks paused meanwhile, which Raft tolerates.
func (n *Node) writeWhenSpaceIsFree(write func() error) error {
	err := write()
	if !n.isDiskFull(err) {
		return err
	}
	n.opts.Logger.Error("the disk of the metadata log is full, so this node gets no new metadata until space is freed",
		slog.String("dir", n.log.Dir()), slog.Any("err", err), runbook.DiskFull.Attr())
	isFinal := func(err error) bool { return !n.isDiskFull(err) }
	if err = (retry.Policy{Pause: retry.Every(spaceRetryPause), IsFinal: isFinal}).Do(n.awaitsSpace, write); err == nil {
		n.opts.Logger.Info("the metadata log has disk space again", slog.String("dir", n.log.Dir()))
	}
	return err
}

// StopWaitingForSpace makes Run return an error if a write finds the disk full, now or later. Call it at shutdown,
// before waiting for anything that needs the event loop.
func (n *Node) StopWaitingForSpace() { n.stopAwaitingSpace() }
