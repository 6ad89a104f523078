package sim

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"hash/fnv"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	backupcore "github.com/moldau-broker/moldau/broker/internal/backup"
	"github.com/moldau-broker/moldau/broker/internal/backup/catalog"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/coordinator/txn"
	"github.com/moldau-broker/moldau/coordinator/txn/marker"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

var backupSeeds = flag.Uint64("sim.backups", 2, "how many seeds to play with a backup")

// TestBackupSeeds plays plans with the production code of the backup and a faulty store. Each consistent restore point counts as a
// disaster: it is read back, and compared with what the cluster has committed.
func TestBackupSeeds(t *testing.T) {
	slow.Test(t)
	var whole, loose, open, cleaned int
	for i := range *backupSeeds {
		p := backupPlan(*firstSeed + i)
		res := p.run(t, nil)
		if res.failure != nil {
			t.Errorf("seed %d violates %s", p.Seed, res.failure)
			logMinimalPlan(t, p, res.failure)
			return
		}
		whole, loose, open = whole+res.counts[consistentPoint], loose+res.counts[inconsistentPoint], open+res.counts[openInPoint]
		cleaned += res.counts[cleanedInPoint]
	}
	t.Logf("%d seeds: %d consistent restore points, %d of them with an open transaction, and %d loose ones; %d compacted logs", *backupSeeds, whole, open, loose, cleaned)
	if *backupSeeds > 1 && min(whole, loose, open) == 0 || *backupSeeds >= 20 && cleaned == 0 {
		t.Error("the runs prove nothing")
	}
}

// These are not among the situations, because other runs have no backup.
const consistentPoint, inconsistentPoint, openInPoint coveragePoint = "a restore point is whole", "a restore point is loose", "a restore point has an open transaction"

const cleanedInPoint coveragePoint = "a consistent restore point lacks batches that the cleaner has removed"

// backupPlan returns the plan of a seed. Every other one changes leaders far more often, because a round is short.
func backupPlan(seed uint64) faultPlan {
	p := randomPlan(seed)
	if r := rand.New(rand.NewPCG(seed, 3)); seed%2 == 0 {
		p = faultPlan{Seed: seed}
		for at := 1000; at < faultsMs; at += r.IntN(1200) {
			p.Operations = append(p.Operations, operation{
				AtMs: at, Action: pick[coveragePoint](r, "elect", "elect", "strand markers", "delay", "late images"), Target: pick(r, "leader", "replica"),
				Part: pick(r, 0, 1, offsetsPart, txnPart, txnPart), ForMs: r.IntN(1500), Traffic: pick[trafficKinds](r, requestTraffic, replicaTraffic), Dice: r.Uint64N(1000),
			})
		}
	}
	p.Backup = true
	return p
}

var backupActions = map[coveragePoint]func(action){
	"strand markers": action.strandMarkers, "clock jump": action.jumpClock, "lose all replicas": action.loseAllReplicas,
}

// strandMarkers lets the transaction coordinator write only some markers of each transaction, and then replaces it.
func (a action) strandMarkers() {
	at := a.w.history.assigned[txnPart]
	if at.Leader < 0 || len(at.Adding) > 0 || a.w.nodes[at.Leader-1].running == nil {
		return
	}
	a.w.nodes[at.Leader-1].running.strandedUntil = a.w.now() + time.Second
	next := slices.Index(at.Replicas, at.Leader) + 1
	a.w.clients.after(400*time.Millisecond, func() { a.w.reassignAndElect(txnPart, slices.Concat(at.Replicas[next:], at.Replicas[:next])) })
}

const backupRetention = 12 * time.Second

// backupWorld is the store, and what its checks need.
type backupWorld struct {
	store   *objectstore.Mem
	checked map[catalog.Name]bool
	newest  *catalog.RestorePoint // Of the whole ones.
	// dataEnds has, by the end of each batch of the groups' log, how far the data was committed before that batch was.
	dataEnds map[int64][dataParts]int64
	packs    atomic.Uint64

	verified []verifiedPoint
	checks   int

	awaitsDisaster bool // The plan has a disaster left.
	hasDisasters   bool // Such a run has no cleaner, because the checks of a restore compare bytes.

	refusesPoints atomic.Bool // The store accepts all objects but restore points.
	generation    int32
	lost          map[int32]*lostCluster // By generation.
}

func newBackupWorld(store *objectstore.Mem) *backupWorld {
	_, err := objectstore.NewGuard(store, objectstore.GuardConfig{ClusterID: clusterID}).List(context.Background(), "", "", 1) // It marks the store.
	must(err)
	return &backupWorld{store: store, checked: map[catalog.Name]bool{}, dataEnds: map[int64][dataParts]int64{}, lost: map[int32]*lostCluster{}}
}

func (c *backupWorld) onCommitted(k partitionIndex, b batch.Batch, h *commitHistory) {
	if k == offsetsPart {
		c.dataEnds[b.NextOffset()] = [dataParts]int64{h.parts[0].end, h.parts[1].end}
	}
}

func (w *simulation) startBackupChecks() {
	for _, id := range []string{"p", "q", "r"} { // More transactions end during a round.
		w.repeatClientWork((&txnProducer{w: w, id: id}).runTransaction)
	}
	var check func()
	check = func() {
		if w.checkRestorePoints(); w.now()%time.Second < 500*time.Millisecond {
			w.checkVerifiedPoints(false)
		}
		w.schedule(nil, 500*time.Millisecond, check)
	}
	check()
}

// storeFault depends only on the call and its time, because several goroutines call the store.
func (w *simulation) storeFault(c objectstore.Call) (f objectstore.Fault) {
	h := fnv.New64a()
	fmt.Fprint(h, c, w.now())
	r := rand.New(rand.NewPCG(w.seed, h.Sum64()))
	f.Delay = time.Duration(r.Int64N(int64(pick(r, 5*time.Millisecond, 5*time.Millisecond, 60*time.Millisecond))))
	refusesPoints := c.Op == objectstore.OpPut && strings.HasPrefix(c.Key, catalog.PointsFolder) && (w.backup.refusesPoints.Load() || w.now()%(7*time.Second) < time.Second)
	refusesNode := c.Op == objectstore.OpPut && strings.Contains(c.Key, "Z-2-") && w.now()%(5*time.Second) < 2*time.Second // Only node 2 cannot upload.
	if isOutage := w.now()%(13*time.Second) < time.Second; isOutage || refusesPoints || refusesNode || r.IntN(10) == 0 {
		f.Err, f.Applied = errors.New("503"), r.IntN(8) == 0
	}
	f.Corrupt = r.IntN(30) == 0
	return f
}

// backupNode connects the backup with a process. The backup runs in goroutines, and does all else in the event loop.
type backupNode struct {
	p     *process
	agent *backupcore.Agent
}

func (p *process) startBackup() {
	b := &backupNode{p: p}
	cfg := backupcore.Config{
		NodeID: p.id, Store: p.w.backup.store.With(p.w.storeFault), Interval: 200 * time.Millisecond, Retention: backupRetention,
		DailyRetention: time.Duration(p.w.seed%2) * dailyRetention, Day: backupDay, WallClock: p.wallClock,
		Limits: catalog.Limits{PackBytes: 4000, SmallExtents: 6}, Parallel: 1, Logger: slog.New(slog.DiscardHandler), Metrics: backupcore.NewMetrics(nil),
		Random: func() uint64 { return p.w.backup.packs.Add(2) }, Replicas: p.replicas.Manager, Transactions: b, Cluster: b,
	}
	b.agent = backupcore.NewAgent(cfg)
	p.backupNode = b
	p.runBlocking(func() { backupcore.NewLeader(cfg).Run(p.ctx) }, func() {})
}

// inLoop runs start in the event loop, and waits until it has passed on a result. It returns the zero value if ctx ends first.
func inLoop[R any](ctx context.Context, p *process, order int32, start func(done func(R))) (r R) {
	result := make(chan R, 1)
	p.postToEventLoop(-int(10*p.id+order), func() { start(func(r R) { result <- r }) })
	select {
	case r = <-result:
	case <-ctx.Done():
	}
	return r
}

func (b *backupNode) Image() *controller.Image     { return b.p.shownImage.Load() }
func (b *backupNode) Voters() []metadata.VoterNode { return nil }

func (b *backupNode) HasController() bool {
	return inLoop(b.p.ctx, b.p, 0, func(done func(bool)) { done(b.p.quorum.state.Leader().ID >= 0) })
}

func (b *backupNode) HoldMarkers(until time.Time) {
	inLoop(b.p.ctx, b.p, 0, func(done func(any)) { b.p.stepMarkerSender(marker.HoldEvent{Until: until}); done(nil) })
}

func (b *backupNode) HoldState() marker.HoldState {
	return inLoop(b.p.ctx, b.p, 0, func(done func(marker.HoldState)) { done(b.p.shards.markers.HoldState()) })
}

func (b *backupNode) AwaitShard(ctx context.Context, _ int32) error {
	if inLoop(ctx, b.p, 0, func(done func(any)) { submitToShard(b.p, b.p.shards.txns, txn.ShardStatsRequest{}, done) }) == nil {
		return errors.New("no answer")
	}
	return nil
}

func (b *backupNode) Call(ctx context.Context, node int32, request []byte) ([]byte, error) {
	w := b.p.w
	reply := inLoop(ctx, b.p, node, func(done func([]byte)) {
		callNode(b.p, node, requestTraffic, func(at *process, reply func([]byte)) {
			// A broker that is slow to serve a step makes the moments of the notes differ.
			slowness := pick(w.rand, 1, 1, 1, 1, 1, 1, 1, 100)
			if w.rand.IntN(60) == 0 {
				slowness = 900
			}
			cleansFirst := w.runsCleaner() && bytes.Contains(request, []byte(`"Step":"upload"`))
			if cleansFirst {
				slowness = 300 // Transactions that are open in the restore point end meanwhile.
			}
			at.after(w.randomDuration(millis(slowness)), func() {
				var answer []byte
				if cleansFirst && at.backupNode != nil {
					at.compactLogs()
				}
				if at.backupNode != nil {
					at.runBlocking(func() { answer = at.backupNode.agent.ServeStep(at.ctx, request) }, func() { reply(answer) })
				}
			})
		}, done)
	})
	if reply == nil {
		return nil, errors.New("no answer")
	}
	return reply, nil
}

// checkRestorePoints checks the restore points that are new in the store. It reads the two oldest again, because a sweep may have harmed them.
func (w *simulation) checkRestorePoints() {
	ctx, r := context.Background(), backupcore.Reader{Store: w.backup.store, Tries: 1}
	listing, err := r.List(ctx, "")
	must(err)
	for i, name := range listing.Points {
		if w.backup.checked[name] && i > 1 {
			continue
		}
		point, err := r.Load(ctx, listing, name)
		if err != nil {
			failInvariant("readable restore points", "%v", err)
		}
		var logs [offsetsPart + 1][]batch.Batch
		for k := range offsetsPart + 1 {
			for _, e := range point.Partitions[catalog.ID{Topic: w.history.topicIDs[k]}].Extents {
				data, err := r.ReadExtent(ctx, e)
				for err == nil && len(data) > 0 {
					var b batch.Batch
					b, data, err = batch.ParseFirstBatch(data)
					logs[k] = append(logs[k], b)
				}
				if err != nil {
					failInvariant("readable restore points", "restore point %v: %v", name, err)
				}
			}
		}
		if !w.backup.checked[name] {
			w.backup.checked[name] = true
			w.checkPoint(point, logs)
		}
	}
}

func (w *simulation) checkPoint(point *catalog.RestorePoint, logs [offsetsPart + 1][]batch.Batch) {
	if w.history.hasLoss {
		if point.Name.Consistent {
			w.backup.newest = point
		}
		return
	}
	var ends [offsetsPart + 1]int64
	for k, log := range logs {
		p, history := point.Partitions[catalog.ID{Topic: w.history.topicIDs[k]}], &w.history.parts[k]
		if ends[k] = p.Start; len(log) > 0 {
			ends[k] = min(ends[k], log[0].BaseOffset())
		}
		for _, b := range log {
			if !bytes.Equal(b, history.batches[ends[k]]) && !(history.isCleaned && history.follows(ends[k], b)) {
				failInvariant("committed records in restore points", "restore point %v has another batch than %s at offset %d", point.Name, parts[k], ends[k])
			}
			ends[k] = b.NextOffset()
		}
		if history.isCleaned {
			ends[k] = p.End()
			w.checkTableInPoint(point.Name, partitionIndex(k), log, ends[k])
		}
	}
	if !point.Name.Consistent {
		w.countCoverage(inconsistentPoint)
		return
	}
	if w.countCoverage(consistentPoint); w.checkOneMoment(point.Name, ends) {
		w.countCoverage(openInPoint)
	}
	w.backup.newest = point
}

// checkTableInPoint checks that a restore of a consistent restore point gives the keys and values that were committed at its end.
func (w *simulation) checkTableInPoint(name catalog.Name, k partitionIndex, log []batch.Batch, end int64) {
	history := &w.history.parts[k]
	if !name.Consistent || history.hadIncompleteLeader {
		return
	}
	var committed []batch.Batch
	for at := int64(0); at < end; at = history.batches[at].NextOffset() {
		committed = append(committed, history.batches[at])
	}
	if len(log) < len(committed) {
		w.countCoverage(cleanedInPoint)
	}
	if difference := restoredTable(log).differenceFrom(restoredTable(committed)); difference != "" {
		failInvariant("compacted tables in restore points", "restore point %v ends %s at %d, but %s", name, parts[k], end, difference)
	}
}

// restoredTable returns the table of a log whose open transactions are aborted.
func restoredTable(log []batch.Batch) table {
	var visible []batch.Batch
	commits := map[int64]bool{} // By producer: whether its next marker commits.
	for _, b := range slices.Backward(log) {
		if b.IsControl() {
			commits[b.ProducerID()] = isCommitMarker(b)
		} else if !b.IsTransactional() || commits[b.ProducerID()] {
			visible = append(visible, b)
		}
	}
	t := table{}
	for _, b := range slices.Backward(visible) {
		t.apply(b, nil)
	}
	return t
}

// checkOneMoment checks the committed records up to the given offsets. It reports whether a transaction is open there.
func (w *simulation) checkOneMoment(name catalog.Name, ends [offsetsPart + 1]int64) (hasOpen bool) {
	type txnKey struct {
		producer int64
		epoch    int16
	}
	commits := map[txnKey]int{}
	for k, end := range ends {
		open := map[int64]txnKey{}
		for at := int64(0); at < end; {
			b := w.history.parts[k].batches[at]
			at = b.NextOffset()
			if key, ok := open[b.ProducerID()]; ok && b.IsControl() {
				if delete(open, b.ProducerID()); isCommitMarker(b) {
					commits[key]++
				}
			} else if b.IsTransactional() && !b.IsControl() {
				open[b.ProducerID()] = txnKey{b.ProducerID(), b.ProducerEpoch()}
			}
		}
		hasOpen = hasOpen || len(open) > 0
	}
	for key, n := range commits {
		if n != len(ends) {
			failInvariant("whole transactions in restore points", "restore point %v has the transaction %v in %d of %d partitions", name, key, n, len(ends))
		}
	}
	for k, needed := range w.backup.dataEnds[ends[offsetsPart]] {
		if ends[k] < needed {
			failInvariant("no group ahead in restore points", "restore point %v ends %s at %d, but its groups may have read up to %d", name, parts[k], ends[k], needed)
		}
	}
	return hasOpen
}

func isCommitMarker(b batch.Batch) bool {
	records := b.Records(1 << 10)
	defer records.Close()
	records.Next()
	kind, _ := batch.ParseControlType(records.Record().Key)
	return kind == batch.ControlCommit
}

// checkBackupCatchesUp checks that a healthy cluster whose clients have stopped gets a consistent restore point with all records.
func (w *simulation) checkBackupCatchesUp() {
	isBehind := func(k partitionIndex) bool {
		end := w.nodes[w.history.assigned[k].Leader-1].running.replica(k).Log().EndOffset()
		return w.backup.newest == nil || w.backup.newest.Name.Generation < w.backup.generation || w.backup.newest.Partitions[catalog.ID{Topic: w.history.topicIDs[k]}].End() != end
	}
	for until := w.now() + time.Minute; slices.ContainsFunc([]partitionIndex{0, 1, offsetsPart}, isBehind); w.runFor(time.Second) {
		if w.now() > until {
			failInvariant("progress of the backup", "%v", w.nodes[0].running.backupNode.agent.State())
		}
	}
}

const backupDir = "broker/internal/backup/"

// backupFaults break one rule of the backup each. TestBackupSeeds must find them.
var backupFaults = []injectedBug{
	{"markers are not held back", []sourceEdit{{"coordinator/txn/marker/sender.go", "if s.hold.until.IsZero() {", "if FAULT || s.hold.until.IsZero() {"}}},
	{"a hold does not wait for markers under way", []sourceEdit{{"coordinator/txn/marker/hold.go", "case len(s.jobs) > 0:", "case !FAULT && len(s.jobs) > 0:"}}},
	{"groups are noted with the records", []sourceEdit{{backupDir + "agent.go", "return stepGroups", "if FAULT { return stepRecords }; CODE"}}},
	{"a hold that has run out counts", []sourceEdit{{backupDir + "agent.go", "a.cfg.Transactions.HoldState() != marker.Quiet", "!FAULT && CODE"}}},
	{"a round does not wait for a new coordinator", []sourceEdit{{backupDir + "agent.go", "AwaitShard(ctx, n.ID.Index); err != nil", "CODE && !FAULT"}}},
	{"the note of an earlier leader counts", []sourceEdit{{backupDir + "catalog/catalog.go", "n.LeaderEpoch != e.LeaderEpoch", "!FAULT && CODE"}}},
	{"a restore point is whole although an upload has failed", []sourceEdit{
		{backupDir + "catalog/catalog.go", "t.note = nil; t.end() < t.HighWatermark", "CODE && !FAULT"},
		{backupDir + "catalog/catalog.go", "p.End() != p.HighWatermark", "CODE && !FAULT"},
	}},
	{"a restore point may lack the note of a partition", []sourceEdit{{backupDir + "catalog/catalog.go", "switch n := notes[e.ID]; {", "CODE\ncase FAULT:"}}},
	{"a new leader's old high watermark counts", []sourceEdit{{replicaDir + "reads/batches.go", "hw < start", "!FAULT && CODE"}}},
	{"a restore point builds on one whose upload has failed", []sourceEdit{
		{backupDir + "leader.go", "if err := l.cfg.put(ctx, point.Name.Key(), point.Encode(parent)); err != nil {", "CODE\nif FAULT { t.last = point }"},
	}},
	{"the cleaner may pass a transaction that is open in the restore point", []sourceEdit{
		{backupDir + "catalog/catalog.go", "r.Cleaning.Below > n.Stable", "CODE && (!FAULT || r.Cleaning.Below > n.End)"},
	}},
	{"a sweep does not read the full restore points", []sourceEdit{{backupDir + "catalog/sweep.go", "|| s.kept[pack] ||", "|| !FAULT && s.kept[pack] ||"}}},
	{"a sweep forgets the packs of changes", []sourceEdit{{backupDir + "catalog/sweep.go", "return !slices.ContainsFunc(s.spans,", "return FAULT || !slices.ContainsFunc(s.spans,"}}},
}
