package admin

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// electScenarios test ElectLeaders.
var electScenarios = []scenario.Scenario{
	{ID: "admin.elect.not-needed", Level: scenario.Core, Rule: "ElectLeaders returns ELECTION_NOT_NEEDED for a partition whose preferred leader leads, and leaves it out if the request names no partitions.", Sources: []string{"KIP-460"}, Run: testElectionNotNeeded},
	{ID: "admin.elect.unknown", Level: scenario.Core, Rule: "ElectLeaders returns UNKNOWN_TOPIC_OR_PARTITION for a partition that does not exist.", Sources: []string{"KIP-460"}, Run: testElectLeadersUnknownPartition},
	{ID: "admin.elect.type", Level: scenario.Detail, Rule: "ElectLeaders returns INVALID_REQUEST for an unknown type of election, at the top and for each partition.", Sources: []string{"KIP-460"}, Run: testRejectsUnknownElectionType},
	{ID: "admin.elect.all-fields", Level: scenario.Detail, Rule: "In every version ElectLeaders returns an error code and a message for each partition.", Sources: []string{"KIP-460"}, Run: testElectLeadersResponse},
}

func electLeaders(t *scenario.T, version int16, kind int8, topics map[string][]int32) *kmsg.ElectLeadersResponse {
	req := kmsg.NewPtrElectLeadersRequest()
	req.ElectionType = kind
	for name, partitions := range scenario.InOrder(topics) {
		req.Topics = append(req.Topics, kmsg.ElectLeadersRequestTopic{Topic: name, Partitions: partitions})
	}
	return scenario.RoundTrip[*kmsg.ElectLeadersResponse](t, version, req)
}

func testElectionNotNeeded(t *scenario.T) {
	topic := t.CreateUniqueTopic(2)
	t.ForEachAPIVersion(kmsg.ElectLeaders, 0, 2, func(v int16) {
		for kind := range int8(2) {
			if v == 0 && kind > 0 {
				continue
			}
			resp := electLeaders(t, v, kind, map[string][]int32{topic: {0, 1}})
			t.RequireNoErrorCode("elect", resp.ErrorCode)
			rt := scenario.RequireOneElement(t, "topics", resp.Topics)
			scenario.RequireEqual(t, "partitions", len(rt.Partitions), 2)
			for _, p := range rt.Partitions {
				t.RequireErrorCode(fmt.Sprint("partition ", p.Partition), p.ErrorCode, kerr.ElectionNotNeeded)
			}
		}
		resp := electLeaders(t, v, 0, nil)
		t.RequireNoErrorCode("elect all", resp.ErrorCode)
		for _, rt := range resp.Topics {
			if rt.Topic == topic {
				scenario.RequireEqual(t, "partitions told", len(rt.Partitions), 0)
			}
		}
	})
}

func testElectLeadersUnknownPartition(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.ForEachAPIVersion(kmsg.ElectLeaders, 0, 2, func(v int16) {
		for name, partition := range scenario.InOrder(map[string]int32{topic: 7, t.UniqueName("missing"): 0}) {
			resp := electLeaders(t, v, 0, map[string][]int32{name: {partition}})
			p := scenario.RequireOneElement(t, "partitions", scenario.RequireOneElement(t, "topics", resp.Topics).Partitions)
			t.RequireErrorCode(name, p.ErrorCode, kerr.UnknownTopicOrPartition)
		}
	})
}

func testRejectsUnknownElectionType(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.ForEachAPIVersion(kmsg.ElectLeaders, 1, 2, func(v int16) {
		for _, name := range []string{topic, t.UniqueName("missing")} {
			resp := electLeaders(t, v, 2, map[string][]int32{name: {0}})
			t.RequireErrorCode("elect", resp.ErrorCode, kerr.InvalidRequest)
			p := scenario.RequireOneElement(t, "partitions", scenario.RequireOneElement(t, "topics", resp.Topics).Partitions)
			t.RequireErrorCode("partition", p.ErrorCode, kerr.InvalidRequest)
			t.CheckErrorMessage(p.ErrorMessage, "2")
		}
		resp := electLeaders(t, v, 2, nil)
		t.RequireErrorCode("elect all", resp.ErrorCode, kerr.InvalidRequest)
		scenario.RequireEqual(t, "topics", len(resp.Topics), 0)
	})
}

func testElectLeadersResponse(t *scenario.T) {
	topic, missing := t.CreateUniqueTopic(2), t.UniqueName("missing")
	t.ForEachAPIVersion(kmsg.ElectLeaders, 0, 2, func(v int16) {
		got := electLeaders(t, v, 0, map[string][]int32{topic: {0, 2, -1}, missing: {0}})
		answered := func(n int32, e *kerr.Error, says string) kmsg.ElectLeadersResponseTopicPartition {
			return kmsg.ElectLeadersResponseTopicPartition{Partition: n, ErrorCode: e.Code, ErrorMessage: &says}
		}
		want := &kmsg.ElectLeadersResponse{Topics: []kmsg.ElectLeadersResponseTopic{
			{Topic: topic, Partitions: []kmsg.ElectLeadersResponseTopicPartition{
				answered(-1, kerr.UnknownTopicOrPartition, "No such partition as "+topic+"--1"),
				answered(0, kerr.ElectionNotNeeded, "Leader election not needed for topic partition."),
				answered(2, kerr.UnknownTopicOrPartition, "No such partition as "+topic+"-2"),
			}},
			{Topic: missing, Partitions: []kmsg.ElectLeadersResponseTopicPartition{answered(0, kerr.UnknownTopicOrPartition, "No such topic as "+missing)}},
		}}
		for _, r := range []*kmsg.ElectLeadersResponse{got, want} {
			scenario.SortBy(r.Topics, func(rt kmsg.ElectLeadersResponseTopic) string { return rt.Topic })
			for _, rt := range r.Topics {
				scenario.SortBy(rt.Partitions, func(p kmsg.ElectLeadersResponseTopicPartition) int32 { return p.Partition })
			}
		}
		scenario.RequireEqualFields(t, "ElectLeaders", got, want)
	})
}
