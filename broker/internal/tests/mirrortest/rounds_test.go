package mirrortest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

// This file has the cases in which the offsets below a round's marks are not the records that the round has meant.

func TestRoundEndsWithTheHistoryOfItsSource(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.createTopic("out", 1)
		a.produce("t", "k=0")
		a.commit("g", "t", 1)
		b.awaitOffset("g", "t", 1)
		b.awaitSame(a, "t", "out")
		a.stop()
		a.start()
		b.do(mirrorstate.Pause, "a", "t")
		a.produce("t", "k=lost")
		a.commit("g", "t", 2)
		sleep(5 * time.Second)
		a.setDisconnected(true)
		a.cutPower()
		a.start().produce("t", "k=new")
		a.awaitOffset("g", "t", 1)
		a.begin("x", "out", "k=open") // It holds all later rounds.
		a.setDisconnected(false)
		b.do(mirrorstate.Resume, "a", "t")
		b.awaitRecords("t", committed, "0:k=0 1:k=new")
		b.expectOffsetStays("g", "t", 1)
	})
}

func TestRoundWaitsForWhatHasReplacedItsRecords(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.createTopic("state", 1, compacted)
		a.produce("t", "k=0 k=1")
		b.awaitSame(a, "t", "state")
		b.do(mirrorstate.Pause, "a", "state")
		a.produce("state", "count=1 y=1")
		a.commit("g", "t", 1)
		sleep(3 * time.Second)
		for i := range 20 {
			a.produce("state", fmt.Sprintf("%d=%s", i, strings.Repeat("x", 100)))
		}
		a.produce("state", "count=2")
		a.compactAway("state", time.Second)
		changes := client.SettingChanges{}
		changes.Add(client.Resource{Type: kmsg.ConfigResourceTypeBroker}, "moldau.mirror.bytes.per.second", new("200"))
		b.must(b.cl.ChangeSettings(b.ctx(), changes))
		b.do(mirrorstate.Resume, "a", "state")
		b.awaitOffset("g", "t", 1)
		if l := b.readPartition("state", 0, committed).String(); !strings.Contains(l, "count=2") || strings.Contains(l, "count=1") {
			t.Errorf("the group has its offset, and its state is %.100s", l)
		}
	})
}

func TestMirrorIsDeletedByHand(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		t.Run(fmt.Sprint("restart ", restarts), func(t *testing.T) {
			withMirror(t, 1, "", func(a, b *cluster) {
				holdOutput(a, b)
				a.kill()
				if b.deleteTopic("out"); restarts {
					b.kill()
					b.start()
				}
				if notes := b.promoteAfterLoss("a").Notes; !strings.Contains(fmt.Sprint(notes), "WARNING: a mirror was deleted") {
					t.Errorf("the notes are %q", notes)
				}
			})
		})
	}
}

func TestDisasterPlacesAGroupInEachPartition(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1)
		a.createTopic("t", 2)
		a.commit("g", "t", 0)
		b := w.start("b", 1).mirror("a")
		b.awaitOffset("g", "t", 0)
		b.promoteAfterLoss("a")
		offsets, err := b.cl.FetchOffsets(w.ctx(), "g")
		if _, has := offsets.Lookup("t", 1); !has {
			t.Errorf("a consumer would begin at the end of t-1: %v, %v", offsets, err)
		}
	})
}

func TestDisasterAfterMoreTopicsWereChosen(t *testing.T) {
	inWorld(t, func(w *world) {
		a, b := w.start("a", 1), w.start("b", 1)
		a.createTopic("t", 1)
		a.createTopic("out", 1)
		a.begin("x", "out", "k=open")
		a.commit("g", "t", 0)
		b.choose("a", mirrorstate.Choice{Topics: "t", Groups: ".*"})
		b.awaitOffset("g", "t", 0)
		sleep(3 * time.Second)
		b.mirror("a")
		sleep(3 * time.Second)
		if notes := b.promoteAfterLoss("a").Notes; !strings.Contains(fmt.Sprint(notes), "may be ahead of what they have written") {
			t.Errorf("the notes are %q", notes)
		}
	})
}

// The mirror gets its metadata from a broker that was replaced as the leader of the output, and does not know it.
// withOldMetadata cuts some brokers of the source off, while the mirror is down. The group g then writes a record to a
// topic, and commits. The mirror gets metadata only from those brokers.
func withOldMetadata(t *testing.T, nodes int, alone string, replicas map[string][]int32, topic string) {
	inWorld(t, func(w *world) {
		a := w.start("a", nodes, "broker.session.timeout.ms=3000 broker.heartbeat.interval.ms=1000")
		create := func(topic string, replicas ...int32) {
			_, err := client.SendToBroker[*kmsg.CreateTopicsResponse](w.ctx(), a.cl, 3, &kmsg.CreateTopicsRequest{TimeoutMillis: 5000, Topics: []kmsg.CreateTopicsRequestTopic{
				{Topic: topic, NumPartitions: -1, ReplicationFactor: -1, ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: replicas}}},
			}})
			w.must(err)
		}
		for name, replicas := range replicas {
			create(name, replicas...)
		}
		a.produce("in", "k=0")
		a.commit("g", "in", 0)
		b := w.start("b", 1).mirror("a")
		b.awaitOffset("g", "in", 0)
		b.kill()
		w.rewire(func() { w.mu.alone = alone })
		sleep(15 * time.Second)
		if a.cl = a.client(kgo.SeedBrokers("a3:9092")); replicas[topic] == nil {
			create(topic, 3)
		}
		a.produceWith(a.cl, topic, "k=result")
		a.commit("g", "in", 1)
		b.start()
		for range 300 {
			sleep(200 * time.Millisecond)
			if b.offset("g", "in").At != 1 {
				continue
			}
			if copied, _ := b.tryRead(topic, 0, committed); copied.end == 0 {
				t.Fatal("the group is ahead of what it has written")
			}
		}
		w.rewire(func() { w.mu.alone = "" })
		b.awaitOffset("g", "in", 1)
	})
}

// Two brokers agree on the old leader, so only its replicas know better.
func TestRoundDoesNotBelieveAnIsolatedLeader(t *testing.T) {
	withOldMetadata(t, 5, "a1 a2", map[string][]int32{"__consumer_offsets": {3, 4}, "in": {1}, "out": {1, 3, 4}}, "out")
}

func TestRoundDoesNotBelieveTheTopicsOfOneBroker(t *testing.T) {
	withOldMetadata(t, 3, "a1", map[string][]int32{"__consumer_offsets": {2, 3}, "in": {1}}, "new")
}

// The mirror reaches only the old leader, while the new one takes a tombstone and removes it.
func TestIsolatedLeaderDoesNotPreventStale(t *testing.T) {
	slow.Test(t)
	for name, c := range map[string]struct {
		pause             time.Duration
		restarts, isStale bool
	}{
		"briefly":                  {2 * time.Second, false, false},
		"for long":                 {70 * time.Second, false, true},
		"the time has been stored": {70 * time.Second, true, true},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				a := w.start("a", 3, "broker.session.timeout.ms=3000 broker.heartbeat.interval.ms=1000 moldau.compaction.hold.ms=1000")
				a.createTopic("t", 1, compacted)
				a.produce("t", "k=deleted")
				b := w.start("b", 1)
				b.choose("a", mirrorstate.Choice{Topics: "t"})
				b.awaitSame(a, "t")
				sleep(2 * time.Minute)
				old := a.leader("t")
				w.rewire(func() { w.mu.alone, w.mu.takesMirror = fmt.Sprint("a", old), true })
				sleep(15 * time.Second)
				a.cl = a.client(kgo.SeedBrokers(fmt.Sprintf("a%d:9092", old%3+1)))
				a.produce("t", "k")
				if a.compactAway("t", c.pause); strings.Contains(a.readPartition("t", 0, uncommitted).String(), "deleted") {
					t.Fatal("the source has not been compacted")
				}
				if p := b.awaitReason("a", "t", "", ""); p.SyncedAgo < 15*time.Second {
					t.Errorf("the status tells a lag of %v", p.SyncedAgo)
				}
				if c.restarts {
					b.kill()
				}
				w.rewire(func() { w.mu.alone, w.mu.takesMirror = "", false })
				if b.start(); c.isStale {
					sleep(5 * time.Second)
					if p := b.awaitReason("a", "t", mirrorstate.Stale, "delete.retention.ms"); p.SyncedAgo < 2*c.pause {
						t.Errorf("the stale partition tells a lag of %v", p.SyncedAgo)
					}
				} else {
					sleep(20 * time.Second)
					b.awaitNoLag("a")
					b.expectVerified("a")
				}
			})
		})
	}
}
