package quorum

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/moldau-broker/moldau/broker/internal/control/quorum/kraft"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// stateFile is Kafka's name for the file that holds the epoch and the vote.
const stateFile = "quorum-state"

// maxStateVersion is the newest data_version of the quorum-state file that this release can
// read. Version 1 is used with kraft.version 1 and adds the directory id of the candidate that
// got the vote.
const maxStateVersion = 1

// electionStateJSON is the JSON format of the quorum-state file.
type electionStateJSON struct {
	ClusterID        *string     `json:"clusterId,omitempty"` // Version 0 only.
	LeaderID         int32       `json:"leaderId"`
	LeaderEpoch      int32       `json:"leaderEpoch"`
	VotedID          int32       `json:"votedId"`
	VotedDirectoryID *string     `json:"votedDirectoryId,omitempty"` // From version 1 on.
	AppliedOffset    *int64      `json:"appliedOffset,omitempty"`    // Version 0 only.
	CurrentVoters    []voterJSON `json:"currentVoters,omitzero"`     // Version 0 only.
	CatchingUp       bool        `json:"catchingUp,omitempty"`       // Kafka does not have this field, and ignores it.
	DataVersion      *int16      `json:"data_version"`

	// Kafka ignores these fields, too, and drops them when it starts.
	LostEnd         int64 `json:"lostEnd,omitempty"`
	LostEpoch       int32 `json:"lostEpoch,omitempty"`
	StoresSyncedEnd bool  `json:"storesSyncedEnd,omitempty"` // The writer keeps syncedEndFile up to date.
}

// encodeElectionState returns the contents of the quorum-state file. For kraft.version 0, it includes
// the additional fields that Kafka requires, such as the static voters.
func encodeElectionState(e kraft.ElectionState, kraftVersion int16, static ...metadata.VoterNode) []byte {
	j := electionStateJSON{LeaderID: e.LeaderID, LeaderEpoch: e.Epoch, VotedID: e.Voted.ID, DataVersion: new(min(kraftVersion, maxStateVersion))}
	j.CatchingUp = e.LacksRecords()
	j.LostEnd, j.LostEpoch, j.StoresSyncedEnd = e.Lost.End, e.Lost.Epoch, true
	if kraftVersion == 0 {
		j.ClusterID, j.AppliedOffset, j.CurrentVoters = new(""), new(int64(0)), []voterJSON{}
		for _, v := range static {
			j.CurrentVoters = append(j.CurrentVoters, voterJSON{v.ID})
		}
	} else {
		j.VotedDirectoryID = new(e.Voted.DirectoryID.String())
	}
	out, err := json.Marshal(j)
	if err != nil {
		panic(fmt.Sprintf("BUG: quorum state %+v has no JSON: %v", e, err))
	}
	return out
}

// A stateFileVersionError means that a newer release wrote the quorum-state file. Its value is the
// file's data_version.
type stateFileVersionError int16

func (e stateFileVersionError) Error() string {
	return fmt.Sprintf("data_version is %d, this release reads up to %d: use the release that wrote it, or a newer one", int16(e), maxStateVersion)
}

// decodeElectionState parses the contents of the quorum-state file.
func decodeElectionState(in []byte) (kraft.ElectionState, error) {
	j := electionStateJSON{LeaderID: -1, VotedID: -1}
	if err := json.Unmarshal(in, &j); err != nil {
		return kraft.ElectionState{}, err
	}
	if j.DataVersion == nil {
		return kraft.ElectionState{}, errors.New("data_version is missing")
	}
	if *j.DataVersion < 0 || *j.DataVersion > maxStateVersion {
		return kraft.ElectionState{}, stateFileVersionError(*j.DataVersion)
	}
	if j.LeaderEpoch < 0 {
		return kraft.ElectionState{}, fmt.Errorf("leaderEpoch %d is negative", j.LeaderEpoch)
	}
	e := kraft.ElectionState{Epoch: j.LeaderEpoch, LeaderID: j.LeaderID, Voted: kraft.ReplicaKey{ID: j.VotedID}, CatchingUp: j.CatchingUp}
	if j.CatchingUp && j.LostEnd > 0 {
		e.CatchingUp, e.Lost = false, kraft.EpochEndOffset{Epoch: j.LostEpoch, End: j.LostEnd}
	}
	if j.VotedDirectoryID != nil && *j.VotedDirectoryID != "" {
		var ok bool
		if e.Voted.DirectoryID, ok = kafkaid.Parse(*j.VotedDirectoryID); !ok {
			return kraft.ElectionState{}, fmt.Errorf("votedDirectoryId %q is not a directory id", *j.VotedDirectoryID)
		}
	}
	return e, nil
}

// readElectionState reads the quorum-state file in dir. A missing file means that the node has never
// voted. If the content is invalid, the error is a *corruptFileError.
func readElectionState(fsys vfs.FS, dir string) (kraft.ElectionState, error) {
	path := filepath.Join(dir, stateFile)
	in, err := vfs.ReadFile(fsys, path)
	if errors.Is(err, fs.ErrNotExist) {
		return kraft.NoElection, nil
	}
	if err != nil {
		return kraft.ElectionState{}, err
	}
	e, err := decodeElectionState(in)
	if _, newer := errors.AsType[stateFileVersionError](err); newer {
		return kraft.ElectionState{}, fmt.Errorf("%s cannot be read: %w", path, err)
	}
	if err != nil {
		return kraft.ElectionState{}, &corruptFileError{path, err}
	}
	return e, nil
}

// peekElectionState returns the fields of the quorum-state file, or zeros. readElectionState reports a corrupt file.
func peekElectionState(fsys vfs.FS, dir string) (stored electionStateJSON) {
	if in, err := vfs.ReadFile(fsys, filepath.Join(dir, stateFile)); err != nil || json.Unmarshal(in, &stored) != nil {
		return electionStateJSON{}
	}
	return stored
}

// writeElectionState atomically writes and syncs the quorum-state file in dir.
func writeElectionState(fsys vfs.FS, dir string, e kraft.ElectionState, kraftVersion int16, static ...metadata.VoterNode) error {
	return vfs.WriteFileAtomic(fsys, filepath.Join(dir, stateFile), encodeElectionState(e, kraftVersion, static...))
}

// CopyElectionStateFile copies the quorum-state file to the directory of a new metadata log. The
// file holds the node's epoch and vote, so the copy prevents a second vote in the same epoch.
func CopyElectionStateFile(fsys vfs.FS, from, to string) error {
	in, err := vfs.ReadFile(fsys, filepath.Join(from, stateFile))
	if errors.Is(err, fs.ErrNotExist) || from == to {
		return nil
	}
	if err != nil {
		return err
	}
	return vfs.WriteFileAtomic(fsys, filepath.Join(to, stateFile), in)
}
