package metadata

import (
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// metadataScenarios test the topics and brokers in Metadata.
var metadataScenarios = []scenario.Scenario{
	{ID: "metadata.no-topics", Level: scenario.Core, Rule: "Metadata without topics returns the brokers, the controller and the cluster id at once.", Sources: []string{"KafkaApis.scala"}, Run: testMetadataWithoutTopics},
	{ID: "metadata.all-topics", Level: scenario.Core, Rule: "Metadata returns all topics for an empty list in version 0, and for null from version 1.", Sources: []string{"KafkaApis.scala"}, Run: testMetadataForAllTopics},
	{ID: "metadata.partitions", Level: scenario.Core, Rule: "Metadata returns the leader, replicas and in-sync replicas of each partition.", Sources: []string{"KafkaApis.scala"}, Run: testMetadataReturnsPartitions},
	{ID: "metadata.duplicate", Level: scenario.Detail, Rule: "If a request names a topic twice, Metadata returns the topic once.", Sources: []string{"KafkaApis.scala"}, Run: testMetadataDuplicateTopic},
	{ID: "metadata.unknown", Level: scenario.Core, Rule: "Metadata returns UNKNOWN_TOPIC_OR_PARTITION for an unknown topic if the request forbids to create it.", Sources: []string{"KafkaApis.scala"}, Run: testMetadataUnknownTopic},
	{ID: "metadata.invalid-name", Level: scenario.Core, Rule: "Metadata returns INVALID_TOPIC_EXCEPTION for an invalid name.", Sources: []string{"KafkaApis.scala"}, Run: testMetadataInvalidTopicName},
	{ID: "metadata.auto-create", Level: scenario.Core, Rule: "Metadata creates an unknown topic if both the request and auto.create.topics.enable allow it.", Sources: []string{"KafkaApis.scala"}, Run: testMetadataAutoCreatesTopic},
	{ID: "metadata.internal", Level: scenario.Detail, Rule: "Metadata marks __consumer_offsets as an internal topic.", Sources: []string{"KafkaApis.scala"}, Run: testMetadataMarksInternalTopics},
	{ID: "metadata.all-fields", Level: scenario.Detail, Rule: "In every version Metadata returns the brokers, the cluster id and every field of topics; of unknown topics only the name.", Sources: []string{"KafkaApis.scala"}, Run: testMetadataResponseFields},
}

func testMetadataWithoutTopics(t *scenario.T) {
	t.CreateUniqueTopic(1) // Without any topic, a broker that returns all topics would pass.
	t.ForEachAPIVersion(kmsg.Metadata, 1, 13, func(v int16) {
		resp := scenario.RoundTrip[*kmsg.MetadataResponse](t, v, scenario.NewMetadataRequest())
		scenario.RequireEqual(t, "topics", len(resp.Topics), 0)
		t.RequireValidClusterMetadata(v, resp)
	})
}

func testMetadataForAllTopics(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.ForEachAPIVersion(kmsg.Metadata, 0, 13, func(v int16) {
		req := kmsg.NewPtrMetadataRequest()
		req.AllowAutoTopicCreation = true // Has no effect on a request for all topics.
		resp := scenario.RoundTrip[*kmsg.MetadataResponse](t, v, req)
		t.RequireValidClusterMetadata(v, resp)
		found := false
		for _, rt := range resp.Topics {
			found = found || rt.Topic != nil && *rt.Topic == topic
		}
		scenario.RequireEqual(t, "the topic is there", found, true)
	})
}

func testMetadataReturnsPartitions(t *scenario.T) {
	topic := t.CreateUniqueTopic(3)
	node := t.CurrentBrokerID()
	t.ForEachAPIVersion(kmsg.Metadata, 0, 13, func(v int16) {
		rt := t.TopicMetadata(v, topic)
		t.RequireNoErrorCode("topic", rt.ErrorCode)
		scenario.RequireEqual(t, "internal", rt.IsInternal, false)
		scenario.RequireEqual(t, "partitions", len(rt.Partitions), 3)
		for _, p := range rt.Partitions {
			t.RequireNoErrorCode("partition", p.ErrorCode)
			scenario.RequireEqual(t, "leader", p.Leader, node)
			if v >= 7 {
				scenario.CheckDetail(t, "leader epoch", p.LeaderEpoch, 0)
			}
			scenario.RequireEqualLists(t, "replicas", p.Replicas, t.DefaultReplicaIDs())
			scenario.RequireEqualLists(t, "in sync", p.ISR, t.DefaultReplicaIDs())
			scenario.RequireEqual(t, "offline", len(p.OfflineReplicas), 0)
		}
	})
}

func testMetadataDuplicateTopic(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.ForEachAPIVersion(kmsg.Metadata, 0, 13, func(v int16) {
		rt := scenario.RequireOneElement(t, "topics", scenario.RoundTrip[*kmsg.MetadataResponse](t, v, scenario.NewMetadataRequest(topic, topic)).Topics)
		t.RequireStringEqual("topic", rt.Topic, topic)
		t.RequireNoErrorCode("topic", rt.ErrorCode)
		scenario.RequireEqual(t, "partitions", len(rt.Partitions), 1)
	})
}

func testMetadataUnknownTopic(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.Metadata, 4, 13, func(v int16) {
		name := t.UniqueName("missing")
		rt := t.TopicMetadata(v, name)
		t.RequireErrorCode("topic", rt.ErrorCode, kerr.UnknownTopicOrPartition)
		t.RequireStringEqual("name", rt.Topic, name)
		scenario.RequireEqual(t, "partitions", len(rt.Partitions), 0)
		scenario.RequireEqual(t, "id", rt.TopicID, [16]byte{})
		scenario.RequireEqual(t, "it is there now", t.TopicExists(name), false)
	})
}

func testMetadataInvalidTopicName(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.Metadata, 0, 13, func(v int16) {
		for _, name := range []string{"", "a b", "..", strings.Repeat("x", 250)} {
			req := scenario.NewMetadataRequest(name)
			req.AllowAutoTopicCreation = true
			rt := scenario.RequireOneElement(t, "topics", scenario.RoundTrip[*kmsg.MetadataResponse](t, v, req).Topics)
			if rt.ErrorCode != kerr.InvalidTopicException.Code {
				t.DeleteTopicOnCleanup(name) // The broker may have created it.
			}
			t.RequireErrorCode("topic "+name, rt.ErrorCode, kerr.InvalidTopicException)
		}
	})
}

func testMetadataAutoCreatesTopic(t *scenario.T) {
	t.RequireBrokerConfig("auto.create.topics.enable", "true")
	t.ForEachAPIVersion(kmsg.Metadata, 0, 13, func(v int16) {
		name := t.UniqueName("auto")
		req := scenario.NewMetadataRequest(name)
		req.AllowAutoTopicCreation = true
		rt := scenario.RequireOneElement(t, "topics", scenario.RoundTrip[*kmsg.MetadataResponse](t, v, req).Topics)
		t.DeleteTopicOnCleanup(name)
		if rt.ErrorCode != kerr.LeaderNotAvailable.Code {
			// Kafka creates the topic in the background, and makes the client ask again.
			t.CheckDetails(func() { t.RequireErrorCode("topic", rt.ErrorCode, kerr.UnknownTopicOrPartition) })
		}
		if !kerr.IsRetriable(kerr.ErrorForCode(rt.ErrorCode)) {
			t.RequireNoErrorCode("topic", rt.ErrorCode)
		}
		t.WaitUntil("the topic", func() bool { return t.TopicExists(name) })
	})
}

func testMetadataMarksInternalTopics(t *scenario.T) {
	t.NewGroupID()
	t.ForEachAPIVersion(kmsg.Metadata, 1, 13, func(v int16) {
		rt := t.TopicMetadata(v, "__consumer_offsets")
		t.RequireNoErrorCode("topic", rt.ErrorCode)
		scenario.RequireEqual(t, "internal", rt.IsInternal, true)
	})
}

// expectedTopicMetadata returns the expected metadata of a new topic whose partitions are all led by
// the current broker.
func expectedTopicMetadata(t *scenario.T, name string, partitions int32) kmsg.MetadataResponseTopic {
	return scenario.BuildWithDefaults(func(rt *kmsg.MetadataResponseTopic) {
		rt.Topic, rt.TopicID, rt.AuthorizedOperations = &name, t.TopicID(name), scenario.NotAsked
		for p := range partitions {
			rt.Partitions = append(rt.Partitions, scenario.BuildWithDefaults(func(rp *kmsg.MetadataResponseTopicPartition) {
				rp.Partition, rp.Leader, rp.LeaderEpoch = p, t.CurrentBrokerID(), 0
				rp.Replicas, rp.ISR = t.DefaultReplicaIDs(), t.DefaultReplicaIDs()
			}))
		}
	})
}

// expectedMetadataResponse returns the expected Metadata response with the given topics. It also
// validates the brokers and the cluster id in the received response.
func expectedMetadataResponse(t *scenario.T, v int16, got *kmsg.MetadataResponse, topics ...kmsg.MetadataResponseTopic) *kmsg.MetadataResponse {
	t.RequireValidClusterMetadata(v, got)
	for i := range got.Topics {
		scenario.SortBy(got.Topics[i].Partitions, func(p kmsg.MetadataResponseTopicPartition) int32 { return p.Partition })
	}
	scenario.SortBrokers(got.Brokers)
	return scenario.BuildPtrWithDefaults(func(r *kmsg.MetadataResponse) {
		r.ClusterID, r.ControllerID, r.AuthorizedOperations, r.Topics = got.ClusterID, got.ControllerID, scenario.NotAsked, topics
		r.Brokers = t.Brokers()
	})
}

func testMetadataResponseFields(t *scenario.T) {
	topic, missing := t.CreateUniqueTopic(2), t.UniqueName("missing")
	t.ForEachAPIVersion(kmsg.Metadata, 0, 13, func(v int16) {
		req := scenario.NewMetadataRequest(topic)
		got := scenario.RoundTrip[*kmsg.MetadataResponse](t, v, req)
		want := expectedTopicMetadata(t, topic, 2)
		scenario.RequireEqualFields(t, "a topic", got, expectedMetadataResponse(t, v, got, want))
		if v < 4 {
			return // This version would auto-create the unknown topic.
		}
		unknown := func(name string, e *kerr.Error) kmsg.MetadataResponseTopic {
			return kmsg.MetadataResponseTopic{Topic: &name, ErrorCode: e.Code, AuthorizedOperations: scenario.NotAsked}
		}
		all := []kmsg.MetadataResponseTopic{unknown("a b", kerr.InvalidTopicException), unknown(missing, kerr.UnknownTopicOrPartition), want}
		req = scenario.NewMetadataRequest(missing, topic, "a b")
		got = requestMetadataAndSortTopics(t, v, req)
		scenario.RequireEqualFields(t, "unknown topics in the same request", got, expectedMetadataResponse(t, v, got, all...))
		if v < 8 {
			return
		}
		req.IncludeTopicAuthorizedOperations = true
		got = requestMetadataAndSortTopics(t, v, req)
		for i := range all {
			all[i].AuthorizedOperations = scenario.TopicOperations
		}
		scenario.RequireEqualFields(t, "with operations", got, expectedMetadataResponse(t, v, got, all...))
	})
}

// requestMetadataAndSortTopics sends a request and returns the response with its topics sorted by name.
func requestMetadataAndSortTopics(t *scenario.T, v int16, req *kmsg.MetadataRequest) *kmsg.MetadataResponse {
	got := scenario.RoundTrip[*kmsg.MetadataResponse](t, v, req)
	scenario.SortBy(got.Topics, func(rt kmsg.MetadataResponseTopic) string { return scenario.ValueOrDefault(rt.Topic, "") })
	return got
}
