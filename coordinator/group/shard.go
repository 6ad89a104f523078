package group

import (
	"encoding/binary"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"
	"uuid"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/internal/tagged/activity"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// ClientRequest wraps a Kafka request for the groups of one shard. The shard replies with the Kafka
// response to Body, in the same API version as Body.
type ClientRequest struct {
	// ClientID is the client id from the request header. Generated member ids start with
	// it.
	ClientID string
	// ClientHost is the client's address, as DescribeGroups reports it. Kafka's format has a leading
	// slash, for example "/10.0.0.1".
	ClientHost string
	// Guard is the verification guard of a TxnOffsetCommit request (KIP-890). This token proves that
	// the shard's __consumer_offsets partition was added to the producer's transaction.
	Guard uint64
	// Cluster is the cluster metadata for this request. If it is nil, the shard uses the
	// metadata that it received last.
	Cluster ClusterMetadata
	// Visible reports whether the client may see a topic. Nil allows all topics.
	Visible func(topic string) bool
	// Body is the Kafka request: ConsumerGroupHeartbeat, ConsumerGroupDescribe, JoinGroup, SyncGroup,
	// Heartbeat, LeaveGroup, OffsetCommit, TxnOffsetCommit, OffsetFetch,
	// OffsetDelete, DescribeGroups, ListGroups, DeleteGroups, or a request that a ProtocolPlugin
	// handles. All groups in the request must belong to this shard. The shard takes ownership of
	// Body, so the caller must not use it afterwards.
	//
	// A large answer to OffsetFetch or DescribeGroups has only the first groups of the request, but at
	// least one. The caller then asks again for the others.
	Body kmsg.Request
}

// TopicsDeletedEvent tells the group coordinator to delete the committed offsets of deleted topics.
// The coordinator acknowledges the event with a nil reply.
type TopicsDeletedEvent struct {
	Names []string
	// IDs, if not nil, holds the id of each topic in Names. An offset that was committed with a
	// different topic id is kept, because it belongs to another topic with the same name.
	IDs []kafkaid.ID
}

// Shard is the state machine of the groups in one partition of __consumer_offsets. It implements
// coordinator.Shard, and callers must follow the rules of that interface.
//
// Handlers do not return their results. They queue records, replies and timers in eff, which Step then
// returns. A reply can also come from a later input: a JoinGroup request, for example, gets its reply only
// when the rebalance's join phase ends.
//
// Tests check these invariants after every input (see check_test.go):
//   - The map groups holds every group that has a record, an offset or an open transaction.
//   - If a stable group has a GroupMetadata record, the group's state matches that record.
//   - Shard.pending and group.open list the same open transactions.
type Shard struct {
	cfg    Config
	loaded bool
	types  []ProtocolPlugin
	groups map[string]*group
	// pending holds the offsets of open transactions by producer id. These offsets are also
	// stored in the log.
	pending map[int64]map[offsetKey]committedOffset
	cleanup offsetCleanupProgress
	skipped map[uint16]bool // Unknown record types that were skipped.
	// replayed counts the records and transaction markers that the shard has replayed since it started
	// loading.
	replayed int64
	cluster  ClusterMetadata // The newest cluster metadata received with a request.
	// topicHashes caches hashTopicMetadata for that metadata, because each member that joins or leaves needs it.
	topicHashes map[string]uint64

	// memoryBytes is the memory of all groups, except for the latest changes of the groups in changed.
	memoryBytes int64
	changed     map[string]struct{}

	// These fields are reset for each input that the shard handles. If the log rejects the input's
	// records, the undo function reverts the changes in memory. undo is nil if there is nothing to
	// revert.
	now     time.Time
	memory  coordinator.MemoryFill
	rand    interface{ Uint64() uint64 }
	eff     coordinator.Effects
	written int // The size of the keys and values in eff.Records, in bytes.
	undo    func(code int16, err error)
	drafts  undoLog             // What the drafts of consumer groups have changed; see consumerGroup.draft.
	kept    coordinator.Effects // The effects of the previous input, kept for OnAppendRejected.
}

// offsetKey identifies a committed offset by group, topic and partition.
type offsetKey struct {
	group, topic string
	partition    int32
}

// New returns a shard without groups.
func New(cfg Config) *Shard {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	var types []ProtocolPlugin
	if cfg.NewTypes != nil {
		types = cfg.NewTypes()
	}
	return &Shard{
		types:   types,
		cfg:     cfg,
		cluster: emptyClusterMetadata{},
		groups:  make(map[string]*group),
		changed: make(map[string]struct{}),
		pending: make(map[int64]map[offsetKey]committedOffset),

		topicHashes: make(map[string]uint64),
	}
}

// Step implements coordinator.Shard. It handles one input: a ClientRequest, a TopicsDeletedEvent, a
// LogStartsResult, a ForcedRebalance, a ResolveRegexResult, a MetricsSnapshotRequest, or an input for a ProtocolPlugin.
func (s *Shard) Step(call coordinator.CallContext, id coordinator.RequestID, in any) coordinator.Effects {
	s.resetPerCallState(call)
	switch in := in.(type) {
	case ClientRequest:
		s.handleRequest(id, in)
	case TopicsDeletedEvent:
		s.onTopicsDeleted(id, in)
	case LogStartsResult:
		s.onLogStarts(id, in)
	case ForcedRebalance:
		s.forceRebalance(id, in)
	case MetricsSnapshotRequest:
		s.replyWithMetricsSnapshots(id)
	case ResolveRegexResult:
		s.storeResolvedRegexes(id, in)
	default:
		s.dispatchToPlugin(id, in)
	}
	return s.collectEffects()
}

func (s *Shard) handleRequest(t coordinator.RequestID, rq ClientRequest) {
	s.updateClusterMetadata(rq.Cluster)
	switch req := rq.Body.(type) {
	case *kmsg.ConsumerGroupHeartbeatRequest:
		s.handleConsumerGroupHeartbeat(t, rq, req)
	case *kmsg.ConsumerGroupDescribeRequest:
		s.handleConsumerGroupDescribe(t, req)
	case *kmsg.JoinGroupRequest:
		s.handleJoinGroup(t, rq, req)
	case *kmsg.SyncGroupRequest:
		s.handleSyncGroup(t, req)
	case *kmsg.HeartbeatRequest:
		s.handleHeartbeat(t, req)
	case *kmsg.LeaveGroupRequest:
		s.markChanged(req.Group) // A classic member leaves without a record.
		s.handleLeaveGroup(t, req)
	case *kmsg.OffsetCommitRequest:
		s.handleOffsetCommit(t, req)
	case *kmsg.TxnOffsetCommitRequest:
		s.handleTxnOffsetCommit(t, rq.Guard, req)
	case *kmsg.OffsetFetchRequest:
		s.handleOffsetFetch(t, req)
	case *kmsg.OffsetDeleteRequest:
		s.deleteOffsets(t, req)
	case *kmsg.DescribeGroupsRequest:
		s.describeGroups(t, req)
	case *kmsg.ListGroupsRequest:
		s.listGroups(t, req)
	case *kmsg.DeleteGroupsRequest:
		s.deleteGroups(t, req)
	default:
		s.dispatchToPlugin(t, rq)
	}
}

// OnAppendRejected implements coordinator.Shard. It replies with an error to the request whose
// records could not be written. In-memory changes are reverted only if the request handler
// registered an undo function.
func (s *Shard) OnAppendRejected(call coordinator.CallContext, id coordinator.RequestID, in any, err error) coordinator.Effects {
	undo, kept := s.undo, s.kept
	s.resetPerCallState(call)
	if undo != nil {
		undo(coordinator.ErrorCodeForFailedAppend(err), err)
	} else {
		s.eff.Timers = kept.Timers
		for _, r := range kept.Replies {
			if r.To != id {
				s.eff.Replies = append(s.eff.Replies, r)
			}
		}
	}
	if id != 0 && !s.hasReplyFor(id) {
		s.replyWithAppendError(id, in, err)
	}
	// Log only at debug level, because every commit fails here while too few replicas are in
	// sync. The coordinator runtime counts these errors.
	s.cfg.Logger.Debug("log rejected records of a group", slog.Any("err", err))
	return s.collectEffects()
}

func (s *Shard) hasReplyFor(t coordinator.RequestID) bool {
	return slices.ContainsFunc(s.eff.Replies, func(r coordinator.Reply) bool { return r.To == t })
}

// timerKind is the purpose of a timer.
type timerKind int8

const (
	sessionTimer timerKind = iota // A member's session expires.
	joinTimer                     // The deadline for JoinGroup expires.
	syncTimer                     // The deadline for SyncGroup expires.
	cleanupTimer                  // Delete expired offsets.
	topicsTimer                   // Continue deleting the offsets of deleted topics.
	revokeTimer                   // A member's deadline to revoke its partitions expires.
	evictTimer                    // Delete overdue offsets, because memory is scarce.
)

// timerKey is the key of a shard's timer. group is empty for timers of the whole shard,
// and member is empty for timers of a whole group. joinTimer and syncTimer belong to a
// classic group, or to a classic member of a consumer group.
type timerKey struct {
	kind          timerKind
	group, member string
}

// String returns the name under which the timer appears in the output of test scripts.
func (k timerKey) String() string {
	switch k.kind {
	case sessionTimer:
		return "session/" + k.group + "/" + k.member
	case joinTimer:
		return strings.TrimSuffix("join/"+k.group+"/"+k.member, "/")
	case syncTimer:
		return strings.TrimSuffix("sync/"+k.group+"/"+k.member, "/")
	case topicsTimer:
		return "topics"
	case evictTimer:
		return "evict"
	case revokeTimer:
		return "revoke/" + k.group + "/" + k.member
	}
	return "cleanup"
}

// OnTimer implements coordinator.Shard.
func (s *Shard) OnTimer(call coordinator.CallContext, key any) coordinator.Effects {
	s.resetPerCallState(call)
	if k, ok := key.(pluginTimerKey); ok {
		s.handlePluginTimer(k)
		return s.collectEffects()
	}
	k := key.(timerKey)
	g := s.groups[k.group]
	s.markChanged(k.group)
	switch {
	case k.kind == evictTimer:
		s.evictOverdueOffsets()
	case k.kind == cleanupTimer:
		s.cleanUpExpiredOffsets()
	case k.kind == topicsTimer:
		s.cleanUpDeletedTopicOffsets()
	case g == nil || g.typed != nil: // The group was deleted or replaced.
	case g.consumers != nil:
		s.handleConsumerTimer(g, k)
	case k.kind == sessionTimer:
		s.onSessionTimeout(g, k.member)
	case k.kind == joinTimer:
		s.onJoinTimeout(g)
	case k.kind == syncTimer:
		s.onSyncTimeout(g)
	}
	return s.collectEffects()
}

// OnLoaded implements coordinator.Shard. It restarts the session timeout of every member, because
// members could not send heartbeats while there was no coordinator.
func (s *Shard) OnLoaded(call coordinator.CallContext) coordinator.Effects {
	s.resetPerCallState(call)
	s.loaded = true
	for _, id := range slices.Sorted(maps.Keys(s.groups)) {
		g := s.groups[id]
		if s.recount(g); g.consumers != nil {
			s.restartConsumerTimers(g)
			continue
		}
		for _, mem := range g.members {
			s.resetSessionTimer(g, mem)
		}
		if len(g.members) > s.cfg.MaxSize { // MaxSize was lowered after the members joined.
			const reason = "the group is larger than group.max.size"
			s.reportRebalance(Cause{Group: g.id, Kind: activity.GroupChanged, Reason: reason})
			s.prepareRebalance(g, reason)
		}
	}
	for _, typ := range s.types {
		typ.OnLoaded(PluginContext{s, typ})
	}
	s.setTimer(timerKey{kind: cleanupTimer}, s.cfg.RetentionCheckInterval)
	return s.collectEffects()
}

func (s *Shard) resetPerCallState(call coordinator.CallContext) {
	s.now, s.rand, s.memory = call.Now, call.Rand, call.Memory
	s.eff, s.written, s.undo = coordinator.Effects{}, 0, nil
}

func (s *Shard) collectEffects() coordinator.Effects {
	s.drafts.rollBack() // Only Replay changes the persistent state.
	s.kept = s.eff
	return s.eff
}

func (s *Shard) nowMs() int64 { return s.now.UnixMilli() }

// queueReply queues the reply to the request that t identifies. body may be nil.
func (s *Shard) queueReply(t coordinator.RequestID, body any) {
	s.eff.Replies = append(s.eff.Replies, coordinator.Reply{To: t, Body: body})
}

func (s *Shard) queueRecords(recs ...coordinator.Record) {
	s.eff.Records = append(s.eff.Records, recs...)
	for _, r := range recs {
		s.written += len(r.Key) + len(r.Value)
	}
}

func (s *Shard) setTimer(key timerKey, d time.Duration) {
	s.eff.Timers = append(s.eff.Timers, coordinator.TimerUpdate{Key: key, At: s.now.Add(d)})
}

func (s *Shard) cancelTimer(key timerKey) {
	s.eff.Timers = append(s.eff.Timers, coordinator.TimerUpdate{Key: key})
}

// newMemberID returns a member id as Kafka generates it: a prefix and a random UUID. It shortens
// a very long prefix, because records store the length of the id in 16 bits.
func (s *Shard) newMemberID(prefix string) string {
	const maxPrefixRunes = 8000 // A rune has at most four bytes.
	return fmt.Sprintf("%.*s-%s", maxPrefixRunes, prefix, s.randomUUID())
}

// newConsumerMemberID generates a member id for a consumer that did not send one. The id is a random UUID
// in Kafka's base64 form, and never contains a dash.
func (s *Shard) newConsumerMemberID() string {
	for {
		id := kafkaid.ID(s.randomUUID()).String()
		if !strings.Contains(id, "-") {
			return id
		}
	}
}

// randomUUID draws from the shard's source, which a simulation seeds. uuid.NewV4 cannot.
func (s *Shard) randomUUID() (id uuid.UUID) {
	binary.BigEndian.PutUint64(id[:], s.rand.Uint64()&^0xf000|0x4000)  // Version 4.
	binary.BigEndian.PutUint64(id[8:], s.rand.Uint64()&^(3<<62)|1<<63) // Variant 1.
	return id
}

func millisToDuration(ms int32) time.Duration { return time.Duration(ms) * time.Millisecond }
