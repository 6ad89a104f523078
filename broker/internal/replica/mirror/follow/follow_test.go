package follow

import (
	"slices"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// broker/internal/tests/mirrortest has the cases, on whole brokers.

func newBatch(base int64) batch.Batch {
	b := batch.NewBuilder(batch.DefaultHeaderFields(base, 0))
	b.Append(1000, []byte("k"), []byte("v"))
	return b.Build()
}

// The source loses the offsets 0 and 1. It takes another record, and then the repeated batch of the offset 1.
func TestRepeatedBatchIsNoProof(t *testing.T) {
	now, log := time.Unix(1, 0), Log{End: 2, HighWatermark: 2, Last: newBatch(1)}
	for name, c := range map[string]struct {
		meanwhile func(*Partition)
		epoch     int32
		waits     bool
	}{
		"nothing is lost":          {func(p *Partition) { p.Connect(true, 0) }, 0, false},
		"the epoch shows it":       {func(p *Partition) { p.Connect(true, 0) }, 1, true},
		"the log was shorter":      {func(p *Partition) { p.OnOutOfRange(log, now, 0, 0, 0, nil) }, 0, true},
		"it was another cluster":   {func(p *Partition) { p.Interrupt(mirrorstate.OtherCluster, "") }, 0, true},
		"the source was only away": {func(p *Partition) { p.Interrupt(mirrorstate.Unreachable, "") }, 0, false},
	} {
		p := New(false)
		p.Connect(true, 0)
		p.OnResponse(now, Log{}, Response{Sent: now, HighWatermark: 2, Records: slices.Concat(newBatch(0), newBatch(1))})
		p.SetHistory(now, log, mirrorstate.History{GapsBelow: 9}) // A comparison has passed since.
		c.meanwhile(p)
		copies := func() bool {
			anchor := newBatch(1)
			anchor.SetLeaderEpoch(c.epoch)
			return p.OnResponse(now, log, Response{Sent: now, HighWatermark: 3, Records: slices.Concat(anchor, newBatch(2))}).Append != nil
		}
		if copies() == c.waits {
			t.Errorf("%s: it waits for the coordinator: %t", name, !c.waits)
		} else if c.waits {
			var report mirrorstate.Partition
			p.Describe(now, log, &report)
			if p.SetHistory(now, log, mirrorstate.History{GapsBelow: report.WantsGapsBelow}); report.WantsGapsBelow != 3 || !copies() {
				t.Errorf("%s: it does not go on after the report %+v", name, report)
			}
		}
	}
}

func TestGapInTheFirstAnswerNeedsAComparisonAndIsNotStale(t *testing.T) {
	now, p := time.Unix(1, 0), New(false)
	answer := func() Effects {
		return p.OnResponse(now, Log{}, Response{Sent: now, HighWatermark: 3, Records: slices.Concat(newBatch(0), newBatch(2))})
	}
	if p.Connect(true, 0); answer().Append != nil {
		t.Fatal("it copies before the coordinator knows of the gap")
	}
	now = now.Add(5 * time.Second)
	if p.SetHistory(now, Log{}, mirrorstate.History{Cleanup: mirrorstate.Compacted, GapsBelow: 3}); answer().Append == nil || p.end != 3 {
		t.Errorf("it stops at offset %d: %v", p.end, p.stop)
	}
}

// The source may have ended to compact the topic, and have moved its records into a bucket that is down.
func TestEmptyAnswersAreAGapOnlyByNewSettings(t *testing.T) {
	now, p, log := time.Unix(1, 0), New(false), Log{End: 1, HighWatermark: 1}
	history := mirrorstate.History{Cleanup: mirrorstate.Compacted, DeleteRetention: time.Hour, GapsBelow: 9}
	p.Connect(true, 0)
	p.OnResponse(now, Log{}, Response{Sent: now, HighWatermark: 9, Records: newBatch(0)})
	for _, want := range []bool{false, true} {
		p.SetHistory(now, log, history)
		hasPassed := false
		for i := 0; i < 2*emptyFetchesForGap && !hasPassed; i++ {
			hasPassed = p.OnResponse(now, log, Response{Sent: now, HighWatermark: 9, Alone: true}).Append != nil
		}
		if hasPassed != want {
			t.Fatalf("it has passed the gap: %t", hasPassed)
		}
	}
}

// The topic existed before it became a mirror, and compaction has emptied its last batch in one cluster.
func TestEmptiedBatchProvesAnExistingTopic(t *testing.T) {
	now := time.Unix(1, 0)
	for timestampMs, want := range map[int64]mirrorstate.Reason{1000: "", 1001: mirrorstate.Diverged} {
		emptied := batch.NewEmptyBatch(batch.DefaultHeaderFields(0, 0), 0, timestampMs)
		for _, pair := range [][2]batch.Batch{{emptied, newBatch(0)}, {newBatch(0), emptied}} {
			p, log := New(true), Log{End: 1, HighWatermark: 1, Last: pair[0]}
			p.Connect(true, 0)
			p.SetHistory(now, log, mirrorstate.History{Cleanup: mirrorstate.Compacted})
			p.OnResponse(now, log, Response{Sent: now, HighWatermark: 1, Records: pair[1]})
			if got, detail := p.Reason(); got != want {
				t.Errorf("with the timestamp %d, the reason is %q: %s", timestampMs, got, detail)
			}
		}
	}
}

// FuzzAnswer checks that whatever a source sends after the anchor, the log gets only valid batches that continue it.
func FuzzAnswer(f *testing.F) {
	f.Add(int64(2), []byte(newBatch(1)))
	f.Add(int64(9), []byte(slices.Concat(newBatch(3), newBatch(8))))
	f.Add(int64(9), []byte(slices.Concat(newBatch(1), newBatch(1))))
	f.Fuzz(func(t *testing.T, highWatermark int64, records []byte) {
		now, p, log := time.Unix(1, 0), New(false), Log{End: 1, HighWatermark: 1, Last: newBatch(0)}
		p.Connect(true, 0)
		p.SetHistory(now, log, mirrorstate.History{Cleanup: mirrorstate.Compacted, DeleteRetention: time.Hour, GapsBelow: maxOffset})
		rest := p.OnResponse(now, log, Response{Sent: now, HighWatermark: highWatermark, Records: slices.Concat(newBatch(0), records)}).Append
		for next := log.End; len(rest) > 0; {
			b, after, err := parseBatch(rest)
			if err != nil || b.BaseOffset() != next || b.ProducerID() >= 0 && !batch.IsMirroredProducer(b.ProducerID()) {
				t.Fatalf("at offset %d the log gets %x: %v", next, rest, err)
			}
			rest, next = after, b.NextOffset()
		}
	})
}

func TestWhichReasonAConflictReports(t *testing.T) {
	now, log := time.Unix(1, 0), Log{End: 1, HighWatermark: 1}
	diverge := func(p *Partition) { p.OnOutOfRange(log, now, 0, 0, 0, nil) }
	outage := func(p *Partition) { p.Interrupt(mirrorstate.Unreachable, "") }
	deleted := func(p *Partition) { p.Interrupt(mirrorstate.Deleted, "") }
	madeAgain := func(p *Partition) { p.Interrupt(mirrorstate.Diverged, "") }
	atGap := func(p *Partition) { p.waitForHistory() }
	firstCopy := func(p *Partition) {
		p.OnResponse(now, Log{}, Response{Sent: now, HighWatermark: 1, Records: newBatch(0)})
	}
	for name, c := range map[string]struct {
		steps []func(*Partition)
		want  mirrorstate.Reason
	}{
		"an outage hides no divergence":    {[]func(*Partition){diverge, outage}, mirrorstate.Diverged},
		"nor one at a gap":                 {[]func(*Partition){atGap, diverge, outage}, mirrorstate.Diverged},
		"nor a topic that was made again":  {[]func(*Partition){madeAgain, outage}, mirrorstate.Diverged},
		"the rounds pass a deleted topic":  {[]func(*Partition){diverge, func(p *Partition) { p.Connect(true, 0) }, deleted}, mirrorstate.Deleted},
		"a broker has not known the topic": {[]func(*Partition){deleted, firstCopy}, ""},
	} {
		p := New(false)
		for _, step := range c.steps {
			step(p)
		}
		var report mirrorstate.Partition
		if p.Describe(now, log, &report); report.Reason != c.want {
			t.Errorf("%s: the reason is %q", name, report.Reason)
		}
	}
}

func TestHangingTransactionHoldsTheStartOnlyForAWhile(t *testing.T) {
	now, p, log := time.Unix(1, 0), New(false), Log{End: 2, HighWatermark: 2}
	p.OnResponse(now, Log{}, Response{Sent: now, LogStart: -1, HighWatermark: 2, Records: slices.Concat(newBatch(0), newBatch(1))})
	for i, want := range []int64{1, 1, 2} {
		if got := p.LimitStart(now.Add(time.Duration(i)*maxStartHold), log, 1, 2); got != want {
			t.Errorf("after %d hours the start may rise to %d, want %d", i, got, want)
		}
	}
}

// Each answer comes only after a history has expired, because other partitions fill the link.
func TestHistoryIsRenewedWhileAPartitionWaitsForItsTurn(t *testing.T) {
	for name, log := range map[string]Log{"a gap in the first copy": {}, "the anchor is compacted": {End: 1, HighWatermark: 1, Last: newBatch(0)}} {
		now, p := time.Unix(1, 0), New(false)
		history := mirrorstate.History{Cleanup: mirrorstate.Compacted, DeleteRetention: time.Hour}
		answer := func() Effects {
			return p.OnResponse(now, log, Response{Sent: now, HighWatermark: 3, Records: newBatch(2)})
		}
		p.Connect(true, 0)
		answer()
		for range 30 {
			var report mirrorstate.Partition
			now = now.Add(5 * time.Second)
			if p.Describe(now, log, &report); report.NeedsHistory {
				history.GapsBelow = max(history.GapsBelow, report.WantsGapsBelow)
				p.SetHistory(now, log, history)
			}
		}
		if answer().Append == nil {
			t.Errorf("%s: it drops the second answer, too: %v", name, p.stop)
		}
	}
}

func TestLateFirstCopyOutlivesALeaderOfTheSource(t *testing.T) {
	now, p, log := time.Unix(1, 0), New(false), Log{End: 1, HighWatermark: 1, Last: newBatch(0)}
	p.Connect(true, 0)
	p.OnResponse(now, Log{}, Response{Sent: now, HighWatermark: 3, Records: newBatch(0)})
	p.Connect(true, 1)
	p.SetHistory(now, log, mirrorstate.History{SyncedAgo: 2 * time.Hour, DeleteRetention: time.Hour, GapsBelow: 3})
	if p.OnResponse(now, log, Response{Sent: now, HighWatermark: 3, Records: slices.Concat(newBatch(0), newBatch(2))}); p.end != 3 {
		t.Errorf("it stops: %v", p.stop)
	}
}

func TestEmptyLogKeepsItsHistory(t *testing.T) {
	for name, c := range map[string]struct {
		history mirrorstate.History
		want    mirrorstate.Reason
	}{
		"it was stale":                {mirrorstate.History{Stop: mirrorstate.Stale}, mirrorstate.Stale},
		"it had records long ago":     {mirrorstate.History{ReachedAgo: time.Hour, ReachedEnd: 2}, mirrorstate.Stale},
		"it had records in time":      {mirrorstate.History{ReachedAgo: time.Hour - 1, ReachedEnd: 2}, ""},
		"the source has deleted them": {mirrorstate.History{ReachedAgo: time.Hour, ReachedEnd: 1}, ""},
	} {
		for _, end := range []int64{1, 2} { // The gap is in the first answer, or in the second.
			now, p, log := time.Unix(1, 0), New(false), Log{Start: 1, End: 1, HighWatermark: 1}
			c.history.SyncedAgo, c.history.DeleteRetention, c.history.GapsBelow = mirrorstate.Unknown, time.Hour, 4
			if p.SetHistory(now, log, c.history); end > log.End {
				p.OnResponse(now, log, Response{Sent: now, LogStart: 1, HighWatermark: 4, Records: newBatch(1)})
				log.End = end
			}
			if p.OnResponse(now, log, Response{Sent: now, LogStart: 1, HighWatermark: 4, Records: newBatch(3)}); p.stop.reason != c.want {
				t.Errorf("%s: the reason at offset %d is %q", name, end, p.stop.reason)
			}
		}
	}
}
