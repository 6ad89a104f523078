package placement

import (
	"cmp"
)

// Two brokers count as even if their bytes differ by less than a tenth of the fuller one, or by less than
// minGapBytes. Sizes change all the time, so a closer aim would find new moves at every run.
const minGapBytes = 256 << 20

// levelBytes lets the brokers with the most and the fewest bytes exchange replicas. It keeps the counts
// as even as they are, and reports whether it has changed the plan.
func (d *draft) levelBytes() (changed bool) {
	byBytes := func(a, b *draftBroker) int { return cmp.Compare(a.bytes, b.bytes) }
	isUneven := func(a, b *draftBroker) bool { return a.bytes-b.bytes >= max(a.bytes/10, minGapBytes) }
	return d.goal.BalanceBytes && evenOut(d.targets, byBytes, isUneven, d.swap)
}

// swap exchanges a large replica of a for a small one of b. It chooses the pair that leaves the smallest gap.
func (d *draft) swap(a, b *draftBroker) bool {
	// The counts of the topics stay even if both replicas are of one topic, or if each goes to the broker
	// that has fewer of its topic.
	var smallestSurplus *draftPartition
	smallestOfTopic := map[*draftTopic]*draftPartition{}
	for _, q := range d.partitions {
		if !d.mayShift(q, b, a) {
			continue
		}
		if best := smallestOfTopic[q.topic]; best == nil || q.Bytes < best.Bytes {
			smallestOfTopic[q.topic] = q
		}
		if q.topic.replicas[b.ID] > q.topic.replicas[a.ID] && (smallestSurplus == nil || q.Bytes < smallestSurplus.Bytes) {
			smallestSurplus = q
		}
	}
	var large, small *draftPartition
	gap := a.bytes - b.bytes
	bestGap := gap
	consider := func(p, q *draftPartition) {
		if q == nil || p.Bytes < 2*q.Bytes { // Two copies are too much work for a small gain.
			return
		}
		if after := gap - 2*(p.Bytes-q.Bytes); max(after, -after) < bestGap {
			large, small, bestGap = p, q, max(after, -after)
		}
	}
	for _, p := range d.partitions {
		if !d.mayShift(p, a, b) {
			continue
		}
		consider(p, smallestOfTopic[p.topic])
		if p.topic.replicas[a.ID] > p.topic.replicas[b.ID] {
			consider(p, smallestSurplus)
		}
	}
	// Many swaps of tiny partitions would not close a gap that one huge partition causes.
	if gap-bestGap <= gap/100 {
		return false
	}
	d.shift(large, a, b)
	d.shift(small, b, a)
	return true
}
