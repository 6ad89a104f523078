package replica

import (
	"log/slog"
	"slices"

	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/protocol/config"
)

// The coordinators keep state that belongs to a topic: its transactions, the offsets of its groups, its share
// partitions. A topic with flush.messages=1 is safe in a power cut only if that state is. So the coordinators' topics
// get flush.messages=1 while any topic of the cluster has it. Every broker decides that from the metadata, so
// followers sync too. A default of the broker needs no such rule, because it applies to all topics anyway.
// docs/internals/adr/0020-state-of-flushed-topics.md has the reasons.

// noteFlushedTopics updates the set of topics that have flush.messages=1 as their own setting. d is nil if the whole
// image is new. It reports whether the coordinators' topics must begin or stop to sync.
func (a *metadataImageApplier) noteFlushedTopics(d *controller.MetadataDelta) (changed bool) {
	flushed := a.m.apply.flushedTopics
	before := len(flushed) > 0
	note := func(r controller.ConfigResource) {
		switch {
		case r.Kind != controller.KindTopic, config.IsCoordinatorTopic(r.Name):
		case isJournal(r.Name, a.m.opt.SchemasTopic): // They use no coordinator.
		case a.hasOwnFlushSetting(r.Name) && a.topicConfig(r.Name).commitRequiresFlush():
			flushed[r.Name] = struct{}{}
		default:
			delete(flushed, r.Name)
		}
	}
	if d == nil {
		clear(flushed)
		for r := range a.im.ConfigResources() {
			note(r)
		}
	} else {
		for _, r := range d.Configs {
			note(r)
		}
	}
	now := len(flushed) > 0
	if now != before {
		a.m.logger.Info("the logs of the coordinators follow the topics with flush.messages=1", slog.Bool("synced", now))
	}
	a.recordFlushRule(d)
	return now != before
}

// recordFlushRule tells the next start which topics a power cut cannot have harmed.
func (a *metadataImageApplier) recordFlushRule(d *controller.MetadataDelta) {
	if d != nil && len(d.Configs) == 0 {
		return
	}
	old, rule := a.m.apply.flushRule, logdir.FlushRule{ByDefault: a.topicConfig("").commitRequiresFlush()} // No topic has that name.
	resources := a.im.ConfigResources()
	if d != nil && rule.ByDefault == old.ByDefault {
		resources, rule.Except = slices.Values(d.Configs), slices.Clone(old.Except)
	}
	note := func(topic string) {
		differs := (a.hasOwnFlushSetting(topic) || a.inheritsFlush(topic)) && a.topicConfig(topic).commitRequiresFlush() != rule.ByDefault
		if i, isListed := slices.BinarySearch(rule.Except, topic); differs && !isListed {
			rule.Except = slices.Insert(rule.Except, i, topic)
		} else if isListed && !differs {
			rule.Except = slices.Delete(rule.Except, i, i+1)
		}
	}
	for r := range resources {
		if r.Kind == controller.KindTopic {
			note(r.Name)
		}
	}
	for _, topic := range internalTopics {
		note(topic)
	}
	if a.m.apply.offset < 0 || rule.ByDefault != old.ByDefault || !slices.Equal(rule.Except, old.Except) {
		a.m.apply.flushRule = rule
		a.m.dirs.RecordFlushRule(rule)
	}
}

// inheritsFlush reports whether a topic gets flush.messages=1 from other topics. Its own setting goes first.
func (a *metadataImageApplier) inheritsFlush(topic string) bool {
	return config.IsCoordinatorTopic(topic) && len(a.m.apply.flushedTopics) > 0 && !a.hasOwnFlushSetting(topic)
}

func (a *metadataImageApplier) hasOwnFlushSetting(topic string) bool {
	_, ok := a.im.ResourceConfig(controller.KindTopic, topic)[config.FlushMessages]
	return ok
}

// updateInternalTopicConfigs applies the result of noteFlushedTopics.
func (a *metadataImageApplier) updateInternalTopicConfigs() {
	for _, topic := range internalTopics {
		for _, p := range a.localPartitionsOfTopic(topic) {
			a.updatePartitionConfig(p)
		}
	}
}
