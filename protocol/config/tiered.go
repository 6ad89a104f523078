package config

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Names of the settings of tiered storage (KIP-405, KIP-950, KIP-1241).
const (
	RemoteStorageEnable   = "remote.storage.enable"
	RemoteCopyDisable     = "remote.log.copy.disable"
	RemoteDeleteOnDisable = "remote.log.delete.on.disable"
	RemoteCopyLagBytes    = "remote.copy.lag.bytes"
	RemoteCopyLagMs       = "remote.copy.lag.ms"
	LocalRetentionBytes   = "local.retention.bytes"
	LocalRetentionMs      = "local.retention.ms"

	RemoteCacheBytes = "moldau.remote.cache.bytes"
)

// ApacheTieringTopic is the topic in which Apache Kafka lists its tiered segments. While it exists, tiered topics are
// Apache's: their segments are in a plugin's layout, which Moldau cannot read. It serves such a topic only if the topic
// uploads nothing more (IsCopyDisabled), from the copy that `moldau remote import` has made.
const ApacheTieringTopic = "__remote_log_metadata"

const (
	storageManagerClass    = "remote.log.storage.manager.class.name"
	metadataManagerClass   = "remote.log.metadata.manager.class.name"
	defaultMetadataManager = "org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager"
)

// CanTier reports whether a node with these static settings has tiered storage of its own. With a plugin for the
// metadata, nothing would show that a topic was tiered by Apache Kafka.
func CanTier(static map[string]string) bool {
	plugin := strings.TrimSpace(static[metadataManagerClass])
	return strings.TrimSpace(static[RemoteURL]) != "" && (plugin == "" || plugin == defaultMetadataManager)
}

// needsTieringPlugin reports whether the static settings switch tiered storage on, and nothing replaces their plugin.
func needsTieringPlugin(static map[string]string) bool {
	return strings.EqualFold(strings.TrimSpace(static["remote.log.storage.system.enable"]), "true") && !CanTier(static)
}

// IsTiered reports whether a topic's own settings switch tiered storage on.
func IsTiered(topic map[string]string) bool {
	return strings.EqualFold(strings.TrimSpace(topic[RemoteStorageEnable]), "true")
}

// IsCopyDisabled reports whether a topic's own settings pause its uploads.
func IsCopyDisabled(topic map[string]string) bool {
	return strings.EqualFold(strings.TrimSpace(topic[RemoteCopyDisable]), "true")
}

// LocalRetention returns the effective value of LocalRetentionBytes or LocalRetentionMs. -1 is no limit.
func (v SettingValueGetter) LocalRetention(name string) int64 {
	if local := v.Int(name); local != -2 {
		return local
	}
	return v.Int(strings.TrimPrefix(name, "local."))
}

// ValidateTiering checks the effective settings of a topic, with Kafka's messages. wasTiered is the state before the
// change, and canTier is the result of CanTier.
//
//nolint:revive,staticcheck // Kafka's words.
func ValidateTiering(v SettingValueGetter, wasTiered, canTier bool) error {
	switch policy := SplitList(v(CleanupPolicy)); {
	case !v.Bool(RemoteStorageEnable) && wasTiered && !v.Bool(RemoteDeleteOnDisable):
		return errors.New("It is invalid to disable remote storage without deleting remote data. If you want to keep the remote data and turn to " +
			"read only, please set `remote.storage.enable=true,remote.log.copy.disable=true`. If you want to disable remote storage and delete " +
			"all remote data, please set `remote.storage.enable=false,remote.log.delete.on.disable=true`.")
	case !v.Bool(RemoteStorageEnable):
		return nil
	case !canTier:
		return errors.New("Tiered Storage functionality is disabled in the broker. Topic cannot be configured with remote log storage.")
	case len(policy) > 0 && !slices.Equal(policy, []string{"delete"}):
		return errors.New("Remote log storage only supports topics with cleanup.policy=delete or cleanup.policy being an empty list.")
	}
	invalid := func(name, why string, args ...any) error {
		return fmt.Errorf("Invalid value %d for configuration %s: %s", v.Int(name), name, fmt.Sprintf(why, args...))
	}
	limits := []struct{ total, local, lag string }{
		{RetentionBytes, LocalRetentionBytes, RemoteCopyLagBytes}, {RetentionMs, LocalRetentionMs, RemoteCopyLagMs},
	}
	for _, l := range limits {
		switch total, local := v.Int(l.total), v.Int(l.local); {
		case total < 0 || local == -2:
		case local == -1:
			return invalid(l.local, "Value must not be -1 as %s value is set as %d.", l.total, total)
		case local > total:
			return invalid(l.local, "Value must not be more than %s property value: %d", l.total, total)
		}
	}
	for _, l := range limits {
		if local := v.LocalRetention(l.local); local >= 0 && v.Int(l.lag) > local {
			return invalid(l.lag, "Value must not exceed %s (effective value: %d)", l.local, local)
		}
	}
	for _, l := range limits {
		if v.Bool(RemoteCopyDisable) && v.LocalRetention(l.local) != v.Int(l.total) {
			return fmt.Errorf("When `remote.log.copy.disable` is set to true, the `%s` and `%s` must be set to the identical value "+
				"because there will be no more logs copied to the remote storage.", l.local, l.total)
		}
	}
	return nil
}
