package replica

import (
	"cmp"
	"context"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/config"
)

// Produce validates a client's batch and appends it to the log. This broker must lead the partition,
// and enough replicas must be in sync. Produce modifies the input slice.
//
// Produce returns when the batch is in the leader's log, and never waits for a sync. AppendResult says what the caller
// must wait for before it acknowledges the batch.
//
// The error is one of this package's errors, or comes from batch.ValidateForAppend or
// logstore.Log.Append.
func (p *Partition) Produce(now time.Time, in []byte, o ProduceOptions) (_ AppendResult, err error) {
	p.traffic.Add(Produces, 1)
	defer func() { p.traffic.CountFailure(FailedProduces, err) }()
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
	a := AppendOptions{Acks: o.Acks, Origin: producer.Client, Guard: o.Guard, DefersSync: o.DefersSync}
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
	out := AppendResult{Base: a.Base, Last: a.Last, AppendTimeMs: -1, LogStart: p.log.StartOffset(), Duplicate: a.Duplicate, Resignations: resignations}
	out.IsSyncDue = p.isSyncDue() || a.FlushDue && p.log.DurableOffset() <= a.Last
	// Kafka makes a record readable before it responds if no other replica is in sync. Here that takes the sync.
	out.AwaitsSync = out.IsSyncDue && (a.FlushDue || len(p.view.Load().ISR) == 1)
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
	if err := p.tiered.CheckEndIsKnown(); err != nil {
		return a, err
	}
	if m := p.mirror.Load(); m != nil {
		if skipped, err := m.admitLocked(now, b); err != nil || skipped.Duplicate {
			return skipped, err
		}
	}
	if o.conditional && o.onlyAt != p.log.EndOffset() {
		return a, &AppendConditionError{o.onlyAt, p.log.EndOffset()}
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
	if o.DefersSync && err == nil {
		err = p.reportLeaderAppendLocked(now, nil)
	} else {
		err = p.finishLeaderAppendLocked(now, err)
	}
	switch {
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
	t, ch := p.owner.waits.add()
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
	delete(p.owner.waits.results, t)
	return state.OffsetWaitResult{}, ctx.Err()
}

// admitLocked returns an error that wraps logdir.ErrFull if the disk has no room for n bytes of records.
func (p *Partition) admitLocked(now time.Time, n int) error {
	// These topics may use the reserve, because room comes only if consumers commit, transactions end, and mirrors and tables go on.
	// The topic of the schemas may not: clients can write to it.
	if p.internal || config.IsJournalTopic(p.topic) {
		return nil
	}
	err := p.Dir().Admit(n)
	if err != nil {
		p.setFullLocked(now, true)
	}
	return err
}
