package plan

import (
	"fmt"
	"hash/crc32"
	"maps"
	"slices"

	"github.com/moldau-broker/moldau/internal/client"
)

// After a topic is promoted, its groups consume here, so it is normal that their offsets at the source are lower. To notice a group that also keeps
// running at the source, the coordinator stores a checksum of the group's offsets at the source (Promotion.Agreed), and watches for a change.

// maxAgreed limits the groups in Promotion.Agreed, so that a Topic's JSON fits into one record batch. Groups beyond the limit cause a warning.
const maxAgreed = 2000

func (w World) checksums(offsets map[client.TopicPartition]Offset) map[string]uint32 {
	sums := map[string]uint32{}
	for p, o := range offsets {
		if w.Topics[p.Topic].IsPromoted() {
			sums[p.Topic] += crc32.ChecksumIEEE(fmt.Appendf(nil, "%d:%d", p.Partition, o.At))
		}
	}
	return sums
}

// NoteAgreed stores a checksum of a group's offsets in a promoted topic (Promotion.Agreed) if they are equal in both clusters. A later
// change of the checksum shows that the group still runs at the source. It returns the topics that the caller must store.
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

// StrayedBelow finds groups that may still run at the source, although their offset there is below the local one. It returns two
// sorted lists:
//
//   - groups: their offset in a promoted topic has changed at the source.
//   - inReverseMirrors: their offset is lower in a topic that the source mirrors from this cluster. That may be just a
//     lagging copy of the local offset, which the caller must check.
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

// StrayedInChains finds groups that run at the source but read a topic of a third cluster, which both the source and this cluster
// mirror. No mirror copies such a group's progress to this cluster. It returns those groups and their topics, sorted. isChained
// reports whether the source's topic is a mirror.
//
// A group counts only if a client, and not a mirror, has committed its offset at the source. That offset must also be above the
// local one, or below a local one that is only a copy.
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
