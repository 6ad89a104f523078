package tablestest

import (
	"fmt"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
)

// Compaction removes the offset 1 for the offset 3 before the table reads it. The next leader has only the offset 1.
func TestForkRevivesACompactedRecord(t *testing.T) {
	for isLost, fork := range map[bool]int64{true: 1, false: 5} { // Otherwise only a record from after that read is lost.
		t.Run(fmt.Sprint("the newer value is lost: ", isLost), func(t *testing.T) {
			run(t, 3, "log.cleaner.backoff.ms=1000 log.initial.task.delay.ms=0", func(c *cluster) {
				first, second := c.createUncleanTopic("cleanup.policy=compact segment.ms=1000 min.cleanable.dirty.ratio=0")
				put := func(keys string) {
					for _, key := range []byte(keys) {
						c.must(c.Produce(c.ctx(), "t", []testcluster.Record{{Key: []byte{key}, Value: []byte("v")}}))
						pass(30 * time.Second)
					}
				}
				c.createTopic("other", 1, "") // Its table makes the journal, which needs all nodes.
				c.head("other")
				if put("akb"); isLost {
					c.must(c.Stop(second))
				}
				put("kc")
				c.set("t", "moldau.table=raw")
				if c.wantRows("t", "0:0 0:2 0:3 0:4"); !isLost {
					c.must(c.Stop(second))
				}
				put("d")
				c.handOver(first, second)
				c.must(c.Restart(first))
				put("e")
				c.resumeAt(fork)
				c.wantRows("t", map[bool]string{true: "0:0 0:1 0:2 0:2 0:3 0:3 0:4 0:5", false: "0:0 0:2 0:3 0:4 0:5 0:5"}[isLost])
			})
		})
	}
}
