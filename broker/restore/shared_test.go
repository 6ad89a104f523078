package restore_test

import (
	"io"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
	"github.com/moldau-broker/moldau/broker/restore"
	"github.com/moldau-broker/moldau/internal/objectstore"
)

// createTopicLedByThirdNode creates the tiered topic t.
func createTopicLedByThirdNode(c *cluster) {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = []kmsg.CreateTopicsRequestTopic{{
		Topic: "t", NumPartitions: -1, ReplicationFactor: -1, ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{3, 1, 2}}},
		Configs: []kmsg.CreateTopicsRequestTopicConfig{{Name: "remote.storage.enable", Value: new("true")}, {Name: "local.retention.ms", Value: new("1000")}},
	}}
	_, err := req.RequestWith(c.t.Context(), c.kafka)
	must(c.t, err)
}

// The new machine lacks the mount, so the same URL leads to an empty directory there.
func TestNewBrokerDoesNotCreateASecondStore(t *testing.T) {
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		c := newCluster(t, store, 3, "log.retention.check.interval.ms=1000", "log.initial.task.delay.ms=0").start()
		waitForRestorePoint()
		c.stopNode(3, nil)
		mountPoint := objectstore.NewMem()
		testcluster.Harness(&c.nodes[2]).Remote = mountPoint
		must(t, c.nodes[2].FS.Remove("/data/.moldau_remote"))
		createTopicLedByThirdNode(c.start())
		tier(c, "k=0", "k=1")
		letPass(2 * time.Minute)
		if keys := mountPoint.Keys(); len(keys) > 0 {
			t.Errorf("the mount point has %q", keys)
		}
		expectText(t, c.log, "already uses a store with the same URL")
		c.expect("t", "0:k=0 1:k=1")
	})
}

func TestBrokerWithAnotherStoreIsFoundOut(t *testing.T) {
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		c := newCluster(t, store, 3, "log.retention.check.interval.ms=1000", "log.initial.task.delay.ms=0", "auto.leader.rebalance.enable=false").start()
		waitForRestorePoint()
		c.stopNode(3, nil)
		testcluster.Harness(&c.nodes[2]).Remote = objectstore.NewMem()
		c.nodes[2].Settings["moldau.remote.url"] = "s3://other"
		createTopicLedByThirdNode(c.start())
		tier(c, "k=0", "k=1")
		letPass(2 * time.Minute)
		if !c.backupState().IsLate() {
			t.Errorf("the backup is %+v", c.backupState())
		}
		expectText(t, c.backupState().Trouble, "broker 3: it does not see")
		expectText(t, c.log, "do not share one store")

		c.stopNode(3, broker.ErrAbort)
		letPass(time.Minute)
		c.expect("t", "0:k=0 1:k=1")

		testcluster.Harness(&c.nodes[2]).Remote = store
		tier(c.start(), "k=2")
		must(t, restore.Verify(t.Context(), store, restore.Choice{}, io.Discard))
		expectCopy(t, store, restore.Choice{}, "0 1 2")
	})
}
