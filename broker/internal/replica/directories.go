package replica

import (
	"bytes"
	"cmp"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/broker/internal/logdir/policy"
	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/tagged/logreport"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// This file places replicas in log directories, and keeps the metadata true about that (KIP-858).

// errHeld is the reason why a replica is offline although no disk has said so.
var errHeld = errors.New("its records may be in an offline log directory")

// getOrCreateLog returns a partition's log, or creates it. It deletes the log of an earlier topic with the
// same name.
func (a *metadataImageApplier) getOrCreateLog(t *controller.Topic, n int32, cfg logstore.Config) (*logstore.Log, error) {
	m, key := a.m, logstore.PartitionDir{Topic: t.Name, Partition: n}
	if a.found(key).held {
		return nil, errHeld
	}
	var dir *logdir.Dir
	for _, d := range m.dirs.Dirs {
		// A disk that has failed since it was loaded must still be asked, or its replicas would be made again.
		if d.Store == nil || d.Err() != nil && m.apply.offset >= 0 {
			continue
		}
		log, ok := d.Store.Log(t.Name, n)
		switch {
		case ok && log.TopicID() == t.ID:
			log.SetConfig(cfg)
			return log, d.Err()
		case ok:
			if err := d.Store.DeleteLog(log); err != nil {
				return nil, err
			}
		case d.Store.Has(t.Name, n):
			dir = d // CreateLog returns why the log cannot be opened, unless it is of an earlier topic.
		}
	}
	if dir = cmp.Or(dir, a.chooseDir(key, t.Partitions[n])); dir == nil {
		return nil, errHeld
	}
	if err := dir.Err(); err != nil {
		return nil, err
	}
	log, err := dir.Store.CreateLog(t.Name, n, t.ID, cfg)
	if err == nil && m.apply.offset >= 0 { // At the start, the checkpoints are the evidence of a lost log.
		for _, d := range m.dirs.Online() {
			_ = d.Store.ForgetEarlierLog(log) // If this fails, the first append tries again and reports it.
		}
	}
	return log, err
}

// chooseDir returns the directory for a new log, or nil if all are offline.
func (a *metadataImageApplier) chooseDir(key logstore.PartitionDir, p *controller.Partition) *logdir.Dir {
	set := a.m.dirs
	if len(set.Dirs) == 1 {
		return set.Dirs[0]
	}
	asked := a.m.opt.Moves.TakeWish(key)
	if i := set.IndexOf(a.m.namedDirID(a.im, p)); i != policy.None {
		return set.Dirs[i]
	}
	if asked != nil && asked.Err() == nil && !a.m.opt.IsCordoned(a.im, asked.Path) {
		return asked
	}
	return set.Place(func(path string) bool { return a.m.opt.IsCordoned(a.im, path) })
}

// directoryOf tells the replication state whether the metadata places the replica on this broker's disks. To
// correct which of them it names is the task of placement.go.
func (a *metadataImageApplier) directoryOf(p *Partition, want *controller.Partition) state.Directory {
	switch id := a.m.namedDirID(a.im, want); {
	case !a.im.MetadataVersion().SupportsReplicaLogDirs() || p.Dir().ID == (kafkaid.ID{}):
		return state.DirUnsupported
	case a.m.dirs.IndexOf(id) != policy.None:
		return state.DirHere
	case controller.IsUnassignedDirID(id), id == p.trustedDir:
		return state.DirUnassigned
	}
	return state.DirLost
}

// offlineFollowers returns the value of state.PartitionMetadataReceived.Offline.
func (a *metadataImageApplier) offlineFollowers(p *controller.Partition) (ids []int32) {
	for _, id := range p.Replicas {
		if p.Leader == a.m.opt.NodeID && id != p.Leader && !a.im.IsReplicaDirOnline(p, id) {
			ids = append(ids, id)
		}
	}
	return ids
}

// assignment is one replica of an AssignReplicasToDirs request.
type assignment struct {
	dir, topicID kafkaid.ID
	topic        string
	number       int32
	stepsAside   bool // The directory is lost, but the replica has its newest records.
}

// assignments lists the replicas whose directory in the metadata is wrong. Unless all is true, it skips those on
// a disk that does not answer, because their lock may be held for a long time. Their next step asks again.
func (m *Manager) assignments(all bool) (list []assignment) {
	m.table.Range(func(_, h any) bool {
		for p := range h.(*topicReplicas).partitions.all {
			if !all && p.Dir().IsStalled() && p.Dir().Err() == nil {
				continue
			}
			p.owner.Lock()
			id, send := p.directoryToAssignLocked()
			p.owner.Unlock()
			if send {
				list = append(list, assignment{id, p.id, p.topic, p.number, id == controller.LostDirID() && !p.Condition().LacksRecords()})
			}
		}
		for _, off := range h.(*topicReplicas).broken {
			if off.candidate.Load() {
				list = append(list, assignment{controller.LostDirID(), off.id, off.Topic, off.Partition, false})
			}
		}
		return true
	})
	return list
}

// maxAssignments is the number of partitions that Kafka's controller accepts in one AssignReplicasToDirs
// request.
const maxAssignments = 2250

// DirectoryAssignments returns the request that corrects the directories of this broker's replicas in
// the metadata, or nil if they are correct.
func (m *Manager) DirectoryAssignments(brokerEpoch int64) *kmsg.AssignReplicasToDirsRequest {
	list := m.assignments(false)
	if len(list) == 0 {
		return nil
	}
	// Losses come first because they are more urgent. Their id is below that of every directory.
	slices.SortFunc(list, func(a, b assignment) int {
		return cmp.Or(bytes.Compare(a.dir[:], b.dir[:]), cmp.Compare(a.topic, b.topic), cmp.Compare(a.number, b.number))
	})
	req := &kmsg.AssignReplicasToDirsRequest{BrokerID: m.opt.NodeID, BrokerEpoch: brokerEpoch}
	for i, r := range list[:min(len(list), maxAssignments)] {
		if i == 0 || r.dir != list[i-1].dir {
			req.Directories = append(req.Directories, kmsg.AssignReplicasToDirsRequestDirectory{ID: r.dir})
		}
		dir := &req.Directories[len(req.Directories)-1]
		if len(dir.Topics) == 0 || r.topicID != list[i-1].topicID {
			dir.Topics = append(dir.Topics, kmsg.AssignReplicasToDirsRequestDirectoryTopic{TopicID: r.topicID})
		}
		t := &dir.Topics[len(dir.Topics)-1]
		t.Partitions = append(t.Partitions, kmsg.AssignReplicasToDirsRequestDirectoryTopicPartition{Partition: r.number})
		if r.stepsAside {
			logreport.StepsAside.Put(&t.Partitions[len(t.Partitions)-1].UnknownTags, true)
		}
	}
	return req
}

// handleUnopenedReplica makes other replicas take over from one whose log is not open, if the controller
// could elect them. With one directory the node stops for that. With several, only this replica steps aside.
func (a *metadataImageApplier) handleUnopenedReplica(p *controller.Partition, off *OfflineError) {
	m, self := a.m, a.m.opt.NodeID
	others := len(p.ISR)+len(p.ELR) > 1
	if len(m.dirs.Dirs) == 1 {
		if p.Leader == self && others {
			m.dirs.Dirs[0].Fail(off)
		}
		return
	}
	candidate := others && (slices.Contains(p.ISR, self) || slices.Contains(p.ELR, self)) && a.im.MetadataVersion().SupportsReplicaLogDirs()
	if off.candidate.Store(candidate); candidate && m.opt.AssignDirectory != nil {
		m.opt.AssignDirectory()
	}
}

// TakeReplicasOffline fails the requests that wait for the replicas of an offline directory. Run calls it.
func (m *Manager) TakeReplicasOffline(d *logdir.Dir) {
	for p := range m.PartitionsIn(d) {
		_ = p.HandleLogError(d.Err())
	}
	if m.opt.AssignDirectory != nil {
		m.opt.AssignDirectory() // The controller may not know yet that some of them are there.
	}
}
