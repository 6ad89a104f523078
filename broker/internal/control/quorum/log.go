package quorum

import (
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"

	"github.com/moldau-broker/moldau/broker/internal/control/quorum/kraft"
	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// UnrecoverableLogError means that the metadata log cannot be recovered from its files, so the node must
// start with a new log.
type UnrecoverableLogError struct{ Dir, Reason string }

func (e *UnrecoverableLogError) Error() string {
	return fmt.Sprintf("metadata log %s is lost: %s; keep the data directory, which may have the only copy of its records, and see %s", e.Dir, e.Reason, runbook.MetadataCorrupt.URL())
}

// recoverLogState returns a description of the metadata log and its snapshots. It first completes any
// operations that a crash interrupted.
func recoverLogState(log *logstore.Log, fsys vfs.FS, logger *slog.Logger) (kraft.LogSummary, error) {
	var out kraft.LogSummary
	dir := log.Dir()
	if err := removeTempSnapshotFiles(fsys, dir); err != nil {
		return out, err
	}
	ids, snap, err := readNewestSnapshot(fsys, dir, logger)
	switch {
	case err != nil:
		return out, err
	case snap == nil && log.EndOffset() == 0:
		return out, &UnrecoverableLogError{dir, "it has neither records nor a snapshot (*" + snapshotSuffix + ")"}
	case snap == nil:
		ids = []kraft.SnapshotID{bootstrapID} // Apache Kafka writes no bootstrap snapshot here for static voters.
	case snap.voters != nil:
		out.VoterSets = []kraft.VoterSet{{Offset: snap.id.End - 1, KRaftVersion: snap.kraftVersion, Voters: snap.voters.Voters}}
	}
	newest := ids[len(ids)-1]
	if log.LocalStartOffset() > newest.End {
		return out, &UnrecoverableLogError{dir, fmt.Sprintf("the records from offset %d to %d are missing", newest.End, log.LocalStartOffset())}
	}
	diverged := log.LocalStartOffset() < newest.End && log.LastEpoch() >= 0 && log.LastEpoch() < newest.Epoch
	if log.EndOffset() < newest.End || diverged {
		// Either the tail of the log was lost, or the node stopped after fetching the snapshot
		// but before emptying the log. In both cases the snapshot has all committed records of the log.
		if err := log.TruncateFully(newest.End); err != nil {
			return out, err
		}
	}
	// A fetched snapshot leaves older ones behind. Their epoch is not that of the record before the log's
	// start: with it, this node would vote for shorter logs, and as a leader send snapshots without end.
	oldest := ids[slices.IndexFunc(ids, func(id kraft.SnapshotID) bool { return id.End >= log.LocalStartOffset() })]
	log.SetHighWatermark(newest.End) // Snapshots hold committed records only.
	if err := log.AdvanceStartOffset(oldest.End); err != nil {
		return out, err
	}
	out.Start, out.End, out.Flushed = log.LocalStartOffset(), log.EndOffset(), min(log.FlushedOffset(), log.EndOffset())
	out.Newest = newest
	if out.Start > 0 {
		out.Oldest = oldest
	}
	out.Epochs = listLeaderEpochs(log)
	return out, loadVoterSetsFromLog(&out, log)
}

// epochBefore returns the epoch of the record before an offset in [Start, End] of the log. It runs on the event loop.
func (n *Node) epochBefore(offset int64) int32 {
	log := n.state.Log()
	if offset == log.Start {
		return log.Oldest.Epoch
	}
	return log.EpochAt(offset - 1)
}

// latestVoterSet returns the latest voter set in the log, or the configured static voters if the
// log has none.
func latestVoterSet(log kraft.LogSummary, cfg kraft.Config) []metadata.VoterNode {
	if n := len(log.VoterSets); n > 0 {
		return log.VoterSets[n-1].Voters
	}
	return cfg.StaticVoters
}

// listLeaderEpochs lists the leader epochs of a log.
func listLeaderEpochs(log *logstore.Log) (epochs []kraft.EpochStartOffset) {
	for at, end := log.LocalStartOffset(), log.EndOffset(); at < end; {
		epoch := log.EpochForOffset(at)
		epochs = append(epochs, kraft.EpochStartOffset{Epoch: epoch, Start: at})
		if _, next := log.EndOffsetForEpoch(epoch); next > at {
			at = next
		} else {
			break
		}
	}
	return epochs
}

// loadVoterSetsFromLog reads the log after the newest snapshot and adds each voter set that it
// finds to the log summary.
func loadVoterSetsFromLog(out *kraft.LogSummary, log *logstore.Log) error {
	for b, err := range log.Batches(out.Newest.End, out.End) {
		if err != nil {
			return fmt.Errorf("metadata log %s: %w", log.Dir(), err)
		}
		if !b.IsControl() {
			continue
		}
		summary, err := kraft.SummarizeBatches([]batch.Batch{b})
		if err != nil {
			return fmt.Errorf("metadata log %s: %w", log.Dir(), err)
		}
		if s := summary[0]; s.Voters != nil {
			set := kraft.VoterSet{Offset: s.Base, Voters: s.Voters.Voters, KRaftVersion: 1}
			if s.KRaftVersion != nil {
				set.KRaftVersion = s.KRaftVersion.KRaftVersion
			}
			out.VoterSets = append(out.VoterSets, set)
		}
	}
	return nil
}

// buildControlBatch builds a batch of control records.
func buildControlBatch(nowMs int64, base int64, epoch int32, records ...metadata.ControlRecord) batch.Batch {
	b := batch.NewBuilder(batch.HeaderFields{
		BaseOffset: base, LeaderEpoch: epoch, Control: true,
		ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1,
	})
	for _, r := range records {
		b.Append(nowMs, batch.EncodeControlKey(r.ControlType()), metadata.EncodeControlRecord(r))
	}
	return b.Build()
}

// WriteBootstrapSnapshot writes the bootstrap snapshot of a new cluster. voters is nil if the voters are
// configured statically in controller.quorum.voters.
func WriteBootstrapSnapshot(fsys vfs.FS, dir string, voters *metadata.VotersRecord, records [][]byte, nowMs int64) error {
	if err := fsys.MkdirAll(dir, vfs.DirMode); err != nil {
		return err
	}
	if err := fsys.SyncDir(filepath.Dir(dir)); err != nil {
		return err
	}
	c := snapshotToWrite{id: bootstrapID, records: slices.Values(records)}
	if voters != nil {
		c.voters, c.kraftVersion = voters, 1
	}
	return writeSnapshot(fsys, dir, bootstrapID, c.encode(nowMs))
}
