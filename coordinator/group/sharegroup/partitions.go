package sharegroup

import (
	"bytes"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/group"
	"github.com/moldau-broker/moldau/coordinator/group/assign"
	"github.com/moldau-broker/moldau/coordinator/share"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// statePartitionMetadata lists, by topic, the partitions for which the share coordinator may have stored
// this group's progress.
type statePartitionMetadata map[kafkaid.ID]topicInitializationStatus

// topicInitializationStatus records which partitions of a topic have state at the share coordinator. Its lists are
// sorted and never modified in place. While a partition's start offset is being altered, it is
// listed as both initializing and initialized.
type topicInitializationStatus struct {
	name                      string
	initializing, initialized []int32
	deleting                  bool
}

// sortedTopicIDs returns the ids of the topics for which wanted is true.
func (p statePartitionMetadata) sortedTopicIDs(wanted func(topicInitializationStatus) bool) (ids []kafkaid.ID) {
	for id, topic := range p {
		if wanted(topic) {
			ids = append(ids, id)
		}
	}
	slices.SortFunc(ids, func(a, b kafkaid.ID) int { return bytes.Compare(a[:], b[:]) })
	return ids
}

func (p statePartitionMetadata) initializedPartitions() assign.PartitionSet {
	set := assign.PartitionSet{}
	for id, topic := range p {
		if len(topic.initialized) > 0 {
			set[id] = topic.initialized
		}
	}
	return set
}

func sortedUnion(a, b []int32) []int32 {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}

// shareCoordinatorCall is a call to the share coordinator that initializes or deletes states of one topic.
type shareCoordinatorCall struct {
	epoch    int32     // The group epoch at which the call began.
	deadline time.Time // Until then, heartbeats begin no other call. It is zero after the call has ended.
}

func (gs *Manager) markCoordinatorCallInFlight(c group.PluginContext, g *shareGroup, topic kafkaid.ID) {
	earlier := g.calls[topic]
	g.calls[topic] = shareCoordinatorCall{epoch: g.epoch, deadline: c.Now().Add(gs.cfg.RetryInterval)}
	c.OnAppendRejected(func(int16) { g.calls[topic] = earlier })
}

// StartOffsetsByPartition holds start offsets by topic and partition.
type StartOffsetsByPartition map[kafkaid.ID]map[int32]int64

func (s StartOffsetsByPartition) set(topic kafkaid.ID, partition int32, offset int64) {
	if s[topic] == nil {
		s[topic] = map[int32]int64{}
	}
	s[topic][partition] = offset
}

func (s StartOffsetsByPartition) hasTopicMissingIn(known statePartitionMetadata) bool {
	for topic := range s {
		if _, ok := known[topic]; !ok {
			return true
		}
	}
	return false
}

// InitializeShareStateRequest asks the broker to initialize share partitions at the share coordinator, and then
// to send an InitializeShareStateResult to the group coordinator.
type InitializeShareStateRequest struct {
	Group        string
	StateEpoch   int32
	StartOffsets StartOffsetsByPartition
}

// InitializeShareStateResult tells the group coordinator the outcome of an InitializeShareStateRequest. The
// coordinator replies with a bool. The reply is false if a later initialization or deletion may have
// overwritten the state of these partitions.
type InitializeShareStateResult struct {
	InitializeShareStateRequest

	// Errors holds an error code for each topic in which a partition has failed.
	Errors map[kafkaid.ID]int16
}

// findPartitionsToInitialize returns the subscribed partitions that are not initialized yet. It
// skips topics for which a call to the share coordinator is in progress. isRetry is true if an
// earlier attempt for one of the topics has not succeeded.
func (g *shareGroup) findPartitionsToInitialize(subscribed []group.Topic, now time.Time) (offsets StartOffsetsByPartition, isRetry bool) {
	offsets = StartOffsetsByPartition{}
	for _, topic := range subscribed {
		known := g.partitions[topic.ID]
		if now.Before(g.calls[topic.ID].deadline) {
			continue
		}
		start := int64(share.Unknown)
		if len(known.initialized) > 0 {
			start = 0 // The topic has grown. The group must not miss the first records of the new partitions.
		}
		for n := range topic.Partitions {
			if _, initialized := slices.BinarySearch(known.initialized, n); !initialized {
				offsets.set(topic.ID, n, start)
				isRetry = isRetry || len(known.initializing) > 0
			}
		}
	}
	return offsets, isRetry
}

// beginInitializeShareState marks partitions of existing topics as initializing.
func (gs *Manager) beginInitializeShareState(c group.PluginContext, g *shareGroup, offsets StartOffsetsByPartition) InitializeShareStateRequest {
	next := maps.Clone(g.partitions)
	for id, partitions := range offsets {
		topic, _ := c.ClusterMetadata().TopicByID(id)
		next[id] = topicInitializationStatus{
			name: topic.Name, initialized: next[id].initialized,
			initializing: sortedUnion(next[id].initializing, slices.Collect(maps.Keys(partitions))),
		}
		gs.markCoordinatorCallInFlight(c, g, id)
	}
	c.QueueRecords(encodeStatePartitionMetadataRecord(g.id, next))
	return InitializeShareStateRequest{Group: g.id, StateEpoch: g.epoch, StartOffsets: offsets}
}

// finishInitializeShareState marks partitions as initialized. If the initialization of a topic failed, its
// partitions stay marked as initializing, because some of their states may exist. The next heartbeat
// then tries again.
func (gs *Manager) finishInitializeShareState(c group.PluginContext, result InitializeShareStateResult) (current bool) {
	g := gs.groups[result.Group]
	if g == nil {
		return false
	}
	next, changed := maps.Clone(g.partitions), false
	current = true
	for id, offsets := range result.StartOffsets {
		topic, failed := next[id], result.Errors[id] != 0
		if topic.deleting || g.calls[id].epoch != result.StateEpoch {
			current = false
			continue
		}
		if !failed {
			topic.initialized = sortedUnion(topic.initialized, slices.Collect(maps.Keys(offsets)))
			topic.initializing = slices.DeleteFunc(slices.Clone(topic.initializing), func(n int32) bool {
				_, done := offsets[n]
				return done
			})
			next[id], changed = topic, true
		}
		if failed || len(topic.initializing) == 0 {
			g.calls[id] = shareCoordinatorCall{epoch: result.StateEpoch}
		}
	}
	if changed {
		c.QueueRecords(encodeStatePartitionMetadataRecord(g.id, next))
	}
	return current
}

// DeleteShareStateRequest is a message from the group coordinator. It asks for the deletion of a
// share group's state for some topics. The broker forwards the request to the share coordinator, and
// answers with a DeleteShareStateResult.
type DeleteShareStateRequest struct {
	Group  string
	Topics []kafkaid.ID
	// ErrorCode is set if the deletion cannot begin now. In that case Topics is empty.
	ErrorCode int16
}

// DeleteShareStateResult tells the group coordinator whether the partition states of a share group were
// deleted. The coordinator replies with nil.
type DeleteShareStateResult struct {
	DeleteShareStateRequest

	// Errors holds an error code for each topic in which a partition has failed.
	Errors map[kafkaid.ID]int16
}

// isShareStateDeleteInFlight reports whether a request to delete a topic's share state may still be in
// flight. The group must not change that state meanwhile, because the request has no epoch and
// would also delete newer state.
func (g *shareGroup) isShareStateDeleteInFlight(topic kafkaid.ID, now time.Time) bool {
	return g.partitions[topic].deleting && now.Before(g.calls[topic].deadline)
}

// beginDeleteShareState records that the group's state for the given topics is being deleted.
func (gs *Manager) beginDeleteShareState(c group.PluginContext, g *shareGroup, topics []kafkaid.ID) DeleteShareStateRequest {
	if slices.ContainsFunc(topics, func(id kafkaid.ID) bool { return g.isShareStateDeleteInFlight(id, c.Now()) }) {
		return DeleteShareStateRequest{ErrorCode: kerr.CoordinatorLoadInProgress.Code} // Clients retry after this error.
	}
	next := maps.Clone(g.partitions)
	for _, id := range topics {
		next[id] = topicInitializationStatus{name: next[id].name, deleting: true}
		gs.markCoordinatorCallInFlight(c, g, id)
	}
	if len(topics) > 0 {
		c.QueueRecords(encodeStatePartitionMetadataRecord(g.id, next))
	}
	return DeleteShareStateRequest{Group: g.id, Topics: topics}
}

// finishDeleteShareState removes from the group the topics whose share state was deleted. If a deletion
// failed, the client can retry only after Config.RetryInterval, because a request that timed out
// may still take effect until then.
func (gs *Manager) finishDeleteShareState(c group.PluginContext, result DeleteShareStateResult) {
	if g := gs.groups[result.Group]; g != nil {
		c.QueueRecords(g.RecordsForDeletedTopics(slices.DeleteFunc(slices.Clone(result.Topics), func(id kafkaid.ID) bool {
			return result.Errors[id] != 0 || !g.partitions[id].deleting
		}))...)
	}
}

// RecordsForDeletedTopics implements group.TopicDeletionHandler.
func (g *shareGroup) RecordsForDeletedTopics(ids []kafkaid.ID) []coordinator.Record {
	next := maps.Clone(g.partitions)
	for _, id := range ids {
		delete(next, id)
	}
	if len(next) == len(g.partitions) {
		return nil
	}
	return []coordinator.Record{encodeStatePartitionMetadataRecord(g.id, next)}
}
