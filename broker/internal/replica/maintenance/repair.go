package maintenance

import (
	"context"
	"errors"
	"iter"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/repair"
	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/compact"
)

// AskReplica sends a Fetch request for a partition to another of its replicas, and waits for the response.
type AskReplica func(ctx context.Context, p *replica.Partition, r repair.Request) repair.Response

// A Repair is one attempt to make a replica's log whole. It refills the corrupt ranges from the other replicas, and
// builds wrong indexes again. If a range is left, state/corruption.go decides between a rebuild, a salvage and waiting.
type Repair struct {
	replicas *Replicas
	p        *replica.Partition
	ask      AskReplica

	// Run sets the other fields.

	// Repaired counts the ranges that were repaired without a loss, and 1 for new indexes.
	Repaired int
	// Wasted is the time that it has spent on a refill without any result.
	Wasted time.Duration
}

// NewRepair returns an attempt that has not begun.
func (m *Replicas) NewRepair(p *replica.Partition, ask AskReplica) *Repair {
	return &Repair{replicas: m, p: p, ask: ask}
}

// Run makes the attempt. It holds no lock while it waits for another replica. Attempts for one partition must not run concurrently.
// Replicas.Run makes them while NeedsRepair is true.
func (r *Repair) Run(ctx context.Context) error {
	p := r.p
	view, mayRepair := p.BeginRepair()
	if !mayRepair {
		return nil
	}
	err := r.refill(ctx, view)
	if err == nil && ctx.Err() == nil && p.Log().NeedsRewrite() {
		if err = p.Log().RebuildIndexes(); err == nil && !p.Log().NeedsRewrite() {
			r.Repaired++
		}
	}
	p.ReportCorruption(time.Now())
	if r.Repaired > 0 {
		r.replicas.logger.LogAttrs(ctx, slog.LevelInfo, "log repaired", p.LogAttrs(slog.Int("corrupt_ranges_left", len(p.Log().CorruptRanges())))...)
	}
	_, isCorrupt := errors.AsType[*logstore.CorruptRangeError](err)
	_, isClosed := errors.AsType[*logstore.ClosedError](err)
	if err == nil || errors.Is(err, logstore.ErrStale) || errors.Is(err, repair.ErrCopyChanged) || isCorrupt || isClosed {
		return nil // The next attempt knows more.
	}
	return p.HandleLogError(err)
}

func (r *Repair) refill(ctx context.Context, view *state.LeaderAndISR) error {
	p, began := r.p, time.Now()
	ranges := p.Log().CorruptRanges()
	if len(ranges) == 0 {
		return nil
	}
	job := repair.Job{
		Gaps:   r.gapsOf(ranges, false),
		Others: slices.DeleteFunc(slices.Clone(view.Replicas), func(id int32) bool { return id == r.replicas.node }),
		Leader: view.Leader,
		Ask:    func(q repair.Request) repair.Response { return r.ask(ctx, p, q) },
	}
	result, err := repair.Refill(job)
	if result.Filled == 0 {
		r.Wasted = time.Since(began)
	}
	if err != nil || ctx.Err() != nil || !p.FinishRepair(view, ranges, result) {
		r.replicas.Withdraw(p)
		return err
	}
	copies := findCopies(p.Log(), job)
	r.Wasted = time.Since(began)
	if err = r.replicas.Offer(p, ranges, copies, result); p.Log().Corruption() == nil && len(logstore.Uncopied(ranges, copies)) == 0 {
		r.Repaired, r.Wasted = r.Repaired+len(ranges), 0
	}
	return err
}

// findCopies returns what a salvage can keep of the ranges that a refill has left.
func findCopies(log *logstore.Log, job repair.Job) (copies []logstore.Copy) {
	h := log.Horizon()
	own := repair.Own{
		Values: h.Values, Deletions: h.Deletions, Done: log.CertainlyCompactedOffset(),
		End: log.EndOffset(), EpochForOffset: log.EpochForOffset, HasTxns: sync.OnceValue(log.HasTransactionalBatches),
	}
	for _, c := range repair.FindCopies(job, own) {
		copies = append(copies, logstore.Copy{
			From: c.From, To: c.To, Horizon: compact.Horizon{Values: c.Values, Deletions: c.Deletions}, Batches: c.Batches(job.Ask),
		})
	}
	return copies
}

func (r *Repair) gapsOf(ranges []logstore.CorruptRange, areChunks bool) (gaps []repair.Gap) {
	log := r.p.Log()
	for _, h := range ranges {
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

const (
	// retryFailedRepair is the pause after an error, because the attempt may have copied gigabytes in vain.
	retryFailedRepair = 20 * time.Second
	// pausePerWastedTime limits the share of the time that a range costs which no replica can refill.
	pausePerWastedTime = 10
)

// repairAll makes one attempt for each replica of a directory that needs it.
func (m *Replicas) repairAll(ctx context.Context, d *logdir.Dir) {
	for p, next := range m.pausedRepairs.Range {
		if at := next.(time.Time); !at.IsZero() && !time.Now().Before(at) {
			m.pausedRepairs.CompareAndDelete(p, next)
		}
	}
	for p := range m.PartitionsIn(d) {
		if ctx.Err() != nil || !p.NeedsRepair() {
			continue
		}
		// After a move, the goroutines of two directories may meet here.
		if _, isPaused := m.pausedRepairs.LoadOrStore(p, time.Time{}); !isPaused {
			r := m.NewRepair(p, m.opt.AskReplica)
			err := r.Run(ctx)
			m.dirs[d].repaired.Add(int64(r.Repaired))
			m.metrics.Repairs.Add(float64(r.Repaired))
			pause := min(pausePerWastedTime*r.Wasted, retryFailedRepair)
			if err != nil {
				pause = retryFailedRepair
				m.logger.LogAttrs(ctx, slog.LevelWarn, "repair of a log failed, it is tried again", p.LogAttrs(slog.Any("err", err))...)
			}
			m.pausedRepairs.Store(p, time.Now().Add(pause))
		}
		p.RequestRepair()
	}
}
