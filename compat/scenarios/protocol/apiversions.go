package protocol

import (
	"encoding/binary"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// apiversionsScenarios test ApiVersions.
var apiversionsScenarios = []scenario.Scenario{
	{ID: "protocol.api-versions.unknown-version", Level: scenario.Core, Rule: "The broker responds to an unknown version of ApiVersions in version 0 with UNSUPPORTED_VERSION and keeps the connection open.", Sources: []string{"KIP-511"}, Run: testAPIVersionsWithTooNewVersion},
	{ID: "protocol.api-versions.header", Level: scenario.Core, Rule: "The response header of ApiVersions never has tagged fields.", Sources: []string{"KIP-511"}, Run: testAPIVersionsHeaderHasNoTags},
	{ID: "protocol.api-versions.software", Level: scenario.Detail, Rule: "ApiVersions rejects an invalid software name or version of the client.", Sources: []string{"KIP-511"}, Run: testValidatesClientNameAndVersion},
	{ID: "protocol.api-versions.features", Level: scenario.Detail, Rule: "From version 3 ApiVersions returns supported and finalized features; version 3 leaves out those with minimum level 0.", Sources: []string{"KIP-584", "KAFKA-17492"}, Since: "4.0", Run: testAPIVersionsReturnsFeatures},
	{ID: "protocol.api-versions.same-in-all", Level: scenario.Core, Rule: "Every version of ApiVersions returns the same APIs.", Sources: []string{"KIP-35"}, Run: testAPIListIsSameInAllVersions},
	{ID: "protocol.api-versions.produce-0", Level: scenario.Core, Rule: "The broker advertises Produce from version 0, because older versions of librdkafka otherwise disable compression.", Sources: []string{"KAFKA-18659"}, Since: "4.0", Run: testAdvertisesProduceV0},
	{ID: "protocol.api-versions.join-0", Level: scenario.Core, Rule: "The broker advertises JoinGroup from version 0, because old librdkafka needs it.", Sources: []string{"KAFKA-19444"}, Since: "4.0.1", Run: testAdvertisesJoinGroupV0},
	{ID: "protocol.api-versions.all-fields", Level: scenario.Detail, Rule: "For an invalid software name ApiVersions returns only INVALID_REQUEST.", Sources: []string{"KIP-511"}, Run: testAPIVersionsErrorResponse},
	{ID: "protocol.api-versions.expected-node", Level: scenario.Core, Rule: "ApiVersions 5 returns REBOOTSTRAP_REQUIRED if the client expects another cluster or node.", Sources: []string{"KIP-1242"}, Since: "4.4", Run: testAPIVersionsChecksClusterAndNodeID},
}

func requestAPIVersions(t *scenario.T, c *scenario.Conn, version int16) *kmsg.ApiVersionsResponse {
	req := kmsg.NewPtrApiVersionsRequest()
	req.ClientSoftwareName, req.ClientSoftwareVersion = "moldau-compat", "1.0"
	req.SetVersion(version)
	resp, err := c.RoundTrip(req)
	if err != nil {
		t.Fatalf("ApiVersions version %d: %v", version, err)
	}
	return resp.(*kmsg.ApiVersionsResponse)
}

func testAPIVersionsWithTooNewVersion(t *scenario.T) {
	for _, v := range []int16{99, 127, 32767} {
		c := t.Dial()
		frame := []byte{0, 0, 0, 0, 0, 18, 0, 0, 0, 0, 0, 77, 255, 255, 0, 0, 0, 0}
		binary.BigEndian.PutUint32(frame, uint32(len(frame)-4))
		binary.BigEndian.PutUint16(frame[6:], uint16(v))
		t.MustSendRaw(c, frame)
		b, err := c.ReadFrame()
		if err != nil {
			t.Fatalf("version %d: %v", v, err)
		}
		scenario.RequireEqual(t, "correlation id", binary.BigEndian.Uint32(b), 77)
		resp := kmsg.NewPtrApiVersionsResponse()
		t.RequireNoError("a body of version 0", resp.ReadFrom(b[4:]))
		t.RequireErrorCode("ApiVersions", resp.ErrorCode, kerr.UnsupportedVersion)
		// In this error response, Kafka lists only the supported versions of ApiVersions
		// itself (ApiVersionsRequest.getErrorResponse).
		at := slices.IndexFunc(resp.ApiKeys, func(k kmsg.ApiVersionsResponseApiKey) bool { return k.ApiKey == 18 })
		if at < 0 || resp.ApiKeys[at].MaxVersion < 3 {
			t.Fatalf("the response lacks the versions of ApiVersions: %s", scenario.FormatValue(resp.ApiKeys))
		}
		t.RequireNoErrorCode("the connection is still open", requestAPIVersions(t, c, 3).ErrorCode)
	}
}

func testAPIVersionsHeaderHasNoTags(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.ApiVersions, 0, 5, func(v int16) {
		t.RequireNoErrorCode("ApiVersions", requestAPIVersions(t, t.Dial(), v).ErrorCode)
	})
}

func testValidatesClientNameAndVersion(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.ApiVersions, 3, 5, func(v int16) {
		for _, bad := range [][2]string{{"", "1.0"}, {"moldau", ""}, {"-moldau", "1"}, {"mol dau", "1"}, {"moldau", "1."}, {"möldau", "1"}} {
			req := kmsg.NewPtrApiVersionsRequest()
			req.ClientSoftwareName, req.ClientSoftwareVersion = bad[0], bad[1]
			resp := scenario.RoundTripOnConn[*kmsg.ApiVersionsResponse](t, t.Dial(), v, req)
			t.RequireErrorCode(bad[0]+" "+bad[1], resp.ErrorCode, kerr.InvalidRequest)
			scenario.RequireEqual(t, "keys", len(resp.ApiKeys), 0)
		}
		t.RequireNoErrorCode("a valid name", requestAPIVersions(t, t.Dial(), v).ErrorCode)
	})
}

func testAPIVersionsReturnsFeatures(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.ApiVersions, 3, 5, func(v int16) {
		resp := requestAPIVersions(t, t.Dial(), v)
		supported := map[string][2]int16{}
		for _, f := range resp.SupportedFeatures {
			supported[f.Name] = [2]int16{f.MinVersion, f.MaxVersion}
		}
		finalized := map[string]int16{}
		for _, f := range resp.FinalizedFeatures {
			finalized[f.Name] = f.MaxVersionLevel
			scenario.RequireEqual(t, f.Name+" finalized minimum", f.MinVersionLevel, f.MaxVersionLevel)
		}
		if resp.FinalizedFeaturesEpoch < 0 {
			t.Fatalf("finalized features epoch %d", resp.FinalizedFeaturesEpoch)
		}
		if supported["metadata.version"][0] < 7 || finalized["metadata.version"] < 7 {
			t.Fatalf("metadata.version: supported %v, finalized %d", supported["metadata.version"], finalized["metadata.version"])
		}
		for name, levels := range supported {
			if v < 4 && levels[0] == 0 {
				t.Fatalf("%s has minimum 0, which clients reject in version 3", name)
			}
		}
		if t.HasAPIVersion(kmsg.ConsumerGroupHeartbeat, 0) {
			_, told := supported["group.version"]
			scenario.RequireEqual(t, "group.version, whose minimum is 0, is in the response", told, v >= 4)
			scenario.RequireEqual(t, "group.version finalized", finalized["group.version"], 1)
		}
	})
}

func testAPIListIsSameInAllVersions(t *scenario.T) {
	want := requestAPIVersions(t, t.Conn(), 0).ApiKeys
	t.ForEachAPIVersion(kmsg.ApiVersions, 1, 5, func(v int16) {
		got := map[int16][2]int16{}
		for _, k := range requestAPIVersions(t, t.Conn(), v).ApiKeys {
			got[k.ApiKey] = [2]int16{k.MinVersion, k.MaxVersion}
		}
		scenario.RequireEqual(t, "keys", len(got), len(want))
		for _, k := range want {
			scenario.RequireEqual(t, kmsg.NameForKey(k.ApiKey), got[k.ApiKey], [2]int16{k.MinVersion, k.MaxVersion})
		}
	})
}

func testAdvertisesProduceV0(t *scenario.T) {
	scenario.RequireEqual(t, "lowest advertised", t.AdvertisedVersions(kmsg.Produce).MinVersion, 0)
	topic := t.CreateUniqueTopic(1)
	t.CheckDetails(func() {
		for v := range int16(3) {
			c := t.Dial()
			t.SendRequest(c, v, t.NewProduceRequest(v, -1, topic, scenario.PartitionToProduce{Partition: 0, Records: scenario.NewBatchFromValues("a").Bytes()}))
			t.RequireConnClosed(c)
		}
		scenario.RequireEqual(t, "end of the log", t.EndOffset(topic), 0)
	})
}

func testAdvertisesJoinGroupV0(t *scenario.T) {
	scenario.RequireEqual(t, "lowest advertised", t.AdvertisedVersions(kmsg.JoinGroup).MinVersion, 0)
}

func testAPIVersionsErrorResponse(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.ApiVersions, 3, 5, func(v int16) {
		req := kmsg.NewPtrApiVersionsRequest()
		req.ClientSoftwareName, req.ClientSoftwareVersion = "-", "1"
		scenario.RequireEqualFields(t, "ApiVersions", scenario.RoundTripOnConn[*kmsg.ApiVersionsResponse](t, t.Dial(), v, req), scenario.BuildPtrWithDefaults(func(r *kmsg.ApiVersionsResponse) {
			r.ErrorCode = kerr.InvalidRequest.Code
		}))
	})
}

func testAPIVersionsChecksClusterAndNodeID(t *scenario.T) {
	cluster := scenario.RoundTrip[*kmsg.DescribeClusterResponse](t, 0, kmsg.NewPtrDescribeClusterRequest()).ClusterID
	t.ForEachAPIVersion(kmsg.ApiVersions, 5, 5, func(v int16) {
		expect := func(cluster *string, node int32) int16 {
			req := &kmsg.ApiVersionsRequest{ClientSoftwareName: "moldau-compat", ClientSoftwareVersion: "1", ClusterID: cluster, NodeID: node}
			return scenario.RoundTripOnConn[*kmsg.ApiVersionsResponse](t, t.Dial(), v, req).ErrorCode
		}
		t.RequireNoErrorCode("this node", expect(&cluster, t.CurrentBrokerID()))
		t.RequireErrorCode("another node", expect(&cluster, t.CurrentBrokerID()+1), kerr.RebootstrapRequired)
		t.RequireErrorCode("another cluster", expect(new("other"), t.CurrentBrokerID()), kerr.RebootstrapRequired)
		t.RequireErrorCode("only the cluster", expect(&cluster, -1), kerr.InvalidRequest)
		t.RequireErrorCode("only the node", expect(nil, t.CurrentBrokerID()), kerr.InvalidRequest)
	})
}
