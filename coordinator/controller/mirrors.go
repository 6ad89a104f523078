package controller

import (
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// A mirror topic takes its records, partitions and settings from its source. The checks in this file keep other
// writers out (docs/internals/adr/0037-mirrors.md).

// FeatureMirrors is the feature with which a broker registers if it keeps producers out of mirror topics. The broker also registers
// the feature "moldau.mirrors:NAME" for each of its sources.
const FeatureMirrors = "moldau.mirrors"

// MirrorsVersion is the version of FeatureMirrors. Since version 2, the records of restarts have a broker name that is a number.
const MirrorsVersion = 2

func (s *clusterState) mirrorLinkOf(topic string) string {
	return s.resourceConfig(ConfigResource{KindTopic, topic})[config.Mirror]
}

// The number of promotions is stored as a setting of a broker id that no node can have, so that no client can change it.
const promotionsResource, promotionsKey = "-7", "moldau.mirror.promotions"

func (s *clusterState) mirrorPromotions() int64 {
	n, _ := strconv.ParseInt(s.resourceConfig(ConfigResource{KindBroker, promotionsResource})[promotionsKey], 10, 64) // A missing value is 0.
	return n
}

// MirrorPromotions returns a number that rises with each promotion of a mirror. See mirrorstate.IfPromotions.
func (im *Image) MirrorPromotions() int64 { return im.state.mirrorPromotions() }

// countPromotion returns the record that raises the number of promotions, if c is the mirror coordinator's request to remove a link.
func (s *Shard) countPromotion(c *resourceConfigChange) []metadata.Record {
	_, isByMirror := mirrorstate.IfLink.Get(&c.tags)
	if !isByMirror || !slices.ContainsFunc(c.ops, func(o ConfigAlteration) bool {
		return o.Key == config.Mirror && o.Op == kmsg.IncrementalAlterConfigOpDelete
	}) {
		return nil
	}
	next := strconv.FormatInt(s.mirrorPromotions()+1, 10)
	return []metadata.Record{&metadata.ConfigRecord{ResourceType: int8(KindBroker), ResourceName: promotionsResource, Name: promotionsKey, Value: &next}}
}

// checkIfLink rejects a request whose conditions mirrorstate.IfLink and IfPromotions no longer hold. isByMirror reports whether the
// request has the first of them, which only the mirror coordinator sends.
func (s *Shard) checkIfLink(topic string, tags *kmsg.Tags) (isByMirror bool, _ *APIError) {
	want, isByMirror := mirrorstate.IfLink.Get(tags)
	if isByMirror && want != s.mirrorLinkOf(topic) {
		return true, newAPIError(kerr.PolicyViolation, "The setting %s of the topic %s has changed meanwhile.", config.Mirror, topic)
	}
	if seen, has := mirrorstate.IfPromotions.Get(tags); isByMirror && has && seen != s.mirrorPromotions() {
		return true, newAPIError(kerr.PolicyViolation, "A mirror was promoted after this request for the topic %s was made. Try again.", topic)
	}
	return isByMirror, nil
}

func newMirrorRefusal(topic, link, what string) *APIError {
	source := config.ParseMirrorLink(link).Source
	return newAPIError(kerr.PolicyViolation, "The topic %s is a mirror, and takes %s from the source %s. Make the change there, or first run: moldau mirror promote %[3]s %[1]s",
		topic, what, source)
}

// removeReplacedMirror returns the record that deletes an existing mirror when CreateTopics replaces it, or nil. The deletion and
// the creation share one batch, so no client can create the topic in between.
func (s *Shard) removeReplacedMirror(t *kmsg.CreateTopicsRequestTopic) ([]metadata.Record, *APIError) {
	isByMirror, refusal := s.checkIfLink(t.Topic, &t.UnknownTags)
	old, exists := s.topics.Get(t.Topic)
	hasLink := slices.ContainsFunc(t.Configs, func(c kmsg.CreateTopicsRequestTopicConfig) bool {
		return c.Name == config.Mirror && c.Value != nil && *c.Value != ""
	})
	switch {
	case hasLink && !isByMirror && !exists: // The empty topic would inherit the stored state of the mirror that had this link.
		return nil, newAPIError(kerr.PolicyViolation, "Only the command moldau mirror gives a topic the setting %s. A mirror that was deleted is made again by itself.", config.Mirror)
	case !isByMirror || refusal != nil || !exists || s.mirrorLinkOf(t.Topic) == "":
		return nil, refusal
	case !hasLink:
		return nil, newAPIError(kerr.InvalidRequest, "A mirror can be replaced only by a mirror.")
	case s.cfg.NoTopicDeletion:
		return nil, apiErrorWithDefaultMessage(kerr.TopicDeletionDisabled)
	}
	return []metadata.Record{&metadata.RemoveTopicRecord{TopicID: old.ID}}, nil
}

// checkMayAddPartitions lets only the mirror coordinator add partitions to a mirror.
func (s *Shard) checkMayAddPartitions(t *kmsg.CreatePartitionsRequestTopic) *APIError {
	isByMirror, refusal := s.checkIfLink(t.Topic, &t.UnknownTags)
	if link := s.mirrorLinkOf(t.Topic); link != "" && !isByMirror {
		return newMirrorRefusal(t.Topic, link, "its partitions")
	}
	return refusal
}

// checkMirroredSettings lets only the mirror coordinator change a topic's link, and the settings that a mirror copies.
func (s *Shard) checkMirroredSettings(c *resourceConfigChange, after map[string]string) *APIError {
	if c.Kind != KindTopic {
		return nil
	}
	isByMirror, refusal := s.checkIfLink(c.Name, &c.tags)
	before := s.resourceConfig(c.ConfigResource)
	if isByMirror || before[config.Mirror] == "" && after[config.Mirror] == "" {
		return refusal
	}
	// A tool that replaces all settings of a topic would otherwise promote it, without any check.
	if before[config.Mirror] != after[config.Mirror] {
		return newAPIError(kerr.PolicyViolation, "Only the command moldau mirror changes the setting %s of the topic %s.", config.Mirror, c.Name)
	}
	isPaused := config.ParseMirrorLink(before[config.Mirror]).Paused
	for _, name := range config.MirroredSettings {
		// An operator may change the retention of a paused mirror, because it could delete the only copy right after a promotion.
		if before[name] != after[name] && (!isPaused || name != config.RetentionMs && name != config.RetentionBytes) {
			return newMirrorRefusal(c.Name, before[config.Mirror], name)
		}
	}
	return nil
}

// checkNewMirror refuses to make a topic a mirror while some broker could not copy it, or would let producers in.
func (s *Shard) checkNewMirror(r ConfigResource, before, after map[string]string) *APIError {
	source := config.ParseMirrorLink(after[config.Mirror]).Source
	if r.Kind != KindTopic || source == "" || source == config.ParseMirrorLink(before[config.Mirror]).Source {
		return nil
	}
	if strings.HasPrefix(r.Name, "__") {
		return newAPIError(kerr.InvalidConfig, "The topic %s cannot be a mirror, because each cluster needs its own.", r.Name)
	}
	for b := range btreeValues(s.brokers) {
		if _, ok := b.Features[FeatureMirrors]; !ok {
			return newAPIError(kerr.InvalidConfig, "Broker %d runs Apache Kafka, which would let producers write to a mirror. Replace it first.", b.ID)
		}
		if _, ok := b.Features[FeatureMirrors+":"+source]; !ok {
			return newAPIError(kerr.InvalidConfig, "Broker %d does not have the source %s. Add it to its setting %s, and restart it.", b.ID, source, config.MirrorSources)
		}
	}
	return nil
}

// checkKnowsMirrors refuses a broker that would let producers write to the mirrors of this cluster.
func (s *Shard) checkKnowsMirrors(req *kmsg.BrokerRegistrationRequest) (refusal *APIError) {
	if slices.ContainsFunc(req.Features, func(f kmsg.BrokerRegistrationRequestFeature) bool { return f.Name == FeatureMirrors }) {
		return nil
	}
	s.configs.Scan(func(key string, set map[string]string) bool {
		if ConfigResourceType(key[0]) == KindTopic && set[config.Mirror] != "" {
			refusal = newAPIError(kerr.UnsupportedVersion, "The broker does not know mirrors, and the topic %s is one.", key[1:])
		}
		return refusal == nil
	})
	return refusal
}

// IsReadOnly reports whether clients may only read a topic. That is so for a mirror, until it is promoted.
func (im *Image) IsReadOnly(topic string) bool {
	return im.ResourceConfig(KindTopic, topic)[config.Mirror] != ""
}
