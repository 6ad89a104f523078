package controller

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
)

// replicaPlacer assigns replicas to brokers. It spreads leaders evenly over the racks, and over
// the brokers of each rack. The replicas of a partition are on different racks if
// possible, and on active brokers before fenced ones.
//
// The placer picks racks round-robin, and brokers round-robin within each rack. It starts at a
// random position, which advances by one for each partition. After each full round it shuffles
// racks and brokers, so that the same brokers do not always share partitions.
type replicaPlacer struct {
	rand  *rand.Rand
	racks []*brokersInRack
	live  int // The number of active brokers.
	total int
	dealt int // Partitions placed since the last shuffle.
	first int // The first rack to try for the next leader.
}

type brokersInRack struct {
	name         string
	live, fenced brokerRing
}

// brokerRing is a circular list of brokers.
type brokerRing struct {
	ids   []int32
	start int // The first broker for the current partition.
	taken int // The number of brokers already picked for the current partition.
}

func (r *brokerRing) nextBroker() (int32, bool) {
	if r.taken == len(r.ids) {
		return 0, false
	}
	id := r.ids[(r.start+r.taken)%len(r.ids)]
	r.taken++
	return id, true
}

// advanceToNextPartition prepares the ring for placing the replicas of the next partition. If the
// previous partition used a broker from this ring, the start position moves forward by one broker.
func (r *brokerRing) advanceToNextPartition() {
	if r.taken > 0 {
		r.start = (r.start + 1) % len(r.ids)
	}
	r.taken = 0
}

// newReplicaPlacer returns a placer for these brokers. It treats all brokers without a rack as one
// rack.
func newReplicaPlacer(rnd *rand.Rand, brokers []*Broker) *replicaPlacer {
	p := &replicaPlacer{rand: rnd}
	byName := map[string]*brokersInRack{}
	for _, b := range brokers {
		var name string
		if b.Rack != nil {
			name = "r" + *b.Rack // The prefix distinguishes an empty rack name from no rack.
		}
		r := byName[name]
		if r == nil {
			r = &brokersInRack{name: name}
			byName[name] = r
			p.racks = append(p.racks, r)
		}
		if b.Fenced {
			r.fenced.ids = append(r.fenced.ids, b.ID)
		} else {
			r.live.ids = append(r.live.ids, b.ID)
			p.live++
		}
		p.total++
	}
	slices.SortFunc(p.racks, func(a, b *brokersInRack) int { return cmp.Compare(a.name, b.name) })
	for _, r := range p.racks {
		for _, ring := range []*brokerRing{&r.live, &r.fenced} {
			slices.Sort(ring.ids)
			if n := len(ring.ids); n > 0 {
				ring.start = rnd.IntN(n)
			}
		}
	}
	if n := len(p.racks); n > 0 {
		p.first = rnd.IntN(n)
	}
	return p
}

// nextReplicas returns the replicas of the next partition, the leader first. The replication factor
// must not exceed the number of brokers, and at least one broker must be active.
func (p *replicaPlacer) nextReplicas(factor int) []int32 {
	if p.live > 1 && p.dealt == p.live {
		p.shuffleRacksAndBrokers()
	}
	for _, r := range p.racks {
		r.live.advanceToNextPartition()
		r.fenced.advanceToNextPartition()
	}
	n := len(p.racks)
	replicas := make([]int32, 0, factor)
	leaders := p.first
	for len(replicas) == 0 {
		if id, ok := p.racks[leaders].live.nextBroker(); ok {
			replicas = append(replicas, id)
		} else {
			leaders = (leaders + 1) % n
		}
	}
	// Skip the leader's rack in the first pass over the racks, because it already has a
	// replica.
	for i := p.first; len(replicas) < factor; i = (i + 1) % n {
		if i == leaders {
			leaders = -1
			continue
		}
		if id, ok := p.racks[i].nextBroker(); ok {
			replicas = append(replicas, id)
		}
	}
	p.first = (p.first + 1) % n
	p.dealt++
	return replicas
}

func (r *brokersInRack) nextBroker() (int32, bool) {
	if id, ok := r.live.nextBroker(); ok {
		return id, true
	}
	return r.fenced.nextBroker()
}

func (p *replicaPlacer) shuffleRacksAndBrokers() {
	p.rand.Shuffle(len(p.racks), func(i, j int) { p.racks[i], p.racks[j] = p.racks[j], p.racks[i] })
	for _, r := range p.racks {
		for _, ids := range [][]int32{r.live.ids, r.fenced.ids} {
			p.rand.Shuffle(len(ids), func(i, j int) { ids[i], ids[j] = ids[j], ids[i] })
		}
	}
	p.dealt = 0
}

// usableBrokers returns the brokers on which Kafka places new replicas.
func (s *Shard) usableBrokers() (usable []*Broker) {
	for b := range btreeValues(s.brokers) {
		// ShuttingDown stays set after a broker has stopped. A stopped broker is also fenced,
		// and can be assigned replicas like any other fenced broker.
		if (b.Fenced || !b.ShuttingDown) && b.acceptsNewReplicas() {
			usable = append(usable, b)
		}
	}
	return usable
}

// placeReplicas assigns replicas to new partitions. If that is impossible, it returns the same error
// message as Kafka.
func placeReplicas(rnd *rand.Rand, brokers []*Broker, partitions, factor int) ([][]int32, string) {
	p := newReplicaPlacer(rnd, brokers)
	switch {
	case factor <= 0:
		return nil, fmt.Sprintf("Invalid replication factor %d: the replication factor must be positive.", factor)
	case p.live == 0:
		return nil, "All brokers are currently fenced, or have all their log directories cordoned."
	case factor > p.total:
		return nil, fmt.Sprintf("The target replication factor of %d cannot be reached because only %d broker(s) are registered "+
			"or some brokers have all their log directories cordoned.", factor, p.total)
	}
	placed := make([][]int32, partitions)
	for i := range placed {
		placed[i] = p.nextReplicas(factor)
	}
	return placed, ""
}
