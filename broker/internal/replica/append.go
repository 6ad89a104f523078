package replica

import (
	"context"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// Acks is the number of replicas that must have a batch before it is acknowledged.
type Acks int16

const (
	// AcksNone sends no acknowledgement.
	AcksNone Acks = 0
	// AcksLeader waits for the leader only.
	AcksLeader Acks = 1
	// AcksAll waits for all in-sync replicas, of which there must be min.insync.replicas.
	AcksAll Acks = -1
)

// ProduceOptions describe a client's produce request.
type ProduceOptions struct {
	Acks Acks
	// AllowZstd is set if the request's version supports zstd (7 and later).
	AllowZstd bool
	// Guard is what Verify gave for a batch that begins a transaction.
	Guard producer.Guard
}

// AppendOptions describe how to append a batch.
type AppendOptions struct {
	Acks Acks
	// Origin is the writer of the batch; it decides which producer checks apply.
	Origin producer.Origin
	// Guard is what Verify gave for a batch that begins a transaction.
	Guard producer.Guard
	// TxnVersion is the transaction version of WriteTxnMarkers, for markers.
	TxnVersion int16
}

// Appended describes an appended batch.
type Appended struct {
	Base, Last int64
	// AppendTimeMs is when the batch was appended, if the topic stamps that time or the
	// batch is a duplicate; else -1.
	AppendTimeMs int64
	// LogStart is the first offset of the log.
	LogStart int64
	// Duplicate is set if the batch was appended before, at Base.
	Duplicate bool
	// Resignations is how often the replica had lost the leadership before the append.
	Resignations uint32
}

// Produce validates a client's batch and appends it if this broker leads the partition and
// enough replicas are in sync. It returns when the batch is in the leader's log, and synced
// if flush.messages asks for it. With AcksAll the caller then calls WaitCommitted,
// also for a duplicate. Produce changes the bytes of in.
//
// Errors are those of this package, of batch.Admit and of logstore.Log.Append.
func (p *Partition) Produce(now time.Time, in []byte, o ProduceOptions) (Appended, error) {
	// Kafka checks leadership and in-sync replicas before the batch, too. Append checks
	// them again.
	if err := p.mayAppend(o.Acks); err != nil {
		return Appended{}, err
	}
	rules := p.config.Load().Rules
	rules.NowMs, rules.AllowZstd = now.UnixMilli(), o.AllowZstd
	b, err := batch.Admit(in, rules)
	if err != nil {
		return Appended{}, err
	}
	return p.Append(now, b, AppendOptions{Acks: o.Acks, Origin: producer.Client, Guard: o.Guard})
}

// Verify returns the guard for the producer's next transactional batch, if this broker
// leads the partition. It is producer.NoGuard if the producer has an open transaction here.
// Otherwise the caller asks the transaction's coordinator whether the partition is part of
// the transaction, and appends with the guard if so (KIP-890). Errors are those of this
// package and *producer.EpochError.
func (p *Partition) Verify(now time.Time, v producer.Verification) (producer.Guard, error) {
	if err := p.mayAppend(AcksLeader); err != nil {
		return producer.NoGuard, err
	}
	return p.log.Verify(now, v)
}

func (p *Partition) mayAppend(acks Acks) error {
	p.owner.Lock()
	defer p.owner.Unlock()
	return p.mayAppendLocked(acks)
}

func (p *Partition) mayAppendLocked(acks Acks) error {
	if err := p.Err(); err != nil {
		return err
	}
	return p.owner.state.CheckAppend(acks == AcksAll)
}

// Append is Produce for a batch that was validated already or that the broker itself wrote.
func (p *Partition) Append(now time.Time, b batch.Batch, o AppendOptions) (Appended, error) {
	resignations := p.resignations.Load()
	a, err := p.append(now, b, o, -1)
	if err != nil {
		return Appended{}, err
	}
	if a.FlushDue {
		if err := p.flush(now); err != nil {
			return Appended{}, err
		}
	}
	out := Appended{Base: a.Base, Last: a.Last, AppendTimeMs: -1, LogStart: p.LogStart(), Duplicate: a.Duplicate, Resignations: resignations}
	if a.Duplicate || b.LogAppendTime() {
		out.AppendTimeMs = a.TimestampMs
	}
	return out, nil
}

// append appends to the leader's log and reports the new end to the state. It fails if the
// leader epoch is not epoch; -1 allows any. Batches of coordinators are not validated, but
// get the topic's timestamp type.
func (p *Partition) append(now time.Time, b batch.Batch, o AppendOptions, epoch int32) (logstore.Appended, error) {
	if o.Origin == producer.Coordinator && p.config.Load().Rules.LogAppendTime {
		b.StampAppendTime(now.UnixMilli())
	}
	p.owner.Lock()
	defer p.owner.Unlock()
	if err := p.mayAppendLocked(o.Acks); err != nil {
		return logstore.Appended{}, err
	}
	v := p.view.Load()
	if epoch >= 0 && epoch != v.LeaderEpoch {
		return logstore.Appended{}, &NotLeaderError{Leader: v.Leader, Epoch: v.LeaderEpoch}
	}
	var a logstore.Appended
	var err error
	if b.Control() {
		a, err = p.log.AppendMarker(now, b, v.LeaderEpoch, o.TxnVersion)
	} else {
		a, err = p.log.AppendGuarded(now, b, v.LeaderEpoch, o.Origin, o.Guard)
	}
	// If the log failed after it had written the batch, the batch counts.
	if end := p.End(); end > p.owner.state.End() {
		p.stepLocked(now, state.Appended{End: end})
	}
	if err != nil {
		if diskFailed(err) {
			p.cannotWrite(err)
		}
		return logstore.Appended{}, p.failLocked(err)
	}
	return a, nil
}

// WaitCommitted waits until an appended batch is committed, for a produce with
// AcksAll. It returns *NotLeaderError or *OfflineError if that can no longer be known,
// *NotEnoughReplicasError if the records are committed but too few replicas are in sync
// now, and ctx's error if ctx ends first: the records may still become committed.
func (p *Partition) WaitCommitted(ctx context.Context, b Appended) error {
	offset := b.Last + 1
	p.owner.Lock()
	if err := p.Err(); err != nil {
		p.owner.Unlock()
		return err
	}
	if p.resignations.Load() != b.Resignations {
		// The replica may lead again, with other records at these offsets.
		v := p.view.Load()
		p.owner.Unlock()
		return &NotLeaderError{Leader: v.Leader, Epoch: v.LeaderEpoch}
	}
	if done, err := p.owner.state.Committed(offset); done {
		p.owner.Unlock()
		return err
	}
	a, err := p.await(ctx, func(t state.Ticket) state.Event { return state.Wait{Ticket: t, Offset: offset} })
	if err != nil {
		return err
	}
	return a.Err
}

// await passes an event with a new ticket to the state and waits for its answer. The caller
// holds the owner lock; await releases it.
func (p *Partition) await(ctx context.Context, ev func(state.Ticket) state.Event) (state.Answer, error) {
	p.owner.tickets++
	t := p.owner.tickets
	ch := make(chan state.Answer, 1)
	if p.owner.waits == nil {
		p.owner.waits = map[state.Ticket]chan state.Answer{}
	}
	p.owner.waits[t] = ch
	p.stepLocked(time.Now(), ev(t))
	p.owner.Unlock()

	select {
	case a := <-ch:
		return a, nil
	case <-ctx.Done():
	}
	p.owner.Lock()
	defer p.owner.Unlock()
	select {
	case a := <-ch: // It came meanwhile.
		return a, nil
	default:
	}
	p.stepLocked(time.Now(), state.Forget{Ticket: t})
	delete(p.owner.waits, t)
	return state.Answer{}, ctx.Err()
}
