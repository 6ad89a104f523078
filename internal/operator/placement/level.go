package placement

import (
	"cmp"
	"slices"
)

// leveler evens out a count between the brokers, one partition at a time.
type leveler struct {
	count func(*draftBroker) int
	// tieBreak orders brokers with the same count.
	tieBreak func(*draftBroker) int
	// cost ranks the partitions that could go from a to b. The cheapest goes first.
	cost func(p *draftPartition, a, b *draftBroker) int
	// try passes a partition from a to b, if that is allowed.
	try func(p *draftPartition, a, b *draftBroker) bool
}

// run passes partitions from the broker with the highest count to the one with the lowest, until the
// counts differ by at most one or no partition can go. It reports whether it has changed the plan.
func (l leveler) run(targets []*draftBroker, partitions []*draftPartition) (changed bool) {
	// Each pair of brokers tries each partition only once. Otherwise the time would grow with the square
	// of the number of partitions.
	untried := map[[2]int32][]*draftPartition{}
	passOne := func(a, b *draftBroker) bool {
		pair := [2]int32{a.ID, b.ID}
		list, ok := untried[pair]
		if !ok {
			for _, p := range partitions {
				if p.free && slices.Contains(p.to, a.ID) {
					list = append(list, p)
				}
			}
			slices.SortStableFunc(list, func(p, q *draftPartition) int { return l.cost(p, a, b) - l.cost(q, a, b) })
		}
		for i, p := range list {
			if l.try(p, a, b) {
				untried[pair] = list[i+1:]
				return true
			}
		}
		untried[pair] = nil
		return false
	}
	byCount := func(a, b *draftBroker) int { return cmp.Or(l.count(a)-l.count(b), l.tieBreak(a)-l.tieBreak(b)) }
	isUneven := func(a, b *draftBroker) bool { return l.count(a)-l.count(b) >= 2 }
	return evenOut(targets, byCount, isUneven, passOne)
}

// evenOut moves load from a broker a to a less loaded broker b, again and again, until move succeeds for no
// uneven pair. It tries the extremes first, and reports whether anything has moved.
func evenOut(targets []*draftBroker, byLoad func(a, b *draftBroker) int, isUneven, move func(a, b *draftBroker) bool) (changed bool) {
	order := slices.Clone(targets)
	moveAny := func() bool {
		slices.SortStableFunc(order, byLoad)
		for _, a := range slices.Backward(order) {
			for _, b := range order {
				if !isUneven(a, b) {
					break
				}
				if move(a, b) {
					return true
				}
			}
		}
		return false
	}
	for moveAny() {
		changed = true
	}
	return changed
}

// levelReplicas evens out the replicas of each topic, and then of all topics.
func (d *draft) levelReplicas() (changed bool) {
	total := func(b *draftBroker) int { return b.replicas }
	l := leveler{tieBreak: total, cost: (*draftPartition).cost, try: func(p *draftPartition, a, b *draftBroker) bool {
		ok := p.topic.replicas[a.ID] > p.topic.replicas[b.ID] && d.mayShift(p, a, b)
		if ok {
			d.shift(p, a, b)
		}
		return ok
	}}
	for _, t := range d.topics {
		l.count = func(b *draftBroker) int { return t.replicas[b.ID] }
		changed = l.run(d.targets, t.partitions) || changed
	}
	l.count = total
	return l.run(d.targets, d.partitions) || changed
}

// levelLeaders evens out the preferred leaders of each topic, and then of all topics. It changes only
// the order of replicas.
func (d *draft) levelLeaders() (changed bool) {
	leads, leadsOfTopic := map[int32]int{}, map[*draftTopic]map[int32]int{}
	for _, t := range d.topics {
		leadsOfTopic[t] = map[int32]int{}
	}
	count := func(p *draftPartition, sign int) {
		leads[p.to[0]] += sign
		leadsOfTopic[p.topic][p.to[0]] += sign
	}
	for _, p := range d.partitions {
		count(p, +1)
	}
	total := func(b *draftBroker) int { return leads[b.ID] }
	l := leveler{
		tieBreak: total,
		cost:     func(p *draftPartition, _, _ *draftBroker) int { return toInt(!p.isChanged()) },
		try: func(p *draftPartition, a, b *draftBroker) bool {
			i := slices.Index(p.to, b.ID)
			if p.to[0] != a.ID || i < 0 || leadsOfTopic[p.topic][a.ID] <= leadsOfTopic[p.topic][b.ID] {
				return false
			}
			count(p, -1)
			p.to[0], p.to[i] = b.ID, a.ID
			count(p, +1)
			return true
		},
	}
	for _, t := range d.topics {
		l.count = func(b *draftBroker) int { return leadsOfTopic[t][b.ID] }
		changed = l.run(d.targets, t.partitions) || changed
	}
	l.count = total
	return l.run(d.targets, d.partitions) || changed
}
