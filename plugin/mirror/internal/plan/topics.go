package plan

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// Spec is the state that the mirror coordinator stores for one source cluster: what the operator has asked for, and the overall progress.
type Spec struct {
	Cluster string             `json:"cluster"` // The id of the source.
	Choice  mirrorstate.Choice `json:"choice"`
	// While Paused or Ended is true, no new topics are mirrored. Ended means that all topics were promoted.
	Paused    bool      `json:"paused,omitempty"`
	Ended     bool      `json:"ended,omitempty"`
	LastRound time.Time `json:"last_round,omitzero"`
	// HasNewGroups is true from a change of Choice.Groups (--groups) until the offsets of all matching groups have been copied once.
	HasNewGroups bool `json:"has_new_groups,omitempty"`
	// Lacking describes the source's records that were missing here at the last check. It is stored so that it is still known if the source is lost.
	Lacking string `json:"lacking,omitempty"`
	// IsRecopying is true from when a mirror is added, deleted or recopied until group offsets are next copied. A group's output may be missing meanwhile.
	IsRecopying bool `json:"is_recopying,omitempty"`
	// HasDiscarded is true from when records of local producers are deleted until the offsets of all groups have next been read and copied.
	HasDiscarded bool `json:"has_discarded,omitempty"`
	// IsHandingOver is true while a failover with --reverse is turning this cluster's topics into mirrors. If the coordinator
	// crashes before it has stored those topics' state, the flag tells the next one that they were handed over.
	IsHandingOver bool `json:"is_handing_over,omitempty"`
	// Taken lists, space-separated, the source's topics that got no mirror because a local topic had the name. A name stays until its mirror exists.
	Taken string `json:"taken,omitempty"`
	// Warnings has the warnings of earlier promotions and recopies, one per line, in case the operator has not received the reply.
	Warnings string `json:"warnings,omitempty"`
}

// IsRoundOutdated reports whether groups or topics were added, or topics recopied, since group offsets were last copied.
func (s Spec) IsRoundOutdated() bool {
	return !s.LastRound.IsZero() && (s.IsRecopying || s.HasNewGroups)
}

// SourceTopic is a topic in the source's metadata.
type SourceTopic struct {
	ID         string // Empty if the source has no topic ids.
	Partitions int32  // 0 if the source has not reported them.
}

// LocalTopic is a topic of this cluster.
type LocalTopic struct {
	ID         kafkaid.ID
	Partitions int32
	Replicas   int16
	Link       config.MirrorLink
	Settings   map[string]string // The topic's overrides. The map must not be changed.
}

// Follows reports whether t mirrors the given topic of the given cluster. An unknown topic id counts as equal.
func (t LocalTopic) Follows(cluster string, s SourceTopic) bool {
	return t.Link.Cluster == cluster && (t.Link.Topic == "" || s.ID == "" || t.Link.Topic == s.ID)
}

// World is the coordinator's view of the topics in both clusters.
type World struct {
	Name   string // The name of the source.
	Spec   Spec
	Source map[string]SourceTopic
	Local  map[string]LocalTopic
	Topics map[string]*Topic
	// ReverseMirrors has the source's topics that are themselves mirrors of this cluster. They are never copied back.
	ReverseMirrors map[string]bool
}

// IsMirror reports whether a local topic is a mirror of this source.
func (w World) IsMirror(topic string) bool { return w.Local[topic].Link.Source == w.Name }

// Mirrors lists the local mirrors of this source, sorted.
func (w World) Mirrors() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(w.Local)), func(topic string) bool { return !w.IsMirror(topic) })
}

// UndonePromotion returns a topic's finished Promotion if a repair of the cluster metadata has since made the topic a mirror again, or else nil.
func (w World) UndonePromotion(name string) *Promotion {
	if t := w.Topics[name]; t.IsPromoted() && !t.Promotion.IsPending && w.IsMirror(name) && w.Local[name].Link.SinceMs == t.SinceMs {
		return t.Promotion
	}
	return nil
}

// MirrorsBeside lists the mirrors that are not in topics. topics and the result are sorted.
func (w World) MirrorsBeside(topics []string) []string {
	return slices.DeleteFunc(w.Mirrors(), func(name string) bool { _, found := slices.BinarySearch(topics, name); return found })
}

// PausedByRestore lists the mirrors that a restore of this cluster has paused, sorted, except those in an unfinished failover with --reverse.
func (w World) PausedByRestore() []string {
	paused := slices.DeleteFunc(w.Mirrors(), func(name string) bool { return !w.Local[name].Link.Restored })
	handedOver := w.HandedOver(paused)
	return slices.DeleteFunc(paused, func(name string) bool { return slices.Contains(handedOver, name) })
}

// Unmirrored returns the source's topics that should have a mirror but have none, in two sorted lists. Those in taken cannot get one,
// because a local topic has their name; missing has the others.
func (w World) Unmirrored() (missing, taken []string) {
	chosen, _ := w.Spec.Choice.TopicPattern() // The start command has validated the pattern.
	for _, name := range slices.Sorted(maps.Keys(w.Source)) {
		if w.Spec.Ended || !chosen.MatchesTopic(name) || w.IsMirror(name) || w.wasPromoted(name) || w.ReverseMirrors[name] {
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

// wasPromoted reports whether the mirror of this topic was promoted without --reverse. Such a topic is not copied again, even if it
// is deleted here.
func (w World) wasPromoted(name string) bool {
	t, id := w.Topics[name], w.Source[name].ID
	return t.IsPromoted() && t.Promotion.Reverse == "" && (id == "" || t.Promotion.SourceID == "" || t.Promotion.SourceID == id)
}

// HasLostPromoted reports whether a promoted topic was deleted here, even if a client has created it again.
func (w World) HasLostPromoted(name string) bool {
	t := w.Topics[name]
	here, exists := w.Local[name]
	return t.IsPromoted() && (!exists || t.Promotion.LocalID != (kafkaid.ID{}) && t.Promotion.LocalID != here.ID)
}

// WereOwnAfter reports whether all the given mirrors were still ordinary, writable topics of this cluster after the time at. If so,
// the offsets that groups have in these topics at the source were copied from this cluster.
func (w World) WereOwnAfter(mirrors []string, at time.Time) bool {
	return !slices.ContainsFunc(mirrors, func(name string) bool {
		t, link := w.Topics[name], w.Local[name].Link
		return t == nil || t.WasMirror || t.OwnSinceMs <= at.UnixMilli() && (!link.Adopted || link.SinceMs <= at.UnixMilli())
	})
}

// NoteTaken returns the new value of Spec.Taken: the source's topics that still lack a mirror, and whose name a local topic has or once had.
func (w World) NoteTaken() string {
	missing, taken := w.Unmirrored()
	was := strings.Fields(w.Spec.Taken)
	missing = slices.DeleteFunc(missing, func(name string) bool { _, found := slices.BinarySearch(was, name); return !found })
	return strings.Join(slices.Sorted(slices.Values(slices.Concat(missing, taken))), " ")
}

// OnlyAtOldSide lists the topics that a failover with --reverse has left behind on this cluster, the old primary. They are writable
// here and match --topics, but the new primary does not have them. The result is sorted.
func (w World) OnlyAtOldSide() (own []string) {
	if len(w.Source) == 0 || !slices.ContainsFunc(w.Mirrors(), func(name string) bool { t := w.Topics[name]; return t != nil && t.OwnSinceMs > 0 && !t.IsHandedOver }) {
		return nil
	}
	chosen, _ := w.Spec.Choice.TopicPattern()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(w.Local)), func(name string) bool {
		_, isThere := w.Source[name]
		return isThere || !chosen.MatchesTopic(name) || w.Local[name].Link.IsSet()
	})
}

// Grown returns the mirrors that have fewer partitions than their topic at the source.
func (w World) Grown() []string {
	return slices.DeleteFunc(w.Mirrors(), func(name string) bool {
		here, there := w.Local[name], w.Source[name]
		return there.Partitions <= here.Partitions || !here.Follows(w.Spec.Cluster, there)
	})
}

// Uncopied returns the source's topics that match --topics, but have no mirror or a mirror with too few partitions.
func (w World) Uncopied() []string {
	missing, taken := w.Unmirrored()
	return slices.Concat(missing, taken, w.Grown())
}

// NewLink returns the setting that makes a topic a mirror of this source. Its SinceMs differs from the topic's previous one, to tell the two apart.
func (w World) NewLink(topic string, now time.Time) config.MirrorLink {
	link := config.MirrorLink{Source: w.Name, Cluster: w.Spec.Cluster, Topic: w.Source[topic].ID, SinceMs: now.UnixMilli()}
	if link.SinceMs == w.Local[topic].Link.SinceMs || w.Topics[topic] != nil && link.SinceMs == w.Topics[topic].SinceMs {
		link.SinceMs++
	}
	return link
}

// SettingsToRead are the settings to read from a source's topic: those that CopiedSettings needs, and the one that marks the topic as a mirror.
var SettingsToRead = append(slices.Clone(config.MirroredSettings), oldTimestampLimit, config.Mirror, config.RemoteStorageEnable)

// oldTimestampLimit is the setting that Kafka 3.6 has replaced by message.timestamp.before.max.ms and message.timestamp.after.max.ms.
const oldTimestampLimit = "message.timestamp.difference.max.ms"

const forever = "9223372036854775807"

// keepingValues has, for each copied setting that can delete records, the value with which it deletes none.
var keepingValues = map[string]string{
	config.CleanupPolicy: "", config.RetentionMs: "-1", config.RetentionBytes: "-1", config.DeleteRetentionMs: forever, config.MinCompactionLagMs: forever,
}

// redpandaKeepingValues has Redpanda's values for "delete nothing". CopiedSettings replaces them by keepingValues without a warning.
var redpandaKeepingValues = map[string]string{config.CleanupPolicy: "none", config.DeleteRetentionMs: "-1"}

// CopiedSettings returns the settings that a mirror takes from source, the settings in effect for the source's topic, or nil if those
// are unknown. dropped lists the settings whose values Moldau does not accept. Such a setting gets the value that deletes no records.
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
		if !has && name == config.RetentionMs { // Every Kafka release has this setting, so the source is another product, with an unknown default.
			text = keepingValues[name]
		} else if !has { // The source is too old to have the setting, so use Kafka's default and not this cluster's.
			text = d.Default
		}
		if value, err := d.NormalizeValue(text); err == nil {
			copied[name] = value
		} else if copied[name] = keepingValues[name]; redpandaKeepingValues[name] != text {
			dropped = append(dropped, name+"="+text)
		}
	}
	if copied[config.MinCompactionLagMs] == forever { // The controller rejects a maximum compaction lag that is below the minimum.
		copied[config.MaxCompactionLagMs] = forever
	}
	if config.IsTiered(source) { // A tiered topic is never compacted, even if it inherits that policy from the broker.
		copied[config.CleanupPolicy] = commonPolicy(copied[config.CleanupPolicy], "delete")
	}
	maps.DeleteFunc(copied, func(name, value string) bool { return value == "" && name != config.CleanupPolicy })
	return copied, dropped
}

// SafeSettings returns the settings for a mirror if the source's topic settings may not be read. With them, retention deletes nothing.
func SafeSettings(topic string) map[string]string {
	if topic == "_schemas" { // A schema registry rejects any other policy.
		return map[string]string{config.CleanupPolicy: "compact"}
	}
	return map[string]string{config.CleanupPolicy: "delete", config.RetentionMs: "-1", config.RetentionBytes: "-1"}
}

// CompactedSizeLimit returns the retention.bytes of a topic with the policy compact,delete, or -1 for any other topic. A mirror is
// compacted later than its source, so it can exceed that limit while the source does not.
func (t LocalTopic) CompactedSizeLimit() int64 {
	if get := settingsGetter(t.Settings); commonPolicy("compact,delete", get(config.CleanupPolicy)) == "compact,delete" {
		return get.Int(config.RetentionBytes)
	}
	return -1
}

// SizeOnDiskLimit returns the size on disk above which retention.bytes may delete records, or -1 for no limit. It returns 0 for a
// tiered topic, whose size on disk says nothing about its total size.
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

// RetainedSinceMs returns the oldest timestamp that retention.ms would keep after a promotion, or 0 if it keeps all records.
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

// SettingsThatKeepMore returns the part of the changes that makes a topic keep more records than before.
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

// commonPolicy returns the policies that two values of cleanup.policy share. An empty result keeps all records.
func commonPolicy(a, b string) string {
	return strings.Join(slices.DeleteFunc(config.SplitList(a), func(word string) bool { return !slices.Contains(config.SplitList(b), word) }), ",")
}

func settingsGetter(set map[string]string) config.SettingValueGetter {
	return func(name string) string {
		d, _ := config.LookupTopicSetting(name)
		value, ok := set[name]
		if !ok {
			return d.Default
		}
		if normal, err := d.NormalizeValue(value); err == nil { // The metadata stores the value as the client spelled it.
			return normal
		}
		return value
	}
}
