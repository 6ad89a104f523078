package state

import (
	"slices"
	"time"
)

// MaySlowFollower reports whether a leader may hold records back from a follower that fetches at the
// offset. It may not if the high watermark waits for the follower, or will wait after this fetch.
func (s *ReplicaStateMachine) MaySlowFollower(now time.Time, id int32, offset int64) bool {
	i := followerIndex(s.followers, id)
	if i < 0 || s.isInMaximalISR(id) || offset >= max(s.hw, s.epochStart) {
		return false
	}
	next := s.followers[i]
	next.recordFetch(now, FollowerFetchServed{Offset: offset, LeaderEnd: s.end})
	return !next.isCaughtUp(now, s.end, s.cfg.LagTime)
}

// MaySlowItself reports whether a follower may delay its fetches. It may not if it is in the ISR. After it
// has reached the leader's high watermark, it may not for Config.LagTime, because the leader then waits for
// it although the metadata does not show it in the ISR yet.
func (s *ReplicaStateMachine) MaySlowItself(now time.Time) bool {
	return !s.IsInSyncByMetadata() && now.Sub(s.fetch.caughtUp) > s.cfg.LagTime
}

// IsInSyncByMetadata reports whether the last metadata has this replica in the ISR.
func (s *ReplicaStateMachine) IsInSyncByMetadata() bool { return slices.Contains(s.known.ISR, s.node) }
