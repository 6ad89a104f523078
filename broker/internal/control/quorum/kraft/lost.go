package kraft

import "cmp"

// This file decides what a node does after its disk has lost records that were synced.
//
// A leader may have counted those records. So the node remembers where its log ended (ElectionState.Lost), and
// votes as if it still had them. It does not stand for election until its log is that far again. A leader sends
// the records as to any follower. Without a leader, the node takes them from any copy, because two records
// with the same offset and epoch are the same, and so are all records before them.
//
// The idea is that of "Protocol-Aware Recovery for Consensus-Based Storage" (Alagappan and others, 2018).

// compare orders two log ends as elections do. The epoch counts before the length: a longer log of an older
// epoch can lack committed records (Raft paper, section 5.4.1).
func (e EpochEndOffset) compare(o EpochEndOffset) int {
	return cmp.Or(cmp.Compare(e.Epoch, o.Epoch), cmp.Compare(e.End, o.End))
}

// SyncedEnd returns the end of the synced records, and the epoch of the last one.
func (l *LogSummary) SyncedEnd() EpochEndOffset {
	if l.Flushed <= l.Newest.End {
		return EpochEndOffset{l.Newest.Epoch, l.Newest.End}
	}
	return EpochEndOffset{epochAt(l.Epochs, l.Flushed-1), l.Flushed}
}

// epochAt returns the epoch of a record in a log with these epochs, or -1 if there are none. The first epoch
// also stands for the records below its start, because retention has removed its true start.
func epochAt(epochs []EpochStartOffset, offset int64) int32 {
	if len(epochs) == 0 {
		return -1
	}
	n := countEntriesBelowOffset(epochs, offset+1, func(e EpochStartOffset) int64 { return e.Start })
	return epochs[max(n-1, 0)].Epoch
}

// RememberLoss records that the log has lost records, and was synced up to had. had.Epoch is -1 if the node does
// not know for sure how far its log went.
func (e *ElectionState) RememberLoss(had EpochEndOffset) {
	switch {
	case e.CatchingUp, had.Epoch < 0, had.Epoch > e.Epoch: // In the last case, the node has also forgotten its votes.
		e.CatchingUp, e.Lost = true, EpochEndOffset{}
	case had.compare(e.Lost) > 0:
		e.Lost = had
	}
}

// LacksRecords reports whether the node may lack records that it has acknowledged.
func (e ElectionState) LacksRecords() bool { return e.CatchingUp || e.hasKnownLoss() }

func (e ElectionState) hasKnownLoss() bool { return e.Lost != EpochEndOffset{} }

// isAsUpToDate reports whether a candidate's log goes at least as far as this node's log does, or once did.
func (s *StateMachine) isAsUpToDate(r *VoteRequest) bool {
	theirs := EpochEndOffset{r.LastEpoch, r.End}
	return theirs.compare(EpochEndOffset{s.log.lastEpoch(), s.log.End}) >= 0 && theirs.compare(s.election.Lost) >= 0
}

// forgetLossIfRestored ends the loss once the log is as far as it was. A record of a later epoch is enough,
// because its leader had all of the lost records that can ever be committed.
func (st *eventHandler) forgetLossIfRestored() {
	if st.election.hasKnownLoss() && st.log.SyncedEnd().compare(st.election.Lost) >= 0 {
		st.election.Lost = EpochEndOffset{}
	}
}

// onRecordsCorrupt drops all records after the newest snapshot, and not only the corrupt ones, because no
// checksum covers the offsets and epochs that would say where to truncate.
func (st *eventHandler) onRecordsCorrupt() {
	if st.isOnlyVoter() && !st.election.LacksRecords() {
		st.eff.Unrepairable = true
		return
	}
	if st.role == Leader {
		st.resign()
	}
	st.forgetRequests()
	if st.requiresLogSync() {
		st.election.RememberLoss(st.log.SyncedEnd())
	}
	st.cfg.OthersHaveLog = true // The empty log must not pass for that of a new cluster.
	to := st.log.Newest
	st.log.truncate(to.End)
	st.log.Start, st.log.Flushed, st.log.Oldest, st.log.Epochs = to.End, to.End, to, nil
	st.syncing, st.hw = min(st.syncing, to.End), min(st.hw, to.End)
	st.committedAtStart = 0
	st.eff.EmptyLog = true
}

// forgetRequests must precede a change of the log that no leader has asked for. A response to an earlier
// request would be about another log, and a vote would be for records that are gone.
func (st *eventHandler) forgetRequests() {
	switch st.role {
	case Follower:
		st.becomeFollower(st.election.Epoch, st.election.LeaderID, st.leaderEndpoint)
	case Prospective, Candidate:
		st.onPreVoteLost()
	case Unattached:
		st.peers = nil
	}
}

// WantsRecords reports whether the caller should look for the records from LogEndOffset on, in the files that it
// has kept and on other nodes. It passes what it finds as RecordsFound or SnapshotFound.
func (s *StateMachine) WantsRecords() bool {
	return s.log.End < s.election.Lost.End && !s.follower.fetched && !s.stopping
}

// onRecordsFound appends the batches that the log had before the loss.
func (st *eventHandler) onRecordsFound(ev RecordsFound) {
	if !st.WantsRecords() || !st.isPrefixOfLostLog(ev.Epochs) {
		return
	}
	for _, b := range ev.Batches {
		// Another node may have records of a leader that this node has never followed.
		if b.Base != st.log.End || b.Next <= b.Base || b.Next > st.election.Lost.End || b.Epoch != epochAt(ev.Epochs, b.Base) || b.Epoch < st.log.lastEpoch() {
			break
		}
		st.log.append(b, st.Voters().KRaftVersion)
		st.eff.AppendFound++
	}
	if st.eff.AppendFound > 0 {
		st.forgetRequests()
	}
}

// isPrefixOfLostLog reports whether epochs are those of the lost log, and whether that log continued the
// present one. It did not if a leader has sent other records since.
func (s *StateMachine) isPrefixOfLostLog(epochs []EpochStartOffset) bool {
	if lost := s.election.Lost; epochAt(epochs, lost.End-1) != lost.Epoch {
		return false
	}
	// Both logs begin with the same committed records if the lost one began where the snapshot ends.
	if end, snapshot := s.log.End, s.log.Newest.End; end == snapshot && snapshot == epochs[0].Start || end == 0 {
		return true
	}
	return epochAt(epochs, s.log.End-1) == s.log.lastEpoch()
}

// onSnapshotFound installs the snapshot of any node, because a snapshot has only committed records.
func (st *eventHandler) onSnapshotFound(id SnapshotID) {
	if !st.WantsRecords() || id.End <= st.log.End {
		return
	}
	if id.Epoch > st.election.Epoch {
		st.becomeUnattached(id.Epoch, -1)
	}
	st.forgetRequests()
	st.follower.installing = &id
	st.eff.WriteSnapshot, st.eff.InstallSnapshot = true, &id
}
