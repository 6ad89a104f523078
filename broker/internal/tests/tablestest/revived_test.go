package tablestest

import (
	"fmt"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

const quickCleaner = "log.cleaner.backoff.ms=1000 log.initial.task.delay.ms=0"

func (c *cluster) createCompactedTopic() (leader, follower int) {
	leader, follower = c.createUncleanTopic("cleanup.policy=compact,delete segment.ms=1000 min.cleanable.dirty.ratio=0")
	c.createTopic("other", 1, "") // Its table makes the journal, which needs all nodes.
	c.head("other")
	return leader, follower
}

// put writes a record to t for each letter, and lets the cleaner run after each.
func (c *cluster) put(keys string) {
	for _, key := range []byte(keys) {
		c.must(c.Produce(c.ctx(), "t", []testcluster.Record{{Key: []byte{key}, Value: []byte("v")}}))
		pass(30 * time.Second)
	}
}

// Compaction removes the offset 1 for the offset 3 before the table reads it. The next leader has only the offset 1.
func TestForkRevivesACompactedRecord(t *testing.T) {
	slow.Test(t)
	for isLost, fork := range map[bool]int64{true: 1, false: 5} { // Otherwise only a record from after that read is lost.
		t.Run(fmt.Sprint("the newer value is lost: ", isLost), func(t *testing.T) {
			run(t, 3, quickCleaner, func(c *cluster) {
				first, second := c.createCompactedTopic()
				if c.put("akb"); isLost {
					c.must(c.Stop(second))
				}
				c.put("kc")
				c.set("t", "moldau.table=raw")
				if c.wantRows("t", "0:0 0:2 0:3 0:4"); !isLost {
					c.must(c.Stop(second))
				}
				c.put("d")
				c.handOver(first, second)
				c.must(c.Restart(first))
				c.put("e")
				c.resumeAt(fork)
				c.wantRows("t", map[bool]string{true: "0:0 0:1 0:2 0:2 0:3 0:3 0:4 0:5", false: "0:0 0:2 0:3 0:4 0:5 0:5"}[isLost])
			})
		})
	}
}

// The table passes the removed offset 1, and later a gap. The next leader has neither compacted nor deleted.
func TestGapDoesNotHideARevivedRecord(t *testing.T) {
	slow.Test(t)
	run(t, 3, quickCleaner, func(c *cluster) {
		first, second := c.createCompactedTopic()
		c.put("akb")
		c.must(c.Stop(second))
		c.put("kc")
		c.set("t", "moldau.table=raw")
		c.wantRows("t", "0:0 0:2 0:3 0:4")
		c.set("t", "moldau.table=off")
		pass(time.Minute)
		c.put("de")
		c.deleteRecords("t", 0, 6)
		c.set("t", "moldau.table=raw")
		c.wantRows("t", "0:0 0:2 0:3 0:4 0:6")
		c.handOver(first, second)
		c.must(c.Restart(first))
		c.resumeAt(1)
	})
}

// Compaction removes all that the second leader has written at the table's offsets. Then a new replica copies the log.
func TestCompactionAndAMoveHideNoFork(t *testing.T) {
	slow.Test(t)
	run(t, 3, quickCleaner, func(c *cluster) {
		first, second := c.createCompactedTopic()
		third := 6 - first - second
		c.put("akb")
		c.must(c.Stop(second))
		c.put("kc")
		c.set("t", "moldau.table=raw")
		c.wantRows("t", "0:0 0:2 0:3 0:4")
		c.set("t", "moldau.table=off")
		pass(time.Minute)
		c.handOver(first, second)
		c.must(c.Restart(first))
		c.put("xxxyz")
		_, err := c.admin.Reassign(c.ctx(), map[client.TopicPartition][]int32{{Topic: "t"}: {int32(third)}}, true)
		c.must(err)
		c.awaitLeader("t", third)
		c.resumeAt(1)
	})
}
