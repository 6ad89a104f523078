package tiering

import (
	"context"
	"fmt"
	"iter"
	"log/slog"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/logstore/remote/manifest"
)

// AskLeader sends the questions for one leader in one request. It returns an offset for each question that the leader
// has answered.
type AskLeader func(ctx context.Context, leader int32, questions []Question) map[*Partition]int64

// askEvery is how often a follower asks what is uploaded, while it has segments that may not be.
const askEvery = 3 * time.Second

// Run uploads segments, deletes expired ones, and helps followers, until ctx ends. It looks at the partitions
// once a second, because that is how often closed segments are synced.
func (s *Service) Run(ctx context.Context, ask AskLeader, partitions iter.Seq[*Partition]) {
	l := &loop{Service: s, ask: ask, stalls: map[StallReason]*stallReport{}}
	defer l.work.Wait()
	every := time.NewTicker(time.Second)
	defer every.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-l.news:
		case <-every.C:
			l.cache.Tidy()
		}
		l.visit(ctx, time.Now(), partitions)
	}
}

// loop is the state of Run.
type loop struct {
	*Service
	ask    AskLeader
	work   sync.WaitGroup
	asked  time.Time
	asking sync.Map // The leaders that have a request, so that one that hangs gets no more.

	stalls     map[StallReason]*stallReport
	readWarned time.Time
}

func (l *loop) visit(ctx context.Context, now time.Time, partitions iter.Seq[*Partition]) {
	questions, asksAll := map[int32][]Question{}, now.Sub(l.asked) >= askEvery
	if asksAll {
		l.asked = now
	}
	stalled := map[StallReason][]error{}
	for p := range partitions {
		p.DropUploadedCorruption(now)
		if task := p.NextTask(now); task != nil {
			l.work.Go(func() { l.runTasks(ctx, task) })
		}
		if q, ok := p.NextQuestion(); ok && (asksAll || q.BeginsAnew()) {
			questions[q.Leader] = append(questions[q.Leader], q)
		}
		if s := p.Status(); s.Stall != "" {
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
func (l *loop) runTasks(ctx context.Context, task *Task) {
	for ; task != nil && ctx.Err() == nil; task = task.p.NextTask(time.Now()) {
		slots := &l.chores
		if task.Kind == manifest.Upload {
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

func (l *loop) askLeader(ctx context.Context, leader int32, questions []Question) {
	answers := l.ask(ctx, leader, questions)
	l.asking.Delete(leader)
	for _, q := range questions {
		switch offset, ok := answers[q.Partition]; {
		case !ok:
		case !q.BeginsAnew():
			l.onUploadedOffset(ctx, q, offset)
		case offset > 0:
			l.work.Go(func() {
				if err := q.StartFromBucket(ctx, time.Now, offset); ctx.Err() == nil {
					l.onLoaded(err)
				}
			})
		}
	}
}

// onUploadedOffset lets the segments of a follower leave its disk, once it has seen that it shares the leader's store.
func (l *loop) onUploadedOffset(ctx context.Context, q Question, last int64) {
	if last < 0 {
		q.OnUploadedOffset(last)
		return
	}
	if shared, looks := q.seesLeadersStore(); shared {
		q.OnUploadedOffset(last)
	} else if looks {
		l.work.Go(func() {
			if q.pollForClaim(ctx) {
				q.OnUploadedOffset(last)
			}
		})
	}
}

func describeStall(p *Partition, s Status) error {
	if s.Stall == StallTransaction {
		return fmt.Errorf("%s-%d: a transaction is open since offset %d; find it with kafka-transactions find-hanging", p.Topic(), p.Index(), p.log.LastStableOffset())
	}
	return fmt.Errorf("%s-%d: %w", p.Topic(), p.Index(), s.Err)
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
func (s *Service) LastingStalls() []LastingStall {
	if stalls := s.lasting.Load(); stalls != nil {
		return *stalls
	}
	return nil
}

// A stall is logged when it has lasted longer than an election, or than a transaction may last by default.
const stallPatience, transactionPatience = 10 * time.Second, 15 * time.Minute

// report writes one line when partitions begin to stall for a reason, and one when the last of them advances again.
func (l *loop) report(now time.Time, stalled map[StallReason][]error) {
	var lasting []LastingStall
	for _, reason := range StallReasons {
		r, errs, patience := l.stalls[reason], stalled[reason], stallPatience
		if reason == StallTransaction {
			patience = transactionPatience
		}
		switch {
		case len(errs) == 0:
			if r != nil && r.logged {
				l.opt.Logger.Info("uploads and deletions in the bucket have resumed", slog.String("reason", string(reason)))
			}
			delete(l.stalls, reason)
		case r == nil:
			l.stalls[reason] = &stallReport{since: now}
		case !r.logged && now.Sub(r.since) >= patience:
			r.logged = true
			level := slog.LevelError
			if reason == StallStore { // An outage of the bucket ends without an operator. The alert reports one that lasts.
				level = slog.LevelWarn
			}
			l.opt.Logger.LogAttrs(context.Background(), level, "uploads or deletions in the bucket are stalled; segments stay on disk until they are uploaded",
				slog.String("reason", string(reason)), slog.Int("partitions", len(errs)), slog.Any("err", errs[0]), runbook.UploadsStopped.Attr())
		}
		if len(errs) > 0 && r != nil && r.logged {
			lasting = append(lasting, LastingStall{reason, len(errs), errs[0]})
		}
	}
	l.lasting.Store(&lasting)
	if err := l.readFailure.Swap(nil); err != nil && now.Sub(l.readWarned) >= time.Minute {
		l.readWarned = now
		l.opt.Logger.Warn("a read from the bucket failed; retrying while consumers request these records",
			slog.Any("err", *err), runbook.OldRecordsUnreadable.Attr())
	}
}
