package replica

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// This file finds the transactions that may hang, and does what state/opentxns.go decides. Package shards asks the
// coordinators about them.

// ErrEarlierTxnOpen means that an open transaction of the producer may have lost its marker, and must be settled first.
// It maps to NOT_ENOUGH_REPLICAS, after which producers and coordinators try again.
var ErrEarlierTxnOpen = errors.New("an earlier transaction of the producer is still open, and its coordinator is being asked how it has ended")

// ErrLateMarker means that a transaction marker was sent for another leader epoch, or before a marker that the log
// already has. It maps to NOT_LEADER_OR_FOLLOWER, after which a coordinator sends the marker again if it is still needed.
var ErrLateMarker = errors.New("the transaction marker is outdated, and could end a later transaction")

var errTxnHasEnded = errors.New("the transaction is not open any more")

// txnLeaders has the leaders that have open transactions, or had some at the last check.
type txnLeaders struct {
	set    sync.Map    // The keys are *Partition.
	urgent atomic.Bool // A transaction holds something back.
}

// txnGuard is the part of a Partition that watches its open transactions. It holds back the batches and markers that
// could end a transaction with an unknown outcome in the wrong way. Partition.owner guards watch, markers and inLeaders.
type txnGuard struct {
	replica *Partition

	watch     state.TxnWatch
	markers   state.MarkerOrder
	inLeaders bool // The replica is in txnLeaders.
}

// OpenTxn is a transaction that may hang in a partition that this broker leads.
type OpenTxn struct {
	state.WatchedTxn

	Partition   *Partition
	LeaderEpoch int32
}

// TxnsToCheck returns the open transactions to ask about, in a fixed order; see state.TxnWatch.Due. Only one
// goroutine may call it.
func (m *Manager) TxnsToCheck(periodic bool) (due []OpenTxn) {
	leaders := m.opt.txnLeaders
	if !leaders.urgent.Swap(false) && !periodic {
		return nil
	}
	leaders.set.Range(func(p, _ any) bool {
		due = p.(*Partition).txns.appendDue(due, periodic)
		return true
	})
	if slices.ContainsFunc(due, func(t OpenTxn) bool { return t.OutcomeUnknown || t.Superseded }) {
		leaders.urgent.Store(true)
	}
	slices.SortFunc(due, func(a, b OpenTxn) int {
		return cmp.Or(cmp.Compare(a.Partition.topic, b.Partition.topic), cmp.Compare(a.Partition.number, b.Partition.number), cmp.Compare(a.First, b.First))
	})
	return due
}

func (g *txnGuard) appendDue(due []OpenTxn, periodic bool) []OpenTxn {
	p := g.replica
	if !p.lockOwnerOrGiveUp() {
		return due
	}
	defer p.owner.Unlock()
	v, open := p.view.Load(), g.listOpen()
	if v.Role != state.Leader || p.Err() != nil || len(open) == 0 {
		p.opt.txnLeaders.set.Delete(p)
		g.inLeaders = false
		if len(open) == 0 {
			g.watch = state.TxnWatch{}
		}
		return due
	}
	for _, t := range g.watch.Due(open, periodic) {
		due = append(due, OpenTxn{t, p, v.LeaderEpoch})
	}
	return due
}

// listOpen leaves out the transactions of a mirror's source, which no coordinator of this cluster knows.
func (g *txnGuard) listOpen() (open []state.OpenTxn) {
	for _, e := range g.replica.log.OpenTransactions() {
		if !batch.IsMirroredProducer(e.ProducerID) {
			open = append(open, openTxnOf(e))
		}
	}
	return open
}

func openTxnOf(e producer.SnapshotEntry) state.OpenTxn {
	return state.OpenTxn{ProducerID: e.ProducerID, Epoch: e.Epoch, First: e.TxnFirst}
}

func (g *txnGuard) joinLeadersLocked() {
	p := g.replica
	if !g.inLeaders {
		g.inLeaders = true
		p.opt.txnLeaders.set.Store(p, nil)
	}
}

// inheritLocked watches the transactions that are open when a leader epoch begins.
func (g *txnGuard) inheritLocked(afterLoss bool) {
	p, c := g.replica, g.replica.Condition()
	for _, t := range g.listOpen() {
		g.joinLeadersLocked()
		if afterLoss || c.IsBeforeLoss(t.First, p.log.EpochForOffset) || p.StoredLosses().reachBeyond(t.First) {
			g.watch.MarkOutcomeUnknown(t)
		}
		p.opt.txnLeaders.urgent.Store(true) // There may also be unknown outcomes from an earlier epoch.
	}
}

// markSalvagedOutcomesUnknownLocked makes the coordinators decide about the transactions that may have had records below lostEnd.
// wasOpen is listOpen from before the salvage, which may have changed their first offsets.
func (g *txnGuard) markSalvagedOutcomesUnknownLocked(wasOpen []state.OpenTxn, lostEnd int64) {
	for _, t := range g.listOpen() {
		if slices.ContainsFunc(wasOpen, func(was state.OpenTxn) bool { return was.ProducerID == t.ProducerID && was.First < lostEnd }) {
			g.joinLeadersLocked()
			g.watch.MarkOutcomeUnknown(t)
			g.replica.opt.txnLeaders.urgent.Store(true)
		}
	}
}

// admitLocked returns an error if a batch or a marker of a transaction must not be appended.
func (g *txnGuard) admitLocked(b batch.Batch, o AppendOptions) error {
	p := g.replica
	g.joinLeadersLocked()
	e, open := p.log.OpenTransaction(b.ProducerID())
	if o.endsTxnAt != nil && (!open || e.TxnFirst != *o.endsTxnAt) {
		return errTxnHasEnded
	} else if !open {
		return nil
	}
	m, err := producer.ParseTxnMarker(b)
	commit, abort := m != nil && !m.Abort, m != nil && m.Abort && b.ProducerEpoch() >= e.Epoch
	switch {
	case err != nil:
		return err
	case (abort || commit && o.endsTxnAt == nil) && p.log.CorruptionFrom(e.TxnFirst) != nil:
		return ErrEarlierTxnOpen // The corrupt range may have had the other kind of marker. A repair or a salvage ends the wait.
	case o.endsTxnAt == nil && !g.watch.Admit(openTxnOf(e), state.TxnAppend{Epoch: b.ProducerEpoch(), Marker: m != nil, Commit: commit}):
		p.opt.txnLeaders.urgent.Store(true)
		return ErrEarlierTxnOpen
	case abort && p.StoredLosses().reachBeyond(e.TxnFirst):
		g.logAbortAtLoss(e)
	}
	return nil
}

// logAbortAtLoss comes before the abort of a transaction that was open at lost records.
func (g *txnGuard) logAbortAtLoss(e producer.SnapshotEntry) {
	p := g.replica
	p.opt.Logger.LogAttrs(context.Background(), slog.LevelError, "a transaction is aborted that was open at lost records; it may have lost its commit marker there",
		p.LogAttrs(slog.Int64("producer_id", e.ProducerID), slog.Int64("first_offset", e.TxnFirst), runbook.RecordsCorrupt.Attr())...)
}

// appendMarkerLocked appends a transaction marker, unless state.MarkerOrder rejects it.
func (g *txnGuard) appendMarkerLocked(now time.Time, b batch.Batch, epoch int32, o AppendOptions) (logstore.AppendResult, error) {
	log := g.replica.log
	if o.Attempt.Serial == 0 {
		return log.AppendMarker(now, b, epoch, o.TxnVersion)
	}
	m, err := producer.ParseTxnMarker(b)
	if err != nil {
		return logstore.AppendResult{}, err
	}
	sent := state.SentMarker{
		ProducerID: b.ProducerID(), CoordinatorEpoch: m.CoordinatorEpoch, LeaderEpoch: o.Attempt.LeaderEpoch, Serial: o.Attempt.Serial,
	}
	if g.markers.IsLate(sent, epoch) {
		return logstore.AppendResult{}, ErrLateMarker
	}
	a, err := log.AppendMarker(now, b, epoch, o.TxnVersion)
	if err == nil {
		g.markers.Add(sent, log.KnowsProducer)
	}
	return a, err
}

// Trust says that the coordinator will end the transaction.
func (t OpenTxn) Trust() {
	p := t.Partition
	if !p.lockOwnerOrGiveUp() {
		return
	}
	defer p.owner.Unlock()
	if p.view.Load().LeaderEpoch == t.LeaderEpoch {
		p.txns.watch.Trust(t.WatchedTxn)
	}
}

// Marker returns a marker that ends this transaction and no other. ok is false if the transaction has ended.
func (t OpenTxn) Marker(commit bool) (m coordinator.TxnMarker, ok bool) {
	e, open := t.Partition.log.OpenTransaction(t.ProducerID)
	return coordinator.TxnMarker{
		ProducerID: t.ProducerID, Epoch: t.Epoch, Commit: commit, CoordinatorEpoch: max(e.CoordinatorEpoch, 0), EndsTxnAt: &t.First,
	}, open && openTxnOf(e) == t.OpenTxn
}

// End appends a marker from Marker. It must not be used for the log of a coordinator.
func (t OpenTxn) End(now time.Time, m coordinator.TxnMarker) error {
	if !t.Partition.lockOwnerOrGiveUp() {
		return logdir.ErrStalled
	}
	t.Partition.owner.Unlock()
	return t.Partition.AsCoordinatorLog(t.LeaderEpoch).(coordinator.TxnLog).AppendTxnMarker(now, m)
}

// BeginsEpoch reports whether the transaction has the first batch of its producer's epoch in this partition.
// The error is a *logstore.StorageError.
func (t OpenTxn) BeginsEpoch() (bool, error) {
	if t.Partition.internal {
		return false, nil // The batches of coordinators have no sequences.
	}
	for b, err := range t.Partition.log.Batches(t.First, t.First+1) {
		if isErrorOfType[*logstore.StorageError](err) {
			t.Partition.HandleReadError(time.Now(), err)
			return false, err
		}
		return err == nil && b.BaseOffset() == t.First && b.BaseSequence() == 0, nil
	}
	return false, nil
}
