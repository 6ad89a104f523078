package testapi

import (
	"cmp"
	"errors"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
)

type timeoutInput struct {
	TimeoutMs int `json:"timeoutMs" default:"30000" min:"0" max:"300000" doc:"When to give up. 0 checks once."`
}

func (in timeoutInput) timeout() time.Duration { return time.Duration(in.TimeoutMs) * time.Millisecond }

type waitForTopicInput struct {
	timeoutInput
	topicNameInput
}

func (c operationContext) waitForTopic(in waitForTopicInput) (testcluster.TopicState, error) {
	return c.cluster.WaitForTopic(c.ctx, in.timeout(), in.Topic)
}

type waitForRecordsInput struct {
	timeoutInput
	readRecordsInput
	Count int `json:"count" min:"0" max:"100000"`
}

func (c operationContext) waitForRecords(in waitForRecordsInput) (recordList, error) {
	query := in.toQuery()
	query.MaxRecords = max(query.MaxRecords, in.Count)
	records, err := c.cluster.WaitForRecords(c.ctx, in.timeout(), query, in.Count)
	list, listErr := in.toRecordList(records)
	if timeout, ok := errors.AsType[*testcluster.TimeoutError](err); ok && timeout.Seen != nil {
		if timeout.Seen = list; listErr != nil {
			timeout.Seen = nil
		}
	}
	return list, cmp.Or(err, listErr)
}

type groupIDInput struct {
	Group string `json:"group"`
}

func (c operationContext) listGroups(emptyPayload) (nameList, error) {
	names, err := c.cluster.ListGroups(c.ctx)
	return nameList{names}, err
}

func (c operationContext) describeGroup(in groupIDInput) (testcluster.GroupState, error) {
	return c.cluster.DescribeGroup(c.ctx, in.Group)
}

type waitForStableGroupInput struct {
	timeoutInput
	groupIDInput
	Members int `json:"members" default:"-1" min:"-1" doc:"The number of members. 0 waits until the group is empty; -1 accepts any stable group."`
}

func (c operationContext) waitForStableGroup(in waitForStableGroupInput) (testcluster.GroupState, error) {
	return c.cluster.WaitForStableGroup(c.ctx, in.timeout(), in.Group, in.Members)
}

type waitForGroupCaughtUpInput struct {
	groupIDInput
	waitForTopicInput
}

func (c operationContext) waitForGroupCaughtUp(in waitForGroupCaughtUpInput) (testcluster.GroupState, error) {
	return c.cluster.WaitForGroupCaughtUp(c.ctx, in.timeout(), in.Group, in.Topic)
}

type waitForPartitionInput struct {
	waitForTopicInput
	Partition int32 `json:"partition" default:"0" min:"0" doc:"The partition of the topic."`
}

type waitForGroupOffsetInput struct {
	groupIDInput
	waitForPartitionInput
	Offset int64 `json:"offset" min:"0" doc:"The offset of the next record that the group would read."`
}

func (c operationContext) waitForGroupOffset(in waitForGroupOffsetInput) (testcluster.GroupState, error) {
	return c.cluster.WaitForGroupOffset(c.ctx, in.timeout(), in.Group, testcluster.GroupOffset{Topic: in.Topic, Partition: in.Partition, Offset: in.Offset})
}

type waitForTransactionEndInput struct {
	timeoutInput
	TransactionalID string `json:"transactionalId"`
}

func (c operationContext) waitForTransactionEnd(in waitForTransactionEndInput) (testcluster.TransactionState, error) {
	return c.cluster.WaitForTransactionEnd(c.ctx, in.timeout(), in.TransactionalID)
}

type waitForFaultHitCountInput struct {
	timeoutInput
	faultIDInput
	Count int `json:"count" default:"1" min:"0" doc:"The number of requests."`
}

func (c operationContext) waitForFaultHitCount(in waitForFaultHitCountInput) (faultStatus, error) {
	f, err := c.cluster.faults.find(in.ID)
	if err != nil {
		return faultStatus{}, err
	}
	err = testcluster.WaitForRequestCount(c.ctx, in.timeout(), func() int { return f.describe().Count }, in.Count)
	if timeout, ok := errors.AsType[*testcluster.TimeoutError](err); ok {
		timeout.Seen = f.describe()
	}
	return f.describe(), err
}

type nodeNumberOutput struct {
	Node int `json:"node"`
}

func (c operationContext) waitForLeader(in waitForPartitionInput) (nodeNumberOutput, error) {
	node, err := c.cluster.WaitForLeader(c.ctx, in.timeout(), in.Topic, in.Partition)
	return nodeNumberOutput{node}, err
}

func (c operationContext) waitForController(in timeoutInput) (nodeNumberOutput, error) {
	node, err := c.cluster.WaitForController(c.ctx, in.timeout())
	return nodeNumberOutput{node}, err
}

func (c operationContext) waitUntilStable(in timeoutInput) (clusterState, error) {
	return c.clusterStateAndError(c.cluster.WaitUntilStable(c.ctx, in.timeout()))
}
