package kraft

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/protocol/metadata"
)

// This file raises kraft.version from 0 to 1 (KIP-853). Static voters have no directory ids, so each of
// them reports its id to each new leader. The leader keeps the reports in memory, and writes them as the
// first voter set when an operator asks for the new level.

// storeVoterReport remembers what a static voter has told about itself. The report of the disk that fetches
// stays, because the request of a replaced disk may arrive late.
func (s *StateMachine) storeVoterReport(v metadata.VoterNode) {
	fetching := s.voterProgress(&metadata.VoterNode{ID: v.ID}).Replica
	s.leader.reports = slices.DeleteFunc(slices.Clone(s.leader.reports), func(o metadata.VoterNode) bool {
		return o.ID == v.ID && (o.DirectoryID == v.DirectoryID || replicaKeyOf(&o) != fetching)
	})
	s.leader.reports = append(s.leader.reports, v)
}

// BuildUpgradeRecords returns the records that raise kraft.version to 1, or nil if it is 1 already. The
// caller must append them as one batch before the next call to Step, or not at all. The voters stay the
// same nodes, so a majority of the new set is also one of the old set.
//
// The error wraps kerr.NotLeaderForPartition, or kerr.InvalidUpdateVersion if a voter is not ready.
func (s *StateMachine) BuildUpgradeRecords() ([]metadata.ControlRecord, error) {
	set := s.Voters()
	if s.role != Leader {
		return nil, kerr.NotLeaderForPartition
	}
	if set.KRaftVersion >= 1 {
		return nil, nil
	}
	record := &metadata.VotersRecord{}
	for _, static := range set.Voters {
		v, err := s.findVoterReport(static)
		if err != nil {
			return nil, err
		}
		record.Voters = append(record.Voters, v)
	}
	return []metadata.ControlRecord{&metadata.KRaftVersionRecord{KRaftVersion: 1}, record}, nil
}

// findVoterReport returns the entry with which a static voter goes into the first voter set.
func (s *StateMachine) findVoterReport(static metadata.VoterNode) (metadata.VoterNode, error) {
	if static.ID == s.cfg.Replica.ID {
		return s.cfg.VoterEntry(), nil
	}
	// Only the report of the disk that fetches counts. With the id of a replaced disk, the node would stop being a voter.
	fetching := s.voterProgress(&static).Replica
	i := slices.IndexFunc(s.leader.reports, func(v metadata.VoterNode) bool { return replicaKeyOf(&v) == fetching })
	if i < 0 {
		return static, fmt.Errorf("controller %d has not reported its directory id to the active controller; "+
			"it must run, with a release that can raise kraft.version: %w", static.ID, kerr.InvalidUpdateVersion)
	}
	if s.leader.reports[i].MaxKRaftVersion < 1 {
		return static, fmt.Errorf("controller %d does not support kraft.version 1: %w", static.ID, kerr.InvalidUpdateVersion)
	}
	return s.leader.reports[i], nil
}
