package nodetest

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// After an abort, librdkafka can give the sequence numbers of an aborted batch to new records. A leader that was replaced
// before the abort finds these numbers in its log, and must not acknowledge the new records as a duplicate.
func TestReplacedLeaderAcknowledgesNoReusedSequence(t *testing.T) {
	for leader := 1; leader <= 3; leader++ { // One of them is also the active controller.
		t.Run(fmt.Sprint("node ", leader), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { reuseSequenceAtReplacedLeader(t, leader) })
		})
	}
}

func reuseSequenceAtReplacedLeader(t *testing.T, leader int) {
	c, err := testcluster.Start(testcluster.Config{Nodes: 3, MemoryNetwork: true, ReportDefect: t.Errorf, Settings: smallInternalTopics})
	mustSucceed(t, err)
	defer func() { mustSucceed(t, c.Close()) }()
	_, err = c.CreateTopic(t.Context(), broker.Topic{Name: "orders", Partitions: 3})
	mustSucceed(t, err)
	partition := int32(-1)
	for p := range int32(3) {
		id, err := c.WaitForLeader(t.Context(), time.Minute, "orders", p)
		mustSucceed(t, err)
		if id == leader {
			partition = p
		}
	}
	cl, err := kgo.NewClient(kgo.SeedBrokers(c.Addrs()...), kgo.Dialer(c.Dial), kgo.MaxVersions(kversion.V3_7_0()),
		kgo.TransactionalID("txn"), kgo.TransactionTimeout(5*time.Minute), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	mustSucceed(t, err)
	defer cl.Close()
	mustSucceed(t, cl.BeginTransaction())
	mustSucceed(t, cl.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Partition: partition, Value: []byte("first")}).FirstErr())
	id, epoch, err := cl.ProducerID(t.Context())
	mustSucceed(t, err)
	sendFirstSequence := func(value string) error {
		b := batch.NewBuilder(batch.HeaderFields{LeaderEpoch: -1, ProducerID: id, ProducerEpoch: epoch, Transactional: true})
		b.Append(time.Now().UnixMilli(), nil, []byte(value))
		resp, err := cl.Broker(leader).Request(t.Context(), &kmsg.ProduceRequest{TransactionID: new("txn"), Topics: []kmsg.ProduceRequestTopic{
			{Topic: "orders", Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: partition, Records: b.Build()}}},
		}})
		mustSucceed(t, err)
		return kerr.ErrorForCode(resp.(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode)
	}
	mustSucceed(t, sendFirstSequence("first")) // An ordinary retry.

	mustSucceed(t, c.PartitionNetwork(leader))
	time.Sleep(20 * time.Second) // Another node leads now, and could take an abort.
	if err := sendFirstSequence("second"); !kerr.IsRetriable(err) {
		t.Errorf("the replaced leader answers %v, want a retriable error", err)
	}
	c.HealNetwork()
}
