package replica

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// Acks is the number of replicas that must have a batch before it is acknowledged.
type Acks int16

const (
	// AcksNone sends no acknowledgement.
	AcksNone Acks = 0
	// AcksLeader waits for the leader only.
	AcksLeader Acks = 1
	// AcksAll waits for all in-sync replicas. The ISR must have at least min.insync.replicas members.
	AcksAll Acks = -1
)

// ProduceOptions describe a client's produce request.
type ProduceOptions struct {
	Acks Acks
	// AllowZstd is set if the request's version supports zstd (7 and later).
	AllowZstd bool
	// AllowSkipping is set if the client may leave offsets without a record; see batch.Batch.SkipsOffsets.
	AllowSkipping bool
	// Guard is the token from Partition.StartTxnVerification. The first batch of a transaction needs
	// it to show that the transaction was verified with the coordinator (KIP-890).
	Guard producer.VerificationGuard
	// Connection is canceled when the client disconnects, which aborts the validation of schema ids. It may be
	// nil.
	Connection context.Context
}

// AppendOptions describe how to append a batch.
type AppendOptions struct {
	Acks Acks
	// Origin says who wrote the batch, such as a client or a coordinator. It decides which producer
	// state checks apply.
	Origin producer.AppendOrigin
	// Guard is the token from Partition.StartTxnVerification. The first batch of a transaction needs
	// it to show that the transaction was verified with the coordinator (KIP-890).
	Guard producer.VerificationGuard
	// TxnVersion is the transaction version from the WriteTxnMarkers request. It applies only
	// to transaction markers.
	TxnVersion int16
	// Attempt also applies only to transaction markers. If the attempt is outdated, the append fails with
	// ErrLateMarker.
	Attempt coordinator.MarkerAttempt

	// If conditional is set, the append fails with *AppendConditionError unless the log ends at onlyAt.
	conditional bool
	onlyAt      int64
	endsTxnAt   *int64 // See coordinator.TxnMarker.
}

// AppendConditionError means that a conditional batch (see batch.Batch.SetAppendCondition) expected the log to
// end at Want, but the log ends at End. Nothing was appended.
type AppendConditionError struct{ Want, End int64 }

func (e *AppendConditionError) Error() string {
	return fmt.Sprintf("the batch is for offset %d, but the log ends at %d", e.Want, e.End)
}

// AppendResult describes an appended batch.
type AppendResult struct {
	// Base and Last are the offsets of the batch's first and last record.
	Base, Last int64
	// AppendTimeMs is the time of the append if the topic uses LogAppendTime or the batch is a
	// duplicate; otherwise -1.
	AppendTimeMs int64
	// LogStart is the first offset of the log.
	LogStart int64
	// Duplicate is set if the log already contained the batch, at offset Base.
	Duplicate bool
	// Resignations is how many times the replica had lost leadership before the append.
	// WaitUntilCommitted uses it to detect a later leader change.
	Resignations uint32
}

// Produce validates a client's batch and appends it to the log. This broker must lead the partition,
// and enough replicas must be in sync. Produce modifies the input slice.
//
// Produce returns when the batch is in the leader's log. If flush.messages requires a disk sync, it
// also waits for the sync. With AcksAll, the caller must then call WaitUntilCommitted, even for a
// duplicate batch.
//
// The error is one of this package's errors, or comes from batch.ValidateForAppend or
// logstore.Log.Append.
func (p *Partition) Produce(now time.Time, in []byte, o ProduceOptions) (_ AppendResult, err error) {
	p.traffic.Add(Produces, 1)
	defer func() { p.traffic.countFailure(FailedProduces, err) }()
	// Like Kafka, check leadership and in-sync replicas before validating the batch. Append
	// repeats both checks.
	if err := p.checkAppendAllowed(o.Acks); err != nil {
		return p.mirror.Load().answerRetry(in, err)
	}
	cfg := p.config.Load()
	rules := cfg.Rules
	rules.NowMs, rules.AllowZstd, rules.AllowSkipping = now.UnixMilli(), o.AllowZstd, o.AllowSkipping
	if cfg.SchemaIDs.Key || cfg.SchemaIDs.Value {
		rules.SchemaIDs = cfg.SchemaIDs.rules(p.topic, o, p.opt.CheckSchemaID)
	}
	b, err := batch.ValidateForAppend(in, rules)
	if err != nil {
		return AppendResult{}, err
	}
	a := AppendOptions{Acks: o.Acks, Origin: producer.Client, Guard: o.Guard}
	a.onlyAt, a.conditional = batch.Batch(in).AppendCondition() // From the input, because b may be a rewritten batch.
	result, err := p.Append(now, b, a)
	if err != nil {
		return p.mirror.Load().answerRetry(b, err)
	}
	return result, nil
}

// StartTxnVerification starts the verification of a transaction (KIP-890) and returns a token. The
// caller then asks the transaction coordinator whether this partition is in the transaction. If it
// is, the caller passes the token when it appends the transaction's first batch.
//
// The result is producer.NoGuard if the transaction is already open in this partition. The call fails
// if this broker is not the leader. It fails with *producer.StaleEpochError if the producer epoch is
// old.
func (p *Partition) StartTxnVerification(now time.Time, v producer.TxnVerificationRequest) (producer.VerificationGuard, error) {
	if err := p.checkAppendAllowed(AcksLeader); err != nil {
		return producer.NoGuard, err
	}
	return p.log.TxnVerificationGuard(now, v)
}

// checkAppendAllowed returns an error if a client may not write to this replica: it is offline, is not the
// leader, has too few in-sync replicas for acks, or belongs to a read-only mirror.
func (p *Partition) checkAppendAllowed(acks Acks) error {
	if !p.lockOwnerOrGiveUp() {
		return logdir.ErrStalled
	}
	defer p.owner.Unlock()
	// Check leadership first, because a follower may not know yet that the mirror was promoted.
	return cmp.Or(p.checkLeaderLocked(acks, -1), p.config.Load().checkClientsMayWrite(p.topic))
}

// checkLeaderLocked returns an error unless this replica leads, with enough in-sync replicas for acks. An epoch other than
// -1 fences a coordinator that was loaded in an earlier one, because its state lacks what other leaders have written since.
func (p *Partition) checkLeaderLocked(acks Acks, epoch int32) error {
	if err := cmp.Or(p.Err(), p.owner.state.CheckAppendAllowed(acks == AcksAll)); err != nil {
		return err
	}
	if v := p.view.Load(); epoch >= 0 && epoch != v.LeaderEpoch {
		return &NotLeaderError{Leader: v.Leader, Epoch: v.LeaderEpoch}
	}
	return nil
}

// Append appends a batch to the leader's log. Unlike Produce, it expects a batch that is already
// validated or that the broker itself built.
func (p *Partition) Append(now time.Time, b batch.Batch, o AppendOptions) (AppendResult, error) {
	// Read the counter before the append, so that WaitUntilCommitted detects every later loss of leadership.
	resignations := p.resignations.Load()
	a, err := p.append(now, b, o, -1)
	if err != nil {
		return AppendResult{}, err
	}
	if a.FlushDue {
		if err := p.flush(now); err != nil {
			return AppendResult{}, err
		}
	}
	out := AppendResult{Base: a.Base, Last: a.Last, AppendTimeMs: -1, LogStart: p.LogStartOffset(), Duplicate: a.Duplicate, Resignations: resignations}
	if a.Duplicate || b.UsesLogAppendTime() {
		out.AppendTimeMs = a.TimestampMs
	}
	return out, nil
}

// append checks b, appends it to the leader's log, and reports the new end offset to the replication state machine.
// epoch must be the current leader epoch, or -1 to skip that check.
func (p *Partition) append(now time.Time, b batch.Batch, o AppendOptions, epoch int32) (a logstore.AppendResult, err error) {
	if o.Origin == producer.Coordinator && p.config.Load().Rules.LogAppendTime {
		b.SetLogAppendTime(now.UnixMilli()) // Its batches skip the validation that normally sets the time.
	}
	p.owner.Lock()
	defer p.owner.Unlock()

	// Check.
	if err := p.checkLeaderLocked(o.Acks, epoch); err != nil {
		return a, err
	}
	if m := p.mirror.Load(); m != nil {
		if skipped, err := m.admitLocked(now, b); err != nil || skipped.Duplicate {
			return skipped, err
		}
	}
	if o.conditional && o.onlyAt != p.LogEndOffset() {
		return a, &AppendConditionError{o.onlyAt, p.LogEndOffset()}
	}
	if o.Origin == producer.Client {
		if err := p.admitLocked(now, len(b)); err != nil {
			return a, err
		}
	}
	if b.IsTransactional() {
		if err := p.txns.admitLocked(b, o); err != nil {
			return a, err
		}
	}

	// Append.
	if epoch = p.view.Load().LeaderEpoch; b.IsControl() {
		a, err = p.txns.appendMarkerLocked(now, b, epoch, o)
	} else {
		a, err = p.log.AppendWithVerificationGuard(now, b, epoch, o.Origin, o.Guard)
	}

	// Report.
	switch err := p.finishLeaderAppendLocked(now, err); {
	case err != nil:
		return logstore.AppendResult{}, err
	case !a.Duplicate:
		p.traffic.countAppend(len(b), int(b.RecordCount()))
	case !b.IsControl() && p.StoredLosses().contain(a.Base):
		return logstore.AppendResult{}, newLostRetryError(b)
	}
	return a, nil
}

// newLostRetryError is for the retry of a batch that a salvage has given up. The producer's state outlives the salvage,
// but the retry must not succeed.
func newLostRetryError(b batch.Batch) error {
	return &producer.OutOfOrderSequenceError{
		ProducerID: b.ProducerID(), Epoch: b.ProducerEpoch(), First: b.BaseSequence(), Want: b.BaseSequence() + b.RecordCount(),
	}
}

// finishLeaderAppendLocked runs after each write to the leader's log, with the error of that write. It reports
// the new log end offset to the state machine, handles a full or failed disk, and returns the error for the
// caller.
func (p *Partition) finishLeaderAppendLocked(now time.Time, err error) error {
	// Report the new end offset even on error, because the log may have failed after writing
	// the batch.
	if end := p.LogEndOffset(); end > p.owner.state.LogEndOffset() {
		p.stepStateMachineLocked(now, state.LeaderLogAppended{End: end})
	}
	switch {
	case err == nil:
		return nil
	case vfs.IsNoSpace(err): // A full disk can recover, so the directory stays online.
		p.setFullLocked(now, true)
	case isDiskFailure(err):
		p.reportLeaderWriteFailure(err)
	}
	return p.handleLogErrorLocked(err)
}

// WaitUntilCommitted waits until a batch produced with AcksAll is committed. It returns
// *NotLeaderError or *OfflineError if this replica can no longer learn the outcome. It returns
// *NotEnoughReplicasError if the records are committed but too few replicas are in sync now.
// If ctx ends first, it returns ctx.Err(), and the records may still be committed later.
func (p *Partition) WaitUntilCommitted(ctx context.Context, b AppendResult) error {
	offset := b.Last + 1
	p.owner.Lock()
	if err := p.Err(); err != nil {
		p.owner.Unlock()
		return err
	}
	if p.resignations.Load() != b.Resignations {
		// The replica has lost leadership since the append. Even if it is the leader again,
		// these offsets may now hold different records.
		v := p.view.Load()
		p.owner.Unlock()
		return &NotLeaderError{Leader: v.Leader, Epoch: v.LeaderEpoch}
	}
	if done, err := p.owner.state.CheckRecordsCommitted(offset); done {
		p.owner.Unlock()
		return err
	}
	a, err := p.waitForStateMachineResult(ctx, func(t state.WaiterID) state.Event { return state.CommitWaitRequested{Ticket: t, Offset: offset} })
	if err != nil {
		return err
	}
	return a.Err
}

// waitForStateMachineResult passes an event to the replication state machine and waits for the result. ev
// builds the event from a new WaiterID, which links the result to this call. The caller must hold the
// p.owner lock, and this method releases it.
func (p *Partition) waitForStateMachineResult(ctx context.Context, ev func(state.WaiterID) state.Event) (state.OffsetWaitResult, error) {
	p.owner.tickets++
	t := p.owner.tickets
	ch := make(chan state.OffsetWaitResult, 1)
	if p.owner.waits == nil {
		p.owner.waits = map[state.WaiterID]chan state.OffsetWaitResult{}
	}
	p.owner.waits[t] = ch
	p.stepStateMachineLocked(time.Now(), ev(t))
	p.owner.Unlock()

	select {
	case a := <-ch:
		return a, nil
	case <-ctx.Done():
	}
	p.owner.Lock()
	defer p.owner.Unlock()
	select {
	case a := <-ch: // The result arrived in the meantime.
		return a, nil
	default:
	}
	p.stepStateMachineLocked(time.Now(), state.OffsetWaitCanceled{Ticket: t})
	delete(p.owner.waits, t)
	return state.OffsetWaitResult{}, ctx.Err()
}
