package replica

import "slices"

// partitionList has the replicas of a topic by their number, and nil for a partition that has none here. Replicas lie in
// memory in that order. So a walk through all of them is faster than with a map, which would jump around.
type partitionList []*Partition

// at returns nil if there is no such replica. n may come from a client.
func (l partitionList) at(n int32) *Partition {
	if n < 0 || int(n) >= len(l) {
		return nil
	}
	return l[n]
}

func (l *partitionList) set(n int32, p *Partition) {
	if missing := int(n) + 1 - len(*l); missing > 0 {
		*l = append(*l, make(partitionList, missing)...)
	}
	(*l)[n] = p
}

func (l partitionList) all(yield func(*Partition) bool) {
	for _, p := range l {
		if p != nil && !yield(p) {
			return
		}
	}
}

func (l partitionList) isEmpty() bool {
	return !slices.ContainsFunc(l, func(p *Partition) bool { return p != nil })
}
