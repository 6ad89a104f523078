package state

// MayTruncateCommitted reports whether a truncation may remove committed records that the leader lacks. The caller must then
// quarantine them. It asks before it truncates. docs/internals/adr/0024-quarantined-records.md has the reasons.
func (s *ReplicaStateMachine) MayTruncateCommitted(t LogTruncationRequest) bool {
	if t.IsRedundant || t.Kind == ToBucket || t.Offset >= s.end { // The leader has these offsets, or has deleted them.
		return false
	}
	return t.BelowHW || s.isOlderThanUncleanElection(t.Offset)
}

// MayHaveOverruledRecords reports whether the log may have committed records that an unclean election in the given leader
// epoch has discarded. The caller must then not delete it when the replica is removed from its partition.
func (s *ReplicaStateMachine) MayHaveOverruledRecords(uncleanEpoch int32) bool {
	return s.start < s.end && max(s.log.LastEpoch(), s.confirmedEpoch, 0) < uncleanEpoch
}

// isOlderThanUncleanElection reports whether a leader that may have lacked committed records was elected after a record was
// written. The high watermark says too little then, because it lags, and a start has only a checkpoint.
func (s *ReplicaStateMachine) isOlderThanUncleanElection(offset int64) bool {
	unclean := s.known.LastUncleanEpoch
	if unclean <= 0 || s.log.LastEpoch() < unclean {
		return unclean > 0
	}
	_, end := s.log.EndOffsetForEpoch(unclean - 1)
	return offset < end
}
