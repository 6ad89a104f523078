package tablestest

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// A leader wins by its longer log, although it has left the ISR before the node that has started last.
func TestKillOfAllNodesAbortsNoTransaction(t *testing.T) {
	run(t, 3, "", func(c *cluster) {
		c.createTopic("t", 1)
		txn := c.begin("x")
		hasty := c.clientOf("", kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite()).Raw
		c.must(hasty.ProduceSync(c.ctx(), &kgo.Record{Topic: "t"}).FirstErr())
		pass(time.Second)
		leader := c.leader("t", 0)
		second, last := leader%3+1, (leader+1)%3+1
		c.must(c.Kill(second, last))
		c.must(hasty.ProduceSync(c.ctx(), &kgo.Record{Topic: "t"}).FirstErr())
		c.must(c.Kill(leader))
		c.must(c.Restart(leader, second))
		c.must(c.Restart(last))
		c.awaitLeader("t", leader)
		pass(2 * time.Second)
		c.must(txn.EndTransaction(c.ctx(), kgo.TryCommit))
		c.awaitRowCount(3)
	})
}
