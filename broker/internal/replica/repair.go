package replica

import (
	"context"
	"errors"
	"iter"
	"log/slog"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica/repair"
	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/logstore"
)

// AskReplica sends a Fetch request for a partition to another of its replicas, and waits for the response.
type AskReplica func(ctx context.Context, p *Partition, r repair.Request) repair.Response

// NeedsRepair reports whether the log has a corrupt range or a wrong index.
func (p *Partition) NeedsRepair() bool {
	return p.Err() == nil && (p.Condition().IsCorrupt || p.log.NeedsRewrite())
}

// A Repair is one attempt to make a replica's log whole. It refills the corrupt ranges from the other replicas, and
// builds wrong indexes again. If a range is left, state/damage.go decides between a rebuild, a salvage and waiting.
type Repair struct {
	Replica *Partition
	Ask     AskReplica

	// Run sets the other fields.

	// Repaired counts the ranges that were refilled, and 1 for new indexes.
	Repaired int
	// Wasted is the time that it has spent on a refill without any result.
	Wasted time.Duration
}

// Run makes the attempt. It holds no lock while it waits for Ask. Attempts for one partition must not run concurrently.
// Manager.Run makes them while NeedsRepair is true.
func (r *Repair) Run(ctx context.Context) error {
	p := r.Replica
	p.owner.Lock()
	mayRepair, view := !p.owner.closed && p.owner.state.MayRepair(), p.view.Load()
	p.owner.Unlock()
	if !mayRepair {
		return nil
	}
	err := r.refill(ctx, view)
	if err == nil && ctx.Err() == nil && p.log.NeedsRewrite() {
		if err = p.log.RebuildIndexes(); err == nil && !p.log.NeedsRewrite() {
			r.Repaired++
		}
	}
	p.reportDamage(time.Now())
	if r.Repaired > 0 {
		p.opt.Logger.LogAttrs(ctx, slog.LevelInfo, "log repaired", p.logAttrs(slog.Int("corrupt_ranges_left", len(p.log.Holes())))...)
	}
	if err == nil || errors.Is(err, logstore.ErrStale) || isErrorOfType[*logstore.DamagedError](err) || isErrorOfType[*logstore.ClosedError](err) {
		return nil // The next attempt knows more.
	}
	return p.handleLogError(err)
}

func (r *Repair) refill(ctx context.Context, view *state.LeaderAndISR) error {
	p, began := r.Replica, time.Now()
	holes := p.log.Holes()
	if len(holes) == 0 {
		return nil
	}
	result, err := repair.Refill(repair.Job{
		Gaps:   r.gapsOf(holes, false),
		Others: slices.DeleteFunc(slices.Clone(view.Replicas), func(id int32) bool { return id == p.opt.NodeID }),
		Leader: view.Leader,
		Ask:    func(q repair.Request) repair.Response { return r.Ask(ctx, p, q) },
	})
	if result.Filled == 0 {
		r.Wasted = time.Since(began)
	}
	if err != nil || ctx.Err() != nil || !r.report(view, holes, result) {
		p.opt.salvager.withdraw(p)
		return err
	}
	return p.opt.salvager.offer(p, holes, result)
}

// report tells the replication state the result, and returns state.Effects.OfferSalvage.
func (r *Repair) report(view *state.LeaderAndISR, holes []logstore.Hole, result repair.Result) (offerSalvage bool) {
	p, now := r.Replica, time.Now()
	p.owner.Lock()
	defer p.owner.Unlock()
	if p.owner.closed {
		return false
	}
	p.stepStateMachineLocked(now, state.DamageChanged{Damaged: p.log.Damage() != nil})
	if result.Filled > 0 {
		p.abortSourceTxnsLocked(now) // One may have come back.
	}
	return p.stepStateMachineLocked(now, state.RepairAttempted{
		LeaderEpoch: view.LeaderEpoch, Replicas: view.Replicas, Hole: state.OffsetRange{From: holes[0].From, To: holes[0].To}, Result: result,
	}).OfferSalvage
}

func (r *Repair) gapsOf(holes []logstore.Hole, areChunks bool) (gaps []repair.Gap) {
	log := r.Replica.log
	for _, h := range holes {
		g := repair.Gap{From: h.From, To: h.To}
		g.Fill = func(records iter.Seq2[[]byte, error]) (bool, error) {
			switch err := log.Refill(h, records); {
			case err == nil:
				r.Repaired++
				return true, nil
			case errors.Is(err, logstore.ErrMismatch):
				return false, nil
			default:
				return false, err
			}
		}
		if !areChunks {
			g.Chunks = func() []repair.Gap { return r.gapsOf(log.Chunks(h), true) }
		}
		gaps = append(gaps, g)
	}
	return gaps
}

// readForRepair serves the repair of another replica. It also works in a follower and beside a corrupt range, and reads
// up to the log end, because the high watermark stands still while too few replicas are in sync.
func (p *Partition) readForRepair(q ReadRequest) (ReadResult, error) {
	if err := p.Err(); err != nil {
		return ReadResult{}, err
	}
	log := p.log.View()
	defer log.Release()
	r := ReadResult{HighWatermark: p.HighWatermark(), Stable: p.LastStableOffset(), LogStart: p.LogStartOffset(), End: p.LogEndOffset()}
	span, err := log.Read(logstore.ReadRequest{From: q.Offset, UpTo: logstore.ToEnd, MaxBytes: q.MaxBytes, MinOne: q.MinOne, Check: true})
	if err == nil {
		if err = span.Load(); err != nil {
			span.Release()
		}
	}
	if err != nil {
		return ReadResult{}, p.handleLogError(err)
	}
	r.Span = span
	return r, nil
}
