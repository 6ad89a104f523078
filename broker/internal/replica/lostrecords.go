package replica

import (
	"fmt"
	"log/slog"
	"slices"

	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/logstore"
)

// This file finds the replicas that have lost records, and tells the controller and the operator.
// state/directory.go decides when such a replica may lead again.

// isGone reports whether a log that the start has opened lacks all its records, so that an only replica must wait for an operator.
// The source of a mirror has another copy. A controller of Apache Kafka could never elect the replica again.
func (a *metadataImageApplier) isGone(found foundReplica, log *logstore.Log, cfg *TopicConfig) bool {
	if c, ok := a.im.Controller(a.im.ControllerID()); ok && c.ID != a.m.opt.NodeID && c.Features[controller.FeatureLogReports].Max < 1 {
		return false
	}
	return found.isLossProven && log.EndOffset() == 0 && !cfg.Mirror.IsSet()
}

// ConfirmStart records this start in the directories. It returns false and does nothing while the
// metadata does not show every loss of records yet. The broker must stay fenced until then.
func (m *Manager) ConfirmStart() bool {
	if m.HasUnreportedLoss() {
		return false
	}
	m.dirs.RecordStart(m.start.registration.Epoch, m.start.registration.Incarnation)
	return true
}

// HasUnreportedLoss reports whether the controller could elect a replica that has lost records.
func (m *Manager) HasUnreportedLoss() bool {
	return slices.ContainsFunc(m.assignments(true), func(a assignment) bool { return a.dir == controller.LostDirID() })
}

// wouldForgetLoss reports whether a clean stop would hide a loss that the metadata does not show yet. A replica with a corrupt
// range needs the clean stop: the journal keeps the corrupt range, which after a reboot could pass for the end of the synced bytes.
func (m *Manager) wouldForgetLoss() bool {
	return slices.ContainsFunc(m.assignments(true), func(a assignment) bool {
		p, err := m.Partition(a.topic, a.number)
		return a.dir == controller.LostDirID() && (err != nil || p.Condition().LacksRecords())
	})
}

// noteLostRecords adds p to the report if the operator must know that it has lost records.
func (a *metadataImageApplier) noteLostRecords(p *Partition, want *controller.Partition) {
	switch {
	case len(want.Replicas) == 1:
		if found := a.found(logstore.PartitionDir{Topic: p.topic, Partition: p.number}); found.empty || found.shortLog || found.lost && p.Condition().LacksRecords() {
			list := &a.losses.short
			if p.Condition().LacksRecords() {
				list = &a.losses.gone
			}
			*list = append(*list, fmt.Sprintf("%s-%d", p.topic, p.number))
		}
	case want.Leader < 0 && p.directory == state.DirLost && p.Condition().LacksRecords():
		a.losses.offline = append(a.losses.offline, fmt.Sprintf("%s-%d", p.topic, p.number))
	}
}

func (a *metadataImageApplier) logLostRecords() {
	const listed = 20
	if names := a.losses.gone; len(names) > 0 {
		a.m.logger.Error("partitions stay offline, because the data directory lacks their only copy; stop this node, mount their disk or put their directories back, "+
			"and start it again. To go on without their records, run: moldau cluster recover",
			slog.Int("count", len(names)), slog.Any("partitions", names[:min(len(names), listed)]), runbook.NodeLostData.Attr())
	}
	if names := a.losses.short; len(names) > 0 {
		a.m.logger.Error("records are lost: the data directory lacks them, and their partitions have no other replica; these partitions go on with what is left",
			slog.Int("count", len(names)), slog.Any("partitions", names[:min(len(names), listed)]), runbook.NodeLostData.Attr())
	}
	if names := a.losses.offline; len(names) > 0 {
		a.m.logger.Warn("partitions have no leader, and this broker's replicas may be incomplete because its disk was replaced, "+
			"corrupt, full or slow; start their other replicas",
			slog.Int("count", len(names)), slog.Any("partitions", names[:min(len(names), listed)]), runbook.NoLeader.Attr())
	}
}

// mayHaveLostAtStart reports whether a log that the start has opened may be shorter than it was.
func mayHaveLostAtStart(p *Partition, found foundReplica) bool {
	return found.lost || p.log.LostEnd() || p.Dir().MayHaveLostCommits()
}
