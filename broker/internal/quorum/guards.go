package quorum

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/moldau-broker/moldau/broker/internal/quorum/kraft"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// This file has safety checks. They prevent a node from starting or voting when doing so could
// destroy committed metadata.

// conflictFile is the name of a marker file that prevents the node from starting. A node writes this
// file and stops if it has committed records that the leader lacks. After a restart, the node would
// no longer know that these records were committed. It could then truncate its log and delete the
// last copy of them.
const conflictFile = "quorum-conflict"

// writeFatalErrorMarker writes the text of the given error to conflictFile. It returns that error,
// joined with any write error.
func writeFatalErrorMarker(fsys vfs.FS, dir string, reason error) error {
	return errors.Join(reason, vfs.WriteFileAtomic(fsys, filepath.Join(dir, conflictFile), []byte(reason.Error())))
}

// checkNoFatalErrorMarker returns an error if the file quorum-conflict exists. A node writes this
// file when it stops because the leader lacks committed records.
func checkNoFatalErrorMarker(fsys vfs.FS, dir string) error {
	path := filepath.Join(dir, conflictFile)
	reason, err := vfs.ReadFile(fsys, path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return fmt.Errorf("this node had stopped because %s; back up %s, decide which log is right, then delete %s", reason, dir, path)
}

// voterJSON is an element of currentVoters in the file quorum-state.
type voterJSON struct {
	ID int32 `json:"voterId"`
}

// checkAtMostOneVoterChanged returns an error if the static voters differ by more than one node from
// the voters of the previous run. With a larger change, the new voters could elect a leader
// without a majority of the old voters.
func checkAtMostOneVoterChanged(fsys vfs.FS, dir string, voters []metadata.VoterNode) error {
	path := filepath.Join(dir, stateFile)
	var stored electionStateJSON
	if in, err := vfs.ReadFile(fsys, path); err != nil || json.Unmarshal(in, &stored) != nil || len(stored.CurrentVoters) < 2 {
		return nil // readElectionState reports a damaged file.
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
	return fmt.Errorf("this node belongs to a cluster with the voters %v, but controller.quorum.voters names others or none: "+
		"start it with its own settings; if the old list was wrong, delete %s", before, path)
}

// logEndFile is the name of the file in which a voter saves the end offset of its metadata log at
// shutdown. At the next start, the voter uses it to detect whether the log has lost records.
const logEndFile = "quorum-log-end"

// writeLogEndOffsetFile saves the end offset of the synced records in logEndFile. It does nothing if
// this node has failed or is not a controller, or if the quorum has fewer than two voters.
func (n *Node) writeLogEndOffsetFile() error {
	if n.failed != nil || !n.opts.Quorum.Controller || len(n.state.Voters().Voters) < 2 {
		return nil
	}
	end := min(n.log.FlushedOffset(), n.log.EndPosition().Offset)
	return vfs.WriteFileAtomic(n.opts.FS, filepath.Join(n.log.Dir(), logEndFile), strconv.AppendInt(nil, end, 10))
}

// suspendVotingIfRecordsLost checks whether the log lost records while the node was stopped. If
// so, it persists election.CatchingUp, so that the node does not vote until it has caught up.
//
// The check uses the end offset that was saved in logEndFile at shutdown. The file is then deleted,
// so that a later, normal truncation is not mistaken for data loss.
func suspendVotingIfRecordsLost(opts Options, log kraft.LogSummary, election *kraft.ElectionState) error {
	dir := opts.Log.Dir()
	path := filepath.Join(dir, logEndFile)
	text, err := vfs.ReadFile(opts.FS, path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if endAtStop, err := strconv.ParseInt(string(text), 10, 64); err == nil && log.End < endAtStop {
		opts.Logger.Error("the metadata log lost records while the node was stopped, copying them from the other controllers",
			slog.String("dir", dir), slog.Int64("from_offset", log.End), slog.Int64("to_offset", endAtStop))
		election.CatchingUp = true
		var kraftVersion int16
		if sets := log.VoterSets; len(sets) > 0 {
			kraftVersion = sets[len(sets)-1].KRaftVersion
		}
		if err := writeElectionState(opts.FS, dir, *election, kraftVersion, opts.Quorum.StaticVoters...); err != nil {
			return err
		}
	}
	return errors.Join(opts.FS.Remove(path), opts.FS.SyncDir(dir))
}
