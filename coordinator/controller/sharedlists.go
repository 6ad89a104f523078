package controller

import "slices"

// neighbours is how many earlier partitions of a topic shareLists looks at. Three brokers have six orders.
const neighbours = 12

// shareLists replaces the lists of a new Partition by equal ones that exist already. Each node holds all partitions, and in a
// small cluster most of them have the same few lists.
func (p *Partition) shareLists(t *Topic) {
	for _, other := range t.Partitions[max(0, p.ID-neighbours):p.ID] {
		if shareIfEqual(&p.Replicas, other.Replicas) {
			shareIfEqual(&p.Directories, other.Directories)
			shareIfEqual(&p.ISR, other.ISR)
			break
		}
	}
	shareIfEqual(&p.ISR, p.Replicas)
}

func shareIfEqual[T comparable](list *[]T, other []T) bool {
	equal := len(other) > 0 && slices.Equal(*list, other)
	if equal {
		*list = slices.Clip(other)
	}
	return equal
}
