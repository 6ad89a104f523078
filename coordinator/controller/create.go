package controller

import (
	"maps"
	"math/rand/v2"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// maxPartitionsPerRequest limits the total number of partitions in a CreateTopics request. It
// is checked before memory is allocated for the partitions.
const maxPartitionsPerRequest = 10_000

// createTopics handles CreateTopics. Each topic succeeds or fails on its own. As in Kafka, the
// errors for duplicate topics and for __cluster_metadata come last in the response.
func (s *Shard) createTopics(st *handlerContext, req *kmsg.CreateTopicsRequest) ([]metadata.Record, *kmsg.CreateTopicsResponse) {
	resp := req.ResponseKind().(*kmsg.CreateTopicsResponse)
	times := map[string]int{}
	for _, t := range req.Topics {
		times[t.Topic]++
	}
	var wanted []*kmsg.CreateTopicsRequestTopic
	for i, t := range req.Topics {
		if times[t.Topic] == 1 && t.Topic != clusterMetadataTopic {
			wanted = append(wanted, &req.Topics[i])
		}
	}
	if refusal := s.checkPartitionLimit(wanted); refusal != nil {
		return nil, fillCreateTopicsErrorResponse(req, resp, refusal)
	}
	cluster := s.defaultBrokerConfig()
	minISR, raised := s.raiseMinISRForNewTopics()
	if minISR != nil {
		cluster = map[string]string{}
		maps.Copy(cluster, s.defaultBrokerConfig())
		cluster[minInsyncReplicas] = *minISR
	}
	var recs, young []metadata.Record
	for _, t := range wanted {
		r, rt, refusal := s.createTopic(st, t, cluster)
		if refusal != nil {
			rt = newCreateTopicErrorResult(t.Topic, refusal)
		} else {
			young = append(young, s.noteYoungTopic(st, t, rt.TopicID)...)
		}
		recs = append(recs, r...)
		resp.Topics = append(resp.Topics, rt)
	}
	if len(recs) > maxRecords { // Only the records that Kafka writes count.
		return nil, fillCreateTopicsErrorResponse(req, resp, errTooManyRecords)
	}
	for _, t := range req.Topics {
		switch n := times[t.Topic]; {
		case n > 1:
			times[t.Topic] = 0
			resp.Topics = append(resp.Topics, newCreateTopicErrorResult(t.Topic, newAPIError(kerr.InvalidRequest, "Duplicate topic name.")))
		case n == 1 && t.Topic == clusterMetadataTopic:
			resp.Topics = append(resp.Topics, newCreateTopicErrorResult(t.Topic,
				newAPIError(kerr.InvalidRequest, "Creation of internal topic %s is prohibited.", clusterMetadataTopic)))
		}
	}
	if req.ValidateOnly || len(recs) == 0 {
		return nil, resp
	}
	return slices.Concat(raised, recs, young), resp
}

func (s *Shard) checkPartitionLimit(topics []*kmsg.CreateTopicsRequestTopic) *APIError {
	var total int64
	for _, t := range topics {
		switch {
		case len(t.ReplicaAssignment) > 0:
			total += int64(len(t.ReplicaAssignment))
		case t.NumPartitions == -1:
			total += int64(s.cfg.NumPartitions)
		default:
			total += max(0, int64(t.NumPartitions))
		}
	}
	if total > maxPartitionsPerRequest {
		return newAPIError(kerr.PolicyViolation, "Excessively large number of partitions per request. One request can create at most %d. "+
			"Create fewer, and add the others with further requests.", maxPartitionsPerRequest)
	}
	return nil
}

// fillCreateTopicsErrorResponse fills the response with the same error for every topic.
func fillCreateTopicsErrorResponse(req *kmsg.CreateTopicsRequest, resp *kmsg.CreateTopicsResponse, refusal *APIError) *kmsg.CreateTopicsResponse {
	resp.Topics = nil
	for _, t := range req.Topics {
		resp.Topics = append(resp.Topics, newCreateTopicErrorResult(t.Topic, refusal))
	}
	return resp
}

func newCreateTopicErrorResult(name string, refusal *APIError) kmsg.CreateTopicsResponseTopic {
	rt := kmsg.NewCreateTopicsResponseTopic()
	rt.Topic, rt.ErrorCode, rt.ErrorMessage = name, refusal.code(), refusal.messageOrNil()
	rt.Configs = []kmsg.CreateTopicsResponseTopicConfig{} // Kafka sends an empty list, not null.
	return rt
}

// createTopic validates one new topic and returns the records that create it. The checks run in the
// same order as in Kafka. cluster has the cluster-wide settings that the topic inherits.
func (s *Shard) createTopic(st *handlerContext, t *kmsg.CreateTopicsRequestTopic, cluster map[string]string) ([]metadata.Record, kmsg.CreateTopicsResponseTopic, *APIError) {
	rt := kmsg.NewCreateTopicsResponseTopic()
	removal, refusal := s.removeReplacedMirror(t)
	if removal == nil && refusal == nil {
		refusal = s.checkNewTopic(t.Topic)
	}
	if refusal != nil {
		return nil, rt, refusal
	}
	configs, set, refusal := s.configRecordsForNewTopic(t)
	if refusal != nil {
		return nil, rt, refusal
	}
	if removal != nil { // It also removes the settings that stay the same.
		configs = nil
		for _, name := range slices.Sorted(maps.Keys(set)) {
			configs = append(configs, &metadata.ConfigRecord{ResourceType: int8(KindTopic), ResourceName: t.Topic, Name: name, Value: new(set[name])})
		}
	}
	parts, refusal := s.buildPartitionsForNewTopic(st.Rand, t)
	if refusal != nil {
		return nil, rt, refusal
	}
	if refusal := s.reserveReplicas(st, t.Topic, replicasOf(parts)); refusal != nil {
		return nil, rt, refusal
	}
	if refusal := st.chargeMutationQuota(len(parts)); refusal != nil {
		return nil, rt, refusal
	}
	st.newTopics = append(st.newTopics, t.Topic)
	id := s.newTopicID(st.Rand)
	rt.Topic, rt.TopicID = t.Topic, id
	if st.describable == nil || st.describable(t.Topic) {
		rt.NumPartitions, rt.ReplicationFactor = int32(len(parts)), int16(len(parts[0].Replicas))
		rt.Configs = s.cfg.Schema.TopicConfigs(set, s.dynamicConfigOfThisNode(), cluster)
	} else {
		rt.ConfigErrorCode = kerr.TopicAuthorizationFailed.Code
	}
	recs := slices.Concat(removal, []metadata.Record{&metadata.TopicRecord{Name: t.Topic, TopicID: id}}, configs, s.clearELR(configs))
	for _, p := range parts {
		recs = append(recs, s.partitionRecord(id, p))
	}
	return recs, rt, nil
}

func (s *Shard) checkNewTopic(name string) *APIError {
	if _, ok := s.topics.Get(name); ok {
		return newAPIError(kerr.TopicAlreadyExists, "Topic '%s' already exists.", name)
	}
	if other, ok := s.findTopicWithCollidingName(name); ok {
		return newAPIError(kerr.InvalidTopicException, "Topic '%s' collides with existing topic: %s", name, other)
	}
	if why := CheckTopicName(name); why != "" {
		return newAPIError(kerr.InvalidTopicException, "%s", why)
	}
	return s.checkNotApacheTiering(name)
}

// buildPartitionsForNewTopic creates the partitions of a new topic. It uses the request's replica
// assignment if there is one, and otherwise places the replicas automatically.
func (s *Shard) buildPartitionsForNewTopic(rnd *rand.Rand, t *kmsg.CreateTopicsRequestTopic) ([]*Partition, *APIError) {
	if len(t.ReplicaAssignment) > 0 {
		return s.partitionsFromAssignment(t)
	}
	if t.ReplicationFactor < -1 || t.ReplicationFactor == 0 {
		return nil, newAPIError(kerr.InvalidReplicationFactor, "Replication factor must be larger than 0, or -1 to use the default value.")
	}
	if t.NumPartitions < -1 || t.NumPartitions == 0 {
		return nil, newAPIError(kerr.InvalidPartitions, "Number of partitions was set to an invalid non-positive value.")
	}
	count, factor := t.NumPartitions, t.ReplicationFactor
	if count == -1 {
		count = s.cfg.NumPartitions
	}
	brokers := s.usableBrokers()
	if s.takesDefaultReplicas(t) {
		brokers = s.expectedBrokers(s.cfg.Voters())
		factor = int16(defaultReplicas(brokers))
	} else if factor == -1 {
		factor = s.cfg.ReplicationFactor
	}
	placed, why := placeReplicas(rnd, brokers, int(count), int(factor))
	if why != "" {
		return nil, newAPIError(kerr.InvalidReplicationFactor, "Unable to replicate the partition %d time(s): %s", factor, why)
	}
	parts := make([]*Partition, len(placed))
	for i, replicas := range placed {
		parts[i] = s.newPartition(int32(i), replicas)
	}
	return parts, nil
}

// partitionsFromAssignment creates the partitions of a new topic from the manual replica assignment
// in the request.
func (s *Shard) partitionsFromAssignment(t *kmsg.CreateTopicsRequestTopic) ([]*Partition, *APIError) {
	const manual = "A manual partition assignment was specified, but "
	if t.ReplicationFactor != -1 {
		return nil, newAPIError(kerr.InvalidRequest, manual+"replication factor was not set to -1.")
	}
	if t.NumPartitions != -1 {
		return nil, newAPIError(kerr.InvalidRequest, manual+"numPartitions was not set to -1.")
	}
	byID := map[int32]*Partition{}
	factor := -1
	for _, a := range t.ReplicaAssignment {
		if byID[a.Partition] != nil {
			return nil, newAPIError(kerr.InvalidReplicaAssignment, "Found multiple manual partition assignments for partition %d", a.Partition)
		}
		if refusal := s.checkReplicaAssignment(a.Replicas, factor); refusal != nil {
			return nil, refusal
		}
		factor = len(a.Replicas)
		p := s.newPartition(a.Partition, a.Replicas)
		if p == nil {
			return nil, allBrokersFencedError(a.Partition)
		}
		byID[a.Partition] = p
	}
	parts := make([]*Partition, len(byID))
	for i := range parts {
		if parts[i] = byID[int32(i)]; parts[i] == nil {
			return nil, newAPIError(kerr.InvalidReplicaAssignment, "partitions should be a consecutive 0-based integer sequence")
		}
	}
	return parts, nil
}

func allBrokersFencedError(partition int32) *APIError {
	return newAPIError(kerr.InvalidReplicaAssignment,
		"All brokers specified in the manual partition assignment for partition %d are fenced or in controlled shutdown.", partition)
}

// newPartition returns a partition whose ISR contains all replicas on active brokers, or
// nil if there is no such replica.
func (s *Shard) newPartition(id int32, replicas []int32) *Partition {
	p := &Partition{ID: id, Replicas: replicas}
	for _, r := range replicas {
		p.Directories = append(p.Directories, s.defaultLogDir(r))
		if s.isBrokerActive(r) {
			p.ISR = append(p.ISR, r)
		}
	}
	if len(p.ISR) == 0 {
		return nil
	}
	p.Leader = p.ISR[0]
	return p
}

// newTopicID returns a random UUID that no topic has.
func (s *Shard) newTopicID(rnd *rand.Rand) kafkaid.ID {
	for {
		id := newUUID(rnd)
		if _, taken := s.topicByID(id); !taken {
			return id
		}
	}
}

// newUUID returns a random UUID. As in Kafka, its base64 form never starts with a dash,
// because command-line tools would parse such an id as an option.
func newUUID(rnd *rand.Rand) kafkaid.ID {
	for {
		var id kafkaid.ID
		for i := range 2 {
			v := rnd.Uint64()
			for b := range 8 {
				id[8*i+b] = byte(v >> (8 * b))
			}
		}
		id[6] = id[6]&0x0f | 0x40
		id[8] = id[8]&0x3f | 0x80
		const dash = 62 // The value of '-' in base64url.
		if id[0]>>2 != dash {
			return id
		}
	}
}

// deleteTopics handles DeleteTopics. Versions up to 5 identify topics by name; later versions
// identify them by name or by id.
func (s *Shard) deleteTopics(st *handlerContext, req *kmsg.DeleteTopicsRequest) ([]metadata.Record, *kmsg.DeleteTopicsResponse) {
	resp := req.ResponseKind().(*kmsg.DeleteTopicsResponse)
	topics := req.Topics
	for _, name := range req.TopicNames {
		topics = append(topics, kmsg.DeleteTopicsRequestTopic{Topic: new(name)})
	}
	if s.cfg.NoTopicDeletion {
		refusal := apiErrorWithDefaultMessage(kerr.TopicDeletionDisabled)
		if req.Version < 3 {
			refusal = newAPIError(kerr.InvalidRequest, "This version does not support topic deletion.")
		}
		for _, t := range topics {
			resp.Topics = append(resp.Topics, newDeleteTopicResult(t.Topic, t.TopicID, refusal))
		}
		return nil, resp
	}
	var recs []metadata.Record
	for _, d := range s.findTopicsToDelete(topics) {
		if t, exists := s.topicByID(d.id); exists && d.refusal == nil {
			d.refusal = st.chargeMutationQuota(len(t.Partitions))
		}
		if d.refusal == nil {
			recs = append(recs, &metadata.RemoveTopicRecord{TopicID: d.id})
		}
		resp.Topics = append(resp.Topics, newDeleteTopicResult(d.name, d.id, d.refusal))
	}
	if len(recs) > maxRecords {
		resp.Topics = nil
		for _, t := range topics {
			resp.Topics = append(resp.Topics, newDeleteTopicResult(t.Topic, t.TopicID, errTooManyRecords))
		}
		return nil, resp
	}
	return recs, resp
}

func newDeleteTopicResult(name *string, id kafkaid.ID, refusal *APIError) kmsg.DeleteTopicsResponseTopic {
	rt := kmsg.NewDeleteTopicsResponseTopic()
	rt.Topic, rt.TopicID, rt.ErrorCode, rt.ErrorMessage = name, id, refusal.code(), refusal.messageOrNil()
	return rt
}

// topicToDelete is a topic to delete, or the reason why it cannot be deleted.
type topicToDelete struct {
	name    *string
	id      kafkaid.ID
	refusal *APIError
}

// findTopicsToDelete looks up the topics of a DeleteTopics request. A topic that is listed more
// than once gets a single result.
func (s *Shard) findTopicsToDelete(topics []kmsg.DeleteTopicsRequestTopic) []topicToDelete {
	names, ids := map[string]int{}, map[kafkaid.ID]int{}
	for _, t := range topics {
		switch {
		case t.Topic != nil && t.TopicID == (kafkaid.ID{}):
			names[*t.Topic]++
		case t.Topic == nil && t.TopicID != (kafkaid.ID{}):
			ids[t.TopicID]++
		}
	}
	var out []topicToDelete
	for _, t := range topics {
		var d topicToDelete
		switch {
		case t.Topic == nil && t.TopicID == (kafkaid.ID{}):
			d.refusal = newAPIError(kerr.InvalidRequest, "Neither topic name nor id were specified.")
		case t.Topic != nil && t.TopicID != (kafkaid.ID{}):
			d = topicToDelete{t.Topic, t.TopicID, newAPIError(kerr.InvalidRequest, "You may not specify both topic name and topic id.")}
		case t.Topic == nil:
			n := ids[t.TopicID]
			if ids[t.TopicID] = 0; n == 0 || n == 1 && s.isTopicAlsoRequestedByName(t.TopicID, topics) {
				continue
			}
			d = s.findTopicToDeleteByID(t.TopicID, n)
		default:
			n := names[*t.Topic]
			if names[*t.Topic] = 0; n == 0 {
				continue
			}
			d = s.findTopicToDeleteByName(t.Topic, n, topics)
		}
		out = append(out, d)
	}
	return out
}

// isTopicAlsoRequestedByName reports whether a DeleteTopics request lists the name of the topic with
// the given id exactly once. A topic that is listed both by id and by name is not deleted. The
// response then has a single error entry, under the topic's name.
func (s *Shard) isTopicAlsoRequestedByName(id kafkaid.ID, topics []kmsg.DeleteTopicsRequestTopic) bool {
	t, ok := s.topicByID(id)
	n := 0
	for _, other := range topics {
		if ok && other.Topic != nil && *other.Topic == t.Name && other.TopicID == (kafkaid.ID{}) {
			n++
		}
	}
	return n == 1
}

func (s *Shard) findTopicToDeleteByID(id kafkaid.ID, times int) topicToDelete {
	if times > 1 {
		return topicToDelete{nil, id, newAPIError(kerr.InvalidRequest, "Duplicate topic id.")}
	}
	t, ok := s.topicByID(id)
	if !ok {
		return topicToDelete{nil, id, apiErrorWithDefaultMessage(kerr.UnknownTopicID)}
	}
	return topicToDelete{name: new(t.Name), id: id}
}

func (s *Shard) findTopicToDeleteByName(name *string, times int, topics []kmsg.DeleteTopicsRequestTopic) topicToDelete {
	if times > 1 {
		return topicToDelete{name: name, refusal: newAPIError(kerr.InvalidRequest, "Duplicate topic name.")}
	}
	t, ok := s.topics.Get(*name)
	if !ok {
		return topicToDelete{name: name, refusal: apiErrorWithDefaultMessage(kerr.UnknownTopicOrPartition)}
	}
	for _, other := range topics {
		if other.Topic == nil && other.TopicID == t.ID {
			return topicToDelete{name, t.ID, newAPIError(kerr.InvalidRequest, "The provided topic name maps to an ID that was already supplied.")}
		}
	}
	return topicToDelete{name: name, id: t.ID}
}
