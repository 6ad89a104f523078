package plan

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/protocol/config"
)

// Spec is what the operator has asked of one source.
type Spec struct {
	Cluster string             `json:"cluster"` // The id of the source.
	Choice  mirrorstate.Choice `json:"choice"`
	// Paused and Ended keep new topics from being made. A mirror has ended when all its topics were promoted.
	Paused    bool      `json:"paused,omitempty"`
	Ended     bool      `json:"ended,omitempty"`
	LastRound time.Time `json:"last_round,omitzero"`
	// HasNewGroups is true from a change of Choice.Groups until the next round ends.
	HasNewGroups bool `json:"has_new_groups,omitempty"`
	// Lacking says which records of the source were missing at the last look. After a disaster nobody can find that out again.
	Lacking string `json:"lacking,omitempty"`
	// IsRecopying is true from a recopy, the deletion of a mirror, or a wider choice, up to the end of the next round.
	IsRecopying bool `json:"is_recopying,omitempty"`
	// HasDiscarded is true from a deletion of records that were written here, up to the end of the next round with groups.
	HasDiscarded bool `json:"has_discarded,omitempty"`
	// IsHandingOver is true while a handover may have set links whose records are not stored yet.
	IsHandingOver bool `json:"is_handing_over,omitempty"`
	// Taken has the chosen topics of which this cluster has had another one of that name, until their mirrors are made. Spaces part them.
	Taken string `json:"taken,omitempty"`
	// Warnings has those of the promotions and of recopy, one in a line. The answer with them may have been lost.
	Warnings string `json:"warnings,omitempty"`
}

// IsRoundOutdated reports whether the last round has not looked at all the groups and topics that are chosen now.
func (s Spec) IsRoundOutdated() bool {
	return !s.LastRound.IsZero() && (s.IsRecopying || s.HasNewGroups)
}

// SourceTopic is a topic in the source's metadata.
type SourceTopic struct {
	ID         string // Empty if the source has no topic ids.
	Partitions int32  // 0 if the source did not report now.
}

// LocalTopic is a topic of this cluster.
type LocalTopic struct {
	ID         [16]byte
	Partitions int32
	Replicas   int16
	Link       config.MirrorLink
	Settings   map[string]string // Its own. Nobody may change the map.
}

// Follows reports whether a local topic is the mirror of this very topic, as far as ids show that.
func (t LocalTopic) Follows(cluster string, s SourceTopic) bool {
	return t.Link.Cluster == cluster && (t.Link.Topic == "" || s.ID == "" || t.Link.Topic == s.ID)
}

// World is what both clusters have.
type World struct {
	Name   string // Of the source.
	Spec   Spec
	Source map[string]SourceTopic
	Local  map[string]LocalTopic
	Topics map[string]*Topic
	// Echoes has the topics of the source that are mirrors of this cluster. They are never copied back.
	Echoes map[string]bool
}

// IsMirror reports whether a local topic is a mirror of this source.
func (w World) IsMirror(topic string) bool { return w.Local[topic].Link.Source == w.Name }

// Mirrors lists those topics, sorted.
func (w World) Mirrors() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(w.Local)), func(topic string) bool { return !w.IsMirror(topic) })
}

// UndonePromotion returns the finished promotion of a topic that has its old link again, as after a repair of the metadata, or nil.
func (w World) UndonePromotion(name string) *Promotion {
	if t := w.Topics[name]; t.IsPromoted() && !t.Promotion.IsPending && w.IsMirror(name) && w.Local[name].Link.SinceMs == t.SinceMs {
		return t.Promotion
	}
	return nil
}

// MirrorsBeside lists the mirrors that are not among the sorted topics, sorted.
func (w World) MirrorsBeside(topics []string) []string {
	return slices.DeleteFunc(w.Mirrors(), func(name string) bool { _, found := slices.BinarySearch(topics, name); return found })
}

// PausedByRestore lists the mirrors that a restore has paused, sorted. It leaves out those that wait for the end of a change of sides.
func (w World) PausedByRestore() []string {
	paused := slices.DeleteFunc(w.Mirrors(), func(name string) bool { return !w.Local[name].Link.Restored })
	handedOver := w.HandedOver(paused)
	return slices.DeleteFunc(paused, func(name string) bool { return slices.Contains(handedOver, name) })
}

// Unmirrored returns the chosen topics of the source that have no mirror and were not promoted, sorted. Those in taken
// cannot get one, because this cluster has another topic of that name.
func (w World) Unmirrored() (missing, taken []string) {
	chosen, _ := w.Spec.Choice.TopicPattern() // It was checked before it was stored.
	for _, name := range slices.Sorted(maps.Keys(w.Source)) {
		if w.Spec.Ended || !chosen.MatchesTopic(name) || w.IsMirror(name) || w.wasPromoted(name) || w.Echoes[name] {
			continue
		}
		if _, exists := w.Local[name]; exists {
			taken = append(taken, name)
		} else {
			missing = append(missing, name)
		}
	}
	return missing, taken
}

// wasPromoted reports whether this very topic of the source was promoted. It must not come back if it is deleted here.
// A change of sides does not count: the source's topic is then an echo, or has been promoted there since.
func (w World) wasPromoted(name string) bool {
	t, id := w.Topics[name], w.Source[name].ID
	return t.IsPromoted() && t.Promotion.Reverse == "" && (id == "" || t.Promotion.SourceID == "" || t.Promotion.SourceID == id)
}

// HasLostPromoted reports whether a promoted topic was deleted here. A client may have made another one of that name.
func (w World) HasLostPromoted(name string) bool {
	t := w.Topics[name]
	here, exists := w.Local[name]
	return t.IsPromoted() && (!exists || t.Promotion.LocalID != [16]byte{} && t.Promotion.LocalID != here.ID)
}

// WereOwnAfter reports whether all the mirrors have taken producers here after a time. The source then has its offsets of groups from here.
func (w World) WereOwnAfter(mirrors []string, at time.Time) bool {
	return !slices.ContainsFunc(mirrors, func(name string) bool {
		t, link := w.Topics[name], w.Local[name].Link
		return t == nil || t.WasMirror || t.OwnSinceMs <= at.UnixMilli() && (!link.Adopted || link.SinceMs <= at.UnixMilli())
	})
}

// NoteTaken returns the new value of Spec.Taken.
func (w World) NoteTaken() string {
	missing, taken := w.Unmirrored()
	was := strings.Fields(w.Spec.Taken)
	missing = slices.DeleteFunc(missing, func(name string) bool { _, found := slices.BinarySearch(was, name); return !found })
	return strings.Join(slices.Sorted(slices.Values(slices.Concat(missing, taken))), " ")
}

// OnlyAtOldSide returns the chosen topics that only this cluster has, if it has handed others over to the source. It is sorted.
func (w World) OnlyAtOldSide() (own []string) {
	if len(w.Source) == 0 || !slices.ContainsFunc(w.Mirrors(), func(name string) bool { return w.Topics[name] != nil && w.Topics[name].OwnSinceMs > 0 }) {
		return nil
	}
	chosen, _ := w.Spec.Choice.TopicPattern()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(w.Local)), func(name string) bool {
		_, isThere := w.Source[name]
		return isThere || !chosen.MatchesTopic(name) || w.Local[name].Link.IsSet()
	})
}

// Grown returns the mirrors whose source has more partitions.
func (w World) Grown() []string {
	return slices.DeleteFunc(w.Mirrors(), func(name string) bool {
		here, there := w.Local[name], w.Source[name]
		return there.Partitions <= here.Partitions || !here.Follows(w.Spec.Cluster, there)
	})
}

// Uncopied returns the chosen topics of the source that have partitions without a mirror.
func (w World) Uncopied() []string {
	missing, taken := w.Unmirrored()
	return slices.Concat(missing, taken, w.Grown())
}

// NewLink returns the setting of a new mirror. It differs from each earlier one of that name.
func (w World) NewLink(topic string, now time.Time) config.MirrorLink {
	link := config.MirrorLink{Source: w.Name, Cluster: w.Spec.Cluster, Topic: w.Source[topic].ID, SinceMs: now.UnixMilli()}
	if link.SinceMs == w.Local[topic].Link.SinceMs || w.Topics[topic] != nil && link.SinceMs == w.Topics[topic].SinceMs {
		link.SinceMs++
	}
	return link
}

// SettingsToRead are those that CopiedSettings needs, and the source's own link.
var SettingsToRead = append(slices.Clone(config.MirroredSettings), oldTimestampLimit, config.Mirror, config.RemoteStorageEnable)

// Kafka 3.6 has replaced this setting by one for each direction.
const oldTimestampLimit = "message.timestamp.difference.max.ms"

const forever = "9223372036854775807"

// keepingValues has, for each copied setting that can delete records, the value with which it deletes none.
var keepingValues = map[string]string{
	config.CleanupPolicy: "", config.RetentionMs: "-1", config.RetentionBytes: "-1", config.DeleteRetentionMs: forever, config.MinCompactionLagMs: forever,
}

// redpandaKeepingValues has Redpanda's own spellings of keepingValues.
var redpandaKeepingValues = map[string]string{config.CleanupPolicy: "none", config.DeleteRetentionMs: "-1"}

// CopiedSettings returns the settings that a mirror takes from those in effect at the source. It returns nil if these
// are unknown. dropped lists those whose values Moldau does not accept. These get the value that deletes nothing.
func CopiedSettings(source map[string]string) (copied map[string]string, dropped []string) {
	if _, known := source[config.CleanupPolicy]; !known {
		return nil, nil
	}
	copied = map[string]string{}
	for _, name := range config.MirroredSettings {
		d, _ := config.LookupTopicSetting(name)
		text, has := source[name]
		if limit, hasOld := source[oldTimestampLimit]; hasOld && (name == config.MessageTimestampBeforeMs || name == config.MessageTimestampAfterMs) &&
			(!has || text == forever) {
			text, has = limit, true
		}
		if !has && name == config.RetentionMs { // Every release of Kafka has it, so nothing tells what this source does.
			text = keepingValues[name]
		} else if !has { // The source is too old to have it. The defaults of this cluster may differ from Kafka's.
			text = d.Default
		}
		if value, err := d.NormalizeValue(text); err == nil {
			copied[name] = value
		} else if copied[name] = keepingValues[name]; redpandaKeepingValues[name] != text {
			dropped = append(dropped, name+"="+text)
		}
	}
	if copied[config.MinCompactionLagMs] == forever { // The maximum must not be below the minimum.
		copied[config.MaxCompactionLagMs] = forever
	}
	if config.IsTiered(source) { // It may show the brokers' default, but a tiered topic is never compacted.
		copied[config.CleanupPolicy] = commonPolicy(copied[config.CleanupPolicy], "delete")
	}
	maps.DeleteFunc(copied, func(name, value string) bool { return value == "" && name != config.CleanupPolicy })
	return copied, dropped
}

// SafeSettings are for a mirror whose source does not tell its settings. They delete nothing, also after a promotion.
func SafeSettings(topic string) map[string]string {
	if topic == "_schemas" { // A registry refuses any other policy.
		return map[string]string{config.CleanupPolicy: "compact"}
	}
	return map[string]string{config.CleanupPolicy: "delete", config.RetentionMs: "-1", config.RetentionBytes: "-1"}
}

// CompactedSizeLimit returns the retention.bytes of a topic that is both compacted and deleted, or -1. A mirror is compacted
// later than its source, so it can pass that limit alone.
func (t LocalTopic) CompactedSizeLimit() int64 {
	if get := settingsGetter(t.Settings); commonPolicy("compact,delete", get(config.CleanupPolicy)) == "compact,delete" {
		return get.Int(config.RetentionBytes)
	}
	return -1
}

// SizeOnDiskLimit returns the size on disk above which retention.bytes may delete records, or -1. The size of a tiered log does not show.
func (t LocalTopic) SizeOnDiskLimit() int64 {
	switch get := settingsGetter(t.Settings); {
	case commonPolicy("delete", get(config.CleanupPolicy)) == "" || get.Int(config.RetentionBytes) < 0:
		return -1
	case config.IsTiered(t.Settings):
		return 0
	default:
		return get.Int(config.RetentionBytes)
	}
}

// RetainedSinceMs returns the oldest timestamp that the topic's retention.ms keeps, which a mirror does not apply. It is 0 if that keeps all.
func (t LocalTopic) RetainedSinceMs(now time.Time) int64 {
	get := settingsGetter(t.Settings)
	if ms := get.Int(config.RetentionMs); ms >= 0 && commonPolicy("delete", get(config.CleanupPolicy)) != "" {
		return max(now.UnixMilli()-ms, 0)
	}
	return 0
}

// ChangedSettings returns those of the copied settings that a topic does not have yet.
func ChangedSettings(t LocalTopic, copied map[string]string) map[string]string {
	changed := maps.Clone(copied)
	maps.DeleteFunc(changed, func(name, value string) bool { have, has := t.Settings[name]; return has && have == value })
	return changed
}

// SettingsThatKeepMore returns as much of the changes as lets a topic delete less than before.
func SettingsThatKeepMore(t LocalTopic, changes map[string]string) map[string]string {
	kept, has, wants := map[string]string{}, settingsGetter(t.Settings), settingsGetter(changes)
	for name, value := range changes {
		switch name {
		case config.CleanupPolicy:
			kept[name] = commonPolicy(has(name), value)
		case config.RetentionMs, config.RetentionBytes, config.DeleteRetentionMs, config.MinCompactionLagMs:
			if has.Int(name) >= 0 && (wants.Int(name) < 0 || wants.Int(name) > has.Int(name)) {
				kept[name] = value
			}
		}
	}
	return ChangedSettings(t, kept)
}

// commonPolicy returns the words that two values of cleanup.policy share. Without any, a topic keeps all records.
func commonPolicy(a, b string) string {
	return strings.Join(slices.DeleteFunc(config.SplitList(a), func(word string) bool { return !slices.Contains(config.SplitList(b), word) }), ",")
}

// settingsGetter adds Kafka's defaults to a topic's settings.
func settingsGetter(set map[string]string) config.SettingValueGetter {
	return func(name string) string {
		d, _ := config.LookupTopicSetting(name)
		value, ok := set[name]
		if !ok {
			return d.Default
		}
		if normal, err := d.NormalizeValue(value); err == nil { // The metadata has it as a client has spelled it.
			return normal
		}
		return value
	}
}
