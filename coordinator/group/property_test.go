package group

import (
	"cmp"
	"fmt"
	"reflect"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"pgregory.net/rapid"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/internal/testkit/coordtest"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// simulation simulates a shard with clients that act at random. It also holds what the clients have
// learned from responses.
type simulation struct {
	*coordtest.Recording
	ids     []string              // The member ids that requests may use.
	cluster ClusterMetadata       // The metadata passed with each request; may be nil.
	asked   []ResolveRegexRequest // Sent and not yet answered.
	ledger  *offsetModel
	forgets bool  // The current action may delete any offset.
	broken  error // The first deletion of an offset that was not allowed.
}

// retention is the offset retention time in the simulations. It is short, so that offsets can expire
// while their group has members.
const retention = time.Minute

// verbatim formats events and states with the full member ids, so that two runs must agree on them.
var verbatim = coordtest.ScriptRunner{
	ShowRecord: showRecord,
	ShowReply:  showReply,
	ShowSend:   showRegexRequest,
	ShowTimer:  func(key any) string { return key.(timerKey).String() },
	ShowState:  func(s coordinator.Shard) string { return s.(*Shard).showPersistentState() },
}

func newSimulation() *simulation {
	cfg := DefaultConfig()
	cfg.MaxSize = 3
	cfg.OffsetMetadataMaxBytes = 5
	cfg.OffsetsRetention, cfg.RetentionCheckInterval = retention, 10*time.Second
	cfg.Consumer.MaxSize = 3
	w := &simulation{ids: []string{"", "stranger"}, ledger: newOffsetModel()}
	w.Recording = coordtest.NewRecording(coordtest.NewShardSimulator(func() coordinator.Shard { return New(cfg) }, 1), verbatim, w.onEvent)
	return w
}

func (w *simulation) onEvent(e coordtest.SimulationEvent) {
	switch {
	case e.Record != nil:
		w.broken = cmp.Or(w.broken, w.ledger.applyRecord(e, w.checkOffsetDeletion))
	case e.Reply != nil:
		w.rememberMemberID(e.Reply.Body)
	case e.Send != nil:
		w.asked = append(w.asked, e.Send.(ResolveRegexRequest))
	}
}

// rememberMemberID remembers the member id in a response, so that later requests can use it.
func (w *simulation) rememberMemberID(body any) {
	switch r := body.(type) {
	case *kmsg.JoinGroupResponse:
		if r.MemberID != "" {
			w.ids = append(w.ids, r.MemberID)
		}
	case *kmsg.ConsumerGroupHeartbeatResponse:
		if r.MemberID != nil && r.ErrorCode == 0 {
			w.ids = append(w.ids, *r.MemberID)
		}
	}
}

// checkOffsetDeletion returns an error if the shard is not allowed to delete the offset now.
func (w *simulation) checkOffsetDeletion(k offsetKey, s modelOffset, open bool) error {
	nowMs := w.Machine.Now().UnixMilli()
	g, sinceMs := w.Machine.Shard().(*Shard).groups[k.group], s.commitMs
	if g.consumers == nil && g.protocolType != "" && g.state == empty {
		sinceMs = min(sinceMs, g.sinceMs) // Kafka counts from when the last member left.
	}
	switch old := nowMs-sinceMs >= retention.Milliseconds() || s.expireMs >= 0 && nowMs >= s.expireMs; {
	case w.forgets:
		return nil
	case open:
		return fmt.Errorf("%v is forgotten with a transaction open", k)
	case !old:
		return fmt.Errorf("%v is forgotten, which was committed at %d, now is %d", k, s.commitMs, nowMs)
	case g.consumers != nil && g.consumers.isAnyMemberSubscribed(k.topic):
		return fmt.Errorf("%v is forgotten while members read the topic", k)
	}
	return nil
}

func pick[T any](t *rapid.T, label string, from ...T) T {
	return rapid.SampledFrom(from).Draw(t, label)
}

func (w *simulation) pickGroupID(t *rapid.T) string {
	return pick(t, "group", "g", "g", "g", "h", "h", "h", "")
}

// pickMemberID returns a random member id for a request, usually one that the shard has recently given out.
func (w *simulation) pickMemberID(t *rapid.T) string {
	if n := len(w.ids); n > 2 && rapid.IntRange(0, 3).Draw(t, "fresh") > 0 {
		return w.ids[rapid.IntRange(max(0, n-4), n-1).Draw(t, "recent")]
	}
	return pick(t, "member", w.ids...)
}

// pickGeneration returns a generation for a request: usually the group's current one, sometimes one more
// or one less.
func (w *simulation) pickGeneration(t *rapid.T, id string) int32 {
	var gen int32
	if g := w.Machine.Shard().(*Shard).groups[id]; g != nil {
		gen = g.generation
	}
	return gen + pick(t, "off", int32(0), 0, 0, 0, 1, -1)
}

func pickInstanceID(t *rapid.T) *string {
	if s := pick(t, "instance", "", "", "i", "j"); s != "" {
		return &s
	}
	return nil
}

func (w *simulation) sendRequest(body kmsg.Request) {
	cluster := w.cluster
	w.Do(func(m *coordtest.ShardSimulator) {
		m.SubmitInput(ClientRequest{ClientID: "c", ClientHost: "/10.0.0.1", Cluster: cluster, Body: copyRequest(body)})
	})
}

// copyRequest returns a shallow copy of req, which the shard may keep and change.
func copyRequest(req kmsg.Request) kmsg.Request {
	is := reflect.New(reflect.TypeOf(req).Elem())
	is.Elem().Set(reflect.ValueOf(req).Elem())
	return is.Interface().(kmsg.Request)
}

// roundTrip sends a request to the shard and returns the response body. It returns nil if the reply is
// still pending or carries no body.
func (w *simulation) roundTrip(body kmsg.Request) any {
	w.sendRequest(body)
	return w.Machine.Replies[w.Last()].Body
}

func (w *simulation) joinGroup(t *rapid.T) {
	req := kmsg.NewPtrJoinGroupRequest()
	req.Version = pick(t, "version", int16(0), 3, 4, 5, 8, 9)
	req.Group, req.MemberID, req.InstanceID = w.pickGroupID(t), w.pickMemberID(t), pickInstanceID(t)
	req.SessionTimeoutMillis = pick(t, "session", int32(6000), 10000, 30000, 5000)
	req.RebalanceTimeoutMillis = pick(t, "rebalance", int32(5000), 20000, 600000)
	req.ProtocolType = pick(t, "type", "consumer", "consumer", "consumer", "connect")
	for _, name := range pick(t, "protocols", []string{"range"}, []string{"range", "rr"}, []string{"rr", "range"}, []string{"rr"}, []string{"range", "range"}, nil) {
		req.Protocols = append(req.Protocols, kmsg.JoinGroupRequestProtocol{
			Name: name, Metadata: encodeSubscription(pick(t, "topics", "t", "t", "u", "!")),
		})
	}
	w.sendRequest(req)
}

func (w *simulation) syncGroup(t *rapid.T) {
	req := kmsg.NewPtrSyncGroupRequest()
	req.Version, req.Group = pick(t, "version", int16(0), 5), w.pickGroupID(t)
	req.MemberID, req.InstanceID, req.Generation = w.pickMemberID(t), pickInstanceID(t), w.pickGeneration(t, req.Group)
	req.ProtocolType, req.Protocol = pick(t, "type", new("consumer"), nil), pick(t, "protocol", new("range"), new("rr"))
	for i, id := range w.ids {
		bytes := []byte(fmt.Sprint(req.Generation))
		if w.cluster != nil {
			bytes = new(commandParser).encodeAssignment(fmt.Sprintf("t/%d", i))
		}
		req.GroupAssignment = append(req.GroupAssignment, kmsg.SyncGroupRequestGroupAssignment{MemberID: id, MemberAssignment: bytes})
	}
	w.sendRequest(req)
}

func (w *simulation) heartbeat(t *rapid.T) {
	req := kmsg.NewPtrHeartbeatRequest()
	req.Version, req.Group = 4, w.pickGroupID(t)
	req.MemberID, req.InstanceID, req.Generation = w.pickMemberID(t), pickInstanceID(t), w.pickGeneration(t, req.Group)
	w.sendRequest(req)
}

func (w *simulation) leaveGroup(t *rapid.T) {
	req := kmsg.NewPtrLeaveGroupRequest()
	req.Version, req.Group = pick(t, "version", int16(2), 5), w.pickGroupID(t)
	req.MemberID = w.pickMemberID(t)
	for range rapid.IntRange(0, 2).Draw(t, "members") {
		req.Members = append(req.Members, kmsg.LeaveGroupRequestMember{MemberID: w.pickMemberID(t), InstanceID: pickInstanceID(t)})
	}
	w.sendRequest(req)
}

func (w *simulation) commitOffset(t *rapid.T) {
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Version, req.Group, req.Generation = pick(t, "version", int16(1), 2, 8, 9, 10), w.pickGroupID(t), -1
	if rapid.Bool().Draw(t, "as member") {
		req.MemberID, req.InstanceID = w.pickMemberID(t), pickInstanceID(t)
		req.Generation = w.pickMemberEpoch(t, req.Group, req.MemberID)
	}
	req.RetentionTimeMillis = pick(t, "retention", int64(-1), 1000)
	rt := kmsg.NewOffsetCommitRequestTopic()
	rt.Topic = pick(t, "topic", "t", "u")
	rt.TopicID = pick(t, "id", topicID(rt.Topic), topicID("other"))
	rp := kmsg.NewOffsetCommitRequestTopicPartition()
	rp.Partition = rapid.Int32Range(0, 1).Draw(t, "partition")
	rp.Offset = rapid.Int64Range(0, 9).Draw(t, "offset")
	rp.Metadata = pick(t, "metadata", nil, new("x"), new("too long"))
	rt.Partitions = append(rt.Partitions, rp)
	req.Topics = append(req.Topics, rt)
	resp, ok := w.roundTrip(req).(*kmsg.OffsetCommitResponse)
	k := offsetKey{req.Group, rt.Topic, rp.Partition}
	if ok && resp.Topics[0].Partitions[0].ErrorCode == 0 && w.ledger.committed[k].offset != rp.Offset {
		t.Fatalf("%v was committed as %d, and is %+v", k, rp.Offset, w.ledger.committed[k])
	}
}

// pickMemberEpoch returns an epoch for a request: the member epoch in a consumer group, or else the
// group's generation. The result is sometimes wrong by one, on purpose.
func (w *simulation) pickMemberEpoch(t *rapid.T, group, member string) int32 {
	if g := w.Machine.Shard().(*Shard).groups[group]; g != nil && g.consumers != nil {
		if m := g.consumers.members[member]; m != nil {
			return m.epoch + pick(t, "off", int32(0), 0, 0, 0, 1, -1)
		}
	}
	return w.pickGeneration(t, group)
}

// txnCommit commits an offset in a producer's transaction.
func (w *simulation) txnCommit(t *rapid.T) {
	req := kmsg.NewPtrTxnOffsetCommitRequest()
	req.Version, req.Group, req.Generation = pick(t, "version", int16(0), 2, 3, 5), w.pickGroupID(t), -1
	req.ProducerID, req.ProducerEpoch = rapid.Int64Range(1, 2).Draw(t, "producer"), 3
	if rapid.Bool().Draw(t, "as member") {
		req.MemberID, req.InstanceID = w.pickMemberID(t), pickInstanceID(t)
		req.Generation = w.pickMemberEpoch(t, req.Group, req.MemberID)
	}
	for range rapid.IntRange(1, 2).Draw(t, "topics") {
		rt := kmsg.TxnOffsetCommitRequestTopic{Topic: pick(t, "topic", "t", "u")}
		rp := kmsg.NewTxnOffsetCommitRequestTopicPartition()
		rp.Partition, rp.Offset = rapid.Int32Range(0, 1).Draw(t, "partition"), rapid.Int64Range(10, 19).Draw(t, "offset")
		rp.Metadata = pick(t, "metadata", nil, new("x"), new("too long"))
		rt.Partitions = append(rt.Partitions, rp)
		req.Topics = append(req.Topics, rt)
	}
	w.sendRequest(req)
}

// sendTxnMarker submits a commit or abort marker for a random producer, which may have no open transaction.
func (w *simulation) sendTxnMarker(t *rapid.T) {
	in := coordinator.TxnMarker{ProducerID: rapid.Int64Range(1, 3).Draw(t, "producer"), Epoch: 3, Commit: rapid.Bool().Draw(t, "commit")}
	end := w.Machine.Log.LogEndOffset()
	w.Submit(in)
	if w.Machine.Log.LogEndOffset() == end {
		return // The log rejected the marker.
	}
	w.ledger.applyTxnMarker(in.ProducerID, in.Commit)
	if s := w.Machine.Shard().(*Shard); s.pending[in.ProducerID] != nil {
		t.Fatalf("producer %d has offsets pending after its marker: %v", in.ProducerID, s.pending[in.ProducerID])
	}
}

// fetchOffsets sends a random OffsetFetch request and compares the response with the model of the offsets.
func (w *simulation) fetchOffsets(t *rapid.T) {
	req := kmsg.NewPtrOffsetFetchRequest()
	req.Version, req.RequireStable = pick(t, "version", int16(1), 6, 7, 8, 9, 10), rapid.Bool().Draw(t, "stable")
	rg := kmsg.NewOffsetFetchRequestGroup()
	rg.Group = w.pickGroupID(t)
	if req.Version >= 9 && rapid.Bool().Draw(t, "as member") {
		rg.MemberID = new(w.pickMemberID(t))
		rg.MemberEpoch = w.pickMemberEpoch(t, rg.Group, *rg.MemberID)
	}
	all := rapid.Bool().Draw(t, "all")
	if !all {
		rg.Topics = []kmsg.OffsetFetchRequestGroupTopic{{Topic: "u", Partitions: []int32{1, 0}}, {Topic: "t", Partitions: []int32{0, 9}}}
		req.Topics = []kmsg.OffsetFetchRequestTopic{{Topic: "t", Partitions: []int32{1}}}
	}
	req.Group, req.Groups = rg.Group, []kmsg.OffsetFetchRequestGroup{rg}
	stable := req.RequireStable
	resp, ok := w.roundTrip(req).(*kmsg.OffsetFetchResponse)
	if !ok {
		return
	}
	var topics []kmsg.OffsetFetchResponseGroupTopic
	for _, rt := range resp.Topics {
		ot := kmsg.OffsetFetchResponseGroupTopic{Topic: rt.Topic}
		for _, p := range rt.Partitions {
			ot.Partitions = append(ot.Partitions, kmsg.OffsetFetchResponseGroupTopicPartition{Partition: p.Partition, Offset: p.Offset, ErrorCode: p.ErrorCode})
		}
		topics = append(topics, ot)
	}
	for _, og := range resp.Groups {
		if og.ErrorCode != 0 {
			return
		}
		topics = append(topics, og.Topics...)
	}
	if err := w.ledger.checkFetchResponse(rg.Group, stable, all, w.Machine.Shard().(*Shard).cluster, topics); err != nil {
		t.Fatalf("%v\n%s", err, w.Events.String())
	}
}

// withDeletionAllowed runs f, and allows the shard to delete any offset while f runs.
func (w *simulation) withDeletionAllowed(f func()) {
	w.forgets = true
	defer func() { w.forgets = false }()
	f()
}

func (w *simulation) runAdminOperation(t *rapid.T) {
	group := w.pickGroupID(t)
	switch rapid.IntRange(0, 5).Draw(t, "tool") {
	case 0:
		req := kmsg.NewPtrListGroupsRequest()
		req.StatesFilter = pick(t, "states", nil, []string{"Stable", "empty"}, []string{"?"})
		req.TypesFilter = pick(t, "types", nil, []string{"Classic"}, []string{"consumer"})
		w.sendRequest(req)
	case 1:
		req := kmsg.NewPtrDescribeGroupsRequest()
		req.Groups = []string{group}
		w.sendRequest(req)
	case 2:
		req := kmsg.NewPtrDeleteGroupsRequest()
		req.Groups = []string{group, group}
		w.withDeletionAllowed(func() { w.sendRequest(req) })
	case 3:
		req := kmsg.NewPtrOffsetDeleteRequest()
		req.Group = group
		req.Topics = []kmsg.OffsetDeleteRequestTopic{{Topic: "t", Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{Partition: 0}, {Partition: 1}}}}
		w.withDeletionAllowed(func() { w.sendRequest(req) })
	case 4:
		req := kmsg.NewPtrConsumerGroupDescribeRequest()
		req.Groups = []string{group, "none"}
		w.sendRequest(req)
	case 5:
		in := TopicsDeletedEvent{Names: []string{pick(t, "topic", "t", "u")}}
		if rapid.Bool().Draw(t, "by id") {
			in.IDs = []kafkaid.ID{topicID(in.Names[0])}
		}
		w.withDeletionAllowed(func() { w.Submit(in) })
	}
}

// advanceClassicMembers makes the members of a random classic group send the requests that correct clients would
// send next.
func (w *simulation) advanceClassicMembers(t *rapid.T) {
	id := w.pickGroupID(t)
	g := w.Machine.Shard().(*Shard).groups[id]
	if g == nil {
		w.joinGroup(t)
		return
	}
	var members []classicGroupMember
	for _, m := range g.members {
		members = append(members, *m)
	}
	for _, pending := range sortedKeys(g.pendingJoin) {
		members = append(members, classicGroupMember{
			id: pending, sessionMs: 10000, rebalanceMs: 20000,
			protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: encodeSubscription("t")}},
		})
	}
	switch g.state {
	case preparing, empty:
		for _, m := range members {
			if m.join.isWaiting() {
				continue
			}
			req := kmsg.NewPtrJoinGroupRequest()
			req.Version, req.Group, req.MemberID, req.InstanceID = 9, id, m.id, m.instance
			req.SessionTimeoutMillis, req.RebalanceTimeoutMillis = m.sessionMs, m.rebalanceMs
			req.ProtocolType, req.Protocols = "consumer", m.protocols
			w.sendRequest(req)
		}
		w.Tick(3 * time.Second)
	default:
		for _, m := range members {
			req := kmsg.NewPtrSyncGroupRequest()
			req.ProtocolType, req.Protocol = new(g.protocolType), g.protocol
			req.Version, req.Group, req.Generation, req.MemberID, req.InstanceID = 5, id, g.generation, m.id, m.instance
			req.GroupAssignment = []kmsg.SyncGroupRequestGroupAssignment{{MemberID: m.id, MemberAssignment: []byte("mine")}}
			w.sendRequest(req)
		}
	}
}

// restartStaticMember simulates the restart of a static member, which joins again with its instance id but
// without a member id.
func (w *simulation) restartStaticMember(t *rapid.T) {
	id := w.pickGroupID(t)
	g := w.Machine.Shard().(*Shard).groups[id]
	if g == nil || len(g.statics) == 0 {
		w.advanceClassicMembers(t)
		return
	}
	instances := sortedKeys(g.statics)
	i := instances[rapid.IntRange(0, len(instances)-1).Draw(t, "instance")]
	m := g.byID[g.statics[i]]
	req := kmsg.NewPtrJoinGroupRequest()
	req.Version, req.Group, req.InstanceID = pick(t, "version", int16(5), 9), id, &i
	req.SessionTimeoutMillis, req.RebalanceTimeoutMillis = m.sessionMs, m.rebalanceMs
	req.ProtocolType, req.Protocols = "consumer", m.protocols
	if rapid.IntRange(0, 3).Draw(t, "refused") == 0 {
		w.RejectAppend(t, func(*rapid.T) { w.sendRequest(req) })
	} else {
		w.sendRequest(req)
	}
}

// runWithRejectedAppend makes the log reject the next append and performs a random action. If nothing was written,
// the persistent state must be unchanged. The parameter "more" adds actions to choose from.
func (w *simulation) runWithRejectedAppend(t *rapid.T, more ...func(*rapid.T)) {
	inputs := []func(*rapid.T){w.joinGroup, w.syncGroup, w.leaveGroup, w.commitOffset, w.txnCommit, w.sendTxnMarker, w.runAdminOperation, w.advanceClock}
	w.RejectAppend(t, pick(t, "input", append(inputs, more...)...))
}

// seldom wraps an action so that only some of the calls run it. It is for disruptive actions, which
// would otherwise keep groups from making progress.
func seldom(f func(*rapid.T)) func(*rapid.T) {
	return func(t *rapid.T) {
		if rapid.IntRange(0, 3).Draw(t, "seldom") == 0 {
			f(t)
		}
	}
}

func (w *simulation) actions() map[string]func(*rapid.T) {
	return map[string]func(*rapid.T){
		"join": w.joinGroup, "join again": w.joinGroup, "sync": w.syncGroup, "beat": w.heartbeat, "leave": w.leaveGroup,
		"settle": w.advanceClassicMembers, "settle again": w.advanceClassicMembers, "restart": w.restartStaticMember, "commit": w.commitOffset,
		"txn commit": w.txnCommit, "marker": w.sendTxnMarker, "fetch": w.fetchOffsets, "tools": w.runAdminOperation,
		"refuse": func(t *rapid.T) { w.runWithRejectedAppend(t) }, "failover": seldom(func(*rapid.T) { w.Failover() }), "tick": w.advanceClock,
		"clock": seldom(func(t *rapid.T) {
			d := pick(t, "by", -time.Hour, -time.Second, time.Minute)
			w.Do(func(m *coordtest.ShardSimulator) { m.ShiftWallClock(d) })
		}),
		"hold":    func(*rapid.T) { w.Do(func(m *coordtest.ShardSimulator) { m.Log.PauseCommits() }) },
		"release": func(*rapid.T) { w.Do((*coordtest.ShardSimulator).ResumeCommits) },
		"":        w.checkInvariants,
	}
}

func (w *simulation) advanceClock(t *rapid.T) {
	d := pick(t, "time", time.Second, 3*time.Second, 10*time.Second, time.Minute, time.Hour)
	w.Tick(d)
}

func (w *simulation) checkInvariants(t *rapid.T) {
	shard := w.Machine.Shard().(*Shard)
	if err := cmp.Or(shard.checkInvariants(), w.broken, w.ledger.checkShard(shard)); err != nil {
		t.Fatalf("%v\n%s", err, w.Events.String())
	}
	replayed := verbatim.CheckReplay(t, w.Machine).(*Shard)
	if err := replayed.checkInvariants(); err != nil {
		t.Fatalf("replayed: %v", err)
	}
}

// TestWorld runs random requests and faults against a shard with classic groups, and checks that:
//   - the shard does not panic and its invariants hold;
//   - replaying the log gives the same persistent state;
//   - no committed offset is lost;
//   - a rejected append does not change the persistent state;
//   - every request since the last failover gets a reply in the end;
//   - a second run with the same inputs gives the same events.
func TestWorld(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newSimulation()
		t.Repeat(w.actions())
		w.finishAndRerun(t)
	})
}

// finishAndRerun lets two hours pass, and checks that all requests since the last failover have a reply and all
// members have expired. Then it repeats all operations in a second simulation, which must give the
// same events.
func (w *simulation) finishAndRerun(t *rapid.T) {
	w.Do((*coordtest.ShardSimulator).ResumeCommits)
	w.Tick(2 * time.Hour)
	w.checkInvariants(t)
	w.CheckAnswered(t)
	shard := w.Machine.Shard().(*Shard)
	for id, g := range shard.groups {
		if len(g.members)+len(g.pendingJoin) > 0 || g.consumers != nil && len(g.consumers.members) > 0 {
			t.Fatalf("nobody was heard of for two hours, and group %q has members: %s", id, shard.showInMemoryState())
		}
	}
	w.CheckRerun(t, newSimulation().Machine)
}
