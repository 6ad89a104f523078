package api

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/coordinator/group"
)

// serveListGroups serves ListGroups (16), versions 0 to 5. It lists the groups that this broker
// coordinates. Version 4 adds a filter by group state. Version 5 adds a filter by group type.
func serveListGroups(ctx context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.ListGroupsRequest) (*kmsg.ListGroupsResponse, error) {
	resp := req.ResponseKind().(*kmsg.ListGroupsResponse)
	outs, err := env.Groups.CallAllShards(ctx, func() any { return group.ClientRequest{ClientID: call.ClientIDOrEmpty(), Body: req} })
	if err != nil {
		if ctx.Err() != nil {
			return resp, ctx.Err()
		}
		resp.ErrorCode = CoordinatorErrorCode(err)
		return resp, nil
	}
	all := env.mayAccessClusterNoAudit(call.Conn, kmsg.ACLOperationDescribe)
	for _, out := range outs {
		for _, g := range out.(*kmsg.ListGroupsResponse).Groups {
			if all || env.isAuthorizedNoAudit(call.Conn, kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeGroup, g.Group) {
				resp.Groups = append(resp.Groups, g)
			}
		}
	}
	slices.SortFunc(resp.Groups, func(a, b kmsg.ListGroupsResponseGroup) int { return cmp.Compare(a.Group, b.Group) })
	return resp, nil
}

// serveDescribeGroups serves DescribeGroups (15), versions 0 to 6. It returns the state, members and
// assignments of classic groups. Version 3 adds authorized operations. From version 6 on, an
// unknown group gets GROUP_ID_NOT_FOUND. Older versions report it in the state Dead. As in Kafka,
// groups that the client may not describe come first.
func serveDescribeGroups(ctx context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.DescribeGroupsRequest) (*kmsg.DescribeGroupsResponse, error) {
	resp := req.ResponseKind().(*kmsg.DescribeGroupsResponse)
	may, not := env.splitGroupsByAuthorization(call.Conn, kmsg.ACLOperationDescribe, req.Groups)
	resp.Groups = make([]kmsg.DescribeGroupsResponseGroup, len(req.Groups))
	set := func(i int, g kmsg.DescribeGroupsResponseGroup) error {
		if g.AuthorizedOperations = unasked; req.IncludeAuthorizedOperations && g.ErrorCode == 0 {
			g.AuthorizedOperations = env.authorizedOperations(call.Conn, groupOperations, kmsg.ACLResourceTypeGroup, g.Group)
		}
		resp.Groups[i] = g
		return reserveResponseMemory(call, &resp.Groups[i])
	}
	for i, id := range not {
		if err := set(i, newDescribeGroupErrorResult(id, kerr.GroupAuthorizationFailed.Code)); err != nil {
			return resp, err
		}
	}
	shards := groupsByShard{}
	for i, id := range may {
		shards.add(env.Groups, id, i)
	}
	return resp, shards.ask(func(indexes []int) (int, error) {
		body := &kmsg.DescribeGroupsRequest{Version: req.Version, Groups: make([]string, len(indexes))}
		for j, i := range indexes {
			body.Groups[j] = may[i]
		}
		out, err := env.Groups.CallShard(ctx, body.Groups[0], group.ClientRequest{ClientID: call.ClientIDOrEmpty(), Body: body})
		if ctx.Err() != nil {
			return 0, ctx.Err()
		}
		var answers []kmsg.DescribeGroupsResponseGroup
		if err != nil {
			for _, i := range indexes {
				answers = append(answers, newDescribeGroupErrorResult(may[i], CoordinatorErrorCode(err)))
			}
		} else {
			answers = out.(*kmsg.DescribeGroupsResponse).Groups
		}
		for j, g := range answers {
			if err := set(len(not)+indexes[j], g); err != nil {
				return 0, err
			}
		}
		return len(answers), nil
	})
}

// groupsByShard has the indexes of the groups of a request, by their partition of __consumer_offsets.
type groupsByShard map[int32][]int

// maxGroupsPerCall bounds how long one request keeps a shard from the heartbeats of its groups.
const maxGroupsPerCall = 256

func (s groupsByShard) add(groups GroupCoordinator, id string, index int) {
	partition := groups.OffsetsTopicPartition(id)
	s[partition] = append(s[partition], index)
}

// ask calls a function with the indexes of groups that share a shard, until all groups are answered. The function returns how many
// of the first groups it has answered, at least one.
func (s groupsByShard) ask(call func(indexes []int) (answered int, err error)) error {
	for _, partition := range slices.Sorted(maps.Keys(s)) {
		for left := s[partition]; len(left) > 0; {
			answered, err := call(left[:min(len(left), maxGroupsPerCall)])
			if err != nil {
				return err
			} else if answered == 0 {
				panic(fmt.Sprintf("BUG: shard %d has answered none of %d groups", partition, len(left)))
			}
			left = left[answered:]
		}
	}
	return nil
}

func newDescribeGroupErrorResult(id string, errorCode int16) kmsg.DescribeGroupsResponseGroup {
	g := kmsg.NewDescribeGroupsResponseGroup()
	g.Group, g.ErrorCode = id, errorCode
	return g
}

// serveConsumerGroupDescribe serves ConsumerGroupDescribe (69), versions 0 and 1. It returns the
// state, members and assignments of groups that use the consumer group protocol (KIP-848). Version 1
// adds the protocol of each member.
func serveConsumerGroupDescribe(ctx context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.ConsumerGroupDescribeRequest) (*kmsg.ConsumerGroupDescribeResponse, error) {
	resp := req.ResponseKind().(*kmsg.ConsumerGroupDescribeResponse)
	var err error
	resp.Groups, err = describeEachGroup(ctx, env, call, req.Groups, env.isConsumerProtocolEnabled(), newDescribeConsumerGroupErrorResult,
		func(id string) (kmsg.ConsumerGroupDescribeResponseGroup, error) {
			return env.describeConsumerGroup(ctx, call, *req, id)
		})
	return resp, err
}

// describeEachGroup calls describe for each group id and returns the results. If describe returns a
// coordinator error, errorResult builds the result for that group. The results have the same order as
// in Kafka: first the groups that the client may not describe, then the groups with an empty id, then
// the rest.
func describeEachGroup[G any](ctx context.Context, env *HandlerEnv, call *rpc.Request, ids []string, isTypeEnabled bool,
	errorResult func(id string, errorCode int16) G, describe func(id string) (G, error),
) ([]G, error) {
	var rejected, described []G
	if !isTypeEnabled {
		for _, id := range ids {
			rejected = append(rejected, errorResult(id, kerr.UnsupportedVersion.Code))
		}
		return rejected, nil
	}
	may, not := env.splitGroupsByAuthorization(call.Conn, kmsg.ACLOperationDescribe, ids)
	for _, id := range not {
		rejected = append(rejected, errorResult(id, kerr.GroupAuthorizationFailed.Code))
	}
	for _, id := range may {
		if id == "" {
			rejected = append(rejected, errorResult(id, kerr.InvalidGroupID.Code))
			continue
		}
		g, err := describe(id)
		if err != nil {
			g = errorResult(id, CoordinatorErrorCode(err))
		}
		if err := cmp.Or(ctx.Err(), reserveResponseMemory(call, &g)); err != nil {
			return nil, err
		}
		described = append(described, g)
	}
	return append(rejected, described...), nil
}

func (e *HandlerEnv) describeConsumerGroup(ctx context.Context, call *rpc.Request, req kmsg.ConsumerGroupDescribeRequest, id string) (g kmsg.ConsumerGroupDescribeResponseGroup, err error) {
	req.Groups = []string{id}
	out, err := e.Groups.CallShard(ctx, id, e.newGroupCoordinatorRequest(call, &req))
	if err != nil {
		return g, err
	}
	g = out.(*kmsg.ConsumerGroupDescribeResponse).Groups[0]
	if !e.mayDescribeAllTopics(call.Conn, topicsAssignedToMembers(g)) {
		g = newDescribeConsumerGroupErrorResult(id, kerr.TopicAuthorizationFailed.Code)
		g.ErrorMessage = kmsg.StringPtr("The group has described topic(s) that the client is not authorized to describe.")
	}
	if req.IncludeAuthorizedOperations && g.ErrorCode == 0 {
		g.AuthorizedOperations = e.authorizedOperations(call.Conn, groupOperations, kmsg.ACLResourceTypeGroup, id)
	}
	return g, nil
}

func newDescribeConsumerGroupErrorResult(id string, errorCode int16) kmsg.ConsumerGroupDescribeResponseGroup {
	g := kmsg.NewConsumerGroupDescribeResponseGroup()
	g.Group, g.ErrorCode = id, errorCode
	return g
}

// topicsAssignedToMembers lists the topics in the current and target assignments of the group's members. It
// omits topics that members only subscribe to, because those need no authorization check.
func topicsAssignedToMembers(g kmsg.ConsumerGroupDescribeResponseGroup) (topics []string) {
	for _, m := range g.Members {
		for _, a := range []kmsg.Assignment{m.Assignment, m.TargetAssignment} {
			for _, t := range a.TopicPartitions {
				topics = append(topics, t.Topic)
			}
		}
	}
	return topics
}

// serveDeleteGroups serves DeleteGroups (42), versions 0 to 3. It deletes empty groups and their
// committed offsets. As in Kafka, the response lists each group only once, and lists last the groups
// that the client may not delete.
func serveDeleteGroups(ctx context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.DeleteGroupsRequest) (*kmsg.DeleteGroupsResponse, error) {
	resp := req.ResponseKind().(*kmsg.DeleteGroupsResponse)
	add := func(id string, errorCode int16) {
		resp.Groups = append(resp.Groups, kmsg.DeleteGroupsResponseGroup{Group: id, ErrorCode: errorCode})
	}
	may, not := env.splitGroupsByAuthorization(call.Conn, kmsg.ACLOperationDelete, removeDuplicates(req.Groups))
	for _, id := range may {
		if code := env.ShareState.DeleteGroupStates(ctx, id); code != 0 {
			add(id, code)
			continue
		}
		one := &kmsg.DeleteGroupsRequest{Version: req.Version, Groups: []string{id}}
		out, err := env.Groups.CallShard(ctx, id, group.ClientRequest{ClientID: call.ClientIDOrEmpty(), Body: one})
		if ctx.Err() != nil {
			return resp, ctx.Err()
		}
		if err != nil {
			add(id, CoordinatorErrorCode(err))
		} else {
			resp.Groups = append(resp.Groups, out.(*kmsg.DeleteGroupsResponse).Groups[0])
		}
	}
	for _, id := range not {
		add(id, kerr.GroupAuthorizationFailed.Code)
	}
	return resp, nil
}

// removeDuplicates removes repeated ids.
func removeDuplicates(ids []string) (once []string) {
	seen := map[string]bool{}
	for _, id := range ids {
		if !seen[id] {
			seen[id], once = true, append(once, id)
		}
	}
	return once
}
