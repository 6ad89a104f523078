package controller

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/tagged/logreport"
)

func TestLossesAreBoundedAndGoWithTheirTopic(t *testing.T) {
	c := newCluster(t, 1)
	c.createTopics(kmsg.CreateTopicsRequestTopic{Topic: "t", NumPartitions: 1, ReplicationFactor: 1})
	topic, _ := c.image().Topic("t")
	id := logreport.PartitionID{TopicID: topic.ID}
	report := func(losses ...logreport.PartitionLoss) {
		req := &kmsg.AssignReplicasToDirsRequest{BrokerID: topic.Partitions[0].Leader, BrokerEpoch: c.epochs[topic.Partitions[0].Leader]}
		logreport.Losses.Put(&req.UnknownTags, losses)
		mustSend[*kmsg.AssignReplicasToDirsResponse](c, req)
	}
	var all []logreport.PartitionLoss
	for i := range int64(2 * maxLosses) {
		all = append(all, logreport.PartitionLoss{PartitionID: id, From: 10 * i, To: 10*i + 5})
	}
	report(all...)
	stored, offset := c.image().Losses()[id], c.image().Offset
	if len(stored) != maxLosses || slices.ContainsFunc(all, func(l logreport.PartitionLoss) bool { return !l.IsCoveredBy(stored) }) {
		t.Errorf("stored are %v", stored)
	}
	elsewhere := logreport.PartitionLoss{TopicID: topic.ID, Partition: 1, To: 1}
	if report(append(all, elsewhere)...); c.image().Offset != offset {
		t.Error("a repeated report, or one of an unknown partition, is stored")
	}
	c.deleteTopic("t")
	if report(all...); c.image().Losses() != nil {
		t.Errorf("a deleted topic has %v", c.image().Losses())
	}
}
