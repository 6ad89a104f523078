package suite_test

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/compat"
	"github.com/moldau-broker/moldau/compat/scenario"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

// TestReplication checks that all replication scenarios pass on a cluster of three nodes. It runs
// them twice: once with a clean shutdown of node 1, and once with a crash of that node.
func TestReplication(t *testing.T) {
	slow.Test(t)
	for name, end := range map[string]func(*brokertest.Cluster, ...int){"stop": (*brokertest.Cluster).Stop, "kill": (*brokertest.Cluster).Kill} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mb := brokertest.Start(t, brokertest.Nodes(3), brokertest.Config("offsets.topic.num.partitions=2", "transaction.state.log.num.partitions=2"))
				passed, all := runScenarios(t, compat.Runner{
					Bootstrap: mb.Addrs()[0], Dial: mb.Dial,
					Stop:    func(context.Context) error { end(mb, 1); return nil },
					Restart: func(context.Context) error { mb.Restart(1); return nil },
				}, func(s scenario.Scenario) bool { return s.FeatureArea() == "replication" })
				if passed != all {
					t.Errorf("%d of %d scenarios passed", passed, all)
				}
			})
		})
	}
}
