package group

import (
	"iter"

	"github.com/moldau-broker/moldau/coordinator/group/assign"
)

// Cluster is an immutable snapshot of the cluster metadata that the group coordinator needs.
// Each request carries a snapshot, and the shard keeps the newest one.
type Cluster interface {
	// Version increases with each change of the cluster.
	Version() int64
	// Topic finds a topic by its name.
	Topic(name string) (Topic, bool)
	// TopicByID finds a topic by its id.
	TopicByID(id assign.TopicID) (Topic, bool)
	// TopicNames lists all topics in any order.
	TopicNames() iter.Seq[string]
	// GroupConfig returns the settings that were set for a group (Kafka's group configs),
	// by name.
	GroupConfig(group string) map[string]string
}

// Topic is one topic of a Cluster.
type Topic struct {
	ID         assign.TopicID
	Name       string
	Partitions int32
	// Racks lists the racks of a partition's replicas.
	Racks func(partition int32) []string
}

// noCluster is an empty Cluster. A shard uses it until the first request brings real cluster
// metadata.
type noCluster struct{}

func (noCluster) Version() int64                         { return -1 }
func (noCluster) Topic(string) (Topic, bool)             { return Topic{}, false }
func (noCluster) TopicByID(assign.TopicID) (Topic, bool) { return Topic{}, false }
func (noCluster) TopicNames() iter.Seq[string]           { return func(func(string) bool) {} }
func (noCluster) GroupConfig(string) map[string]string   { return nil }

// storeCluster replaces the shard's cluster metadata with c if c is newer.
func (s *Shard) storeCluster(c Cluster) {
	if c != nil && c.Version() > s.cluster.Version() {
		s.cluster = c
	}
}
