package controller

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/tagged/logreport"
	"github.com/moldau-broker/moldau/internal/tagged/stoppermit"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// alterPartitionReassignments handles AlterPartitionReassignments. It starts a reassignment of replicas, or
// cancels one if the list of replicas is null.
func (s *Shard) alterPartitionReassignments(st *handlerContext, req *kmsg.AlterPartitionAssignmentsRequest) ([]metadata.Record, *kmsg.AlterPartitionAssignmentsResponse) {
	resp := req.ResponseKind().(*kmsg.AlterPartitionAssignmentsResponse)
	resp.AllowReplicationFactorChange = req.AllowReplicationFactorChange
	if change, ok := stoppermit.Change.Get(&req.UnknownTags); ok && len(req.Topics) == 0 {
		recs, permit, refusal := s.changePermit(st, change)
		resp.ErrorCode, resp.ErrorMessage = refusal.code(), refusal.messageOrNil()
		stoppermit.Answer.Put(&resp.UnknownTags, permit)
		return recs, resp
	}
	mayResize := req.Version < 1 || req.AllowReplicationFactorChange
	var recs, forgotten []metadata.Record
	for _, rt := range req.Topics {
		ot := kmsg.NewAlterPartitionAssignmentsResponseTopic()
		ot.Topic = rt.Topic
		for _, rp := range rt.Partitions {
			r, refusal := s.reassignPartition(st, rt.Topic, rp.Partition, rp.Replicas, mayResize)
			if r != nil {
				recs = append(recs, r)
			}
			op := kmsg.NewAlterPartitionAssignmentsResponseTopicPartition()
			op.Partition, op.ErrorCode, op.ErrorMessage = rp.Partition, refusal.code(), refusal.messageOrNil()
			ot.Partitions = append(ot.Partitions, op)
		}
		if slices.ContainsFunc(ot.Partitions, func(p kmsg.AlterPartitionAssignmentsResponseTopicPartition) bool { return p.ErrorCode == 0 }) {
			forgotten = append(forgotten, s.forgetYoungTopic(rt.Topic)...)
		}
		resp.Topics = append(resp.Topics, ot)
	}
	if len(recs) > maxRecords {
		resp.ErrorCode, resp.ErrorMessage, resp.Topics = errTooManyRecords.code(), errTooManyRecords.messageOrNil(), nil
		return nil, resp
	}
	return append(recs, forgotten...), resp
}

func (s *Shard) reassignPartition(st *handlerContext, topic string, partition int32, target []int32, mayResize bool) (metadata.Record, *APIError) {
	t, ok := s.topics.Get(topic)
	if !ok {
		return nil, newAPIError(kerr.UnknownTopicOrPartition, "Unable to find a topic named %s.", topic)
	}
	p, ok := t.partition(partition)
	if !ok {
		return nil, newAPIError(kerr.UnknownTopicOrPartition, "Unable to find partition %s:%d.", topic, partition)
	}
	c := s.newPartitionChange(t, p, s.minISR(t))
	var refusal *APIError
	if target == nil {
		refusal = s.cancelReassignment(c, t, p)
	} else if refusal = s.startReassignment(c, p, target, mayResize); refusal == nil {
		// Replicas that are about to leave a broker still count, because they stay until their moves end.
		refusal = s.reserveReplicas(st, t.Name, sliceDifference(target, p.Replicas))
	}
	if refusal != nil {
		return nil, refusal
	}
	if r := c.toRecord(); r != nil {
		return r, nil
	}
	return nil, nil
}

// cancelReassignment cancels a reassignment and restores the original replicas. It drops the replicas
// that the reassignment was adding, and keeps those that it was removing.
func (s *Shard) cancelReassignment(c *partitionChange, t *Topic, p *Partition) *APIError {
	if !p.isReassigning() {
		return apiErrorWithoutMessage(kerr.NoReassignmentInProgress)
	}
	c.replicas, c.isr = sliceDifference(p.Replicas, p.Adding), sliceDifference(p.ISR, p.Adding)
	if len(c.isr) == 0 {
		// Kafka goes on if the topic allows unclean elections. That setting is for a partition that has lost its
		// complete replicas. Here the cancel itself would delete them.
		return newAPIError(kerr.InvalidReplicaAssignment,
			"Unable to revert partition assignment for %s:%d because it would require an unclean leader election.", t.Name, p.ID)
	}
	c.adding, c.removing = nil, nil
	if s.isUncleanElectionAllowed(t) {
		c.election = electUnclean
	}
	return nil
}

// startReassignment starts a reassignment, or changes the target of one in progress.
func (s *Shard) startReassignment(c *partitionChange, p *Partition, target []int32, mayResize bool) *APIError {
	if refusal := s.checkReplicaAssignment(target, -1); refusal != nil {
		return refusal
	}
	if now := len(sliceDifference(p.Replicas, p.Removing)); !mayResize && now != len(target) {
		return newAPIError(kerr.InvalidReplicationFactor, "The replication factor is changed from %d to %d", now, len(target))
	}
	removing := slices.Sorted(slices.Values(sliceDifference(p.Replicas, target)))
	adding := slices.Sorted(slices.Values(sliceDifference(target, p.Replicas)))
	// The previous reassignment may still be adding replicas. If the new target includes them, keep
	// them marked as "adding", because they may not be in sync yet.
	for _, id := range p.Adding {
		if slices.Contains(target, id) {
			adding = append(adding, id)
		}
	}
	// The old replicas stay until completeReassignment, because they may have the only copies (KIP-455).
	c.replicas, c.removing, c.adding = slices.Concat(target, removing), removing, adding
	return nil
}

// mayEndWithoutStayingReplica reports whether a reassignment may end although a replica that stays is out of
// sync. isr is the ISR afterwards. The removed replicas delete their logs, so a complete new replica must take
// the place of each (KAFKA-19975). Unlike Kafka, it also waits if producers need a removed replica for minISR.
func (c *partitionChange) mayEndWithoutStayingReplica(isr []int32) bool {
	return containsAll(isr, c.adding) && len(c.adding) >= len(c.removing) && (len(c.removing) == 0 || len(isr) >= c.minISR)
}

// listReassignments handles ListPartitionReassignments. Without topics it lists all
// reassignments in progress.
func (s *Shard) listReassignments(st *handlerContext, req *kmsg.ListPartitionReassignmentsRequest) ([]metadata.Record, *kmsg.ListPartitionReassignmentsResponse) {
	resp := req.ResponseKind().(*kmsg.ListPartitionReassignmentsResponse)
	if q, ok := logreport.AskOffline.Get(&req.UnknownTags); ok {
		logreport.Offline.Put(&resp.UnknownTags, s.describeOffline(q))
	}
	if _, ok := stoppermit.Ask.Get(&req.UnknownTags); ok {
		stoppermit.Answer.Put(&resp.UnknownTags, s.describePermit(st))
	}
	list := func(t *Topic, wanted func(*Partition) bool) {
		ot := kmsg.NewListPartitionReassignmentsResponseTopic()
		ot.Topic = t.Name
		for _, p := range t.Partitions {
			if !p.isReassigning() || !wanted(p) {
				continue
			}
			op := kmsg.NewListPartitionReassignmentsResponseTopicPartition()
			op.Partition, op.Replicas, op.AddingReplicas, op.RemovingReplicas = p.ID, p.Replicas, p.Adding, p.Removing
			ot.Partitions = append(ot.Partitions, op)
		}
		if len(ot.Partitions) > 0 {
			resp.Topics = append(resp.Topics, ot)
		}
	}
	if req.Topics == nil {
		for t := range btreeValues(s.topics) {
			list(t, func(*Partition) bool { return true })
		}
		return nil, resp
	}
	for _, rt := range req.Topics {
		if t, ok := s.topics.Get(rt.Topic); ok {
			list(t, func(p *Partition) bool { return slices.Contains(rt.Partitions, p.ID) })
		}
	}
	return nil, resp
}
