package settings

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/settings/dynamic"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// Live reads the settings that can change while a node runs. A dynamic setting in the cluster's metadata
// takes precedence over the static one. Any goroutine may use it once the node has a metadata image.
type Live struct {
	Settings *Settings
	Image    func() *controller.Image // Returns the newest metadata.
	// CheckListeners returns an error if this node cannot go from one plan to the next, or cannot use the
	// keystores that its dynamic settings name.
	CheckListeners func(before, after ListenerPlan, dynamic map[string]string) error
}

// Layers returns the node's settings in an image, grouped by their source.
func (l *Live) Layers(im *controller.Image) config.LayeredSettings { return l.Settings.layers(im) }

func (s *Settings) layers(im *controller.Image) config.LayeredSettings {
	return config.LayeredSettings{
		Broker:         im.ResourceConfig(controller.KindBroker, strconv.Itoa(int(s.NodeID))),
		ClusterDefault: im.ResourceConfig(controller.KindBroker, ""),
		Static:         s.Static,
	}
}

// CheckDynamic returns an error if a node cannot run with the given dynamic settings. The node is
// a node id, or "" for all brokers. For other nodes than this one, it assumes the same static settings.
func (l *Live) CheckDynamic(node string, after map[string]string) error {
	layers := l.Layers(l.Image())
	before := l.Image().ResourceConfig(controller.KindBroker, node)
	applied := l.AppliedSettings(layers.Broker)
	switch node {
	case "":
		layers.ClusterDefault = after
	case strconv.Itoa(int(l.Settings.NodeID)):
		layers.Broker = after
		// The old value may name a directory that has left log.dirs. That must not block other changes.
		cordoned := after[config.CordonedLogDirs]
		if err := l.Settings.checkCordonedDirs(cordoned); err != nil && cordoned != before[config.CordonedLogDirs] {
			return err
		}
		if err := l.checkListenerChange(before, after); err != nil {
			return err
		}
		applied = l.AppliedSettings(after)
	default:
		applied = l.Settings.Static // Only a broker itself can check new listeners.
	}
	if err := config.CheckThreadCounts(l.Layers(l.Image()), layers); err != nil {
		return err
	}
	if !maps.Equal(connLimitSettings(before), connLimitSettings(after)) {
		ctx, cancel := context.WithTimeout(context.Background(), hostLookupTimeout)
		defer cancel()
		if _, err := parseConnLimits(ctx, connLimitSettings(layers.Static, layers.ClusterDefault, layers.Broker), nil, 0); err != nil {
			return err
		}
	}
	return dynamic.CheckChange(applied, before, after)
}

// checkListenerChange returns an error if this node's listeners cannot follow a change of its dynamic settings.
func (l *Live) checkListenerChange(before, after map[string]string) error {
	s := l.Settings
	old, _ := s.PlanListeners(before) // Invalid settings in the metadata log must not block their correction.
	plan, err := s.PlanListeners(after)
	if err != nil && !maps.Equal(s.listenerSettings(before), s.listenerSettings(after)) {
		return err
	}
	if err := plan.checkChangeFrom(old); err != nil {
		return err
	}
	return l.CheckListeners(old, plan, after)
}

// AppliedSettings returns the static settings, overridden by those of the given dynamic settings that
// add, remove or secure listeners.
func (l *Live) AppliedSettings(own map[string]string) map[string]string {
	plan, _ := l.Settings.PlanListeners(own) // After an error, none of them is applied.
	return plan.Settings
}

// Cleaner returns the current settings of compaction for one directory. Each has a cleaner of its own, and
// they share the limits, as Kafka's threads do.
func (l *Live) Cleaner() logstore.CleanerConfig {
	v, dirs := l.Layers(l.Image()).BrokerSettingGetter(), len(l.Settings.LogDirs)
	return logstore.CleanerConfig{
		MapBytes:       l.Settings.Budget(v, dedupeBytes) / int64(dirs),
		MapLoad:        v.Float("log.cleaner.io.buffer.load.factor"),
		BytesPerSecond: v.Float("log.cleaner.io.max.bytes.per.second") / float64(dirs),
		Backoff:        v.NonZeroDuration("log.cleaner.backoff.ms"),
	}
}

// TopicConfigs returns a function that looks up the effective configuration of a topic in
// the given metadata image.
func (l *Live) TopicConfigs(im *controller.Image) func(topic string) replica.TopicConfig {
	layers := l.Layers(im)
	return func(topic string) replica.TopicConfig {
		own := layers
		own.Topic = im.ResourceConfig(controller.KindTopic, topic)
		cfg := replica.NewTopicConfig(own.TopicSettingGetter())
		cfg.Log.RetentionFromWrite = !own.IsTopicSettingSet(config.RetentionMs)
		cfg.SetThrottledReplicas(own.Topic, l.Settings.NodeID)
		cfg.Log.ProducerIDExpiry = own.BrokerSettingGetter().DurationFromMillis("producer.id.expiration.ms")
		cfg.Rules.HeaderOnly = own.BrokerSettingGetter()(config.ProduceValidation) == "header"
		return cfg
	}
}

// WarnIfMinISROverridden warns if the cluster-wide min.insync.replicas hides the value in this node's
// settings. As in Kafka, the first controller of a cluster stores its own value cluster-wide. A
// start must not replace the stored value, because an operator may have chosen it.
func (l *Live) WarnIfMinISROverridden(log *slog.Logger) {
	own := l.Settings.Static[config.MinInsyncReplicas]
	stored := l.Image().ResourceConfig(controller.KindBroker, "")[config.MinInsyncReplicas]
	if own == "" || stored == "" || own == stored {
		return
	}
	log.Warn("min.insync.replicas of this node has no effect, because the cluster has stored another value: change that one with the command",
		slog.String("configured", own), slog.String("in_effect", stored), slog.String("command",
			"moldau tool kafka-configs --bootstrap-server HOST:PORT --alter --entity-type brokers --entity-default --add-config min.insync.replicas="+own))
}

// MoveRate returns how many bytes a second may be copied between the directories of this broker.
func (l *Live) MoveRate() int64 {
	return l.Layers(l.Image()).BrokerSettingGetter().Int("replica.alter.log.dirs.io.max.bytes.per.second")
}

// IsDirCordoned is Settings.IsDirCordoned for the newest image.
func (l *Live) IsDirCordoned(path string) bool { return l.Settings.IsDirCordoned(l.Image(), path) }

// checkCordonedDirs validates a value of cordoned.log.dirs.
func (s *Settings) checkCordonedDirs(value string) error {
	items := config.SplitList(value)
	for _, item := range items {
		if (item != "*" || len(items) > 1) && !slices.ContainsFunc(s.LogDirs, func(d string) bool { return logdir.SamePath(item, d) }) {
			return &Error{config.CordonedLogDirs, value, "the value must be empty, * or some of the data directories " + strings.Join(s.LogDirs, ",")}
		}
	}
	return nil
}

// IsDirCordoned reports whether a data directory is cordoned, which means that it accepts no new
// replicas (KIP-1066).
func (s *Settings) IsDirCordoned(im *controller.Image, path string) bool {
	items := config.SplitList(s.layers(im).BrokerSettingGetter()(config.CordonedLogDirs))
	return im.MetadataVersion() >= metadata.Level43IV0 && slices.ContainsFunc(items, func(item string) bool { return item == "*" || logdir.SamePath(item, path) })
}
