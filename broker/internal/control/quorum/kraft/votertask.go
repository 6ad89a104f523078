package kraft

import (
	"slices"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// VoterTask is a request that a controller must send to the leader, so that the voter set describes the
// controller correctly (KIP-853). The zero value means that there is nothing to send.
type VoterTask struct {
	Kind  VoterTaskKind
	Epoch int32 // Of the leader that gets the request.
	// OldDirectoryID is the directory id with which the voter set lists this node. It is set for RemoveOldDisk.
	OldDirectoryID kafkaid.ID
}

// VoterTaskKind says which request a VoterTask is.
type VoterTaskKind int8

const (
	// NoVoterTask is the kind of the zero VoterTask.
	NoVoterTask VoterTaskKind = iota
	// ReportDirectory is an UpdateRaftVoter with kraft.version 0. It changes nothing in the log, so the
	// task stays. The caller stops when the leader of the epoch has accepted it once.
	ReportDirectory
	// UpdateEndpoints is an UpdateRaftVoter from a voter that has a new address.
	UpdateEndpoints
	// RemoveOldDisk is a RemoveRaftVoter for this node's lost disk. JoinVoters follows.
	RemoveOldDisk
	// JoinVoters is an AddRaftVoter for this node.
	JoinVoters
)

// VoterTask returns what this node must ask of the leader now. The caller repeats the request, with
// pauses, as long as the task stays the same.
func (s *StateMachine) VoterTask() VoterTask {
	if s.role != Follower || s.stopping || !s.cfg.Controller {
		return VoterTask{} // A leader updates its own entry when it is elected.
	}
	set, task := s.Voters(), VoterTask{Epoch: s.election.Epoch}
	own := set.findVoter(s.cfg.Replica)
	old := slices.IndexFunc(set.Voters, func(v metadata.VoterNode) bool { return v.ID == s.cfg.Replica.ID })
	switch {
	case own != nil && set.KRaftVersion < 1:
		task.Kind = ReportDirectory
	case own != nil && slices.ContainsFunc(s.cfg.Endpoints, func(e metadata.VoterEndpoint) bool { return !slices.Contains(own.Endpoints, e) }):
		task.Kind = UpdateEndpoints
	case own != nil || set.KRaftVersion < 1 || !s.mayJoinVoters():
		return VoterTask{}
	case old >= 0:
		task.Kind, task.OldDirectoryID = RemoveOldDisk, set.Voters[old].DirectoryID
	default:
		task.Kind = JoinVoters
	}
	return task
}

// mayJoinVoters reports whether this observer may make itself a voter. It must be able to vote at once,
// because the quorum may need its vote.
func (s *StateMachine) mayJoinVoters() bool {
	return s.cfg.AutoJoin && !s.wasVoter && s.follower.upToDate && !s.election.LacksRecords()
}

// rememberVoterRole sets wasVoter. An old log does not count, so that a controller that was removed while
// it was down joins again.
func (s *StateMachine) rememberVoterRole() {
	upToDate := s.role == Leader || s.follower.upToDate
	s.wasVoter = s.wasVoter || upToDate && s.Voters().Offset < s.hw && s.isVoter()
}

// VoterEntry returns the entry that describes the node in a voter set.
func (c Config) VoterEntry() metadata.VoterNode {
	return metadata.VoterNode{ID: c.Replica.ID, DirectoryID: c.Replica.DirectoryID, Endpoints: c.Endpoints, MaxKRaftVersion: maxKRaftVersion}
}
