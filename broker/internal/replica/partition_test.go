package replica_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/reads"
	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

func TestProduceToASingleReplica(t *testing.T) {
	h := newSingleBroker(t)
	h.c.createTopic()
	p := h.partition()
	a, err := p.Produce(time.Now(), batchOf("a", "b"), replica.ProduceOptions{Acks: replica.AcksAll})
	if diff := cmp.Diff(replica.AppendResult{Base: 0, Last: 1, AppendTimeMs: -1}, a); err != nil || diff != "" {
		t.Fatal(err, diff)
	}
	// The batch is committed at once, because there is no other replica.
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	if err := p.WaitUntilCommitted(ctx, a); err != nil {
		t.Error(err)
	}
	if err := p.WaitUntilCommitted(ctx, replica.AppendResult{Last: a.Last + 1}); !errors.Is(err, context.Canceled) {
		t.Error("committed beyond the end:", err)
	}
}

func TestProduceDuplicate(t *testing.T) {
	h := newSingleBroker(t)
	h.c.createTopic()
	p := h.partition()
	meta := batch.DefaultHeaderFields(0, -1)
	meta.ProducerID, meta.ProducerEpoch, meta.BaseSequence = 7, 0, 0
	send := func() batch.Batch {
		b := batch.NewBuilder(meta)
		b.Append(time.Now().UnixMilli(), nil, []byte("once"))
		return b.Build()
	}
	first := send()
	again := append(batch.Batch(nil), first...)
	mustProduce(t, p, "before")
	if _, err := p.Produce(time.Now(), first, replica.ProduceOptions{}); err != nil {
		t.Fatal(err)
	}
	a, err := p.Produce(time.Now(), again, replica.ProduceOptions{})
	if err != nil || !a.Duplicate || a.Base != 1 || a.AppendTimeMs != first.MaxTimestamp() {
		t.Errorf("%+v, %v", a, err)
	}
	if got := readValues(t, p, 0, replica.Uncommitted); got != "before once" {
		t.Errorf("log holds %q", got)
	}
	if entries := p.Log().ProducerStates(); len(entries) != 1 || entries[0].ProducerID != 7 {
		t.Errorf("producers %+v", entries)
	}
}

func TestProduceIsAdmitted(t *testing.T) {
	h := newSingleBroker(t)
	cfg := defaultTopicConfig()
	cfg.Rules.LogAppendTime = true
	h.cfg["t"] = cfg
	h.c.createTopic()
	p := h.partition()
	now := time.UnixMilli(1_700_000_000_123)
	a, err := p.Produce(now, batchAtTime(now.Add(-time.Hour), "a"), replica.ProduceOptions{})
	if err != nil || a.AppendTimeMs != now.UnixMilli() {
		t.Errorf("%+v, %v", a, err)
	}
	bad := batchOf("x")
	bad[len(bad)-1] ^= 1
	var corrupt *batch.CorruptError
	if _, err := p.Produce(now, bad, replica.ProduceOptions{}); !errors.As(err, &corrupt) {
		t.Error("damaged batch:", err)
	}
}

// TestNotLeaderComesBeforeABadBatch checks that Produce tests the leadership before it validates the
// batch.
func TestNotLeaderComesBeforeABadBatch(t *testing.T) {
	c := newCluster(t, 2)
	c.createTopic()
	p := c.homes[1].partition()
	var lost *replica.NotLeaderError
	if _, err := p.Produce(time.Now(), []byte("rubbish"), replica.ProduceOptions{}); !errors.As(err, &lost) || lost.Leader != 1 {
		t.Error(err)
	}
}

// runWithTwoBrokers runs f in a synctest bubble, with a partition that is replicated on two brokers. The
// first broker is the leader.
func runWithTwoBrokers(t *testing.T, f func(t *testing.T, c *cluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2)
		c.createTopic()
		f(t, c)
	})
}

func TestWaitCommitted(t *testing.T) {
	runWithTwoBrokers(t, func(t *testing.T, c *cluster) {
		p := c.homes[0].partition()
		a := mustProduce(t, p, "a")
		errs := make(chan error, 3)
		go func() { errs <- p.WaitUntilCommitted(t.Context(), a) }()
		go func() {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			errs <- p.WaitUntilCommitted(ctx, a)
		}()
		synctest.Sleep(1001 * time.Millisecond)
		if err := <-errs; !errors.Is(err, context.DeadlineExceeded) {
			t.Fatal("nobody has it yet:", err)
		}
		replicateOnce(t, c.homes[0], c.homes[1]) // The follower gets the record.
		synctest.Wait()
		if len(errs) != 0 {
			t.Fatal("answered before the follower has it:", <-errs)
		}
		replicateOnce(t, c.homes[0], c.homes[1]) // The next fetch confirms it to the leader.
		if err := <-errs; err != nil {
			t.Error(err)
		}
		if n := p.Waiters(); n != 0 {
			t.Errorf("%d waits left", n)
		}
	})
}

func TestWaitersHearOfLostLeadership(t *testing.T) {
	runWithTwoBrokers(t, func(t *testing.T, c *cluster) {
		p := c.homes[0].partition()
		a := mustProduce(t, p, "a")
		errs := make(chan error, 1)
		go func() { errs <- p.WaitUntilCommitted(t.Context(), a) }()
		synctest.Wait()
		c.commitMetadata(&metadata.PartitionChangeRecord{TopicID: id1, Leader: 2})
		var lost *replica.NotLeaderError
		if err := <-errs; !errors.As(err, &lost) || lost.Leader != 2 || lost.Epoch != 1 {
			t.Error(err)
		}
		if want := []string{"t-0 epoch 0 leads true", "t-0 epoch 0 leads false"}; !cmp.Equal(want, c.homes[0].led) {
			t.Errorf("leadership %q", c.homes[0].led)
		}
	})
}

// TestReplacedBatchIsNotAcknowledged checks that WaitUntilCommitted fails for a batch that another
// leader has replaced, even if the broker is the leader again. Such a late wait is possible, because
// a Produce request waits for its partitions one after the other.
func TestReplacedBatchIsNotAcknowledged(t *testing.T) {
	runWithTwoBrokers(t, func(t *testing.T, c *cluster) {
		p := c.homes[0].partition()
		a := mustProduce(t, p, "cut off")
		c.commitMetadata(&metadata.PartitionChangeRecord{TopicID: id1, Leader: 2})
		mustProduce(t, c.homes[1].partition(), "replacement")
		for range 4 {
			replicateOnce(t, c.homes[1], c.homes[0])
		}
		c.commitMetadata(&metadata.PartitionChangeRecord{TopicID: id1, Leader: 1})
		if p.Log().HighWatermark() <= a.Last {
			t.Fatal("the replacement is not committed")
		}
		var lost *replica.NotLeaderError
		if err := p.WaitUntilCommitted(t.Context(), a); !errors.As(err, &lost) {
			t.Errorf("got %v, want a NotLeaderError", err)
		}
	})
}

// TestManyWaiters checks that each of many concurrent calls of WaitUntilCommitted ends, either with
// the commit or with its timeout.
func TestManyWaiters(t *testing.T) {
	runWithTwoBrokers(t, func(t *testing.T, c *cluster) {
		p := c.homes[0].partition()
		var ok, late atomic.Int32
		var all sync.WaitGroup
		for i := range 50 {
			all.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), time.Duration(1+i%7)*time.Second)
				defer cancel()
				time.Sleep(time.Duration(i) * 10 * time.Millisecond)
				a, err := p.Produce(time.Now(), batchOf(fmt.Sprint(i)), replica.ProduceOptions{Acks: replica.AcksAll})
				if err != nil {
					t.Error(err)
				}
				switch err := p.WaitUntilCommitted(ctx, a); {
				case err == nil:
					ok.Add(1)
				case errors.Is(err, context.DeadlineExceeded):
					late.Add(1)
				default:
					t.Error(err)
				}
			})
		}
		time.Sleep(3500 * time.Millisecond)
		replicateOnce(t, c.homes[0], c.homes[1])
		replicateOnce(t, c.homes[0], c.homes[1])
		all.Wait()
		if ok.Load() == 0 || late.Load() == 0 || ok.Load()+late.Load() != 50 {
			t.Errorf("%d committed, %d late", ok.Load(), late.Load())
		}
	})
}

func TestFollowerSeesOnlyWhatIsCommitted(t *testing.T) {
	runWithTwoBrokers(t, func(t *testing.T, c *cluster) {
		l, f := c.homes[0], c.homes[1]
		mustProduce(t, l.partition(), "a")
		replicateOnce(t, l, f)
		if got := readValues(t, f.partition(), 0, replica.Uncommitted); got != "" {
			t.Errorf("follower shows %q", got)
		}
		if got := readValues(t, f.partition(), 0, replica.LogEnd); got != "a" {
			t.Errorf("follower holds %q", got)
		}
		replicateOnce(t, l, f)
		mustProduce(t, l.partition(), "b")
		replicateOnce(t, l, f)
		if got := readValues(t, f.partition(), 0, replica.Uncommitted); got != "a" {
			t.Errorf("follower shows %q", got)
		}
		var lost *replica.NotLeaderError
		_, err := reads.Fetch(f.partition(), time.Now(), reads.Request{CurrentEpoch: -1, LastFetchedEpoch: -1})
		if !errors.As(err, &lost) {
			t.Error("an old consumer is served by a follower:", err)
		}
	})
}

// TestOldLeaderTruncatesWhatNobodyElseHas checks log truncation (KIP-101) on real logs. After an election,
// the old leader must drop the records that it had not replicated.
func TestOldLeaderTruncatesWhatNobodyElseHas(t *testing.T) {
	runWithTwoBrokers(t, func(t *testing.T, c *cluster) {
		a, b := c.homes[0], c.homes[1]
		mustProduce(t, a.partition(), "both")
		replicateOnce(t, a, b)
		replicateOnce(t, a, b)
		mustProduce(t, a.partition(), "lost1", "lost2")
		c.commitMetadata(&metadata.PartitionChangeRecord{TopicID: id1, Leader: 2})
		mustProduce(t, b.partition(), "new")
		for range 3 {
			replicateOnce(t, b, a)
		}
		for _, h := range c.homes {
			if got := readValues(t, h.partition(), 0, replica.LogEnd); got != "both new" {
				t.Errorf("broker %d holds %q", h.node, got)
			}
		}
		if got := readValues(t, b.partition(), 0, replica.Uncommitted); got != "both new" {
			t.Errorf("committed: %q", got)
		}
	})
}

func TestFollowerBeginsAtTheLeadersStart(t *testing.T) {
	runWithTwoBrokers(t, func(t *testing.T, c *cluster) {
		a, b := c.homes[0], c.homes[1]
		c.commitMetadata(&metadata.PartitionChangeRecord{TopicID: id1, Leader: metadata.LeaderAsBefore, ISR: []int32{1}})
		mustProduce(t, a.partition(), "gone")
		mustProduce(t, a.partition(), "in the middle", "kept")
		if _, err := a.partition().DeleteRecords(canceledContext(t), 2); !errors.Is(err, context.Canceled) {
			t.Fatal(err)
		}
		for range 4 {
			replicateOnce(t, a, b)
			time.Sleep(2 * time.Second)
		}
		if got := b.partition(); got.Log().StartOffset() != 2 || got.Log().EndOffset() != 3 {
			t.Errorf("follower holds [%d, %d)", got.Log().StartOffset(), got.Log().EndOffset())
		}
	})
}

func canceledContext(t *testing.T) context.Context {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	return ctx
}

func TestISRIsProposed(t *testing.T) {
	runWithTwoBrokers(t, func(t *testing.T, c *cluster) {
		a, b := c.homes[0], c.homes[1]
		p := a.partition()
		mustProduce(t, p, "x")
		time.Sleep(31 * time.Second)
		a.m.ShrinkISRsIfLagging(time.Now())
		want := []state.ISRProposal{{ID: 1, PartitionEpoch: 0, ISR: []state.ISRMember{{ID: 1, BrokerEpoch: 10}}}}
		if diff := cmp.Diff(want, a.asked); diff != "" {
			t.Fatal(diff)
		}
		p.OnAlterPartitionResponse(time.Now(), state.AlterPartitionResponseReceived{Proposal: 1, PartitionEpoch: 1, ISR: []int32{1}})
		if got := p.Log().HighWatermark(); got != 1 {
			t.Error("high watermark after the shrinking:", got)
		}
		replicateOnce(t, a, b)
		replicateOnce(t, a, b)
		if len(a.asked) != 2 || len(a.asked[1].ISR) != 2 {
			t.Errorf("the follower is back: %+v", a.asked)
		}
		if got := p.FollowerProgress(); len(got) != 1 || got[0].End != 1 {
			t.Errorf("followers %+v", got)
		}
	})
}

func TestReadErrors(t *testing.T) {
	c := newCluster(t, 2)
	c.commitMetadata(topicRecords("t", id1, []int32{1, 2}, []int32{1})...)
	c.commitMetadata(&metadata.PartitionChangeRecord{TopicID: id1, Leader: 2, ISR: []int32{2}})
	c.commitMetadata(&metadata.PartitionChangeRecord{TopicID: id1, Leader: 1, ISR: []int32{1}})
	p := c.homes[0].partition() // The leader epoch is now 2.
	mustProduce(t, p, "a", "b")
	if _, err := p.DeleteRecords(canceledContext(t), 1); err == nil {
		t.Fatal("the other broker has deleted nothing")
	}
	for name, tc := range map[string]struct {
		q    reads.Request
		want string
	}{
		"older epoch":        {reads.Request{Offset: 1, CurrentEpoch: 1, LastFetchedEpoch: -1}, "*state.LeaderEpochMismatchError"},
		"newer epoch":        {reads.Request{Offset: 1, CurrentEpoch: 3, LastFetchedEpoch: -1}, "*state.LeaderEpochMismatchError"},
		"below the start":    {reads.Request{Offset: 0, CurrentEpoch: -1, LastFetchedEpoch: -1}, "*logstore.OffsetOutOfRangeError"},
		"above the end":      {reads.Request{Offset: 3, CurrentEpoch: -1, LastFetchedEpoch: -1}, "*logstore.OffsetOutOfRangeError"},
		"epoch never heard":  {reads.Request{Offset: 1, CurrentEpoch: 2, LastFetchedEpoch: 9}, "*logstore.OffsetOutOfRangeError"},
		"a stranger":         {reads.Request{Offset: 1, CurrentEpoch: 2, LastFetchedEpoch: -1, Follower: &reads.Follower{ID: 5}}, "*state.UnknownReplicaError"},
		"an old incarnation": {reads.Request{Offset: 1, CurrentEpoch: 2, LastFetchedEpoch: -1, Isolation: replica.LogEnd, Follower: &reads.Follower{ID: 2, BrokerEpoch: 3}}, "*state.StaleBrokerEpochError"},
		"good":               {reads.Request{Offset: 1, CurrentEpoch: 2, LastFetchedEpoch: -1}, "<nil>"},
		"at the end":         {reads.Request{Offset: 2, CurrentEpoch: 2, LastFetchedEpoch: 2}, "<nil>"},
	} {
		t.Run(name, func(t *testing.T) {
			r, err := reads.Fetch(p, time.Now(), tc.q)
			if got := fmt.Sprintf("%T", err); got != tc.want {
				t.Errorf("%s: %v", got, err)
			}
			r.Span.Release()
		})
	}
}

func TestReadTellsOfDivergence(t *testing.T) {
	h := newSingleBroker(t)
	h.c.createTopic()
	p := h.partition()
	mustProduce(t, p, "a", "b")
	h.c.commitMetadata(&metadata.PartitionChangeRecord{TopicID: id1, Leader: 1}) // Begins leader epoch 1.
	mustProduce(t, p, "c")
	r, err := reads.Fetch(p, time.Now(), reads.Request{Offset: 3, CurrentEpoch: 1, LastFetchedEpoch: 0, MaxBytes: 100})
	if err != nil || r.Diverging == nil || *r.Diverging != (state.EpochEndOffset{Epoch: 0, End: 2}) || r.Span.Len() != 0 {
		t.Errorf("%+v, %v", r, err)
	}
	if got, err := reads.EndOffsetForEpoch(p, -1, 0, false); err != nil || got != (state.EpochEndOffset{Epoch: 0, End: 2}) {
		t.Error(got, err)
	}
	if got, err := reads.EndOffsetForEpoch(p, -1, 5, false); err != nil || got != (state.EpochEndOffset{Epoch: -1, End: -1}) {
		t.Error(got, err)
	}
	if _, err := reads.EndOffsetForEpoch(p, 0, 0, false); err == nil {
		t.Error("asked in an old epoch")
	}
}

// TestReadLimits checks that a read returns only whole batches within its size limit.
// HasReadableRecords must tell an empty result at the log end from an empty result due to the limit.
func TestReadLimits(t *testing.T) {
	h := newSingleBroker(t)
	h.c.createTopic()
	p := h.partition()
	mustProduce(t, p, strings.Repeat("x", 1000))
	mustProduce(t, p, "y")
	for name, tc := range map[string]struct {
		offset int64
		max    int
		minOne bool
		want   string
		more   bool
	}{
		"nothing":             {0, 0, false, "", true},
		"one whole batch":     {0, 1, true, strings.Repeat("x", 1000), true},
		"none, cut":           {0, 1000, false, "", true},
		"all there is, twice": {0, 1 << 20, false, strings.Repeat("x", 1000) + " y", true},
		"the last record":     {1, 1 << 20, false, "y", true},
		"at the log end":      {2, 1 << 20, true, "", false},
	} {
		t.Run(name, func(t *testing.T) {
			r, err := reads.Fetch(p, time.Now(), reads.Request{Offset: tc.offset, CurrentEpoch: -1, LastFetchedEpoch: -1, MaxBytes: tc.max, MinOne: tc.minOne})
			if err != nil || r.HasReadableRecords != tc.more || r.HighWatermark != 2 || r.End != 2 {
				t.Fatalf("%+v, %v", r, err)
			}
			if got := joinRecordValues(t, takeRecordBytes(t, r)); got != tc.want || (got == "") != (r.Span.Len() == 0) {
				t.Errorf("read %q, %d bytes", got, r.Span.Len())
			}
		})
	}
}

func TestTransactions(t *testing.T) {
	h := newSingleBroker(t)
	h.c.createTopic()
	p := h.partition()
	mustProduce(t, p, "plain")
	if _, err := p.Produce(time.Now(), txnBatch(5, 0, "undone"), replica.ProduceOptions{Guard: producer.Trusted}); err != nil {
		t.Fatal(err)
	}
	mustProduce(t, p, "after")
	if got := readValues(t, p, 0, replica.Committed); got != "plain" {
		t.Errorf("with an open transaction: %q", got)
	}
	if reads.LastStableOffset(p) != 1 || p.Log().HighWatermark() != 3 {
		t.Errorf("stable %d, high watermark %d", reads.LastStableOffset(p), p.Log().HighWatermark())
	}
	endTxn(t, p, 5, false)
	r, err := reads.Fetch(p, time.Now(), reads.Request{CurrentEpoch: -1, LastFetchedEpoch: -1, MaxBytes: 1 << 20, Isolation: replica.Committed})
	if err != nil || len(r.Aborted) != 1 || r.Aborted[0].ProducerID != 5 || r.Aborted[0].First != 1 {
		t.Errorf("aborted %+v, %v", r.Aborted, err)
	}
	if got := joinRecordValues(t, takeRecordBytes(t, r)); got != "plain undone after" {
		t.Errorf("read %q", got)
	}
	r, err = reads.Fetch(p, time.Now(), reads.Request{Offset: 4, CurrentEpoch: -1, LastFetchedEpoch: -1, Isolation: replica.Committed})
	if err != nil || r.Aborted == nil || len(r.Aborted) != 0 {
		t.Errorf("at the end: aborted %#v, %v", r.Aborted, err)
	}
}

// A leader of another history cuts a batch. The first leader then returns, and sends that batch again.
func TestFollowerCopiesABatchThatATruncationHasSplit(t *testing.T) {
	runWithTwoBrokers(t, func(t *testing.T, c *cluster) {
		leader, follower := c.homes[0], c.homes[1]
		mustProduce(t, leader.partition(), "a")
		mustProduce(t, leader.partition(), "b", "c")
		replicateOnce(t, leader, follower)
		p := follower.partition()
		ask, _, _ := p.NextFetchRequest(time.Now())
		p.OnFetchResponse(time.Now(), state.FetchResponseReceived{Request: ask, Diverging: &state.EpochEndOffset{End: 2}}, nil)
		if ask.Offset != 3 || p.Log().EndOffset() == 3 {
			t.Fatalf("the log has ended at %d, and ends at %d", ask.Offset, p.Log().EndOffset())
		}
		replicateOnce(t, leader, follower)
		if got, want := storedValues(t, p), storedValues(t, leader.partition()); got != want {
			t.Errorf("the follower has %q, and the leader %q", got, want)
		}
	})
}

// A cut at the offset itself would leave a gap in the place of the batch's first record.
func TestReadErrorDoesNotSplitABatch(t *testing.T) {
	runWithTwoBrokers(t, func(t *testing.T, c *cluster) {
		leader, follower := c.homes[0], c.homes[1]
		mustProduce(t, leader.partition(), "a")
		mustProduce(t, leader.partition(), "b", "c")
		replicateOnce(t, leader, follower)
		p := follower.partition()
		ask, _, _ := p.NextFetchRequest(time.Now())
		follower.fault.AddRule(vfs.FaultRule{Op: vfs.OpRead, Path: "*.log", Err: syscall.ENOMEM, Times: 1})
		p.OnFetchResponse(time.Now(), state.FetchResponseReceived{Request: ask, Diverging: &state.EpochEndOffset{End: 2}}, nil)
		if p.Log().EndOffset() != 3 {
			t.Errorf("the log ends at %d", p.Log().EndOffset())
		}
	})
}
