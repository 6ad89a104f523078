package nodetest

import (
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/protocol/config"
)

// expectSetting compares a setting in the response to DescribeConfigs.
func expectSetting(t *testing.T, described kadm.ResourceConfigs, name, want string) {
	t.Helper()
	i := slices.IndexFunc(described[0].Configs, func(c kadm.Config) bool { return c.Key == name })
	if got := described[0].Configs[i].MaybeValue(); got != want {
		t.Errorf("%s has %s=%s, want %s", described[0].Name, name, got, want)
	}
}

// The topics are created while only the first nodes run.
func TestDefaultsHoldWhileBrokersStart(t *testing.T) {
	const both = "broker,controller"
	for name, tc := range map[string]struct {
		first, later map[int]string
		at           int
	}{
		"a broker starts later": {map[int]string{1: both, 2: both, 3: "controller"}, map[int]string{4: "broker"}, 1},
		"dedicated controllers": {map[int]string{1: "controller", 2: "controller", 3: "controller", 4: "broker"}, map[int]string{5: "broker", 6: "broker"}, 4},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newTestCluster(t)
				n.cluster = givenClusterID
				n.extra = map[string]string{"offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1"}
				for id, roles := range tc.first {
					n.launch(id, roles)
				}
				n.awaitReady(tc.at)
				admin := n.admin(tc.at)
				n.createTopic(tc.at, "orders", -1, -1)
				n.createTopic(tc.at, "single", 1, 1)
				mustSucceed(t, admin.FindGroupCoordinators(t.Context(), "g").Error())
				mustSucceed(t, admin.FindTxnCoordinators(t.Context(), "t").Error())
				mustSucceed(t, n.client(tc.at).ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr())
				for id, roles := range tc.later {
					n.launch(id, roles)
					n.awaitReady(id)
				}
				time.Sleep(10 * time.Second)
				topics, err := admin.ListTopicsWithInternal(t.Context())
				mustSucceed(t, err)
				for topic, want := range map[string]int{"orders": 3, offsetsTopic: 3, transactionsTopic: 3, "single": 1} {
					if p := topics[topic].Partitions[0]; len(p.Replicas) != want || len(p.ISR) != want {
						t.Errorf("%s: %+v", topic, p)
					}
					described, err := admin.DescribeTopicConfigs(t.Context(), topic)
					mustSucceed(t, err)
					expectSetting(t, described, config.MinInsyncReplicas, "2")
				}
				described, err := admin.DescribeBrokerConfigs(t.Context(), int32(tc.at))
				mustSucceed(t, err)
				expectSetting(t, described, "default.replication.factor", strconv.Itoa(config.SafeReplicas))
				mustSucceed(t, n.client(tc.at).ProduceSync(t.Context(), &kgo.Record{Topic: "single"}).FirstErr())
			})
		})
	}
}
