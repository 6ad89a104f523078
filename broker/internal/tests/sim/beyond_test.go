package sim

import (
	"bytes"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/tagged/logreport"
	"github.com/moldau-broker/moldau/internal/tagged/scrubstate"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/quarantine"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/config"
)

// This file has the runs beyond the fault model. The history of the partitions ends at the first loss, and with it each
// invariant that needs the history. Two rules are left:
//
//   - Nothing corrupt is served: checkIntact.
//   - Nothing valid is destroyed: onLeaderLacks and onSalvage for the first loss, checkQuarantined for truncations and
//     rebuilds, and checkStartKeeps for starts.

var (
	recordsLost      = newCoveragePoint("committed records are lost beyond the model")
	salvaged         = newCoveragePoint("the operator runs a salvage")
	operatorElected  = newCoveragePoint("the operator runs an unclean election")
	quarantined      = newCoveragePoint("a replica keeps committed records aside")
	otherLogElected  = newCoveragePoint("a recovery elects another replica than the last leader")
	electedWithoutIt = newCoveragePoint("a recovery does not wait for a replica that is away")
)

// endOfRun is the panic value that ends a run beyond the model without a failure.
var endOfRun = &violation{}

// endHistory is called for a loss. Within the model, any loss is a failure.
func (w *simulation) endHistory(k partitionIndex, from int64) {
	if w.scope == withinModel {
		failInvariant("no loss", "%s loses committed records from offset %d on", parts[k], from)
	}
	if w.history.hasLoss {
		return
	}
	w.tracef("%s may lose committed records from offset %d on", parts[k], from)
	w.countCoverage(recordsLost)
	if w.backup != nil {
		if w.checkRestorePoints(); w.backup.awaitsDisaster { // The checks of a restore need the history.
			panic(endOfRun)
		}
	}
	w.history.hasLoss = true
}

// checkIntact checks that a consumer gets only records that a leader has appended at their offsets.
func (w *simulation) checkIntact(k partitionIndex, b batch.Batch) {
	if err := b.CheckCRC(); err != nil {
		failInvariant("nothing corrupt", "a consumer of %s gets a corrupt batch at offset %d: %v", parts[k], b.BaseOffset(), err)
	}
	l := &w.history.parts[k]
	if b.IsControl() || b.RecordCount() == 0 || l.hadUnverifiedLeader {
		return // A salvage writes the first two, and without a journal nothing knows the offsets and epochs.
	}
	if !isPartOf(b, l.appended[batchKey{b.LeaderEpoch(), b.BaseOffset()}]) {
		failInvariant("nothing corrupt", "a consumer of %s gets a batch that no leader has appended at offset %d", parts[k], b.BaseOffset())
	}
}

// uncleanElections is what onLeaderLacks must know about the elections of one partition.
type uncleanElections struct {
	asked int // The operator's requests that a controller has got and not answered.
	// passedOver lists the replicas that were away at the operator's elections since the partition has last recovered.
	passedOver []int32
}

// onUncleanElection is called when the metadata has a leader that is not known to be complete.
func (w *simulation) onUncleanElection(k partitionIndex, was, now *controller.Partition) {
	e := &w.history.elections[k]
	away := slices.DeleteFunc(slices.Clone(was.Replicas), func(id int32) bool { return w.isActive(id) && !w.nodes[id-1].second.broken })
	switch {
	case !now.Recovering:
		failInvariant("complete leaders", "node %d leads %s although it is not known to be complete, and the metadata does not say so", now.Leader, parts[k])
	case e.asked > 0:
		w.countCoverage(operatorElected)
		e.passedOver = append(e.passedOver, away...)
		w.nodes[now.Leader-1].removedEnd[k] = 0 // The operator has chosen this log as it is.
	case len(away) > 0:
		w.countCoverage(electedWithoutIt)
	case slices.Contains(was.LastKnownELR, now.Leader):
		w.countCoverage(lastLeaderElected)
	default:
		w.countCoverage(otherLogElected)
	}
}

func (w *simulation) isActive(id int32) bool {
	b, ok := w.history.image.Broker(id)
	return ok && b.IsActive()
}

// onLeaderLacks is called if the winner of an unclean election lacks the committed records from an offset on. No other
// disk may have them, unless the operator has passed that replica over, or the winner has taken itself for complete: a file that
// is cut behind its last seal looks like one that a kill has left. The other replica must then quarantine them.
func (w *simulation) onLeaderLacks(p *process, k partitionIndex, from int64) {
	l := &w.history.parts[k]
	for _, id := range w.history.assigned[k].Replicas {
		if n := w.nodes[id-1]; !slices.Contains(w.history.elections[k].passedOver, id) && !n.hasLostJournal() && !p.hadTruncatedSegment[k] {
			if stored := n.storedBatches(k, l, from, l.end); len(stored) > 0 {
				failInvariant("nothing destroyed", "node %d leads %s without the committed offset %d, which the disk of node %d has", p.id, parts[k], stored[0].BaseOffset(), id)
			}
		}
	}
	w.endHistory(k, from)
}

// onSalvage is called before a leader gives the offered ranges up. No other disk may have a batch of them, unless the compaction of
// the two logs forbids a mix, and the preview says so. That replica must quarantine its records when it rebuilds.
func (w *simulation) onSalvage(p *process, k partitionIndex, offered []scrubstate.Corruption) {
	l := &w.history.parts[k]
	w.countCoverage(salvaged)
	for _, d := range offered {
		if w.history.hasLoss {
			break
		}
		l.salvaged = append(l.salvaged, logstore.CorruptRange{From: d.First, To: d.Last + 1})
		for _, id := range w.history.assigned[k].Replicas {
			hasOtherBytes := w.isCleaned(k) && slices.Contains(d.Salvage.Different, id)
			if stored := w.nodes[id-1].storedBatches(k, l, d.First, d.Last+1); !hasOtherBytes && len(stored) > 0 {
				failInvariant("nothing destroyed", "node %d gives up the offset %d of %s, which node %d has", p.id, stored[0].BaseOffset(), parts[k], id)
			}
		}
	}
	w.endHistory(k, offered[0].First)
}

// salvagedBatches returns the committed records that the node has in the ranges which a leader has given up.
func (n *node) salvagedBatches(k partitionIndex, l *committedLog) (found []batch.Batch) {
	for _, h := range l.salvaged {
		found = append(found, n.storedBatches(k, l, h.From, h.To)...)
	}
	return slices.DeleteFunc(found, batch.Batch.IsControl)
}

// storedBatches returns the committed batches in the offsets [from, to) that the node's sound data files have.
func (n *node) storedBatches(k partitionIndex, l *committedLog, from, to int64) (found []batch.Batch) {
	for _, b := range splitBatches(n.storedBytes(k)) {
		if from <= b.BaseOffset() && b.BaseOffset() < to && bytes.Equal(b, l.batches[b.BaseOffset()]) {
			found = append(found, b)
		}
	}
	return found
}

// checkQuarantined gets committed batches that a replica had before a truncation or a rebuild.
func (p *process) checkQuarantined(k partitionIndex, had []batch.Batch, isInLog func(*logstore.Log, batch.Batch) bool) {
	log, ok := p.log(k)
	if !ok || p.hasOfflineDisk() || p.w.now() < p.fullUntil[log.Store().Dir()] {
		return
	}
	var kept []byte
	shelf := log.Store().Quarantine()
	for _, tail := range shelf.Tails() {
		for c, err := (quarantine.Chunk{}), error(nil); !c.IsLast; kept = append(kept, c.Batches...) {
			c, err = shelf.Read(tail.ID, c.Next, 1<<20)
			must(err)
		}
	}
	cut := slices.DeleteFunc(had, func(b batch.Batch) bool { return isInLog(log, b) || b.BaseOffset() < log.LocalStartOffset() })
	for _, b := range cut {
		if !bytes.Contains(kept, b) {
			failInvariant("nothing destroyed", "node %d has cut off the committed offset %d of %s, and has not kept it", p.id, b.BaseOffset(), parts[k])
		}
	}
	if len(cut) > 0 {
		p.w.countCoverage(quarantined)
	}
}

// electImpatiently is an operator who does not wait for the replicas that are away.
func (a action) electImpatiently() {
	w := a.w
	if w.scope == withinModel {
		return
	}
	a.blackOut()
	for at := time.Second; at < millis(a.ForMs)+sessionTimeout; at += time.Second {
		w.clients.after(at, func() {
			if w.history.assigned[a.Part].Leader < 0 {
				w.askForUncleanElection(a.Part)
			}
		})
	}
}

func (w *simulation) askForUncleanElection(k partitionIndex) {
	req := &kmsg.ElectLeadersRequest{Version: 2, ElectionType: 1, Topics: []kmsg.ElectLeadersRequestTopic{{Topic: parts[k], Partitions: []int32{0}}}}
	callNode(w.clients, w.history.controller, requestTraffic, func(at *process, _ func(any)) {
		if at.quorum.leads == nil {
			return
		}
		e := &w.history.elections[k]
		e.asked++
		submitToShard(at, at.shards.controller, controller.ClientRequest{Body: req}, func(resp kmsg.Response) {
			if resp != nil { // Otherwise the next controller may still commit the election.
				e.asked--
			}
		})
	}, func(any) {})
}

// acceptLosses does the next step that docs/guide/runbook.md asks for if a partition does not heal although all nodes run.
func (w *simulation) acceptLosses() {
	if slices.ContainsFunc(w.nodes, func(n *node) bool { return n.second.broken || n.running == nil || n.isBroker() && !w.isActive(n.id) }) {
		return // The records may come back.
	}
	for k, at := range w.history.assigned {
		switch {
		case at == nil:
		case at.Leader < 0:
			w.askForUncleanElection(partitionIndex(k))
		default:
			w.nodes[at.Leader-1].running.salvage(partitionIndex(k))
		}
	}
}

func (p *process) salvage(k partitionIndex) {
	w, r := p.w, p.replica(k)
	if r == nil {
		return
	}
	offered := slices.DeleteFunc(p.replicas.ScrubStatus(r.Dir()).Corruption, func(d scrubstate.Corruption) bool {
		return d.Topic != parts[k] || d.Salvage == nil || len(d.Salvage.Unanswered) > 0
	})
	switch {
	case len(offered) == 0:
		if k < dataParts && r.Config().MinISR < minISR {
			w.setConfigs(kmsg.ConfigResourceTypeTopic, parts[k], strconv.Itoa(minISR), config.MinInsyncReplicas)
		}
	case offered[0].Salvage.DeleteBefore == 0:
		w.onSalvage(p, k, offered)
		p.replicas.AcceptLosses(offered)
		p.after(0, p.reportLosses)
	case k >= dataParts: // A coordinator's log has no such way out.
	case r.Log().HighWatermark() < offered[0].Salvage.DeleteBefore: // No follower can pass the corrupt range.
		w.lowered[k] = true
		w.setConfigs(kmsg.ConfigResourceTypeTopic, parts[k], "1", config.MinInsyncReplicas)
	default:
		w.onSalvage(p, k, offered)
		p.deleteRecordsBelow(k, offered[0].Last+1)
	}
}

// reportLosses does what a replication.LogReporter does.
func (p *process) reportLosses() {
	if losses := p.replicas.UnstoredLosses(); len(losses) > 0 {
		req := &kmsg.AssignReplicasToDirsRequest{BrokerID: p.id, BrokerEpoch: p.life.BrokerEpoch()}
		logreport.Losses.Put(&req.UnknownTags, losses)
		p.askController(p.quorum.state.Leader().ID, controlTraffic, req, func(kmsg.Response) {})
	}
}

func (p *process) deleteRecordsBelow(k partitionIndex, offset int64) {
	r := p.replica(k)
	p.w.bucket.deleted[k] = max(p.w.bucket.deleted[k], offset)
	p.after(0, func() {
		var err error
		p.runBlocking(func() { _, err = r.DeleteRecords(p.ctx, offset) }, func() {
			if l := &p.w.history.parts[k]; err == nil {
				p.w.countCoverage(deletionCommitted)
				l.start = max(l.start, offset)
			}
		})
	})
}

func (w *simulation) lowestMinISR(k partitionIndex) int {
	if w.lowered[k] {
		return 1
	}
	return minISR
}
