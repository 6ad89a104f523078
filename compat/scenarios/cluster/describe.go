package cluster

import (
	"fmt"
	"math"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// describeScenarios test DescribeCluster and other requests about the whole cluster.
var describeScenarios = []scenario.Scenario{
	{ID: "cluster.describe", Level: scenario.Core, Rule: "DescribeCluster returns the cluster id, the brokers and a controller.", Sources: []string{"KIP-700"}, Run: testDescribeCluster},
	{ID: "cluster.describe.operations", Level: scenario.Detail, Rule: "DescribeCluster returns authorized operations if the request asks for them.", Sources: []string{"KIP-700"}, Run: testClusterAuthorizedOperations},
	{ID: "cluster.describe.endpoint-type", Level: scenario.Detail, Rule: "A broker returns MISMATCHED_ENDPOINT_TYPE if DescribeCluster asks for controllers, and UNSUPPORTED_ENDPOINT_TYPE for unknown types.", Sources: []string{"KIP-919"}, Since: "3.7", Run: testDescribeClusterEndpointType},
	{ID: "cluster.acls.disabled", Level: scenario.Core, Rule: "Without an authorizer DescribeAcls returns SECURITY_DISABLED.", Sources: []string{"AclApis.scala"}, Run: testDescribeACLsWithoutAuthorizer},
	{ID: "cluster.features.update", Level: scenario.Detail, Rule: "UpdateFeatures rejects unknown features and unsupported levels.", Sources: []string{"KIP-584", "KIP-1022"}, Run: testUpdateFeaturesErrors},
	{ID: "cluster.describe.all-fields", Level: scenario.Detail, Rule: "DescribeCluster returns the same brokers as Metadata, and none with an error about the endpoint type.", Sources: []string{"KIP-700", "KIP-919", "KIP-1073"}, Run: testDescribeClusterResponse},
	{ID: "cluster.acls.disabled.all-fields", Level: scenario.Detail, Rule: "Without an authorizer DescribeAcls returns SECURITY_DISABLED and a message.", Sources: []string{"AclApis.scala"}, Run: testDescribeACLsResponse},
}

func testDescribeCluster(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.DescribeCluster, 0, 2, func(v int16) {
		req := &kmsg.DescribeClusterRequest{EndpointType: 1}
		resp := scenario.RoundTrip[*kmsg.DescribeClusterResponse](t, v, req)
		t.RequireNoErrorCode("describe", resp.ErrorCode)
		if resp.ClusterID == "" {
			t.Fatalf("there is no cluster id")
		}
		if v >= 1 {
			scenario.RequireEqual(t, "endpoint type", resp.EndpointType, 1)
		}
		ids := map[int32]bool{}
		for _, b := range resp.Brokers {
			ids[b.NodeID] = true
			scenario.RequireEqual(t, "fenced", b.IsFenced, false)
			if b.Host == "" || b.Port <= 0 {
				t.Fatalf("broker %d at host %q port %d", b.NodeID, b.Host, b.Port)
			}
		}
		scenario.RequireEqual(t, "this broker is in the response", ids[t.CurrentBrokerID()], true)
		scenario.RequireEqual(t, "the controller is a broker", ids[resp.ControllerID], true)
		scenario.CheckDetail(t, "operations not asked for", resp.ClusterAuthorizedOperations, math.MinInt32)
	})
}

func testClusterAuthorizedOperations(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.DescribeCluster, 0, 2, func(v int16) {
		req := &kmsg.DescribeClusterRequest{EndpointType: 1, IncludeClusterAuthorizedOperations: true}
		got := scenario.RoundTrip[*kmsg.DescribeClusterResponse](t, v, req).ClusterAuthorizedOperations
		if got&^(1<<13|1<<14) != scenario.ClusterOperations {
			t.Fatalf("operations: got %b, want %b", got, scenario.ClusterOperations)
		}
	})
}

func testDescribeClusterEndpointType(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.DescribeCluster, 1, 2, func(v int16) {
		for endpoint, want := range scenario.InOrder(map[int8]*kerr.Error{2: kerr.MismatchedEndpointType, 3: kerr.UnsupportedEndpointType, 0: kerr.UnsupportedEndpointType}) {
			req := &kmsg.DescribeClusterRequest{EndpointType: endpoint}
			resp := scenario.RoundTrip[*kmsg.DescribeClusterResponse](t, v, req)
			t.RequireErrorCode(fmt.Sprint("endpoint type ", endpoint), resp.ErrorCode, want)
			t.CheckErrorMessage(resp.ErrorMessage, "")
		}
	})
}

func testDescribeACLsWithoutAuthorizer(t *scenario.T) {
	t.RequireNoAuthorizer()
	t.ForEachAPIVersion(kmsg.DescribeACLs, 0, 3, func(v int16) {
		req := kmsg.NewPtrDescribeACLsRequest()
		req.ResourceType, req.ResourcePatternType = kmsg.ACLResourceTypeAny, kmsg.ACLResourcePatternTypeAny
		req.Operation, req.PermissionType = kmsg.ACLOperationAny, kmsg.ACLPermissionTypeAny
		resp := scenario.RoundTrip[*kmsg.DescribeACLsResponse](t, v, req)
		t.RequireErrorCode("describe", resp.ErrorCode, kerr.SecurityDisabled)
		t.CheckErrorMessage(resp.ErrorMessage, "")
		scenario.RequireEqual(t, "resources", len(resp.Resources), 0)
	})
}

func testUpdateFeaturesErrors(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.UpdateFeatures, 0, 2, func(v int16) {
		for _, f := range []struct {
			name  string
			level int16
		}{{"no.such.feature", 1}, {"metadata.version", 30000}, {"metadata.version", -1}} {
			req := kmsg.NewPtrUpdateFeaturesRequest()
			u := kmsg.UpdateFeaturesRequestFeatureUpdate{Feature: f.name, MaxVersionLevel: f.level, UpgradeType: 1}
			req.FeatureUpdates = append(req.FeatureUpdates, u)
			req.ValidateOnly = v >= 1
			resp := scenario.RoundTrip[*kmsg.UpdateFeaturesResponse](t, v, req)
			code := resp.ErrorCode
			for _, r := range resp.Results {
				code = r.ErrorCode
			}
			t.RequireErrorCode(fmt.Sprint(f), code, kerr.InvalidUpdateVersion)
		}
	})
}

func testDescribeClusterResponse(t *scenario.T) {
	id := scenario.RoundTrip[*kmsg.MetadataResponse](t, t.NewestAPIVersion(kmsg.Metadata, 9), scenario.NewMetadataRequest()).ClusterID
	t.ForEachAPIVersion(kmsg.DescribeCluster, 0, 2, func(v int16) {
		req := &kmsg.DescribeClusterRequest{EndpointType: 1}
		want := scenario.BuildPtrWithDefaults(func(r *kmsg.DescribeClusterResponse) {
			r.EndpointType, r.ClusterID, r.ClusterAuthorizedOperations = 1, *id, scenario.NotAsked
			for _, b := range t.Brokers() {
				r.Brokers = append(r.Brokers, scenario.BuildWithDefaults(func(rb *kmsg.DescribeClusterResponseBroker) {
					rb.NodeID, rb.Host, rb.Port, rb.Rack = b.NodeID, b.Host, b.Port, b.Rack
				}))
			}
		})
		check := func(what string) {
			got := scenario.RoundTrip[*kmsg.DescribeClusterResponse](t, v, req)
			scenario.SortBy(got.Brokers, func(x kmsg.DescribeClusterResponseBroker) int32 { return x.NodeID })
			// Kafka reports an arbitrary broker as the controller, so accept any broker id.
			scenario.RequireEqual(t, "the controller is a broker", slices.ContainsFunc(want.Brokers, func(b kmsg.DescribeClusterResponseBroker) bool { return b.NodeID == got.ControllerID }), true)
			want.ControllerID = got.ControllerID
			scenario.RequireEqualFields(t, what, got, want)
		}
		check("brokers")
		if v >= 2 {
			req.IncludeFencedBrokers = true
			check("fenced brokers too")
		}
		if v < 1 {
			return
		}
		for endpoint, says := range scenario.InOrder(map[int8]string{2: "The request was sent to an endpoint of type BROKER, but we wanted an endpoint of type CONTROLLER", 3: "Unsupported endpoint type 3", 0: "Unsupported endpoint type 0"}) {
			req.EndpointType = endpoint
			scenario.RequireEqualFields(t, "endpoints of type "+strconv.Itoa(int(endpoint)), scenario.RoundTrip[*kmsg.DescribeClusterResponse](t, v, req), scenario.BuildPtrWithDefaults(func(r *kmsg.DescribeClusterResponse) {
				r.ErrorCode, r.ErrorMessage = kerr.UnsupportedEndpointType.Code, &says
				if endpoint == 2 {
					r.ErrorCode = kerr.MismatchedEndpointType.Code
				}
				r.EndpointType, r.ControllerID, r.ClusterAuthorizedOperations = 1, -1, scenario.NotAsked
			}))
		}
	})
}

func testDescribeACLsResponse(t *scenario.T) {
	t.RequireNoAuthorizer()
	t.ForEachAPIVersion(kmsg.DescribeACLs, 0, 3, func(v int16) {
		req := kmsg.NewPtrDescribeACLsRequest()
		req.ResourceType, req.ResourcePatternType = kmsg.ACLResourceTypeAny, kmsg.ACLResourcePatternTypeAny
		req.Operation, req.PermissionType = kmsg.ACLOperationAny, kmsg.ACLPermissionTypeAny
		scenario.RequireEqualFields(t, "DescribeACLs", scenario.RoundTrip[*kmsg.DescribeACLsResponse](t, v, req), &kmsg.DescribeACLsResponse{
			ErrorCode: kerr.SecurityDisabled.Code, ErrorMessage: new("No Authorizer is configured on the broker"),
		})
	})
}
