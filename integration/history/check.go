package history

import (
	"cmp"
	"fmt"
	"slices"
	"sort"
)

// Anomaly is observed behavior that a correct broker never produces.
type Anomaly struct {
	Name string // Jepsen's name for the anomaly, if it has one.
	Text string
}

func (a Anomaly) String() string { return a.Name + ": " + a.Text }

// FindAnomalies checks the recorded client operations of a test run, and returns all anomalies that
// it finds.
func FindAnomalies(h *History) []Anomaly {
	c := newAnomalyChecker(h)
	c.checkOffsetGaps()
	c.checkReadCommittedIsolation()
	c.checkLostWrites()
	c.checkDependencyCycles()
	if len(h.Losses) > 0 { // Offsets were used twice, and groups have skipped or repeated records.
		return c.found
	}
	c.checkOffsetValueConflicts()
	c.checkPollOrder()
	c.checkSendOrder()
	c.checkExactlyOnceProcessing()
	c.checkWatermarks()
	c.checkCommittedOffsets()
	return c.found
}

// recordPosition identifies a record by its partition and offset.
type recordPosition struct {
	partition Partition
	offset    int64
}

// anomalyChecker finds anomalies in a History. It holds lookup tables that several checks share.
type anomalyChecker struct {
	*History
	found  []Anomaly
	ops    []*ClientOperation          // Grouped by process, in execution order.
	writer map[string]*ClientOperation // The operation that wrote a value.
	read   map[string]Record           // The polled records by value.
	final  map[string]struct{}         // All record values present at the end of the run.
}

func newAnomalyChecker(h *History) *anomalyChecker {
	c := &anomalyChecker{History: h, writer: make(map[string]*ClientOperation), read: make(map[string]Record), final: make(map[string]struct{})}
	for n := range h.Ops {
		op := &h.Ops[n]
		c.ops = append(c.ops, op)
		for _, r := range op.Sends {
			c.writer[r.Value] = op
		}
		for _, r := range op.Polls {
			c.read[r.Value] = r
		}
	}
	slices.SortStableFunc(c.ops, func(a, b *ClientOperation) int {
		return cmp.Or(cmp.Compare(a.Process, b.Process), cmp.Compare(a.Begin, b.Begin))
	})
	for _, records := range h.Final {
		for _, r := range records {
			c.final[r.Value] = struct{}{}
		}
	}
	return c
}

func (c *anomalyChecker) addAnomaly(name, format string, args ...any) {
	c.found = append(c.found, Anomaly{name, fmt.Sprintf(format, args...)})
}

// forEachRecord calls f for every record with a known offset.
func (c *anomalyChecker) forEachRecord(f func(Record)) {
	for _, op := range c.ops {
		for _, list := range [][]Record{op.Sends, op.Polls} {
			for _, r := range list {
				if r.Offset >= 0 {
					f(r)
				}
			}
		}
	}
	for _, records := range c.Final {
		for _, r := range records {
			f(r)
		}
	}
	for _, records := range c.Logs {
		for _, r := range records {
			if r.Value != "" {
				f(r)
			}
		}
	}
}

// checkOffsetGaps finds logs whose offsets are not 0, 1, 2 and so on (anomaly "offset-gap"). Every
// gap is an error, because the tests never delete or compact records.
func (c *anomalyChecker) checkOffsetGaps() {
	for p, records := range c.Logs {
		var next int64
		for _, r := range records {
			if r.Offset != next {
				c.addAnomaly("offset-gap", "%s has offset %d in place of offset %d", p, r.Offset, next)
			}
			next = r.Offset + 1
		}
	}
}

// checkOffsetValueConflicts finds offsets at which clients saw two different record values (anomaly
// "inconsistent-offsets"). It also finds values that appear at two offsets (anomaly "duplicate").
func (c *anomalyChecker) checkOffsetValueConflicts() {
	values, offsets := make(map[recordPosition]string), make(map[string]recordPosition)
	c.forEachRecord(func(r Record) {
		p := recordPosition{r.Partition, r.Offset}
		if v, ok := values[p]; ok && v != r.Value {
			c.addAnomaly("inconsistent-offsets", "%s, offset %d is %s and %s", p.partition, p.offset, v, r.Value)
		}
		if at, ok := offsets[r.Value]; ok && at != p {
			c.addAnomaly("duplicate", "%s is at offset %d of %s and at offset %d of %s", r.Value, at.offset, at.partition, p.offset, p.partition)
		}
		values[p], offsets[r.Value] = r.Value, p
	})
}

// checkReadCommittedIsolation finds records that a read_committed client received but must not
// receive. It reports these anomalies:
//
//   - "G1a": the record belongs to an aborted transaction.
//   - "phantom": nobody sent the record.
//   - "precommitted-read": the record belongs to the client's own open transaction.
func (c *anomalyChecker) checkReadCommittedIsolation() {
	look := func(reader *ClientOperation, r Record) {
		switch w := c.writer[r.Value]; {
		case w == nil:
			c.addAnomaly("phantom", "%s at offset %d of %s was never sent", r.Value, r.Offset, r.Partition)
		case w == reader:
			c.addAnomaly("precommitted-read", "process %d read its own %s before it committed", reader.Process, r.Value)
		case w.Outcome == Aborted:
			c.addAnomaly("G1a", "%s at offset %d of %s was read, and its transaction was aborted", r.Value, r.Offset, r.Partition)
		}
	}
	for _, op := range c.ops {
		for _, r := range op.Polls {
			look(op, r)
		}
	}
	for _, records := range c.Final {
		for _, r := range records {
			look(nil, r)
		}
	}
}

// checkLostWrites finds committed records that are missing at the end of the run. If the outcome of a
// transaction is unknown, a record counts as committed if a client has read it. The anomalies are:
//
//   - "lost-write": a record is missing, and its partition has later records.
//   - "unseen": a record is missing, and its partition has no later records.
//   - "torn": a transaction has an unknown outcome, and only some of its records are present.
func (c *anomalyChecker) checkLostWrites() {
	last := make(map[Partition]int64)
	for p, records := range c.Final {
		for _, r := range records {
			last[p] = max(last[p], r.Offset)
		}
	}
	excused := collectExcuses(c.Losses)
	for _, op := range c.ops {
		there := 0
		for _, r := range op.Sends {
			if _, ok := c.final[r.Value]; ok {
				there++
				continue
			}
			how := "acknowledged"
			if op.Outcome != Committed {
				read, ok := c.read[r.Value]
				if !ok || op.Outcome == Aborted { // checkReadCommittedIsolation reports reads of aborted records (G1a).
					continue
				}
				how, r = "read", read // The sender may not know the offset.
			}
			if why := excused.of(r); why == destroyed || why == undecided && c.isInLog(r) {
				continue
			}
			name := "unseen"
			if r.Offset < last[r.Partition] {
				name = "lost-write"
			}
			c.addAnomaly(name, "%s was %s at offset %d of %s, and is not there at the end", r.Value, how, r.Offset, r.Partition)
		}
		if len(c.Losses) == 0 && op.Outcome == Unknown && there != 0 && there != len(op.Sends) {
			c.addAnomaly("torn", "%d of the %d records are there of the transaction of %s", there, len(op.Sends), op.Sends[0].Value)
		}
	}
}

// forEachConsecutiveRecordPair calls f for each pair of consecutive records with the same client and
// partition. The callback "of" selects which records of an operation to use, such as the polled
// records or the sent records.
//
// f receives the previous record, the current record, and whether both belong to the same operation.
// The previous record is nil for a client's first record in a partition, and after a reset of the
// consumer's position.
func (c *anomalyChecker) forEachConsecutiveRecordPair(of func(*ClientOperation) []Record, f func(before *Record, r *Record, within bool)) {
	type step struct {
		record *Record
		op     *ClientOperation
	}
	var steps map[Partition]step
	process := -1
	for _, op := range c.ops {
		if op.Process != process || op.Moved {
			process, steps = op.Process, make(map[Partition]step)
		}
		list := of(op)
		for n := range list {
			r := &list[n]
			if r.Offset < 0 {
				continue
			}
			before := steps[r.Partition]
			f(before.record, r, before.op == op)
			steps[r.Partition] = step{r, op}
		}
	}
}

// formatAnomalyName adds the prefix "int-" (internal) to the name if the anomaly occurred within a single
// client operation.
func formatAnomalyName(name string, one bool) string {
	if one {
		return "int-" + name
	}
	return name
}

// checkPollOrder finds consumers that read offsets out of order (anomaly "nonmonotonic-poll"), and
// consumers that skip committed records (anomaly "poll-skip").
func (c *anomalyChecker) checkPollOrder() {
	c.forEachConsecutiveRecordPair(func(op *ClientOperation) []Record { return op.Polls }, func(before, r *Record, one bool) {
		if before == nil {
			return
		}
		if r.Offset <= before.Offset {
			c.addAnomaly(formatAnomalyName("nonmonotonic-poll", one), "%s: offset %d after offset %d", r.Partition, r.Offset, before.Offset)
			return
		}
		records := c.Final[r.Partition]
		next := sort.Search(len(records), func(n int) bool { return records[n].Offset > before.Offset })
		if next < len(records) && records[next].Offset < r.Offset {
			c.addAnomaly(formatAnomalyName("poll-skip", one), "%s: offset %d after offset %d, and %s is at %d",
				r.Partition, r.Offset, before.Offset, records[next].Value, records[next].Offset)
		}
	})
}

// checkSendOrder checks that the records of one producer have increasing offsets in the order in
// which it sent them (anomaly "nonmonotonic-send"). Kafka allows records of other producers in
// between, so gaps are not an anomaly.
func (c *anomalyChecker) checkSendOrder() {
	c.forEachConsecutiveRecordPair(func(op *ClientOperation) []Record { return op.Sends }, func(before, r *Record, one bool) {
		if before != nil && r.Offset <= before.Offset {
			c.addAnomaly(formatAnomalyName("nonmonotonic-send", one), "%s: %s at offset %d was sent after %s at offset %d",
				r.Partition, r.Value, r.Offset, before.Value, before.Offset)
		}
	})
}

// checkExactlyOnceProcessing finds input records for which an exactly-once consumer group produced no
// output record (unprocessed) or more than one (processed-twice).
func (c *anomalyChecker) checkExactlyOnceProcessing() {
	for _, p := range c.Processed {
		derived := make(map[string]int)
		for _, out := range p.Out {
			for _, r := range c.Final[out] {
				if w := c.writer[r.Value]; w != nil {
					derived[findSourceRecordValue(w, r.Value)]++
				}
			}
		}
		for _, in := range p.In {
			for _, r := range c.Final[in] {
				switch n := derived[r.Value]; {
				case n == 0:
					c.addAnomaly("unprocessed", "group %s did not process %s at offset %d of %s", p.Group, r.Value, r.Offset, r.Partition)
				case n > 1:
					c.addAnomaly("processed-twice", "group %s processed %s at offset %d of %s %d times", p.Group, r.Value, r.Offset, r.Partition, n)
				}
				delete(derived, r.Value)
			}
		}
		for v, n := range derived {
			c.addAnomaly("processed-nothing", "group %s has %d results of %s, which is not there", p.Group, n, v)
		}
	}
}

// findSourceRecordValue returns the value of the input record from which op derived the given output value.
func findSourceRecordValue(op *ClientOperation, value string) string {
	for _, r := range op.Sends {
		if r.Value == value {
			return r.Of
		}
	}
	return ""
}

// checkWatermarks checks that high watermarks and last stable offsets never decrease. It also checks
// that a last stable offset never exceeds the high watermark. It ignores responses from an earlier
// leader epoch: as in Kafka, a former leader returns stale offsets until it learns about the new
// leader.
func (c *anomalyChecker) checkWatermarks() {
	last := make(map[Partition]WatermarkSample)
	for _, m := range c.Marks {
		before := last[m.Partition]
		if m.Epoch < before.Epoch {
			continue
		}
		if m.High < before.High {
			c.addAnomaly("high-watermark-falls", "%s: %d after %d", m.Partition, m.High, before.High)
		}
		if m.Stable < before.Stable {
			c.addAnomaly("stable-offset-falls", "%s: %d after %d", m.Partition, m.Stable, before.Stable)
		}
		if m.Stable > m.High {
			c.addAnomaly("stable-above-high", "%s: last stable offset %d, high watermark %d", m.Partition, m.Stable, m.High)
		}
		last[m.Partition] = m
	}
}

// checkCommittedOffsets finds committed offsets that decrease or disappear. Both are anomalies,
// because the tests never reset offsets. It ignores responses from a former group coordinator, which
// have an earlier leader epoch.
func (c *anomalyChecker) checkCommittedOffsets() {
	type key struct {
		group     string
		partition Partition
	}
	last := make(map[key]CommittedOffsetSample)
	for _, commit := range c.Commits {
		k := key{commit.Group, commit.Partition}
		before, ok := last[k]
		if commit.Epoch < before.Epoch {
			continue
		}
		if ok && commit.Offset < before.Offset {
			c.addAnomaly("committed-offset-falls", "group %s, %s: %d after %d", commit.Group, commit.Partition, commit.Offset, before.Offset)
		}
		last[k] = commit
	}
}
