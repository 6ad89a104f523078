package streams

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

var topologyScenarios = []scenario.Scenario{
	{ID: "streams.topology.topic-names", Says: "A topology with an internal topic of Kafka or an invalid topic name returns STREAMS_INVALID_TOPOLOGY.", Refs: refs, Since: "4.2", Run: testInvalidTopicNames},
	{ID: "streams.topology.pattern", Says: "A topology with a pattern for source topics returns INVALID_REQUEST.", Refs: refs, Since: "4.2", Run: testSourcePattern},
	{ID: "streams.topology.sized-changelog", Says: "A changelog topic with a partition count returns STREAMS_INVALID_TOPOLOGY.", Refs: refs, Since: "4.2", Run: testChangelogWithPartitionCount},
	{ID: "streams.topology.unresolvable", Says: "A subtopology without input, or whose only input nobody else writes, returns STREAMS_INVALID_TOPOLOGY.", Refs: refs, Since: "4.2", Run: testUnresolvableTopology},
	{ID: "streams.topology.update", Says: "A join with another topology or a newer topology epoch returns INVALID_REQUEST, even if the group is empty.", Refs: refs, Since: "4.2", Run: testTopologyUpdate},
	{ID: "streams.topology.order", Says: "Members may list the same subtopologies in different orders.", Refs: refs, Since: "4.2", Run: testSubtopologyOrder},
	{ID: "streams.topology.stale", Says: "A member with an older topology epoch can join and gets the status STALE_TOPOLOGY.", Refs: refs, Since: "4.2", Run: testStaleTopology},
	{ID: "streams.topics.missing-source", Says: "A group assigns no tasks and creates no topics until all source topics exist.", Refs: refs, Since: "4.2", Run: testMissingSourceTopic},
	{ID: "streams.topics.many-missing", Says: "The status MISSING_SOURCE_TOPICS names three topics and counts the others.", Refs: refs, Since: "4.2", Run: testManyMissingTopics},
	{ID: "streams.topics.source-deleted", Says: "When a source topic is deleted, the members lose all tasks.", Refs: refs, Since: "4.2", Run: testSourceTopicDeleted},
	{ID: "streams.topics.source-grows", Says: "New partitions of a source topic become new tasks of a stateless subtopology.", Refs: refs, Since: "4.2", Run: testSourceTopicGrows},
	{ID: "streams.topics.changelog", Says: "The broker creates a changelog topic with one partition for each task, and with the configs and replication factor in the topology.", Refs: refs, Since: "4.2", Run: testChangelogIsCreated},
	{ID: "streams.topics.repartition", Says: "A repartition topic gets the partition count in the topology, or else that of the input of its writer.", Refs: refs, Since: "4.2", Run: testRepartitionTopicsAreCreated},
	{ID: "streams.topics.creation-fails", Says: "If the broker cannot create an internal topic, the status MISSING_INTERNAL_TOPICS gives the reason.", Refs: refs, Since: "4.2", Run: testTopicCreationFails},
	{ID: "streams.topics.wrong-size", Says: "An existing internal topic with another partition count gives the status INCORRECTLY_PARTITIONED_TOPICS.", Refs: refs, Since: "4.2", Run: testInternalTopicWithWrongSize},
	{ID: "streams.copartition.sources", Says: "Copartitioned source topics with different partition counts give the status INCORRECTLY_PARTITIONED_TOPICS until they are equal.", Refs: refs, Since: "4.2", Run: testCopartitionedSources},
	{ID: "streams.copartition.follows-source", Says: "A repartition topic gets the partition count of the source topic with which it is copartitioned.", Refs: refs, Since: "4.2", Run: testRepartitionTopicFollowsSource},
	{ID: "streams.copartition.fixed-size", Says: "A repartition topic whose fixed partition count differs from a copartitioned source gives the status INCORRECTLY_PARTITIONED_TOPICS.", Refs: refs, Since: "4.2", Run: testFixedRepartitionTopicConflicts},
	{ID: "streams.copartition.largest", Says: "Repartition topics that are copartitioned only with each other get the largest of their partition counts.", Refs: refs, Since: "4.2", Run: testCopartitionedRepartitionTopics},
}

func testInvalidTopicNames(t *scenario.T) {
	app := newApplication(t, 1)
	app.subtopologies[0].RepartitionSinkTopics = []string{"a b", ".."}
	app.newMember("a").requireError(kerr.StreamsInvalidTopology, "Topic names a b,.. are not valid topic names.")
	app.subtopologies[0].SourceTopics = []string{"__consumer_offsets"}
	app.newMember("b").requireError(kerr.StreamsInvalidTopology, "Use of Kafka internal topics __consumer_offsets in a Kafka Streams topology is prohibited.")
}

func testSourcePattern(t *scenario.T) {
	app := newApplication(t, 1)
	app.subtopologies[0].SourceTopicRegex = []string{"a.*"}
	app.newMember("a").requireError(kerr.InvalidRequest, "Regular expressions for source topics are not supported yet.")
}

func testChangelogWithPartitionCount(t *scenario.T) {
	app := newApplication(t, 1)
	app.addChangelog().NumPartitions = 3
	app.newMember("a").requireError(kerr.StreamsInvalidTopology, "must have an undefined partition count, but it is set to 3.")
}

func testUnresolvableTopology(t *scenario.T) {
	app := newApplication(t, 1)
	s := &app.subtopologies[0]
	s.SourceTopics = nil
	app.newMember("a").requireError(kerr.StreamsInvalidTopology, "No source topics found for subtopology 0")
	s.RepartitionSourceTopics = app.newInternalTopicList(0)
	app.newMember("b").requireError(kerr.StreamsInvalidTopology, "never used as a sink topic")
	s.RepartitionSinkTopics = []string{s.RepartitionSourceTopics[0].Topic}
	app.newMember("c").requireError(kerr.StreamsInvalidTopology, "There may be loops")
	t.RequireErrorCode("describe", describeGroup(t, app.group).ErrorCode, kerr.GroupIDNotFound)
}

func testTopologyUpdate(t *scenario.T) {
	app := newApplication(t, 1)
	app.start("a").leave()
	newer := app.newMember("b")
	newer.Topology.Epoch++
	newer.requireError(kerr.InvalidRequest, "Topology updates are not supported yet.")
	app.addChangelog()
	app.newMember("c").requireError(kerr.InvalidRequest, "Topology updates are not supported yet.")
}

func testSubtopologyOrder(t *scenario.T) {
	app := newApplication(t, 1)
	app.addRepartitionStage(0)
	a := app.start("a")
	slices.Reverse(app.subtopologies)
	app.start("b", a).requireTaskCounts(1, 0)
}

func testStaleTopology(t *scenario.T) {
	app := newApplication(t, 1)
	a := app.newMember("a")
	a.Topology.Epoch = 2
	app.heartbeatUntilStable(a)
	app.newMember("b").waitForStatus(staleTopology, "The member's topology epoch 0 is behind the group's topology epoch 2.")
}

func testMissingSourceTopic(t *scenario.T) {
	app, late := newApplication(t, 1), t.UniqueName("late")
	app.subtopologies[0].SourceTopics = []string{app.input, late}
	changelog := app.addChangelog()
	m := app.newMember("a")
	m.waitForStatus(missingSourceTopics, "Source topics "+late+" are missing.")
	m.requireTaskCounts(0, 0)
	app.requireState("NotReady")
	scenario.RequireEqual(t, "the changelog exists", t.TopicExists(changelog.Topic), false)
	t.CreateTopic(late, 2)
	m.waitForActiveTasks("0_0", "0_1")
}

func testManyMissingTopics(t *scenario.T) {
	app := newApplication(t, 1)
	p := app.input
	app.subtopologies[0].SourceTopics = []string{p + "e", p + "d", p + "c", p + "b", p + "a"}
	app.newMember("a").waitForStatus(missingSourceTopics, fmt.Sprintf("Source topics %sa, %sb, %sc and 2 additional topics are missing.", p, p, p))
}

func testSourceTopicDeleted(t *scenario.T) {
	app := newApplication(t, 2)
	m := app.start("a")
	t.RequireNoErrorCode("DeleteTopics", t.DeleteTopic(app.input))
	m.waitForStatus(missingSourceTopics, app.input)
	m.requireTaskCounts(0, 0)
}

func testSourceTopicGrows(t *scenario.T) {
	app := newApplication(t, 1)
	m := app.start("a")
	t.RequireNoErrorCode("CreatePartitions", t.CreatePartitions(3, app.input, 3, nil).ErrorCode)
	m.waitForActiveTasks("0_0", "0_1", "0_2")
}

func testChangelogIsCreated(t *scenario.T) {
	app := newApplication(t, 3)
	changelog := app.addChangelog()
	changelog.ReplicationFactor, changelog.Configs = 1, []kmsg.TopicInfoConfig{{Key: "cleanup.policy", Value: "compact"}}
	m := app.newMember("a")
	m.waitForStatus(missingInternalTopics, "Internal topics are missing: "+changelog.Topic)
	m.waitForActiveTasks("0_0", "0_1", "0_2")
	partitions := t.PartitionMetadata(changelog.Topic)
	scenario.RequireEqual(t, "partitions", len(partitions), 3)
	scenario.RequireEqual(t, "replicas", len(partitions[0].Replicas), 1)
	t.WaitForTopicConfig(changelog.Topic, "cleanup.policy", "compact")
}

func testRepartitionTopicsAreCreated(t *scenario.T) {
	app := newApplication(t, 2)
	inherited := app.addRepartitionStage(0)
	app.addRepartitionStage(1)
	app.addRepartitionStage(0)
	app.newMember("a").waitForActiveTasks("0_0", "0_1", "1_0", "1_1", "2_0", "3_0")
	scenario.RequireEqual(t, "replicas", len(t.PartitionMetadata(inherited)[0].Replicas), len(t.DefaultReplicas()))
}

func testTopicCreationFails(t *scenario.T) {
	app := newApplication(t, 1)
	changelog := app.addChangelog()
	changelog.Configs = []kmsg.TopicInfoConfig{{Key: "nonsense", Value: "1"}}
	app.newMember("a").waitForStatus(missingInternalTopics, "; Creation failed: "+changelog.Topic+" (Unknown topic config name: nonsense).")
}

func testInternalTopicWithWrongSize(t *scenario.T) {
	app := newApplication(t, 2)
	app.addChangelog().Topic = t.NewTopic(1)
	app.newMember("a").waitForStatus(incorrectlyPartitioned, "has different number of partitions: expected 2, found 1")
}

func testCopartitionedSources(t *scenario.T) {
	app := newApplication(t, 1)
	other := t.NewTopic(2)
	app.subtopologies[0].SourceTopics = []string{app.input, other}
	app.subtopologies[0].CopartitionGroups = []copartitionGroup{{SourceTopics: []int16{0, 1}}}
	m := app.newMember("a")
	m.waitForStatus(incorrectlyPartitioned, fmt.Sprintf("Following topics do not have the same number of partitions: [{%s=1, %s=2}]", app.input, other))
	t.RequireNoErrorCode("CreatePartitions", t.CreatePartitions(3, app.input, 2, nil).ErrorCode)
	m.waitForActiveTasks("0_0", "0_1")
}

// newJoinApplication returns an application that joins two topics. The first has two partitions and
// is repartitioned before the join. The second has one partition.
func newJoinApplication(t *scenario.T, repartitionCount int32) *application {
	app := newApplication(t, 2)
	app.addRepartitionStage(repartitionCount)
	app.subtopologies[1].SourceTopics = []string{t.NewTopic(1)}
	app.subtopologies[1].CopartitionGroups = []copartitionGroup{{SourceTopics: []int16{0}, RepartitionSourceTopics: []int16{0}}}
	return app
}

func testRepartitionTopicFollowsSource(t *scenario.T) {
	newJoinApplication(t, 0).newMember("a").waitForActiveTasks("0_0", "0_1", "1_0")
}

func testFixedRepartitionTopicConflicts(t *scenario.T) {
	newJoinApplication(t, 3).newMember("a").waitForStatus(incorrectlyPartitioned, "doesn't match number of partitions [1] of the source topic.")
}

func testCopartitionedRepartitionTopics(t *scenario.T) {
	app := newApplication(t, 1)
	smaller, larger := app.addRepartitionStage(0), app.newInternalTopicList(0)
	join := &app.subtopologies[1]
	join.RepartitionSourceTopics = append(join.RepartitionSourceTopics, larger...)
	join.CopartitionGroups = []copartitionGroup{{RepartitionSourceTopics: []int16{0, 1}}}
	app.subtopologies = append(app.subtopologies,
		subtopology{SubtopologyID: "2", SourceTopics: []string{t.NewTopic(2)}, RepartitionSinkTopics: []string{larger[0].Topic}})
	app.start("a")
	scenario.RequireEqual(t, "partitions", len(t.PartitionMetadata(smaller)), 2)
}
