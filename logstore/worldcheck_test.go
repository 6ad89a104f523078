package logstore

// This file reads the log of TestInterleavings, and compares it with its model.

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"

	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// readerCheck compares what one reader gets with the model from when it began.
type readerCheck struct {
	w      *world
	lives  int
	due    map[int64]string // The records that the reader has not got yet.
	last   int64
	faults []string
}

func (w *world) newReaderCheck() *readerCheck {
	w.mu.Lock()
	defer w.mu.Unlock()
	return &readerCheck{w: w, lives: w.lives, due: maps.Clone(w.kept), last: -1}
}

func (c *readerCheck) fail(format string, args ...any) {
	c.faults = append(c.faults, fmt.Sprintf(format, args...))
}

func (c *readerCheck) deliver(b batch.Batch) {
	if !bytes.Contains(b, []byte(c.due[b.BaseOffset()])) || b.BaseOffset() <= c.last {
		c.fail("gets another record at offset %d", b.BaseOffset())
	}
	c.last = b.BaseOffset()
	delete(c.due, c.last)
}

// finish is told that the reader has passed all offsets of l below end.
func (c *readerCheck) finish(who string, l *Log, end int64) {
	c.w.mu.Lock()
	sameLife := c.lives == c.w.lives && c.lives%2 == 0
	maps.DeleteFunc(c.due, func(offset int64, _ string) bool { return c.w.kept[offset] == "" }) // A salvage has removed it meanwhile.
	c.w.mu.Unlock()
	for _, offset := range slices.Sorted(maps.Keys(c.due)) {
		if l.LocalStartOffset() <= offset && offset < end {
			c.fail("misses the committed record %d", offset)
		}
	}
	if sameLife && len(c.faults) > 0 { // While the log begins anew, a reader may get the records of both lives.
		c.w.report("%s %s", who, c.faults[0])
	}
}

// fetchOnce returns the bytes of one read_committed fetch, and their aborted transactions.
func (w *world) fetchOnce(l *Log, from int64) (data []byte, aborted []producer.AbortedTxn, err error) {
	v := l.View()
	defer v.Release()
	w.pause()
	span, err := v.Read(ReadRequest{From: from, UpTo: ToLastStable, MaxBytes: 1000, MinOne: true})
	if err != nil {
		return nil, nil, err
	}
	defer span.Release()
	w.pause()
	if aborted, err = v.AbortedTxnsInSpan(span); err != nil {
		return nil, nil, err
	}
	data = make([]byte, span.Len())
	return data, aborted, span.CopyTo(data)
}

// fetch reads as a read_committed consumer does. If all is true, it must get all records of the model.
func (w *world) fetch(l *Log, who string, all bool) error {
	check, from := w.newReaderCheck(), l.LocalStartOffset()
	defer func() { check.finish(who, l, from) }()
	for l.Corruption() == nil {
		rest, aborted, err := w.fetchOnce(l, from)
		if errors.Is(err, ErrStale) {
			continue
		}
		if err != nil || len(rest) == 0 {
			if err == nil && all {
				from = math.MaxInt64
			}
			return err
		}
		for len(rest) > 0 {
			var b batch.Batch
			if b, rest, err = batch.ParseFirstBatch(rest); err != nil || b.CheckCRC() != nil {
				check.fail("gets bytes that are no batch at offset %d", from)
				return nil
			}
			from = b.NextOffset()
			if slices.ContainsFunc(aborted, func(a producer.AbortedTxn) bool { return a.ProducerID == b.ProducerID() && a.First < from }) {
				continue
			}
			if check.deliver(b); bytes.Contains(b, []byte(abortedRecord)) {
				check.fail("gets the aborted record %d as committed", b.BaseOffset())
			}
		}
	}
	return l.Corruption()
}

// iterate reads as the backup and the coordinators do.
func (w *world) iterate() error {
	check, l := w.newReaderCheck(), w.log()
	next, to := l.LocalStartOffset(), l.HighWatermark()
	defer func() { check.finish("Batches", l, next) }()
	for b, err := range l.Batches(next, to) {
		if err != nil {
			return err
		}
		check.deliver(b)
		next = b.NextOffset()
	}
	next = to
	return nil
}

// checkAfterwards runs when all threads have ended.
func (w *world) checkAfterwards() {
	l := w.log()
	if l.NeedsRewrite() {
		w.report("a sound segment counts as faulty")
	}
	if l.Corruption() != nil && w.scenario.kind == corruptLog {
		if err := w.repair(); err != nil {
			w.report("a later repair fails: %v", err)
		}
	}
	if err := errors.Join(w.appendAndCommit(), w.waitDurable()); err != nil {
		w.report("the log refuses writes: %v", err)
	}
	if start, local := l.StartOffsets(); start < local {
		w.report("the log takes the offsets %d to %d for uploaded, but nothing was", start, local)
	}
	w.checkLog("afterwards", l)
	w.checkStart("after a power cut", w.mem.SimulateCrash(rand.New(rand.NewPCG(1, 2)), vfs.CrashLoseAll))
	if err := errors.Join(w.stores[1].Close(1), w.stores[0].Close(1)); err != nil {
		w.report("the stop fails: %v", err)
	}
	w.checkStart("after a clean stop", w.mem)
}

func (w *world) checkStart(when string, disk vfs.FS) {
	stores, err := w.open(disk)
	if err != nil {
		w.report("%s, the start fails: %v", when, err)
	} else if logs := slices.Concat(stores[0].Logs(), stores[1].Logs()); len(logs) != 1 {
		w.report("%s, there are %d logs", when, len(logs))
	} else {
		w.checkLog(when, logs[0])
		w.checkQuarantine(when, stores)
	}
}

// checkQuarantine looks for the committed records that a truncation has removed.
func (w *world) checkQuarantine(when string, stores [2]*Store) {
	first, _, err1 := readQuarantine(stores[0])
	second, _, err2 := readQuarantine(stores[1])
	from := int64(0)
	if slices.ContainsFunc(w.scenario.operations, func(op operation) bool { return op.actor == "maintenance" }) {
		from = math.MaxInt64 // Retention may have come first.
		for _, tail := range slices.Concat(stores[0].Quarantine().Tails(), stores[1].Quarantine().Tails()) {
			from = tail.From
		}
	}
	for _, offset := range slices.Sorted(maps.Keys(w.quarantine)) {
		if offset >= from && !slices.ContainsFunc(slices.Concat(first, second), func(b batch.Batch) bool { return bytes.Equal(b, w.quarantine[offset]) }) {
			w.report("%s, the committed record %d is not kept aside (%v)", when, offset, errors.Join(err1, err2))
		}
	}
}

// checkLog compares a log with the model, and with the log that the threads have used.
func (w *world) checkLog(when string, got *Log) {
	want := w.log()
	start, end := want.LocalStartOffset(), want.EndOffset()
	got.closeIdleFiles() // An open file may have lost its name.
	commitAll(got)
	_ = got.AdvanceStartOffset(start) // A power cut may bring deleted records back.
	switch err := w.fetch(got, when+", a consumer", true); {
	case err != nil:
		w.report("%s, a read fails: %v", when, err)
	case got.LocalStartOffset() != start || got.EndOffset() != end:
		w.report("%s, the log has the offsets %d to %d, want %d to %d", when, got.LocalStartOffset(), got.EndOffset(), start, end)
	case got.NeedsRewrite() || got.LostEnd():
		w.report("%s, the log reports damage on a sound disk", when)
	case got.TopicID() != want.TopicID():
		w.report("%s, the log has another topic id", when)
	}
	for offset := start; offset < end; offset++ {
		if b := w.written[offset]; b != nil && got.EpochForOffset(offset) != b.LeaderEpoch() {
			w.report("%s, offset %d has the leader epoch %d, want %d", when, offset, got.EpochForOffset(offset), b.LeaderEpoch())
		}
	}
}
