package kraft

import "time"

// A follower may report a new offset only after its log is synced. If a sync takes seconds, the follower
// would start an election meanwhile, and the leader would resign because nobody fetches. So the follower
// repeats its last fetch, which acknowledges nothing new. Any KRaft leader answers it at once, with the
// records that the follower has already.

// keepAlive is the state of a follower that waits for a sync of fetched records.
type keepAlive struct {
	last EpochEndOffset // The end of the log at the last fetch.
	due  time.Time      // When to repeat that fetch; zero if the follower does not wait.
	sent bool           // The request in flight is such a repetition.
}

// scheduleKeepAlive lets several repetitions fit into one fetch timeout. A healthy disk never causes one.
func (st *eventHandler) scheduleKeepAlive() {
	st.follower.keepAlive.due = st.now.Add(st.cfg.FetchTimeout / 8)
}

// nextKeepAlive returns when the follower must repeat its last fetch, or the zero time.
func (s *StateMachine) nextKeepAlive() time.Time {
	if s.stopping || !s.isWaitingForSync() || !s.canSendRequestTo(s.election.LeaderID) {
		return time.Time{}
	}
	return s.follower.keepAlive.due
}

// isWaitingForSync reports whether unsynced records keep this node from fetching more.
func (s *StateMachine) isWaitingForSync() bool {
	return s.requiresLogSync() && s.log.Flushed != s.log.End
}

func (st *eventHandler) sendKeepAliveIfDue() {
	if due := st.nextKeepAlive(); due.IsZero() || st.now.Before(due) {
		return
	}
	k := &st.follower.keepAlive
	k.sent = true
	st.sendRequest(st.Leader(), &FetchRequest{
		Replica: st.cfg.Replica, Epoch: st.election.Epoch, Offset: k.last.End, LastEpoch: k.last.Epoch, HighWatermark: st.hw,
	})
}

// onKeepAliveResponse takes only the high watermark from the response to a repeated fetch. That is safe
// because the whole log is known to match this leader's.
func (st *eventHandler) onKeepAliveResponse(r *FetchResponse) {
	st.hw = max(st.hw, min(r.HighWatermark, st.log.End))
	st.scheduleKeepAlive()
}
