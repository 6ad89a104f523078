package sim

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/control/lifecycle"
	"github.com/moldau-broker/moldau/broker/internal/control/quorum/kraft"
	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// quorumNode is a simplified replacement for quorum.Node. It uses the real KRaft state machine and
// the real log, but has no snapshots besides that of a restore.
type quorumNode struct {
	state     *kraft.StateMachine
	log       *logstore.Log
	alarm     *event
	leader    int32 // As the lifecycle knows it.
	replies   map[kraft.RequestID]func(quorumResponse)
	slowUntil time.Duration   // No sync ends before this time.
	taskRuns  bool            // A request of a kraft.VoterTask is on its way.
	reported  kraft.VoterTask // The last report that a leader has accepted.

	images *controller.ImageBuilder
	read   int64          // The log has been replayed into images up to this offset.
	leads  *controllerLog // Nil unless this node is the active controller.
}

type quorumResponse struct {
	body    kraft.Response
	records []byte
}

func (p *process) startQuorum() {
	log, err := p.store.OpenMetadataLog(logstore.Config{RetentionBytes: -1, RetentionAge: -1})
	must(err)
	cfg := kraft.Config{
		Replica: kraft.ReplicaKey{ID: p.id, DirectoryID: p.directoryID()}, Listener: "CONTROLLER",
		ElectionTimeout: 300 * time.Millisecond, FetchTimeout: 1200 * time.Millisecond,
		ElectionBackoff: 300 * time.Millisecond, RetryBackoff: 50 * time.Millisecond, ElectionStagger: 30 * time.Millisecond,
	}
	stored := p.snapshot.openLog(log)
	for at := stored.Start; at < stored.End; at++ {
		if epoch := log.EpochForOffset(at); at == stored.Start || epoch != log.EpochForOffset(at-1) {
			stored.Epochs = append(stored.Epochs, kraft.EpochStartOffset{Epoch: epoch, Start: at})
		}
	}
	var summaries []kraft.BatchSummary
	for b, err := range log.Batches(stored.Start, stored.End) {
		must(err)
		summary, err := kraft.SummarizeBatches([]batch.Batch{b})
		must(err)
		summaries = append(summaries, summary...)
	}
	p.configureVoters(&cfg, &stored, summaries)
	if cfg.Controller && stored.End == 0 && p.disks > 0 {
		p.election.CatchingUp, cfg.OthersHaveLog = true, true
	}
	s, eff := kraft.New(time.Now(), p.w.rand, cfg, kraft.PersistedState{Election: p.election, Log: stored})
	p.quorum = quorumNode{state: s, log: log, replies: map[kraft.RequestID]func(quorumResponse){}, images: p.snapshot.newImageBuilder(), read: stored.Start}
	p.applyQuorumEffects(eff, nil)
}

func (p *process) stepQuorum(ev kraft.Event, fetched []byte) {
	p.applyQuorumEffects(p.quorum.state.Step(time.Now(), p.w.rand, ev), fetched)
}

func (p *process) applyQuorumEffects(eff kraft.Effects, fetched []byte) {
	q := &p.quorum
	must(eff.Fatal)
	if eff.Persist {
		p.election = q.state.ElectionState()
	}
	if eff.Truncate != nil {
		p.w.countCoverage(metadataTruncated)
		must(q.log.Truncate(*eff.Truncate))
	}
	if eff.AppendControl != nil {
		p.w.checkQuorumElection(p)
		p.appendControlRecords(eff.AppendControl)
	}
	if eff.AppendFetched {
		must(q.log.AppendAsFollower(time.Now(), fetched))
	}
	if eff.Sync {
		took := max(p.w.randomDuration(20*time.Millisecond), q.slowUntil-p.w.now())
		if p.w.now() < p.busyUntil {
			took += time.Second + p.w.randomDuration(3*time.Second)
		}
		p.after(took, func() {
			must(q.log.Flush())
			p.stepQuorum(kraft.LogSynced{}, nil)
		})
	}
	for _, s := range eff.Send {
		p.sendToVoter(s)
	}
	for _, a := range eff.Answer {
		p.sendQuorumResponse(a)
	}
	if eff.Committed {
		q.log.SetHighWatermark(q.state.HighWatermark())
	}
	if eff.Committed || eff.LeaderChanged {
		p.after(0, p.applyCommittedMetadata)
	}
	if leader := q.state.Leader().ID; leader != q.leader {
		q.leader = leader
		p.after(0, func() { p.stepLifecycle(lifecycle.ControllerChanged{}) })
	}
	p.setAlarm(&q.alarm, q.state.NextDeadline(), func() { p.stepQuorum(kraft.Tick{}, nil) })
	p.runVoterTask()
}

// appendControlRecords appends one batch to the leader's log, and returns it.
func (p *process) appendControlRecords(records []metadata.ControlRecord) batch.Batch {
	q := &p.quorum
	meta := batch.DefaultHeaderFields(q.log.EndOffset(), q.state.Epoch())
	meta.Control = true
	builder := batch.NewBuilder(meta)
	for _, r := range records {
		builder.Append(time.Now().UnixMilli(), batch.EncodeControlKey(r.ControlType()), metadata.EncodeControlRecord(r))
	}
	b := builder.Build()
	must(q.log.AppendAsFollower(time.Now(), b))
	return b
}

func (p *process) sendToVoter(s kraft.OutboundRequest) {
	to, over := p.w.nodes[s.To.Port-1], false
	complete := func(r quorumResponse, refused bool) {
		if !over {
			over = true
			p.stepQuorum(kraft.OutboundRequestCompleted{ID: s.ID, Response: r.body, Refused: refused}, r.records)
		}
	}
	fail := func(refused bool) {
		if d, ok := p.w.messageDelay(to.id, p.id, quorumTraffic); ok {
			p.after(d, func() { complete(quorumResponse{}, refused) })
		}
	}
	if to.refusesConnections() {
		fail(true)
	} else if to.running != nil {
		to.running.resets[p.id-1] = func() { fail(false) }
	}
	callNode(p, to.id, quorumTraffic, func(at *process, reply func(quorumResponse)) {
		ticket := kraft.RequestID(p.w.nextSerial())
		at.quorum.replies[ticket] = reply
		at.stepQuorum(kraft.RequestReceived{Ticket: ticket, Request: s.Request}, nil)
	}, func(r quorumResponse) { complete(r, false) })
}

// sendQuorumResponse sends the response to a KRaft request. It may cut a Fetch response short at random, as
// a size limit would.
func (p *process) sendQuorumResponse(a kraft.OutboundResponse) {
	r := quorumResponse{body: a.Response}
	if f, ok := a.Response.(*kraft.FetchResponse); ok && a.Read != (kraft.OffsetRange{}) {
		for b, err := range p.quorum.log.Batches(a.Read.From, a.Read.To) {
			must(err)
			r.records = append(r.records, b...)
			if p.w.rand.IntN(4) == 0 {
				break
			}
		}
		var err error
		f.Batches, err = kraft.SummarizeBatches(splitBatches(r.records))
		must(err)
	}
	p.quorum.replies[a.Ticket](r)
	delete(p.quorum.replies, a.Ticket)
}

// applyCommittedMetadata builds and publishes a metadata image from the newly committed records. It also
// starts or stops the controller if this node has gained or lost the leadership of the quorum.
func (p *process) applyCommittedMetadata() {
	q := &p.quorum
	if q.leads != nil && !q.leads.isStillLeader() {
		p.shards.controller.ResignLeadership(0, q.leads.epoch)
		q.leads = nil
	}
	committed := q.state.HighWatermark()
	if committed <= q.read {
		return
	}
	for b, err := range q.log.Batches(q.read, committed) {
		must(err)
		_, err = coordinator.ReplayBatch(q.images, b)
		must(err)
	}
	q.read = committed
	if q.leads != nil {
		q.leads.committed = committed
		q.leads.onCommit()
	} else if q.state.Role() == kraft.Leader && q.log.EpochForOffset(committed-1) == q.state.Epoch() {
		q.leads = &controllerLog{p: p, epoch: q.state.Epoch(), from: committed, committed: committed, seed: q.images.SnapshotClusterState()}
		p.becomeShardLeader(p.shards.controller, q.leads.epoch, q.leads)
	}
	p.buildImage()
}

// buildImage publishes an image with all changes since the last one, unless a fault holds images back.
func (p *process) buildImage() {
	q := &p.quorum
	if q.images.IsEmpty() || p.w.now() < p.noImagesUntil || p.image != nil && p.image.Offset == q.read {
		return
	}
	if im, ok := q.images.Image(q.read, q.state.Leader().ID, q.state.Epoch()); ok {
		p.publishImage(im)
	}
}

// controllerLog is the metadata log as the active controller sees it. It is a simplified replacement
// for quorum.LeaderHandle.
type controllerLog struct {
	p               *process
	epoch           int32
	seed            *controller.ClusterStateSnapshot // The state at offset from.
	from, committed int64
	onCommit        func()
}

func (l *controllerLog) isStillLeader() bool {
	return l.p.quorum.state.Role() == kraft.Leader && l.p.quorum.state.Epoch() == l.epoch
}

func (l *controllerLog) LogEndOffset() int64    { return l.p.quorum.state.LogEndOffset() }
func (l *controllerLog) CommittedOffset() int64 { return l.committed }
func (l *controllerLog) Err() error             { return nil }
func (l *controllerLog) OnCommit(f func())      { l.onCommit = f }

func (l *controllerLog) Append(now time.Time, recs []coordinator.Record) (int64, error) {
	if !l.isStillLeader() {
		return 0, coordinator.ErrNotCoordinator
	}
	base := l.LogEndOffset()
	b := batch.NewBuilder(batch.DefaultHeaderFields(base, l.epoch))
	for _, r := range recs {
		b.Append(now.UnixMilli(), r.Key, r.Value)
	}
	must(l.p.quorum.log.AppendAsFollower(now, b.Build()))
	l.p.stepQuorum(kraft.BatchesAppended{Batches: []kraft.BatchSummary{{Base: base, Next: base + int64(len(recs)), Epoch: l.epoch}}}, nil)
	return base, nil
}

func (l *controllerLog) Replay(_ context.Context, f func(batch.Batch) error) error {
	for b, err := range l.p.quorum.log.Batches(l.from, l.LogEndOffset()) {
		must(err)
		must(f(b))
	}
	return nil
}

// askController sends a request to the controller on the node id. done gets nil if no response
// arrives, or if that controller is not the active one.
func (p *process) askController(id int32, kind trafficKinds, req kmsg.Request, done func(kmsg.Response)) {
	callNode(p, id, kind, func(at *process, reply func(kmsg.Response)) {
		submitToShard(at, at.shards.controller, controller.ClientRequest{Body: req, Local: at == p}, reply)
	}, done)
}
