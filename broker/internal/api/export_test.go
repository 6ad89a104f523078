package api

import (
	"testing"

	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// NewNode returns a node with in-memory partitions, for tests that run a server in front of it. The
// function topic creates a topic.
func NewNode(t *testing.T) (env *HandlerEnv, topic func(name string, partitions int)) {
	n := newNode(t, 1)
	made := byte(0)
	return n.HandlerEnv, func(name string, partitions int) {
		made++
		n.createTopic(name, made, partitions)
	}
}

// NewNodeWithStalledFollower returns broker 1 of a cluster of two, and the id of topic t, which has three
// partitions. Broker 2 is in their ISR but never fetches, so no record is ever committed.
func NewNodeWithStalledFollower(t *testing.T) (env *HandlerEnv, id kafkaid.ID) {
	n := newNode(t, 2)
	id = n.createTopic("t", 1, 3, 1, 2)
	n.createTopic(config.OffsetsTopic, 2, 1)
	return n.HandlerEnv, id
}
