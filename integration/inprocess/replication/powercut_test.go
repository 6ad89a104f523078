package replication

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/broker/brokertest"
)

// onOneAndThreeNodes runs a test with both transaction protocols, on one node and on three.
func onOneAndThreeNodes(t *testing.T, test func(c cluster, protocol []kgo.Opt), opts ...brokertest.Option) {
	t.Helper()
	for name, protocol := range protocols {
		for _, nodes := range []int{1, 3} {
			t.Run(fmt.Sprintf("%s on %d", name, nodes), func(t *testing.T) {
				runOnCluster(t, nodes, func(c cluster) { test(c, protocol) }, append([]brokertest.Option{fewShards}, opts...)...)
			})
		}
	}
}

// After a power cut of all nodes, one producer starts again and the other never returns.
func TestOpenTransactionsAreAbortedAfterAPowerCut(t *testing.T) {
	onOneAndThreeNodes(t, func(c cluster, protocol []kgo.Opt) {
		returns, gone := c.newTransactor("returns", protocol...), c.newTransactor("gone", protocol...)
		returns.commit("first")
		returns.begin("uncommitted")
		gone.begin("abandoned")
		returns.Close()
		gone.Close()
		before := c.endOffset(txnTopic)
		c.cutPower()
		if after := c.endOffset(txnTopic); after != before {
			c.Errorf("the coordinators had %d records, and have %d", before, after)
		}
		c.newTransactor("returns", protocol...).commit("new")
		c.write("later")
		wait(2 * txnTimeout)
		c.wantCommitted("first", "new", "later")
	}, plainTopic)
}

func TestTransactionGoesOnAfterAPowerCut(t *testing.T) {
	onOneAndThreeNodes(t, func(c cluster, protocol []kgo.Opt) {
		c.commitOffset("readers", 0)
		p := c.newTransactor("writer", append([]kgo.Opt{kgo.TransactionTimeout(10 * txnTimeout)}, protocol...)...)
		p.begin("tea")
		p.addOffset("writer", "readers", 1)
		c.cutPower()
		p.end(kgo.TryCommit)
		c.cutPower()
		c.wantCommitted("tea")
		if got := c.stableOffset("readers"); got != 1 {
			c.Errorf("the group is at %d", got)
		}
	}, plainTopic)
}

func TestGroupsSurviveAPowerCut(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint(nodes), func(t *testing.T) {
			runOnCluster(t, nodes, func(c cluster) {
				c.write("tea")
				c.commitOffset("readers", 1)
				c.shareFromStart("workers")
				c.wantShared("workers", "tea")
				c.cutPower()
				c.write("milk")
				if got := c.stableOffset("readers"); got != 1 {
					c.Errorf("the group is at %d", got)
				}
				c.wantShared("workers", "milk")
			}, fewShards, plainTopic)
		})
	}
}
