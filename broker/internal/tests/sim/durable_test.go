package sim

import (
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// This file runs the syncs of the log stores, and checks that nothing counts on a record before its sync.

var (
	cutBeforeSync = newCoveragePoint("the power fails while records wait for their sync")
	totalCutHeld  = newCoveragePoint("a power cut of all nodes is held to losing nothing")
	slowSyncDrawn = newCoveragePoint("a replica waits seconds for a sync")
)

// nodeSyncs reports whether a node has the default, moldau.log.sync=true. All nodes have it in four runs of seven, and half
// of the nodes in a fifth. The other runs keep the rules for lost records in use.
func nodeSyncs(seed uint64, id int32) bool {
	return !*noSync && (seed%7 < 4 || seed%7 == 4 && id%2 == 1)
}

func allNodesSync(seed uint64) bool { return nodeSyncs(seed, 1) && nodeSyncs(seed, 2) }

// isFlushed reports whether a topic has flush.messages=1 as its own setting.
func (w *simulation) isFlushed(topic string) bool {
	return w.seed%7 == 4 && w.backup == nil && !isTiered(w.seed) && !strings.HasPrefix(topic, "__")
}

// commitsAfterSync reports whether the process must sync the records of a partition before they are committed.
func (p *process) commitsAfterSync(k partitionIndex) bool {
	return nodeSyncs(p.w.seed, p.id) || p.w.isFlushed(parts[k])
}

// syncOptions has small thresholds, so that a run has many checkpoints, and syncs some ranges in place.
func (p *process) syncOptions() logstore.SyncOptions {
	r := rand.New(rand.NewPCG(p.w.seed, uint64(p.id)))
	o := logstore.SyncOptions{
		Manual: true, DirectBytes: pick[int64](r, 300, 2000, 0), CheckpointBytes: pick[int64](r, 32<<10, 256<<10), CheckpointInterval: pick(r, 2*time.Second, 0),
	}
	if nodeSyncs(p.w.seed, p.id) {
		o.Mode = logstore.SyncAlways
	}
	return o
}

// scheduleRounds runs after each event. A round is an event of its own, so that requests and power cuts can come between an
// append and its sync.
func (p *process) scheduleRounds() {
	for i, d := range p.dirs.Dirs {
		if d.Store == nil || p.hasRound[i] || !d.Store.NeedsRound() {
			continue
		}
		takes := p.w.randomDuration(pick(p.w.rand, time.Millisecond, 10*time.Millisecond, 60*time.Millisecond))
		if p.w.now() < p.slowSyncsUntil {
			p.w.countCoverage(slowSyncDrawn)
			takes = p.slowSyncsUntil - p.w.now()
		}
		p.hasRound[i] = true
		p.after(takes, func() {
			p.hasRound[i] = false
			d.Store.RunRound()
		})
	}
}

func (p *process) checkSyncsPeriodically() {
	p.replicas.CheckSyncs(time.Now())
	p.after(state.SyncCheckInterval, p.checkSyncsPeriodically)
}

// notePowerCut runs before the process loses its power.
func (p *process) notePowerCut() {
	if slices.Contains(p.hasRound[:], true) {
		p.w.countCoverage(cutBeforeSync)
	}
}

// checkDurableOffset checks that the high watermark does not pass the durable offset, and that one not the end of the log.
func (p *process) checkDurableOffset(k partitionIndex, log *logstore.Log) {
	if log.DurableOffset() > log.EndOffset() {
		failInvariant("durable commits", "node %d takes %s for durable up to %d, but it ends at %d", p.id, parts[k], log.DurableOffset(), log.EndOffset())
	}
	if nodeSyncs(p.w.seed, p.id) && p.replica(k) != nil && log.HighWatermark() > log.DurableOffset() {
		failInvariant("durable commits", "node %d has the high watermark %d in %s, but has synced only up to %d", p.id, log.HighWatermark(), parts[k], log.DurableOffset())
	}
}

// checkFetchIsDurable checks that a follower reports only what a power cut cannot take from it.
func (p *process) checkFetchIsDurable(r *replica.Partition, f state.FetchRequest) {
	if log := r.Log(); p.commitsAfterSync(partitionIndexOf(r)) && (f.Offset > log.DurableOffset() || f.LogStart > log.DurableStartOffset()) {
		failInvariant("durable commits", "node %d fetches %s with %+v, but has synced the offsets from %d to %d",
			p.id, r.Topic(), f, log.DurableStartOffset(), log.DurableOffset())
	}
}

// checkSynced is called for a batch that has just been committed. Each in-sync replica that syncs must have done so.
func (w *simulation) checkSynced(k partitionIndex, b batch.Batch) {
	for _, id := range w.history.assigned[k].ISR {
		// A process that is starting does not know yet what the one before it has synced.
		if p := w.nodes[id-1].running; p.replica(k) != nil && p.confirmed && p.commitsAfterSync(k) {
			if log, ok := p.log(k); ok && log.DurableOffset() < min(b.NextOffset(), log.EndOffset()) {
				failInvariant("durable commits", "offset %d of %s is committed, but node %d has not synced it", b.BaseOffset(), parts[k], id)
			}
		}
	}
}
