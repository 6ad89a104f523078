package restore

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/moldau-broker/moldau/broker/internal/backup/catalog"
	"github.com/moldau-broker/moldau/broker/internal/datadir"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// Surviving clients and nodes remember epochs and ids that the old cluster assigned after the restore point. A restore adds these
// amounts to the numbers in the restore point, once for each generation since then, so that the restored cluster's numbers are higher.
const (
	// epochGap raises the leader epochs, so that clients accept the new leaders and consumers detect the truncation (KIP-320).
	epochGap = metadata.RestoreEpochGap
	// producerIDGap keeps a new producer from reusing an old producer's id, which could make its batches look like duplicates.
	producerIDGap = 1_000_000_000
	// offsetGap raises the metadata log's offsets. A broker epoch is such an offset, so new broker epochs exceed those of the old cluster.
	offsetGap = 1_000_000_000
)

// plan is what a restore writes to the directories of one node.
type plan struct {
	records [][]byte // The snapshot of the metadata log; the same on all nodes.
	image   *controller.Image
	voters  *metadata.VotersRecord // Nil if controller.quorum.voters lists the voters.

	layout *layout

	brokerEpoch int64
	dirs        []*directory // The node's data directories. The first one holds the metadata log.
	replicas    []replica
	sizeBytes   int64
}

type directory struct {
	path        string
	id          kafkaid.ID
	hasReplicas bool // The directory is listed in log.dirs, so it may hold replicas.
	sizeBytes   int64
}

// A replica is one log that the restore writes on this node.
type replica struct {
	catalog.Partition
	topic *controller.Topic
	index int32
	epoch int32 // The leader epoch after the restore.
	dir   *directory
}

// gaps returns how many times the restore adds epochGap, producerIDGap and offsetGap: once for each generation since the restore point.
func (r *nodeRestore) gaps() int32 { return r.generation - r.point.Name.Generation }

func (r *nodeRestore) plan(ctx context.Context) (*plan, error) {
	p := &plan{brokerEpoch: -1, layout: newLayout(r.point, r.old, r.Brokers)}
	records, err := r.restoredRecords(p.layout)
	if err != nil {
		return nil, err
	}
	for _, record := range records {
		p.records = append(p.records, metadata.EncodeRecord(record, r.old.MetadataVersion().RecordVersion(record)))
	}
	if p.image, err = buildImage(r.clusterID, p.records); err != nil {
		return nil, err
	}
	r.planDirectories(p)
	if r.settings.Roles.Broker {
		r.planReplicas(p, r.measureTiered(ctx, p.image))
	}
	return p, nil
}

// restoredRecords returns the restore point's metadata, edited as if all brokers had shut down cleanly and fully in sync.
func (r *nodeRestore) restoredRecords(l *layout) (records []metadata.Record, err error) {
	for _, value := range r.point.Metadata.Records {
		record, err := metadata.DecodeRecord(value)
		if err != nil {
			return nil, err
		}
		switch record := record.(type) {
		case *metadata.RegisterControllerRecord, *metadata.ProducerIDsRecord:
			continue
		case *metadata.RegisterBrokerRecord:
			record.Fenced, record.InControlledShutdown, record.IncarnationID = true, false, controller.RestoredIncarnation()
			if !l.placeBroker(record) {
				continue
			}
		case *metadata.ConfigRecord:
			if !l.keepsSetting(record) {
				continue
			}
			pauseMirror(record)
		case *metadata.PartitionRecord:
			l.placeReplicas(record)
			r.restorePartition(record)
		}
		records = append(records, record)
	}
	ids := &metadata.ProducerIDsRecord{BrokerID: -1, BrokerEpoch: -1, NextProducerID: r.old.NextProducerID() + int64(r.gaps())*producerIDGap}
	restored := controller.Restored{Generation: r.generation, ReadOnly: r.ReadOnly, ClusterID: r.newID}
	return slices.Concat(records, []metadata.Record{ids}, restored.Records()), nil
}

// pauseMirror edits the setting c so that the topic's mirror is paused, if c is the setting that makes a topic a mirror. A running
// mirror could copy a deletion from its source, although the restore is meant to undo that deletion.
func pauseMirror(c *metadata.ConfigRecord) {
	if controller.ConfigResourceType(c.ResourceType) == controller.KindTopic && c.Name == config.Mirror && c.Value != nil {
		if link := config.ParseMirrorLink(*c.Value); link.IsSet() {
			link.Paused, link.Restored = true, true
			c.Value = new(link.String())
		}
	}
}

func (r *nodeRestore) describeMirrors() {
	sources := map[string]bool{}
	for t := range r.old.Topics() {
		if link := mirrorLinkOf(r.old, t.Name); link.IsSet() {
			sources[link.Source] = true
		}
	}
	for _, name := range slices.Sorted(maps.Keys(sources)) {
		fmt.Fprintf(r.out, "The mirrors of the source %s are paused, so they keep the records of the restore point. After "+
			"moldau mirror resume %[1]s they continue, and delete what the source has deleted.\n", name)
	}
}

// warnOfLaterMirrors warns of topics that became mirrors of another cluster after the restore point, for example in a failover.
// The restore makes these topics writable again, so both the restored cluster and the other cluster would accept writes.
func (r *nodeRestore) warnOfLaterMirrors(ctx context.Context) {
	newest, _ := r.listing.Last()
	if newest == r.point.Name {
		return
	}
	_, later, err := r.load(ctx, newest)
	if err != nil {
		fmt.Fprintf(r.out, "The newest restore point cannot be read, so it is unknown whether topics have become mirrors since: %v\n", err)
		return
	}
	bySource := map[string][]string{}
	for t := range r.old.Topics() {
		if link := mirrorLinkOf(later, t.Name); link.IsSet() && !mirrorLinkOf(r.old, t.Name).IsSet() {
			bySource[link.Source] = append(bySource[link.Source], t.Name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(bySource)) {
		fmt.Fprintf(r.out, "WARNING: the topics %q became mirrors of the source %s after the restore point, and accept "+
			"writes again. If the clients now use the source, run moldau mirror start %[2]s with --existing before any "+
			"of them reaches this cluster.\n", bySource[name], name)
	}
}

func mirrorLinkOf(im *controller.Image, topic string) config.MirrorLink {
	return config.ParseMirrorLink(im.ResourceConfig(controller.KindTopic, topic)[config.Mirror])
}

// restorePartition raises a partition's epochs and leaves it without a leader.
//
// It keeps the replicas' directory ids, which protects the records if somebody starts a broker without restoring it. That broker
// lacks those directories, so the controller does not elect its empty replicas.
func (r *nodeRestore) restorePartition(p *metadata.PartitionRecord) {
	for i, dir := range p.Directories {
		if r.SingleNode || dir == controller.LostDirID() {
			p.Directories[i] = kafkaid.ID{}
		}
	}
	// An inconsistent restore point may have records with a higher leader epoch than its metadata.
	p.LeaderEpoch = max(p.LeaderEpoch, r.point.Partitions[catalog.ID{Topic: p.TopicID, Index: p.PartitionID}].LeaderEpoch) + r.gaps()*epochGap
	p.PartitionEpoch += r.gaps() * epochGap
	p.Leader, p.LeaderRecoveryState, p.CleanEpochs = metadata.NoLeader, metadata.Recovered, 0
	p.ISR, p.ELR, p.LastKnownELR = p.Replicas[:1], nil, nil
	if r.old.IsELREnabled() {
		p.ISR, p.ELR, p.LastKnownELR = []int32{}, slices.Sorted(slices.Values(p.Replicas)), p.Replicas[:1]
	}
}

// planDirectories sets p.dirs, p.voters and p.brokerEpoch. It reuses this node's directory ids from the metadata, and creates any further ids.
func (r *nodeRestore) planDirectories(p *plan) {
	s, own := r.settings, &directory{path: r.settings.Dir}
	if !r.isAlone() && (s.IsSingleNode() || len(s.Quorum.Voters) == 0) { // A dynamic quorum keeps the restore point's voters.
		p.voters = &metadata.VotersRecord{Voters: r.point.Metadata.Voters}
		if i := slices.IndexFunc(p.voters.Voters, func(v metadata.VoterNode) bool { return v.ID == s.NodeID }); i >= 0 {
			own.id = p.voters.Voters[i].DirectoryID
		}
	}
	p.dirs = []*directory{own}
	var known []kafkaid.ID
	if b, ok := p.image.Broker(s.NodeID); ok {
		p.brokerEpoch, known = b.Epoch, slices.DeleteFunc(slices.Clone(b.Dirs), func(id kafkaid.ID) bool { return id == own.id })
	}
	for _, path := range s.LogDirs {
		if !s.Roles.Broker {
			break
		}
		d := own
		if path != own.path {
			d = &directory{path: path}
			p.dirs = append(p.dirs, d)
		}
		if d.hasReplicas = true; d.id == (kafkaid.ID{}) && len(known) > 0 {
			d.id, known = known[0], known[1:]
		}
	}
	for _, d := range p.dirs {
		d.id = cmp.Or(d.id, datadir.NewID())
	}
	if s.IsSingleNode() {
		p.voters = &metadata.VotersRecord{Voters: []metadata.VoterNode{{ID: s.NodeID, DirectoryID: own.id, MaxKRaftVersion: 1}}}
	}
}

// planReplicas puts each replica into the directory that the metadata names, or else into the emptiest one. tieredBytes has
// the size of the tiered segments that each replica needs on its disk.
func (r *nodeRestore) planReplicas(p *plan, tieredBytes map[catalog.ID]int64) {
	dirs := slices.DeleteFunc(slices.Clone(p.dirs), func(d *directory) bool { return !d.hasReplicas })
	for t := range p.image.Topics() {
		for _, at := range t.Partitions {
			n := slices.Index(at.Replicas, r.settings.NodeID)
			if n < 0 {
				continue
			}
			dir := slices.MinFunc(dirs, func(a, b *directory) int { return cmp.Compare(a.sizeBytes, b.sizeBytes) })
			if i := slices.IndexFunc(dirs, func(d *directory) bool { return n < len(at.Directories) && d.id == at.Directories[n] }); i >= 0 {
				dir = dirs[i]
			}
			backed := r.point.Partitions[idOf(t, at)]
			size := catalog.SizeOf(backed.Extents) + tieredBytes[idOf(t, at)]
			p.replicas, p.sizeBytes = append(p.replicas, replica{backed, t, at.ID, at.LeaderEpoch, dir}), p.sizeBytes+size
			dir.sizeBytes += size + 1 // Add 1, so that empty replicas are also spread across directories.
		}
	}
}
