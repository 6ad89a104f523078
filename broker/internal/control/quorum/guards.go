package quorum

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"

	"github.com/moldau-broker/moldau/broker/internal/control/quorum/kraft"
	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// This file has safety checks. They prevent a node from starting or voting when doing so could
// destroy committed metadata.

// conflictFile is the name of a marker file that prevents the node from starting. A node writes this
// file and stops if it has committed records that the leader lacks. After a restart, the node might
// no longer know that these records were committed. It could then truncate its log and delete the
// last copy of them. A controller of a new cluster also writes the file if it learns of an earlier cluster (newcluster.go).
const conflictFile = "quorum-conflict"

// writeFatalErrorMarker writes the text of the given error to conflictFile. It returns that error,
// joined with any write error.
func writeFatalErrorMarker(fsys vfs.FS, dir string, reason error) error {
	return errors.Join(fmt.Errorf("%w; see %s", reason, runbook.MajorityGone.URL()), vfs.WriteFileAtomic(fsys, filepath.Join(dir, conflictFile), []byte(reason.Error())))
}

// stopForConflict stops the node, and keeps it from starting again. It runs on the event loop.
func (n *Node) stopForConflict(reason error) {
	if n.failed == nil {
		n.failed = writeFatalErrorMarker(n.opts.FS, n.log.Dir(), reason)
	}
}

// checkNoFatalErrorMarker returns an error if the file quorum-conflict exists. A node writes this
// file when it stops because two metadata logs contradict each other.
func checkNoFatalErrorMarker(fsys vfs.FS, dir string) error {
	path := filepath.Join(dir, conflictFile)
	reason, err := vfs.ReadFile(fsys, path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return fmt.Errorf("this node had stopped because %s; back up %s, decide which log is right, then delete %s; see %s", reason, dir, path, runbook.MajorityGone.URL())
}

// logSecondLeader logs, once for each epoch, that the epoch has two leaders. The node does not stop,
// because the nodes of the working majority hear of the conflict, too.
func (n *Node) logSecondLeader(other int32) {
	if n.splitEpoch == n.state.Epoch() {
		return
	}
	n.splitEpoch = n.state.Epoch()
	n.opts.Logger.Error("one epoch of the metadata quorum has two leaders, probably because a controller was restored from a copy; "+
		"the metadata logs may differ. Ask moldau cluster which node leads now. Stop each node that logs this with another node as its leader, "+
		"move only its metadata log out of the data directory, and start it again; one node at a time, and only while the quorum has a leader",
		slog.Int("epoch", int(n.splitEpoch)), slog.Int("leader", int(n.state.Leader().ID)), slog.Int("other_leader", int(other)),
		slog.String("metadata_log", n.log.Dir()), runbook.TwoLeaders.Attr())
}

// voterJSON is an element of currentVoters in the file quorum-state.
type voterJSON struct {
	ID int32 `json:"voterId"`
}

const useOwnSettings = "start it with its own settings (in a container, `moldau environment` prints those that it has found)"

// checkAtMostOneVoterChanged returns an error if the static voters differ by more than one node from
// the voters of the previous run. With a larger change, the new voters could elect a leader
// without a majority of the old voters.
func checkAtMostOneVoterChanged(fsys vfs.FS, dir string, voters []metadata.VoterNode) error {
	stored := peekElectionState(fsys, dir)
	if len(stored.CurrentVoters) < 2 {
		return nil
	}
	var before []int32
	kept := 0
	for _, old := range stored.CurrentVoters {
		before = append(before, old.ID)
		if slices.ContainsFunc(voters, func(v metadata.VoterNode) bool { return v.ID == old.ID }) {
			kept++
		}
	}
	if len(before)+len(voters)-2*kept <= 1 {
		return nil
	}
	return fmt.Errorf("this node belongs to a cluster with the voters %v, but controller.quorum.voters names others or "+
		"none: %s; to change the voters, add or remove only one per restart", before, useOwnSettings)
}

// CheckBeforeOpen has those checks of Open that need only a scan of the log in dir. It changes no file, so
// a node that is refused here leaves its directories as they were. listens says whether it has a controller listener.
func CheckBeforeOpen(fsys vfs.FS, dir string, log LogScan, cfg kraft.Config, listens bool) error {
	if err := checkNoFatalErrorMarker(fsys, dir); err != nil || !cfg.Controller {
		return err
	}
	switch {
	case log.Voters == nil && log.End > 0:
		return checkAtMostOneVoterChanged(fsys, dir, cfg.StaticVoters)
	case log.Voters != nil && len(log.Voters.Voters) > 1 && !listens:
		return fmt.Errorf("this node belongs to a cluster with %d voters, but has no controller listener: %s", len(log.Voters.Voters), useOwnSettings)
	}
	return nil
}

// recordLossAtStart checks whether the log lost synced records while the node was stopped. If so, it stores that in
// the election state, and drops the records after the newest snapshot, as the state machine does for corruption. The only
// voter cannot copy them again, so it gets an error. The results describe the log and its synced end afterwards.
// storedEnd is where the segments ended, before a snapshot could take their place.
func recordLossAtStart(opts Options, storedEnd int64, log kraft.LogSummary, election *kraft.ElectionState) (kraft.LogSummary, *syncedEnd, error) {
	dir, synced := opts.Log.Dir(), &syncedEnd{fs: opts.FS, log: opts.Log}
	had, err := readSyncedEnd(opts.FS, dir)
	if synced.mu.at = had; err != nil {
		return log, nil, err
	}
	if log.End >= had.End && !opts.LostRecords {
		if storedEnd < had.End && had.Epoch >= 0 { // A restore and a repair write a snapshot without a log, and no epoch.
			opts.Logger.Warn("the metadata log lost records while the node was stopped, but a snapshot has them all; check the disk",
				slog.String("dir", dir), slog.Int64("from_offset", storedEnd))
		}
		if had.Epoch >= 0 {
			return log, synced, nil
		}
		// Another program may have acknowledged these records. The file must cover them before quorum-state says so.
		if err := opts.Log.Flush(); err != nil {
			return log, nil, err
		}
		log.Flushed = log.End
		return log, synced, synced.store(log.SyncedEnd())
	}
	if voters := latestVoterSet(log, opts.Quorum); len(voters) == 1 && voters[0].ID == opts.Quorum.Replica.ID && !election.LacksRecords() {
		return log, nil, &UnrecoverableLogError{dir, fmt.Sprintf("the records from offset %d on are missing", log.End)}
	}
	opts.Logger.Error("the metadata log lost records while the node was stopped, copying them from the other controllers",
		slog.String("dir", dir), slog.Int64("from_offset", log.End), runbook.NodeLostData.Attr())
	if opts.Quorum.Controller {
		if had.End == 0 {
			had.Epoch = -1 // Only other files show that there were records.
		}
		election.RememberLoss(had)
		var kraftVersion int16
		if sets := log.VoterSets; len(sets) > 0 {
			kraftVersion = sets[len(sets)-1].KRaftVersion
		}
		if err := writeElectionState(opts.FS, dir, *election, kraftVersion, opts.Quorum.StaticVoters...); err != nil {
			return log, nil, err
		}
	}
	if err := synced.emptyLog(log.Newest); err != nil {
		return log, nil, err
	}
	log, err = recoverLogState(opts.Log, opts.FS, opts.Logger)
	return log, synced, err
}
