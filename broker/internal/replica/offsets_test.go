package replica_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/reads"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

func TestListOffset(t *testing.T) {
	c := newCluster(t, 2)
	c.createTopic()
	p := c.homes[0].partition()
	at := func(ms int64) time.Time { return time.UnixMilli(1_700_000_000_000 + ms) }
	for _, b := range []batch.Batch{batchAtTime(at(10), "a"), batchAtTime(at(30), "b"), batchAtTime(at(20), "c")} {
		if _, err := p.Append(at(30), b, replica.AppendOptions{Origin: producer.Client}); err != nil {
			t.Fatal(err)
		}
	}
	replicateOnce(t, c.homes[0], c.homes[1])
	replicateOnce(t, c.homes[0], c.homes[1])
	if _, err := p.Append(at(40), batchAtTime(at(40), "not committed"), replica.AppendOptions{Origin: producer.Client}); err != nil {
		t.Fatal(err)
	}
	client := reads.ListOffsetOptions{CurrentEpoch: -1, Client: true}
	for name, tc := range map[string]struct {
		ts   int64
		o    reads.ListOffsetOptions
		want reads.ListOffsetResult
	}{
		"latest":                    {reads.Latest, client, reads.ListOffsetResult{Offset: 3, TimestampMs: -1, Epoch: 0}},
		"latest of a replica":       {reads.Latest, reads.ListOffsetOptions{CurrentEpoch: -1}, reads.ListOffsetResult{Offset: 4, TimestampMs: -1, Epoch: 0}},
		"earliest":                  {reads.Earliest, client, reads.ListOffsetResult{Offset: 0, TimestampMs: -1, Epoch: 0}},
		"earliest local":            {reads.EarliestLocal, client, reads.ListOffsetResult{Offset: 0, TimestampMs: -1, Epoch: 0}},
		"tiered":                    {reads.LatestTiered, client, notFound},
		"pending":                   {reads.EarliestPending, client, notFound},
		"newest, not committed":     {reads.MaxTimestamp, client, notFound},
		"newest of a replica":       {reads.MaxTimestamp, reads.ListOffsetOptions{CurrentEpoch: -1}, reads.ListOffsetResult{Offset: 3, TimestampMs: at(40).UnixMilli(), Epoch: 0}},
		"first at a time":           {at(10).UnixMilli(), client, reads.ListOffsetResult{Offset: 0, TimestampMs: at(10).UnixMilli(), Epoch: 0}},
		"first after a time":        {at(11).UnixMilli(), client, reads.ListOffsetResult{Offset: 1, TimestampMs: at(30).UnixMilli(), Epoch: 0}},
		"only beyond the watermark": {at(31).UnixMilli(), client, notFound},
		"none":                      {at(41).UnixMilli(), client, notFound},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := reads.ListOffset(p, tc.ts, tc.o)
			if err != nil || got != tc.want {
				t.Errorf("%+v, %v", got, err)
			}
		})
	}
}

// TestListOffsetAfterAnElection checks that a new leader returns OffsetNotAvailableError to clients
// until its high watermark reaches the start of its leader epoch.
func TestListOffsetAfterAnElection(t *testing.T) {
	c := newCluster(t, 2)
	c.createTopic()
	a, b := c.homes[0], c.homes[1]
	mustProduce(t, a.partition(), "x")
	replicateOnce(t, a, b) // b gets the record, but does not learn that it is committed.
	c.commitMetadata(&metadata.PartitionChangeRecord{TopicID: id1, Leader: 2})
	p := b.partition()
	client := reads.ListOffsetOptions{CurrentEpoch: -1, Client: true}
	var not *replica.OffsetNotAvailableError
	for _, ts := range []int64{reads.Latest, reads.MaxTimestamp, 0, time.Now().Add(time.Hour).UnixMilli()} {
		if _, err := reads.ListOffset(p, ts, client); !errors.As(err, &not) || not.EpochStart != 1 {
			t.Error(ts, err)
		}
	}
	if got, err := reads.ListOffset(p, reads.Earliest, client); err != nil || got.Offset != 0 {
		t.Error("earliest:", got, err)
	}
	if got, err := reads.ListOffset(p, reads.Latest, reads.ListOffsetOptions{CurrentEpoch: -1}); err != nil || got.Offset != 1 {
		t.Error("latest of a replica:", got, err)
	}
	// The consumer may know from the old leader that this offset is committed, so the read must not
	// fail.
	if _, err := reads.Fetch(p, time.Now(), reads.Request{Offset: 1, CurrentEpoch: -1, LastFetchedEpoch: -1}); err != nil {
		t.Error("read above the watermark:", err)
	}
	replicateOnce(t, b, a)
	replicateOnce(t, b, a)
	if got, err := reads.ListOffset(p, reads.Latest, client); err != nil || got.Offset != 1 {
		t.Error("when the watermark has come:", got, err)
	}
}

func TestDeleteRecords(t *testing.T) {
	runWithTwoBrokers(t, func(t *testing.T, c *cluster) {
		a, b := c.homes[0], c.homes[1]
		p := a.partition()
		mustProduce(t, p, "a", "b", "c")
		replicateOnce(t, a, b)
		replicateOnce(t, a, b)
		mustProduce(t, p, "not committed")
		var out *replica.OffsetError
		for _, offset := range []int64{4, -2} {
			if _, err := p.DeleteRecords(t.Context(), offset); !errors.As(err, &out) {
				t.Error(offset, err)
			}
		}
		low := make(chan int64, 1)
		go func() {
			n, err := p.DeleteRecords(t.Context(), -1)
			if err != nil {
				t.Error(err)
			}
			low <- n
		}()
		synctest.Wait()
		if p.Log().StartOffset() != 3 || len(low) != 0 {
			t.Fatalf("log start %d, answered %d", p.Log().StartOffset(), len(low))
		}
		replicateOnce(t, a, b)
		replicateOnce(t, a, b)
		if got := <-low; got != 3 || b.partition().Log().StartOffset() != 3 {
			t.Errorf("low watermark %d, follower's start %d", got, b.partition().Log().StartOffset())
		}
		var lost *replica.NotLeaderError
		if _, err := b.partition().DeleteRecords(t.Context(), 0); !errors.As(err, &lost) {
			t.Error(err)
		}
		compacted := defaultTopicConfig()
		compacted.Log.Compact, compacted.Log.Delete = true, false
		p.SetConfig(time.Now(), &compacted)
		var policy *replica.PolicyViolationError
		if _, err := p.DeleteRecords(t.Context(), 0); !errors.As(err, &policy) {
			t.Error(err)
		}
	})
}

func TestAcknowledgedDeleteRecordsSurvivesAPowerCut(t *testing.T) {
	h := newSingleBroker(t)
	h.c.createTopic()
	mustProduce(t, h.partition(), "a", "b", "c")
	if err := h.partition().Log().Flush(); err != nil {
		t.Fatal(err)
	}
	if _, err := h.partition().DeleteRecords(t.Context(), 2); err != nil {
		t.Fatal(err)
	}
	h.mem = h.mem.SimulateCrash(nil, vfs.CrashLoseAll)
	_ = h.m.CloseUncleanly()
	h.fault = vfs.NewFaultFS(h.mem)
	if h.start(); h.partition().Log().StartOffset() != 2 {
		t.Errorf("the log starts at %d", h.partition().Log().StartOffset())
	}
}

var notFound = reads.ListOffsetResult{Offset: -1, TimestampMs: -1, Epoch: -1}
