package groups

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// coordinatorScenarios test finding coordinators.
var coordinatorScenarios = []scenario.Scenario{
	{ID: "groups.coordinator.find", Level: scenario.Core, Rule: "In every version FindCoordinator returns the broker, from version 4 for several keys at once.", Sources: []string{"KIP-699"}, Run: testFindCoordinator},
	{ID: "groups.coordinator.key-type", Level: scenario.Detail, Rule: "FindCoordinator returns INVALID_REQUEST for an unknown key type.", Sources: []string{"KafkaApis.scala"}, Run: testFindCoordinatorUnknownKeyType},
	{ID: "groups.coordinator.share-key", Level: scenario.Detail, Rule: "FindCoordinator returns INVALID_REQUEST for a share group key that is not group:topic:partition.", Sources: []string{"KIP-932"}, Since: "4.1", Run: testRejectsInvalidShareGroupKey},
	{ID: "groups.coordinator.transactions", Level: scenario.Core, Rule: "FindCoordinator returns a coordinator for a transactional id.", Sources: []string{"KIP-98"}, Run: testFindTransactionCoordinator},
	{ID: "groups.coordinator.all-fields", Level: scenario.Detail, Rule: "FindCoordinator returns the node, host and port of the coordinator of a group or transactional id, from version 4 of several in their order.", Sources: []string{"KIP-699"}, Run: testFindCoordinatorResponse},
}

func testFindCoordinator(t *scenario.T) {
	group := t.NewGroupID()
	t.ForEachAPIVersion(kmsg.FindCoordinator, 0, 6, func(v int16) {
		req := &kmsg.FindCoordinatorRequest{CoordinatorKey: group, CoordinatorKeys: []string{group, "another"}}
		resp := scenario.RoundTrip[*kmsg.FindCoordinatorResponse](t, v, req)
		if v < 4 {
			t.RequireNoErrorCode("find", resp.ErrorCode)
			scenario.RequireEqual(t, "node", resp.NodeID, t.CurrentBrokerID())
			if resp.Host == "" || resp.Port <= 0 {
				t.Fatalf("host %q port %d", resp.Host, resp.Port)
			}
			return
		}
		scenario.RequireEqual(t, "coordinators", len(resp.Coordinators), 2)
		for i, c := range resp.Coordinators {
			t.RequireNoErrorCode("find", c.ErrorCode)
			scenario.RequireEqual(t, "key", c.Key, req.CoordinatorKeys[i])
			scenario.RequireEqual(t, "node", c.NodeID, t.CurrentBrokerID())
			if c.Host == "" || c.Port <= 0 {
				t.Fatalf("host %q port %d", c.Host, c.Port)
			}
		}
	})
}

func testFindCoordinatorUnknownKeyType(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.FindCoordinator, 1, 6, func(v int16) {
		req := &kmsg.FindCoordinatorRequest{CoordinatorKey: "k", CoordinatorKeys: []string{"k"}, CoordinatorType: 3}
		resp := scenario.RoundTrip[*kmsg.FindCoordinatorResponse](t, v, req)
		if v < 4 {
			t.RequireErrorCode("find", resp.ErrorCode, kerr.InvalidRequest)
			return
		}
		c := scenario.RequireOneElement(t, "coordinators", resp.Coordinators)
		t.RequireErrorCode("find", c.ErrorCode, kerr.InvalidRequest)
		scenario.RequireEqual(t, "node", c.NodeID, -1)
		scenario.RequireEqual(t, "host", c.Host, "")
		scenario.RequireEqual(t, "port", c.Port, -1)
	})
}

func testRejectsInvalidShareGroupKey(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.FindCoordinator, 1, 6, func(v int16) {
		req := &kmsg.FindCoordinatorRequest{CoordinatorKey: "nonsense", CoordinatorKeys: []string{"nonsense"}, CoordinatorType: 2}
		resp := scenario.RoundTrip[*kmsg.FindCoordinatorResponse](t, v, req)
		code := resp.ErrorCode
		if v >= 4 {
			code = scenario.RequireOneElement(t, "coordinators", resp.Coordinators).ErrorCode
		}
		t.RequireErrorCode("find", code, kerr.InvalidRequest)
	})
}

func testFindTransactionCoordinator(t *scenario.T) {
	if !t.HasAPIVersion(kmsg.AddPartitionsToTxn, 0) {
		t.SkipNotOffered("transactions are not served")
	}
	id := t.UniqueName("x")
	t.ForEachAPIVersion(kmsg.FindCoordinator, 1, 6, func(v int16) {
		find := func(key string) (code int16, node int32) {
			req := &kmsg.FindCoordinatorRequest{CoordinatorKey: key, CoordinatorKeys: []string{key}, CoordinatorType: 1}
			resp := scenario.RoundTrip[*kmsg.FindCoordinatorResponse](t, v, req)
			if v < 4 {
				return resp.ErrorCode, resp.NodeID
			}
			c := scenario.RequireOneElement(t, "coordinators", resp.Coordinators)
			return c.ErrorCode, c.NodeID
		}
		t.WaitUntil("a coordinator", func() bool { code, node := find(id); return code == 0 && node == t.CurrentBrokerID() })
		code, _ := find("")
		t.CheckDetails(func() { t.RequireNoErrorCode("an empty id", code) })
	})
}

func testFindCoordinatorResponse(t *scenario.T) {
	group, txnID, b := t.NewGroupID(), t.NewTransactionalID(), t.CurrentBrokerMetadata()
	t.ForEachAPIVersion(kmsg.FindCoordinator, 0, 6, func(v int16) {
		for kind, key := range []string{group, txnID} {
			if kind == 1 && v == 0 {
				continue
			}
			req := kmsg.NewPtrFindCoordinatorRequest()
			req.CoordinatorType, req.CoordinatorKey, req.CoordinatorKeys = int8(kind), key, []string{key, key + ".2"}
			want := &kmsg.FindCoordinatorResponse{ErrorMessage: new("NONE"), NodeID: b.NodeID, Host: b.Host, Port: b.Port}
			for _, k := range req.CoordinatorKeys {
				want.Coordinators = append(want.Coordinators, scenario.BuildWithDefaults(func(c *kmsg.FindCoordinatorResponseCoordinator) {
					c.Key, c.NodeID, c.Host, c.Port, c.ErrorMessage = k, b.NodeID, b.Host, b.Port, new("")
				}))
			}
			scenario.RequireEqualFields(t, "the coordinator of "+key, scenario.RoundTrip[*kmsg.FindCoordinatorResponse](t, v, req), want)
			if v < 1 {
				continue
			}
			req.CoordinatorType, req.CoordinatorKeys = 9, []string{key}
			refused := kmsg.NewPtrFindCoordinatorResponse()
			refused.ErrorCode, refused.ErrorMessage, refused.NodeID, refused.Port = kerr.InvalidRequest.Code, new(invalidRequest), -1, -1
			refused.Coordinators = []kmsg.FindCoordinatorResponseCoordinator{scenario.BuildWithDefaults(func(c *kmsg.FindCoordinatorResponseCoordinator) {
				c.Key, c.ErrorCode, c.ErrorMessage, c.NodeID, c.Port = key, kerr.InvalidRequest.Code, new(invalidRequest), -1, -1
			})}
			scenario.RequireEqualFields(t, "an unknown resource type", scenario.RoundTrip[*kmsg.FindCoordinatorResponse](t, v, req), refused)
		}
	})
}

const invalidRequest = "This most likely occurs because of a request being malformed by the client library or the message was sent to an incompatible broker. See the broker logs for more details."
