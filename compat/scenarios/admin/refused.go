package admin

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// refusedScenarios test requests that a single broker without an authorizer rejects.
var refusedScenarios = []scenario.Scenario{
	{ID: "admin.unregister.unknown", Level: scenario.Detail, Rule: "UnregisterBroker returns BROKER_ID_NOT_REGISTERED for a broker that is not registered.", Sources: []string{"KIP-631"}, Run: testUnregisterUnknownBroker},
	{ID: "admin.move-log-dir.errors", Level: scenario.Detail, Rule: "AlterReplicaLogDirs returns LOG_DIR_NOT_FOUND for a directory that is not a log directory.", Sources: []string{"KIP-113"}, Run: testMoveReplicaToUnknownLogDir},
	{ID: "admin.acls.disabled", Level: scenario.Core, Rule: "Without an authorizer CreateAcls and DeleteAcls return SECURITY_DISABLED for each ACL.", Sources: []string{"AclApis.scala"}, Run: testAlterACLsWithoutAuthorizer},
	{ID: "admin.unregister.unknown-controller", Level: scenario.Detail, Rule: "UnregisterController returns CONTROLLER_ID_NOT_REGISTERED for a controller that is not registered.", Sources: []string{"KIP-1312"}, Since: "4.4", Run: testUnregisterUnknownController},
}

func testUnregisterUnknownBroker(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.UnregisterBroker, 0, 0, func(v int16) {
		req := &kmsg.UnregisterBrokerRequest{BrokerID: 4711}
		t.RequireErrorCode("unregister", scenario.RoundTrip[*kmsg.UnregisterBrokerResponse](t, v, req).ErrorCode, kerr.BrokerIDNotRegistered)
	})
}

func testMoveReplicaToUnknownLogDir(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.ForEachAPIVersion(kmsg.AlterReplicaLogDirs, 0, 2, func(v int16) {
		move := func(dir, topic string, partition int32) int16 {
			req := &kmsg.AlterReplicaLogDirsRequest{Dirs: []kmsg.AlterReplicaLogDirsRequestDir{{
				Dir: dir, Topics: []kmsg.AlterReplicaLogDirsRequestDirTopic{{Topic: topic, Partitions: []int32{partition}}},
			}}}
			resp := scenario.RoundTrip[*kmsg.AlterReplicaLogDirsResponse](t, v, req)
			return scenario.RequireOneElement(t, "partitions", scenario.RequireOneElement(t, "topics", resp.Topics).Partitions).ErrorCode
		}
		t.RequireErrorCode("no such directory", move("/no/such/directory", topic, 0), kerr.LogDirNotFound)
		var dir string
		for _, d := range scenario.RoundTrip[*kmsg.DescribeLogDirsResponse](t, t.NewestAPIVersion(kmsg.DescribeLogDirs, 2), kmsg.NewPtrDescribeLogDirsRequest()).Dirs {
			dir = d.Dir
		}
		t.RequireNoErrorCode("its current log directory", move(dir, topic, 0))
		t.RequireErrorCode("unknown topic", move(dir, t.UniqueName("missing"), 0), kerr.UnknownTopicOrPartition)
	})
}

func testAlterACLsWithoutAuthorizer(t *scenario.T) {
	t.RequireNoAuthorizer()
	t.ForEachAPIVersion(kmsg.CreateACLs, 0, 3, func(v int16) {
		req := kmsg.NewPtrCreateACLsRequest()
		c := kmsg.NewCreateACLsRequestCreation()
		c.ResourceType, c.ResourceName, c.ResourcePatternType = kmsg.ACLResourceTypeTopic, "t", kmsg.ACLResourcePatternTypeLiteral
		c.Principal, c.Host, c.Operation, c.PermissionType = "User:a", "*", kmsg.ACLOperationRead, kmsg.ACLPermissionTypeAllow
		req.Creations = append(req.Creations, c)
		t.RequireErrorCode("create", scenario.RequireOneElement(t, "results", scenario.RoundTrip[*kmsg.CreateACLsResponse](t, v, req).Results).ErrorCode, kerr.SecurityDisabled)
	})
	t.ForEachAPIVersion(kmsg.DeleteACLs, 0, 3, func(v int16) {
		req := kmsg.NewPtrDeleteACLsRequest()
		f := kmsg.NewDeleteACLsRequestFilter()
		f.ResourceType, f.ResourcePatternType = kmsg.ACLResourceTypeAny, kmsg.ACLResourcePatternTypeAny
		f.Operation, f.PermissionType = kmsg.ACLOperationAny, kmsg.ACLPermissionTypeAny
		req.Filters = append(req.Filters, f)
		t.RequireErrorCode("delete", scenario.RequireOneElement(t, "results", scenario.RoundTrip[*kmsg.DeleteACLsResponse](t, v, req).Results).ErrorCode, kerr.SecurityDisabled)
	})
}

func testUnregisterUnknownController(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.UnregisterController, 0, 0, func(v int16) {
		resp := scenario.RoundTrip[*kmsg.UnregisterControllerResponse](t, v, &kmsg.UnregisterControllerRequest{ControllerID: 4711})
		t.RequireErrorCode("unregister", resp.ErrorCode, kerr.ControllerIDNotRegistered)
		t.CheckErrorMessage(resp.ErrorMessage, "Controller ID 4711 is not currently registered.")
	})
}
