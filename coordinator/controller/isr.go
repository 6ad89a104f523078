package controller

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/tagged/logreport"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// alterPartition handles AlterPartition, in which a leader proposes new ISRs for
// partitions that it leads.
func (s *Shard) alterPartition(_ *handlerContext, req *kmsg.AlterPartitionRequest) ([]metadata.Record, *kmsg.AlterPartitionResponse) {
	resp := req.ResponseKind().(*kmsg.AlterPartitionResponse)
	if _, refusal := s.checkBrokerEpoch(req.BrokerID, req.BrokerEpoch); refusal != nil {
		resp.ErrorCode = refusal.code()
		return nil, resp
	}
	var recs []metadata.Record
	for _, rt := range req.Topics {
		out := kmsg.NewAlterPartitionResponseTopic()
		out.TopidID = rt.TopicID
		t, ok := s.topicByID(rt.TopicID)
		for _, rp := range rt.Partitions {
			if req.Version < 3 {
				rp.NewEpochISR = nil
				for _, id := range rp.NewISR {
					rp.NewEpochISR = append(rp.NewEpochISR, kmsg.AlterPartitionRequestTopicPartitionNewEpochISR{BrokerID: id, BrokerEpoch: -1})
				}
			}
			var r *metadata.PartitionChangeRecord
			op := kmsg.NewAlterPartitionResponseTopicPartition()
			op.Partition = rp.Partition
			if !ok {
				op.ErrorCode = kerr.UnknownTopicID.Code
			} else if len(recs) == maxRecords {
				op.ErrorCode = kerr.OperationNotAttempted.Code // The leader retries.
			} else if r = s.validateAndBuildISRChange(req.BrokerID, t, &rp, &op); r != nil {
				recs = append(recs, r)
			}
			out.Partitions = append(out.Partitions, op)
		}
		resp.Topics = append(resp.Topics, out)
	}
	return recs, resp
}

// validateAndBuildISRChange checks one proposed ISR and fills in its part of the response.
func (s *Shard) validateAndBuildISRChange(broker int32, t *Topic, rp *kmsg.AlterPartitionRequestTopicPartition, op *kmsg.AlterPartitionResponseTopicPartition) *metadata.PartitionChangeRecord {
	p, ok := t.partition(rp.Partition)
	if !ok {
		op.ErrorCode = kerr.UnknownTopicOrPartition.Code
		return nil
	}
	if k := s.checkProposedISR(broker, p, rp); k != nil {
		op.ErrorCode = k.Code
		return nil
	}
	c := s.newPartitionChange(t, p, s.minISR(t))
	if s.isUncleanElectionAllowed(t) {
		c.election = electUnclean
	}
	c.isr = isrFromAlterPartition(rp)
	c.recovering = rp.LeaderRecoveryState == metadata.Recovering
	r := c.toRecord()
	if epoch, _ := logreport.LossEpoch.Get(&rp.UnknownTags); p.lossEpoch < epoch && epoch <= p.LeaderEpoch {
		if r == nil {
			r = metadata.NewPartitionChangeRecord(t.ID, p.ID)
		}
		r.LossEpoch = epoch
	}
	if told, _ := logreport.LeaderTruncation.Get(&rp.UnknownTags); told.IsValid() && p.truncations.NewestEpoch() < told.Epoch && told.Epoch <= p.LeaderEpoch {
		if r == nil {
			r = metadata.NewPartitionChangeRecord(t.ID, p.ID)
		}
		r.Truncations = metadata.Truncations{told}
	}
	after := p
	if r != nil {
		var err error
		if after, err = p.copyAndApplyChange(r); err != nil {
			panic("BUG: " + err.Error())
		}
		if r.Leader != broker && r.Leader != metadata.LeaderAsBefore {
			// The new ISR completed a reassignment that removes the current leader from the replicas. The
			// change succeeds, but that leader gets an error because it no longer leads the partition.
			op.ErrorCode = kerr.NewLeaderElected.Code
			return r
		}
	}
	op.LeaderID, op.LeaderEpoch, op.PartitionEpoch = after.Leader, after.LeaderEpoch, after.PartitionEpoch
	op.ISR = after.ISR
	op.LeaderRecoveryState = metadata.Recovered
	if after.Recovering {
		op.LeaderRecoveryState = metadata.Recovering
	}
	return r
}

func isrFromAlterPartition(rp *kmsg.AlterPartitionRequestTopicPartition) []int32 {
	var isr []int32
	for _, m := range rp.NewEpochISR {
		isr = append(isr, m.BrokerID)
	}
	return isr
}

// checkProposedISR validates a proposed ISR. The checks run in the same order as in Kafka,
// because the leader's reaction depends on which error it gets.
func (s *Shard) checkProposedISR(broker int32, p *Partition, rp *kmsg.AlterPartitionRequestTopicPartition) *kerr.Error {
	isr := isrFromAlterPartition(rp)
	switch {
	case rp.LeaderEpoch > p.LeaderEpoch, rp.PartitionEpoch > p.PartitionEpoch:
		// The leader has seen newer metadata than this node, so another node is the
		// controller now.
		return kerr.NotController
	case rp.LeaderEpoch < p.LeaderEpoch:
		return kerr.FencedLeaderEpoch
	case broker != p.Leader:
		return kerr.InvalidRequest
	case rp.PartitionEpoch < p.PartitionEpoch:
		// The proposal is based on an older ISR, and could bring back a replica that was removed since (KIP-497).
		return kerr.InvalidUpdateVersion
	case !containsAll(p.Replicas, isr), hasDuplicates(isr), !slices.Contains(isr, p.Leader):
		return kerr.InvalidRequest
	case rp.LeaderRecoveryState == metadata.Recovering && len(isr) > 1:
		return kerr.InvalidRequest
	case rp.LeaderRecoveryState == metadata.Recovering && !p.Recovering:
		return kerr.InvalidRequest
	}
	for _, m := range rp.NewEpochISR {
		b, ok := s.brokers.Get(m.BrokerID)
		// With another broker epoch, the broker has restarted since it caught up, and may have an empty
		// disk now (KIP-903). The epoch is -1 if the leader does not know it.
		if !ok || !b.IsActive() || m.BrokerEpoch != -1 && m.BrokerEpoch != b.Epoch {
			return kerr.IneligibleReplica
		}
		// A silent broker may still fetch. If it could return between the batches that fence it, they might never end.
		if !slices.Contains(p.ISR, b.ID) && s.isBeingFenced(b) {
			return kerr.IneligibleReplica
		}
		// A replica joins only after it has claimed its directory, so that a full ISR means that every
		// replica can lead. An eligible leader replica claims its directory after it has joined.
		if !slices.Contains(p.ISR, b.ID) && !slices.Contains(p.ELR, b.ID) && !s.isReplicaDirOnline(p, b.ID) {
			return kerr.IneligibleReplica
		}
	}
	return nil
}

func hasDuplicates(ids []int32) bool {
	sorted := slices.Sorted(slices.Values(ids))
	return len(slices.Compact(sorted)) != len(ids)
}

// assignReplicasToDirs handles AssignReplicasToDirs, with which a broker reports where its replicas
// are, or that they are lost (KIP-858). The request also carries the reports of logs and of lost records, and the restarts of mirrors.
func (s *Shard) assignReplicasToDirs(st *handlerContext, req *kmsg.AssignReplicasToDirsRequest) ([]metadata.Record, *kmsg.AssignReplicasToDirsResponse) {
	resp := req.ResponseKind().(*kmsg.AssignReplicasToDirsResponse)
	b, refusal := s.checkBrokerEpoch(req.BrokerID, req.BrokerEpoch)
	if reports, ok := logreport.Reports.Get(&req.UnknownTags); ok && refusal == nil {
		s.storeLogReports(st, b, reports)
		return nil, resp
	}
	if losses, ok := logreport.Losses.Get(&req.UnknownTags); ok && refusal == nil {
		return s.storeLosses(losses), resp
	}
	if restarts, ok := logreport.Restarts.Get(&req.UnknownTags); ok && refusal == nil {
		return s.storeRestarts(b.ID, restarts), resp
	}
	if refusal == nil && !s.level.SupportsReplicaLogDirs() {
		refusal = newAPIError(kerr.UnsupportedVersion, "Directory assignment is not supported yet.")
	}
	if refusal != nil {
		resp.ErrorCode = refusal.code()
		return nil, resp
	}
	var recs []metadata.Record
	for _, dir := range req.Directories {
		od := kmsg.NewAssignReplicasToDirsResponseDirectory()
		od.ID = dir.ID
		for _, rt := range dir.Topics {
			ot := kmsg.NewAssignReplicasToDirsResponseDirectoryTopic()
			ot.TopicID = rt.TopicID
			for _, rp := range rt.Partitions {
				op := kmsg.NewAssignReplicasToDirsResponseDirectoryTopicPartition()
				op.Partition = rp.Partition
				r, k := metadata.Record(nil), kerr.OperationNotAttempted
				if len(recs) < maxRecords {
					stepsAside, _ := logreport.StepsAside.Get(&rp.UnknownTags)
					r, k = s.assignReplicaToDir(b, dir.ID, rt.TopicID, rp.Partition, stepsAside)
				}
				if k != nil {
					op.ErrorCode = k.Code
				}
				if r != nil {
					recs = append(recs, r)
				}
				ot.Partitions = append(ot.Partitions, op)
			}
			od.Topics = append(od.Topics, ot)
		}
		resp.Directories = append(resp.Directories, od)
	}
	return recs, resp
}

func (s *Shard) assignReplicaToDir(b *Broker, dir, topic kafkaid.ID, partition int32, stepsAside bool) (metadata.Record, *kerr.Error) {
	t, ok := s.topicByID(topic)
	if !ok {
		return nil, kerr.UnknownTopicID
	}
	p, ok := t.partition(partition)
	if !ok {
		return nil, kerr.UnknownTopicOrPartition
	}
	if !slices.Contains(p.Replicas, b.ID) {
		return nil, kerr.NotLeaderForPartition
	}
	c := s.newPartitionChange(t, p, s.minISR(t))
	c.dirs = map[int32]kafkaid.ID{b.ID: dir}
	if !b.isDirOnline(dir) {
		// The directory is offline, so this replica cannot be in sync or lead.
		c.isr = sliceDifference(p.ISR, []int32{b.ID})
		if !stepsAside { // Otherwise it still has the newest committed records, so it may be an eligible leader replica.
			c.unclean = b.ID
		}
		c.setActiveBrokers(func(id int32) bool { return id != b.ID && s.isBrokerActive(id) })
		if s.isUncleanElectionAllowed(t) {
			c.election = electUnclean
		}
	} else {
		others := c.canHostLeader
		c.canHostLeader = func(id int32) bool { return id == b.ID && b.IsActive() || others(id) }
	}
	if r := c.toRecord(); r != nil {
		return r, nil
	}
	return nil, nil
}
