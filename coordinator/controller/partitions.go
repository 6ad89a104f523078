package controller

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/protocol/metadata"
)

// createPartitions handles CreatePartitions. Count is the topic's new total number of
// partitions. The response lists duplicate topics first.
func (s *Shard) createPartitions(st *handlerContext, req *kmsg.CreatePartitionsRequest) ([]metadata.Record, *kmsg.CreatePartitionsResponse) {
	resp := req.ResponseKind().(*kmsg.CreatePartitionsResponse)
	respond := func(name string, refusal *APIError) {
		rt := kmsg.NewCreatePartitionsResponseTopic()
		rt.Topic, rt.ErrorCode, rt.ErrorMessage = name, refusal.code(), refusal.messageOrNil()
		resp.Topics = append(resp.Topics, rt)
	}
	times := map[string]int{}
	for _, t := range req.Topics {
		if times[t.Topic]++; times[t.Topic] == 2 {
			respond(t.Topic, newAPIError(kerr.InvalidRequest, "Duplicate topic name."))
		}
	}
	var recs []metadata.Record
	for i, t := range req.Topics {
		if times[t.Topic] > 1 {
			continue
		}
		r, refusal := s.addPartitions(st, &req.Topics[i], maxRecords-len(recs))
		if refusal == nil {
			refusal = st.chargeMutationQuota(len(r))
		}
		if refusal == nil {
			recs = append(recs, r...)
		}
		respond(t.Topic, refusal)
	}
	if req.ValidateOnly {
		return nil, resp
	}
	return recs, resp
}

// addPartitions validates the new partitions of one topic and returns their records. The argument
// "room" is the maximum number of partitions that it may add.
func (s *Shard) addPartitions(st *handlerContext, req *kmsg.CreatePartitionsRequestTopic, room int) ([]metadata.Record, *APIError) {
	t, ok := s.topics.Get(req.Topic)
	if !ok {
		return nil, apiErrorWithoutMessage(kerr.UnknownTopicOrPartition)
	}
	if refusal := s.checkMayAddPartitions(req); refusal != nil {
		return nil, refusal
	}
	have := len(t.Partitions)
	switch {
	case int(req.Count) == have:
		return nil, newAPIError(kerr.InvalidPartitions, "Topic already has %d partition(s).", have)
	case int(req.Count) < have:
		return nil, newAPIError(kerr.InvalidPartitions,
			"The topic %s currently has %d partition(s); %d would not be an increase.", t.Name, have, req.Count)
	}
	add := int(req.Count) - have
	if req.Assignment != nil && len(req.Assignment) != add {
		return nil, newAPIError(kerr.InvalidReplicaAssignment,
			"Attempted to add %d additional partition(s), but only %d assignment(s) were specified.", add, len(req.Assignment))
	}
	if add > room {
		// Kafka returns UNKNOWN_SERVER_ERROR without a message, and may create some of the partitions.
		return nil, newAPIError(kerr.PolicyViolation, "One request can add at most %d partitions, and this one would add %d. Add them in several requests.",
			maxRecords, int64(maxRecords-room)+int64(add))
	}
	factor := len(t.Partitions[0].Replicas)
	var placed [][]int32
	if req.Assignment == nil {
		var why string
		if placed, why = placeReplicas(st.Rand, s.usableBrokers(), add, factor); why != "" {
			return nil, newAPIError(kerr.InvalidReplicationFactor, "%s", why)
		}
	}
	for _, a := range req.Assignment {
		if refusal := s.checkReplicaAssignment(a.Replicas, factor); refusal != nil {
			return nil, refusal
		}
		placed = append(placed, a.Replicas)
	}
	var recs []metadata.Record
	var parts []*Partition
	epoch := firstLeaderEpoch(t)
	for i, replicas := range placed {
		p := s.newPartition(int32(have+i), replicas)
		if p == nil {
			return nil, allBrokersFencedError(int32(have + i))
		}
		p.LeaderEpoch, p.uncleanEpoch = epoch, epoch
		recs, parts = append(recs, s.partitionRecord(t.ID, p)), append(parts, p)
	}
	if refusal := s.reserveReplicas(st, t.Name, replicasOf(parts)); refusal != nil {
		return nil, refusal
	}
	return recs, nil
}

// MinEpochGap is how many leader epochs a repair of the metadata or a restore skips at least.
const MinEpochGap = 10_000

// firstLeaderEpoch returns the leader epoch of a partition that is added to a topic. In Apache Kafka it is always 0. But the
// topic may have had that partition before a repair or a restore, and only a higher epoch shows its readers that it is another log.
func firstLeaderEpoch(t *Topic) int32 {
	var highest int32
	for _, p := range t.Partitions {
		if p.LeaderEpoch < MinEpochGap {
			return 0
		}
		highest = max(highest, p.LeaderEpoch)
	}
	return highest
}

// checkReplicaAssignment validates a manual list of replicas. factor is the required number of
// replicas; -1 accepts any.
func (s *Shard) checkReplicaAssignment(replicas []int32, factor int) *APIError {
	const manual = "The manual partition assignment includes "
	if len(replicas) == 0 {
		return newAPIError(kerr.InvalidReplicaAssignment, manual+"an empty replica list.")
	}
	sorted := slices.Sorted(slices.Values(replicas))
	for i, id := range sorted {
		b, ok := s.brokers.Get(id)
		switch {
		case !ok:
			return newAPIError(kerr.InvalidReplicaAssignment, manual+"broker %d, but no such broker is registered.", id)
		case !b.acceptsNewReplicas():
			return newAPIError(kerr.InvalidReplicaAssignment, manual+"broker %d, but all its log directories are cordoned.", id)
		case i > 0 && sorted[i-1] == id:
			return newAPIError(kerr.InvalidReplicaAssignment, manual+"the broker %d more than once.", id)
		}
	}
	if factor >= 0 && len(replicas) != factor {
		return newAPIError(kerr.InvalidReplicaAssignment, manual+"a partition with %d replica(s), but this is not consistent with previous "+
			"partitions, which have %d replica(s).", len(replicas), factor)
	}
	return nil
}
