package txn

import (
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
)

// ClientRequest is a client's request to the transaction coordinator. The reply is the Kafka response to
// Body, with the same API version.
type ClientRequest struct {
	// Body is an InitProducerID request with a transactional id, an EndTxn request or a
	// DescribeTransactions request. All its transactional ids must map to this partition of
	// __transaction_state. The caller must not use Body afterwards.
	Body kmsg.Request
	// Connection identifies the client's connection to this broker. A later connection has a higher number.
	Connection uint64
}

// AddPartitionsRequest asks the coordinator to add partitions to a transaction. If VerifyOnly is set,
// the coordinator only checks that they are in the transaction. The reply is a
// *kmsg.AddPartitionsToTxnResponseTransaction. It uses the error codes of AddPartitionsToTxn version
// 2 and later.
type AddPartitionsRequest struct {
	kmsg.AddPartitionsToTxnRequestTransaction
	// ClientVersion is the transaction protocol version (KIP-890) that the producer uses. It
	// is 0 if the producer adds partitions itself (AddPartitionsToTxn up to version 3,
	// AddOffsetsToTxn), and 2 if the partition leader adds them (AddPartitionsToTxn from
	// version 4 on).
	ClientVersion int16
}

// MarkersWrittenEvent tells the transaction coordinator that all markers of a transaction are
// written or no longer needed. The coordinator replies with nil. The event may arrive late, twice,
// or from an earlier coordinator epoch.
type MarkersWrittenEvent struct {
	TransactionalID string
	ProducerID      int64
	Epoch           int16
	Load            uint64 // Copied from WriteMarkersRequest.Load.
	// Outdated is true if a partition rejected its marker because it knows a later epoch.
	Outdated bool
}

// ProducerIDBlock gives the transaction coordinator the producer ids that it requested: First to
// First+Count-1. Count is 0 if the allocation failed. The coordinator replies to this input with
// nil.
type ProducerIDBlock struct {
	First int64
	Count int32
}

// WriteMarkersRequest asks the broker to write commit or abort markers to a transaction's
// partitions. The broker answers with a MarkersWrittenEvent.
type WriteMarkersRequest struct {
	TransactionalID string
	ProducerID      int64
	Epoch           int16
	Commit          bool
	// Version is the transaction protocol version to send in WriteTxnMarkers. From version 2
	// on, a partition requires the marker's epoch to be higher than the epoch of the
	// transaction's records.
	Version int16
	Topics  []TopicPartitions
	Load    uint64 // See Config.Load.
}

// ProducerIDBlockRequest asks the broker for unused producer ids. The broker answers with a
// ProducerIDBlock. A shard has at most one such request in flight.
type ProducerIDBlockRequest struct {
	Count int32
}

// Shard is the transaction coordinator for one partition of __transaction_state. It implements
// coordinator.Shard, and callers must follow the rules of that interface.
//
// A transaction ends with a two-phase commit. Once the PrepareCommit or PrepareAbort record is committed, the
// outcome is final. The broker then writes a marker to every partition of the transaction, and the shard
// appends CompleteCommit or CompleteAbort. After a failover, the new coordinator sends the markers of prepared
// transactions again.
//
// Tests check these invariants after every input (check_test.go):
//
//   - The map "ongoing" holds exactly the transactional ids in the state Ongoing.
//   - A transaction has partitions only in the states Ongoing, PrepareCommit and PrepareAbort.
//   - nextProducerID is set only in the states PrepareCommit and PrepareAbort.
//   - If requests wait for producer ids, a ProducerIDBlockRequest is in flight.
type Shard struct {
	cfg     Config
	ids     map[string]*transactionalIDState
	ongoing map[string]struct{}
	// distrusted holds the transactional ids whose state may be outdated because the log lost records. Their
	// producer ids must be retired, which fences their producers (see retire.go).
	distrusted map[string]struct{}
	// newestBeforeLoad is the newest connection that may carry a request which an earlier coordinator has answered (see late.go).
	newestBeforeLoad uint64

	memoryBytes      int64     // The sum over ids.
	nextScarceExpire time.Time // See admitNewID.

	// The range [nextID, endID) holds the unused producer ids. The field "waiting" holds the requests
	// that wait for a producer id.
	nextID, endID int64
	waiting       []pendingRequest
	flags         pendingWorkFlags

	// These fields are reset for each input that the Shard handles. The map "staged" holds the new
	// states of transactional ids until their records are in the log; a nil entry deletes the id. The
	// list "asked" holds the requests that are being answered.
	now    time.Time
	memory coordinator.MemoryFill
	eff    coordinator.Effects
	staged map[string]*transactionalIDState
	asked  []pendingRequest
	before pendingWorkFlags
}

// pendingWorkFlags holds the shard state that is rolled back if appending records to the log fails.
type pendingWorkFlags struct {
	scanning       bool // The scan timer is set.
	requestedIDs   bool // ProducerIDBlockRequest was sent and not yet answered.
	timeoutNeedsID bool // Aborting a timed-out transaction needs a new producer id.
	mustRecordLoss bool // The next record must be the lossRecord.
}

// pendingRequest is a request that the transaction coordinator has not answered yet.
type pendingRequest struct {
	ticket coordinator.RequestID
	in     any
}

// New returns an empty transaction coordinator for one partition of __transaction_state.
func New(cfg Config) *Shard {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.Version == nil {
		cfg.Version = DefaultConfig().Version
	}
	if cfg.LeaderEpoch == nil {
		cfg.LeaderEpoch = func(string, int32) int32 { return -1 }
	}
	if cfg.NewestConnection == nil {
		cfg.NewestConnection = func() uint64 { return 0 }
	}
	return &Shard{
		cfg:     cfg,
		ids:     make(map[string]*transactionalIDState),
		ongoing: make(map[string]struct{}),
		staged:  make(map[string]*transactionalIDState),

		distrusted:       make(map[string]struct{}),
		newestBeforeLoad: cfg.NewestConnection(),
	}
}

// Step implements coordinator.Shard. It handles one input: a ClientRequest, AddPartitionsRequest,
// ListTransactionsRequest, ShardStatsRequest, Inquiry, MarkersWrittenEvent or ProducerIDBlock.
func (s *Shard) Step(call coordinator.CallContext, id coordinator.RequestID, in any) coordinator.Effects {
	s.resetStepState(call)
	switch in := in.(type) {
	case MarkersWrittenEvent:
		s.onMarkersWritten(in)
		s.reply(id, nil)
	case Inquiry:
		s.answerInquiry(id, in)
	case ShardStatsRequest:
		s.reply(id, s.computeStats())
	case ProducerIDBlock:
		s.onProducerIDBlockAllocated(in)
		s.reply(id, nil)
	default:
		s.handleRequest(pendingRequest{id, in})
	}
	return s.eff
}

// handleRequest records that a request waits for a reply, and calls the handler for the request's
// type.
func (s *Shard) handleRequest(q pendingRequest) {
	s.asked = append(s.asked, q)
	if s.waitsForRetirement(q.in) {
		s.replyWithError(q, kerr.CoordinatorLoadInProgress.Code)
		return
	}
	switch in := q.in.(type) {
	case AddPartitionsRequest:
		s.addPartitions(q.ticket, in)
	case ListTransactionsRequest:
		s.listTransactions(q.ticket, in.Filter)
	case ClientRequest:
		switch req := in.Body.(type) {
		case *kmsg.InitProducerIDRequest:
			s.initProducerID(q, req)
		case *kmsg.EndTxnRequest:
			s.endTxn(q, req)
		case *kmsg.DescribeTransactionsRequest:
			s.describeTransactions(q.ticket, req)
		default:
			panic(fmt.Sprintf("BUG: transaction shard was given a request %T", req))
		}
	default:
		panic(fmt.Sprintf("BUG: transaction shard was given a %T", in))
	}
}

// OnAppendRejected implements coordinator.Shard. It handles a failed append: the staged changes are
// discarded, and all requests that were being handled get an error.
func (s *Shard) OnAppendRejected(call coordinator.CallContext, id coordinator.RequestID, in any, err error) coordinator.Effects {
	asked := s.asked
	s.flags = s.before
	s.resetStepState(call)
	for _, q := range asked {
		if !slices.ContainsFunc(s.waiting, func(w pendingRequest) bool { return w.ticket == q.ticket }) {
			s.replyWithError(q, coordinator.ErrorCodeForFailedAppend(err))
		}
	}
	for i := range s.eff.Replies { // One append may hold the records of several requests.
		s.eff.Replies[i].Immediate = true
	}
	if len(s.distrusted) > 0 {
		s.setTimer(timerKey{kind: retireTimer}, retireRetry)
	}
	switch in := in.(type) {
	case nil:
		s.resume()
	case Inquiry:
		s.eff.Replies = append(s.eff.Replies, coordinator.Reply{To: id, Err: err})
	case MarkersWrittenEvent:
		s.scheduleCompletionRetry(in.TransactionalID)
		s.reply(id, nil)
	case ProducerIDBlock:
		s.flags.requestedIDs = false
		if len(s.waiting) > 0 {
			s.requestProducerIDs()
		}
		s.reply(id, nil)
	case timerKey:
		switch in.kind {
		case completeTimer:
			s.scheduleCompletionRetry(in.id)
		case scanTimer:
			s.flags.scanning = false
			s.scheduleTimeoutScan()
		case expireTimer:
			s.setTimer(timerKey{kind: expireTimer}, s.cfg.IDExpirationInterval)
		case retireTimer:
		}
	}
	s.cfg.Logger.Warn("log rejected a record of a transaction", slog.Any("err", err))
	return s.eff
}

// timerKind is the purpose of a timer.
type timerKind int8

const (
	scanTimer     timerKind = iota // Abort transactions that timed out.
	expireTimer                    // Delete transactional ids that are not used any more.
	completeTimer                  // Retry writing a transaction's completion record.
	retireTimer                    // Retire the distrusted producer ids.
)

// timerKey identifies a timer of the transaction coordinator. The field id is a transactional id.
// It is set only for the timer that retries writing a CompleteCommit or CompleteAbort record.
type timerKey struct {
	kind timerKind
	id   string
}

// String returns the name by which test scripts refer to the timer.
func (k timerKey) String() string {
	switch k.kind {
	case scanTimer:
		return "scan"
	case expireTimer:
		return "expire"
	case retireTimer:
		return "retire"
	}
	return "complete/" + k.id
}

// OnTimer implements coordinator.Shard.
func (s *Shard) OnTimer(call coordinator.CallContext, key any) coordinator.Effects {
	s.resetStepState(call)
	switch k := key.(timerKey); k.kind {
	case scanTimer:
		s.flags.scanning = false
		s.abortTimedOutTxns()
	case expireTimer:
		s.deleteExpiredTxnIDs()
	case retireTimer:
		s.retireDistrusted()
	case completeTimer:
		if e := s.ids[k.id]; e != nil && e.isPreparingCommitOrAbort() && e.written {
			s.completeTxn(e)
		}
	}
	return s.eff
}

// OnLoaded implements coordinator.Shard.
func (s *Shard) OnLoaded(call coordinator.CallContext) coordinator.Effects {
	s.resetStepState(call)
	if call.AfterLoss {
		s.distrustAll()
	}
	for _, e := range s.ids {
		e.connections = connectionOrder{newest: s.newestBeforeLoad}
		e.written = s.mayHaveCompleted(e)
	}
	s.resume()
	s.beginRetirement(call.AfterLoss)
	return s.eff
}

// resume sets the timers of a loaded shard. It resends all outstanding markers, because it does not
// know which of them the previous coordinator delivered.
func (s *Shard) resume() {
	for _, id := range slices.Sorted(maps.Keys(s.ids)) {
		// The outcome is decided, but the log does not say which markers are written. Send them all again.
		if e := s.ids[id]; e.isPreparingCommitOrAbort() && !e.written {
			s.eff.Sends = append(s.eff.Sends, e.newWriteMarkersRequest(s.cfg.Load))
		}
	}
	if len(s.ongoing) > 0 {
		s.scheduleTimeoutScan()
	}
	s.setTimer(timerKey{kind: expireTimer}, s.cfg.IDExpirationInterval)
}

func (s *Shard) resetStepState(call coordinator.CallContext) {
	s.now, s.memory = call.Now, call.Memory
	s.eff, s.asked, s.before = coordinator.Effects{}, nil, s.flags
	clear(s.staged)
}

func (s *Shard) nowMs() int64 { return s.now.UnixMilli() }

// lookupTxnState returns the state of a transactional id, including staged changes that are not yet in
// the log. It returns nil if the id does not exist.
func (s *Shard) lookupTxnState(id string) *transactionalIDState {
	if e, ok := s.staged[id]; ok {
		return e
	}
	return s.ids[id]
}

// appendStateRecord queues a log record with the new state of a transactional id. The state takes
// effect once the record is in the log.
func (s *Shard) appendStateRecord(e *transactionalIDState) {
	assertValidTransition(s.lookupTxnState(e.id), e.transaction)
	s.staged[e.id] = e
	s.appendRecord(e.toRecord(s.cfg.Version()))
}

// appendRecord queues a log record.
func (s *Shard) appendRecord(r coordinator.Record) {
	if s.flags.mustRecordLoss {
		s.eff.Records, s.flags.mustRecordLoss = append(s.eff.Records, lossRecord()), false
	}
	s.eff.Records = append(s.eff.Records, r)
}

// reply queues the reply to the request that t identifies. body may be nil.
func (s *Shard) reply(t coordinator.RequestID, body any) {
	s.eff.Replies = append(s.eff.Replies, coordinator.Reply{To: t, Body: body})
}

func (s *Shard) setTimer(key timerKey, d time.Duration) {
	s.eff.Timers = append(s.eff.Timers, coordinator.TimerUpdate{Key: key, At: s.now.Add(d)})
}

func millisToDuration(ms int32) time.Duration { return time.Duration(ms) * time.Millisecond }
