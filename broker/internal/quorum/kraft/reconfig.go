package kraft

import (
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/protocol/metadata"
)

// WithVoter returns the record that adds a voter (KIP-853). The owner appends it before the next
// step. The node must copy the log as an observer already, so that the quorum does not wait for it.
// Errors wrap the *kerr.Error that Kafka answers.
func (s *State) WithVoter(now time.Time, v metadata.VoterNode) (*metadata.Voters, error) {
	if err := s.checkChange(); err != nil {
		return nil, err
	}
	voters := s.Voters().Voters
	switch {
	case v.ID < 0 || v.DirectoryID == [16]byte{} || s.controllerEndpoint(v.Endpoints) == Endpoint{}:
		return nil, fmt.Errorf("a voter needs a node id, a directory id and the listener %s: %w", s.cfg.Listener, kerr.InvalidRequest)
	case slices.ContainsFunc(voters, func(o metadata.VoterNode) bool { return o.ID == v.ID }):
		return nil, fmt.Errorf("node %d is a voter already: %w", v.ID, kerr.DuplicateVoter)
	case now.Sub(s.progressOf(&v).CaughtUpAt) > s.cfg.FetchTimeout:
		return nil, fmt.Errorf("node %d does not run with this directory id, or has not caught up yet: %w", v.ID, kerr.RequestTimedOut)
	}
	v.MaxKRaftVersion = s.Voters().KRaftVersion // It has read a log of this version.
	return &metadata.Voters{Voters: append(slices.Clone(voters), v)}, nil
}

// WithoutVoter is like WithVoter, but removes a voter. A leader that removes itself resigns once
// the record is committed.
func (s *State) WithoutVoter(r ReplicaKey) (*metadata.Voters, error) {
	if err := s.checkChange(); err != nil {
		return nil, err
	}
	rest := slices.DeleteFunc(slices.Clone(s.Voters().Voters), func(v metadata.VoterNode) bool { return sameReplica(&v, r) })
	if len(rest) == len(s.Voters().Voters) || len(rest) == 0 {
		return nil, fmt.Errorf("node %d with this directory id is no voter, or the only one: %w", r.ID, kerr.VoterNotFound)
	}
	return &metadata.Voters{Voters: rest}, nil
}

// checkChange allows one change at a time, and only after a commit in this epoch. Then the
// majorities of all voter sets that any node may use overlap.
func (s *State) checkChange() error {
	switch set := s.Voters(); {
	case s.role != Leader:
		return kerr.NotLeaderForPartition
	case set.KRaftVersion < 1:
		return fmt.Errorf("the voters of controller.quorum.voters cannot change (kraft.version is 0): %w", kerr.UnsupportedVersion)
	case s.leader.committed < 0 || set.Offset >= s.leader.committed:
		return fmt.Errorf("the last election or change of voters is not committed yet: %w", kerr.RequestTimedOut)
	}
	return nil
}

// removedAsLeader reports whether the leader has committed a voter set without itself.
func (s *State) removedAsLeader() bool { return !s.isVoter() && s.Voters().Offset < s.leader.committed }
