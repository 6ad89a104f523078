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
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// layout moves the replicas of a restore point to other brokers. Its result depends only on the restore point and the brokers, so that
// all nodes get the same.
type layout struct {
	point   *catalog.RestorePoint
	brokers []int32 // Sorted. If it is empty, nothing moves.
	// heirs has the new id of each old broker that stays, or whose place a new one takes.
	heirs map[int32]int32
	// registered has the registration that each new broker gets, if any.
	registered map[int32]*controller.Broker
	load       map[int32]int64    // By new id.
	dropped    map[int32][]string // The names of the settings that are left out, by old id.
	shrunk     int                // How many partitions have got fewer replicas.
}

// holders returns the sorted ids of the brokers that have replicas.
func holders(im *controller.Image) []int32 {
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
	l := &layout{point: point, brokers: brokers, heirs: map[int32]int32{}, registered: map[int32]*controller.Broker{}, load: map[int32]int64{}}
	l.dropped = map[int32][]string{}
	if len(brokers) == 0 {
		return l
	}
	had := holders(old)
	var vacant []int32 // New brokers without replicas.
	for _, id := range brokers {
		if slices.Contains(had, id) {
			l.heirs[id] = id
		} else {
			vacant = append(vacant, id)
		}
	}
	for _, id := range had {
		if !slices.Contains(brokers, id) && len(vacant) > 0 {
			l.heirs[id], vacant = vacant[0], vacant[1:]
		}
	}
	for _, id := range vacant {
		l.heirs[id] = id
	}
	for b := range old.Brokers() {
		if heir, ok := l.heirs[b.ID]; ok {
			l.registered[heir] = b
		}
	}
	for t := range old.Topics() {
		for _, p := range t.Partitions {
			for _, id := range p.Replicas {
				if heir, ok := l.heirs[id]; ok {
					l.load[heir] += l.weight(idOf(t, p))
				}
			}
		}
	}
	return l
}

// weight adds something to the bytes of a replica, so that small ones are spread, too.
func (l *layout) weight(id catalog.ID) int64 {
	return catalog.SizeOf(l.point.Partitions[id].Extents) + 1<<20
}

// placeBroker gives a registration to the broker's heir. It returns false if there is none.
func (l *layout) placeBroker(b *metadata.RegisterBrokerRecord) bool {
	heir, ok := l.heirs[b.BrokerID]
	if ok {
		b.BrokerID, b.CordonedLogDirs = heir, nil
	}
	return ok || len(l.brokers) == 0
}

// keepsSetting reports whether the restored cluster gets a dynamic setting. It gets none of a broker that it lacks. Nor does it get
// those that name the addresses, keys or disks of one machine, because each node may be on another one now.
func (l *layout) keepsSetting(c *metadata.ConfigRecord) bool {
	// All replicas get the same log, and it may have records from before the restart. The restore chooses the replicas of young topics, too.
	if r := (controller.ConfigResource{Kind: controller.ConfigResourceType(c.ResourceType), Name: c.ResourceName}); r.HasRestarts() || r.HasCreationTime() {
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

// placeReplicas moves the replicas of a partition that are on missing brokers. It also ends a reassignment of that
// partition, because each restored replica has all records.
func (l *layout) placeReplicas(p *metadata.PartitionRecord) {
	if len(l.brokers) == 0 || !slices.ContainsFunc(p.Replicas, func(id int32) bool { return !slices.Contains(l.brokers, id) }) {
		return
	}
	var replicas []int32
	var dirs [][16]byte
	wanted := 0
	for i, id := range p.Replicas {
		if slices.Contains(p.RemovingReplicas, id) {
			continue
		}
		wanted++
		if heir, ok := l.heirs[id]; ok {
			if replicas = append(replicas, heir); i < len(p.Directories) {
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

// chooseBroker returns the emptiest broker that lacks the partition, in another rack than its replicas if there is one.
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

// chooseDirectory returns one of a broker's registered directories; see restorePartition for the reason.
func (l *layout) chooseDirectory(broker int32, p *metadata.PartitionRecord) (id [16]byte) {
	if b := l.registered[broker]; b != nil && len(b.Dirs) > 0 {
		return b.Dirs[(uint32(p.TopicID[0])+uint32(p.PartitionID))%uint32(len(b.Dirs))]
	}
	return id
}

// neededBrokers returns the brokers without which the restored cluster lacks replicas.
func (r *nodeRestore) neededBrokers() []int32 {
	if len(r.Brokers) > 0 {
		return r.Brokers
	}
	return holders(r.old)
}

// isAlone reports whether this node is the whole restored cluster. The settings of an only controller name no other node either.
func (r *nodeRestore) isAlone() bool {
	s, brokers := r.settings, slices.Clone(r.neededBrokers())
	if len(r.Brokers) == 0 && r.hasOnlyVoterAgain() {
		for b := range r.old.Brokers() {
			brokers = append(brokers, b.ID)
		}
	}
	return s.IsSingleNode() && s.Roles.Broker && !slices.ContainsFunc(brokers, func(id int32) bool { return id != s.NodeID })
}

// hasOnlyVoterAgain reports whether other brokers can reach this node as a controller, and the restore point knows no other one.
func (r *nodeRestore) hasOnlyVoterAgain() bool {
	s := r.settings
	return len(s.ControllerListeners) > 0 && len(r.point.Metadata.Voters) <= 1 &&
		!slices.ContainsFunc(slices.Collect(r.old.Controllers()), func(c *controller.Controller) bool { return c.ID != s.NodeID })
}

// checkBrokers refuses a node that does not fit the brokers of the restored cluster.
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

// checkVoters refuses to take the voters from the restore point if they do not fit the restored cluster.
func (r *nodeRestore) checkVoters(context.Context) error {
	s, voters := r.settings, r.point.Metadata.Voters
	if s.IsSingleNode() || len(s.Quorum.Voters) > 0 {
		return nil
	}
	const mend = "so name the controllers in controller.quorum.voters on all nodes"
	if !slices.ContainsFunc(voters, func(v metadata.VoterNode) bool { return len(v.Endpoints) > 0 }) {
		return errors.New("the backup does not say where the voters are, " + mend)
	}
	for _, v := range voters {
		if _, wasBroker := r.old.Broker(v.ID); wasBroker && len(r.Brokers) > 0 && !slices.Contains(r.Brokers, v.ID) {
			return fmt.Errorf("node %d is a voter and a broker in the backup, and --brokers lacks it, %s", v.ID, mend)
		}
	}
	own := s.KRaft([16]byte{}).VoterEntry()
	if s.Roles.Controller && !slices.ContainsFunc(voters, func(v metadata.VoterNode) bool { return v.ID == own.ID && slices.Equal(v.Endpoints, own.Endpoints) }) {
		return fmt.Errorf("the backup has no voter %d with the address of this node, %s", s.NodeID, mend)
	}
	return nil
}

func (r *nodeRestore) describeBrokers(p *plan) {
	switch had := holders(r.old); {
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
