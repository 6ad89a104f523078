package sim

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/control/lifecycle"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/reads"
	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/logstoretest"
	"github.com/moldau-broker/moldau/logstore/remote"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// commitHistory records everything that was ever committed in the cluster. Only the test uses it; the
// simulated brokers cannot see it.
type commitHistory struct {
	metadata  committedLog
	parts     [partCount]committedLog
	sequences map[sequenceKey]int32 // The next sequence of each producer.
	hasLoss   bool                  // The history of the partitions has ended; see beyond_test.go.

	images    *controller.ImageBuilder
	assigned  [partCount]*controller.Partition // The last committed state; nil before the topic exists.
	topicIDs  [partCount]kafkaid.ID            // Zero while the topic is deleted.
	image     *controller.Image                // The last committed metadata.
	elections [partCount]uncleanElections

	controller int32           // The leader of the quorum that was elected last.
	leaders    map[int32]int32 // The leaders of the quorum, by epoch.

	electedAt, diedAt time.Duration // The times of the last election, and of the last end of a process.
	wrongFencings     []wrongFencing
}

type sequenceKey struct {
	part  partitionIndex
	id    int64
	epoch int16
}

// committedLog holds the committed batches of one log. A batch counts as committed as soon as it is below
// the high watermark on any node.
type committedLog struct {
	batches  map[int64]batch.Batch // By base offset.
	start    int64                 // A client has been told that the records below this offset are deleted.
	end      int64
	openTxns map[int64]int16          // The producer epoch of each transaction without a marker, by producer id.
	appended map[batchKey]batch.Batch // By any leader, also if they were never committed.

	servedEarly []servedBatch // See checkOutcome.

	isCleaned bool // See cleaning_test.go.
	// Only an election beyond the model can choose a replica that ends below its compaction horizon, or has lost its journal.
	hadIncompleteLeader, hadUnverifiedLeader bool

	salvaged []logstore.CorruptRange // The ranges that were given up, if that was the first loss of the run.
}

// batchKey identifies a batch of a partition.
type batchKey struct {
	epoch  int32
	offset int64
}

// verifyCursor remembers up to which offset a node's log has been verified against the committed batches.
type verifyCursor struct {
	log *logstore.Log
	end int64
}

// verifyAndExtend reports whether log matches the committed batches below the offset to. It starts at c and
// advances c. If log has further batches below that offset, compare stores them as committed and
// calls added for each.
func (l *committedLog) verifyAndExtend(c *verifyCursor, log *logstore.Log, to int64, added func(batch.Batch)) bool {
	if c.log != log || log.EndOffset() < c.end {
		*c = verifyCursor{log: log}
	}
	c.end = max(c.end, min(log.LocalStartOffset(), l.end)) // checkBucket has the records before that.
	if c.end >= to || log.EndOffset() < to {
		return c.end >= to
	}
	for b, err := range log.Batches(c.end, to) {
		must(err)
		if c.end == l.end && b.BaseOffset() == l.end {
			l.extend(slices.Clone(b))
			added(b)
		}
		if !l.follows(c.end, b) {
			return false
		}
		c.end = b.NextOffset()
	}
	if l.isCleaned && to <= l.end {
		c.end = max(c.end, to) // checkTable judges the gaps.
	}
	return c.end >= to
}

func (l *committedLog) extend(b batch.Batch) {
	if l.batches == nil {
		l.batches = map[int64]batch.Batch{}
	}
	l.batches[l.end], l.end = b, b.NextOffset()
}

// noteAppends remembers the batches that the process has appended as a leader since the last call.
func (p *process) noteAppends() {
	for k := range partCount {
		r, l, next := p.replica(k), &p.w.history.parts[k], &p.noted[k]
		if r == nil || r.LeaderAndISR().Role != state.Leader || r.ID().TopicID != p.w.history.topicIDs[k] {
			continue
		}
		if v := r.LeaderAndISR(); next.epoch != v.LeaderEpoch || next.offset > r.Log().EndOffset() { // The topic may be a new one.
			*next = batchKey{v.LeaderEpoch, v.EpochStart}
		}
		if next.offset == r.Log().EndOffset() {
			continue
		}
		if l.appended == nil {
			l.appended = map[batchKey]batch.Batch{}
		}
		for b, err := range r.Log().Batches(next.offset, r.Log().EndOffset()) {
			if err == nil { // The disk may have failed.
				l.appended[batchKey{b.LeaderEpoch(), b.BaseOffset()}], next.offset = slices.Clone(b), b.NextOffset()
			}
		}
	}
}

func (l *committedLog) contains(text string) bool {
	for at := l.end - 1; at >= 0; at-- {
		if bytes.Contains(l.batches[at], []byte(text)) {
			return true
		}
	}
	return false
}

// checkInvariants verifies the invariants of the quorum and of all partitions. It runs after each event of a
// broker process.
func (w *simulation) checkInvariants(p *process) {
	metadataEnd := w.history.metadata.end
	w.checkQuorum(p)
	p.noteAppends()
	for k := range partCount {
		end := w.history.parts[k].end
		w.checkReplica(p, k)
		if end == w.history.parts[k].end && metadataEnd == w.history.metadata.end {
			continue
		}
		for _, n := range w.nodes { // The new commit affects the other replicas too.
			w.checkReplica(n.running, k)
		}
	}
}

func (w *simulation) checkQuorumElection(p *process) {
	h, epoch := &w.history, p.quorum.state.Epoch()
	w.tracef("node %d leads the quorum in epoch %d", p.id, epoch)
	if other, ok := h.leaders[epoch]; ok {
		failInvariant("one leader", "node %d leads the quorum in epoch %d, in which node %d has led", p.id, epoch, other)
	}
	if len(h.leaders) > 0 {
		w.countCoverage(controllerChanged)
	}
	if !slices.ContainsFunc(p.quorum.state.Voters().Voters, p.isVoter) {
		w.countCoverage(nonVoterElected)
	}
	if w.theme == busyDisks && w.load.consumers != nil {
		failInvariant("no flapping", "a busy disk has caused the election of epoch %d", epoch)
	}
	h.leaders[epoch] = p.id
	if epoch == slices.Max(slices.Collect(maps.Keys(h.leaders))) { // A late vote may still win an epoch that has ended.
		h.controller, h.electedAt = p.id, w.now()
	}
}

func (w *simulation) checkQuorum(p *process) {
	h, q := &w.history, &p.quorum
	if q.state.ElectionState() != p.election {
		failInvariant("durable votes", "node %d acts on %+v, but has stored %+v", p.id, q.state.ElectionState(), p.election)
	}
	p.syncedMetadata = min(max(p.syncedMetadata, q.log.FlushedOffset()), q.log.EndOffset())
	p.metadataEpoch = q.log.LastEpoch()
	end := h.metadata.end
	if !h.metadata.verifyAndExtend(&p.checkedMetadata, q.log, q.state.HighWatermark(), w.onMetadataCommitted) {
		failInvariant("stable commits", "node %d has other metadata at offset %d than was committed", p.id, p.checkedMetadata.end)
	}
	if end == h.metadata.end {
		return
	}
	voters := q.state.Voters().Voters
	copies := w.countSyncedVoters(voters)
	if epoch := q.log.EpochForOffset(h.metadata.end - 1); copies <= len(voters)/2 || epoch != q.state.Epoch() {
		failInvariant("durable metadata", "node %d in epoch %d commits a record of epoch %d that %d voters have synced", p.id, q.state.Epoch(), epoch, copies)
	}
}

func (w *simulation) onMetadataCommitted(b batch.Batch) {
	h := &w.history
	w.digest.Write(b)
	w.onVotersCommitted(b)
	_, err := coordinator.ReplayBatch(h.images, b)
	must(err)
	im, ok := h.images.Image(b.NextOffset(), -1, b.LeaderEpoch())
	if !ok {
		return
	}
	h.image = im
	for k, was := range h.assigned {
		t, ok := im.Topic(parts[k])
		if !ok {
			h.topicIDs[k] = kafkaid.ID{}
			continue
		}
		if t.ID != h.topicIDs[k] {
			h.topicIDs[k], h.parts[k], was = t.ID, committedLog{isCleaned: w.isCleaned(partitionIndex(k))}, nil
		}
		now := t.Partitions[0]
		if now == was {
			continue
		}
		w.tracef("%s: leader %d, epochs %d/%d, replicas %v, ISR %v, ELR %v, unclean %v",
			parts[k], now.Leader, now.LeaderEpoch, now.PartitionEpoch, now.Replicas, now.ISR, now.ELR, now.Recovering)
		h.assigned[k] = now
		if was != nil {
			w.checkPartitionChange(partitionIndex(k), was, now)
		}
	}
}

func (w *simulation) checkPartitionChange(k partitionIndex, was, now *controller.Partition) {
	if len(was.Replicas) > len(now.Replicas) {
		w.countCoverage(replicaMoved)
	}
	for _, id := range now.Replicas {
		added := slices.Contains(was.Adding, id) || !slices.Contains(was.Replicas, id)
		if added && len(now.Adding)+len(now.Removing) == 0 && !slices.Contains(now.ISR, id) {
			failInvariant("safe reassignment", "%s has moved to node %d, which is not in sync", parts[k], id)
		}
	}
	for _, id := range slices.Concat(now.ISR, now.ELR) {
		if !slices.Contains(now.Replicas, id) {
			failInvariant("complete leaders", "node %d may lead %s, but is not among its replicas %v", id, parts[k], now.Replicas)
		}
	}
	if !now.Recovering {
		w.history.elections[k].passedOver = nil
	}
	switch {
	case now.Leader == was.Leader || now.Leader < 0:
	case now.LeaderEpoch <= was.LeaderEpoch:
		failInvariant("one leader", "%s has a second leader in epoch %d", parts[k], now.LeaderEpoch)
	case slices.Contains(was.ISR, now.Leader):
		w.countCoverage(leaderFromISR)
	case slices.Contains(was.ELR, now.Leader):
		w.countCoverage(leaderFromELR)
	case was.Leader >= 0 && !now.Recovering && slices.Contains(now.ISR, now.Leader): // It has joined the ISR, and so ended a reassignment.
	default:
		w.onUncleanElection(k, was, now)
	}
}

// checkISRProposal checks that each replica in a proposed ISR has all committed records. It skips a
// proposal with an outdated partition epoch, because the controller must reject that proposal.
func (w *simulation) checkISRProposal(k partitionIndex, change state.ISRProposal) {
	if change.PartitionEpoch != w.history.assigned[k].PartitionEpoch || w.history.hasLoss {
		return
	}
	for _, m := range change.ISR {
		if !w.hasDirectory(w.history.assigned[k], m.ID) {
			return // The controller must reject it, and a claim of the directory makes it outdated.
		}
	}
	for _, m := range change.ISR {
		p, end := w.nodes[m.ID-1].running, w.history.parts[k].end
		if r := p.replica(k); r != nil && p.life.BrokerEpoch() == m.BrokerEpoch && r.Log().EndOffset() < end {
			failInvariant("complete leaders", "node %d is proposed for the ISR of %s, but lacks committed records below offset %d", m.ID, parts[k], end)
		}
	}
}

func (w *simulation) checkReplica(p *process, k partitionIndex) {
	if p == nil || p.replicas == nil {
		return
	}
	log, ok := p.log(k)
	if r := p.replica(k); !ok && r != nil && r.ID().TopicID == w.history.topicIDs[k] && !w.history.hasLoss {
		w.extendFromAppends(p, k, r.Log()) // Its disk may have failed right after a commit.
	}
	if !ok || log.TopicID() != w.history.topicIDs[k] {
		return
	}
	must(log.Err())
	if log.FlushedOffset() > log.EndOffset() {
		failInvariant("sound files", "node %d takes %s for synced up to %d, but it ends at %d", p.id, parts[k], log.FlushedOffset(), log.EndOffset())
	}
	p.checkDurableOffset(k, log)
	if r := p.replica(k); w.losesNothing && r != nil && reads.KnownLoss(r) != nil {
		failInvariant("no needless doubt", "node %d assumes a loss in %s, although no fault can lose a byte", p.id, parts[k])
	}
	if l := &w.history.parts[k]; w.scope != withinModel && p.leads(k) && (p.hasLostJournal() || p.wasUnverified[k]) {
		l.hadUnverifiedLeader = true
		w.endHistory(k, 0)
	}
	if !w.history.hasLoss {
		p.checkKafkaCannotElect(k, log.EndOffset())
		w.compareWithHistory(p, k, log)
		p.checkHasDeletions(k, log)
	}
}

// checkHasDeletions verifies that no leader serves records whose deletion was acknowledged.
func (p *process) checkHasDeletions(k partitionIndex, log *logstore.Log) {
	if start := p.w.history.parts[k].start; p.w.scope == withinModel && p.leads(k) && log.StartOffset() < start {
		failInvariant("stable deletions", "node %d leads %s from offset %d on, but the records below %d are deleted", p.id, parts[k], log.StartOffset(), start)
	}
}

// leads reports whether the process leads a partition in the newest leader epoch.
func (p *process) leads(k partitionIndex) bool {
	r := p.replica(k)
	return r != nil && r.LeaderAndISR().Role == state.Leader && r.LeaderAndISR().LeaderEpoch == p.w.history.assigned[k].LeaderEpoch
}

func (w *simulation) compareWithHistory(p *process, k partitionIndex, log *logstore.Log) {
	l, c, a := &w.history.parts[k], &p.checked[k], w.history.assigned[k]
	if a.Recovering && p.leads(k) && !p.hasHistory(k, log) {
		w.onLeaderLacks(p, k, c.end)
		return
	}
	if p.isCorrupted() {
		w.extendFromAppends(p, k, log)
	} else if !l.verifyAndExtend(c, log, log.HighWatermark(), func(b batch.Batch) { w.onBatchCommitted(k, b) }) {
		failInvariant("stable commits", "node %d has another batch in %s at offset %d than was committed; the commits end at %d", p.id, parts[k], c.end, l.end)
	}
	if !slices.Contains(a.ISR, p.id) && !slices.Contains(a.ELR, p.id) || p.hasHistory(k, log) {
		return
	}
	if r := p.replica(k); r != nil && r.Condition().LacksRecords() && !p.confirmed && a.Leader != p.id {
		return // It stays fenced until it has reported the loss, so it cannot be elected.
	}
	if r := p.replica(k); r != nil && r.Condition().LacksRecords() && !w.hasDirectory(a, p.id) && a.Leader != p.id {
		return // It had stepped aside before it lost them. It cannot lead until it claims its directory.
	}
	if a.Recovering {
		return // No follower cuts anything off before the winner leads, and a crash may still lead to another election.
	}
	failInvariant("complete leaders", "node %d may lead %s (ISR %v, ELR %v), but lacks committed records below offset %d", p.id, parts[k], a.ISR, a.ELR, l.end)
}

// hasHistory reports whether a log has all committed batches. Otherwise it leaves p.checked at the first one that is missing.
// Of a corrupted node, it asks only the end of the log and its leader epochs.
func (p *process) hasHistory(k partitionIndex, log *logstore.Log) bool {
	l, c := &p.w.history.parts[k], &p.checked[k]
	end := min(log.EndOffset(), l.end)
	if !p.isCorrupted() {
		if !l.verifyAndExtend(c, log, end, nil) && l.isCleaned { // It has failed at a batch that may follow a gap.
			for b, err := range log.Batches(c.end, end) {
				if err == nil && l.batches[b.BaseOffset()] != nil {
					c.end = b.BaseOffset()
				}
				break
			}
		}
		return c.end >= l.end
	}
	for *c = (verifyCursor{end: end}); c.end > log.LocalStartOffset(); {
		last := p.w.batchAtOrBefore(k, c.end-1)
		if epoch := log.EpochForOffset(last); epoch < 0 || epoch == l.batches[last].LeaderEpoch() {
			break
		}
		c.end = last
	}
	return c.end >= l.end
}

// extendFromAppends adds the batches to the history that a leader has committed whose files cannot be read.
func (w *simulation) extendFromAppends(p *process, k partitionIndex, log *logstore.Log) {
	for l := &w.history.parts[k]; l.end < log.HighWatermark() && p.replica(k) != nil && p.replica(k).LeaderAndISR().Role == state.Leader; {
		b := l.appended[batchKey{log.EpochForOffset(l.end), l.end}]
		if b == nil {
			failInvariant("stable commits", "node %d commits offset %d of %s in epoch %d, where no leader has appended a batch", p.id, l.end, parts[k], log.EpochForOffset(l.end))
		}
		l.extend(b)
		w.onBatchCommitted(k, b)
	}
}

// checkRead checks the result of a consumer's fetch at an offset, and returns the offset of its next fetch.
func (w *simulation) checkRead(k partitionIndex, offset int64, isolation replica.IsolationLevel, res *readResult) int64 {
	l := &w.history.parts[k]
	for _, b := range splitBatches(res.records) {
		switch {
		case w.history.hasLoss:
			w.checkIntact(k, b)
		case !l.follows(offset, b):
			failInvariant("committed reads", "a consumer of %s at offset %d gets a batch that is not committed there", parts[k], offset)
		case isolation == replica.Committed && b.IsTransactional() && !b.IsControl() && b.RecordCount() > 0:
			w.checkOutcome(k, servedBatch{b, isListed(res.Aborted, b)})
		}
		offset = b.NextOffset()
	}
	return offset
}

// servedBatch is a transactional batch that a consumer with read_committed has got.
type servedBatch struct {
	batch.Batch

	isHidden bool
}

// checkOutcome checks that a consumer is told how the transaction of a batch ends. As in Kafka, a restarted leader also acts
// on markers above its high watermark. Such a batch is judged when a marker is committed.
func (w *simulation) checkOutcome(k partitionIndex, b servedBatch) {
	l := &w.history.parts[k]
	switch decided, aborted := l.outcomeOf(b.Batch); {
	case !decided && l.hasUncommittedMarker(b.ProducerID()):
		l.servedEarly = append(l.servedEarly, b)
	case !decided || aborted != b.isHidden:
		failInvariant("atomic transactions", "offset %d of %s: hidden %v, decided %v, aborted %v", b.BaseOffset(), parts[k], b.isHidden, decided, aborted)
	}
}

func (l *committedLog) hasUncommittedMarker(producerID int64) bool {
	for key, b := range l.appended {
		if key.offset >= l.end && b.IsControl() && b.ProducerID() == producerID {
			return true
		}
	}
	return false
}

func (w *simulation) onBatchCommitted(k partitionIndex, b batch.Batch) {
	if l := &w.history.parts[k]; b.IsControl() {
		l.servedEarly = slices.DeleteFunc(l.servedEarly, func(served servedBatch) bool {
			if served.ProducerID() == b.ProducerID() {
				w.checkOutcome(k, served)
			}
			return served.ProducerID() == b.ProducerID()
		})
	}
	w.digest.Write(b)
	w.checkSynced(k, b)
	w.history.parts[k].noteTxn(b)
	if w.backup != nil {
		w.backup.onCommitted(k, b, &w.history)
	}
	if k >= dataParts || b.ProducerID() < 0 || b.IsControl() {
		return
	}
	key := sequenceKey{k, b.ProducerID(), b.ProducerEpoch()}
	if want := w.history.sequences[key]; b.BaseSequence() != want {
		failInvariant("once and in order", "%s has sequence %d of producer %d at offset %d, want %d", parts[k], b.BaseSequence(), key.id, b.BaseOffset(), want)
	}
	w.history.sequences[key] = b.BaseSequence() + b.RecordCount()
}

// checkAcknowledged checks that a batch is committed at the offset base. It is called when the leader
// in the given epoch acknowledges the batch to a producer with acks=all.
func (w *simulation) checkAcknowledged(k partitionIndex, base int64, sent batch.Batch, epoch int32) {
	if w.history.hasLoss {
		return
	}
	b := w.history.parts[k].batches[base]
	if b == nil || b.CRC() != sent.CRC() {
		failInvariant("commit before answer", "a batch is acknowledged at offset %d of %s, but is not committed there", base, parts[k])
	}
	w.countCoverage(batchAcknowledged)
	if b.LeaderEpoch() < epoch {
		w.countCoverage(duplicateAtNewLeader)
	}
}

// healingTime is the time within which the cluster must recover after the last fault has ended.
const healingTime = 30 * time.Second

// runUntilHealthy runs the simulation until the cluster is healthy and idle. The run fails if that takes
// longer than healingTime.
func (w *simulation) runUntilHealthy() {
	for began := w.now(); w.unhealthyReason() != ""; w.runFor(250 * time.Millisecond) {
		switch waited := w.now() - began; {
		case waited > healingTime/2 && w.scope == beyondModel:
			panic(endOfRun)
		case waited > healingTime:
			w.traceReplicas()
			failInvariant("progress", "after %v without faults %s", healingTime, w.unhealthyReason())
		case waited > 2*sessionTimeout && w.scope != withinModel:
			w.acceptLosses()
		}
		w.replaceLostVoters()
		w.raiseLowThrottle()
	}
}

// traceReplicas shows where the replicas of the partitions with a short ISR stand.
func (w *simulation) traceReplicas() {
	for k, a := range w.history.assigned {
		for _, n := range w.nodes {
			if r := n.running.replica(partitionIndex(k)); r != nil && len(a.ISR) < len(a.Replicas) {
				w.tracef("node %d has %s from %d to %d: high watermark %d, epochs %v, holes %v, rebuilding %v", n.id, parts[k],
					r.Log().StartOffset(), r.Log().EndOffset(), r.Log().HighWatermark(), r.Log().LocalEpochs(), r.Log().CorruptRanges(), r.NeedsRebuild())
			}
		}
	}
}

// unhealthyReason returns the reason why the cluster is not yet healthy and idle, or "" if it is both.
func (w *simulation) unhealthyReason() string {
	for _, n := range w.nodes {
		if p := n.running; p == nil || p.isBroker() && p.life.State() != lifecycle.Running || p.image == nil || p.image.Offset != w.history.metadata.end {
			return fmt.Sprintf("node %d does not serve the newest metadata", n.id)
		} else if n.isCorrupted() {
			return fmt.Sprintf("node %d has not repaired its files", n.id)
		}
	}
	for k, a := range w.history.assigned {
		if a == nil {
			continue
		}
		if a.Leader < 0 || len(a.ISR) != len(a.Replicas) {
			return fmt.Sprintf("%s has leader %d and the ISR %v of %v", parts[k], a.Leader, a.ISR, a.Replicas)
		}
		for _, id := range a.Replicas {
			if r := w.nodes[id-1].running.replica(partitionIndex(k)); r == nil || reads.LastStableOffset(r) != r.Log().EndOffset() {
				return fmt.Sprintf("node %d has uncommitted records or an open transaction in %s", id, parts[k])
			} else if r.NeedsRepair() || r.NeedsRebuild() {
				return fmt.Sprintf("node %d has not repaired %s", id, parts[k])
			}
		}
	}
	if w.load.busy > 0 || !w.history.hasLoss && slices.ContainsFunc(w.load.consumers, func(c *consumer) bool { return c.position != w.history.parts[c.part].end }) {
		return "a client has not finished"
	}
	return cmp.Or(w.unhealthyVotersReason(), w.unhealthyBucketReason())
}

// checkEveryReplicaLeads makes each replica the leader in turn, and reads all committed records from it.
func (w *simulation) checkEveryReplicaLeads() {
	assigned := w.history.assigned
	for turn := range nodeCount {
		var waiting []partitionIndex
		for k, a := range assigned {
			if turn < len(a.Replicas) {
				waiting = append(waiting, partitionIndex(k))
			}
		}
		for limit := w.now() + healingTime; len(waiting) > 0; w.runFor(100 * time.Millisecond) {
			waiting = slices.DeleteFunc(waiting, func(k partitionIndex) bool {
				replicas := assigned[k].Replicas
				if w.servesHistory(replicas[turn], k) {
					return true
				}
				if w.now() > limit {
					failInvariant("every replica leads", "after %v node %d does not lead %s with all records: %+v", healingTime, replicas[turn], parts[k], w.history.assigned[k])
				}
				w.reassignAndElect(k, slices.Concat(replicas[turn:], replicas[:turn]))
				return false
			})
		}
	}
	w.runUntilHealthy()
}

// servesHistory reports whether a node leads a partition and gives a consumer all committed batches.
func (w *simulation) servesHistory(id int32, k partitionIndex) bool {
	r, history := w.nodes[id-1].running.replica(k), &w.history.parts[k]
	if r == nil || r.LeaderAndISR().Role != state.Leader || r.Log().HighWatermark() < history.end {
		return false
	}
	var offset int64
	if k < dataParts {
		offset = min(w.bucket.deleted[k], r.Log().StartOffset()) // A deletion may have been refused.
	}
	for offset < history.end {
		res := readReplica(r, reads.Request{Offset: offset, CurrentEpoch: -1, LastFetchedEpoch: -1, MaxBytes: 1 << 20, MinOne: true, Isolation: replica.Committed})
		if isErrorType[*remote.UnavailableError](res.err) {
			return false // The last load was during a fault. This read has started the next.
		}
		must(res.err)
		if len(res.records) == 0 {
			return false
		}
		offset = w.checkRead(k, offset, replica.Committed, res)
	}
	return true
}

// checkDisks compares all logs with the committed batches again from the start. It also stops each
// node cleanly and verifies its files.
func (w *simulation) checkDisks() {
	for _, n := range w.nodes {
		p := n.running
		p.whileDown = nil
		p.checked, p.checkedMetadata = [partCount]verifyCursor{}, verifyCursor{}
		w.checkInvariants(p)
		logs := append(p.dirs.Logs(), p.quorum.log)
		logs = slices.DeleteFunc(logs, func(l *logstore.Log) bool { return l.EndOffset() == 0 }) // Empty logs may have no files.
		p.stopAndScheduleRestart(true)
		for _, log := range logs {
			if k := slices.Index(parts[:], log.Topic()); k >= 0 && n.hadCorruptIndex[k] {
				continue // A changed entry may still be one that Kafka could write. The scrub has judged that.
			}
			if err := logstoretest.VerifyPartitionDir(n.disk, log.Dir(), !w.runsCleaner() || !log.MayBeCompacted()); err != nil {
				failInvariant("sound files", "node %d: %v", n.id, err)
			}
		}
	}
}
