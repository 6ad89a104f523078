package topics

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// deleteScenarios test DeleteTopics.
var deleteScenarios = []scenario.Scenario{
	{ID: "topics.delete.versions", Level: scenario.Core, Rule: "DeleteTopics takes names in every version, and ids from version 6.", Sources: []string{"KIP-516"}, Run: testDeleteTopics},
	{ID: "topics.delete.unknown", Level: scenario.Core, Rule: "DeleteTopics returns UNKNOWN_TOPIC_OR_PARTITION for an unknown name and UNKNOWN_TOPIC_ID for an unknown id.", Sources: []string{"KIP-516"}, Run: testDeleteUnknownTopic},
	{ID: "topics.delete.name-and-id", Level: scenario.Detail, Rule: "From version 6 DeleteTopics takes either the name or the id of a topic, and each topic once.", Sources: []string{"KIP-516"}, Run: testDeleteWithBothNameAndID},
	{ID: "topics.delete.recreate", Level: scenario.Core, Rule: "A recreated topic has another id and no records.", Sources: []string{"KIP-516"}, Run: testDeleteAndRecreate},
	{ID: "topics.delete.all-fields", Level: scenario.Detail, Rule: "In every version DeleteTopics returns a result for each topic, by name or id.", Sources: []string{"KIP-516"}, Run: testDeleteTopicsResponseFields},
}

func testDeleteTopics(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.DeleteTopics, 0, 6, func(v int16) {
		name := t.CreateUniqueTopic(1)
		req := &kmsg.DeleteTopicsRequest{TopicNames: []string{name}, TimeoutMillis: 5000}
		if v >= 6 {
			req.Topics = append(req.Topics, kmsg.DeleteTopicsRequestTopic{Topic: &name})
		}
		got := scenario.RequireOneElement(t, "topics", scenario.RoundTrip[*kmsg.DeleteTopicsResponse](t, v, req).Topics)
		t.RequireNoErrorCode("delete", got.ErrorCode)
		t.RequireStringEqual("topic", got.Topic, name)
		t.WaitUntil("the topic to be deleted", func() bool { return !t.TopicExists(name) })
	})
	t.ForEachAPIVersion(kmsg.DeleteTopics, 6, 6, func(v int16) {
		name := t.CreateUniqueTopic(1)
		rt := kmsg.DeleteTopicsRequestTopic{TopicID: t.TopicID(name)}
		req := kmsg.NewPtrDeleteTopicsRequest()
		req.Topics = append(req.Topics, rt)
		req.TimeoutMillis = 5000
		got := scenario.RequireOneElement(t, "topics", scenario.RoundTrip[*kmsg.DeleteTopicsResponse](t, v, req).Topics)
		t.RequireNoErrorCode("delete by id", got.ErrorCode)
		t.RequireStringEqual("topic", got.Topic, name)
		scenario.RequireEqual(t, "id", got.TopicID, rt.TopicID)
		t.WaitUntil("the topic to be deleted", func() bool { return !t.TopicExists(name) })
	})
}

func testDeleteUnknownTopic(t *scenario.T) {
	name := t.UniqueName("missing")
	t.ForEachAPIVersion(kmsg.DeleteTopics, 0, 5, func(v int16) {
		req := kmsg.NewPtrDeleteTopicsRequest()
		req.TopicNames = []string{name}
		t.RequireErrorCode("delete", scenario.RequireOneElement(t, "topics", scenario.RoundTrip[*kmsg.DeleteTopicsResponse](t, v, req).Topics).ErrorCode, kerr.UnknownTopicOrPartition)
	})
	t.ForEachAPIVersion(kmsg.DeleteTopics, 6, 6, func(v int16) {
		byName, byID := kmsg.NewDeleteTopicsRequestTopic(), kmsg.NewDeleteTopicsRequestTopic()
		byName.Topic, byID.TopicID = &name, [16]byte{8}
		for want, rt := range scenario.InOrder(map[*kerr.Error]kmsg.DeleteTopicsRequestTopic{kerr.UnknownTopicOrPartition: byName, kerr.UnknownTopicID: byID}) {
			req := kmsg.NewPtrDeleteTopicsRequest()
			req.Topics = append(req.Topics, rt)
			got := scenario.RequireOneElement(t, "topics", scenario.RoundTrip[*kmsg.DeleteTopicsResponse](t, v, req).Topics)
			t.RequireErrorCode("delete", got.ErrorCode, want)
			t.CheckErrorMessage(got.ErrorMessage, "")
		}
	})
}

func testDeleteWithBothNameAndID(t *scenario.T) {
	name := t.CreateUniqueTopic(1)
	t.ForEachAPIVersion(kmsg.DeleteTopics, 6, 6, func(v int16) {
		try := func(what string, topics ...kmsg.DeleteTopicsRequestTopic) {
			req := kmsg.NewPtrDeleteTopicsRequest()
			req.Topics = topics
			answers := scenario.RoundTrip[*kmsg.DeleteTopicsResponse](t, v, req).Topics
			scenario.RequireEqual(t, "answers to "+what, len(answers), 1)
			for _, got := range answers {
				t.RequireErrorCode(what, got.ErrorCode, kerr.InvalidRequest)
			}
			scenario.RequireEqual(t, "the topic exists", t.TopicExists(name), true)
		}
		both, neither := kmsg.NewDeleteTopicsRequestTopic(), kmsg.NewDeleteTopicsRequestTopic()
		both.Topic, both.TopicID = &name, t.TopicID(name)
		byName, byID := kmsg.NewDeleteTopicsRequestTopic(), kmsg.NewDeleteTopicsRequestTopic()
		byName.Topic, byID.TopicID = &name, t.TopicID(name)
		try("both", both)
		try("neither", neither)
		try("name twice", byName, byName)
		try("id twice", byID, byID)
		try("name and id of one topic", byName, byID)
	})
}

func testDeleteAndRecreate(t *scenario.T) {
	t.RequireAPIVersion(kmsg.Metadata, 10)
	name := t.CreateUniqueTopic(1)
	t.MustProduce(name, scenario.NewBatchFromValues("old"))
	old := t.TopicID(name)
	t.RequireNoErrorCode("delete", t.DeleteTopic(name))
	t.WaitUntil("the topic to be deleted", func() bool {
		got := t.TryCreateTopic(t.NewestAPIVersion(kmsg.CreateTopics, 5), scenario.NewCreateTopicsRequest(name, 1))
		if got.ErrorCode == kerr.TopicAlreadyExists.Code {
			return false
		}
		t.RequireNoErrorCode("create", got.ErrorCode)
		return true
	})
	t.ClearTopicIDCache()
	t.WaitForPartitions(name, 1)
	t.WaitUntil("the new topic", func() bool { t.ClearTopicIDCache(); return t.TopicExists(name) && t.TopicID(name) != old })
	t.WaitUntil("its log", func() bool { return t.EndOffset(name) == 0 })
	scenario.RequireEqual(t, "base offset", t.MustProduce(name, scenario.NewBatchFromValues("new")), 0)
	scenario.RequireEqualLists(t, "records", scenario.RecordValues(t.ReadRecords(name, 0)), []string{"new"})
}

func testDeleteTopicsResponseFields(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.DeleteTopics, 0, 6, func(v int16) {
		name, missing := t.CreateUniqueTopic(1), t.UniqueName("missing")
		id := t.TopicID(name)
		req := kmsg.NewPtrDeleteTopicsRequest()
		req.TopicNames, req.TimeoutMillis = []string{name, missing}, 5000
		req.Topics = []kmsg.DeleteTopicsRequestTopic{{TopicID: id}, {Topic: &missing}, {TopicID: [16]byte{8}}}
		got := scenario.RoundTrip[*kmsg.DeleteTopicsResponse](t, v, req)
		scenario.SortBy(got.Topics, func(rt kmsg.DeleteTopicsResponseTopic) string { return scenario.ValueOrDefault(rt.Topic, "") })
		answered := func(name *string, id [16]byte, e *kerr.Error) kmsg.DeleteTopicsResponseTopic {
			return scenario.BuildWithDefaults(func(rt *kmsg.DeleteTopicsResponseTopic) {
				if rt.Topic, rt.TopicID = name, id; e != nil {
					rt.ErrorCode, rt.ErrorMessage = e.Code, &e.Description
				}
			})
		}
		want := []kmsg.DeleteTopicsResponseTopic{answered(&missing, [16]byte{}, kerr.UnknownTopicOrPartition), answered(&name, id, nil)}
		if v >= 6 {
			want = slices.Insert(want, 0, answered(nil, [16]byte{8}, kerr.UnknownTopicID))
		}
		scenario.RequireEqualFields(t, "DeleteTopics", got, scenario.BuildPtrWithDefaults(func(r *kmsg.DeleteTopicsResponse) { r.Topics = want }))
	})
}
