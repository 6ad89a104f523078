// Package placement decides which replicas of a cluster move, and to which brokers. It is pure: the
// same cluster and goal give the same plan.
//
// A plan serves these aims, and never gives up an earlier one for a later one:
//
//  1. The goal: brokers that leave have no replica, and topics have their replication factor (required.go).
//  2. The replicas of a partition are in different racks.
//  3. Each broker has the same number of replicas of each topic, and then of all topics (level.go).
//  4. Each broker has about the same number of bytes (bytes.go).
//  5. Each broker is the preferred leader of the same number of partitions. This copies nothing.
//
// The planner is greedy. It changes a move that is already in the plan before it adds one, so that few
// replicas are copied. It has no model of CPU or network load. Begin with Plan.
package placement

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
)

// Cluster is the state from which a plan starts.
type Cluster struct {
	Brokers    []Broker    // Sorted by id. It has every broker that a partition names.
	Partitions []Partition // Sorted by topic and number.
}

// Broker is a broker that runs, or that still has replicas.
type Broker struct {
	ID   int32
	Rack string // Brokers without broker.rack count as one rack.
	Up   bool
	// Cordoned means that the broker takes no replicas (cordoned.log.dirs, KIP-1066).
	Cordoned bool
	// TotalBytes and FreeBytes describe the broker's disks. TotalBytes is 0 if the broker does not tell.
	TotalBytes, FreeBytes int64
}

// Partition is a partition and its replicas.
type Partition struct {
	Topic    string
	Number   int32
	Replicas []int32 // The preferred leader is first. If Moving is set, these are the replicas after the move.
	Leaving  []int32 // The replicas that the move in progress removes at its end. They may have the only complete copy.
	ISR      []int32
	Leader   int32 // -1 if the partition is offline.
	Bytes    int64 // The size of the largest replica.
	MinISR   int   // The topic's min.insync.replicas.
	Moving   bool  // A reassignment is in progress. A plan leaves the partition alone, unless Stuck is set.
	// Stuck means that the reassignment waits for a broker that is down, and cannot be cancelled. A plan
	// puts another broker in its place.
	Stuck bool
}

// Holders returns all brokers that have a replica now.
func (p *Partition) Holders() []int32 { return slices.Concat(p.Replicas, p.Leaving) }

func (p *Partition) String() string { return p.Topic + "-" + strconv.Itoa(int(p.Number)) }

// Goal says what a plan must achieve. The zero value asks for nothing.
type Goal struct {
	// Leave lists the brokers that must have no replicas.
	Leave []int32
	// Successors take the replicas of the brokers that leave, unless they have the partition already.
	Successors []int32
	// Factors has the replication factor of the topics for which it is given.
	Factors map[string]int
	// Balance also moves other replicas, to even out racks, counts and leaders.
	Balance bool
	// BalanceBytes also evens out the bytes. It needs Balance.
	BalanceBytes bool
	// IgnoreRacks accepts that a partition is in fewer racks than before.
	IgnoreRacks bool
}

// Move gives a partition other replicas, or the same replicas in another order.
type Move struct {
	Topic     string  `json:"topic"`
	Partition int32   `json:"partition"`
	From      []int32 `json:"from"`
	To        []int32 `json:"to"`
	Bytes     int64   `json:"bytes"` // The size of one replica.
}

// Added returns the brokers that must copy the partition.
func (m Move) Added() []int32 { return Without(m.To, m.From...) }

// Refusal says why a partition cannot reach the goal.
type Refusal struct {
	Partition string `json:"partition"` // TOPIC-NUMBER.
	Reason    string `json:"reason"`
}

func (r Refusal) Error() string { return r.Partition + ": " + r.Reason }

// Plan returns the moves that bring the cluster to the goal, in the order of the partitions. It leaves
// the refused partitions alone; the moves of the others are valid without them.
//
// No move names a broker that is cordoned or leaving, or adds one that is down. No move fills a disk, even
// if all copies are made before the first old replica is deleted.
func Plan(c Cluster, goal Goal) (moves []Move, refused []Refusal) {
	d := newDraft(c, goal)
	for _, p := range d.partitions {
		if reason := d.meetGoal(p); reason != "" {
			refused = append(refused, Refusal{p.String(), reason})
		}
	}
	// A step can open a way for an earlier one. The loop ends, because each change improves one aim and
	// harms no earlier aim.
	for d.spreadRacks() || d.levelReplicas() || d.levelBytes() {
	}
	for _, p := range d.partitions {
		p.keepOrder()
	}
	for d.levelLeaders() {
	}
	for _, p := range d.partitions {
		if p.isChanged() {
			moves = append(moves, Move{p.Topic, p.Number, p.Replicas, p.to, p.Bytes})
		}
	}
	return moves, refused
}

// draft is a plan in the making: the cluster as it would be after the moves so far.
type draft struct {
	goal       Goal
	brokers    map[int32]*draftBroker
	targets    []*draftBroker // The brokers that may get replicas, sorted by id.
	partitions []*draftPartition
	topics     []*draftTopic
}

type draftBroker struct {
	Broker

	isTarget bool
	replicas int
	bytes    int64
	incoming int64 // The bytes that the plan copies to the broker.
}

type draftTopic struct {
	partitions []*draftPartition
	replicas   map[int32]int // By broker.
}

type draftPartition struct {
	Partition

	topic *draftTopic
	to    []int32 // The replicas after the plan.
	// free is true if the plan may move the partition for the sake of balance.
	free bool
}

func newDraft(c Cluster, goal Goal) *draft {
	d := &draft{goal: goal, brokers: map[int32]*draftBroker{}}
	for _, broker := range c.Brokers {
		b := &draftBroker{Broker: broker, isTarget: broker.Up && !broker.Cordoned && !slices.Contains(goal.Leave, broker.ID)}
		if d.brokers[b.ID] = b; b.isTarget {
			d.targets = append(d.targets, b)
		}
	}
	var t *draftTopic
	for i, partition := range c.Partitions {
		if i == 0 || partition.Topic != c.Partitions[i-1].Topic {
			t = &draftTopic{replicas: map[int32]int{}}
			d.topics = append(d.topics, t)
		}
		p := &draftPartition{Partition: partition, topic: t}
		// Balance is not worth a move of a partition that lacks a replica, or whose producers would wait. The
		// controller refuses a move that names a cordoned broker.
		p.free = goal.Balance && !p.Moving && p.Leader >= 0 && !slices.ContainsFunc(p.Replicas, func(id int32) bool {
			return !d.brokers[id].isTarget || !slices.Contains(p.ISR, id)
		})
		d.assign(p, slices.Clone(p.Replicas))
		d.partitions, t.partitions = append(d.partitions, p), append(t.partitions, p)
	}
	return d
}

// assign gives a partition other replicas, and keeps the sums right.
func (d *draft) assign(p *draftPartition, to []int32) {
	count := func(sign int) {
		for _, id := range p.to {
			b := d.brokers[id]
			p.topic.replicas[id] += sign
			b.replicas += sign
			b.bytes += int64(sign) * p.Bytes
			if !p.hasCopy(id) {
				b.incoming += int64(sign) * p.Bytes
			}
		}
	}
	count(-1)
	p.to = to
	count(+1)
}

// shift moves one replica from broker a to broker b.
func (d *draft) shift(p *draftPartition, a, b *draftBroker) {
	d.assign(p, append(Without(p.to, a.ID), b.ID))
}

// mayShift reports whether the plan may move a replica from a to b for the sake of balance.
func (d *draft) mayShift(p *draftPartition, a, b *draftBroker) bool {
	switch {
	case !p.free || !slices.Contains(p.to, a.ID) || slices.Contains(p.to, b.ID) || !b.hasRoomFor(p):
		return false
	case !d.goal.Balance && (p.hasCopy(a.ID) || slices.Contains(d.goal.Successors, a.ID)):
		return false // Only the targets of required moves may change.
	}
	return a.Rack == b.Rack || d.countInRack(p.to, b.Rack) < d.countInRack(p.to, a.Rack)
}

// cost returns by how many copies the plan grows if a replica moves from a to b: -1, 0 or 1.
func (p *draftPartition) cost(a, b *draftBroker) int {
	return toInt(p.hasCopy(a.ID)) - toInt(p.hasCopy(b.ID))
}

// hasCopy reports whether a broker has a replica before the plan.
func (p *draftPartition) hasCopy(id int32) bool { return slices.Contains(p.Replicas, id) }

func (p *draftPartition) isChanged() bool { return !slices.Equal(p.to, p.Replicas) }

// keepOrder puts each new replica in the place of an old one, so that the others keep their rank as leaders.
func (p *draftPartition) keepOrder() {
	added := Without(p.to, p.Replicas...)
	var ordered []int32
	for _, id := range p.Replicas {
		if slices.Contains(p.to, id) {
			ordered = append(ordered, id)
		} else if len(added) > 0 {
			ordered, added = append(ordered, added[0]), added[1:]
		}
	}
	p.to = slices.Concat(ordered, added)
}

// maxReserveBytes limits the reserve of a large disk.
const maxReserveBytes = 50 << 30

// reserve returns how many bytes must stay free, because producers go on writing during the moves.
func (b *draftBroker) reserve() int64 { return min(b.TotalBytes/10, maxReserveBytes) }

func (b *draftBroker) hasRoomFor(p *draftPartition) bool {
	needed := b.incoming + p.Bytes
	// A thousandth of the free space fills no disk, even one that is below its reserve already.
	return b.TotalBytes <= 0 || p.Bytes == 0 || p.hasCopy(b.ID) || b.FreeBytes-needed >= b.reserve() || needed <= b.FreeBytes/1000
}

func (d *draft) countInRack(ids []int32, rack string) (n int) {
	for _, id := range ids {
		n += toInt(d.brokers[id].Rack == rack)
	}
	return n
}

// racksOf returns the racks of some brokers, sorted and each once.
func (d *draft) racksOf(ids []int32) []string {
	racks := map[string]bool{}
	for _, id := range ids {
		racks[d.brokers[id].Rack] = true
	}
	return slices.Sorted(maps.Keys(racks))
}

// compareLoad orders brokers by how much they have of a partition's topic, and then of everything.
func (p *draftPartition) compareLoad(a, b *draftBroker) int {
	return cmp.Or(cmp.Compare(p.topic.replicas[a.ID], p.topic.replicas[b.ID]), cmp.Compare(a.replicas, b.replicas), cmp.Compare(a.bytes, b.bytes))
}

// Without returns a new list with the ids that are not among the dropped ones.
func Without(ids []int32, dropped ...int32) []int32 {
	return slices.DeleteFunc(slices.Clone(ids), func(id int32) bool { return slices.Contains(dropped, id) })
}

func toInt(b bool) int {
	if b {
		return 1
	}
	return 0
}
