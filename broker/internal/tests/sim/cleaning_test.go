package sim

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// In one run of three, each node runs the real cleaner on one data partition and on the internal topics. Tombstones and
// markers expire within the time for which a fault keeps a replica away.

const tablePart partitionIndex = 1 // The data partition with keys.

var (
	deletionExpired = newCoveragePoint("a cleaner removes a tombstone or a marker")
	logRebuilt      = newCoveragePoint("a follower rebuilds its log")
	revivalAverted  = newCoveragePoint("a rebuild removes a key that the leader has deleted")
)

func (w *simulation) runsCleaner() bool {
	return w.seed%3 == 1 && (w.backup == nil || !w.backup.hasDisasters) && !isTiered(w.seed)
}

func (w *simulation) isCleaned(k partitionIndex) bool {
	return w.runsCleaner() && (k == tablePart || strings.HasPrefix(parts[k], "__"))
}

// compactionHold is moldau.compaction.hold.ms.
func (w *simulation) compactionHold() time.Duration { return time.Duration(w.seed/3%2) * time.Second }

func (w *simulation) makeCleaned(topic string, c *replica.TopicConfig) {
	if k := partitionIndex(slices.Index(parts[:], topic)); k >= 0 && w.isCleaned(k) {
		c.Log.Compact, c.Log.SegmentBytes, c.Log.DeleteRetention, c.Log.MinCleanableRatio = true, 500, 200*time.Millisecond, -1
		c.Log.ProducerIDExpiry = time.Hour
		if w.backup != nil {
			c.Log.SegmentBytes = 1500 // A roll during the upload makes a cut loose, and would hide what else the cleaner does.
		}
	}
}

// withKeys gives the records of a client's batch keys if the partition is compacted, and turns some into tombstones. A
// transaction keeps its first record under a key of its own, so that consumers can count it.
func (w *simulation) withKeys(k partitionIndex, plain batch.Batch) batch.Batch {
	if !w.isCleaned(k) {
		return plain
	}
	b := batch.NewBuilder(batch.HeaderFields{
		ProducerID: plain.ProducerID(), ProducerEpoch: plain.ProducerEpoch(), BaseSequence: plain.BaseSequence(),
		Transactional: plain.IsTransactional(), LeaderEpoch: plain.LeaderEpoch(),
	})
	it := plain.Records(1 << 20)
	defer it.Close()
	for it.Next() {
		value := it.Record().Value
		if plain.IsTransactional() {
			b.Append(it.Timestamp(), value, value)
		}
		b.Append(it.Timestamp(), fmt.Append(nil, w.rand.IntN(30)), pick(w.rand, value, nil))
	}
	return b.Build()
}

// runCleaner does what the cleaners of a node do. The nodes differ in how often they clean.
func (p *process) runCleaner() {
	if !p.w.runsCleaner() {
		return
	}
	for k := range partCount {
		p.w.checkReplica(p, k) // A high watermark may have risen in this step. The history must learn that before the cleaner uses it.
	}
	if p.w.rand.IntN(int(p.id)) == 0 && p.id != p.w.idleCleaner {
		p.compactLogs()
	}
	for k := range partCount {
		if r := p.replica(k); r != nil && p.w.isCleaned(k) {
			if r.Log().Horizon().Removals > 0 {
				p.w.countCoverage(deletionExpired)
			}
			p.w.checkTable(p, k)
		}
	}
}

func (p *process) compactLogs() {
	for _, d := range p.dirs.Online() {
		d.Store.CompactNow(p.ctx, logstore.CleanerConfig{MapBytes: 1 << 14})
	}
}

// recordsOf returns the key and the value of each record, by offset.
func recordsOf(b batch.Batch) map[int64][2][]byte {
	records := map[int64][2][]byte{}
	it := b.Records(1 << 20)
	defer it.Close()
	for it.Next() {
		records[it.Offset()] = [2][]byte{bytes.Clone(it.Record().Key), bytes.Clone(it.Record().Value)}
	}
	must(it.Err())
	return records
}

// follows reports whether a reader at an offset may get b next. It may skip what the cleaner has removed.
func (l *committedLog) follows(offset int64, b batch.Batch) bool {
	if !l.isCleaned {
		return b.BaseOffset() == offset && bytes.Equal(b, l.batches[offset])
	}
	return b.BaseOffset() >= offset && isPartOf(b, l.batches[b.BaseOffset()])
}

// isPartOf reports whether a cleaner can have made b from the batch whole, which may be nil.
func isPartOf(b, whole batch.Batch) bool {
	if whole == nil || bytes.Equal(b, whole) {
		return whole != nil
	}
	all := recordsOf(whole)
	for at, r := range recordsOf(b) {
		if want, ok := all[at]; !ok || !bytes.Equal(r[0], want[0]) || !bytes.Equal(r[1], want[1]) {
			return false
		}
	}
	return b.NextOffset() == whole.NextOffset() && b.LeaderEpoch() == whole.LeaderEpoch() && b.ProducerID() == whole.ProducerID()
}

// table has the offset of the newest value of each key.
type table map[string]int64

func (t table) apply(b batch.Batch, aborted []producer.AbortedTxn) {
	if b.IsControl() || b.IsTransactional() && slices.ContainsFunc(aborted, func(a producer.AbortedTxn) bool {
		return a.ProducerID == b.ProducerID() && a.First <= b.BaseOffset() && b.BaseOffset() < a.Last
	}) {
		return
	}
	it := b.Records(1 << 20)
	defer it.Close()
	for it.Next() {
		if r := it.Record(); r.Value == nil {
			delete(t, string(r.Key))
		} else {
			t[string(r.Key)] = it.Offset()
		}
	}
}

// table returns the table of the history. Open transactions count as committed.
func (l *committedLog) table() table {
	var aborted []producer.AbortedTxn
	t, open := table{}, map[int64]int64{}
	for offset := int64(0); offset < l.end; offset = l.batches[offset].NextOffset() {
		b := l.batches[offset]
		switch first, isOpen := open[b.ProducerID()]; {
		case b.IsControl():
			if delete(open, b.ProducerID()); isOpen && !isCommitMarker(b) {
				aborted = append(aborted, producer.AbortedTxn{ProducerID: b.ProducerID(), First: first, Last: offset})
			}
		case b.IsTransactional() && !isOpen:
			open[b.ProducerID()] = offset
		}
	}
	for offset := int64(0); offset < l.end; offset = l.batches[offset].NextOffset() {
		t.apply(l.batches[offset], aborted)
	}
	return t
}

// tableOf returns the table of a log below an offset, or false if the log cannot be read. Other checks judge that.
func tableOf(log *logstore.Log, end int64) (table, bool) {
	view, t := log.View(), table{}
	aborted, err := view.AbortedTxns(0, end)
	view.Release()
	aborted = slices.DeleteFunc(aborted, func(a producer.AbortedTxn) bool { return a.Last >= end })
	for b, failed := range log.Batches(0, end) {
		if err != nil || failed != nil {
			return nil, false
		}
		t.apply(b, aborted)
	}
	return t, true
}

func (t table) differenceFrom(want table) string {
	for _, key := range slices.Concat(slices.Sorted(maps.Keys(t)), slices.Sorted(maps.Keys(want))) {
		switch have, has := t[key]; {
		case !has:
			return fmt.Sprintf("it has lost the newest value of the key %q, at offset %d", key, want[key])
		case have != want[key] || !want.has(key):
			return fmt.Sprintf("the key %q has the value of offset %d, which is deleted, replaced or aborted", key, have)
		}
	}
	return ""
}

func (t table) has(key string) bool {
	_, ok := t[key]
	return ok
}

// checkTable checks that a consumer of an in-sync replica ends up with the keys and values of the history.
func (w *simulation) checkTable(p *process, k partitionIndex) {
	r, l, a := p.replica(k), &w.history.parts[k], w.history.assigned[k]
	if w.history.hasLoss {
		w.checkAgreesWithLeader(p, k)
		return
	}
	if !slices.Contains(a.ISR, p.id) || r.Log().EndOffset() < l.end || r.Condition().LacksRecords() || p.isCorrupted() {
		return
	}
	if got, ok := tableOf(r.Log(), l.end); ok {
		if difference := got.differenceFrom(l.table()); difference != "" {
			failInvariant("compacted tables", "node %d is in the ISR of %s, but %s", p.id, parts[k], difference)
		}
	}
}

// checkAgreesWithLeader checks that an in-sync follower has the keys and values of its leader after an accepted loss.
func (w *simulation) checkAgreesWithLeader(p *process, k partitionIndex) {
	r, a := p.replica(k), w.history.assigned[k]
	if w.scope != acceptedLoss || w.history.parts[k].hadIncompleteLeader || a.Leader < 0 || a.Leader == p.id || !slices.Contains(a.ISR, p.id) {
		return
	}
	leader, end := w.nodes[a.Leader-1].running.replica(k), r.Log().EndOffset()
	if leader == nil || leader.Log().EndOffset() != end || leader.LeaderAndISR().LeaderEpoch != a.LeaderEpoch {
		return
	}
	got, isRead := tableOf(r.Log(), end)
	if want, ok := tableOf(leader.Log(), end); ok && isRead {
		if difference := got.differenceFrom(want); difference != "" {
			failInvariant("replicas agree", "node %d is in the ISR of %s, but unlike its leader %s", p.id, parts[k], difference)
		}
	}
}
