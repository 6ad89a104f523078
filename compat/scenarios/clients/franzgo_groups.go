package clients

import (
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
	"github.com/moldau-broker/moldau/compat/scenario/client"
)

// franzgoGroupsScenarios test consumer groups with the franz-go client.
var franzgoGroupsScenarios = []scenario.Scenario{
	{ID: "clients.franz-go.group", Level: scenario.Core, Rule: "Members of a classic group of franz-go share the partitions, take over from a member that leaves, and continue at the committed offsets.", Sources: []string{"GroupMetadataManager.java"}, Run: func(t *scenario.T) { testFranzConsumerGroup(t) }},
	{ID: "clients.franz-go.group-kip848", Level: scenario.Core, Rule: "Members of a consumer group of franz-go (KIP-848) share the partitions, take over from a member that leaves, and continue at the committed offsets.", Sources: []string{"KIP-848"}, Since: "4.0", Slow: true, Limit: time.Minute, Run: func(t *scenario.T) {
		t.NewestAPIVersion(kmsg.ConsumerGroupHeartbeat, 1)
		testFranzConsumerGroup(t, kgo.ServerSideBalancer())
	}},
	{ID: "clients.franz-go.cooperative", Level: scenario.Core, Rule: "In a cooperative rebalance a member of franz-go keeps reading the partitions that it keeps.", Sources: []string{"KIP-429"}, Run: testFranzCooperativeRebalance},
	{ID: "clients.franz-go.static", Level: scenario.Core, Rule: "A static member of franz-go gets the same partitions after it comes back, without a rebalance for the others.", Sources: []string{"KIP-345"}, Run: testFranzStaticMembership},
	{ID: "clients.franz-go.pattern", Level: scenario.Core, Rule: "A consumer of franz-go with a pattern reads topics that are created later.", Sources: []string{"KafkaApis.scala"}, Run: testFranzRegexSubscription},
}

// waitForFranzAssignments polls until each member owns the wanted number of partitions.
func waitForFranzAssignments(t *scenario.T, members map[*kgo.Client]*client.AssignmentTracker, want ...int) {
	t.WaitUntil(fmt.Sprint("members to own ", want, " partitions"), func() bool {
		var have []int
		for cl, h := range members {
			client.PollFranzWithShortTimeout(t, cl)
			held, _ := h.OwnedAndRevokedPartitions()
			have = append(have, len(held))
		}
		slices.Sort(have)
		return slices.Equal(have, want)
	})
}

func testFranzConsumerGroup(t *scenario.T, opts ...kgo.Opt) {
	const partitions = 6
	topic, group := t.CreateUniqueTopic(partitions), t.NewGroupID()
	producer := client.NewFranzClient(t, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	members := map[*kgo.Client]*client.AssignmentTracker{}
	for range 2 {
		h := new(client.AssignmentTracker)
		members[client.NewFranzClient(t, h.ClientOptions(group, topic, opts...)...)] = h
	}
	waitForFranzAssignments(t, members, 3, 3)
	produceWithFranz(t, producer, newNumberedRecords(topic, partitions, 0, 60)...)
	var got []string
	t.WaitUntil("60 records for two members", func() bool {
		for cl, h := range members {
			held, _ := h.OwnedAndRevokedPartitions()
			for _, r := range client.PollFranzWithShortTimeout(t, cl) {
				scenario.RequireEqual(t, fmt.Sprint("the reader of partition ", r.Partition, " holds it"), slices.Contains(held, r.Partition), true)
				got = append(got, string(r.Value))
			}
		}
		return len(got) >= 60
	})
	checkSameElements(t, "records of two members", got, client.ConsecutiveNumberStrings(0, 60))
	for cl := range members {
		t.RequireNoError("commit", cl.CommitUncommittedOffsets(t.Context()))
	}
	for cl := range members {
		cl.Close()
		delete(members, cl)
		break
	}
	waitForFranzAssignments(t, members, partitions)
	produceWithFranz(t, producer, newNumberedRecords(topic, partitions, 60, 60)...)
	for cl := range members {
		checkSameElements(t, "records of the remaining member", client.FranzRecordValues(client.PollFranzRecords(t, cl, 60)), client.ConsecutiveNumberStrings(60, 60))
		cl.Close() // This member leaves without committing its offsets.
	}
	again := client.NewFranzClient(t, new(client.AssignmentTracker).ClientOptions(group, topic, opts...)...)
	checkSameElements(t, "records after the commit", client.FranzRecordValues(client.PollFranzRecords(t, again, 60)), client.ConsecutiveNumberStrings(60, 60))
	again.Close()
}

func testFranzCooperativeRebalance(t *scenario.T) {
	topic, group := t.CreateUniqueTopic(6), t.NewGroupID()
	cooperative := kgo.Balancers(kgo.CooperativeStickyBalancer())
	first, second := new(client.AssignmentTracker), new(client.AssignmentTracker)
	members := map[*kgo.Client]*client.AssignmentTracker{client.NewFranzClient(t, first.ClientOptions(group, topic, cooperative)...): first}
	waitForFranzAssignments(t, members, 6)
	members[client.NewFranzClient(t, second.ClientOptions(group, topic, cooperative)...)] = second
	waitForFranzAssignments(t, members, 3, 3)
	kept, revoked := first.OwnedAndRevokedPartitions()
	taken, _ := second.OwnedAndRevokedPartitions()
	scenario.RequireEqualLists(t, "the second member owns what the first has revoked", revoked, taken)
	scenario.RequireEqualLists(t, "both members own all partitions", slices.Sorted(slices.Values(append(kept, taken...))), []int32{0, 1, 2, 3, 4, 5})
}

func testFranzStaticMembership(t *scenario.T) {
	t.RequireAPIVersion(kmsg.JoinGroup, 5)
	topic, group := t.CreateUniqueTopic(6), t.NewGroupID()
	member := func(instance string) (*kgo.Client, *client.AssignmentTracker) {
		h := new(client.AssignmentTracker)
		return client.NewFranzClient(t, h.ClientOptions(group, topic, kgo.InstanceID(instance), kgo.Balancers(kgo.CooperativeStickyBalancer()))...), h
	}
	a, holdsA := member("a")
	b, holdsB := member("b")
	waitForFranzAssignments(t, map[*kgo.Client]*client.AssignmentTracker{a: holdsA, b: holdsB}, 3, 3)
	before, _ := holdsA.OwnedAndRevokedPartitions()
	heldByB, revokedBefore := holdsB.OwnedAndRevokedPartitions()
	a.Close() // A static member does not send LeaveGroup.
	a, holdsA = member("a")
	waitForFranzAssignments(t, map[*kgo.Client]*client.AssignmentTracker{a: holdsA, b: holdsB}, 3, 3)
	after, _ := holdsA.OwnedAndRevokedPartitions()
	scenario.RequireEqualLists(t, "partitions after it came back", after, before)
	still, revokedB := holdsB.OwnedAndRevokedPartitions()
	scenario.RequireEqualLists(t, "partitions of the other member", still, heldByB)
	scenario.RequireEqualLists(t, "revoked partitions of the other member", revokedB, revokedBefore)
	for _, cl := range []*kgo.Client{a, b} { // A group can be deleted only when it is empty.
		cl.Close()
	}
	req := &kmsg.LeaveGroupRequest{Group: group}
	for _, instance := range []string{"a", "b"} {
		req.Members = append(req.Members, kmsg.LeaveGroupRequestMember{InstanceID: &instance})
	}
	t.RequireNoErrorCode("the members leave", scenario.RoundTrip[*kmsg.LeaveGroupResponse](t, t.NewestAPIVersion(kmsg.LeaveGroup, 4), req).ErrorCode)
}

func testFranzRegexSubscription(t *scenario.T) {
	prefix := t.UniqueName("p")
	reader := client.NewFranzClient(t, kgo.ConsumeRegex(), kgo.ConsumeTopics("^"+prefix+"-.*"), kgo.MetadataMaxAge(100*time.Millisecond))
	producer := client.NewFranzClient(t)
	for i := range 3 {
		topic := fmt.Sprint(prefix, "-", i)
		t.CreateTopic(topic, 1)
		produceWithFranz(t, producer, &kgo.Record{Topic: topic, Value: []byte(topic)})
		scenario.RequireEqualLists(t, "values", client.FranzRecordValues(client.PollFranzRecords(t, reader, 1)), []string{topic})
	}
}
