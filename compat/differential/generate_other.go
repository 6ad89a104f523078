package differential

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

var otherActions = []weightedFuzzAction{
	{kmsg.FindCoordinator, 2, (*requestGenerator).generateFindCoordinator},
	{kmsg.DescribeCluster, 1, (*requestGenerator).generateDescribeCluster},
	{kmsg.DescribeACLs, 1, (*requestGenerator).generateDescribeACLs},
}

func (g *requestGenerator) generateFindCoordinator() {
	kind := pickRandom(g, int8(0), 0, 1, 1)
	if g.oneInNChance(15) {
		kind = pickRandom(g, int8(3), -1)
	}
	names := removeDuplicates(randomList(g, 2, func() string { return pickRandom(g, "g0", "x0", "c0", "!") }))
	g.appendRequestStep(kmsg.FindCoordinator, func(v *brokerState, version int16) kmsg.Request {
		req := &kmsg.FindCoordinatorRequest{CoordinatorType: kind}
		if version < 1 {
			req.CoordinatorType = 0
		}
		req.CoordinatorKeys = v.addTestCasePrefixes(names)
		if version < 4 {
			req.CoordinatorKey, req.CoordinatorKeys = v.addTestCasePrefix(names[0]), nil
		}
		return req
	}, nil)
}

func (g *requestGenerator) generateDescribeCluster() {
	operations, endpoint, fenced := g.oneInNChance(3), int8(1), g.oneInNChance(3)
	if g.oneInNChance(8) {
		endpoint = pickRandom(g, int8(0), 2, 9)
	}
	g.appendRequestStep(kmsg.DescribeCluster, func(_ *brokerState, version int16) kmsg.Request {
		req := &kmsg.DescribeClusterRequest{IncludeClusterAuthorizedOperations: operations, EndpointType: 1}
		if version >= 1 {
			req.EndpointType = endpoint
		}
		if version >= 2 {
			req.IncludeFencedBrokers = fenced
		}
		return req
	}, nil)
}

func (g *requestGenerator) generateDescribeACLs() {
	kind, pattern := pickRandom(g, kmsg.ACLResourceTypeAny, kmsg.ACLResourceTypeTopic), pickRandom(g, kmsg.ACLResourcePatternTypeAny, kmsg.ACLResourcePatternTypeLiteral)
	g.appendRequestStep(kmsg.DescribeACLs, func(_ *brokerState, _ int16) kmsg.Request {
		return &kmsg.DescribeACLsRequest{ResourceType: kind, ResourcePatternType: pattern, Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny}
	}, nil)
}
