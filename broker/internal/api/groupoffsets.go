package api

import (
	"context"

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
	there.Partitions, gone.Partitions = nil, nil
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
		for _, g := range req.Groups {
			rg, err := env.fetchOffsets(ctx, call, req, g)
			if err != nil {
				return resp, err
			}
			if err := reserveResponseMemory(call, &rg); err != nil {
				return resp, err
			}
			resp.Groups = append(resp.Groups, rg)
		}
		return resp, nil
	}
	one := kmsg.NewOffsetFetchRequestGroup()
	one.Group = req.Group
	for _, t := range req.Topics {
		one.Topics = append(one.Topics, kmsg.OffsetFetchRequestGroupTopic{Topic: t.Topic, Partitions: t.Partitions})
	}
	if req.Topics != nil && one.Topics == nil {
		one.Topics = []kmsg.OffsetFetchRequestGroupTopic{} // An empty list means no topics, null would mean all.
	}
	rg, err := env.fetchOffsets(ctx, call, req, one)
	if err != nil {
		return resp, err
	}
	fillLegacyOffsetFetchResponse(req, rg, resp)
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

// fetchOffsets returns the committed offsets of one group, in the response format of version 8
// and later.
func (e *HandlerEnv) fetchOffsets(ctx context.Context, call *rpc.Request, req *kmsg.OffsetFetchRequest, g kmsg.OffsetFetchRequestGroup) (kmsg.OffsetFetchResponseGroup, error) {
	rg := kmsg.OffsetFetchResponseGroup{Group: g.Group}
	if !e.mayAccessGroup(call.Conn, kmsg.ACLOperationDescribe, g.Group) {
		rg.ErrorCode = kerr.GroupAuthorizationFailed.Code
		return rg, nil
	}
	asked, refused := e.filterOffsetFetchTopics(call, req.Version, g)
	// Ask the coordinator even if no topics remain, because a group-level error takes
	// precedence over topic errors.
	out, err := e.Groups.CallShard(ctx, g.Group, group.ClientRequest{
		ClientID: call.ClientIDOrEmpty(), Cluster: clusterMetadataAdapter{e.Image(), e}, Body: newSingleGroupOffsetFetchRequest(req, asked),
	})
	if ctx.Err() != nil {
		return rg, ctx.Err()
	}
	if err != nil {
		rg.ErrorCode = CoordinatorErrorCode(err)
		return rg, nil
	}
	answered := out.(*kmsg.OffsetFetchResponse).Groups[0]
	if answered.ErrorCode != 0 {
		rg.ErrorCode = answered.ErrorCode
		return rg, nil
	}
	im := e.Image()
	for _, t := range answered.Topics {
		if !e.isAuthorizedNoAudit(call.Conn, kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeTopic, t.Topic) {
			continue // If all topics are requested, those that the client may not describe are left out.
		}
		if req.Version >= 10 && t.TopicID == (kafkaid.ID{}) {
			topic, ok := im.Topic(t.Topic)
			if !ok {
				continue
			}
			t.TopicID = topic.ID
		}
		rg.Topics = append(rg.Topics, t)
	}
	rg.Topics = append(rg.Topics, refused...)
	return rg, nil
}

// newSingleGroupOffsetFetchRequest builds an OffsetFetch request for a single group, to send to the group's
// coordinator shard. The request has version 8 or later.
func newSingleGroupOffsetFetchRequest(req *kmsg.OffsetFetchRequest, g kmsg.OffsetFetchRequestGroup) *kmsg.OffsetFetchRequest {
	return &kmsg.OffsetFetchRequest{
		Version: max(req.Version, 8), RequireStable: req.RequireStable, Groups: []kmsg.OffsetFetchRequestGroup{g},
	}
}

// filterOffsetFetchTopics splits the requested topics into topics to send to the coordinator and topics
// that are rejected with an error.
func (e *HandlerEnv) filterOffsetFetchTopics(call *rpc.Request, version int16, g kmsg.OffsetFetchRequestGroup) (asked kmsg.OffsetFetchRequestGroup, refused []kmsg.OffsetFetchResponseGroupTopic) {
	asked = g
	if g.Topics == nil {
		return asked, nil
	}
	asked.Topics = []kmsg.OffsetFetchRequestGroupTopic{}
	im := e.Image()
	for _, t := range g.Topics {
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
			asked.Topics = append(asked.Topics, t)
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
