package plan

import (
	"fmt"
	"hash/crc32"
	"maps"
	"slices"

	"github.com/moldau-broker/moldau/internal/client"
)

// After a promotion, a group advances here, so a lower offset at the source is normal. To notice that the group also keeps running
// at the source, the coordinator stores a checksum of its offsets there (Promotion.Agreed), and watches for a change.

// maxAgreed limits the groups in Promotion.Agreed, so that the stored topic fits into one batch. Further groups cause a warning.
const maxAgreed = 2000

// checksums returns, for each promoted topic, a checksum of one group's offsets.
func (w World) checksums(offsets map[client.TopicPartition]Offset) map[string]uint32 {
	sums := map[string]uint32{}
	for p, o := range offsets {
		if w.Topics[p.Topic].IsPromoted() {
			sums[p.Topic] += crc32.ChecksumIEEE(fmt.Appendf(nil, "%d:%d", p.Partition, o.At))
		}
	}
	return sums
}

// NoteAgreed updates Promotion.Agreed for the groups whose offsets are equal in both clusters. It returns the topics to store.
func (w World) NoteAgreed(source, local Offsets) (changed []string) {
	for _, group := range slices.Sorted(maps.Keys(source)) {
		here := w.checksums(local[group])
		for topic, sum := range w.checksums(source[group]) {
			p := w.Topics[topic].Promotion
			old, has := p.Agreed[group]
			isNew := !has && w.Spec.HasNewGroups // --groups did not match the group when the topic was promoted.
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

// StrayedBelow lists the groups whose offset in a promoted topic has changed at the source, but is still below the local one.
// inReverseMirrors lists the groups with a lower offset in a reverse mirror; the caller must find out whether that offset is only a
// lagging copy. Both lists are sorted.
func (w World) StrayedBelow(source, local Offsets) (groups, inReverseMirrors []string) {
	for _, group := range slices.Sorted(maps.Keys(source)) {
		sums := w.checksums(source[group])
		for p, there := range source[group] {
			switch t := w.Topics[p.Topic]; {
			case w.IsMirror(p.Topic), there.At >= local.of(group, p).At, t.IsPromoted() && t.Promotion.Agreed[group] == sums[p.Topic]:
			case w.ReverseMirrors[p.Topic]:
				inReverseMirrors = append(inReverseMirrors, group)
			case t.IsPromoted():
				groups = append(groups, group)
			}
		}
	}
	return slices.Compact(groups), slices.Compact(inReverseMirrors)
}

// StrayedInChains lists the groups whose offsets differ between the two clusters in a topic that both have copied from a third
// cluster, and those topics, sorted. isChained reports whether the source's topic is a mirror. The source's offset is ignored if it
// is a copy, or if the group has committed a higher one here.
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
