package replica_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/reads"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// TestRecordsOfALaterEpochAreTruncated checks that a follower drops fetched batches whose leader epoch
// is later than the epoch of its fetch request.
func TestRecordsOfALaterEpochAreTruncated(t *testing.T) {
	a, b := batchOf("a"), batchOf("b")
	a.SetLeaderEpoch(3)
	b.SetLeaderEpoch(4)
	both := slices.Concat([]byte(a), []byte(b))
	for name, tc := range map[string]struct {
		in    []byte
		epoch int32
		want  int
	}{
		"all of it":          {both, 4, len(both)},
		"the first":          {both, 3, len(a)},
		"none":               {both, 2, 0},
		"a batch in part":    {both[:len(a)+10], 3, len(a) + 10},
		"nothing to cut off": {nil, 1, 0},
	} {
		t.Run(name, func(t *testing.T) {
			if got := len(replica.DropBatchesAfterEpoch(tc.in, tc.epoch)); got != tc.want {
				t.Errorf("%d bytes, want %d", got, tc.want)
			}
		})
	}
}

// TestFetchReadAgainDoesNotCount checks that the follower's last fetch time does not change when a
// delayed fetch reads the partition again.
func TestFetchReadAgainDoesNotCount(t *testing.T) {
	runWithTwoBrokers(t, func(t *testing.T, c *cluster) {
		p := c.homes[0].partition()
		read := func(again bool) time.Time {
			_, err := reads.Fetch(p, time.Now(), reads.Request{
				CurrentEpoch: -1, LastFetchedEpoch: -1, Isolation: replica.LogEnd,
				Follower: &reads.Follower{ID: 2, BrokerEpoch: 11, Again: again},
			})
			if err != nil {
				t.Fatal(err)
			}
			return p.FollowerProgress()[0].LastFetch
		}
		first := read(false)
		time.Sleep(time.Second)
		if again := read(true); !again.Equal(first) {
			t.Errorf("counted at %v, and at %v", first, again)
		}
	})
}

// TestMarkedThenWoken checks that new records wake a fetch waiter, even if an earlier change has
// already marked the partition as changed without waking the waiter.
func TestMarkedThenWoken(t *testing.T) {
	h := newSingleBroker(t)
	h.c.createTopic()
	p := h.partition()
	mustProduce(t, p, "a")
	w := replica.NewFetchWaiter()
	p.Watch(w, replica.Uncommitted, "u")
	if _, err := p.DeleteRecords(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	select {
	case <-w.WakeupChan():
		t.Fatal("woken by a log start")
	default:
	}
	mustProduce(t, p, "b")
	if woken, tags := drainWaiter(w); !woken || len(tags) != 1 {
		t.Errorf("woken %v, changed %v", woken, tags)
	}
}

// TestAnswerBeforeContext checks that DeleteRecords returns a result that is already available, even
// if the caller's context is canceled.
func TestAnswerBeforeContext(t *testing.T) {
	h := newSingleBroker(t)
	h.c.createTopic()
	p := h.partition()
	for i := range int64(50) {
		mustProduce(t, p, "a")
		if low, err := p.DeleteRecords(canceledContext(t), i+1); err != nil || low != i+1 {
			t.Fatal(low, err)
		}
	}
}

// TestMissedImage checks that the broker creates and deletes the right partitions if it skips some
// metadata images.
func TestMissedImage(t *testing.T) {
	h := newSingleBroker(t)
	h.c.createTopic()
	h.c.commitMetadataTo(nil, topicRecords("u", id2, []int32{1}, []int32{1})...)
	_ = h.buildImage() // Build an image that the replica manager never applies.
	h.c.commitMetadataTo(nil, &metadata.RemoveTopicRecord{TopicID: id1})
	_ = h.buildImage()
	h.c.commitMetadata(&metadata.FeatureLevelRecord{Name: "share.version", FeatureLevel: 1})
	if _, err := h.m.Partition("u", 0); err != nil {
		t.Error(err)
	}
	if _, err := h.m.Partition("t", 0); err == nil {
		t.Error("a deleted topic is still here")
	}
}

// TestAfterTheEnd checks that a deleted partition ignores events that arrive late, such as a fetch
// response or a config change.
func TestAfterTheEnd(t *testing.T) {
	runWithTwoBrokers(t, func(t *testing.T, c *cluster) {
		f := c.homes[1].partition()
		ask, _, ok := f.NextFetchRequest(time.Now())
		if !ok {
			t.Fatal("nothing to fetch")
		}
		c.commitMetadata(&metadata.RemoveTopicRecord{TopicID: id1})
		if _, _, ok := f.NextFetchRequest(time.Now()); ok {
			t.Error("fetches on")
		}
		before := f.LeaderAndISR()
		cfg := defaultTopicConfig()
		f.SetConfig(time.Now(), &cfg)
		f.HandleBackgroundLogChanges(time.Now())
		if f.OnFetchResponse(time.Now(), okFetchResponse(ask, 0), batchOf("x")) || f.Log().EndOffset() != 0 {
			t.Error("takes records")
		}
		if f.LeaderAndISR() != before {
			t.Error("its state was stepped")
		}
	})
}

// TestCorruptResponse checks that a follower does not append a corrupt batch, and fetches it again
// after a backoff.
func TestCorruptResponse(t *testing.T) {
	runWithTwoBrokers(t, func(t *testing.T, c *cluster) {
		a, b := c.homes[0], c.homes[1]
		mustProduce(t, a.partition(), "x")
		f := b.partition()
		ask, _, _ := f.NextFetchRequest(time.Now())
		bad := batchOf("x")
		bad.SetLeaderEpoch(0)
		bad[len(bad)-1] ^= 1
		f.OnFetchResponse(time.Now(), okFetchResponse(ask, 1), bad)
		if _, _, ok := f.NextFetchRequest(time.Now()); ok || f.Log().EndOffset() != 0 {
			t.Errorf("fetches at once, log ends at %d", f.Log().EndOffset())
		}
		if !strings.Contains(b.log.String(), "could not be appended") {
			t.Errorf("log: %s", b.log.String())
		}
		time.Sleep(time.Second)
		replicateOnce(t, a, b)
		if f.Log().EndOffset() != 1 || f.Err() != nil {
			t.Errorf("log ends at %d, %v", f.Log().EndOffset(), f.Err())
		}
	})
}

func TestRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2)
		c.createTopic()
		h := c.homes[0]
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() { h.m.Run(ctx); close(done) }()
		mustProduce(t, h.partition(), "x")
		h.fault.AddRule(vfs.FaultRule{Op: vfs.OpRename, Err: errors.New("read-only"), Times: 30})
		time.Sleep(50 * time.Second)
		cancel()
		<-done
		if len(h.asked) == 0 {
			t.Error("the follower lags, and stays in sync")
		}
		if n := strings.Count(h.log.String(), "maintenance of the data directory failed"); n != 1 {
			t.Errorf("said %d times that maintenance fails:\n%s", n, h.log.String())
		}
		if !strings.Contains(h.log.String(), "works again") {
			t.Error("nobody says that it works again")
		}
	})
}

// TestCorruptID checks that logstore.IsCorruptedTopicID distinguishes a corrupt topic id from the id of
// another topic.
func TestCorruptID(t *testing.T) {
	want := kafkaid.ID{1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16}
	flipped, other := want, kafkaid.ID{15: 1}
	flipped[7] ^= 0x3f
	for name, tc := range map[string]struct {
		id   kafkaid.ID
		want bool
	}{"none": {kafkaid.ID{}, true}, "one character": {flipped, true}, "another topic": {other, false}, "the same": {want, false}} {
		if got := logstore.IsCorruptedTopicID(tc.id, want); got != tc.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}
