package replica_test

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/scrub"
	"github.com/moldau-broker/moldau/logstore/compact"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// leadWithGap makes b the leader in epoch 2. It has copied a log whose epoch 1 has no batch below the offset first.
func leadWithGap(t *testing.T, c *cluster, b *testBroker, first int64, unclean bool) {
	t.Helper()
	c.commitMetadata(&metadata.PartitionChangeRecord{TopicID: id1, Leader: metadata.NoLeader})
	copied := batchOf("copied")
	copied.SetBaseOffset(first)
	copied.SetLeaderEpoch(1)
	if err := errors.Join(b.partition().Log().AppendAsFollower(time.Now(), copied), b.m.Close(1)); err != nil {
		t.Fatal(err)
	}
	b.start()
	change := metadata.PartitionChangeRecord{TopicID: id1, Leader: 2, ISR: []int32{2}}
	if unclean {
		change.LeaderRecoveryState = 1
	}
	c.commitMetadata(&change)
}

// The follower's own cleaner has never run. It has copied the log from a leader that had removed the older value.
func TestOverruledCopyTakesOlderValuesBack(t *testing.T) {
	runWithCompactedTopic(t, func(t *testing.T, c *cluster) {
		a, b := c.homes[0], c.homes[1]
		mustProduce(t, a.partition(), "older")
		mustProduce(t, a.partition(), "both")
		if err := b.partition().Log().InheritHorizon(compact.Horizon{Values: 3}); err != nil {
			t.Fatal(err)
		}
		for i, v := range []string{"both", "newer"} {
			copied := batchOf(v)
			copied.SetBaseOffset(int64(i + 1))
			copied.SetLeaderEpoch(0)
			if err := b.partition().Log().AppendAsFollower(time.Now(), copied); err != nil {
				t.Fatal(err)
			}
		}
		if err := b.m.Close(1); err != nil {
			t.Fatal(err)
		}
		b.start()
		c.commitMetadata(&metadata.PartitionChangeRecord{TopicID: id1, Leader: 1, ISR: []int32{1}, LeaderRecoveryState: 1})
		for range 4 {
			replicateOrRebuild(t, a, b)
		}
		if got := storedValues(t, b.partition()); got != "older both" {
			t.Errorf("the follower has %q", got)
		}
	})
}

func storedValues(t *testing.T, p *replica.Partition) string {
	t.Helper()
	var values []string
	for stored, err := range p.Log().Batches(0, p.Log().EndOffset()) {
		if err != nil {
			t.Fatal(err)
		}
		values = append(values, joinRecordValues(t, stored))
	}
	return strings.Join(values, " ")
}

func TestGapHidesNoDivergence(t *testing.T) {
	for name, tc := range map[string]struct {
		committed, unclean bool  // What became of the offsets 1 to 3, which only the follower has.
		first              int64 // Of the leader's epoch 1.
		want               string
		wantStray          bool
	}{
		"the follower ends in the gap":           {false, false, 6, "both copied", false},
		"the follower ends with the gap":         {false, false, 4, "both copied", false},
		"the follower ends after the gap":        {false, false, 3, "both copied", false},
		"committed records are compacted":        {true, false, 6, "both x y z copied", false},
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
				for range 4 {
					replicateOrRebuild(t, b, a)
				}
				if got := storedValues(t, a.partition()); got != tc.want {
					t.Errorf("the follower has %q, want %q", got, tc.want)
				}
				if tails := a.store.Quarantine().Tails(); (len(tails) > 0) != tc.wantStray {
					t.Errorf("the follower keeps %+v aside", tails)
				}
			})
		})
	}
}

func TestOverruledLogIsTruncatedBeforeItIsRepaired(t *testing.T) {
	runWithCompactedTopic(t, func(t *testing.T, c *cluster) {
		a, b := c.homes[0], c.homes[1]
		mustProduce(t, a.partition(), "both")
		replicateOnce(t, a, b)
		mustProduce(t, a.partition(), "the only copy")
		position := a.partition().Log().Size()
		mustProduce(t, a.partition(), "damaged")
		mustProduce(t, a.partition(), "last")
		f, err := a.mem.OpenFile("/data/t-0/00000000000000000000.log", os.O_RDWR, 0)
		if err == nil {
			_, err = f.WriteAt([]byte("?"), position+70)
			err = errors.Join(err, f.Close())
		}
		leadWithGap(t, c, b, 6, true)
		if _, scrubErr := scrub.Segment(a.partition(), 0, nil); err != nil || scrubErr != nil || !a.partition().NeedsRepair() {
			t.Fatal("no hole is found", err, scrubErr)
		}
		repairOnce(t, a)
		if a.partition().NeedsRebuild() {
			t.Error("a rebuild would drop the records that only this replica has")
		}
		replicateOnce(t, b, a)
		if tails := a.store.Quarantine().Tails(); len(tails) != 1 || tails[0].From != 1 {
			t.Errorf("the follower keeps %+v aside", tails)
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
		if _, err := b.partition().DeleteRecords(ctx, 2); b.partition().Log().StartOffset() != 2 {
			t.Fatal(err)
		}
		for range 4 {
			replicateOnce(t, b, a)
		}
		if got := a.partition(); got.Log().StartOffset() != 2 || got.Log().EndOffset() != 3 {
			t.Errorf("the follower holds [%d, %d): %s", got.Log().StartOffset(), got.Log().EndOffset(), &a.log)
		}
	})
}
