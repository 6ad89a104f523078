package client

import (
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/moldau-broker/moldau/protocol/config"
)

// A deletionRule is a rule by which a change of settings lets brokers delete records that they have kept so far.
type deletionRule struct {
	kind     deletionKind
	limit    int64 // Milliseconds or bytes.
	isTiered bool
	cause    string
}

type deletionKind int

const (
	deletesAny    deletionKind = iota // Any record may go.
	deletesByAge                      // The records that are older than the limit.
	deletesBySize                     // The oldest records beyond the limit.
	deletesRemote                     // The records that are only in the bucket.
)

// deletingSettings are the topic settings that decide which records stay.
var deletingSettings = []string{config.CleanupPolicy, config.RetentionMs, config.RetentionBytes, config.MinCompactionLagMs, config.RemoteStorageEnable}

// findAffectedTopics returns the topics whose deletingSettings may change, or nil for all. needsBrokers is true if a new
// value comes from the brokers' settings.
func (c SettingChanges) findAffectedTopics() (topics []string, needsBrokers bool) {
	topics = []string{}
	for r, values := range c {
		for _, name := range deletingSettings {
			d, _ := config.LookupTopicSetting(name)
			if value, ok := values[name]; ok && r == TopicResource(r.Name) {
				topics, needsBrokers = append(topics, r.Name), needsBrokers || value == nil
			}
			if r != TopicResource(r.Name) && slices.ContainsFunc(d.Synonyms, func(s config.Synonym) bool { _, ok := values[s.Name]; return ok }) {
				return nil, true
			}
		}
	}
	return topics, needsBrokers
}

// findDeletionRules compares the settings of a topic before and after changes. hosts has the settings of the brokers with its
// replicas, because each of them deletes by its own defaults. It is empty if they are not needed, or cannot be read.
func findDeletionRules(topic string, current map[string]Setting, hosts map[int32]config.LayeredSettings, changes SettingChanges) (rules []deletionRule) {
	own, effective := map[string]string{}, map[string]string{}
	for name, s := range current {
		if effective[name] = s.Value; s.IsOwn {
			own[name] = s.Value
		}
	}
	changed := changes[TopicResource(topic)]
	takesTimestamps := func(layers ...map[string]*string) bool {
		return isDefaultRetention(current[config.RetentionMs]) && (changed[config.RetentionMs] != nil ||
			slices.ContainsFunc(layers, func(l map[string]*string) bool { return l["log."+config.RetentionMs] != nil }))
	}
	if len(hosts) == 0 {
		if changed == nil || slices.ContainsFunc(deletingSettings, func(name string) bool { value, ok := changed[name]; return ok && value == nil && current[name].IsOwn }) {
			return []deletionRule{{cause: "the topic takes a default of the brokers, which could not be read"}}
		}
		return compareRetention(config.LayeredSettings{Topic: effective}, config.LayeredSettings{Topic: withChanges(effective, changed)}, takesTimestamps())
	}
	for _, id := range slices.Sorted(maps.Keys(hosts)) {
		before := hosts[id]
		before.Topic = own
		after := config.LayeredSettings{
			Topic: withChanges(own, changed), Broker: withChanges(before.Broker, changes[BrokerResource(id)]),
			ClusterDefault: withChanges(before.ClusterDefault, changes[AllBrokers]), Static: before.Static,
		}
		for _, c := range compareRetention(before, after, takesTimestamps(changes[BrokerResource(id)], changes[AllBrokers])) {
			if !slices.Contains(rules, c) {
				rules = append(rules, c)
			}
		}
	}
	return rules
}

// isDefaultRetention reports whether nobody has set retention.ms. The default retention also waits for the age of the write.
// One that somebody has set looks only at timestamps.
func isDefaultRetention(s Setting) bool {
	d, _ := config.LookupTopicSetting(config.RetentionMs)
	return s.IsDefault && s.Value == d.Default // A broker also calls a value the default if it comes from log.retention.hours.
}

func withChanges(settings map[string]string, changes map[string]*string) map[string]string {
	changed := map[string]string{}
	maps.Copy(changed, settings)
	for name, value := range changes {
		if delete(changed, name); value != nil {
			changed[name] = *value
		}
	}
	return changed
}

// retention is what the settings of a topic say about keeping records. A negative limit is no limit.
type retention struct {
	ms, bytes, compactionLagMs int64
	compacts, isTiered         bool
}

func newRetention(l config.LayeredSettings) retention {
	value := func(name string) string {
		d, _ := config.LookupTopicSetting(name)
		normal, err := d.NormalizeValue(l.EffectiveTopicValue(d))
		if err != nil { // The broker refuses the change.
			return d.Default
		}
		return normal
	}
	number := func(name string) int64 {
		n, _ := strconv.ParseInt(value(name), 10, 64)
		return n
	}
	policy := config.SplitList(value(config.CleanupPolicy))
	r := retention{-1, -1, number(config.MinCompactionLagMs), slices.Contains(policy, "compact"), value(config.RemoteStorageEnable) == "true"}
	if slices.Contains(policy, "delete") {
		r.ms, r.bytes = number(config.RetentionMs), number(config.RetentionBytes)
	}
	return r
}

func compareRetention(beforeLayers, afterLayers config.LayeredSettings, takesTimestamps bool) (rules []deletionRule) {
	before, after := newRetention(beforeLayers), newRetention(afterLayers)
	isLower := func(before, after int64) bool { return after >= 0 && (before < 0 || after < before) }
	describe := func(name string, limit int64) string {
		readable, _ := FormatSettingValue(name, strconv.FormatInt(limit, 10))
		return fmt.Sprintf("%s (%s)", name, readable)
	}
	if isLower(before.ms, after.ms) || takesTimestamps && after.ms >= 0 {
		rules = append(rules, deletionRule{kind: deletesByAge, limit: after.ms, cause: "they are beyond " + describe(config.RetentionMs, after.ms)})
	}
	if isLower(before.bytes, after.bytes) {
		cause := "the oldest records go until each partition fits " + describe(config.RetentionBytes, after.bytes)
		rules = append(rules, deletionRule{kind: deletesBySize, limit: after.bytes, isTiered: before.isTiered, cause: cause})
	}
	if after.compacts && (!before.compacts || after.compactionLagMs < before.compactionLagMs) {
		c := deletionRule{cause: "compaction keeps only the last record of each key"}
		if after.compactionLagMs > 0 {
			c.kind, c.limit = deletesByAge, after.compactionLagMs
		}
		rules = append(rules, c)
	}
	if before.isTiered && !after.isTiered {
		rules = append(rules, deletionRule{kind: deletesRemote, cause: "they are only in the bucket, and tiered storage is turned off"})
	}
	return rules
}

// findAgeRules is a ruleFinder for the retention time that a topic has now.
func findAgeRules(_ string, current map[string]Setting, _ map[int32]config.LayeredSettings) []deletionRule {
	layers := config.LayeredSettings{Topic: map[string]string{}}
	for name, s := range current {
		layers.Topic[name] = s.Value
	}
	return compareRetention(layers, layers, true)
}
