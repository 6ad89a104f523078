package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/moldau-broker/moldau/broker/internal/backup/catalog"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/units"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// A layout assigns the replicas of a restore point to the brokers of the restored cluster. It is deterministic, because
// each node computes it separately and all must agree.
type layout struct {
	point   *catalog.RestorePoint
	brokers []int32 // The new brokers' ids, sorted. If empty, all replicas stay where they were.
	// successors maps an old broker's id to the id of the broker that takes its replicas, which may be the same.
	successors map[int32]int32
	// registered maps the id of each new broker to the registration of the old broker that it replaces, if there is one.
	registered map[int32]*controller.Broker
	load       map[int32]int64    // For each new broker, the total size of its replicas, as the method weight counts it.
	dropped    map[int32][]string // The dynamic settings that are not restored, by old broker id.
	shrunk     int                // The number of partitions whose replication factor was reduced.
}

func brokersWithReplicas(im *controller.Image) []int32 {
	ids := map[int32]bool{}
	for t := range im.Topics() {
		for _, p := range t.Partitions {
			for _, id := range p.Replicas {
				ids[id] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(ids))
}

func newLayout(point *catalog.RestorePoint, old *controller.Image, brokers []int32) *layout {
	l := &layout{point: point, brokers: brokers, successors: map[int32]int32{}, registered: map[int32]*controller.Broker{}, load: map[int32]int64{}}
	l.dropped = map[int32][]string{}
	if len(brokers) == 0 {
		return l
	}
	had := brokersWithReplicas(old)
	var vacant []int32 // New brokers without replicas.
	for _, id := range brokers {
		if slices.Contains(had, id) {
			l.successors[id] = id
		} else {
			vacant = append(vacant, id)
		}
	}
	for _, id := range had {
		if !slices.Contains(brokers, id) && len(vacant) > 0 {
			l.successors[id], vacant = vacant[0], vacant[1:]
		}
	}
	for _, id := range vacant {
		l.successors[id] = id
	}
	for b := range old.Brokers() {
		if successor, ok := l.successors[b.ID]; ok {
			l.registered[successor] = b
		}
	}
	for t := range old.Topics() {
		for _, p := range t.Partitions {
			for _, id := range p.Replicas {
				if successor, ok := l.successors[id]; ok {
					l.load[successor] += l.weight(idOf(t, p))
				}
			}
		}
	}
	return l
}

// weight returns a replica's size plus 1 MiB, so that empty replicas are also spread across brokers.
func (l *layout) weight(id catalog.ID) int64 {
	return catalog.SizeOf(l.point.Partitions[id].Extents) + 1<<20
}

// placeBroker gives a registration the id of the broker that takes over its replicas. It returns false if the restore drops the registration.
func (l *layout) placeBroker(b *metadata.RegisterBrokerRecord) bool {
	successor, ok := l.successors[b.BrokerID]
	if ok {
		b.BrokerID, b.CordonedLogDirs = successor, nil
	}
	return ok || len(l.brokers) == 0
}

// keepsSetting reports whether the restored cluster keeps a dynamic setting. It drops the settings of removed brokers.
// It also drops a broker's listener, security and disk settings, because the broker may now run on another machine.
func (l *layout) keepsSetting(c *metadata.ConfigRecord) bool {
	// Some settings are really internal state: the offsets at which a mirror restarted its partitions, and the creation time of a
	// topic that waits for more brokers. Drop them, because the restore replaces the logs and the replica assignments that they
	// describe.
	if r, _ := controller.SettingOf(c); r.HasRestarts() || r.HasCreationTime() {
		return false
	}
	id, err := strconv.ParseInt(c.ResourceName, 10, 32)
	if c.ResourceType != int8(controller.KindBroker) || err != nil || id < 0 {
		return true
	}
	_, securesListener := config.ListenerOfSecuritySetting(c.Name)
	isOfMachine := securesListener || config.IsSecuritySetting(c.Name) ||
		slices.Contains([]string{"listeners", "listener.security.protocol.map", "advertised.listeners", config.AdvertisedListeners, config.CordonedLogDirs}, c.Name)
	if isOfMachine || len(l.brokers) > 0 && !slices.Contains(l.brokers, int32(id)) {
		l.dropped[int32(id)] = append(l.dropped[int32(id)], c.Name)
		return false
	}
	return true
}

// placeReplicas reassigns the replicas of a partition that are on brokers outside the restored cluster. It also
// completes a pending reassignment of that partition, because every restored replica has all records.
func (l *layout) placeReplicas(p *metadata.PartitionRecord) {
	if len(l.brokers) == 0 || !slices.ContainsFunc(p.Replicas, func(id int32) bool { return !slices.Contains(l.brokers, id) }) {
		return
	}
	var replicas []int32
	var dirs []kafkaid.ID
	wanted := 0
	for i, id := range p.Replicas {
		if slices.Contains(p.RemovingReplicas, id) {
			continue
		}
		wanted++
		if successor, ok := l.successors[id]; ok {
			if replicas = append(replicas, successor); i < len(p.Directories) {
				dirs = append(dirs, p.Directories[i])
			}
		}
	}
	if wanted > len(l.brokers) {
		l.shrunk++
	}
	for len(replicas) < max(min(wanted, len(l.brokers)), 1) {
		id := l.chooseBroker(replicas)
		l.load[id] += l.weight(catalog.ID{Topic: p.TopicID, Index: p.PartitionID})
		if replicas = append(replicas, id); len(p.Directories) > 0 {
			dirs = append(dirs, l.chooseDirectory(id, p))
		}
	}
	p.Replicas, p.Directories, p.AddingReplicas, p.RemovingReplicas = replicas, dirs, nil, nil
}

// chooseBroker picks a broker for one more replica of a partition, given the brokers that already have its replicas. It prefers a
// broker whose rack has the fewest of those replicas, and then the broker with the least data.
func (l *layout) chooseBroker(replicas []int32) int32 {
	neighbours := func(id int32) (n int) {
		for _, other := range replicas {
			if a, b := l.registered[id], l.registered[other]; a != nil && b != nil && a.Rack != nil && b.Rack != nil && *a.Rack == *b.Rack {
				n++
			}
		}
		return n
	}
	free := slices.DeleteFunc(slices.Clone(l.brokers), func(id int32) bool { return slices.Contains(replicas, id) })
	return slices.MinFunc(free, func(a, b int32) int {
		return cmp.Or(cmp.Compare(neighbours(a), neighbours(b)), cmp.Compare(l.load[a], l.load[b]))
	})
}

// chooseDirectory picks one of the broker's registered log directories for a new replica, or returns the zero id if it has none.
// Naming a directory protects the records if somebody starts the broker without restoring it. That broker lacks the directory, so
// the controller does not elect its empty replica.
func (l *layout) chooseDirectory(broker int32, p *metadata.PartitionRecord) (id kafkaid.ID) {
	if b := l.registered[broker]; b != nil && len(b.Dirs) > 0 {
		return b.Dirs[(uint32(p.TopicID[0])+uint32(p.PartitionID))%uint32(len(b.Dirs))]
	}
	return id
}

// neededBrokers returns the brokers that the operator must restore for the cluster to have all its replicas.
func (r *nodeRestore) neededBrokers() []int32 {
	if len(r.Brokers) > 0 {
		return r.Brokers
	}
	return brokersWithReplicas(r.old)
}

// isAlone reports whether this node is the whole restored cluster. The node's settings are not enough to tell, because the only
// controller of a larger cluster also names no other node in them. So isAlone also requires that no other broker is to be restored.
func (r *nodeRestore) isAlone() bool {
	s, brokers := r.settings, slices.Clone(r.neededBrokers())
	if len(r.Brokers) == 0 && r.hasOnlyVoterAgain() {
		for b := range r.old.Brokers() {
			brokers = append(brokers, b.ID)
		}
	}
	return s.IsSingleNode() && s.Roles.Broker && !slices.ContainsFunc(brokers, func(id int32) bool { return id != s.NodeID })
}

// hasOnlyVoterAgain reports whether this node has a controller listener, and the restore point lists no controller besides this node.
func (r *nodeRestore) hasOnlyVoterAgain() bool {
	s := r.settings
	return len(s.ControllerListeners) > 0 && len(r.point.Metadata.Voters) <= 1 &&
		!slices.ContainsFunc(slices.Collect(r.old.Controllers()), func(c *controller.Controller) bool { return c.ID != s.NodeID })
}

// checkBrokers fails if this node's id or roles conflict with the restored cluster's list of brokers.
func (r *nodeRestore) checkBrokers(context.Context) error {
	s, needed := r.settings, r.neededBrokers()
	_, wasBroker := r.old.Broker(s.NodeID)
	switch isNeeded := slices.Contains(needed, s.NodeID); {
	case len(r.Brokers) > 0 && r.Brokers[0] < 0:
		return errors.New("--brokers has a negative id")
	case s.IsSingleNode() && s.Roles.Broker && len(r.Brokers) == 0 && !r.isAlone() && !r.hasOnlyVoterAgain():
		return fmt.Errorf("the backup has replicas on the brokers %v, and the settings of node %d name no other node; add --single-node, "+
			"or name all controllers in controller.quorum.voters. If this is the only controller, give all nodes the brokers in --brokers", needed, s.NodeID)
	case isNeeded && !s.Roles.Broker:
		return fmt.Errorf("node %d gets replicas, so add broker to its process.roles, or name the brokers without it in --brokers", s.NodeID)
	case isNeeded || !s.Roles.Broker:
	case len(r.Brokers) > 0:
		return fmt.Errorf("node %d is a broker, and --brokers has only %v; give all nodes the ids of all brokers", s.NodeID, r.Brokers)
	case !wasBroker && len(needed) > 0:
		return fmt.Errorf("the backup has replicas on the brokers %v, so node %d would get nothing; "+
			"give all nodes the ids of all new brokers, as in --brokers 11,12,13", needed, s.NodeID)
	}
	return nil
}

// checkVoters fails if the controllers (voters) that the restore point lists do not match the new nodes. This matters only for a
// dynamic quorum, which takes its voters from the restore point. A static quorum takes them from controller.quorum.voters.
func (r *nodeRestore) checkVoters(context.Context) error {
	s, voters := r.settings, r.point.Metadata.Voters
	if s.IsSingleNode() || len(s.Quorum.Voters) > 0 {
		return nil
	}
	const advice = "so name the controllers in controller.quorum.voters on all nodes"
	if !slices.ContainsFunc(voters, func(v metadata.VoterNode) bool { return len(v.Endpoints) > 0 }) {
		return errors.New("the backup does not say where the voters are, " + advice)
	}
	for _, v := range voters {
		if _, wasBroker := r.old.Broker(v.ID); wasBroker && len(r.Brokers) > 0 && !slices.Contains(r.Brokers, v.ID) {
			return fmt.Errorf("node %d is a voter and a broker in the backup, and --brokers lacks it, %s", v.ID, advice)
		}
	}
	own := s.KRaft(kafkaid.ID{}).VoterEntry()
	if s.Roles.Controller && !slices.ContainsFunc(voters, func(v metadata.VoterNode) bool { return v.ID == own.ID && slices.Equal(v.Endpoints, own.Endpoints) }) {
		return fmt.Errorf("the backup has no voter %d with the address of this node, %s", s.NodeID, advice)
	}
	return nil
}

func (r *nodeRestore) describeBrokers(p *plan) {
	switch had := brokersWithReplicas(r.old); {
	case slices.Equal(had, r.Brokers):
	case len(r.Brokers) > 0:
		fmt.Fprintf(r.out, "The replicas of brokers %v are restored to brokers %v.\n", had, r.Brokers)
	case len(had) > 1:
		fmt.Fprintf(r.out, "Restore ALL of the brokers %v, or some partitions will stay offline. To restore to different brokers, add --brokers on each node.\n", had)
		if r.settings.IsSingleNode() && r.settings.Roles.Broker {
			fmt.Fprintln(r.out, "If this node is the whole cluster, add --single-node.")
		}
	}
	for _, id := range slices.Sorted(maps.Keys(p.layout.dropped)) {
		fmt.Fprintf(r.out, "WARNING: these dynamic settings of broker %d are skipped, because they may not fit its new "+
			"machine: %.500s. The node's own settings apply until you set them again.\n", id, strings.Join(slices.Sorted(slices.Values(p.layout.dropped[id])), ", "))
	}
	if p.layout.shrunk > 0 {
		fmt.Fprintf(r.out, "WARNING: %s will have fewer replicas than before, because there are fewer brokers.\n", units.Count(p.layout.shrunk, "partition"))
	}
	if r.settings.Roles.Broker && len(p.replicas) == 0 && r.old.TopicCount() > 0 {
		fmt.Fprintf(r.out, "WARNING: broker %d stays empty. When the cluster runs, moldau cluster balance moves replicas to it.\n", r.settings.NodeID)
	}
}
