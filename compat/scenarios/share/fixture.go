package share

import (
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// slowLimit is the time limit of scenarios that wait for locks or for the log cleaner.
const slowLimit = time.Minute

// groupFixture is a share group together with the topic that it consumes.
type groupFixture struct {
	t            *scenario.T
	group, topic string
	partitions   int32
}

// newGroupFixture creates a topic and configures a new share group with settings of the form NAME=VALUE.
// Unless a setting says otherwise, the group starts at the earliest offset.
func newGroupFixture(t *scenario.T, partitions int32, groupSettings ...string) *groupFixture {
	t.RequireAPIs(kmsg.ShareGroupHeartbeat, kmsg.ShareFetch)
	return newGroupFixtureForTopic(t, t.CreateUniqueTopic(partitions), groupSettings...)
}

// newGroupFixtureForTopic is like newGroupFixture, but it uses an existing topic.
func newGroupFixtureForTopic(t *scenario.T, topic string, groupSettings ...string) *groupFixture {
	for _, key := range []kmsg.Key{kmsg.ShareGroupHeartbeat, kmsg.ShareFetch} {
		t.NewestAPIVersion(key, 2) // It skips the scenario if the broker has no share groups.
	}
	q := &groupFixture{t: t, group: t.NewGroupID(), topic: topic, partitions: int32(len(t.PartitionMetadata(topic)))}
	defaults := []string{"share.auto.offset.reset=earliest"}
	if q.readGroupConfig("share.assignment.interval.ms") != "" { // Newer releases wait a second between two assignments.
		defaults = append(defaults, "share.assignment.interval.ms=0")
	}
	q.setGroupConfigs(append(defaults, groupSettings...)...)
	return q
}

func (q *groupFixture) readGroupConfig(name string) string {
	return q.t.ConfigValue(kmsg.ConfigResourceTypeGroupConfig, q.group, name)
}

// setGroupConfigs sets group configs of the form NAME=VALUE until the scenario ends. If a name
// appears more than once, its last value is used.
func (q *groupFixture) setGroupConfigs(settings ...string) {
	q.t.SetConfigsAndWait(kmsg.ConfigResourceTypeGroupConfig, q.group, settings...)
}

// produce appends one batch to partition 0 for each argument. The argument is the number of records
// in that batch.
func (q *groupFixture) produce(recordCounts ...int) *groupFixture {
	for _, count := range recordCounts {
		q.produceToPartition(0, count)
	}
	return q
}

func (q *groupFixture) produceToPartition(partition int32, recordCount int) {
	batch := scenario.NewBatchFromValues(slices.Repeat([]string{"v"}, recordCount)...)
	req := q.t.NewProduceRequest(9, -1, q.topic, scenario.PartitionToProduce{Partition: partition, Records: batch.Bytes()})
	topic := scenario.RequireOneElement(q.t, "topics", scenario.RoundTrip[*kmsg.ProduceResponse](q.t, 9, req).Topics)
	q.t.RequireNoErrorCode("produce", scenario.RequireOneElement(q.t, "partitions", topic.Partitions).ErrorCode)
}

// waitForStartOffset waits until the group's stored start offset for partition 0 equals want. When an
// acknowledgement moves the start offset, Kafka does not store the new value at once. It stores the
// value when it handles the next acknowledgement.
func (q *groupFixture) waitForStartOffset(want int64) {
	q.waitForStartOffsetAndLag(fmt.Sprintf("the start offset %d", want), func(startOffset, _ int64) bool { return startOffset == want })
}

// waitForLag waits until the group's lag in partition 0 equals want. The lag is the number of records
// that the group still has to process.
func (q *groupFixture) waitForLag(want int64) {
	q.waitForStartOffsetAndLag(fmt.Sprintf("a lag of %d", want), func(_, lag int64) bool { return lag == want })
}

// requireStartOffsetAtLogEnd checks that the start offset has reached the end of partition 0. It
// produces and releases one more record, so that the broker stores the start offset.
func (q *groupFixture) requireStartOffsetAtLogEnd() {
	offset, m := q.t.MustProduce(q.topic, scenario.NewBatchFromValues("v")), q.newMember()
	m.requireAcquiredRanges(fmt.Sprintf("%d#1", offset))
	m.acknowledge(newAcknowledgement(offset, offset, release))
	q.waitForStartOffset(offset)
}

func (q *groupFixture) waitForStartOffsetAndLag(what string, isReached func(startOffset, lag int64) bool) {
	req := &kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{
		GroupID: q.group, Topics: []kmsg.DescribeShareGroupOffsetsRequestGroupTopic{{Topic: q.topic, Partitions: []int32{0}}},
	}}}
	q.t.WaitUntil(what, func() bool {
		group := scenario.RequireOneElement(q.t, "groups", scenario.RoundTrip[*kmsg.DescribeShareGroupOffsetsResponse](q.t, 1, req).Groups)
		if scenario.IsCoordinatorBusy(group.ErrorCode) {
			return false
		}
		p := scenario.RequireOneElement(q.t, "partitions", scenario.RequireOneElement(q.t, "topics", group.Topics).Partitions)
		return p.ErrorCode == 0 && isReached(p.StartOffset, p.Lag)
	})
}
