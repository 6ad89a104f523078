package api

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/tagged/hiddentopics"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// serveMetadata serves Metadata (3), versions 0 to 13. It returns the brokers, and the partitions and
// leaders of the requested topics. The broker addresses are those of the listener that the client has
// used. The request may create a missing topic.
//
// From version 1 on, a null topic list means all topics and an empty list means none. From version 4
// on, the client can disable automatic topic creation. Versions 8 to 10 include the authorized
// operations of the cluster. Version 10 adds topic ids, and from version 12 on clients can request
// topics by id.
func serveMetadata(ctx context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.MetadataRequest) (*kmsg.MetadataResponse, error) {
	resp := req.ResponseKind().(*kmsg.MetadataResponse)
	im := env.Image()
	alive := env.liveBrokers(call.Conn, im)
	if len(alive) == 0 { // librdkafka would forget all brokers that it knows.
		return nil, fmt.Errorf("%w: all brokers are fenced", rpc.ErrUnavailable)
	}
	for _, b := range alive {
		rb := kmsg.NewMetadataResponseBroker()
		rb.NodeID, rb.Rack = b.ID, b.Rack
		rb.Host, rb.Port, _ = env.advertisedEndpoint(call.Conn, b)
		if b.ID == env.NodeID {
			env.warnIfLoopbackAdvertised(call.Conn, rb.Host)
		}
		resp.Brokers = append(resp.Brokers, rb)
	}
	resp.ClusterID = kmsg.StringPtr(im.ClusterID)
	resp.ControllerID = env.controllerIDForClients(alive)
	resp.AuthorizedOperations = unasked
	if req.IncludeClusterAuthorizedOperations && req.Version >= 8 && req.Version <= 10 {
		resp.AuthorizedOperations = 0
		if env.mayAccessClusterNoAudit(call.Conn, kmsg.ACLOperationDescribe) {
			resp.AuthorizedOperations = env.authorizedOperations(call.Conn, clusterOperations, kmsg.ACLResourceTypeCluster, clusterName)
		}
	}

	m := topicMetadataBuilder{env: env, call: call, req: req, im: im}
	resp.Topics = m.describeRequestedTopics(ctx)
	if _, asked := hiddentopics.Ask.Get(&req.UnknownTags); asked && env.mayAccessClusterNoAudit(call.Conn, kmsg.ACLOperationDescribe) {
		hiddentopics.Answer.Put(&resp.UnknownTags, m.hidden)
	}
	return resp, nil
}

// topicMetadataBuilder builds the topic entries of one Metadata response from a single metadata
// image.
type topicMetadataBuilder struct {
	env  *HandlerEnv
	call *rpc.Request
	req  *kmsg.MetadataRequest
	im   *controller.Image

	hidden hiddentopics.Counts // What describeAllTopics has left out.
}

func (m *topicMetadataBuilder) describeRequestedTopics(ctx context.Context) []kmsg.MetadataResponseTopic {
	if m.req.Topics == nil || m.req.Version == 0 && len(m.req.Topics) == 0 {
		return m.describeAllTopics()
	}
	byID := false // If any topic is requested by id, Kafka ignores all topic names.
	for _, t := range m.req.Topics {
		byID = byID || t.TopicID != (kafkaid.ID{})
	}
	for _, t := range m.req.Topics {
		if t.Topic == nil && !byID || m.req.Version < 12 && (t.Topic == nil || byID) {
			return m.rejectAllTopics()
		}
	}
	if byID {
		return m.describeTopicsByID()
	}
	return m.describeTopicsByName(ctx)
}

// rejectAllTopics returns INVALID_REQUEST for every requested topic. It is used if a topic has
// neither a name nor an id, or if a request older than version 12 has a topic id.
//
// Kafka 4.4 differs in one case: from version 12 on, it answers a missing name with
// UNKNOWN_SERVER_ERROR.
func (m *topicMetadataBuilder) rejectAllTopics() []kmsg.MetadataResponseTopic {
	out := make([]kmsg.MetadataResponseTopic, 0, len(m.req.Topics))
	for _, t := range m.req.Topics {
		rt := m.newTopicErrorResult(t.Topic, t.TopicID, kerr.InvalidRequest.Code)
		if rt.Topic == nil {
			rt.Topic = kmsg.StringPtr("")
		}
		out = append(out, rt)
	}
	return out
}

// describeAllTopics returns the metadata of every topic that the client may describe.
func (m *topicMetadataBuilder) describeAllTopics() []kmsg.MetadataResponseTopic {
	out := []kmsg.MetadataResponseTopic{}
	for t := range m.im.Topics() {
		if m.env.isAuthorizedNoAudit(m.call.Conn, kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeTopic, t.Name) {
			out = append(out, m.describeExistingTopic(t))
		} else if m.req.UnknownTags.Len() > 0 { // Other clients do not pay for the count.
			m.countHidden(t)
		}
	}
	return out
}

func (m *topicMetadataBuilder) countHidden(t *controller.Topic) {
	m.hidden.Topics++
	for _, p := range t.Partitions {
		isMissing := func(id int32) bool { return !slices.Contains(p.ISR, id) && !slices.Contains(p.Adding, id) }
		if p.Leader < 0 || slices.ContainsFunc(p.Replicas, isMissing) {
			m.hidden.Unhealthy++
		}
	}
}

// describeTopicsByID returns the metadata of the topics requested by id. Unknown ids come first, and topics
// that the client may not describe come last, as in Kafka.
func (m *topicMetadataBuilder) describeTopicsByID() []kmsg.MetadataResponseTopic {
	var unknown, found, refused []kmsg.MetadataResponseTopic
	seen := map[kafkaid.ID]bool{{}: true}
	for _, asked := range m.req.Topics {
		if seen[asked.TopicID] {
			continue
		}
		seen[asked.TopicID] = true
		t, ok := m.im.TopicByID(asked.TopicID)
		switch {
		case !ok:
			unknown = append(unknown, m.newTopicErrorResult(nil, asked.TopicID, kerr.UnknownTopicID.Code))
		case !m.env.mayAccessTopic(m.call.Conn, kmsg.ACLOperationDescribe, t.Name):
			// Leave out the name, because the client may not describe this topic.
			refused = append(refused, m.newTopicErrorResult(nil, asked.TopicID, kerr.TopicAuthorizationFailed.Code))
		default:
			found = append(found, m.describeExistingTopic(t))
		}
	}
	return slices.Concat(unknown, found, refused)
}

// describeTopicsByName returns the metadata of the topics requested by name, in Kafka's order: existing
// topics, missing topics, topics that the client may not create, and topics that it may not
// describe.
func (m *topicMetadataBuilder) describeTopicsByName(ctx context.Context) []kmsg.MetadataResponseTopic {
	var missing, uncreated, refused []kmsg.MetadataResponseTopic
	out := []kmsg.MetadataResponseTopic{}
	seen := map[string]bool{}
	for _, asked := range m.req.Topics {
		name := *asked.Topic
		if seen[name] {
			continue // ksqlDB sends duplicate topics; Kafka lists each only once.
		}
		seen[name] = true
		if !m.env.mayAccessTopic(m.call.Conn, kmsg.ACLOperationDescribe, name) {
			refused = append(refused, m.newTopicErrorResult(asked.Topic, kafkaid.ID{}, kerr.TopicAuthorizationFailed.Code))
			continue
		}
		if t, ok := m.im.Topic(name); ok {
			out = append(out, m.describeExistingTopic(t))
			continue
		}
		rt := m.newTopicErrorResult(asked.Topic, kafkaid.ID{}, m.autoCreateTopic(ctx, name).Code)
		if rt.ErrorCode == kerr.TopicAuthorizationFailed.Code {
			rt.IsInternal = config.IsCoordinatorTopic(name)
			uncreated = append(uncreated, rt)
			continue
		}
		rt.AuthorizedOperations = m.authorizedOperations(name)
		missing = append(missing, rt)
	}
	return append(out, slices.Concat(missing, uncreated, refused)...)
}

// autoCreateTopic creates a missing topic if the request and the settings allow it. It returns the error for the
// topic's entry. As in Kafka, a topic that has just been created gets an error too, and the client asks again.
func (m *topicMetadataBuilder) autoCreateTopic(ctx context.Context, name string) *kerr.Error {
	allowed := m.req.AllowAutoTopicCreation || m.req.Version < 4
	if !allowed || !m.env.AutoCreateTopics || config.IsJournalTopic(name) { // A journal needs its own settings.
		if controller.CheckTopicName(name) != "" {
			return kerr.InvalidTopicException
		}
		return kerr.UnknownTopicOrPartition
	}
	if !m.env.mayAccessClusterNoAudit(m.call.Conn, kmsg.ACLOperationCreate) && !m.env.mayAccessTopic(m.call.Conn, kmsg.ACLOperationCreate, name) {
		return kerr.TopicAuthorizationFailed
	}
	if blocksOwnTopic(name) {
		return kerr.InvalidTopicException
	}
	err := m.env.Topics.AutoCreate(ctx, name, func(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
		return m.env.sendToControllerOnBehalfOfClient(ctx, m.call, req)
	})
	if err == nil {
		m.call.Notes().AddCreatedTopic(name)
	}
	switch {
	case errors.Is(err, kerr.InvalidTopicException):
		return kerr.InvalidTopicException
	case m.env.NamesZooKeeper: // Kafka with ZooKeeper sends this code, and KafkaJS asks again only after this one.
		return kerr.LeaderNotAvailable
	}
	return kerr.UnknownTopicOrPartition
}

// describeExistingTopic returns the metadata of an existing topic.
func (m *topicMetadataBuilder) describeExistingTopic(t *controller.Topic) kmsg.MetadataResponseTopic {
	rt := m.newTopicErrorResult(kmsg.StringPtr(t.Name), t.ID, 0)
	rt.IsInternal = config.IsCoordinatorTopic(t.Name)
	rt.AuthorizedOperations = m.authorizedOperations(t.Name)
	rt.Partitions = make([]kmsg.MetadataResponseTopicPartition, len(t.Partitions))
	for i, p := range t.Partitions {
		rt.Partitions[i] = m.describePartition(p)
	}
	return rt
}

// authorizedOperations returns the bit set of ACL operations that the client may perform on a
// topic. The set is computed only if the request has IncludeTopicAuthorizedOperations set.
func (m *topicMetadataBuilder) authorizedOperations(name string) int32 {
	if !m.req.IncludeTopicAuthorizedOperations {
		return unasked
	}
	return m.env.authorizedOperations(m.call.Conn, topicOperations, kmsg.ACLResourceTypeTopic, name)
}

func (m *topicMetadataBuilder) describePartition(p *controller.Partition) kmsg.MetadataResponseTopicPartition {
	rp := kmsg.NewMetadataResponseTopicPartition()
	rp.Partition, rp.Leader, rp.LeaderEpoch = p.ID, p.Leader, p.LeaderEpoch
	rp.Replicas, rp.ISR = p.Replicas, p.ISR
	rp.OfflineReplicas = m.env.offlineReplicas(m.call.Conn, m.im, p)
	if m.req.Version == 0 { // Version 0 has no field for offline replicas.
		m.removeOfflineReplicas(&rp)
	}
	leader, ok := m.im.Broker(p.Leader)
	if !ok {
		rp.Leader, rp.ErrorCode = -1, kerr.LeaderNotAvailable.Code
	} else if _, _, ok := m.env.advertisedEndpoint(m.call.Conn, leader); !ok {
		rp.Leader, rp.ErrorCode = -1, kerr.ListenerNotFound.Code
		if m.req.Version < 6 {
			rp.ErrorCode = kerr.LeaderNotAvailable.Code
		}
	}
	return rp
}

// removeOfflineReplicas removes the replicas that clients cannot reach from a partition's metadata.
// If it removes any, it sets REPLICA_NOT_AVAILABLE.
func (m *topicMetadataBuilder) removeOfflineReplicas(rp *kmsg.MetadataResponseTopicPartition) {
	alive := func(ids []int32) (found []int32) {
		for _, id := range ids {
			if !slices.Contains(rp.OfflineReplicas, id) {
				found = append(found, id)
			}
		}
		if len(found) < len(ids) {
			rp.ErrorCode = kerr.ReplicaNotAvailable.Code
		}
		return found
	}
	rp.Replicas, rp.ISR = alive(rp.Replicas), alive(rp.ISR)
}

// offlineReplicas lists the replicas of a partition that clients cannot reach, or whose directory is lost.
func (e *HandlerEnv) offlineReplicas(c *rpc.Conn, im *controller.Image, p *controller.Partition) []int32 {
	var out []int32
	for _, id := range p.Replicas {
		b, ok := im.Broker(id)
		if ok {
			_, _, ok = e.advertisedEndpoint(c, b)
		}
		if !ok || b.Fenced || !b.HasDirOf(p) {
			out = append(out, id)
		}
	}
	return out
}

// newTopicErrorResult returns a topic entry with the given error code and no partitions.
func (m *topicMetadataBuilder) newTopicErrorResult(name *string, id kafkaid.ID, errorCode int16) kmsg.MetadataResponseTopic {
	rt := kmsg.MetadataResponseTopic{Topic: name, TopicID: id, ErrorCode: errorCode, AuthorizedOperations: unasked}
	if name == nil && m.req.Version < 12 && errorCode == 0 {
		panic(fmt.Sprintf("BUG: Metadata version %d has a topic without a name", m.req.Version))
	}
	return rt
}

// serveDescribeTopicPartitions serves DescribeTopicPartitions (75), version 0. It returns one page of
// partitions, sorted by topic name. Both the request and max.request.partition.size.limit limit the
// number of partitions in a page. The cursor in the response tells the client where the next page
// begins.
func serveDescribeTopicPartitions(_ context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.DescribeTopicPartitionsRequest) (*kmsg.DescribeTopicPartitionsResponse, error) {
	resp := req.ResponseKind().(*kmsg.DescribeTopicPartitionsResponse)
	im := env.Image()
	names, err := topicNamesStartingAtCursor(im, req)
	names, hidden := env.splitTopicsByAuthorization(call.Conn, names)
	if slices.Contains(names, "") {
		err = kerr.UnknownServerError // As in Kafka, an empty name fails the whole request.
	}
	if err != nil {
		for _, t := range req.Topics {
			resp.Topics = append(resp.Topics, newDescribeTopicPartitionsResult(t.Topic, errorCodeOf(err)))
		}
		return resp, nil
	}
	left := int32(env.brokerSettings().Int("max.request.partition.size.limit"))
	left = max(min(left, req.ResponsePartitionLimit), 1)
	for _, name := range names {
		if left == 0 { // The next page begins with this topic, even if it does not exist.
			cursor := kmsg.DescribeTopicPartitionsResponseNextCursor{Topic: name}
			resp.NextCursor = &cursor
			break
		}
		t, ok := im.Topic(name)
		if !ok {
			errorCode := kerr.UnknownTopicOrPartition.Code
			if controller.CheckTopicName(name) != "" {
				errorCode = kerr.InvalidTopicException.Code
			}
			rt := newDescribeTopicPartitionsResult(name, errorCode)
			rt.IsInternal = config.IsCoordinatorTopic(name)
			rt.AuthorizedOperations = env.authorizedOperations(call.Conn, topicOperations, kmsg.ACLResourceTypeTopic, name)
			resp.Topics = append(resp.Topics, rt)
			continue
		}
		first := int32(0)
		if req.Cursor != nil && req.Cursor.Topic == name {
			first = max(req.Cursor.Partition, 0)
		}
		next := first
		rt := newDescribeTopicPartitionsResult(name, 0)
		rt.TopicID, rt.IsInternal = t.ID, config.IsCoordinatorTopic(name)
		rt.AuthorizedOperations = env.authorizedOperations(call.Conn, topicOperations, kmsg.ACLResourceTypeTopic, name)
		for ; next < int32(len(t.Partitions)) && left > 0; next++ {
			rt.Partitions = append(rt.Partitions, env.describePartition(call.Conn, im, t.Partitions[next]))
			left--
		}
		if next > first || len(t.Partitions) == 0 || left > 0 {
			resp.Topics = append(resp.Topics, rt)
		}
		if next < int32(len(t.Partitions)) {
			cursor := kmsg.DescribeTopicPartitionsResponseNextCursor{Topic: name, Partition: next}
			resp.NextCursor = &cursor
			break
		}
	}
	if len(req.Topics) > 0 { // As in Kafka, every page lists the unauthorized topics at its end.
		for _, name := range hidden {
			resp.Topics = append(resp.Topics, newDescribeTopicPartitionsResult(name, kerr.TopicAuthorizationFailed.Code))
		}
	}
	return resp, nil
}

// splitTopicsByAuthorization splits topic names into those that the client may describe and those
// that it may not describe.
func (e *HandlerEnv) splitTopicsByAuthorization(c *rpc.Conn, names []string) (describable, hidden []string) {
	for _, name := range names {
		if e.mayAccessTopic(c, kmsg.ACLOperationDescribe, name) {
			describable = append(describable, name)
		} else {
			hidden = append(hidden, name)
		}
	}
	return describable, hidden
}

// topicNamesStartingAtCursor returns the sorted names of the requested topics, without the names that
// come before the request's cursor. If the request lists topics, the cursor must point to one of
// them. A request without topics selects all topics, and its cursor may point to a deleted topic.
func topicNamesStartingAtCursor(im *controller.Image, req *kmsg.DescribeTopicPartitionsRequest) ([]string, error) {
	var names []string
	for _, t := range req.Topics {
		names = append(names, t.Topic)
	}
	if len(req.Topics) == 0 {
		for t := range im.Topics() {
			names = append(names, t.Name)
		}
	}
	slices.Sort(names)
	names = slices.Compact(names)
	if req.Cursor == nil {
		return names, nil
	}
	if _, asked := slices.BinarySearch(names, req.Cursor.Topic); !asked && len(req.Topics) > 0 || req.Cursor.Partition < 0 {
		return nil, kerr.InvalidRequest
	}
	return slices.DeleteFunc(names, func(n string) bool { return n < req.Cursor.Topic }), nil
}

func newDescribeTopicPartitionsResult(name string, errorCode int16) kmsg.DescribeTopicPartitionsResponseTopic {
	return kmsg.DescribeTopicPartitionsResponseTopic{
		Topic: kmsg.StringPtr(name), ErrorCode: errorCode, AuthorizedOperations: unasked,
	}
}

func (e *HandlerEnv) describePartition(c *rpc.Conn, im *controller.Image, p *controller.Partition) kmsg.DescribeTopicPartitionsResponseTopicPartition {
	rp := kmsg.NewDescribeTopicPartitionsResponseTopicPartition()
	rp.Partition, rp.LeaderEpoch = p.ID, p.LeaderEpoch
	rp.Replicas, rp.ISR = p.Replicas, p.ISR
	rp.EligibleLeaderReplicas, rp.LastKnownELR = emptyIfNil(p.ELR), emptyIfNil(p.LastKnownELR)
	rp.OfflineReplicas = e.offlineReplicas(c, im, p)
	rp.LeaderID = -1 // Unlike Metadata, this API sets no error code for a missing leader.
	if leader, ok := im.Broker(p.Leader); ok {
		if _, _, ok := e.advertisedEndpoint(c, leader); ok {
			rp.LeaderID = p.Leader
		}
	}
	return rp
}

// emptyIfNil replaces a nil slice with an empty slice.
func emptyIfNil(ids []int32) []int32 {
	if ids == nil {
		return []int32{}
	}
	return ids
}
