package plan

import (
	"fmt"
	"hash/crc32"
	"maps"
	"slices"

	"github.com/moldau-broker/moldau/internal/client"
)

// A lower offset at the source is normal in a promoted topic, because the group has moved and goes on here. So only a change of
// that offset shows that the group goes on there, too, as after a reset there or a trial here.

// maxAgreed keeps the record of a topic far below the size of a batch. A further group counts as strayed.
const maxAgreed = 2000

// checksums sums up the offsets of a group in each promoted topic.
func (w World) checksums(offsets map[client.TopicPartition]Offset) map[string]uint32 {
	sums := map[string]uint32{}
	for p, o := range offsets {
		if w.Topics[p.Topic].IsPromoted() {
			sums[p.Topic] += crc32.ChecksumIEEE(fmt.Appendf(nil, "%d:%d", p.Partition, o.At))
		}
	}
	return sums
}

// NoteAgreed keeps Promotion.Agreed up to date, and returns the topics that must be stored.
func (w World) NoteAgreed(source, local Offsets) (changed []string) {
	for _, group := range slices.Sorted(maps.Keys(source)) {
		here := w.checksums(local[group])
		for topic, sum := range w.checksums(source[group]) {
			p := w.Topics[topic].Promotion
			old, has := p.Agreed[group]
			isNew := !has && w.Spec.HasNewGroups // It was not chosen at the promotion.
			if here[topic] != sum && !isNew || has && old == sum || !has && len(p.Agreed) >= maxAgreed {
				continue
			}
			if p.Agreed == nil {
				p.Agreed = map[string]uint32{}
			}
			p.Agreed[group], changed = sum, append(changed, topic)
		}
	}
	return changed
}

// StrayedBelow is like Strayed for offsets that are lower at the source, and have changed there. In an echo, such an offset may also
// be a copy that lags, which only its origin tells. Both lists are sorted.
func (w World) StrayedBelow(source, local Offsets) (groups, inEchoes []string) {
	for _, group := range slices.Sorted(maps.Keys(source)) {
		sums := w.checksums(source[group])
		for p, there := range source[group] {
			switch t := w.Topics[p.Topic]; {
			case w.IsMirror(p.Topic), there.At >= local.of(group, p).At, t.IsPromoted() && t.Promotion.Agreed[group] == sums[p.Topic]:
			case w.Echoes[p.Topic]:
				inEchoes = append(inEchoes, group)
			case t.IsPromoted():
				groups = append(groups, group)
			}
		}
	}
	return slices.Compact(groups), slices.Compact(inEchoes)
}

// StrayedInChains lists the groups whose offsets at the source differ from those here, in a topic that both clusters have from a third one,
// and those topics. Both lists are sorted. isChained says whether the source's topic is a mirror. An offset of the source does not count
// if it is known to be a copy, or if the group has passed it here.
func (w World) StrayedInChains(source, local Offsets, isChained func(topic string) bool) (groups, topics []string) {
	for group, offsets := range source {
		for p, there := range offsets {
			t, here := w.Local[p.Topic], local.of(group, p)
			isOfThird := p.Partition < t.Partitions && w.Source[p.Topic].Partitions > 0 && !w.IsMirror(p.Topic) && t.Link.Cluster != w.Spec.Cluster && !w.Topics[p.Topic].IsPromoted()
			if isOfThird && isChained(p.Topic) && !there.IsCopy && (there.At > here.At || there.At < here.At && here.IsCopy) {
				groups, topics = append(groups, group), append(topics, p.Topic)
			}
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(groups))), slices.Compact(slices.Sorted(slices.Values(topics)))
}
