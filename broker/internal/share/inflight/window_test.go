package inflight

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

var defaultRules = DeliveryPolicy{LockDuration: 30 * time.Second, MaxDeliveries: 5, MaxInFlight: 2000, AllowRenewal: true}

func equalSizeBatches(count, records int64) (batches []LogBatch) {
	for i := range count {
		batches = append(batches, LogBatch{OffsetRange: OffsetRange{i * records, (i + 1) * records}})
	}
	return batches
}

// formatDeliveries formats each range as firstOffset-lastOffset#deliveryCount.
func formatDeliveries(deliveries []AcquiredRange) string {
	var parts []string
	for _, d := range deliveries {
		parts = append(parts, fmt.Sprintf("%d-%d#%d", d.First, d.End-1, d.Count))
	}
	return strings.Join(parts, " ")
}

func TestAcquire(t *testing.T) {
	for name, c := range map[string]struct {
		start   int64
		stored  []StateBatch
		batches []LogBatch
		demand  AcquireRequest
		want    string
	}{
		"the last batch is completed":      {0, nil, equalSizeBatches(3, 10), AcquireRequest{MaxRecords: 11, ChunkRecords: 500}, "0-19#1"},
		"the limit is at a batch boundary": {0, nil, equalSizeBatches(3, 10), AcquireRequest{MaxRecords: 10, ChunkRecords: 500}, "0-9#1"},
		"an exact limit splits a batch":    {0, nil, equalSizeBatches(3, 10), AcquireRequest{MaxRecords: 11, Exact: true}, "0-10#1"},
		"chunks end at batch boundaries":   {0, nil, equalSizeBatches(3, 10), AcquireRequest{MaxRecords: 30, ChunkRecords: 11}, "0-19#1 20-29#1"},
		"the start lies within a batch":    {4, nil, equalSizeBatches(2, 10), AcquireRequest{MaxRecords: 7}, "4-9#1 10-19#1"},
		"the window limits the records":    {0, nil, equalSizeBatches(3, 1000), AcquireRequest{MaxRecords: 3000, Exact: true}, "0-1999#1"},
		"an aborted batch is left out": {
			0, nil, []LogBatch{{OffsetRange{0, 2}, false}, {OffsetRange{2, 4}, true}, {OffsetRange{4, 5}, false}}, AcquireRequest{MaxRecords: 9, ChunkRecords: 9}, "0-1#1 4-4#1",
		},
		"holes in the stored state are delivered": {
			0, []StateBatch{{OffsetRange{2, 4}, Acknowledged, 1}, {OffsetRange{5, 7}, Available, 2}}, equalSizeBatches(1, 10), AcquireRequest{MaxRecords: 99}, "0-1#1 4-4#1 5-6#3 7-9#1",
		},
		"the fourth attempt delivers half of a chunk": {0, []StateBatch{{OffsetRange{0, 8}, Available, 3}}, equalSizeBatches(1, 10), AcquireRequest{MaxRecords: 99}, "0-3#4"},
		"the last attempt delivers one record":        {0, []StateBatch{{OffsetRange{0, 8}, Available, 4}}, equalSizeBatches(1, 10), AcquireRequest{MaxRecords: 99}, "0-0#5"},
		"a suspect chunk does not join other records": {0, []StateBatch{{OffsetRange{2, 8}, Available, 3}}, equalSizeBatches(1, 10), AcquireRequest{MaxRecords: 99}, "0-1#1"},
	} {
		t.Run(name, func(t *testing.T) {
			w, err := RestoreWindow(c.start, c.stored, defaultRules)
			if err != nil {
				t.Fatal(err)
			}
			if got := formatDeliveries(w.Acquire(0, defaultRules, c.demand, c.batches)); got != c.want {
				t.Errorf("acquired %s, want %s", got, c.want)
			}
		})
	}
}

func TestInvalidAcknowledgementChangesNothing(t *testing.T) {
	for name, c := range map[string]struct {
		second Acknowledgement
		want   error
	}{
		"another member has the record":  {Acknowledgement{9, 10, []int8{Accept}}, ErrRecordState},
		"an offset appears twice":        {Acknowledgement{1, 2, []int8{Accept}}, ErrRecordState},
		"the offset was not delivered":   {Acknowledgement{20, 20, []int8{Accept}}, ErrInvalidAcknowledgement},
		"the last offset is the largest": {Acknowledgement{2, math.MaxInt64, []int8{Accept}}, ErrInvalidAcknowledgement},
		"the offsets descend":            {Acknowledgement{0, 0, []int8{Accept}}, ErrInvalidAcknowledgement},
		"a type is missing":              {Acknowledgement{2, 4, []int8{Accept, Accept}}, ErrInvalidAcknowledgement},
		"there is no type":               {Acknowledgement{2, 2, nil}, ErrInvalidAcknowledgement},
		"a renewal is not announced":     {Acknowledgement{2, 2, []int8{Renew}}, ErrInvalidAcknowledgement},
	} {
		t.Run(name, func(t *testing.T) {
			var w Window
			w.Acquire(0, defaultRules, AcquireRequest{Member: "a", MaxRecords: 1}, equalSizeBatches(2, 10))
			w.Acquire(0, defaultRules, AcquireRequest{Member: "b", MaxRecords: 1}, equalSizeBatches(2, 10))
			acks := []Acknowledgement{{0, 1, []int8{Accept}}, c.second}
			err := ValidateAcknowledgements(acks, false)
			if err == nil {
				_, err = w.Acknowledge(0, defaultRules, "a", acks)
			}
			if !errors.Is(err, c.want) {
				t.Errorf("got %v, want %v", err, c.want)
			}
			if diff := cmp.Diff(StateUpdate{}, w.BeginStateWrite()); diff != "" {
				t.Error(diff)
			}
		})
	}
}

// TestDeletedRecordsDoNotFailAnAcknowledgement checks that a member can acknowledge records that were
// deleted from the log after it acquired them. In the test, an unfinished state write for earlier
// records keeps the start offset below the deleted records.
func TestDeletedRecordsDoNotFailAnAcknowledgement(t *testing.T) {
	for name, c := range map[string]struct {
		ack     Acknowledgement
		want    []StateBatch
		wantErr error
	}{
		"some records are deleted":   {Acknowledgement{10, 19, []int8{Accept}}, []StateBatch{{OffsetRange{15, 20}, Acknowledged, 1}}, nil},
		"all records are deleted":    {Acknowledgement{10, 14, []int8{Release}}, nil, nil},
		"a type for each offset":     {Acknowledgement{14, 15, []int8{Release, Accept}}, []StateBatch{{OffsetRange{15, 16}, Acknowledged, 1}}, nil},
		"another member has records": {Acknowledgement{10, 20, []int8{Accept}}, nil, ErrRecordState},
	} {
		t.Run(name, func(t *testing.T) {
			var w Window
			for _, member := range []string{"a", "b", "c"} {
				w.Acquire(0, defaultRules, AcquireRequest{Member: member, MaxRecords: 1}, equalSizeBatches(3, 10))
			}
			if _, err := w.Acknowledge(0, defaultRules, "a", []Acknowledgement{{0, 9, []int8{Accept}}}); err != nil {
				t.Fatal(err)
			}
			w.BeginStateWrite()
			w.ArchiveDeletedOffsets(15)
			if _, err := w.Acknowledge(0, defaultRules, "b", []Acknowledgement{c.ack}); !errors.Is(err, c.wantErr) {
				t.Errorf("got %v, want %v", err, c.wantErr)
			}
			w.FinishStateWrite(true)
			if diff := cmp.Diff(c.want, w.BeginStateWrite().Ranges); diff != "" {
				t.Error(diff)
			}
		})
	}
}

func TestRestoreRejectsOverlappingRanges(t *testing.T) {
	if _, err := RestoreWindow(0, []StateBatch{{OffsetRange: OffsetRange{0, 2}}, {OffsetRange: OffsetRange{1, 3}}}, defaultRules); err == nil {
		t.Error("the ranges were accepted")
	}
}

func TestRecordsAcknowledgedOneByOneNeedNoMemory(t *testing.T) {
	var w Window
	w.Acquire(0, defaultRules, AcquireRequest{MaxRecords: 2000}, equalSizeBatches(1, 2000))
	for offset := int64(1); offset < 2000; offset++ {
		if _, err := w.Acknowledge(0, defaultRules, "", []Acknowledgement{{offset, offset, []int8{Accept}}}); err != nil {
			t.Fatal(err)
		}
		w.BeginStateWrite()
		w.FinishStateWrite(true)
	}
	if finished := w.BeginStateWrite().Finished; len(w.entries) != 2 || finished != 1999 {
		t.Errorf("the window has %d entries and %d finished records, want 2 and 1999", len(w.entries), finished)
	}
}
