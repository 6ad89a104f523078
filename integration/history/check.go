package history

import (
	"cmp"
	"fmt"
	"slices"
	"sort"
)

// Anomaly is something that no correct broker can show.
type Anomaly struct {
	Name string // The name in Jepsen.
	Text string
}

func (a Anomaly) String() string { return a.Name + ": " + a.Text }

// Check returns the anomalies of a history.
func Check(h *History) []Anomaly {
	c := newChecker(h)
	c.checkOffsets()
	c.checkGaps()
	c.checkReads()
	c.checkWrites()
	c.checkPolls()
	c.checkSends()
	c.checkCycles()
	c.checkProcessing()
	c.checkWatermarks()
	c.checkCommits()
	return c.found
}

// recordPosition is the position of a record.
type recordPosition struct {
	partition Partition
	offset    int64
}

// checker has indexes that several checks use.
type checker struct {
	*History
	found  []Anomaly
	ops    []*Op               // By process, in their order.
	writer map[string]*Op      // The operation that wrote a value.
	read   map[string]Record   // The polled records by value.
	final  map[string]struct{} // All values at the end.
}

func newChecker(h *History) *checker {
	c := &checker{History: h, writer: make(map[string]*Op), read: make(map[string]Record), final: make(map[string]struct{})}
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
	slices.SortStableFunc(c.ops, func(a, b *Op) int {
		return cmp.Or(cmp.Compare(a.Process, b.Process), cmp.Compare(a.Begin, b.Begin))
	})
	for _, records := range h.Final {
		for _, r := range records {
			c.final[r.Value] = struct{}{}
		}
	}
	return c
}

func (c *checker) add(name, format string, args ...any) {
	c.found = append(c.found, Anomaly{name, fmt.Sprintf(format, args...)})
}

// eachRecord calls f for every record with a known offset.
func (c *checker) eachRecord(f func(Record)) {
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

// checkGaps finds logs whose offsets are not 0, 1, 2 and so on (offset-gap). Nothing deletes or
// compacts records in these runs.
func (c *checker) checkGaps() {
	for p, records := range c.Logs {
		var next int64
		for _, r := range records {
			if r.Offset != next {
				c.add("offset-gap", "%s has offset %d in place of offset %d", p, r.Offset, next)
			}
			next = r.Offset + 1
		}
	}
}

// checkOffsets finds offsets with two values (inconsistent-offsets) and values with two offsets
// (duplicate).
func (c *checker) checkOffsets() {
	values, offsets := make(map[recordPosition]string), make(map[string]recordPosition)
	c.eachRecord(func(r Record) {
		p := recordPosition{r.Partition, r.Offset}
		if v, ok := values[p]; ok && v != r.Value {
			c.add("inconsistent-offsets", "%s, offset %d is %s and %s", p.partition, p.offset, v, r.Value)
		}
		if at, ok := offsets[r.Value]; ok && at != p {
			c.add("duplicate", "%s is at offset %d of %s and at offset %d of %s", r.Value, at.offset, at.partition, p.offset, p.partition)
		}
		values[p], offsets[r.Value] = r.Value, p
	})
}

// checkReads finds records that a client with read_committed must not get: aborted ones (G1a), ones
// that nobody sent (phantom), and its own before its transaction has ended
// (precommitted-read).
func (c *checker) checkReads() {
	look := func(reader *Op, r Record) {
		switch w := c.writer[r.Value]; {
		case w == nil:
			c.add("phantom", "%s at offset %d of %s was never sent", r.Value, r.Offset, r.Partition)
		case w == reader:
			c.add("precommitted-read", "process %d read its own %s before it committed", reader.Process, r.Value)
		case w.Outcome == Aborted:
			c.add("G1a", "%s at offset %d of %s was read, and its transaction was aborted", r.Value, r.Offset, r.Partition)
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

// checkWrites finds committed records that are missing at the end. If later records of the
// partition exist, that is a lost-write, else the record is unseen. It also finds transactions
// with an unknown outcome of which only a part exists (torn). If a client has read a record of
// such a transaction, the transaction was committed.
func (c *checker) checkWrites() {
	last := make(map[Partition]int64)
	for p, records := range c.Final {
		for _, r := range records {
			last[p] = max(last[p], r.Offset)
		}
	}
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
				if !ok || op.Outcome == Aborted { // If it was read, reads reports G1a.
					continue
				}
				how, r = "read", read // The sender may not know the offset.
			}
			name := "unseen"
			if r.Offset < last[r.Partition] {
				name = "lost-write"
			}
			c.add(name, "%s was %s at offset %d of %s, and is not there at the end", r.Value, how, r.Offset, r.Partition)
		}
		if op.Outcome == Unknown && there != 0 && there != len(op.Sends) {
			c.add("torn", "%d of the %d records are there of the transaction of %s", there, len(op.Sends), op.Sends[0].Value)
		}
	}
}

// eachStep calls f for every two consecutive records of a partition in one process, in the
// lists that of returns. before is nil for the first record, and after positions were reset.
// within says that both belong to one operation.
func (c *checker) eachStep(of func(*Op) []Record, f func(before *Record, r *Record, within bool)) {
	type step struct {
		record *Record
		op     *Op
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

// anomalyName returns the name of an anomaly. Anomalies within one operation have the prefix
// "int-".
func anomalyName(name string, one bool) string {
	if one {
		return "int-" + name
	}
	return name
}

// checkPolls finds consumers that go backwards (nonmonotonic-poll) or skip records that existed at
// that time (poll-skip).
func (c *checker) checkPolls() {
	c.eachStep(func(op *Op) []Record { return op.Polls }, func(before, r *Record, one bool) {
		if before == nil {
			return
		}
		if r.Offset <= before.Offset {
			c.add(anomalyName("nonmonotonic-poll", one), "%s: offset %d after offset %d", r.Partition, r.Offset, before.Offset)
			return
		}
		records := c.Final[r.Partition]
		next := sort.Search(len(records), func(n int) bool { return records[n].Offset > before.Offset })
		if next < len(records) && records[next].Offset < r.Offset {
			c.add(anomalyName("poll-skip", one), "%s: offset %d after offset %d, and %s is at %d",
				r.Partition, r.Offset, before.Offset, records[next].Value, records[next].Offset)
		}
	})
}

// checkSends finds records of a producer that are not in the order of sending (nonmonotonic-send).
// Records of others may be between them, because Kafka does not isolate writes.
func (c *checker) checkSends() {
	c.eachStep(func(op *Op) []Record { return op.Sends }, func(before, r *Record, one bool) {
		if before != nil && r.Offset <= before.Offset {
			c.add(anomalyName("nonmonotonic-send", one), "%s: %s at offset %d was sent after %s at offset %d",
				r.Partition, r.Value, r.Offset, before.Value, before.Offset)
		}
	})
}

// checkProcessing finds records from which an exactly-once group has derived no record
// (unprocessed) or several (processed-twice).
func (c *checker) checkProcessing() {
	for _, p := range c.Processed {
		derived := make(map[string]int)
		for _, out := range p.Out {
			for _, r := range c.Final[out] {
				if w := c.writer[r.Value]; w != nil {
					derived[ofValue(w, r.Value)]++
				}
			}
		}
		for _, in := range p.In {
			for _, r := range c.Final[in] {
				switch n := derived[r.Value]; {
				case n == 0:
					c.add("unprocessed", "group %s did not process %s at offset %d of %s", p.Group, r.Value, r.Offset, r.Partition)
				case n > 1:
					c.add("processed-twice", "group %s processed %s at offset %d of %s %d times", p.Group, r.Value, r.Offset, r.Partition, n)
				}
				delete(derived, r.Value)
			}
		}
		for v, n := range derived {
			c.add("processed-nothing", "group %s has %d results of %s, which is not there", p.Group, n, v)
		}
	}
}

// ofValue returns the value from which a value of an operation was derived.
func ofValue(op *Op, value string) string {
	for _, r := range op.Sends {
		if r.Value == value {
			return r.Of
		}
	}
	return ""
}

// checkWatermarks finds high watermarks and last stable offsets that decrease, and last stable offsets
// above the high watermark. A replaced leader answers from its old state until it learns of its
// successor, in Kafka too, so answers of an earlier epoch do not count.
func (c *checker) checkWatermarks() {
	last := make(map[Partition]Mark)
	for _, m := range c.Marks {
		before := last[m.Partition]
		if m.Epoch < before.Epoch {
			continue
		}
		if m.High < before.High {
			c.add("high-watermark-falls", "%s: %d after %d", m.Partition, m.High, before.High)
		}
		if m.Stable < before.Stable {
			c.add("stable-offset-falls", "%s: %d after %d", m.Partition, m.Stable, before.Stable)
		}
		if m.Stable > m.High {
			c.add("stable-above-high", "%s: last stable offset %d, high watermark %d", m.Partition, m.Stable, m.High)
		}
		last[m.Partition] = m
	}
}

// checkCommits finds committed offsets that decrease or disappear, although nothing resets them in
// these runs. As in marks, answers of an earlier epoch do not count.
func (c *checker) checkCommits() {
	type key struct {
		group     string
		partition Partition
	}
	last := make(map[key]Commit)
	for _, commit := range c.Commits {
		k := key{commit.Group, commit.Partition}
		before, ok := last[k]
		if commit.Epoch < before.Epoch {
			continue
		}
		if ok && commit.Offset < before.Offset {
			c.add("committed-offset-falls", "group %s, %s: %d after %d", commit.Group, commit.Partition, commit.Offset, before.Offset)
		}
		last[k] = commit
	}
}
