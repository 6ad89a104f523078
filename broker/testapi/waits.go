package testapi

import (
	"errors"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/testcluster"
)

type waitInput struct {
	TimeoutMs int `json:"timeoutMs" default:"30000" min:"0" max:"300000" doc:"When to give up. 0 checks once."`
}

func (in waitInput) timeout() time.Duration { return time.Duration(in.TimeoutMs) * time.Millisecond }

type topicWait struct {
	waitInput
	topicInput
}

func (c call) waitForTopic(in topicWait) (testcluster.TopicState, error) {
	return c.cluster.WaitForTopic(c.ctx, in.timeout(), in.Topic)
}

type recordsWait struct {
	waitInput
	readInput
	Count int `json:"count" min:"0" max:"100000"`
}

func (c call) waitForRecords(in recordsWait) (recordList, error) {
	query := in.toQuery()
	query.MaxRecords = max(in.Limit, in.Count)
	records, err := c.cluster.WaitForRecords(c.ctx, in.timeout(), query, in.Count)
	list := in.encodeRecords(records[:min(len(records), in.Limit)])
	if timeout, ok := errors.AsType[*testcluster.TimeoutError](err); ok && timeout.Seen != nil {
		timeout.Seen = list
	}
	return list, err
}

type groupInput struct {
	Group string `json:"group"`
}

func (c call) describeGroup(in groupInput) (testcluster.GroupState, error) {
	return c.cluster.DescribeGroup(c.ctx, in.Group)
}

type stableGroupWait struct {
	waitInput
	groupInput
	Members int `json:"members" default:"-1" min:"-1" doc:"The number of members. 0 waits until the group is empty; -1 accepts any stable group."`
}

func (c call) waitForStableGroup(in stableGroupWait) (testcluster.GroupState, error) {
	return c.cluster.WaitForStableGroup(c.ctx, in.timeout(), in.Group, in.Members)
}

type groupEndWait struct {
	groupInput
	topicWait
}

func (c call) waitForGroupAtEnd(in groupEndWait) (testcluster.GroupState, error) {
	return c.cluster.WaitForGroupAtEnd(c.ctx, in.timeout(), in.Group, in.Topic)
}

type partitionWait struct {
	topicWait
	Partition int32 `json:"partition" default:"0" min:"0" doc:"The partition of the topic."`
}

type groupOffsetWait struct {
	groupInput
	partitionWait
	Offset int64 `json:"offset" min:"0" doc:"The offset of the next record that the group would read."`
}

func (c call) waitForGroupOffset(in groupOffsetWait) (testcluster.GroupState, error) {
	return c.cluster.WaitForGroupOffset(c.ctx, in.timeout(), in.Group, testcluster.GroupOffset{Topic: in.Topic, Partition: in.Partition, Offset: in.Offset})
}

type transactionWait struct {
	waitInput
	TransactionalID string `json:"transactionalId"`
}

func (c call) waitForTransactionEnd(in transactionWait) (testcluster.TransactionState, error) {
	return c.cluster.WaitForTransactionEnd(c.ctx, in.timeout(), in.TransactionalID)
}

type faultWait struct {
	waitInput
	faultIDInput
	Count int `json:"count" default:"1" min:"0" doc:"The number of requests."`
}

func (c call) waitForFault(in faultWait) (faultState, error) {
	f, err := c.cluster.faults.find(in.ID)
	if err != nil {
		return faultState{}, err
	}
	err = testcluster.WaitForCount(c.ctx, in.timeout(), func() int { return f.describe().Count }, in.Count)
	if timeout, ok := errors.AsType[*testcluster.TimeoutError](err); ok {
		timeout.Seen = f.describe()
	}
	return f.describe(), err
}

type nodeNumber struct {
	Node int `json:"node"`
}

func (c call) waitForLeader(in partitionWait) (nodeNumber, error) {
	node, err := c.cluster.Leader(c.ctx, in.timeout(), in.Topic, in.Partition)
	return nodeNumber{node}, err
}

func (c call) waitForController(in waitInput) (nodeNumber, error) {
	node, err := c.cluster.Controller(c.ctx, in.timeout())
	return nodeNumber{node}, err
}

func (c call) waitUntilSettled(in waitInput) (clusterState, error) {
	return c.clusterStateResult(c.cluster.Settle(c.ctx, in.timeout()))
}
