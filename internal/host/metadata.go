package host

import (
	"iter"

	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/tagged/logreport"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/scram"
)

// Metadata is the state of a cluster at one moment. It is immutable.
type Metadata struct {
	im     *controller.Image
	layers config.LayeredSettings
}

// NewMetadata returns a view of an image. The layers are the broker's settings, from which topics take their defaults.
func NewMetadata(im *controller.Image, layers config.LayeredSettings) Metadata {
	return Metadata{im, layers}
}

// Offset increases with each change.
func (m Metadata) Offset() int64 { return m.im.Offset }

// ClusterID returns the id that clients see.
func (m Metadata) ClusterID() string { return m.im.ClusterID }

// Generation increases with each restore of the cluster from a backup.
func (m Metadata) Generation() int32 { return m.im.Restored().Generation }

// IsTestRestore reports whether the cluster comes from `moldau restore --read-only`. It must not write to any store.
func (m Metadata) IsTestRestore() bool { return m.im.Restored().ReadOnly }

// MirrorPromotions returns a number that rises with each promotion of a mirror.
func (m Metadata) MirrorPromotions() int64 { return m.im.MirrorPromotions() }

// LossMark returns a number that rises whenever the first partition of a topic may have lost committed records, as through an
// unclean election or a salvage. It is 0 if the topic does not exist.
func (m Metadata) LossMark(topic string) (mark int64) {
	if t, ok := m.im.Topic(topic); ok && len(t.Partitions) > 0 {
		mark = int64(t.Partitions[0].LossEpoch())
		for _, l := range m.im.Losses()[logreport.PartitionID{TopicID: t.ID}] {
			mark += l.To - l.From
		}
	}
	return mark
}

// Brokers returns the ids of the brokers that are not fenced.
func (m Metadata) Brokers() (ids []int32) {
	for b := range m.im.Brokers() {
		if !b.Fenced {
			ids = append(ids, b.ID)
		}
	}
	return ids
}

// CredentialVersion returns a text that changes when a password of the user is set or deleted.
func (m Metadata) CredentialVersion(user string) string {
	var version []byte
	for _, mechanism := range scram.Mechanisms {
		if c, ok := m.im.SCRAMCredential(int8(mechanism), user); ok {
			version = append(version, mechanism.Hash(c.StoredKey)...)
		}
	}
	return string(version)
}

// PrincipalOf returns the principal of a user that has a password in the metadata, and "" for any other name. Use it to
// report a failed login, because people sometimes type their password as the name.
func (m Metadata) PrincipalOf(user string) string {
	if m.CredentialVersion(user) == "" {
		return ""
	}
	return "User:" + user
}

// TopicSummary is what [Metadata.Topics] says about a topic.
type TopicSummary struct {
	Name       string
	ID         kafkaid.ID
	Partitions int32
	Replicas   int16             // Of the first partition, after its reassignment.
	Overrides  map[string]string // The topic's own settings. The caller must not change the map.
}

// Topics returns all topics. The cost does not depend on the number of partitions.
func (m Metadata) Topics() iter.Seq[TopicSummary] {
	return func(yield func(TopicSummary) bool) {
		for t := range m.im.Topics() {
			var replicas int16
			if len(t.Partitions) > 0 {
				replicas = int16(len(t.Partitions[0].Replicas) - len(t.Partitions[0].Removing))
			}
			overrides := m.im.ResourceConfig(controller.KindTopic, t.Name)
			if !yield(TopicSummary{t.Name, t.ID, int32(len(t.Partitions)), replicas, overrides}) {
				return
			}
		}
	}
}

// HasDefaultFor reports whether a user has given a topic setting a default, for this broker or for the cluster.
func (m Metadata) HasDefaultFor(setting string) bool { return m.layers.IsTopicSettingSet(setting) }

// TopicsWith returns the names of the topics that have their own value of a setting.
func (m Metadata) TopicsWith(setting string) (topics []string) {
	for r := range m.im.ConfigResources() {
		if r.Kind == controller.KindTopic && m.im.ResourceConfig(r.Kind, r.Name)[setting] != "" {
			topics = append(topics, r.Name)
		}
	}
	return topics
}

// Topic is what [Metadata.Topic] says about a topic.
type Topic struct {
	ID         kafkaid.ID
	Partitions []PartitionLeader         // By their number.
	Settings   config.SettingValueGetter // With the broker's defaults.
}

// PartitionLeader is the leader of a partition, or -1, and its epoch.
type PartitionLeader struct {
	Broker, Epoch int32
}

// Topic returns one topic, or false if it does not exist.
func (m Metadata) Topic(name string) (topic Topic, ok bool) {
	t, ok := m.im.Topic(name)
	if !ok {
		return topic, false
	}
	layers := m.layers
	layers.Topic = m.im.ResourceConfig(controller.KindTopic, name)
	topic.ID, topic.Settings = t.ID, layers.TopicSettingGetter()
	for _, p := range t.Partitions {
		topic.Partitions = append(topic.Partitions, PartitionLeader{p.Leader, p.LeaderEpoch})
	}
	return topic, true
}
