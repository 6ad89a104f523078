package nodetest

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker"
)

// expectTopicLayout checks the number of partitions and the replication factor of a topic. Its first Metadata
// request may auto-create the topic.
func (n *testCluster) expectTopicLayout(at int, topic string, partitions, replicas int) {
	n.t.Helper()
	req := kmsg.NewPtrMetadataRequest()
	req.Topics, req.AllowAutoTopicCreation = []kmsg.MetadataRequestTopic{{Topic: &topic}}, true
	seed := n.client(at).SeedBrokers()[0]
	_, err := req.RequestWith(n.t.Context(), seed)
	mustSucceed(n.t, err)
	resp, err := req.RequestWith(n.t.Context(), seed)
	mustSucceed(n.t, err)
	if got := resp.Topics[0].Partitions; len(got) != partitions || len(got[0].Replicas) != replicas {
		n.t.Errorf("%s has %+v, want %d partitions with %d replicas", topic, got, partitions, replicas)
	}
}

// TestAutoCreateUsesSettingsOfBroker checks that an auto-created topic gets the defaults of the
// broker. Users set these defaults on brokers, and the controllers may not have them.
func TestAutoCreateUsesSettingsOfBroker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t)
		n.launchThreeNodes("controller")
		n.extra["num.partitions"], n.extra["default.replication.factor"] = "4", "2"
		n.launch(7, "broker")
		n.launch(8, "broker")
		n.awaitReady(7, 8)
		n.expectTopicLayout(7, "orders", 4, 2)
	})
}

// TestAutoCreateUsesSettingsOfInternalTopics checks that an auto-created internal topic gets its own
// partition count and replication factor, not the defaults for topics. With the default settings,
// retention would delete the records of the coordinators.
func TestAutoCreateUsesSettingsOfInternalTopics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t)
		n.extra["controller.quorum.voters"] = "1@node-1:9093,2@node-2:9093"
		for _, prefix := range []string{"offsets.topic", "transaction.state.log", "share.coordinator.state.topic"} {
			n.extra[prefix+".num.partitions"], n.extra[prefix+".replication.factor"] = "5", "2"
		}
		n.launch(1, "broker,controller")
		n.launch(2, "broker,controller")
		n.awaitReady(1, 2)
		for _, topic := range []string{offsetsTopic, transactionsTopic, shareStateTopic} {
			n.expectTopicLayout(1, topic, 5, 2)
		}
	})
}

func TestFirstTopicsWaitForBrokers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t)
		n.topics = []broker.Topic{{Name: "orders", Partitions: 2, Replicas: 3}, {Name: "impossible", Replicas: 4}, {Name: "last", Replicas: 2}}
		n.launch(1, "broker,controller")
		n.topics = nil
		n.launch(2, "broker,controller")
		time.Sleep(10 * time.Second)
		n.launch(3, "broker,controller")
		n.awaitReady(1, 2, 3)
		n.expectTopicLayout(1, "orders", 2, 3)
		n.expectTopicLayout(1, "last", 1, 2)
	})
}

// TestInternalTopicWaitsForConfiguredReplicas checks that __consumer_offsets is not created until
// there are enough brokers for offsets.topic.replication.factor. This setting is the only sign for a
// single controller that more brokers will join.
func TestInternalTopicWaitsForConfiguredReplicas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t)
		n.extra = map[string]string{
			"controller.quorum.voters": "1@node-1:9093", "offsets.topic.replication.factor": "2", "offsets.topic.num.partitions": "1",
		}
		n.launch(1, "broker,controller")
		n.awaitReady(1)
		if n.admin(1).FindGroupCoordinators(t.Context(), "early").Ok() {
			t.Error("one broker has made a coordinator")
		}
		n.launch(2, "broker")
		n.awaitReady(2)
		mustSucceed(t, n.admin(1).FindGroupCoordinators(t.Context(), "late").Error())
		time.Sleep(time.Second)
		n.expectTopicLayout(1, offsetsTopic, 1, 2)
	})
}
