package group

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/internal/testkit/coordtest"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// testShard is a ShardSimulator that accepts the commands of the test scripts.
type testShard struct {
	t *testing.T
	*coordtest.ShardSimulator
	parser commandParser
}

func newTestShard(t *testing.T, cfg *Config) *testShard {
	b := &testShard{t: t, parser: commandParser{ids: &memberIDAliases{numbers: make(map[string]string)}}}
	b.ShardSimulator = coordtest.NewShardSimulator(func() coordinator.Shard { return New(*cfg) }, 1)
	return b
}

// run submits one script command and returns the reply as scripts print it. It returns "" if the
// shard has not replied yet.
func (b *testShard) run(command string) string {
	b.t.Helper()
	in, err := b.parser.parse(command)
	if err != nil {
		b.t.Fatal(err)
	}
	r, ok := b.SubmitAndGetReply(in)
	if !ok {
		return ""
	}
	return b.parser.ids.shorten(showReply(r))
}

func (b *testShard) expectReply(command, want string) {
	b.t.Helper()
	if got := b.run(command); got != want {
		b.t.Errorf("%q: %s\nwant %s", command, got, want)
	}
}

func (b *testShard) shard() *Shard { return b.Shard().(*Shard) }

// TestLiveGroupKeepsWhatItReads checks which offsets expire in a classic group that has members. A
// stable group of consumers loses the offsets of topics that no member subscribes to. A group with
// another protocol type or with an unreadable subscription loses none.
func TestLiveGroupKeepsWhatItReads(t *testing.T) {
	cfg := DefaultConfig()
	b := newTestShard(t, &cfg)
	for _, g := range []string{"knows protocols:=range:t", "damaged protocols:=range:!", "connect type:=connect protocols:=range:t"} {
		name, _, _ := strings.Cut(g, " ")
		b.run("join " + g + " v:=3 session:=30m client:=" + name)
		b.AdvanceClock(3 * time.Second)
		b.parser.ids.shorten(b.shard().showInMemoryState()) // Gives the member its short name.
	}
	b.expectReply("sync knows v:=3 member:=knows-1", `type=null protocol=null assigned=""`)
	b.expectReply("sync damaged v:=3 member:=damaged-2", `type=null protocol=null assigned=""`)
	b.expectReply("sync connect v:=3 member:=connect-3", `type=null protocol=null assigned=""`)
	for n, g := range []string{"knows", "damaged", "connect"} {
		b.expectReply(fmt.Sprintf("save %s t/0=1 u/0=1 member:=%s-%d gen:=1", g, g, n+1), "saved t/0: u/0:")
	}
	beats := func(d time.Duration) {
		for range d / (20 * time.Minute) {
			b.AdvanceClock(20 * time.Minute)
			for n, g := range []string{"knows", "damaged", "connect"} {
				b.expectReply(fmt.Sprintf("beat %s member:=%s-%d", g, g, n+1), "ok ")
			}
		}
	}
	all := `offsets t/0=1 epoch=-1 "" u/0=1 epoch=-1 ""`
	beats(cfg.OffsetsRetention - time.Hour)
	b.expectReply("fetch knows", all)
	beats(2 * time.Hour)
	b.expectReply("fetch knows", `offsets t/0=1 epoch=-1 ""`)
	b.expectReply("fetch damaged", all)
	b.expectReply("fetch connect", all)
}

// TestOverCapacity checks that a group rebalances after a failover if it has more members than a
// lowered size limit allows. The member that rejoins last is rejected, and the others wait for the
// rebalance timeout.
func TestOverCapacity(t *testing.T) {
	cfg := DefaultConfig()
	cfg.MaxSize = 3
	b := newTestShard(t, &cfg)
	for _, c := range []string{"a", "b", "d"} {
		b.run("join g v:=3 client:=" + c)
	}
	b.AdvanceClock(6 * time.Second)
	b.parser.ids.shorten(b.shard().showInMemoryState())
	b.run("sync g v:=3 member:=a-1")
	cfg.MaxSize = 2
	b.Failover()
	b.expectReply("beat g member:=a-1", "ok REBALANCE_IN_PROGRESS")
	b.run("join g member:=b-2")
	b.run("join g member:=d-3")
	b.expectReply("join g member:=a-1", "GROUP_MAX_SIZE_REACHED member=")
	b.expectReply("beat g member:=b-2", "ok REBALANCE_IN_PROGRESS")
	b.AdvanceClock(time.Minute)
	if got, want := b.parser.ids.shorten(b.shard().showInMemoryState()), "g CompletingRebalance gen=2 leader=b-2 b-2 d-3 pending=0 unsynced=2\n"; got != want {
		t.Errorf("%swant\n%s", got, want)
	}
}

// TestCleaningIsCutUp checks that the cleanup of offsets splits its tombstones into batches of
// limited size, and still deletes every offset. It covers expired offsets and deleted topics, both in
// many small groups and in one large group.
func TestCleaningIsCutUp(t *testing.T) {
	expire := func(b *testShard) { b.AdvanceClock(2 * DefaultConfig().OffsetsRetention) }
	forget := func(b *testShard) { b.expectReply("topics-deleted t", ""); b.AdvanceClock(0) }
	many := func(b *testShard) (offsets int64) {
		for n := range int64(5000) {
			b.run(fmt.Sprintf("save %s-%d t/0=1", strings.Repeat("g", 50), n))
		}
		return b.Log.LogEndOffset()
	}
	one := func(b *testShard) (offsets int64) {
		command := []byte("save " + strings.Repeat("g", 50))
		for n := range 5000 {
			command = fmt.Appendf(command, " t/%d=1", n)
		}
		b.run(string(command))
		return b.Log.LogEndOffset()
	}
	for name, tc := range map[string]struct {
		fill  func(*testShard) int64
		start func(*testShard)
	}{
		"expired offsets of many groups": {many, expire},
		"a deleted topic of many groups": {many, forget},
		"expired offsets of one group":   {one, expire},
		"a deleted topic of one group":   {one, forget},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := DefaultConfig()
			cfg.RetentionCheckInterval = 24 * time.Hour
			b := newTestShard(t, &cfg)
			offsets := tc.fill(b)
			largest, size := 0, 0
			b.OnEvent = func(e coordtest.SimulationEvent) {
				switch {
				case e.Record == nil:
					size = 0
				default:
					size += len(e.Record.Key)
					largest = max(largest, size)
				}
			}
			tc.start(b)
			if wrote := b.Log.LogEndOffset() - offsets; wrote < offsets {
				t.Errorf("%d tombstones for %d offsets", wrote, offsets)
			}
			if limit := cleanupBytes + 1000; largest == 0 || largest > limit {
				t.Errorf("a batch has keys of %d bytes, want at most %d", largest, limit)
			}
			if hard := b.shard().showPersistentState(); hard != "" {
				t.Errorf("%d bytes are left", len(hard))
			}
		})
	}
}

// TestRefusedInTheMiddle checks the cleanup for deleted topics when the log rejects a batch after the
// first. The caller must get the error, and the next cleanup must delete the remaining offsets.
func TestRefusedInTheMiddle(t *testing.T) {
	cfg := DefaultConfig()
	b := newTestShard(t, &cfg)
	for n := range 3000 {
		b.run(fmt.Sprintf("save %s-%d t/0=1", strings.Repeat("g", 50), n))
	}
	first := b.SubmitInput(TopicsDeletedEvent{Names: []string{"t"}})
	second := b.SubmitInput(TopicsDeletedEvent{Names: []string{"t"}})
	why := &coordinator.AppendRejectedError{Err: errors.New("disk full")}
	b.Log.FailNextAppend(why)
	b.AdvanceClock(time.Second)
	if r := b.Replies[first]; !errors.Is(r.Err, why) {
		t.Errorf("the first got %+v", r)
	}
	if r, ok := b.Replies[second]; !ok || r.Err != nil {
		t.Errorf("the second got %+v, %v", r, ok)
	}
	if hard := b.shard().showPersistentState(); hard != "" {
		t.Errorf("left:\n%s", hard)
	}
}

// TestRefusedCleaning checks that the periodic expiration of offsets continues after the log has
// rejected its records. The shard must try again only at the next check interval, even if the
// rejected run had more offsets to delete.
func TestRefusedCleaning(t *testing.T) {
	for name, partitions := range map[string]int{"one step": 1, "more than one": 5000} {
		t.Run(name, func(t *testing.T) {
			cfg := DefaultConfig()
			cfg.RetentionCheckInterval = 24 * time.Hour
			b := newTestShard(t, &cfg)
			command := []byte("save " + strings.Repeat("g", 50))
			for n := range partitions {
				command = fmt.Appendf(command, " t/%d=1", n)
			}
			b.run(string(command))
			end, tries := b.Log.LogEndOffset(), 0
			b.OnEvent = func(e coordtest.SimulationEvent) {
				if e.Due != nil {
					tries++
				}
			}
			b.AdvanceClock(cfg.OffsetsRetention - cfg.RetentionCheckInterval/2)
			tries = 0
			for range 100 {
				b.Log.FailNextAppend(&coordinator.AppendRejectedError{Err: errors.New("no replicas")})
			}
			b.AdvanceClock(3 * cfg.RetentionCheckInterval)
			if tries != 3 || b.Log.LogEndOffset() != end {
				t.Errorf("tried %d times in three intervals, and wrote %d records", tries, b.Log.LogEndOffset()-end)
			}
			b.Log.FailNextAppend(nil)
			b.AdvanceClock(cfg.RetentionCheckInterval)
			b.expectReply("list", "groups")
		})
	}
}

// TestCommitVersions checks that each version of OffsetCommit stores the same fields as in Kafka 4.4.
func TestCommitVersions(t *testing.T) {
	id := kafkaid.ID{7}
	for version := int16(2); version <= 10; version++ {
		s := New(DefaultConfig())
		req := kmsg.NewPtrOffsetCommitRequest()
		req.Version, req.Group, req.RetentionTimeMillis = version, "g", 500
		rp := kmsg.NewOffsetCommitRequestTopicPartition()
		rp.Offset, rp.LeaderEpoch = 1, 3
		req.Topics = []kmsg.OffsetCommitRequestTopic{{
			Topic: "t", TopicID: id, Partitions: []kmsg.OffsetCommitRequestTopicPartition{rp},
		}}
		eff := s.Step(coordinator.CallContext{Now: coordtest.Start}, 1, ClientRequest{Body: req})
		if err := s.Replay(coordinator.RecordMetadata{ProducerID: -1}, eff.Records[0]); err != nil {
			t.Fatal(err)
		}
		got, _ := s.groups["g"].offsets.get("t", 0)
		want := committedOffset{offset: 1, leaderEpoch: -1, commitMs: coordtest.Start.UnixMilli(), expireMs: -1}
		if version <= 4 {
			want.expireMs = want.commitMs + 500
		}
		if version >= 6 {
			want.leaderEpoch = 3
		}
		if version >= 5 { // The record with an expiry time has no topic id.
			want.topicID = id
		}
		if got != want {
			t.Errorf("version %d stores %+v, want %+v", version, got, want)
		}
	}
}

// TestDeletedTopicsByID checks that the deletion of a topic keeps the offsets of a newer topic with
// the same name and another id.
func TestDeletedTopicsByID(t *testing.T) {
	s := New(DefaultConfig())
	m := coordinator.CallContext{Now: coordtest.Start}
	old, again := kafkaid.ID{1}, kafkaid.ID{2}
	for p, id := range []kafkaid.ID{old, again, {}} {
		r := offsetRecord(offsetKey{"g", "t", int32(p)}, committedOffset{expireMs: -1, topicID: id})
		if err := s.Replay(coordinator.RecordMetadata{Offset: int64(p), ProducerID: -1}, r); err != nil {
			t.Fatal(err)
		}
	}
	inTransaction := offsetRecord(offsetKey{"g", "t", 3}, committedOffset{expireMs: -1, topicID: again})
	must(s.Replay(coordinator.RecordMetadata{Offset: 3, ProducerID: 7}, inTransaction))
	eff := s.Step(m, 1, TopicsDeletedEvent{Names: []string{"t"}, IDs: []kafkaid.ID{old}})
	var gone []int32
	for _, r := range eff.Records {
		var k kmsg.OffsetCommitKey
		must(k.ReadFrom(r.Key))
		gone = append(gone, k.Partition)
	}
	if fmt.Sprint(gone) != "[0 2]" {
		t.Errorf("forgot partitions %v, want those of the old id and of none, [0 2]", gone)
	}
}

// TestTooLarge checks that requests fail with non-retriable error codes if their records are too
// large for the log.
func TestTooLarge(t *testing.T) {
	cfg := DefaultConfig()
	b := newTestShard(t, &cfg)
	b.run("join g v:=3")
	b.AdvanceClock(3 * time.Second)
	b.parser.ids.shorten(b.shard().showInMemoryState())
	large := &coordinator.AppendRejectedError{Err: fmt.Errorf("append: %w", &batch.TooLargeError{})}
	b.Log.FailNextAppend(large)
	b.expectReply("sync g v:=3 member:=c-1", "UNKNOWN_SERVER_ERROR")
	b.Log.FailNextAppend(large)
	b.expectReply("save o t/0=1", "saved t/0:INVALID_COMMIT_OFFSET_SIZE")
	b.expectReply("save o t/0=1", "saved t/0:")
	b.Log.FailNextAppend(large)
	b.expectReply("forget o t/0", "forgot UNKNOWN_SERVER_ERROR")
}

// TestUnreadable checks that Replay skips a record of an unknown type, which a newer release may have
// written, and returns an error for a corrupt record.
func TestUnreadable(t *testing.T) {
	typed := func(typ uint16, body ...byte) []byte { return append(binary.BigEndian.AppendUint16(nil, typ), body...) }
	good := offsetRecord(offsetKey{"g", "t", 0}, committedOffset{expireMs: -1})
	for name, tc := range map[string]struct {
		record coordinator.Record
		fails  bool
	}{
		"unknown type":         {coordinator.Record{Key: typed(999, 1, 2, 3), Value: []byte{1}}, false},
		"unknown type, gone":   {coordinator.Record{Key: typed(999)}, false},
		"no key":               {coordinator.Record{Value: []byte{1}}, true},
		"offset key cut short": {coordinator.Record{Key: good.Key[:5], Value: good.Value}, true},
		"offset cut short":     {coordinator.Record{Key: good.Key, Value: good.Value[:5]}, true},
		"group key cut short":  {coordinator.Record{Key: typed(keyGroupMetadata, 0, 9), Value: nil}, true},
		"group cut short":      {coordinator.Record{Key: groupRecordKey("g"), Value: []byte{0, 3, 0}}, true},
	} {
		t.Run(name, func(t *testing.T) {
			s := New(DefaultConfig())
			if err := s.Replay(coordinator.RecordMetadata{ProducerID: -1}, tc.record); (err != nil) != tc.fails {
				t.Errorf("Replay: %v, want an error: %v", err, tc.fails)
			}
			if len(s.groups) > 0 {
				t.Errorf("made groups of it: %s", s.showPersistentState())
			}
		})
	}
}

func TestClassicMembersGetAllPartitionsIfDowngradeIsDisabled(t *testing.T) {
	cfg := DefaultConfig()
	cfg.Consumer.Downgrade = false
	b := newTestShard(t, &cfg)
	b.run("topics 1 a=2")
	b.run("hb g member:=new topics:=a")
	b.run("join g member:=old protocols:=range:a") // The assignment interval has not passed yet.
	b.run("hb g member:=new epoch:=-1")
	b.expectReply("beat g member:=old gen:=2", "ok REBALANCE_IN_PROGRESS")
	b.run("join g member:=old protocols:=range:a")
	if got := b.run("show g"); !strings.Contains(got, "has a/0+1") {
		t.Errorf("the remaining member does not have both partitions: %s", got)
	}
}
