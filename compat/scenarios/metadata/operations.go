package metadata

import (
	"math"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// operationsScenarios test authorized operations (KIP-430).
var operationsScenarios = []scenario.Scenario{
	{ID: "metadata.operations.topic", Level: scenario.Detail, Rule: "From version 8 Metadata returns authorized operations of topics if the request asks for them.", Sources: []string{"KIP-430"}, Run: testTopicAuthorizedOperations},
	{ID: "metadata.operations.cluster", Level: scenario.Detail, Rule: "Metadata 8 to 10 return authorized operations of the cluster if the request asks for them.", Sources: []string{"KIP-430", "KIP-700"}, Run: testClusterAuthorizedOperations},
	{ID: "metadata.operations.unknown-topic", Level: scenario.Detail, Rule: "Metadata returns authorized operations also for topics that do not exist.", Sources: []string{"KIP-430"}, Run: testAuthorizedOperationsOfUnknownTopic},
}

func testTopicAuthorizedOperations(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.ForEachAPIVersion(kmsg.Metadata, 8, 13, func(v int16) {
		req := scenario.NewMetadataRequest(topic)
		rt := scenario.RequireOneElement(t, "topics", scenario.RoundTrip[*kmsg.MetadataResponse](t, v, req).Topics)
		scenario.RequireEqual(t, "not asked for", rt.AuthorizedOperations, math.MinInt32)
		req.IncludeTopicAuthorizedOperations = true
		rt = scenario.RequireOneElement(t, "topics", scenario.RoundTrip[*kmsg.MetadataResponse](t, v, req).Topics)
		scenario.RequireEqual(t, "operations", rt.AuthorizedOperations, scenario.TopicOperations)
	})
}

func testClusterAuthorizedOperations(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.Metadata, 8, 10, func(v int16) {
		req := scenario.NewMetadataRequest()
		scenario.RequireEqual(t, "not asked for", scenario.RoundTrip[*kmsg.MetadataResponse](t, v, req).AuthorizedOperations, math.MinInt32)
		req.IncludeClusterAuthorizedOperations = true
		got := scenario.RoundTrip[*kmsg.MetadataResponse](t, v, req).AuthorizedOperations
		if got&^(1<<13|1<<14) != scenario.ClusterOperations { // The bits for delegation tokens are optional.
			t.Fatalf("operations: got %b, want %b", got, scenario.ClusterOperations)
		}
	})
}

func testAuthorizedOperationsOfUnknownTopic(t *scenario.T) {
	name := t.UniqueName("missing")
	t.ForEachAPIVersion(kmsg.Metadata, 8, 13, func(v int16) {
		req := &kmsg.MetadataRequest{IncludeTopicAuthorizedOperations: true, Topics: []kmsg.MetadataRequestTopic{{Topic: &name}}}
		got := scenario.RequireOneElement(t, "topics", scenario.RoundTrip[*kmsg.MetadataResponse](t, v, req).Topics)
		t.RequireErrorCode("metadata", got.ErrorCode, kerr.UnknownTopicOrPartition)
		scenario.RequireEqual(t, "operations", got.AuthorizedOperations, scenario.TopicOperations)
	})
}
