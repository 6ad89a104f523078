package replica

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica/repair"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

func runWithCompactedTopic(t *testing.T, f func(t *testing.T, c *cluster)) {
	synctest.Test(t, func(t *testing.T) {
		c, compacted := newCluster(t, 2), defaultTopicConfig()
		compacted.Log.Compact = true
		for _, h := range c.homes {
			h.cfg = map[string]TopicConfig{"t": compacted}
		}
		c.createTopic()
		f(t, c)
	})
}

// leadWithGap makes b the leader in epoch 2. It has copied a log whose epoch 1 has no batch below the offset first.
func leadWithGap(t *testing.T, c *cluster, b *testBroker, first int64, unclean bool) {
	t.Helper()
	c.commitMetadata(&metadata.PartitionChangeRecord{TopicID: id1, Leader: metadata.NoLeader})
	copied := batchOf("copied")
	copied.SetBaseOffset(first)
	copied.SetLeaderEpoch(1)
	if err := errors.Join(b.partition().log.AppendAsFollower(time.Now(), copied), b.m.Close(1)); err != nil {
		t.Fatal(err)
	}
	b.start()
	change := metadata.PartitionChangeRecord{TopicID: id1, Leader: 2, ISR: []int32{2}}
	if unclean {
		change.LeaderRecoveryState = 1
	}
	c.commitMetadata(&change)
}

func TestGapHidesNoDivergence(t *testing.T) {
	for name, tc := range map[string]struct {
		committed, unclean bool  // What became of the offsets 1 to 3, which only the follower has.
		first              int64 // Of the leader's epoch 1.
		want               string
		wantAside          bool
	}{
		"the follower ends in the gap":           {false, false, 6, "both copied", false},
		"the follower ends with the gap":         {false, false, 4, "both copied", false},
		"the follower ends after the gap":        {false, false, 3, "both copied", false},
		"committed records stay":                 {true, false, 6, "both x y z copied", false},
		"an unclean election has discarded them": {true, true, 6, "both copied", true},
	} {
		t.Run(name, func(t *testing.T) {
			runWithCompactedTopic(t, func(t *testing.T, c *cluster) {
				a, b := c.homes[0], c.homes[1]
				mustProduce(t, a.partition(), "both")
				replicateOnce(t, a, b)
				if tc.committed {
					c.commitMetadata(&metadata.PartitionChangeRecord{TopicID: id1, Leader: metadata.LeaderAsBefore, ISR: []int32{1}})
				}
				for _, v := range []string{"x", "y", "z"} {
					mustProduce(t, a.partition(), v)
				}
				leadWithGap(t, c, b, tc.first, tc.unclean)
				for range 3 {
					replicateOnce(t, b, a)
				}
				var got []string
				for stored, err := range a.partition().log.Batches(0, a.partition().LogEndOffset()) {
					if err != nil {
						t.Fatal(err)
					}
					got = append(got, joinRecordValues(t, stored))
				}
				if strings.Join(got, " ") != tc.want {
					t.Errorf("the follower has %q, want %q", got, tc.want)
				}
				if tails := a.store.Aside().Tails(); (len(tails) > 0) != tc.wantAside {
					t.Errorf("the follower keeps %+v aside", tails)
				}
			})
		})
	}
}

func TestOverruledLogIsCutBeforeItIsRepaired(t *testing.T) {
	runWithCompactedTopic(t, func(t *testing.T, c *cluster) {
		a, b := c.homes[0], c.homes[1]
		mustProduce(t, a.partition(), "both")
		replicateOnce(t, a, b)
		mustProduce(t, a.partition(), "the only copy")
		position := a.partition().log.Size()
		mustProduce(t, a.partition(), "damaged")
		mustProduce(t, a.partition(), "last")
		f, err := a.mem.OpenFile("/data/t-0/00000000000000000000.log", os.O_RDWR, 0)
		if err == nil {
			_, err = f.WriteAt([]byte("?"), position+70)
			err = errors.Join(err, f.Close())
		}
		leadWithGap(t, c, b, 6, true)
		if _, scrubErr := a.partition().Scrub(0, nil); err != nil || scrubErr != nil || !a.partition().NeedsRepair() {
			t.Fatal("no hole is found", err, scrubErr)
		}
		_, err = a.partition().Repair(t.Context(), func(context.Context, *Partition, repair.Request) repair.Answer {
			t.Error("the repair looks at another history")
			return repair.Answer{}
		})
		replicateOnce(t, b, a)
		if tails := a.store.Aside().Tails(); err != nil || len(tails) != 1 || tails[0].From != 1 {
			t.Errorf("the follower keeps %+v aside, %v", tails, err)
		}
	})
}

func TestFollowerCopiesABatchThatBeginsBelowTheLeadersStart(t *testing.T) {
	runWithTwoBrokers(t, func(t *testing.T, c *cluster) {
		a, b := c.homes[0], c.homes[1]
		for range 4 {
			mustProduce(t, a.partition(), "never committed")
		}
		c.commitMetadata(&metadata.PartitionChangeRecord{TopicID: id1, Leader: 2, ISR: []int32{2}})
		mustProduce(t, b.partition(), "a", "b", "c")
		ctx, cancel := context.WithTimeout(t.Context(), time.Second) // It waits for the follower.
		defer cancel()
		if _, err := b.partition().DeleteRecords(ctx, 2); b.partition().LogStartOffset() != 2 {
			t.Fatal(err)
		}
		for range 4 {
			replicateOnce(t, b, a)
		}
		if got := a.partition(); got.LogStartOffset() != 2 || got.LogEndOffset() != 3 {
			t.Errorf("the follower holds [%d, %d): %s", got.LogStartOffset(), got.LogEndOffset(), &a.log)
		}
	})
}
