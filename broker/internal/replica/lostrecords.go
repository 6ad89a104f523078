package replica

import (
	"bytes"
	"cmp"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/logstore"
)

// This file finds the replicas that have lost records, and tells the controller and the operator.
// state/directory.go decides when such a replica may lead again.

// startState is what LoadLogs has found out about the data directory.
type startState struct {
	registration controller.Registration        // Of this process.
	lost         map[logstore.PartitionDir]bool // The logs that lack records.
}

// MarkRecordsLost says that the log may lack committed records that it once had. The broker then asks
// the controller to remove the replica from the ISR and not to elect it, until it has reached the high
// watermark of a leader. So the caller must first truncate the log to its intact part. The only replica
// of a partition stays a candidate.
func (p *Partition) MarkRecordsLost(now time.Time) { p.stepStateMachine(now, state.RecordsLost{}) }

// LacksRecords reports whether the replica has lost records and has not copied them again yet.
func (p *Partition) LacksRecords() bool {
	p.owner.Lock()
	defer p.owner.Unlock()
	return p.owner.state.LacksRecords()
}

func (p *Partition) directoryToAssign() (d state.Directory, send bool) {
	p.owner.Lock()
	defer p.owner.Unlock()
	d, send = p.owner.state.DirectoryToAssign()
	return d, send && !p.owner.closed
}

// markBytes is the number of bytes that MarkIncarnation takes from the directory id.
const markBytes = 4

// MarkIncarnation changes a random incarnation id so that it begins like the directory id. The mark
// promises that the process calls ConfirmStart before it is unfenced. Apache Kafka may run on the same
// directory in between, and its registrations must not look like starts that the disk has forgotten.
func MarkIncarnation(id, directory [16]byte) [16]byte {
	copy(id[:markBytes], directory[:])
	return id
}

// findLostRecords compares the loaded logs with what the checkpoints and the metadata im say about
// earlier runs. expected has the offsets that the logs must reach.
func (m *Manager) findLostRecords(im *controller.Image, expected map[logstore.PartitionDir]int64) {
	m.start.lost = map[logstore.PartitionDir]bool{}
	rolledBack := false
	if b, ok := im.Broker(m.opt.NodeID); ok {
		m.start.registration = controller.Registration{Epoch: b.Epoch, Incarnation: b.Incarnation}
		rolledBack = m.hasForgottenStart(b.LastActive())
	}
	if rolledBack {
		m.logger.Error("the data directory is older than the last run of this broker, so its replicas do not lead until they have copied the newer records",
			slog.String("dir", m.store.Dir()))
	}
	for t := range im.Topics() {
		for _, p := range t.Partitions {
			if !slices.Contains(p.Replicas, m.opt.NodeID) {
				continue
			}
			dir, end := logstore.PartitionDir{Topic: t.Name, Partition: p.ID}, int64(0)
			if log, ok := m.store.Log(t.Name, p.ID); ok {
				end = log.EndPosition().Offset
			}
			if end < expected[dir] {
				m.logger.Warn("a log is missing or ends before its checkpoint", slog.String("topic", t.Name), slog.Int("partition", int(p.ID)),
					slog.Int64("log_end", end), slog.Int64("checkpoint", expected[dir]))
			}
			if rolledBack || end < expected[dir] {
				m.start.lost[dir] = true
			}
		}
	}
}

// hasForgottenStart reports whether the data directory was restored from a copy that is older than
// the registration last.
func (m *Manager) hasForgottenStart(last controller.Registration) bool {
	meta, _ := m.store.MetaProperties()
	epoch, incarnation, ok := m.store.LastStart()
	return ok && last.Epoch > epoch && last.Incarnation != incarnation && bytes.HasPrefix(last.Incarnation[:], meta.DirectoryID[:markBytes])
}

// ConfirmStart records this start in the data directory. It returns false and does nothing while the
// metadata does not show every loss of records yet. The broker must stay fenced until then.
func (m *Manager) ConfirmStart() bool {
	if m.hasUnreportedLoss() {
		return false
	}
	m.store.RecordStart(m.start.registration.Epoch, m.start.registration.Incarnation)
	return true
}

func (m *Manager) hasUnreportedLoss() bool {
	for p := range m.Partitions() {
		if d, send := p.directoryToAssign(); send && d == state.DirLost {
			return true
		}
	}
	return false
}

// maxAssignments is the number of partitions that Kafka's controller accepts in one AssignReplicasToDirs
// request.
const maxAssignments = 2250

// DirectoryAssignments returns the request that corrects the directories of this broker's replicas in
// the metadata, or nil if they are correct.
func (m *Manager) DirectoryAssignments(brokerEpoch int64) *kmsg.AssignReplicasToDirsRequest {
	byDirectory := map[state.Directory][]*Partition{}
	for p := range m.Partitions() {
		if d, send := p.directoryToAssign(); send {
			byDirectory[d] = append(byDirectory[d], p)
		}
	}
	meta, _ := m.store.MetaProperties()
	id, parts := controller.LostDirID(), byDirectory[state.DirLost] // Losses are more urgent.
	if len(parts) == 0 {
		id, parts = meta.DirectoryID, byDirectory[state.DirHere]
	}
	if len(parts) == 0 {
		return nil
	}
	slices.SortFunc(parts, func(a, b *Partition) int {
		return cmp.Or(cmp.Compare(a.topic, b.topic), cmp.Compare(a.number, b.number))
	})
	dir := kmsg.AssignReplicasToDirsRequestDirectory{ID: id}
	for i, p := range parts[:min(len(parts), maxAssignments)] {
		if i == 0 || p.id != parts[i-1].id {
			dir.Topics = append(dir.Topics, kmsg.AssignReplicasToDirsRequestDirectoryTopic{TopicID: p.id})
		}
		t := &dir.Topics[len(dir.Topics)-1]
		t.Partitions = append(t.Partitions, kmsg.AssignReplicasToDirsRequestDirectoryTopicPartition{Partition: p.number})
	}
	return &kmsg.AssignReplicasToDirsRequest{BrokerID: m.opt.NodeID, BrokerEpoch: brokerEpoch, Directories: []kmsg.AssignReplicasToDirsRequestDirectory{dir}}
}

// directoryOf returns where the metadata places this broker's replica of p.
func (a *metadataImageApplier) directoryOf(p *controller.Partition) state.Directory {
	meta, _ := a.m.store.MetaProperties()
	if !a.im.MetadataVersion().SupportsReplicaLogDirs() || meta.DirectoryID == [16]byte{} {
		return state.DirUnsupported
	}
	switch id := p.Directories[slices.Index(p.Replicas, a.m.opt.NodeID)]; {
	case id == meta.DirectoryID:
		return state.DirHere
	case controller.IsUnassignedDirID(id):
		return state.DirUnassigned
	}
	return state.DirLost
}

// lossReport lists the partitions that one metadata image makes worth a line in the broker's log.
type lossReport struct {
	gone    []string // The only replica has lost records.
	offline []string // No replica can be elected without an operator.
}

// noteLostRecords adds p to the report if the operator must know that it has lost records.
func (a *metadataImageApplier) noteLostRecords(p *Partition, want *controller.Partition) {
	switch {
	case len(want.Replicas) == 1:
		if a.m.apply.offset < 0 && (p.directory == state.DirLost || a.m.start.lost[logstore.PartitionDir{Topic: p.topic, Partition: p.number}]) {
			a.losses.gone = append(a.losses.gone, fmt.Sprintf("%s-%d", p.topic, p.number))
		}
	case want.Leader < 0 && p.directory == state.DirLost && p.LacksRecords():
		a.losses.offline = append(a.losses.offline, fmt.Sprintf("%s-%d", p.topic, p.number))
	}
}

func (a *metadataImageApplier) logLostRecords() {
	const listed = 20
	if names := a.losses.gone; len(names) > 0 {
		a.m.logger.Error("records are lost: the data directory lacks them, and their partitions have no other replica; these partitions go on with what is left",
			slog.String("dir", a.m.store.Dir()), slog.Int("count", len(names)), slog.Any("partitions", names[:min(len(names), listed)]))
	}
	if names := a.losses.offline; len(names) > 0 {
		a.m.logger.Error("partitions have no leader, and this broker does not lead them because it has lost their records; start their other replicas. "+
			"If they stay offline, run: moldau tool kafka-leader-election --bootstrap-server HOST:PORT --election-type unclean --all-topic-partitions",
			slog.Int("count", len(names)), slog.Any("partitions", names[:min(len(names), listed)]))
	}
}
