package sim

import (
	"context"
	"log/slog"
	"maps"
	"runtime"
	"slices"

	"github.com/moldau-broker/moldau/broker/internal/shards"
	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/txn"
)

// endHangingTxns runs the production code that ends hanging transactions, until the process ends.
func (p *process) endHangingTxns() {
	order := p.w.nextSerial()
	h := &shards.HangingTxns{
		Replicas: p.replicas.Manager, Logger: slog.New(slog.DiscardHandler),
		Ask: func(_ context.Context, in txn.Inquiry) []txn.ShardAnswer {
			verdicts := awaitEventLoop(p, order, func(done func([]txn.Verdict)) {
				callNode(p, p.leaderOf(txnPart), requestTraffic, func(at *process, reply func([]txn.Verdict)) {
					submitToShard(at, at.shards.txns, in, reply)
				}, func(verdicts []txn.Verdict) {
					if in.Binding {
						p.w.tracef("node %d asks about %+v: %v", p.id, in.Txns, verdicts)
						p.w.noteAbortsOfUnknownOutcomes(in.Txns, verdicts)
					}
					done(verdicts)
				})
			})
			return []txn.ShardAnswer{{Verdicts: verdicts}}
		},
		WriteGroupMarker: func(_ context.Context, _ int32, m coordinator.TxnMarker) error {
			awaitEventLoop(p, order, func(done func(any)) { submitToShard(p, p.shards.groups, m, done) })
			return p.ctx.Err()
		},
	}
	var check func()
	check = func() {
		p.runBlocking(func() { h.Check(p.ctx) }, func() { p.after(shards.HangingCheckInterval, check) })
	}
	p.after(0, check)
}

// noteAbortsOfUnknownOutcomes is for shared epochs beyond the fault model. A leader that may have lost records can abort a transaction that is being
// committed. docs/guide/durability.md allows that.
func (w *simulation) noteAbortsOfUnknownOutcomes(asked []txn.OpenTxn, verdicts []txn.Verdict) {
	for i, verdict := range verdicts {
		if !w.sharesEpochs || w.scope == withinModel || verdict != txn.Abort || !asked[i].OutcomeUnknown {
			continue
		}
		w.endHistory(txnPart, w.history.parts[txnPart].end)
		own := slices.DeleteFunc(slices.Collect(maps.Values(w.load.transactions)), func(t *transaction) bool {
			return t.producerID != asked[i].ProducerID || t.epoch != asked[i].Epoch
		})
		slices.SortFunc(own, func(a, b *transaction) int { return int(b.number - a.number) })
		for _, t := range own[:min(len(own), 2)] { // The producer begins its next transaction before the markers are written.
			t.isOutcomeUnknown = true
		}
	}
}

// awaitEventLoop lets a goroutine of runBlocking start an operation in the event loop, and waits for its result.
func awaitEventLoop[R any](p *process, order int, start func(done func(R))) (result R) {
	results := make(chan R, 1)
	p.postToEventLoop(order, func() { start(func(r R) { results <- r }) })
	select {
	case result = <-results:
	case <-p.ctx.Done():
		runtime.Goexit() // The process has ended, so it must not touch its logs.
	}
	return result
}
