package state

import (
	"slices"
	"time"
)

// This file decides what a replica does when its syncs take seconds.
//
// A commit waits for the sync of each in-sync replica, so one slow disk would delay all producers of the partition. Such
// a replica steps aside like one with a full disk; see room.go. It goes on copying, and returns when its syncs have been
// quick for a while.

// SyncCheckInterval is the time between two SyncCheckTick events.
const SyncCheckInterval = time.Second

const (
	// slowSyncTicks is the number of checks that one sync must span until the replica steps aside. The sync has then taken
	// at least three seconds. Counting checks instead of time keeps a paused process from blaming its disk.
	slowSyncTicks = 4
	// yieldTicks is the number of checks for which the replica stays aside after its last slow sync. Without this delay, a
	// disk that stays slow would return after each sync, and delay the next commit again.
	yieldTicks = 10
)

// SyncCheckTick triggers the periodic check of how long the replica has waited for a sync.
type SyncCheckTick struct{}

func (SyncCheckTick) isEvent() {}

// syncWatch counts SyncCheckTick events.
type syncWatch struct {
	waited   int8 // Since the synced offset has last risen, while records waited for a sync.
	yielding int8 // Until the replica returns. It is 0 unless the replica steps aside.
}

// NeedsSyncCheck reports whether a SyncCheckTick could change anything. It is false for an idle partition.
func (s *ReplicaStateMachine) NeedsSyncCheck() bool {
	return s.syncs.yielding > 0 || len(s.known.Replicas) > 1 && s.highWatermarkUpperBound() < s.end
}

// HasSlowDisk reports whether the replica steps aside because its syncs take too long.
func (s *ReplicaStateMachine) HasSlowDisk() bool { return s.syncs.yielding > 0 }

func (s *ReplicaStateMachine) onSyncCheckTick(now time.Time) Effects {
	w := &s.syncs
	w.waited, w.yielding = min(w.waited+1, slowSyncTicks), max(w.yielding-1, 0)
	if s.highWatermarkUpperBound() == s.end {
		w.waited = 0
	}
	if w.waited == slowSyncTicks && s.isDispensable() && !s.hasSlowFollower(now) {
		w.yielding = yieldTicks
	}
	return newEmptyEffects()
}

// hasSlowFollower reports whether an in-sync follower of this leader is behind. The leader's disk is then not the only
// slow one, for example in a burst of writes. Another leader would not help, and would drop records with acks=1.
func (s *ReplicaStateMachine) hasSlowFollower(now time.Time) bool {
	return slices.ContainsFunc(s.followers, func(p FollowerProgress) bool {
		return slices.Contains(s.isr, p.ID) && !p.isCaughtUp(now, s.end, SyncCheckInterval)
	})
}

// returnIfNeeded runs after the replica has adopted new metadata. If several replicas step aside at once, too few may be
// left. They then return, and count anew, or they would step aside again as soon as they are in sync.
func (s *ReplicaStateMachine) returnIfNeeded() {
	if s.syncs.yielding > 0 && !s.isDispensable() {
		s.syncs = syncWatch{}
	}
}
