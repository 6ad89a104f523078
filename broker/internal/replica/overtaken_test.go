package replica

import (
	"testing"
	"time"

	"github.com/moldau-broker/moldau/protocol/metadata"
)

// fetchBehindGap gives an empty follower the offset 1, from a leader that has removed the offset 0.
func fetchBehindGap(t *testing.T, c *cluster, follower *testBroker, leaderHW int64) {
	t.Helper()
	c.commitMetadata(&metadata.PartitionChangeRecord{TopicID: id1, Leader: metadata.LeaderAsBefore, ISR: []int32{1}})
	copied := batchOf("both")
	copied.SetBaseOffset(1)
	copied.SetLeaderEpoch(0)
	ask, _, _ := follower.partition().NextFetchRequest(time.Now())
	follower.partition().OnFetchResponse(time.Now(), okFetchResponse(ask, leaderHW), copied)
	if got := storedValues(t, follower.partition()); got != "both" {
		t.Fatalf("the follower has copied %q", got)
	}
}

// The record that has replaced the older value is lost before the follower gets it. So the follower has nothing to cut off.
func TestFirstFetchWithGapsTakesOlderValuesBack(t *testing.T) {
	runWithCompactedTopic(t, func(t *testing.T, c *cluster) {
		a, b := c.homes[0], c.homes[1]
		mustProduce(t, a.partition(), "older")
		mustProduce(t, a.partition(), "both")
		fetchBehindGap(t, c, b, 3)
		if err := b.m.Close(1); err != nil {
			t.Fatal(err)
		}
		b.start()
		c.commitMetadata(&metadata.PartitionChangeRecord{TopicID: id1, Leader: 1, ISR: []int32{1}, LeaderRecoveryState: 1})
		for range 4 {
			copyAndCompare(t, a, b)
		}
		if got := storedValues(t, b.partition()); got != "older both" || b.partition().log.IsOvertaken() {
			t.Errorf("the follower has %q, and is overtaken: %t", got, b.partition().log.IsOvertaken())
		}
	})
}

func TestLogThatFitsOneFetchNeedsNoComparison(t *testing.T) {
	runWithCompactedTopic(t, func(t *testing.T, c *cluster) {
		if fetchBehindGap(t, c, c.homes[1], 2); c.homes[1].partition().log.IsOvertaken() {
			t.Error("the follower is overtaken")
		}
	})
}
