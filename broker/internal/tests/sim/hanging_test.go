package sim

import (
	"context"
	"log/slog"
	"runtime"

	"github.com/moldau-broker/moldau/broker/internal/shards"
	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/txn"
)

// endHangingTxns runs the production code that ends hanging transactions, until the process ends.
func (p *process) endHangingTxns() {
	order := p.w.nextSerial()
	h := &shards.HangingTxns{
		Replicas: p.replicas, Logger: slog.New(slog.DiscardHandler),
		Ask: func(_ context.Context, in txn.Inquiry) []txn.ShardAnswer {
			verdicts := awaitEventLoop(p, order, func(done func([]txn.Verdict)) {
				callNode(p, p.leaderOf(txnPart), requestTraffic, func(at *process, reply func([]txn.Verdict)) {
					submitToShard(at, at.shards.txns, in, reply)
				}, func(verdicts []txn.Verdict) {
					if in.Binding {
						p.w.tracef("node %d asks about %+v: %v", p.id, in.Txns, verdicts)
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
