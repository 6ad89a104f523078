// Package controller decides which topics, partitions and brokers the cluster has, which broker leads
// each partition, and what is configured.
//
// The controller's log is the metadata log, and its records have Kafka's format (protocol/metadata).
// A Shard is the active controller: a deterministic state machine that coordinator.Runtime drives.
// Start reading at shard.go (requests and responses), then create.go (CreateTopics), change.go (how
// broker changes affect a partition's leader and ISR) and broker.go (registration, heartbeats,
// sessions).
//
// The rest of the process reads metadata from an Image, an immutable snapshot of the state at one
// committed offset. An image shares all unchanged data with earlier images. A Shard publishes one
// image per commit. On a node that is not the active controller, an ImageBuilder builds the images
// from the fetched metadata log.
//
// This package does not contain:
//   - consensus and snapshot files (see broker/internal/control/quorum);
//   - the code that applies an image to a broker (see broker/internal/replica);
//   - authorization;
//   - the config definitions (see protocol/config).
package controller
