package config

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// Names of the settings of mirrors. Mirror is a topic setting, and the others are broker settings.
const (
	Mirror         = "moldau.mirror"
	MirrorSources  = "moldau.mirror.sources"
	MirrorRate     = "moldau.mirror.bytes.per.second"
	MirrorInterval = "internal.moldau.mirror.interval.ms"
)

// MirrorSettingsIntervals is the time between two polls of the source's settings and ACLs, as a multiple of MirrorInterval.
const MirrorSettingsIntervals = 12

// MirrorsTopic keeps the state of a cluster's mirrors.
const MirrorsTopic = "__moldau_mirrors"

// MirroredSettings are the topic settings that a mirror copies from its source.
var MirroredSettings = []string{
	CleanupPolicy, CompressionType, DeleteRetentionMs, MaxCompactionLagMs, MaxMessageBytes, MessageTimestampAfterMs, MessageTimestampBeforeMs,
	MessageTimestampType, MinCleanableDirtyRatio, MinCompactionLagMs, RetentionBytes, RetentionMs, SegmentBytes, SegmentMs, DeadLetterOptIn,
}

// MirrorLink is the value of the topic setting Mirror, such as "source=old cluster=ID topic=ID since=1767225600000 paused".
// It is zero for a topic that is no mirror.
type MirrorLink struct {
	Source  string // A name in MirrorSources.
	Cluster string // The id of the source cluster.
	Topic   string // The id of the topic there. It is empty if the source has no topic ids.
	// SinceMs is when the topic became a mirror. It also tells this link from an earlier one to the same source.
	SinceMs int64
	// Adopted is true if the topic existed before it became a mirror, so that its records may differ from the source's.
	Adopted bool
	Paused  bool
	// Restored is true if a restore or a repair of this cluster's metadata has paused the mirror. Only the operator clears it, by
	// resuming the topic or confirming the pause.
	Restored bool
}

// IsSet reports whether the topic is a mirror.
func (l MirrorLink) IsSet() bool { return l.Source != "" }

// String returns the value of the setting, which is empty for the zero link.
func (l MirrorLink) String() string {
	if !l.IsSet() {
		return ""
	}
	text := fmt.Sprintf("source=%s cluster=%s topic=%s since=%d", l.Source, l.Cluster, l.Topic, l.SinceMs)
	if l.Adopted {
		text += " adopted"
	}
	if l.Paused {
		text += " paused"
	}
	if l.Restored {
		text += " restored"
	}
	return text
}

// ParseMirrorLink parses the value of the setting. An invalid value gives a paused link, so that nothing writes to the topic.
func ParseMirrorLink(text string) (l MirrorLink) {
	for word := range strings.FieldsSeq(text) {
		switch name, value, _ := strings.Cut(word, "="); name {
		case "source":
			l.Source = value
		case "cluster":
			l.Cluster = value
		case "topic":
			l.Topic = value
		case "since":
			l.SinceMs, _ = strconv.ParseInt(value, 10, 64) // An invalid number fails the check after the loop.
		case "adopted":
			l.Adopted = true
		case "paused":
			l.Paused = true
		case "restored":
			l.Restored = true
		}
	}
	if l.String() != text {
		return MirrorLink{Source: "?", Paused: true}
	}
	return l
}

// MirrorSource is an entry of the setting MirrorSources.
type MirrorSource struct{ Name, File string }

// ParseMirrorSources parses entries such as old:/etc/moldau/old.properties.
func ParseMirrorSources(list string) (sources []MirrorSource, _ error) {
	entries := SplitList(list)
	if len(entries) == 0 {
		return nil, nil
	}
	seen, validName := map[string]bool{}, regexp.MustCompile(`^[a-z0-9][a-z0-9-]{0,62}$`)
	for _, entry := range entries {
		name, file, _ := strings.Cut(entry, ":")
		if !validName.MatchString(name) || file == "" {
			return nil, fmt.Errorf("write each source as NAME:FILE, with lower-case letters, digits and dashes in the name, not as %q", entry)
		}
		if seen[name] {
			return nil, fmt.Errorf("two sources have the name %s", name)
		}
		seen[name], sources = true, append(sources, MirrorSource{name, file})
	}
	return sources, nil
}

func mirrorTopicSetting() *SettingDefinition {
	return &SettingDefinition{
		Name: Mirror, Type: String, NoDefault: true, Class: Works,
		Doc: "Marks the topic as a read-only mirror of a topic in another cluster. Do not set it by hand; the moldau mirror " +
			"commands manage it. Changing it requires Alter permission on the cluster.",
		check: valueValidator{text: func(text string) string {
			if text == "" || ParseMirrorLink(text).String() != text {
				return "Use the command moldau mirror to change this setting"
			}
			return ""
		}},
	}
}

func mirrorBrokerSettings() []*SettingDefinition {
	return []*SettingDefinition{
		{
			Name: MirrorSources, Type: List, Class: Works,
			Doc: "The source clusters for mirrors, as a list of NAME:FILE. Each file is a Kafka client configuration that includes " +
				"bootstrap.servers. Use the same value on all brokers.",
			check: valueValidator{list: func(entries []string) string {
				if _, err := ParseMirrorSources(strings.Join(entries, ",")); err != nil {
					return err.Error()
				}
				return ""
			}},
		},
		{
			Name: MirrorRate, Type: Long, Default: maxLong, Class: Works, Update: ClusterWide, check: minValidator(1),
			Doc: "The mirroring rate limit per broker, for all source clusters together, in bytes per second.",
		},
		{
			Name: MirrorInterval, Type: Long, Default: "5000", Class: Works, Internal: true, check: minValidator(100),
			Doc: "How often mirrors look for new topics and partitions, and copy the group offsets.",
		},
	}
}
