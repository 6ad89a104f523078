package replica

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/logstore/remote/ledger"
)

// AskLeader sends the questions for one leader in one request. It returns an offset for each question that the leader
// has answered.
type AskLeader func(ctx context.Context, leader int32, questions []TieredQuestion) map[*Partition]int64

// askEvery is how often a follower asks what is uploaded, while it has segments that may not be.
const askEvery = 3 * time.Second

// RunTiering uploads segments, deletes expired ones, and helps followers, until ctx ends. It looks at the partitions
// once a second, because that is how often closed segments are synced. Call it only if Options.Tiering is set.
func (m *Manager) RunTiering(ctx context.Context, ask AskLeader) {
	loop := &tieringLoop{Tiering: m.opt.Tiering, ask: ask, stalls: map[StallReason]*stallReport{}}
	defer loop.work.Wait()
	every := time.NewTicker(time.Second)
	defer every.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-loop.news:
		case <-every.C:
			loop.cache.Tidy()
		}
		loop.visit(ctx, time.Now(), m)
	}
}

// tieringLoop is the state of RunTiering.
type tieringLoop struct {
	*Tiering
	ask    AskLeader
	work   sync.WaitGroup
	asked  time.Time
	asking sync.Map // The leaders that have a request, so that one that hangs gets no more.

	stalls     map[StallReason]*stallReport
	readWarned time.Time
}

func (l *tieringLoop) visit(ctx context.Context, now time.Time, m *Manager) {
	questions, asksAll := map[int32][]TieredQuestion{}, now.Sub(l.asked) >= askEvery
	if asksAll {
		l.asked = now
	}
	stalled := map[StallReason][]error{}
	for p := range m.Partitions() {
		p.DropUploadedDamage(now)
		if task := p.NextBucketTask(now); task != nil {
			l.work.Go(func() { l.runTasks(ctx, task) })
		}
		if q, ok := p.NextTieredQuestion(); ok && (asksAll || q.BeginsAnew()) {
			questions[q.Leader] = append(questions[q.Leader], q)
		}
		if s := p.BucketStatus(); s.Stall != "" {
			stalled[s.Stall] = append(stalled[s.Stall], describeStall(p, s))
		}
	}
	for leader, list := range questions {
		if _, busy := l.asking.LoadOrStore(leader, true); !busy {
			l.work.Go(func() { l.askLeader(ctx, leader, list) })
		}
	}
	l.report(now, stalled)
}

// runTasks runs the tasks of one partition until it has none.
func (l *tieringLoop) runTasks(ctx context.Context, task *BucketTask) {
	for ; task != nil && ctx.Err() == nil; task = task.p.NextBucketTask(time.Now()) {
		slots := &l.chores
		if task.Kind == ledger.Upload {
			slots = &l.uploads
		}
		whileLeading, cancel := context.WithCancel(ctx)
		ended := task.lead.ended
		l.work.Go(func() {
			select {
			case <-ended:
				cancel()
			case <-whileLeading.Done():
			}
		})
		slots.run(whileLeading, func() { task.Run(whileLeading, time.Now()) })
		cancel()
		task.Finish(time.Now())
	}
}

func (l *tieringLoop) askLeader(ctx context.Context, leader int32, questions []TieredQuestion) {
	answers := l.ask(ctx, leader, questions)
	l.asking.Delete(leader)
	for _, q := range questions {
		switch offset, ok := answers[q.Partition]; {
		case !ok:
		case !q.BeginsAnew():
			q.OnUploadedOffset(offset)
		case offset > 0:
			l.work.Go(func() {
				if err := q.StartFromBucket(ctx, time.Now, offset); ctx.Err() == nil {
					l.onLoaded(err)
				}
			})
		}
	}
}

func describeStall(p *Partition, s BucketStatus) error {
	if s.Stall == StallTransaction {
		return fmt.Errorf("%s-%d: a transaction is open since offset %d; find it with kafka-transactions find-hanging", p.topic, p.number, p.LastStableOffset())
	}
	return fmt.Errorf("%s-%d: %w", p.topic, p.number, s.Err)
}

// stallReport is what the log has said about one reason of stalls.
type stallReport struct {
	since  time.Time
	logged bool
}

// LastingStall describes the partitions that have not advanced in the bucket for one reason, long enough to be logged.
type LastingStall struct {
	Reason     StallReason
	Partitions int
	Example    error
}

// LastingStalls returns the stalls as of the last second.
func (t *Tiering) LastingStalls() []LastingStall {
	if stalls := t.lasting.Load(); stalls != nil {
		return *stalls
	}
	return nil
}

// A stall is logged when it has lasted longer than an election, or than a transaction may last by default.
const stallPatience, transactionPatience = 10 * time.Second, 15 * time.Minute

// report writes one line when partitions begin to stall for a reason, and one when the last of them advances again.
func (l *tieringLoop) report(now time.Time, stalled map[StallReason][]error) {
	var lasting []LastingStall
	for _, reason := range StallReasons {
		r, errs, patience := l.stalls[reason], stalled[reason], stallPatience
		if reason == StallTransaction {
			patience = transactionPatience
		}
		switch {
		case len(errs) == 0:
			if r != nil && r.logged {
				l.opt.Logger.Info("uploads and deletions in the bucket work again", slog.String("reason", string(reason)))
			}
			delete(l.stalls, reason)
		case r == nil:
			l.stalls[reason] = &stallReport{since: now}
		case !r.logged && now.Sub(r.since) >= patience:
			r.logged = true
			l.opt.Logger.Error("uploads or deletions in the bucket are stalled; segments stay on disk until they are uploaded",
				slog.String("reason", string(reason)), slog.Int("partitions", len(errs)), slog.Any("err", errs[0]))
		}
		if len(errs) > 0 && r != nil && r.logged {
			lasting = append(lasting, LastingStall{reason, len(errs), errs[0]})
		}
	}
	l.lasting.Store(&lasting)
	if err := l.readFailure.Swap(nil); err != nil && now.Sub(l.readWarned) >= time.Minute {
		l.readWarned = now
		l.opt.Logger.Warn("a read from the bucket has failed, it is tried again while somebody wants the records", slog.Any("err", *err))
	}
}
