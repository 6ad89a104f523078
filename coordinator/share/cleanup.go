package share

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/coordinator"
)

// PruneLogRequest asks the broker to delete the records before offset End from a partition of
// __share_group_state. The broker receives the request only after the snapshots that replace these
// records are committed.
type PruneLogRequest struct{ End int64 }

type timerKey string

const (
	pruneTimer        timerKey = "prune"
	coldSnapshotTimer timerKey = "cold snapshots"
)

// cleanupBatchBytes limits the size of the record batches in which the periodic cleanup rewrites
// snapshots. The limit is far below any realistic max.message.bytes. Small batches also let the
// coordinator handle requests during the cleanup.
const cleanupBatchBytes = 128 << 10

// OnLoaded implements coordinator.Shard. It starts the cleanup timers, unless the log is empty.
func (s *Shard) OnLoaded(call coordinator.CallContext) (eff coordinator.Effects) {
	if call.NextOffset > 0 {
		eff.Timers = s.startCleanupTimers(call.Now)
	}
	return eff
}

func (s *Shard) startCleanupTimers(now time.Time) []coordinator.TimerUpdate {
	return []coordinator.TimerUpdate{s.nextIdleStateCleanupTimer(now), s.nextLogPruneTimer(now)}
}

func (s *Shard) nextIdleStateCleanupTimer(now time.Time) coordinator.TimerUpdate {
	return coordinator.TimerUpdate{Key: coldSnapshotTimer, At: now.Add(s.cfg.ColdSnapshotInterval)}
}

func (s *Shard) nextLogPruneTimer(now time.Time) coordinator.TimerUpdate {
	return coordinator.TimerUpdate{Key: pruneTimer, At: now.Add(s.cfg.PruneInterval)}
}

// OnTimer implements coordinator.Shard.
func (s *Shard) OnTimer(call coordinator.CallContext, key any) coordinator.Effects {
	if key == coldSnapshotTimer {
		return s.snapshotOrDeleteIdleStates(call)
	}
	end := call.NextOffset - 1
	for _, stored := range s.states {
		end = min(end, stored.snapshotOffset)
	}
	return coordinator.Effects{Sends: []any{PruneLogRequest{end}}, Timers: []coordinator.TimerUpdate{s.nextLogPruneTimer(call.Now)}}
}

// snapshotOrDeleteIdleStates cleans up each share partition whose last snapshot is older than
// ColdSnapshotInterval. If the topic no longer exists, it deletes the state. Otherwise it writes a
// new snapshot, if that allows old log records to be pruned.
//
// The topic check also finds topics that were deleted while this partition of __share_group_state had
// no leader. States with a recent snapshot are skipped, because this broker's metadata may not
// contain their topic yet.
func (s *Shard) snapshotOrDeleteIdleStates(call coordinator.CallContext) coordinator.Effects {
	eff := coordinator.Effects{Timers: []coordinator.TimerUpdate{s.nextIdleStateCleanupTimer(call.Now)}}
	oldestFirst := slices.SortedFunc(maps.Keys(s.states), func(a, b PartitionKey) int {
		return cmp.Compare(s.states[a].snapshotOffset, s.states[b].snapshotOffset)
	})
	writtenBytes := 0
	for i, k := range oldestFirst {
		stored := *s.states[k]
		onlySnapshotsFollow := call.NextOffset-stored.snapshotOffset == int64(len(oldestFirst)-i)
		var record coordinator.Record
		switch {
		case call.Now.Sub(time.UnixMilli(stored.writtenMs)).Abs() < s.cfg.ColdSnapshotInterval: // The clock may have gone back.
			continue
		case s.cfg.CountPartitions(k.TopicID) == 0:
			record = encodeTombstone(k)
		case onlySnapshotsFollow:
			continue
		default:
			stored.snapshotEpoch, stored.writtenMs = stored.snapshotEpoch+1, call.Now.UnixMilli()
			record = encodeSnapshotRecord(k, stored)
		}
		eff.Records = append(eff.Records, record)
		if writtenBytes += len(record.Key) + len(record.Value); writtenBytes >= cleanupBatchBytes {
			eff.Timers[0].At = call.Now
			break
		}
	}
	return eff
}
