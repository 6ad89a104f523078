package group

import (
	"iter"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// ClusterMetadata is an immutable snapshot of the cluster metadata that the group coordinator needs.
// Each request carries a snapshot, and the shard keeps the newest one.
type ClusterMetadata interface {
	// Version returns a number that increases whenever the cluster metadata changes.
	Version() int64
	// Topic finds a topic by its name.
	Topic(name string) (Topic, bool)
	// TopicByID finds a topic by its id.
	TopicByID(id kafkaid.ID) (Topic, bool)
	// TopicNames lists all topics in any order.
	TopicNames() iter.Seq[string]
	// GroupConfig returns the dynamic configs that apply to a group, by config name. They include the
	// group's own overrides and the broker's dynamic defaults. Each value is within the minimum and
	// maximum that the broker allows.
	GroupConfig(group string) map[string]string
}

// Topic is one topic of a ClusterMetadata.
type Topic struct {
	ID         kafkaid.ID
	Name       string
	Partitions int32
	// Racks lists the racks of a partition's replicas.
	Racks func(partition int32) []string
}

// emptyClusterMetadata is an empty ClusterMetadata. A shard uses it until the first request brings real cluster
// metadata.
type emptyClusterMetadata struct{}

func (emptyClusterMetadata) Version() int64                       { return -1 }
func (emptyClusterMetadata) Topic(string) (Topic, bool)           { return Topic{}, false }
func (emptyClusterMetadata) TopicByID(kafkaid.ID) (Topic, bool)   { return Topic{}, false }
func (emptyClusterMetadata) TopicNames() iter.Seq[string]         { return func(func(string) bool) {} }
func (emptyClusterMetadata) GroupConfig(string) map[string]string { return nil }

// updateClusterMetadata replaces the shard's cluster metadata with c if c is newer.
func (s *Shard) updateClusterMetadata(c ClusterMetadata) {
	if c != nil && c.Version() > s.cluster.Version() {
		s.cluster = c
		clear(s.topicHashes)
	}
}
