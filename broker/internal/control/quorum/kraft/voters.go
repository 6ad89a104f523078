package kraft

import (
	"slices"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// Voters returns the newest voter set in the log, committed or not. If the log has no voter
// set, it returns the static voters with kraft.version 0.
func (s *StateMachine) Voters() VoterSet {
	if n := len(s.log.VoterSets); n > 0 {
		return s.log.VoterSets[n-1]
	}
	return VoterSet{Offset: -1, Voters: s.cfg.StaticVoters}
}

// VotersAtOffset returns the voter set that is in effect after all records below offset have been
// appended.
func (s *StateMachine) VotersAtOffset(offset int64) VoterSet {
	for _, set := range slices.Backward(s.log.VoterSets) {
		if set.Offset < offset {
			return set
		}
	}
	return VoterSet{Offset: -1, Voters: s.cfg.StaticVoters}
}

// voterMatchesReplica reports whether voter v is replica r. If the voter has no directory id, only the node
// ids are compared.
func voterMatchesReplica(v *metadata.VoterNode, r ReplicaKey) bool {
	return v.ID == r.ID && (v.DirectoryID == (kafkaid.ID{}) || v.DirectoryID == r.DirectoryID)
}

// haveSameEndpointsAndVersions reports whether two entries have the same endpoints and supported versions.
func haveSameEndpointsAndVersions(a, b metadata.VoterNode) bool {
	return slices.Equal(a.Endpoints, b.Endpoints) && a.MinKRaftVersion == b.MinKRaftVersion && a.MaxKRaftVersion == b.MaxKRaftVersion
}

func replicaKeyOf(v *metadata.VoterNode) ReplicaKey { return ReplicaKey{v.ID, v.DirectoryID} }

// findVoter returns the voter that matches the replica key, or nil if there is none.
func (v VoterSet) findVoter(r ReplicaKey) *metadata.VoterNode {
	for i := range v.Voters {
		if voterMatchesReplica(&v.Voters[i], r) {
			return &v.Voters[i]
		}
	}
	return nil
}

// isVoter reports whether this node is in the current voter set.
func (s *StateMachine) isVoter() bool { return s.Voters().findVoter(s.cfg.Replica) != nil }

// isOnlyVoter reports whether this node is the only voter in the quorum.
func (s *StateMachine) isOnlyVoter() bool { return len(s.Voters().Voters) == 1 && s.isVoter() }

// majoritySize returns the number of voters that form a majority.
func (s *StateMachine) majoritySize() int { return len(s.Voters().Voters)/2 + 1 }

// voterEndpoint returns the address of the voter with the given node id; zero if unknown.
func (s *StateMachine) voterEndpoint(id int32) Endpoint {
	for _, v := range s.Voters().Voters {
		if v.ID == id {
			return s.findControllerEndpoint(v.Endpoints)
		}
	}
	return Endpoint{}
}

// localEndpoint returns the address at which other nodes reach this node.
func (s *StateMachine) localEndpoint() Endpoint { return s.findControllerEndpoint(s.cfg.Endpoints) }

// findControllerEndpoint returns the endpoint whose listener name is Config.Listener, or the zero
// Endpoint if there is none.
func (s *StateMachine) findControllerEndpoint(endpoints []metadata.VoterEndpoint) Endpoint {
	for _, e := range endpoints {
		if e.Name == s.cfg.Listener {
			return Endpoint{e.Host, e.Port}
		}
	}
	return Endpoint{}
}

// maxKRaftVersion is the newest kraft.version that this release supports.
const maxKRaftVersion = 1

// buildInitialVoterSetRecords returns the control records that a new leader writes to store the voter
// set in the log. The records are needed in two cases: the voter set exists only in the bootstrap
// snapshot, or the leader's own entry in the set is out of date. Otherwise the result is nil.
func (s *StateMachine) buildInitialVoterSetRecords() []metadata.ControlRecord {
	set := s.Voters()
	if set.KRaftVersion < 1 {
		return nil
	}
	own := s.cfg.VoterEntry()
	i := slices.IndexFunc(set.Voters, func(v metadata.VoterNode) bool { return voterMatchesReplica(&v, s.cfg.Replica) })
	if i < 0 {
		return nil
	}
	if set.Offset >= 0 && haveSameEndpointsAndVersions(set.Voters[i], own) {
		return nil
	}
	voters := slices.Clone(set.Voters)
	voters[i] = own
	return []metadata.ControlRecord{&metadata.KRaftVersionRecord{KRaftVersion: set.KRaftVersion}, &metadata.VotersRecord{Voters: voters}}
}
