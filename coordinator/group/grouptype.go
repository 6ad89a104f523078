package group

import (
	"fmt"
	"log/slog"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// ProtocolPlugin lets another package implement an additional group type, such as share groups. Each
// shard has its own instance of the plugin, and that instance stores the groups of its type. The
// shard itself still stores committed offsets, lists and deletes groups, and knows the type of each
// group id.
//
// A plugin must follow the rules that coordinator.Shard documents. In particular, only Replay may
// change persistent state.
type ProtocolPlugin interface {
	// Name returns the name that ListGroups reports as both the group type and the protocol type.
	Name() string
	// Handle handles a request or another event of the coordinator, and replies to it. It returns
	// false if the input is not meant for this group type.
	Handle(c PluginContext, t coordinator.RequestID, in any) bool
	// OnTimer is called when a timer that was set with PluginContext.SetTimer is due.
	OnTimer(c PluginContext, key any)
	// OnLoaded is called once, after the log was replayed.
	OnLoaded(c PluginContext)
	// OwnsRecordType reports whether log records with this record type belong to this group type.
	OwnsRecordType(recordType int16) bool
	// Replay applies a record. It returns the id of the record's group.
	Replay(at coordinator.RecordMetadata, recordType int16, r coordinator.Record) (groupID string, err error)
	// Group returns the group with the given id, or nil if the plugin has no such group.
	Group(id string) PluginGroup
}

// PluginGroup is a group that another package implements, such as a share group or a streams group.
type PluginGroup interface {
	// State returns the name of the group's state, as ListGroups reports it.
	State() string
	// IsEmpty reports whether the group has no members.
	IsEmpty() bool
	// Tombstones returns the records that delete the empty group, but not its committed offsets.
	Tombstones() []coordinator.Record
	// MemoryBytes estimates all memory that the group takes on a broker, apart from its id and its committed offsets.
	MemoryBytes() int
}

// OffsetCommittingGroup is a PluginGroup whose members commit offsets. If such a group has no
// members, it is deleted when its last offset expires, and a classic group may take over its id.
//
// A PluginGroup that does not implement this interface rejects offset commits, and exists until a
// client deletes it.
type OffsetCommittingGroup interface {
	PluginGroup
	// ValidateOffsetCommit returns 0 if the member may commit these offsets, and an error code
	// otherwise.
	ValidateOffsetCommit(commit OffsetCommitInfo) int16
	// ValidateOffsetFetch returns 0 if the member may fetch offsets, and an error code otherwise. It
	// is not called for requests without a member id and epoch.
	ValidateOffsetFetch(memberID *string, epoch int32) int16
	// SubscribesToTopic reports whether the group subscribes to the topic. If it does, the
	// coordinator must keep the group's offsets for that topic.
	SubscribesToTopic(topic string) bool
}

// TopicDeletionHandler is an optional interface of a PluginGroup. A group implements it if the group
// stores data about topics even while it has no members. The coordinator uses the interface to remove
// that data when a topic is deleted.
type TopicDeletionHandler interface {
	// RecordsForDeletedTopics returns the records that remove deleted topics from the group.
	RecordsForDeletedTopics(ids []kafkaid.ID) []coordinator.Record
}

// OffsetCommitInfo describes an OffsetCommit or TxnOffsetCommit request.
type OffsetCommitInfo struct {
	MemberID      string
	InstanceID    *string
	Epoch         int32
	Version       int16 // The version of the request.
	Transactional bool
	Partitions    map[string][]int32 // By topic name.

	partitionsByID []topicPartition
}

// PluginContext gives a ProtocolPlugin access to the coordinator while the plugin handles one request
// or event. The plugin must not use the context afterwards.
type PluginContext struct {
	s   *Shard
	typ ProtocolPlugin
}

// pluginTimerKey identifies a timer set by a group type, such as share or streams.
type pluginTimerKey struct {
	typ ProtocolPlugin
	key any
}

// String returns the name under which the timer appears in the output of test scripts.
func (k pluginTimerKey) String() string { return fmt.Sprint(k.typ.Name(), "/", k.key) }

// Now returns the current time.
func (c PluginContext) Now() time.Time { return c.s.now }

// Logger returns the shard's logger.
func (c PluginContext) Logger() *slog.Logger { return c.s.cfg.Logger }

// ClusterMetadata returns the newest cluster metadata that the shard has received. If the shard has
// received none, the result is empty and has a negative version.
func (c PluginContext) ClusterMetadata() ClusterMetadata { return c.s.cluster }

// TopicMetadataHash returns a hash of the named topics' metadata, computed as in Kafka (KIP-1101).
// The names must be sorted.
func (c PluginContext) TopicMetadataHash(names []string) int64 {
	return c.s.combinedTopicMetadataHash(names)
}

// QueueRecords queues records for the coordinator's log. After the current request or event is handled,
// they are appended as one batch and applied to the state in memory.
func (c PluginContext) QueueRecords(records ...coordinator.Record) { c.s.queueRecords(records...) }

// QueueReply queues the reply to request t. The reply is sent after the queued records are committed
// to the log.
func (c PluginContext) QueueReply(t coordinator.RequestID, body any) { c.s.queueReply(t, body) }

// QueueMessage queues a message for the broker that runs this coordinator. The broker receives it after the
// records written in this call are committed.
func (c PluginContext) QueueMessage(message any) { c.s.eff.Sends = append(c.s.eff.Sends, message) }

// SetTimer sets or replaces a timer. The key must be comparable.
func (c PluginContext) SetTimer(key any, after time.Duration) {
	c.s.eff.Timers = append(c.s.eff.Timers, coordinator.TimerUpdate{Key: pluginTimerKey{c.typ, key}, At: c.s.now.Add(after)})
}

// CancelTimer cancels a timer, if it is set.
func (c PluginContext) CancelTimer(key any) {
	c.s.eff.Timers = append(c.s.eff.Timers, coordinator.TimerUpdate{Key: pluginTimerKey{c.typ, key}})
}

// OnAppendRejected registers the function undo, which runs if the log rejects the queued records. In
// that case, the coordinator also drops everything else that was queued, such as replies.
//
// undo may revert changes in memory, set timers, and reply with the error code that it receives. If
// undo does not reply, the request fails with the log's error. If the records were queued in OnTimer,
// that timer fires again after a delay.
func (c PluginContext) OnAppendRejected(undo func(code int16)) {
	earlier := c.s.undo
	c.s.undo = func(code int16, err error) {
		if undo(code); earlier != nil {
			earlier(code, err)
		}
	}
}

// HasGroup reports whether a group of any type has this id.
func (c PluginContext) HasGroup(id string) bool { return c.s.groups[id] != nil }

// AdmitGroup returns an error if the id is that of a new group, for which the coordinator has no memory.
func (c PluginContext) AdmitGroup(id string) *APIError { return c.s.admitGroup(id) }

// AdmitOffsets returns an error if the coordinator has no memory for a group's position in more partitions.
func (c PluginContext) AdmitOffsets(id string) *APIError { return c.s.admitOffsets(id) }

// IsEmptyClassicGroup reports whether the id belongs to a classic group without members.
func (c PluginContext) IsEmptyClassicGroup(id string) bool {
	g := c.s.groups[id]
	return g != nil && g.isClassic() && g.isEmpty()
}

// DeleteEmptyClassicGroup deletes a classic group that has no members, so that a group of another
// type can use its id. The committed offsets are kept.
func (c PluginContext) DeleteEmptyClassicGroup(id string) {
	c.QueueRecords(groupTombstone(id))
	for _, member := range sortedKeys(c.s.groups[id].pendingJoin) {
		c.s.cancelTimer(timerKey{sessionTimer, id, member})
	}
}

func (g *group) isClassic() bool { return g.consumers == nil && g.typed == nil }

// supportsOffsetCommits reports whether the group is of a type that has committed offsets.
func (g *group) supportsOffsetCommits() bool {
	_, ok := g.typed.(OffsetCommittingGroup)
	return ok || g.typed == nil
}

// validatePluginGroupOffsetCommit lets the group's type (such as streams) validate an offset commit, and
// returns the error code. Types without committed offsets give GROUP_ID_NOT_FOUND.
func (g *group) validatePluginGroupOffsetCommit(commit OffsetCommitInfo) int16 {
	if owner, ok := g.typed.(OffsetCommittingGroup); ok {
		return owner.ValidateOffsetCommit(commit)
	}
	return kerr.GroupIDNotFound.Code
}

// dispatchToPlugin passes a request or event to the group type that handles it, such as share or
// streams.
func (s *Shard) dispatchToPlugin(t coordinator.RequestID, in any) {
	s.undo = func(int16, error) {} // If the append fails, the timers stay as they were.
	for _, typ := range s.types {
		if typ.Handle(PluginContext{s, typ}, t, in) {
			return
		}
	}
	panic(fmt.Sprintf("BUG: group shard was given %#v", in))
}

func (s *Shard) handlePluginTimer(k pluginTimerKey) {
	c := PluginContext{s, k.typ}
	c.OnAppendRejected(func(int16) { c.SetTimer(k.key, fenceRetry) })
	k.typ.OnTimer(c, k.key)
}

// replayPluginRecord lets a group type (share or streams) replay one of its records. If the record
// creates or deletes a group, it updates s.groups to match.
func (s *Shard) replayPluginRecord(typ ProtocolPlugin, at coordinator.RecordMetadata, recordType int16, r coordinator.Record) error {
	id, err := typ.Replay(at, recordType, r)
	if err != nil {
		return fmt.Errorf("record of type %d of %s group %q at offset %d: %w", recordType, typ.Name(), id, at.Offset, err)
	}
	s.markChanged(id)
	g := s.groups[id]
	switch typed := typ.Group(id); {
	case typed != nil:
		if g == nil {
			g = s.addGroup(newGroup(id, at.TimestampMs))
		}
		g.typed, g.typeName = typed, typ.Name()
	case g != nil && g.typeName == typ.Name():
		g.typed, g.typeName = nil, ""
		s.removeTombstonedGroupIfUnused(g)
	}
	return nil
}

// removeTombstonedGroupIfUnused removes a group from memory after its last tombstone is replayed. It
// keeps the group if the group has offsets, or if a group of another type now uses the same id.
//
// Classic members are enough to show that a new classic group uses the id. JoinGroup adds its member
// before the old group's tombstones are replayed.
func (s *Shard) removeTombstonedGroupIfUnused(g *group) {
	if g.isClassic() && g.stored == nil && len(g.offsets)+len(g.open)+len(g.members)+len(g.pendingJoin) == 0 {
		s.removeGroup(g)
	}
}
