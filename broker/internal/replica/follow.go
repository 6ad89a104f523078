package replica

import (
	"log/slog"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// NextFetchRequest returns the next fetch request to send to the leader. If ok is false, there is
// nothing to send now, and retry is the time to call again. If retry is also zero, the caller must
// wait until the partition's state changes. If AwaitsSync is true, it must call RequestSync first.
func (p *Partition) NextFetchRequest(now time.Time) (f state.FetchRequest, retry time.Time, ok bool) {
	if !p.lockOwnerOrGiveUp() {
		return state.FetchRequest{}, now.Add(p.opt.Timing.Backoff), false
	}
	defer p.owner.Unlock()
	if p.owner.closed || p.Err() != nil || p.hasUnsyncedStart() {
		return state.FetchRequest{}, time.Time{}, false
	}
	f, ok = p.owner.state.NextFetchRequest(now)
	if !ok {
		retry = p.owner.state.FetchBackoffDeadline()
	}
	return f, retry, ok
}

// OnFetchResponse handles the leader's response to a fetch, and appends its records. It returns true
// if the fetch offset was out of range. The caller must then ask the leader for its earliest and
// latest offsets, and pass them to OnLeaderOffsetsReceived. epochs is the leader's reads.Result.Epochs.
func (p *Partition) OnFetchResponse(now time.Time, f state.FetchResponseReceived, records []byte, epochs ...logstore.EpochEntry) (askBounds bool) {
	if f.Failure == state.MovedToBucket {
		defer p.tiered.NoteMovedToBucket(f)
	}
	if p.Dir().MayStall() {
		return p.handleFetchResponseOrGiveUp(now, f, records, epochs)
	}
	return p.handleFetchResponse(now, f, records, epochs)
}

func (p *Partition) handleFetchResponse(now time.Time, f state.FetchResponseReceived, records []byte, epochs []logstore.EpochEntry) (askBounds bool) {
	records = dropBatchesAfterEpoch(records, f.Request.CurrentEpoch)
	f.Records = len(records) > 0
	p.owner.Lock()
	if p.owner.closed || p.Err() != nil {
		p.owner.Unlock()
		return false
	}
	if f.HighWatermark > 0 { // A failed fetch has no high watermark.
		p.leaderHighWatermark.Store(f.HighWatermark)
	}
	f.NoRoom = f.Records && p.admitLocked(now, len(records)) != nil
	p.throttle.chargeFollower(now, len(records))
	eff := p.stepStateMachineLocked(now, f)
	if eff.Append {
		p.traffic.Add(ReplicationBytesIn, len(records))
		p.appendAsFollowerLocked(now, records, epochs, &f)
	}
	p.owner.Unlock()
	return eff.AskBounds
}

// OnLeaderOffsetsReceived handles the leader's earliest and latest offsets. A follower asks for them
// after its fetch fails with OFFSET_OUT_OF_RANGE.
func (p *Partition) OnLeaderOffsetsReceived(now time.Time, b state.LeaderOffsetsReceived) {
	p.stepStateMachine(now, b)
}

// appendAsFollowerLocked appends the leader's records to the follower's log.
func (p *Partition) appendAsFollowerLocked(now time.Time, records []byte, epochs []logstore.EpochEntry, f *state.FetchResponseReceived) {
	err := p.log.InheritHorizon(f.Horizon)
	if err == nil {
		err = p.log.AppendAsFollower(now, records, epochs...)
	}
	end := p.log.EndOffset()
	if err == nil {
		p.log.Backdate(now, f.WriteAge)
		p.stepStateMachineLocked(now, state.FollowerLogAppended{End: end})
		return
	}
	_ = p.handleLogErrorLocked(err)
	if !isErrorOfType[*logstore.StorageError](err) { // p.log logs storage errors itself, and only once.
		p.opt.Logger.Error("records of the leader could not be appended; if they are corrupt, check the disk of the leader", slog.String("topic", p.topic),
			slog.Int("partition", int(p.number)), slog.Int64("log_end", end), slog.Any("err", err), runbook.RecordsCorrupt.Attr())
	}
	p.stepStateMachineLocked(now, state.FollowerAppendFailed{End: end})
	if vfs.IsNoSpace(err) {
		p.setFullLocked(now, true)
	}
}

// dropBatchesAfterEpoch drops the batches whose leader epoch is newer than the epoch of the fetch request.
// The leader has changed since the request was sent, so those batches may be inconsistent with
// this log (KAFKA-18723).
func dropBatchesAfterEpoch(records []byte, epoch int32) []byte {
	for rest := records; len(rest) > 0; {
		b, after, err := batch.ParseStoredHeader(rest)
		if err != nil {
			break // The later append reports the corrupt batch.
		}
		if b.LeaderEpoch() > epoch {
			return records[:len(records)-len(rest)]
		}
		rest = after
	}
	return records
}

// OnAlterPartitionResponse handles the controller's response to a proposed ISR change.
func (p *Partition) OnAlterPartitionResponse(now time.Time, a state.AlterPartitionResponseReceived) {
	p.stepStateMachine(now, a)
}

// LeaderHighWatermark returns the high watermark of the last response that this replica got as a follower.
func (p *Partition) LeaderHighWatermark() int64 { return p.leaderHighWatermark.Load() }

// fetchedRecords holds copies of fetch responses, because a fetcher reuses its memory for the next one.
var fetchedRecords = sync.Pool{New: func() any { return new([]byte) }}

// handleFetchResponseOrGiveUp does not wait for a disk that hangs, because a fetcher serves all directories.
func (p *Partition) handleFetchResponseOrGiveUp(now time.Time, f state.FetchResponseReceived, records []byte, epochs []logstore.EpochEntry) bool {
	own := fetchedRecords.Get().(*[]byte)
	*own = append((*own)[:0], records...)
	var askBounds bool
	if p.Dir().Await(func() { askBounds = p.handleFetchResponse(now, f, *own, epochs) }, func() {}) != nil {
		return false
	}
	fetchedRecords.Put(own)
	return askBounds
}
