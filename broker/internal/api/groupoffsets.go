package api

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/coordinator/group"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// serveOffsetCommit serves OffsetCommit (8), versions 0 to 10. It returns errors for partitions
// that do not exist or that the client may not read, and sends the other partitions to the
// coordinator. Version 10 has topic ids instead of names.
func serveOffsetCommit(ctx context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.OffsetCommitRequest) (*kmsg.OffsetCommitResponse, error) {
	resp := req.ResponseKind().(*kmsg.OffsetCommitResponse)
	refuseAll := func(topics []kmsg.OffsetCommitRequestTopic, errorCode int16) {
		for _, t := range topics {
			resp.Topics = append(resp.Topics, newOffsetCommitErrorResult(t, errorCode))
		}
	}
	if !env.mayAccessGroup(call.Conn, kmsg.ACLOperationRead, req.Group) {
		refuseAll(req.Topics, kerr.GroupAuthorizationFailed.Code)
		return resp, nil
	}
	im := env.Image()
	var known []kmsg.OffsetCommitRequestTopic
	for _, t := range req.Topics {
		missing := kerr.UnknownTopicOrPartition.Code
		if req.Version >= 10 {
			missing = kerr.UnknownTopicID.Code
			if topic, ok := im.TopicByID(t.TopicID); ok {
				t.Topic = topic.Name
			}
		}
		topic, ok := im.Topic(t.Topic)
		switch {
		case (req.Version < 10 || t.Topic != "") && !env.mayAccessTopic(call.Conn, kmsg.ACLOperationRead, t.Topic):
			refuseAll([]kmsg.OffsetCommitRequestTopic{t}, kerr.TopicAuthorizationFailed.Code)
		case !ok:
			refuseAll([]kmsg.OffsetCommitRequestTopic{t}, missing)
		default:
			t.TopicID = topic.ID
			there, gone := splitExistingAndMissingPartitions(t, int32(len(topic.Partitions)))
			if len(gone.Partitions) > 0 {
				refuseAll([]kmsg.OffsetCommitRequestTopic{gone}, kerr.UnknownTopicOrPartition.Code)
			}
			if len(there.Partitions) > 0 {
				known = append(known, there)
			}
		}
	}
	if len(known) == 0 {
		return resp, nil
	}
	body := *req
	body.Topics = known
	out, err := env.Groups.CallShard(ctx, req.Group, group.ClientRequest{
		ClientID: call.ClientIDOrEmpty(), ClientHost: "/" + call.Conn.Host(), Body: &body,
	})
	if ctx.Err() != nil {
		return resp, ctx.Err()
	}
	if err != nil {
		more := make([]kmsg.OffsetCommitResponseTopic, len(known))
		for i, t := range known {
			more[i] = newOffsetCommitErrorResult(t, CoordinatorErrorCode(err))
		}
		resp.Topics = mergeOffsetCommitResults(resp.Topics, more)
	} else {
		resp.Topics = mergeOffsetCommitResults(resp.Topics, out.(*kmsg.OffsetCommitResponse).Topics)
	}
	return resp, nil
}

// splitExistingAndMissingPartitions splits the partitions of a topic into existing and missing ones.
func splitExistingAndMissingPartitions(t kmsg.OffsetCommitRequestTopic, count int32) (there, gone kmsg.OffsetCommitRequestTopic) {
	there, gone = t, t
	there.Partitions, gone.Partitions = make([]kmsg.OffsetCommitRequestTopicPartition, 0, len(t.Partitions)), nil
	for _, p := range t.Partitions {
		if p.Partition >= 0 && p.Partition < count {
			there.Partitions = append(there.Partitions, p)
		} else {
			gone.Partitions = append(gone.Partitions, p)
		}
	}
	return there, gone
}

// mergeOffsetCommitResults merges two lists of commit results, keeping one entry per topic.
func mergeOffsetCommitResults(to, more []kmsg.OffsetCommitResponseTopic) []kmsg.OffsetCommitResponseTopic {
	type key struct {
		name string
		id   kafkaid.ID
	}
	places := make(map[key]int, len(to))
	for i, t := range to {
		if _, again := places[key{t.Topic, t.TopicID}]; !again {
			places[key{t.Topic, t.TopicID}] = i
		}
	}
	for _, t := range more {
		i, ok := places[key{t.Topic, t.TopicID}]
		if !ok {
			places[key{t.Topic, t.TopicID}] = len(to)
			to = append(to, t)
			continue
		}
		to[i].Partitions = append(to[i].Partitions, t.Partitions...)
	}
	return to
}

func newOffsetCommitErrorResult(t kmsg.OffsetCommitRequestTopic, errorCode int16) kmsg.OffsetCommitResponseTopic {
	rt := kmsg.OffsetCommitResponseTopic{Topic: t.Topic, TopicID: t.TopicID}
	for _, p := range t.Partitions {
		rp := kmsg.OffsetCommitResponseTopicPartition{Partition: p.Partition, ErrorCode: errorCode}
		rt.Partitions = append(rt.Partitions, rp)
	}
	return rt
}

// serveOffsetFetch serves OffsetFetch (9), versions 0 to 10. From version 2 on, a null topic list
// means all topics. Version 8 allows several groups per request. Version 10 has topic ids
// instead of names.
func serveOffsetFetch(ctx context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.OffsetFetchRequest) (*kmsg.OffsetFetchResponse, error) {
	resp := req.ResponseKind().(*kmsg.OffsetFetchResponse)
	if req.Version >= 8 {
		var err error
		resp.Groups, err = env.fetchOffsets(ctx, call, req, req.Groups)
		return resp, err
	}
	one := kmsg.NewOffsetFetchRequestGroup()
	one.Group = req.Group
	for _, t := range req.Topics {
		one.Topics = append(one.Topics, kmsg.OffsetFetchRequestGroupTopic{Topic: t.Topic, Partitions: t.Partitions})
	}
	if req.Topics != nil && one.Topics == nil {
		one.Topics = []kmsg.OffsetFetchRequestGroupTopic{} // An empty list means no topics, null would mean all.
	}
	groups, err := env.fetchOffsets(ctx, call, req, []kmsg.OffsetFetchRequestGroup{one})
	if err != nil {
		return resp, err
	}
	fillLegacyOffsetFetchResponse(req, groups[0], resp)
	return resp, nil
}

// fillLegacyOffsetFetchResponse converts the result for one group to the response format of
// versions 0 to 7. Versions 0 and 1 have no group-level error code, so each partition gets the
// group's error.
func fillLegacyOffsetFetchResponse(req *kmsg.OffsetFetchRequest, rg kmsg.OffsetFetchResponseGroup, resp *kmsg.OffsetFetchResponse) {
	resp.ErrorCode = rg.ErrorCode
	if rg.ErrorCode != 0 && req.Version < 2 {
		for _, t := range req.Topics {
			rt := kmsg.OffsetFetchResponseTopic{Topic: t.Topic}
			for _, p := range t.Partitions {
				rp := kmsg.NewOffsetFetchResponseTopicPartition()
				rp.Partition, rp.Offset, rp.ErrorCode = p, -1, rg.ErrorCode
				rp.Metadata = kmsg.StringPtr("")
				rt.Partitions = append(rt.Partitions, rp)
			}
			resp.Topics = append(resp.Topics, rt)
		}
		return
	}
	for _, t := range rg.Topics {
		rt := kmsg.OffsetFetchResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			rp := kmsg.NewOffsetFetchResponseTopicPartition()
			rp.Partition, rp.Offset, rp.LeaderEpoch = p.Partition, p.Offset, p.LeaderEpoch
			rp.Metadata, rp.ErrorCode = p.Metadata, p.ErrorCode
			rt.Partitions = append(rt.Partitions, rp)
		}
		resp.Topics = append(resp.Topics, rt)
	}
}

// fetchOffsets returns the committed offsets of groups, in the response format of version 8 and later.
func (e *HandlerEnv) fetchOffsets(ctx context.Context, call *rpc.Request, req *kmsg.OffsetFetchRequest,
	groups []kmsg.OffsetFetchRequestGroup,
) ([]kmsg.OffsetFetchResponseGroup, error) {
	results, asked, shards := make([]kmsg.OffsetFetchResponseGroup, len(groups)), make([][]kmsg.OffsetFetchRequestGroupTopic, len(groups)), groupsByShard{}
	for i, g := range groups {
		if results[i].Group = g.Group; !e.mayAccessGroup(call.Conn, kmsg.ACLOperationDescribe, g.Group) {
			results[i].ErrorCode = kerr.GroupAuthorizationFailed.Code
			if err := call.Charge(2 * fetchedOffsetsMemoryBytes(&results[i])); err != nil {
				return nil, err
			}
			continue
		}
		// Ask the coordinator even if no topics remain, because a group-level error takes
		// precedence over topic errors.
		asked[i], results[i].Topics = e.filterOffsetFetchTopics(call, req.Version, g.Topics)
		shards.add(e.Groups, g.Group, i)
	}
	return results, shards.ask(func(indexes []int) (int, error) {
		body := &kmsg.OffsetFetchRequest{
			Version: max(req.Version, 8), RequireStable: req.RequireStable, Groups: make([]kmsg.OffsetFetchRequestGroup, len(indexes)),
		}
		for j, i := range indexes {
			body.Groups[j] = groups[i]
			body.Groups[j].Topics = asked[i]
		}
		out, err := e.Groups.CallShard(ctx, body.Groups[0].Group, group.ClientRequest{
			ClientID: call.ClientIDOrEmpty(), Cluster: clusterMetadataAdapter{e.Image(), e}, Body: body,
		})
		if ctx.Err() != nil {
			return 0, ctx.Err()
		}
		var answers []kmsg.OffsetFetchResponseGroup
		if err != nil {
			answers = slices.Repeat([]kmsg.OffsetFetchResponseGroup{{ErrorCode: CoordinatorErrorCode(err)}}, len(indexes))
		} else {
			answers = out.(*kmsg.OffsetFetchResponse).Groups
		}
		var sizeBytes int64
		for j, answer := range answers {
			rg := &results[indexes[j]]
			if rg.ErrorCode = answer.ErrorCode; rg.ErrorCode != 0 {
				rg.Topics = nil
			} else {
				rg.Topics = append(e.keepVisibleOffsets(call, req.Version, answer.Topics), rg.Topics...)
			}
			sizeBytes += fetchedOffsetsMemoryBytes(rg)
		}
		return len(answers), call.Charge(2 * sizeBytes)
	})
}

// keepVisibleOffsets leaves out the topics that the client may not describe, which matters if it has requested all topics. From
// version 10 on, it gives each topic its id, and leaves out those that no longer exist. It overwrites the list.
func (e *HandlerEnv) keepVisibleOffsets(call *rpc.Request, version int16, topics []kmsg.OffsetFetchResponseGroupTopic) []kmsg.OffsetFetchResponseGroupTopic {
	kept := topics[:0]
	for _, t := range topics {
		if !e.isAuthorizedNoAudit(call.Conn, kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeTopic, t.Topic) {
			continue
		}
		if version >= 10 && t.TopicID == (kafkaid.ID{}) {
			topic, ok := e.Image().Topic(t.Topic)
			if !ok {
				continue
			}
			t.TopicID = topic.ID
		}
		kept = append(kept, t)
	}
	return kept
}

// filterOffsetFetchTopics splits the requested topics into topics to send to the coordinator and topics
// that are rejected with an error.
func (e *HandlerEnv) filterOffsetFetchTopics(call *rpc.Request, version int16, topics []kmsg.OffsetFetchRequestGroupTopic) (asked []kmsg.OffsetFetchRequestGroupTopic, refused []kmsg.OffsetFetchResponseGroupTopic) {
	if topics == nil {
		return nil, nil
	}
	asked = make([]kmsg.OffsetFetchRequestGroupTopic, 0, len(topics))
	im := e.Image()
	for _, t := range topics {
		errorCode := int16(0)
		if version >= 10 {
			if topic, ok := im.TopicByID(t.TopicID); ok {
				t.Topic = topic.Name
			} else {
				errorCode = kerr.UnknownTopicID.Code
			}
		} else if topic, ok := im.Topic(t.Topic); ok {
			// The id hides the offsets of an earlier topic with this name. They still exist if no
			// coordinator saw the deletion.
			t.TopicID = topic.ID
		}
		if errorCode == 0 && !e.mayAccessTopic(call.Conn, kmsg.ACLOperationDescribe, t.Topic) {
			errorCode = kerr.TopicAuthorizationFailed.Code
		}
		if errorCode == 0 {
			asked = append(asked, t)
			continue
		}
		rt := kmsg.OffsetFetchResponseGroupTopic{Topic: t.Topic, TopicID: t.TopicID}
		for _, p := range t.Partitions {
			rp := kmsg.NewOffsetFetchResponseGroupTopicPartition()
			rp.Partition, rp.Offset, rp.ErrorCode = p, -1, errorCode
			rp.Metadata = kmsg.StringPtr("")
			rt.Partitions = append(rt.Partitions, rp)
		}
		refused = append(refused, rt)
	}
	return asked, refused
}

// serveOffsetDelete serves OffsetDelete (47), version 0. It deletes committed offsets of
// topics that no member of the group subscribes to.
func serveOffsetDelete(ctx context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.OffsetDeleteRequest) (*kmsg.OffsetDeleteResponse, error) {
	resp := req.ResponseKind().(*kmsg.OffsetDeleteResponse)
	if !env.mayAccessGroup(call.Conn, kmsg.ACLOperationDelete, req.Group) {
		resp.ErrorCode = kerr.GroupAuthorizationFailed.Code
		return resp, nil
	}
	im := env.Image()
	merged := newTopicResultMerger(func(into *kmsg.OffsetDeleteResponseTopic, more kmsg.OffsetDeleteResponseTopic) {
		into.Partitions = append(into.Partitions, more.Partitions...)
	})
	body := *req
	body.Topics = nil
	for _, t := range req.Topics {
		errorCode := int16(0)
		topic, ok := im.Topic(t.Topic)
		if !env.mayAccessTopic(call.Conn, kmsg.ACLOperationRead, t.Topic) {
			errorCode = kerr.TopicAuthorizationFailed.Code
		} else if !ok {
			errorCode = kerr.UnknownTopicOrPartition.Code
		}
		there, refused := t, kmsg.NewOffsetDeleteResponseTopic()
		there.Partitions, refused.Topic = nil, t.Topic
		for _, p := range t.Partitions {
			if errorCode == 0 && p.Partition >= 0 && int(p.Partition) < len(topic.Partitions) {
				there.Partitions = append(there.Partitions, p)
				continue
			}
			rp := kmsg.OffsetDeleteResponseTopicPartition{Partition: p.Partition, ErrorCode: errorCode}
			if errorCode == 0 {
				rp.ErrorCode = kerr.UnknownTopicOrPartition.Code
			}
			refused.Partitions = append(refused.Partitions, rp)
		}
		if len(refused.Partitions) > 0 || errorCode != 0 {
			merged.add(t.Topic, refused)
		}
		if len(there.Partitions) > 0 {
			body.Topics = append(body.Topics, there)
		}
	}
	// Ask the coordinator even if no topics remain, because a group-level error takes
	// precedence over topic errors.
	out, err := env.Groups.CallShard(ctx, req.Group, group.ClientRequest{ClientID: call.ClientIDOrEmpty(), Body: &body})
	switch {
	case ctx.Err() != nil:
		return resp, ctx.Err()
	case err != nil:
		return &kmsg.OffsetDeleteResponse{Version: resp.Version, ErrorCode: CoordinatorErrorCode(err)}, nil
	}
	answered := out.(*kmsg.OffsetDeleteResponse)
	if answered.ErrorCode != 0 {
		return answered, nil // With an error for the group, the response has no topics.
	}
	for _, t := range answered.Topics {
		merged.add(t.Topic, t)
	}
	resp.Topics = merged.topics
	return resp, nil
}

// topicResultMerger merges results so that each topic has one entry. Topics stay in the order in
// which they were first added.
type topicResultMerger[T any] struct {
	topics []T
	places map[string]int // Indexes in topics, by topic name.
	join   func(into *T, more T)
}

func newTopicResultMerger[T any](join func(into *T, more T)) *topicResultMerger[T] {
	return &topicResultMerger[T]{places: make(map[string]int), join: join}
}

func (m *topicResultMerger[T]) add(topic string, more T) {
	if i, ok := m.places[topic]; ok {
		m.join(&m.topics[i], more)
		return
	}
	m.places[topic] = len(m.topics)
	m.topics = append(m.topics, more)
}
