package group

import (
	"fmt"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/internal/testkit/coordtest"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// TestRecordVersions checks that Replay reads versions 0 to 4 of the group metadata and offset commit
// records. A field that a version lacks must get the same default as in Kafka.
func TestRecordVersions(t *testing.T) {
	for version := int16(0); version <= 4; version++ {
		t.Run(fmt.Sprint("group v", version), func(t *testing.T) {
			v := kmsg.GroupMetadataValue{
				Version: version, ProtocolType: "consumer", Generation: 7,
				Protocol: new("range"), Leader: new("m"), CurrentStateTimestamp: 99,
				Members: []kmsg.GroupMetadataValueMember{{
					MemberID: "m", InstanceID: new("i"), ClientID: "c", ClientHost: "/h",
					RebalanceTimeoutMillis: 500, SessionTimeoutMillis: 300,
					Subscription: encodeSubscription("t"), Assignment: []byte("a"),
				}},
			}
			s := New(DefaultConfig())
			r := coordinator.Record{Key: groupRecordKey("g"), Value: v.AppendTo(nil)}
			if err := s.Replay(coordinator.RecordMetadata{ProducerID: -1}, r); err != nil {
				t.Fatal(err)
			}
			g := s.groups["g"]
			m := g.members[0]
			wantSince, wantRebalance, static := int64(99), int32(500), true
			if version < 2 {
				wantSince = -1
			}
			if version < 1 {
				wantRebalance = 300
			}
			if version < 3 {
				static = false
			}
			if g.state != stable || g.sinceMs != wantSince || m.rebalanceMs != wantRebalance || (m.instance != nil) != static ||
				g.leader != "m" || g.generation != 7 || string(m.assignment) != "a" {
				t.Errorf("group %+v, member %+v", g.classicGroup, m)
			}
			if err := s.checkInvariants(); err != nil {
				t.Error(err)
			}
		})
		t.Run(fmt.Sprint("offset v", version), func(t *testing.T) {
			v := kmsg.OffsetCommitValue{
				Version: version, Offset: 5, LeaderEpoch: 3, Metadata: "x",
				CommitTimestamp: 10, ExpireTimestamp: 20, TopicID: kafkaid.ID{9},
			}
			want := committedOffset{offset: 5, leaderEpoch: -1, metadata: "x", commitMs: 10, expireMs: -1, at: 1}
			switch version {
			case 1:
				want.expireMs = 20
			case 3:
				want.leaderEpoch = 3
			case 4:
				want.leaderEpoch, want.topicID = 3, kafkaid.ID{9}
			}
			for keyVersion := range int16(2) {
				key := kmsg.OffsetCommitKey{Version: keyVersion, Group: "g", Topic: "t", Partition: 2}
				s := New(DefaultConfig())
				r := coordinator.Record{Key: key.AppendTo(nil), Value: v.AppendTo(nil)}
				if err := s.Replay(coordinator.RecordMetadata{Offset: 1, ProducerID: -1}, r); err != nil {
					t.Fatal(err)
				}
				got, _ := s.groups["g"].offsets.get("t", 2)
				if diff := cmp.Diff(want, got, cmp.AllowUnexported(committedOffset{})); diff != "" {
					t.Errorf("key version %d (-want +got)\n%s", keyVersion, diff)
				}
			}
		})
	}
}

// TestTransactions checks the result of OffsetFetch after a shard has replayed offsets and markers of
// transactional producers.
func TestTransactions(t *testing.T) {
	const a, b = int64(1), int64(2)
	key := offsetKey{"g", "t", 0}
	type log struct {
		*testing.T
		coordtest.Log
	}
	save := func(l *log, producer, offset int64) {
		r := offsetRecord(key, committedOffset{offset: offset, expireMs: -1})
		if _, err := l.AppendWithProducerID(coordtest.Start, producer, 0, []coordinator.Record{r}); err != nil {
			l.Fatal(err)
		}
	}
	gone := func(l *log) {
		if _, err := l.Append(coordtest.Start, []coordinator.Record{offsetTombstone(key)}); err != nil {
			l.Fatal(err)
		}
	}
	end := func(l *log, producer int64, commit bool) {
		l.AppendTxnMarkerForProducer(coordtest.Start, producer, 0, commit)
	}
	for name, tc := range map[string]struct {
		write  func(l *log)
		stable string // The expected reply to OffsetFetch with RequireStable.
	}{
		"open": {func(l *log) { save(l, a, 1) }, `offsets t/0=-1 epoch=-1 ""UNSTABLE_OFFSET_COMMIT`},
		"open over an older commit": {
			func(l *log) { save(l, -1, 9); save(l, a, 1) }, `offsets t/0=-1 epoch=-1 ""UNSTABLE_OFFSET_COMMIT`,
		},
		"committed": {func(l *log) { save(l, a, 1); end(l, a, true) }, `offsets t/0=1 epoch=0 ""`},
		"aborted":   {func(l *log) { save(l, a, 1); end(l, a, false) }, `offsets t/0=-1 epoch=-1 ""`},
		"aborted over an older commit": {
			func(l *log) { save(l, -1, 9); save(l, a, 1); end(l, a, false) }, `offsets t/0=9 epoch=0 ""`,
		},
		"a plain commit came after it": {
			func(l *log) { save(l, a, 1); save(l, -1, 9); end(l, a, true) }, `offsets t/0=9 epoch=0 ""`,
		},
		"two producers, one still open": {
			func(l *log) { save(l, a, 1); save(l, b, 2); end(l, a, true) }, `offsets t/0=-1 epoch=-1 ""UNSTABLE_OFFSET_COMMIT`,
		},
		"two producers, the later record wins": {
			func(l *log) { save(l, a, 1); save(l, b, 2); end(l, b, true); end(l, a, true) }, `offsets t/0=2 epoch=0 ""`,
		},
		"deleted while open": {
			func(l *log) { save(l, a, 1); gone(l); end(l, a, true) }, `offsets t/0=-1 epoch=-1 ""`,
		},
		"a marker without records": {func(l *log) { end(l, a, true) }, `offsets t/0=-1 epoch=-1 ""`},
		"a second transaction of the same producer": {
			func(l *log) { save(l, a, 1); end(l, a, true); save(l, a, 2); end(l, a, false) }, `offsets t/0=1 epoch=0 ""`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			l := &log{T: t}
			tc.write(l)
			s := New(DefaultConfig())
			if err := coordtest.ReplayLogIntoShard(s, &l.Log); err != nil {
				t.Fatal(err)
			}
			if err := s.checkInvariants(); err != nil {
				t.Error(err)
			}
			in, err := (&commandParser{ids: &memberIDAliases{}}).parse("fetch g t/0 stable:=yes")
			if err != nil {
				t.Fatal(err)
			}
			eff := s.Step(coordinator.CallContext{Now: coordtest.Start}, 1, in)
			if got := showReply(eff.Replies[0]); got != tc.stable {
				t.Errorf("%s\nwant %s", got, tc.stable)
			}
			if len(s.groups) > 0 && s.showPersistentState() == "" {
				t.Errorf("a group is left of which the log says nothing: %s", s.showInMemoryState())
			}
		})
	}
}

// TestPendingHoldsTheGroup checks that a group does not expire while a transaction has a pending
// offset in it, and keeps the committed offset of that partition. It also checks that deleting the
// group deletes the pending offset.
func TestPendingHoldsTheGroup(t *testing.T) {
	cfg := DefaultConfig()
	b := newTestShard(t, &cfg)
	b.expectReply("save g t/0=5 t/1=6", "saved t/0: t/1:")
	r := offsetRecord(offsetKey{"g", "t", 0}, committedOffset{offset: 1, expireMs: -1})
	if _, err := b.Log.AppendWithProducerID(b.Now(), 1, 0, []coordinator.Record{r}); err != nil {
		t.Fatal(err)
	}
	b.Failover()
	b.AdvanceClock(cfg.OffsetsRetention + time.Hour)
	b.expectReply("list", "groups g::Empty:classic")
	b.expectReply("fetch g t/0 stable:=yes", `offsets t/0=-1 epoch=-1 ""UNSTABLE_OFFSET_COMMIT`)
	b.expectReply("fetch g", `offsets t/0=5 epoch=-1 ""`)
	b.expectReply("delete g", "deleted g:")
	b.expectReply("list", "groups")
	b.Log.AppendTxnMarkerForProducer(b.Now(), 1, 0, true)
	b.Failover()
	b.expectReply("list", "groups")
	if hard := b.shard().showPersistentState(); hard != "" {
		t.Errorf("the commit of the transaction brought back\n%s", hard)
	}
}

// TestConsumersOutliveTheirOffsets checks that a consumer group with members survives a failover
// after its last offset was deleted, or was discarded by an aborted transaction.
func TestConsumersOutliveTheirOffsets(t *testing.T) {
	for name, offset := range map[string]func(*testShard){
		"a transaction that was aborted": func(b *testShard) {
			txnCommit(t, b.ShardSimulator, nil)
			b.SubmitInput(coordinator.TxnMarker{ProducerID: 7, Epoch: 1})
		},
		"an offset that was deleted": func(b *testShard) {
			b.expectReply("save g member:=m gen:=2 u/0=1", "saved u/0:")
			b.expectReply("forget g u/0", "forgot  u/0:")
		},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := DefaultConfig()
			b := newTestShard(t, &cfg)
			b.run("topics 1 t=1")
			b.run("hb g member:=m topics:=t")
			offset(b)
			b.Failover()
			b.expectReply("hb g member:=m epoch:=2", "member=m epoch=2")
		})
	}
}
