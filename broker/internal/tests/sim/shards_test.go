package sim

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing/synctest"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/shards"
	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/coordinator/group"
	"github.com/moldau-broker/moldau/coordinator/txn"
	"github.com/moldau-broker/moldau/coordinator/txn/marker"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// coordinators holds the controller, the group coordinator and the transaction coordinator of a process.
// They run the production code.
type coordinators struct {
	controller, groups, txns *coordinator.Runtime

	markers     *marker.Sender
	markerAlarm *event
}

func (p *process) startCoordinators() {
	s := &p.shards
	s.controller = p.newRuntime(func() coordinator.Shard {
		return controller.NewFromSnapshot(controller.Config{
			NodeID: p.id, ClusterID: clusterID, MinInsyncReplicas: minISR,
			Schema:         controller.KafkaConfigSchema{Static: map[string]string{"moldau.remote.url": storeURL}},
			SessionTimeout: kafkaSessionTimeout, ShortSessionTimeout: sessionTimeout, EarlyFencing: true,
			BalanceInterval: 7 * time.Second, RecoveryWait: time.Second, KRaftVersion: func() int16 { return p.quorum.state.Voters().KRaftVersion },
			Predecessor: func() controller.Predecessor { return controller.Predecessor(p.quorum.state.LastLeader()) },
		}, p.quorum.leads.seed)
	})
	s.groups = p.newRuntime(func() coordinator.Shard { return group.New(group.DefaultConfig()) })
	var loads atomic.Uint64
	s.txns = p.newRuntime(func() coordinator.Shard {
		cfg := txn.DefaultConfig()
		cfg.AbortInterval, cfg.Load = time.Second, loads.Add(1)
		cfg.LeaderEpoch = func(topic string, n int32) int32 { return shards.LeaderEpoch(p.shownImage.Load(), topic, n) }
		return txn.New(cfg)
	})
	s.markers = marker.New(marker.Config{
		Retry: 2 * retryPause,
		Leader: func(topic string, _ int32) (int32, bool) {
			return p.leaderOf(partitionIndex(slices.Index(parts[:], topic))), true
		},
		LeaderEpoch: func(topic string, n int32) int32 { return shards.LeaderEpoch(p.image, topic, n) },
	})
}

func (s *coordinators) close() {
	s.controller.Close()
	s.groups.Close()
	s.txns.Close()
}

func (p *process) newRuntime(newShard func() coordinator.Shard) (rt *coordinator.Runtime) {
	order := p.w.nextSerial()
	return coordinator.New(coordinator.Options{
		Logger: slog.New(slog.NewTextHandler(failOnLogWriter{p}, &slog.HandlerOptions{Level: slog.LevelError})),
		NewShard: func(int32) coordinator.Shard {
			return &deterministicShard{Shard: newShard(), p: p, runtime: rt, timers: map[any]*event{}}
		},
		Deliver: func(_, epoch int32, m any) {
			p.postToEventLoop(order, func() {
				if rt == p.shards.controller {
					p.deliverControllerMessage(m.(shardMessage))
				} else {
					p.deliverTxnMessage(epoch, m.(shardMessage))
				}
			})
		},
	})
}

// failOnLogWriter is a log writer that fails the run when a coordinator runtime logs an error. It is needed
// because the runtime recovers from a shard's panic and only logs it.
type failOnLogWriter struct{ p *process }

func (l failOnLogWriter) Write(line []byte) (int, error) {
	text := string(line)
	if l.p.hasOfflineDisk() && strings.Contains(text, secondDir) {
		return len(line), nil
	}
	l.p.postToEventLoop(0, func() { failInvariant("no failure", "node %d: %s", l.p.id, text) })
	return len(line), nil
}

// submitToShard passes an input to a shard. done gets the zero value if the runtime returns an error.
func submitToShard[R any](p *process, rt *coordinator.Runtime, in any, done func(R)) {
	var out any
	p.runBlocking(func() { out, _ = rt.SubmitAndWait(p.ctx, 0, in) }, func() {
		r, _ := out.(R)
		done(r)
	})
}

// becomeShardLeader makes rt the leader of partition 0, and waits while it loads the shard from log.
func (p *process) becomeShardLeader(rt *coordinator.Runtime, epoch int32, log coordinator.Log) {
	l := &deterministicLog{Log: log, p: p, order: p.w.nextSerial()}
	if p.w.backup != nil && rt == p.shards.txns { // A round of the backup may come while a coordinator loads.
		l.readable = make(chan struct{})
		p.after(p.w.randomDuration(700*time.Millisecond), func() { close(l.readable) })
	}
	rt.BecomeLeader(0, epoch, l)
	synctest.Wait()
}

func (p *process) onLeadershipChange(l replica.LeadershipChange) {
	k, rt := partitionIndexOf(l.Partition), p.shards.groups
	if p.dead || k != offsetsPart && k != txnPart {
		return
	}
	if k == txnPart {
		rt = p.shards.txns
	}
	switch {
	case l.Leads:
		p.becomeShardLeader(rt, l.Epoch, l.Partition.AsCoordinatorLog(l.Epoch))
	case l.Gone:
		rt.ResignLeadership(0, -1)
	default:
		rt.ResignLeadership(0, l.Epoch)
	}
	if k == txnPart && !l.Leads {
		p.stepMarkerSender(marker.CoordinatorResignedEvent{Epoch: l.Epoch})
	}
}

// deterministicLog wraps a coordinator's log and turns each commit notification into a simulation event.
// Otherwise the shard would run concurrently with the event loop.
type deterministicLog struct {
	coordinator.Log

	p        *process
	order    int
	readable chan struct{} // If not nil, a replay waits until it is closed.
}

func (l *deterministicLog) Replay(ctx context.Context, visit func(batch.Batch) error) error {
	if l.readable != nil {
		select {
		case <-l.readable:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return l.Log.Replay(ctx, visit)
}

func (l *deterministicLog) MayLackCommits() bool {
	reporter, ok := l.Log.(coordinator.LossReporter)
	return ok && reporter.MayLackCommits()
}

func (l *deterministicLog) OnCommit(f func()) {
	l.Log.OnCommit(func() {
		if f != nil {
			l.p.postToEventLoop(l.order, f)
		}
	})
}

func (l *deterministicLog) AppendTransactional(now time.Time, w coordinator.TxnIdentity, recs []coordinator.Record) (int64, error) {
	return l.Log.(coordinator.TxnLog).AppendTransactional(now, w, recs)
}

func (l *deterministicLog) AppendTxnMarker(now time.Time, m coordinator.TxnMarker) error {
	return l.Log.(coordinator.TxnLog).AppendTxnMarker(now, m)
}

// deterministicShard wraps a coordinator shard and turns its timers into simulation events. The timers
// therefore fire in a deterministic order, and do not fire while the process is paused. An expired
// timer reaches the shard as a expiredTimer input.
type deterministicShard struct {
	coordinator.Shard

	p       *process
	runtime *coordinator.Runtime
	timers  map[any]*event
	// pending holds the timer updates of the last step until the log has accepted the records of that
	// step.
	pending []coordinator.TimerUpdate
}

type expiredTimer struct {
	shard *deterministicShard
	key   any
}

// shardMessage is an outgoing message of a shard. end is the end offset of the shard's log after the
// step that produced the message.
type shardMessage struct {
	body any
	end  int64
}

func (s *deterministicShard) OnLoaded(m coordinator.CallContext) coordinator.Effects {
	return s.interceptEffects(m, 0, s.Shard.OnLoaded(m))
}

func (s *deterministicShard) Step(m coordinator.CallContext, t coordinator.RequestID, in any) coordinator.Effects {
	switch due, ok := in.(expiredTimer); {
	case !ok:
		return s.interceptEffects(m, 0, s.Shard.Step(m, t, in))
	case due.shard == s:
		return s.interceptEffects(m, t, s.OnTimer(m, due.key))
	}
	return s.interceptEffects(m, t, coordinator.Effects{}) // The timer is from an earlier election.
}

func (s *deterministicShard) OnAppendRejected(m coordinator.CallContext, t coordinator.RequestID, in any, err error) coordinator.Effects {
	s.p.w.countCoverage(shardRefused)
	if due, ok := in.(expiredTimer); ok {
		return s.interceptEffects(m, t, s.Shard.OnAppendRejected(m, 0, due.key, err))
	}
	return s.interceptEffects(m, 0, s.Shard.OnAppendRejected(m, t, in, err))
}

func (s *deterministicShard) Replay(at coordinator.RecordMetadata, r coordinator.Record) error {
	s.setTimers()
	return s.Shard.Replay(at, r)
}

func (s *deterministicShard) OnCommitted(committed int64) {
	if p, ok := s.Shard.(coordinator.CommitListener); ok {
		p.OnCommitted(committed)
	}
}

// interceptEffects removes the timer updates from eff, so that the simulation can run the timers itself. It
// also wraps outgoing messages in shardMessage, and adds a reply to due, the request ID of a expiredTimer
// input (0 for other inputs).
func (s *deterministicShard) interceptEffects(m coordinator.CallContext, due coordinator.RequestID, eff coordinator.Effects) coordinator.Effects {
	eff.Replies = append(eff.Replies, coordinator.Reply{To: due})
	for i, body := range eff.Sends {
		if fenced, ok := body.(controller.BrokerFenced); ok {
			s.p.checkFencingSoon(s.Shard.(*controller.Shard), fenced)
		}
		eff.Sends[i] = shardMessage{body, m.NextOffset + int64(len(eff.Records))}
	}
	s.pending, eff.Timers = eff.Timers, nil
	if len(eff.Records) == 0 {
		s.setTimers()
	}
	return eff
}

func (s *deterministicShard) setTimers() {
	for _, t := range s.pending {
		alarm := s.timers[t.Key]
		s.p.setAlarm(&alarm, t.At, func() { submitToShard(s.p, s.runtime, expiredTimer{s, t.Key}, func(any) {}) })
		s.timers[t.Key] = alarm
	}
	s.pending = nil
}
