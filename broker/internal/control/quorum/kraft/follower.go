package kraft

import (
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

// followerState holds the state that a node needs only in the Follower role.
type followerState struct {
	// fetched is true if the leader has answered a fetch and has not refused a connection since.
	// While it is true, this node rejects pre-votes.
	fetched bool
	// upToDate is true if this node had all committed records after the last fetch.
	upToDate bool
	// catchUpTo is the offset that this node must reach before it may vote again. It is used only
	// while ElectionState.CatchingUp is set. It holds the first high watermark that the leader sent,
	// or 0 if none has arrived yet.
	catchUpTo int64
	// snapshot is the snapshot being fetched, or nil. position is the number of bytes received
	// so far.
	snapshot *SnapshotID
	position int64
	// installing identifies the snapshot that has been fully downloaded and is now being installed. It
	// is nil at other times.
	installing *SnapshotID
	keepAlive  keepAlive
}

// LeaderContact is what a node knows of the last leader that has answered its fetches.
type LeaderContact struct {
	ID      int32
	HeardAt time.Time // The time of its last answer. Zero if there is no such leader.
	Refused bool      // Its port has refused a connection since.
}

// LastLeader returns the last leader that has answered this node. For a leader, that is its predecessor.
func (s *StateMachine) LastLeader() LeaderContact { return s.lastLeader }

// onBeginQuorumEpoch handles a BeginQuorumEpoch request, which announces a newly elected leader.
func (st *eventHandler) onBeginQuorumEpoch(r *BeginQuorumEpochRequest) ResponseHeader {
	if err := st.checkEpochAndSender(r.Epoch, r.Leader); err != nil {
		return st.responseHeader(err)
	}
	st.updateKnownLeader(r.Epoch, r.Leader, r.LeaderEndpoint)
	if !st.isLocalReplica(r.Voter) {
		return st.responseHeader(kerr.InvalidVoterKey)
	}
	return st.responseHeader(nil)
}

// onFetchResponse handles the leader's fetch response, which has either records or an
// instruction to truncate the log or fetch a snapshot first. It reports whether the response
// was usable.
func (st *eventHandler) onFetchResponse(r *FetchResponse) bool {
	switch {
	case st.role != Follower:
		return false
	case st.follower.keepAlive.sent:
		st.onKeepAliveResponse(r)
	case r.Diverging != nil:
		st.truncateLog(st.log.truncationOffset(*r.Diverging))
	case r.Snapshot != nil:
		if r.Snapshot.End < st.CommittedOffset() {
			st.eff.Fatal = fmt.Errorf("leader %d of the metadata quorum offers a snapshot up to offset %d, but this node has committed records up to %d: "+
				"the leader has lost records", st.election.LeaderID, r.Snapshot.End, st.CommittedOffset())
			return false
		}
		if f := &st.follower; f.snapshot == nil || *f.snapshot != *r.Snapshot {
			f.snapshot, f.position = r.Snapshot, 0
		}
	default:
		asked := EpochEndOffset{st.log.lastEpoch(), st.log.End}
		if !st.appendFetchedBatches(r.Batches) {
			return false
		}
		st.follower.keepAlive.last = asked
		st.scheduleKeepAlive()
		// A new leader reports -1 until its first commit, and this node may not have all committed records yet.
		st.hw = max(st.hw, min(r.HighWatermark, st.log.End))
		st.follower.upToDate = r.HighWatermark >= 0 && r.HighWatermark <= st.log.End
		if st.election.CatchingUp && st.follower.catchUpTo == 0 {
			st.follower.catchUpTo = max(r.HighWatermark, 0)
		}
		st.allowVotingIfCaughtUp()
	}
	st.resetFetchTimeout()
	return true
}

// allowVotingIfCaughtUp clears ElectionState.CatchingUp once this node has caught up, so that the
// node may vote again. The node has caught up when its log is synced up to the first high watermark
// that the leader sent.
func (st *eventHandler) allowVotingIfCaughtUp() {
	if to := st.follower.catchUpTo; to > 0 && st.log.Flushed >= to {
		st.election.CatchingUp = false
	}
}

// onLeaderConnectionRefused schedules an early election when the leader refuses a connection, because the
// leader's process has probably exited. If the leader is in fact alive, the other voters
// reject the pre-vote. Each voter uses a different delay to avoid a split vote.
func (st *eventHandler) onLeaderConnectionRefused() {
	st.follower.fetched = false
	if st.lastLeader.ID == st.election.LeaderID {
		st.lastLeader.Refused = true
	}
	if at := st.now.Add((st.followerRank() + 1) * st.cfg.ElectionTimeout / 10); at.Before(st.timers[fetchTimer]) {
		st.timers[fetchTimer] = at
	}
}

// followerRank counts the followers among the voters that have a lower id than this node. It is a factor
// for durations.
func (s *StateMachine) followerRank() (rank time.Duration) {
	for _, v := range s.Voters().Voters {
		if v.ID < s.cfg.Replica.ID && v.ID != s.election.LeaderID {
			rank++
		}
	}
	return rank
}

// resetFetchTimeout restarts the follower's fetch timeout after an answer of the leader.
func (st *eventHandler) resetFetchTimeout() {
	st.follower.fetched = true
	st.lastLeader = LeaderContact{ID: st.election.LeaderID, HeardAt: st.now}
	st.setTimer(fetchTimer, st.cfg.FetchTimeout+st.followerRank()*st.cfg.ElectionStagger)
}

// CommittedOffset is the offset below which this node must never remove a record.
func (s *StateMachine) CommittedOffset() int64 {
	return max(s.hw, s.log.Newest.End, s.committedAtStart)
}

// truncateLog removes records that the leader does not have.
func (st *eventHandler) truncateLog(to int64) {
	if to < st.CommittedOffset() {
		st.eff.Fatal = fmt.Errorf("leader %d of the metadata quorum has other records than this node from offset %d on, but records up to %d are committed: "+
			"the logs cannot belong to the same quorum, or the leader has lost records", st.election.LeaderID, to, st.CommittedOffset())
		return
	}
	st.log.truncate(to)
	// A sync that is running must not count for the new records that will take these offsets.
	st.syncing = min(st.syncing, to)
	st.eff.Truncate = &to
}

// appendFetchedBatches appends fetched batches to the log. It returns false if their offsets or
// epochs do not continue the log.
func (st *eventHandler) appendFetchedBatches(batches []BatchSummary) bool {
	end, epoch := st.log.End, st.log.lastEpoch()
	for _, b := range batches {
		if b.Base != end || b.Next <= b.Base || b.Epoch < epoch || b.Epoch > st.election.Epoch {
			return false
		}
		end, epoch = b.Next, b.Epoch
	}
	for _, b := range batches {
		st.log.append(b, st.Voters().KRaftVersion)
	}
	st.eff.AppendFetched = len(batches) > 0
	return true
}

// onFetchSnapshotResponse handles a snapshot chunk from the leader.
func (st *eventHandler) onFetchSnapshotResponse(r *FetchSnapshotResponse) bool {
	f := &st.follower
	if st.role != Follower || f.snapshot == nil || r.Snapshot != *f.snapshot || r.Position != f.position ||
		r.Bytes <= 0 || f.position+r.Bytes > r.Size {
		return false
	}
	st.eff.WriteSnapshot = true
	f.position += r.Bytes
	if f.position == r.Size {
		f.installing, f.snapshot = f.snapshot, nil
		st.eff.InstallSnapshot = f.installing
	}
	st.resetFetchTimeout()
	return true
}

// onSnapshotNotFound aborts the download of a snapshot that the leader has deleted. The next fetch
// response will point to a newer snapshot.
func (st *eventHandler) onSnapshotNotFound(r *FetchSnapshotResponse) bool {
	if st.role != Follower || r.Epoch != st.election.Epoch {
		return false
	}
	st.follower.snapshot = nil
	st.resetFetchTimeout()
	return true
}

// onSnapshotInstalled resets the log so that it starts at the end offset of the installed
// snapshot.
func (st *eventHandler) onSnapshotInstalled(ev SnapshotInstalled) {
	id := st.follower.installing
	if id == nil {
		panic("BUG: a metadata snapshot was installed without being asked for")
	}
	st.follower.installing = nil
	if ev.Corrupt {
		for i := range st.peers { // The leader needs time to repair its file.
			st.peers[i].retryAt = st.now.Add(st.cfg.FetchTimeout / 4)
		}
		return
	}
	st.log = LogSummary{Start: id.End, End: id.End, Flushed: id.End, Newest: *id, Oldest: *id}
	if ev.Voters != nil {
		st.log.VoterSets = []VoterSet{{Offset: id.End - 1, KRaftVersion: ev.KRaftVersion, Voters: ev.Voters.Voters}}
	}
	st.syncing = min(st.syncing, id.End)
	st.hw = max(st.hw, id.End)
	if st.follower.fetched { // Otherwise the snapshot is not from the leader.
		st.resetFetchTimeout()
	}
}

// buildFetchSnapshotRequest builds the request for the next chunk of the snapshot that this node is
// downloading.
func (s *StateMachine) buildFetchSnapshotRequest() Request {
	f := &s.follower
	return &FetchSnapshotRequest{Replica: s.cfg.Replica, Epoch: s.election.Epoch, Snapshot: *f.snapshot, Position: f.position}
}

// buildFetchRequest builds a Fetch request for the records after the end of this node's log.
func (s *StateMachine) buildFetchRequest() Request {
	return &FetchRequest{
		Replica: s.cfg.Replica, Epoch: s.election.Epoch, Offset: s.log.End, LastEpoch: s.log.lastEpoch(),
		HighWatermark: s.hw, MaxWait: maxFetchWait,
	}
}

// canFetch reports whether this node may send a fetch now.
func (s *StateMachine) canFetch() bool {
	// The leader takes the fetch offset as an acknowledgement of all earlier records (KIP-595). A voter,
	// or a controller that may become one, must therefore sync its log before it fetches.
	return !s.stopping && !s.isWaitingForSync() &&
		!slices.ContainsFunc(s.peers, func(p peerRequestState) bool { return p.request != 0 })
}
