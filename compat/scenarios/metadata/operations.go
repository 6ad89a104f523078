package metadata

import (
	"math"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// operationsScenarios test authorized operations (KIP-430).
var operationsScenarios = []scenario.Scenario{
	{ID: "metadata.operations.topic", Says: "From version 8 Metadata returns authorized operations of topics if the request asks for them.", Refs: []string{"KIP-430"}, Run: metadataTopicOperations},
	{ID: "metadata.operations.cluster", Says: "Metadata 8 to 10 return authorized operations of the cluster if the request asks for them.", Refs: []string{"KIP-430", "KIP-700"}, Run: metadataClusterOperations},
	{ID: "metadata.operations.unknown-topic", Says: "Metadata returns authorized operations also for topics that do not exist.", Refs: []string{"KIP-430"}, Run: authorizedOperationsOfUnknownTopic}, // Found by a differential run, which compares Moldau with Kafka.
}

func metadataTopicOperations(t *scenario.T) {
	topic := t.Topic(1)
	t.Each(kmsg.Metadata, 8, 13, func(v int16) {
		req := scenario.MetadataRequest(topic)
		rt := scenario.One(t, "topics", scenario.Ask[*kmsg.MetadataResponse](t, v, req).Topics)
		scenario.Equal(t, "not asked for", rt.AuthorizedOperations, math.MinInt32)
		req.IncludeTopicAuthorizedOperations = true
		rt = scenario.One(t, "topics", scenario.Ask[*kmsg.MetadataResponse](t, v, req).Topics)
		scenario.Equal(t, "operations", rt.AuthorizedOperations, scenario.TopicOperations)
	})
}

func metadataClusterOperations(t *scenario.T) {
	t.Each(kmsg.Metadata, 8, 10, func(v int16) {
		req := scenario.MetadataRequest()
		scenario.Equal(t, "not asked for", scenario.Ask[*kmsg.MetadataResponse](t, v, req).AuthorizedOperations, math.MinInt32)
		req.IncludeClusterAuthorizedOperations = true
		got := scenario.Ask[*kmsg.MetadataResponse](t, v, req).AuthorizedOperations
		if got&^(1<<13|1<<14) != scenario.ClusterOperations { // The bits for delegation tokens are optional.
			t.Fatalf("operations: got %b, want %b", got, scenario.ClusterOperations)
		}
	})
}

func authorizedOperationsOfUnknownTopic(t *scenario.T) {
	name := t.Name("missing")
	t.Each(kmsg.Metadata, 8, 13, func(v int16) {
		req := kmsg.NewPtrMetadataRequest()
		req.IncludeTopicAuthorizedOperations = true
		rt := kmsg.NewMetadataRequestTopic()
		rt.Topic = &name
		req.Topics = append(req.Topics, rt)
		got := scenario.One(t, "topics", scenario.Ask[*kmsg.MetadataResponse](t, v, req).Topics)
		t.Code("metadata", got.ErrorCode, kerr.UnknownTopicOrPartition)
		scenario.Equal(t, "operations", got.AuthorizedOperations, scenario.TopicOperations)
	})
}
