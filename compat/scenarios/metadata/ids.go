package metadata

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// idsScenarios test Metadata by topic id (KIP-516).
var idsScenarios = []scenario.Scenario{
	{ID: "metadata.topic-id.response", Level: scenario.Core, Rule: "Metadata returns topic ids from version 10.", Sources: []string{"KIP-516"}, Run: testMetadataReturnsTopicIDs},
	{ID: "metadata.topic-id.ask", Level: scenario.Core, Rule: "From version 12 Metadata finds topics by id, and returns UNKNOWN_TOPIC_ID for an unknown id.", Sources: []string{"KIP-516"}, Since: "3.1", Run: testMetadataByTopicID},
	{ID: "metadata.topic-id.too-early", Level: scenario.Detail, Rule: "Metadata 10 and 11 return INVALID_REQUEST if the request has a topic id.", Sources: []string{"KIP-516"}, Run: testOldVersionsRejectTopicID},
	{ID: "metadata.all-fields.by-id", Level: scenario.Detail, Rule: "Metadata by id returns every field of each topic once, and unknown ids without a name.", Sources: []string{"KIP-516"}, Since: "3.1", Run: testMetadataByIDResponseFields},
	{ID: "metadata.all-fields.rejected", Level: scenario.Detail, Rule: "A topic id makes Metadata 10 and 11 return INVALID_REQUEST for each topic; from version 12 it makes Metadata ignore names.", Sources: []string{"KIP-516"}, Since: "3.1", Run: testMetadataWithMixedIDsAndNames},
}

func testMetadataReturnsTopicIDs(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.ForEachAPIVersion(kmsg.Metadata, 10, 13, func(v int16) {
		id := t.TopicMetadata(v, topic).TopicID
		scenario.RequireEqual(t, "the response has a topic id", id != [16]byte{}, true)
		scenario.RequireEqual(t, "id", id, t.TopicID(topic))
	})
}

func testMetadataByTopicID(t *scenario.T) {
	topic := t.CreateUniqueTopic(2)
	ask1 := func(v int16, id [16]byte) kmsg.MetadataResponseTopic {
		req := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{TopicID: id}}}
		return scenario.RequireOneElement(t, "topics", scenario.RoundTrip[*kmsg.MetadataResponse](t, v, req).Topics)
	}
	t.ForEachAPIVersion(kmsg.Metadata, 12, 13, func(v int16) {
		rt := ask1(v, t.TopicID(topic))
		t.RequireNoErrorCode("known", rt.ErrorCode)
		t.RequireStringEqual("name", rt.Topic, topic)
		scenario.RequireEqual(t, "partitions", len(rt.Partitions), 2)
		rt = ask1(v, [16]byte{6, 6})
		t.RequireErrorCode("unknown", rt.ErrorCode, kerr.UnknownTopicID)
		t.CheckDetails(func() {
			if rt.Topic != nil {
				t.Fatalf("an unknown id has the name %q", *rt.Topic)
			}
		})
		scenario.RequireEqual(t, "id", rt.TopicID, [16]byte{6, 6})
	})
}

func testOldVersionsRejectTopicID(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.ForEachAPIVersion(kmsg.Metadata, 10, 11, func(v int16) {
		req := scenario.NewMetadataRequest(topic)
		req.Topics[0].TopicID = t.TopicID(topic)
		rt := scenario.RequireOneElement(t, "topics", scenario.RoundTrip[*kmsg.MetadataResponse](t, v, req).Topics)
		t.RequireErrorCode("topic", rt.ErrorCode, kerr.InvalidRequest)
	})
}

func testMetadataByIDResponseFields(t *scenario.T) {
	topic := t.CreateUniqueTopic(2)
	t.ForEachAPIVersion(kmsg.Metadata, 12, 13, func(v int16) {
		req := kmsg.NewPtrMetadataRequest()
		for _, id := range [][16]byte{{6, 6}, t.TopicID(topic), t.TopicID(topic)} {
			req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{TopicID: id})
		}
		got := requestMetadataAndSortTopics(t, v, req)
		unknown := scenario.BuildWithDefaults(func(rt *kmsg.MetadataResponseTopic) {
			rt.TopicID, rt.ErrorCode, rt.AuthorizedOperations = [16]byte{6, 6}, kerr.UnknownTopicID.Code, scenario.NotAsked
		})
		scenario.RequireEqualFields(t, "by id", got, expectedMetadataResponse(t, v, got, unknown, expectedTopicMetadata(t, topic, 2)))
	})
}

func testMetadataWithMixedIDsAndNames(t *scenario.T) {
	topic, other := t.CreateUniqueTopic(1), t.CreateUniqueTopic(1)
	mixed := func(v int16) *kmsg.MetadataResponse {
		req := scenario.NewMetadataRequest(other)
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{TopicID: t.TopicID(topic)})
		return requestMetadataAndSortTopics(t, v, req)
	}
	t.ForEachAPIVersion(kmsg.Metadata, 10, 11, func(v int16) {
		got := mixed(v)
		refused := func(name string, id [16]byte) kmsg.MetadataResponseTopic {
			return scenario.BuildWithDefaults(func(rt *kmsg.MetadataResponseTopic) {
				rt.ErrorCode, rt.Topic, rt.TopicID, rt.AuthorizedOperations = kerr.InvalidRequest.Code, &name, id, scenario.NotAsked
			})
		}
		want := scenario.BuildPtrWithDefaults(func(r *kmsg.MetadataResponse) {
			r.Brokers, r.ClusterID, r.ControllerID, r.AuthorizedOperations = got.Brokers, got.ClusterID, got.ControllerID, scenario.NotAsked
			r.Topics = []kmsg.MetadataResponseTopic{refused("", t.TopicID(topic)), refused(other, [16]byte{})}
		})
		scenario.RequireEqualFields(t, "a name and an id", got, want)
	})
	t.ForEachAPIVersion(kmsg.Metadata, 12, 13, func(v int16) {
		got := mixed(v)
		scenario.RequireEqualFields(t, "a name and an id", got, expectedMetadataResponse(t, v, got, expectedTopicMetadata(t, topic, 1)))
	})
}
