package share

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// Config configures a Shard. All fields are required.
type Config struct {
	// UpdatesPerSnapshot is how many update records may follow a snapshot. Kafka's
	// share.coordinator.snapshot.update.records.per.snapshot.
	UpdatesPerSnapshot int
	// PruneInterval is how often the coordinator deletes obsolete records from the start of its log.
	// Kafka's share.coordinator.state.topic.prune.interval.ms.
	PruneInterval time.Duration
	// ColdSnapshotInterval is the age at which a snapshot is written again, if that lets the
	// coordinator delete older log records. Kafka's
	// share.coordinator.cold.partition.snapshot.interval.ms.
	ColdSnapshotInterval time.Duration
	// CountPartitions returns a topic's partition count from the newest cluster metadata. It returns
	// 0 if the topic does not exist.
	CountPartitions func(topicID kafkaid.ID) int32
}

// PartitionStateOperation selects what a PartitionStateRequest does. Each operation corresponds to
// one Kafka API, such as ReadShareGroupState.
type PartitionStateOperation int8

// The operations of the share coordinator. The comment on each operation lists the fields of the
// request's PartitionState that the operation uses.
const (
	Initialize  PartitionStateOperation = iota // Creates or replaces a state: StateEpoch, StartOffset.
	Read                                       // Returns a state and fences earlier leaders: LeaderEpoch.
	Write                                      // Merges changes into a state: all fields.
	Delete                                     // Deletes a state.
	ReadSummary                                // Returns a state without its batches.
)

// PartitionStateRequest asks the share coordinator to perform an operation on the state of one share
// partition. The reply is a PartitionStateResult.
type PartitionStateRequest struct {
	PartitionKey
	PartitionState

	Operation PartitionStateOperation
	// IsConditional makes a Write fail with FENCED_STATE_EPOCH unless the stored state has the request's InitOffset.
	IsConditional bool
}

// PartitionStateResult is the reply to a PartitionStateRequest. Only the operations Read and
// ReadSummary return a state.
type PartitionStateResult struct {
	PartitionState

	ErrorCode    int16
	ErrorMessage *string
}

// NewErrorResult returns the result of a failed request.
func NewErrorResult(code int16, message string) PartitionStateResult {
	return PartitionStateResult{ErrorCode: code, ErrorMessage: &message, DeliveryCompleteCount: Unknown}
}

// storedPartitionState is the state of a share partition, plus details of the snapshot and update records
// that store it in the log.
type storedPartitionState struct {
	PartitionState

	snapshotEpoch int32
	// createdMs is the time of the last snapshot that a request caused. writtenMs is the time of the
	// last snapshot of any kind, including the periodic rewrites of an unchanged state.
	createdMs, writtenMs int64

	snapshotOffset int64 // The log is needed from this offset on.
	updates        int   // The number of update records since the snapshot.
	// highestLeaderEpoch is used to reject requests from former partition leaders. Unlike LeaderEpoch,
	// it is not reset by an Initialize request.
	highestLeaderEpoch int32
}

// Shard is the share coordinator for one partition of __share_group_state. It implements
// coordinator.Shard, and callers must follow the rules of that interface.
type Shard struct {
	cfg    Config
	states map[PartitionKey]*storedPartitionState
}

// New returns an empty Shard.
func New(cfg Config) *Shard {
	return &Shard{cfg: cfg, states: map[PartitionKey]*storedPartitionState{}}
}

// Step implements coordinator.Shard.
func (s *Shard) Step(call coordinator.CallContext, id coordinator.RequestID, in any) (eff coordinator.Effects) {
	req := in.(PartitionStateRequest)
	result := s.validateRequest(req)
	if result.ErrorCode == 0 {
		result.PartitionState, eff.Records = s.executeRequest(call, req)
	}
	if call.NextOffset == 0 && len(eff.Records) > 0 {
		eff.Timers = s.startCleanupTimers(call.Now)
	}
	eff.Replies = []coordinator.Reply{{To: id, Body: result}}
	return eff
}

// validateRequest returns a result with an error code if the request must be rejected.
func (s *Shard) validateRequest(req PartitionStateRequest) PartitionStateResult {
	stored, invalid := s.states[req.PartitionKey], kerr.InvalidRequest.Code
	hasLeaderEpoch := req.Operation == Read || req.Operation == Write
	hasStateEpoch := req.Operation == Initialize || req.Operation == Write
	switch {
	case req.Partition < 0:
		return NewErrorResult(invalid, "The partition id cannot be a negative number.")
	case hasLeaderEpoch && req.LeaderEpoch < 0:
		return NewErrorResult(invalid, "The leader epoch cannot be a negative number.")
	case hasStateEpoch && req.StateEpoch < 0:
		return NewErrorResult(invalid, "The state epoch cannot be a negative number.")
	case stored == nil && req.Operation == Read:
		return NewErrorResult(invalid, "Read operation on uninitialized share partition not allowed.")
	case stored == nil && req.Operation == Write:
		return NewErrorResult(invalid, "Write operation on uninitialized share partition not allowed.")
	case hasLeaderEpoch && req.LeaderEpoch < stored.highestLeaderEpoch:
		return NewErrorResult(kerr.FencedLeaderEpoch.Code, "The leader epoch in the request is older than the epoch on the broker.")
	case hasStateEpoch && stored != nil && req.StateEpoch < stored.StateEpoch,
		req.Operation == Write && req.IsConditional && req.InitOffset != stored.InitOffset:
		return NewErrorResult(kerr.FencedStateEpoch.Code, kerr.FencedStateEpoch.Description)
	case req.Partition >= s.cfg.CountPartitions(req.TopicID):
		return NewErrorResult(kerr.UnknownTopicOrPartition.Code, kerr.UnknownTopicOrPartition.Description)
	}
	return PartitionStateResult{}
}

// executeRequest executes a request that has passed validation. It returns the state to put into the
// reply, and the records to append to the log.
func (s *Shard) executeRequest(call coordinator.CallContext, req PartitionStateRequest) (reply PartitionState, records []coordinator.Record) {
	stored, nowMs := s.states[req.PartitionKey], call.Now.UnixMilli()
	switch req.Operation {
	case Initialize:
		req.InitOffset = call.NextOffset
		records = append(records, encodeInitialSnapshotRecord(req, stored, nowMs))
	case Read:
		reply = stored.PartitionState
		if req.LeaderEpoch != stored.LeaderEpoch {
			change := stored.PartitionState
			change.LeaderEpoch, change.Batches = req.LeaderEpoch, nil
			records = append(records, s.encodeUpdateOrSnapshotRecord(req.PartitionKey, change, nowMs))
		}
	case Write:
		records = append(records, s.encodeUpdateOrSnapshotRecord(req.PartitionKey, computePartitionStateDelta(stored.PartitionState, req.PartitionState), nowMs))
	case Delete:
		if stored != nil {
			records = append(records, encodeTombstone(req.PartitionKey))
		}
	case ReadSummary:
		reply = PartitionState{StartOffset: Unknown, DeliveryCompleteCount: Unknown}
		if stored != nil {
			reply = stored.PartitionState
			reply.Batches = nil
		}
	}
	return reply, records
}

func encodeInitialSnapshotRecord(req PartitionStateRequest, replaced *storedPartitionState, nowMs int64) coordinator.Record {
	initial := storedPartitionState{createdMs: nowMs, writtenMs: nowMs}
	initial.StateEpoch, initial.InitOffset, initial.StartOffset = req.StateEpoch, req.InitOffset, req.StartOffset
	if req.StartOffset == Unknown {
		initial.DeliveryCompleteCount = Unknown
	}
	if replaced != nil {
		initial.snapshotEpoch = replaced.snapshotEpoch + 1
	}
	return encodeSnapshotRecord(req.PartitionKey, initial)
}

// computePartitionStateDelta returns the change that a Write request makes to the stored state. The result
// has the new start offset and DeliveryCompleteCount, but only the batches from the request. An
// outdated offset or count in the request is ignored, because a leader's writes can arrive out of
// order.
func computePartitionStateDelta(stored, written PartitionState) PartitionState {
	switch {
	case written.StartOffset > stored.StartOffset:
		stored.StartOffset, stored.DeliveryCompleteCount = written.StartOffset, written.DeliveryCompleteCount
	case written.StartOffset == stored.StartOffset:
		stored.DeliveryCompleteCount = max(stored.DeliveryCompleteCount, written.DeliveryCompleteCount)
	}
	stored.Batches = sortAndMergeBatches(written.Batches, stored.StartOffset)
	return stored
}

// encodeUpdateOrSnapshotRecord returns the log record that stores a change. It is an update record, or a full
// snapshot record once UpdatesPerSnapshot updates have followed the last snapshot.
func (s *Shard) encodeUpdateOrSnapshotRecord(k PartitionKey, change PartitionState, nowMs int64) coordinator.Record {
	stored := s.states[k]
	if stored.updates < s.cfg.UpdatesPerSnapshot {
		return encodeUpdateRecord(k, stored.snapshotEpoch, change)
	}
	change.Batches = mergeBatches(stored.Batches, change.Batches, change.StartOffset)
	return encodeSnapshotRecord(k, storedPartitionState{PartitionState: change, snapshotEpoch: stored.snapshotEpoch + 1, createdMs: nowMs, writtenMs: nowMs})
}

// OnAppendRejected implements coordinator.Shard.
func (s *Shard) OnAppendRejected(call coordinator.CallContext, id coordinator.RequestID, _ any, err error) coordinator.Effects {
	if id == 0 {
		return coordinator.Effects{Timers: []coordinator.TimerUpdate{s.nextIdleStateCleanupTimer(call.Now)}}
	}
	return coordinator.Effects{Replies: []coordinator.Reply{{To: id, Err: err}}}
}

// ReplayTxnMarker implements coordinator.Shard. It does nothing, because __share_group_state contains
// no transactional records.
func (*Shard) ReplayTxnMarker(int64, int16, bool) {}
