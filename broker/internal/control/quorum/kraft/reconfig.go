package kraft

import (
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// BuildAddVoterRecord returns the record that adds a voter (KIP-853). The caller must append it before
// the next call to Step. The new voter must already replicate the log as an observer, so that
// the quorum does not have to wait for it. Errors wrap the *kerr.Error that Kafka would
// return.
func (s *StateMachine) BuildAddVoterRecord(now time.Time, v metadata.VoterNode) (*metadata.VotersRecord, error) {
	if err := s.checkVoterChangeAllowed(); err != nil {
		return nil, err
	}
	voters := s.Voters().Voters
	switch {
	case v.ID < 0 || v.DirectoryID == (kafkaid.ID{}) || s.findControllerEndpoint(v.Endpoints) == Endpoint{}:
		return nil, fmt.Errorf("a voter needs a node id, a directory id and the listener %s: %w", s.cfg.Listener, kerr.InvalidRequest)
	case slices.ContainsFunc(voters, func(o metadata.VoterNode) bool { return o.ID == v.ID }):
		return nil, fmt.Errorf("node %d is a voter already: %w", v.ID, kerr.DuplicateVoter)
	case now.Sub(s.voterProgress(&v).CaughtUpAt) > s.cfg.FetchTimeout:
		return nil, fmt.Errorf("node %d does not run with this directory id, or has not caught up yet: %w", v.ID, kerr.RequestTimedOut)
	}
	v.MaxKRaftVersion = s.Voters().KRaftVersion // The new voter already reads this log, so it supports the version.
	return &metadata.VotersRecord{Voters: append(slices.Clone(voters), v)}, nil
}

// BuildRemoveVoterRecord returns the record that removes a voter (KIP-853). The caller must append
// it before the next call to Step. A leader that removes itself resigns once the record is
// committed. Errors wrap a *kerr.Error.
func (s *StateMachine) BuildRemoveVoterRecord(now time.Time, r ReplicaKey) (*metadata.VotersRecord, error) {
	if err := s.checkVoterChangeAllowed(); err != nil {
		return nil, err
	}
	rest := slices.DeleteFunc(slices.Clone(s.Voters().Voters), func(v metadata.VoterNode) bool { return voterMatchesReplica(&v, r) })
	if len(rest) == len(s.Voters().Voters) || len(rest) == 0 {
		return nil, fmt.Errorf("node %d with this directory id is not a voter, or the only one: %w", r.ID, kerr.VoterNotFound)
	}
	// The new set counts from its append on. Without a running majority, it could commit nothing, not even
	// a change that undoes it. To answer is not enough: a voter with a new disk gives no vote until it has caught up.
	var silent []int32
	for i, v := range rest {
		if !voterMatchesReplica(&v, s.cfg.Replica) && now.Sub(s.voterProgress(&rest[i]).CaughtUpAt) > s.cfg.FetchTimeout {
			silent = append(silent, v.ID)
		}
	}
	if 2*len(silent) >= len(rest) {
		return nil, fmt.Errorf("without node %d the quorum would have no majority, because the voters %v do not respond "+
			"or have not caught up; start them and wait, or remove them first: %w", r.ID, silent, kerr.RequestTimedOut)
	}
	return &metadata.VotersRecord{Voters: rest}, nil
}

// UpdateVoter takes a voter's endpoints and supported versions (KIP-853). epoch is the leader epoch that
// the voter knows. If the record is not nil, the caller must append it before the next call to Step. With
// kraft.version 0 there is never a record: the leader keeps the entry for BuildUpgradeRecords.
func (s *StateMachine) UpdateVoter(epoch int32, v metadata.VoterNode) (record *metadata.VotersRecord, err error) {
	set := s.Voters()
	i := slices.IndexFunc(set.Voters, func(o metadata.VoterNode) bool { return voterMatchesReplica(&o, replicaKeyOf(&v)) })
	switch {
	case epoch < s.Epoch():
		err = kerr.FencedLeaderEpoch
	case epoch > s.Epoch():
		err = kerr.UnknownLeaderEpoch
	case s.role != Leader:
		err = kerr.NotLeaderForPartition
	case v.ID < 0, v.DirectoryID == (kafkaid.ID{}), s.findControllerEndpoint(v.Endpoints) == Endpoint{},
		v.MinKRaftVersion < 0, v.MinKRaftVersion > set.KRaftVersion, v.MaxKRaftVersion < set.KRaftVersion:
		err = kerr.InvalidRequest
	case i < 0:
		err = kerr.VoterNotFound
	case set.KRaftVersion < 1:
		s.storeVoterReport(v)
	case !haveSameEndpointsAndVersions(set.Voters[i], v):
		if err = s.checkVoterChangeAllowed(); err == nil {
			record = &metadata.VotersRecord{Voters: slices.Replace(slices.Clone(set.Voters), i, i+1, v)}
		}
	}
	return record, err
}

// checkVoterChangeAllowed returns an error if the voter set must not change now.
func (s *StateMachine) checkVoterChangeAllowed() error {
	switch set := s.Voters(); {
	case s.role != Leader:
		return kerr.NotLeaderForPartition
	case set.KRaftVersion < 1:
		return fmt.Errorf("the voters of controller.quorum.voters cannot change; first run kafka-features upgrade --feature kraft.version=1: %w", kerr.UnsupportedVersion)
	case s.leader.committed < 0 || set.Offset >= s.leader.committed:
		// The leader must have committed a record of its epoch, and the previous change too. Only then do
		// any two majorities overlap, even if nodes use different voter sets (KIP-853).
		return fmt.Errorf("the last election or change of voters is not committed yet: %w", kerr.RequestTimedOut)
	}
	return nil
}

// isLeaderRemovedFromVoters reports whether this leader was removed from the voter set and the
// removal is committed.
func (s *StateMachine) isLeaderRemovedFromVoters() bool {
	return !s.isVoter() && s.Voters().Offset < s.leader.committed
}

// mustFinishOwnRemoval reports whether this node has to stand for election although it is no voter. That is
// so while its removal may not have reached the other voters. They may still need this node's vote, but
// cannot get it with their shorter logs (Ongaro's thesis, section 4.2.2).
func (s *StateMachine) mustFinishOwnRemoval() bool {
	set := s.Voters()
	if set.Offset < s.CommittedOffset() || s.isVoter() {
		return false
	}
	before := s.VotersAtOffset(set.Offset)
	return before.KRaftVersion >= 1 && before.findVoter(s.cfg.Replica) != nil
}
