package sim

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"math/rand/v2"
	"path"
	"slices"
	"time"

	backupcore "github.com/moldau-broker/moldau/broker/internal/backup"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/reads"
	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/broker/internal/replica/throttle"
	"github.com/moldau-broker/moldau/broker/internal/replica/tiering"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/remote"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// This file has tiered storage: a faulty bucket, a replacement for Manager.RunTiering, and a consumer that reads old
// records. Package bucketsim tests the rules between rival leaders more harshly.

// tieredSeeds is added to a seed to make the data partitions tiered. The lower seeds keep their runs.
const tieredSeeds = 1_000_000_000_000

func isTiered(seed uint64) bool { return seed >= tieredSeeds }

// bucket is the object store of a run.
type bucket struct {
	*objectstore.Mem

	// The offsets below deleted may be gone, and those below evicted have left at least one disk.
	deleted, evicted [dataParts]int64
	// restored is the first offset that the last restore has put on the disks. It forgets the producers before it.
	restored [dataParts]int64
}

// bucketFaults is how the store behaves towards one node.
type bucketFaults struct {
	downUntil, flakyUntil, slowUntil time.Duration
}

var tieredActions = map[coveragePoint]func(action){
	"store down":     func(a action) { a.bucketFaults.downUntil = a.endTime() },
	"flaky store":    func(a action) { a.bucketFaults.flakyUntil = a.endTime() + 5*time.Second },
	"slow store":     func(a action) { a.bucketFaults.slowUntil = a.endTime() + 5*time.Second },
	"delete records": action.deleteRecords,
	"delete alone":   action.deleteRecordsAlone,
	"lose snapshots": action.loseSnapshots,
}

// These must happen in tiered runs.
const (
	readFromBucket    coveragePoint = "a consumer reads from the bucket"
	abortedInBucket   coveragePoint = "a consumer skips an aborted batch in the bucket"
	startedFromBucket coveragePoint = "a follower begins after the records in the bucket"
	writerFenced      coveragePoint = "an old leader finds a newer claim"
	objectsExpired    coveragePoint = "deleted records leave the bucket"
	deletionCommitted coveragePoint = "a deletion is acknowledged"
)

var tieredSituations = []coveragePoint{readFromBucket, abortedInBucket, startedFromBucket, writerFenced, objectsExpired, deletionCommitted}

func (w *simulation) makeTiered(topic string, c *replica.TopicConfig) {
	if isTiered(w.seed) && (topic == parts[0] || topic == parts[1]) {
		c.Log.Tiered, c.Log.Delete, c.Log.SegmentBytes, c.Log.FileDeleteDelay = true, true, 1200, time.Second
		c.Log.LocalRetentionBytes, c.Log.LocalRetentionAge = []int64{0, 500, 3000}[w.seed%3], -1
	}
}

var errStore = errors.New("503")

func (p *process) newTiering() *tiering.Service {
	w := p.w
	if !isTiered(w.seed) {
		return nil
	}
	store := w.bucket.With(func(c objectstore.Call) objectstore.Fault {
		switch {
		case w.now() < p.bucketFaults.downUntil:
			return objectstore.Fault{Err: errStore}
		case w.now() >= p.bucketFaults.flakyUntil || w.rand.IntN(4) > 0:
			return objectstore.Fault{}
		case c.Op == objectstore.OpGet:
			return objectstore.Fault{Corrupt: true}
		}
		return objectstore.Fault{Err: errStore, Applied: w.rand.IntN(2) == 0}
	})
	o := tiering.Options{
		Store: store, Seed: w.rand.Uint64(),
		StartLoad: func(load func(context.Context)) { p.after(p.storeDelay(), func() { load(p.ctx) }) },
	}
	if w.backup != nil {
		o.Generation = func() int32 { return p.image.Restored().Generation }
		o.MinDeleteDelay = func() time.Duration { return backupRetention }
		p.needs = backupcore.NewNeeds(store, backupRetention, o.Generation, slog.New(slog.DiscardHandler))
		o.Needed = p.needs.Lowest
	}
	t := tiering.New(o)
	t.SetLimits(tiering.Limits{
		CacheBytes: 1 << 20, Loads: 10, CopyRate: throttle.Unlimited, FetchRate: throttle.Unlimited, SkipUploaded: w.seed%2 == 0,
	})
	return t
}

func (p *process) storeDelay() time.Duration {
	if p.w.now() < p.bucketFaults.slowUntil {
		return p.w.randomDuration(3 * time.Second)
	}
	return p.w.randomDuration(10 * time.Millisecond)
}

// runTiering is called with each maintenance.
func (p *process) runTiering() {
	if !isTiered(p.w.seed) {
		return
	}
	if p.needs != nil {
		p.needs.Refresh(p.ctx)
	}
	for _, d := range p.dirs.Online() {
		p.mustUnlessOffline(d.Store.ApplyRetention(time.Now()))
		p.replicas.Refresh(time.Now(), d)
	}
	for k := range partitionIndex(dataParts) {
		if r := p.replica(k); r != nil {
			if !r.Condition().IsUnverified { // A fault may have taken its first segments.
				p.w.bucket.evicted[k] = max(p.w.bucket.evicted[k], r.Log().LocalStartOffset())
			}
			p.w.checkBucket(k)
			r.Tiered().DropUploadedCorruption(time.Now())
			p.runBucketTasks(k, r)
			p.askTieredQuestion(k, r)
		}
	}
}

func (p *process) runBucketTasks(k partitionIndex, r *replica.Partition) {
	task := r.Tiered().NextTask(p.wallClock())
	if r.Tiered().Status().Stall == tiering.StallFenced {
		p.w.countCoverage(writerFenced)
	}
	if task == nil {
		return
	}
	p.after(p.storeDelay(), func() {
		p.w.tracef("node %d in the bucket of %s: kind %d %s%v %d", p.id, parts[k], task.Kind, task.Key, task.Keys, task.From)
		task.Run(p.ctx, time.Now())
		p.w.checkBucket(k)
		p.after(p.storeDelay(), func() {
			task.Finish(p.wallClock())
			p.runBucketTasks(k, r)
		})
	})
}

// askOffset is a follower's ListOffsets request. done is called only with an answer.
func (p *process) askOffset(k partitionIndex, leader, epoch int32, which int64, done func(int64)) {
	callNode(p, leader, replicaTraffic, func(at *process, reply func(*reads.ListOffsetResult)) {
		if r := at.replica(k); r != nil {
			if found, err := reads.ListOffset(r, which, reads.ListOffsetOptions{CurrentEpoch: epoch}); err == nil {
				reply(&found)
			}
		}
	}, func(found *reads.ListOffsetResult) {
		if found != nil {
			done(found.Offset)
		}
	})
}

func (p *process) askTieredQuestion(k partitionIndex, r *replica.Partition) {
	q, ok := r.Tiered().NextQuestion()
	if !ok {
		return
	}
	p.askOffset(k, q.Leader, q.LeaderEpoch, q.Timestamp, func(offset int64) {
		if !q.BeginsAnew() {
			q.OnUploadedOffset(offset)
			return
		}
		p.after(p.storeDelay(), func() {
			end := r.Log().EndOffset()
			if err := q.StartFromBucket(p.ctx, time.Now, offset); r.Log().EndOffset() > end {
				p.w.countCoverage(startedFromBucket)
				p.checkKnowsProducers(k, r)
			} else {
				p.w.tracef("node %d does not begin %s at %d: %v", p.id, parts[k], offset, err)
			}
		})
	})
}

// checkKnowsProducers verifies that a replica that has begun after the records in the bucket, or was corrupted, knows who wrote
// them. Otherwise it would append a repeated batch again when it leads.
func (p *process) checkKnowsProducers(k partitionIndex, r *replica.Partition) {
	if r.Err() != nil {
		return // Its disk has failed half-way, so it serves nobody.
	}
	if p.w.history.hasLoss {
		return
	}
	known := r.Log().ProducerStates()
	for offset := max(p.w.bucket.deleted[k], p.w.bucket.restored[k]); offset < r.Log().LocalStartOffset(); {
		b := p.w.history.parts[k].batches[offset]
		if id := b.ProducerID(); id >= 0 && !slices.ContainsFunc(known, func(e producer.SnapshotEntry) bool { return e.ProducerID == id }) {
			failInvariant("once and in order", "node %d begins %s at offset %d without the producer of offset %d: %+v", p.id, parts[k], r.Log().LocalStartOffset(), offset, known)
		}
		offset = b.NextOffset()
	}
}

// askBounds handles OFFSET_OUT_OF_RANGE at a follower.
func (p *process) askBounds(k partitionIndex, r *replica.Partition, f state.FetchRequest) {
	callNode(p, f.Leader, replicaTraffic, func(at *process, reply func(*state.LeaderOffsetsReceived)) {
		if leader := at.replica(k); leader != nil && leader.LeaderAndISR().LeaderEpoch == f.CurrentEpoch {
			reply(&state.LeaderOffsetsReceived{CurrentEpoch: f.CurrentEpoch, Start: leader.Log().StartOffset(), End: leader.Log().EndOffset()})
		}
	}, func(bounds *state.LeaderOffsetsReceived) {
		if bounds == nil {
			bounds = &state.LeaderOffsetsReceived{CurrentEpoch: f.CurrentEpoch, Failure: state.Later}
		}
		r.OnLeaderOffsetsReceived(time.Now(), *bounds)
	})
}

// loseSnapshots deletes all producer snapshots of a log. No batch on the disk can bring back the producers of the bucket's records.
func (a action) loseSnapshots() {
	if !a.admit(destruction) {
		return
	}
	a.changeWhileDown(func(bool) {
		dir := a.logDir(a.Part % dataParts)
		for _, file := range a.filesIn(dir) {
			if path.Ext(file) == ".snapshot" {
				a.w.tracef("node %d loses %s", a.id, file)
				a.corruptFilePaths = append(slices.Clip(a.corruptFilePaths), file)
				must(errors.Join(a.disk.Remove(file), a.disk.SyncDir(dir)))
			}
		}
	})
}

// deleteRecords deletes some of the records that all consumers have read.
func (a action) deleteRecords() {
	k := a.Part % dataParts
	offset := int64(math.MaxInt64)
	for _, c := range a.w.load.consumers {
		if c.part == k {
			offset = min(offset, c.position)
		}
	}
	if offset = a.dice.Int64N(offset + 1); !a.w.history.hasLoss {
		offset = a.w.batchAtOrBefore(k, offset)
	}
	if a.replica(k) != nil {
		a.deleteRecordsBelow(k, offset)
	}
}

// deleteRecordsAlone deletes records while the followers are stopped. The leader then stops, and the followers return first.
func (a action) deleteRecordsAlone() {
	w, at := a.w, a.w.history.assigned[a.Part%dataParts]
	onNode := func(id int32, delay time.Duration, do func(action)) {
		w.schedule(nil, delay, func() {
			b := action{a.operation, w.nodes[id-1].running, a.dice}
			if b.ForMs = 3000; b.process != nil && b.admit(disturbance) {
				do(b)
			}
		})
	}
	for i, id := range at.Replicas {
		if id != at.Leader {
			onNode(id, millis(400*i), action.stop)
			continue
		}
		onNode(id, 2*time.Second, func(b action) {
			b.deleteRecords()
			b.after(millis(300), b.stop)
		})
	}
}

func (w *simulation) batchAtOrBefore(k partitionIndex, offset int64) int64 {
	for offset > 0 && w.history.parts[k].batches[offset] == nil {
		offset--
	}
	return offset
}

// checkBucket verifies that the newest manifest and its objects have all records that have left a disk.
func (w *simulation) checkBucket(k partitionIndex) {
	next, end, ctx := w.bucket.deleted[k], w.bucket.evicted[k], context.Background()
	if next >= end || w.history.hasLoss {
		return
	}
	folder := remote.FolderOf(w.bucket.Mem, w.history.topicIDs[k], 0)
	l, err := folder.NewestManifest(ctx)
	if err != nil || l.Start > next {
		failInvariant("complete bucket", "%s has left a disk from offset %d to %d, and the ledger is %+v: %v", parts[k], next, end, l, err)
	}
	if l.Deleted > 0 {
		w.countCoverage(objectsExpired)
	}
	for e, err := range folder.Entries(ctx, l, next) {
		must(err)
		if _, err := w.bucket.Get(ctx, folder.Prefix+e.LogKey(), 0, 1); err == nil && e.Base <= next {
			next = e.End
		}
	}
	if next < end {
		failInvariant("complete bucket", "offset %d of %s has left a disk, and is not in the bucket: %+v", next, parts[k], l)
	}
}

// readOldRecords is a consumer that reads at random offsets of any replica, and compares with the history.
func (w *simulation) readOldRecords(k partitionIndex, dice *rand.Rand, offset int64, tries int) {
	history := &w.history.parts[k]
	if tries == 0 {
		offset, tries = w.batchAtOrBefore(k, dice.Int64N(history.end+1)), 4
	}
	if p := w.nodes[(offset+int64(k))%nodeCount].running; p.replica(k) != nil && p.pausedUntil <= w.now() && history.batches[offset] != nil {
		r := p.replica(k)
		res := readReplica(r, reads.Request{
			Offset: offset, CurrentEpoch: -1, LastFetchedEpoch: -1, MaxBytes: 500, MinOne: true, Isolation: replica.Committed, AnyReplica: true,
		})
		if isErrorType[*replica.OffsetError](res.err) && offset >= w.bucket.deleted[k] && offset < r.Log().EndOffset() && !w.history.hasLoss {
			failInvariant("complete bucket", "node %d says that offset %d of %s is out of range", p.id, offset, parts[k])
		}
		if res.FromBucket && len(res.records) > 0 && offset >= w.bucket.deleted[k] {
			w.checkOldRecords(k, offset, res)
			tries = 1
		}
	}
	w.clients.after(100*time.Millisecond, func() {
		if !w.load.stopping {
			w.readOldRecords(k, dice, offset, tries-1)
		}
	})
}

func (w *simulation) checkOldRecords(k partitionIndex, offset int64, res *readResult) {
	w.countCoverage(readFromBucket)
	w.checkRead(k, offset, replica.Committed, res)
	if slices.ContainsFunc(splitBatches(res.records), func(b batch.Batch) bool { return !b.IsControl() && isListed(res.Aborted, b) }) {
		w.countCoverage(abortedInBucket)
	}
}

func isListed(aborted []producer.AbortedTxn, b batch.Batch) bool {
	for _, a := range aborted {
		if a.ProducerID == b.ProducerID() && a.First <= b.BaseOffset() && b.BaseOffset() < a.Last {
			return true
		}
	}
	return false
}

// outcomeOf finds the marker of a transactional batch.
func (l *committedLog) outcomeOf(b batch.Batch) (decided, aborted bool) {
	for m := l.batches[b.NextOffset()]; m != nil; m = l.batches[m.NextOffset()] {
		if m.IsControl() && m.ProducerID() == b.ProducerID() {
			it := m.Records(1 << 20)
			defer it.Close()
			it.Next()
			kind, _ := batch.ParseControlType(it.Record().Key)
			return true, kind == batch.ControlAbort
		}
	}
	return false, false
}

// unhealthyBucketReason says which replica still has a closed segment that should have left its disk.
func (w *simulation) unhealthyBucketReason() string {
	for k := range partitionIndex(dataParts) {
		if a := w.history.assigned[k]; isTiered(w.seed) && a != nil {
			for _, id := range a.Replicas {
				r := w.nodes[id-1].running.replica(k)
				if c := r.Config().Log; r.Log().Size() > c.LocalRetentionBytes+3*c.SegmentBytes+maxFetchBytes || r.Tiered().Status().LagSegments > 0 {
					return "a closed segment of " + parts[k] + " is still on a disk"
				}
			}
		}
	}
	return ""
}

// maxFetchBytes is the most that a follower appends at once. It may exceed a segment.
const maxFetchBytes = 1 << 12
