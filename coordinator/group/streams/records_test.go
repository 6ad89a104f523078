package streams

import (
	"bytes"
	"encoding/hex"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kbin"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/internal/testkit/coordtest"
)

// TestRecordsOfApacheKafka replays records that Apache Kafka wrote. Encoding the resulting state must
// give the same bytes, and every truncated value must be rejected.
func TestRecordsOfApacheKafka(t *testing.T) {
	c, types := New(nil), map[int16]bool{}
	for _, want := range coordtest.ReadHexRecords(t, "testdata/kafka-4.4-records.txt") {
		key := kbin.Reader{Src: want.Key}
		recordType, id, memberID := key.Int16(), key.String(), key.String()
		types[recordType] = true
		if _, err := c.Replay(coordinator.RecordMetadata{}, recordType, want); err != nil {
			t.Fatalf("key %x: %v", want.Key, err)
		}
		g := c.groups[id]
		got := map[int16]coordinator.Record{
			keyGroup:             g.encodeGroupMetadataRecord(),
			keyMember:            encodeMemberRecord(id, g.members[memberID]),
			keyTargetEpoch:       g.encodeAssignmentEpochRecord(),
			keyTarget:            encodeTargetAssignmentRecord(id, memberID, g.targets[memberID]),
			keyCurrentAssignment: encodeCurrentAssignmentRecord(id, g.members[memberID]),
			keyTopology:          encodeTopologyRecord(id, g.topology.Topology),
		}[recordType]
		if !bytes.Equal(got.Key, want.Key) || !bytes.Equal(got.Value, want.Value) {
			t.Errorf("got\n%x %x, want\n%x %x", got.Key, got.Value, want.Key, want.Value)
		}
		for n := range want.Value {
			if _, err := New(nil).Replay(coordinator.RecordMetadata{}, recordType, coordinator.Record{Key: want.Key, Value: want.Value[:n]}); err == nil {
				t.Errorf("the first %d bytes of this value were accepted: %x", n, want.Value)
			}
		}
	}
	if len(types) != 6 {
		t.Errorf("the file has only the record types %v", types)
	}
}

// TestWarmupTaskFromLogBecomesActive follows a warm-up task through records, responses and requests.
// Kafka 4.4 assigns no such task, so the bytes here follow its record schemas.
func TestWarmupTaskFromLogBecomesActive(t *testing.T) {
	const none, firstTask, noTags = "01", "02" + "0230" + "0200000000" + "00", "00"
	s, a, b := newTestShard(), newTestClient("a", "a"), newTestClient("b", "b")
	s.cluster.partitions = 1
	s.exchangeHeartbeat(a)
	s.exchangeHeartbeat(b)
	g := s.streams.groups["g"]
	target, _ := hex.DecodeString("0000" + none + none + firstTask + noTags)
	if _, err := s.streams.Replay(coordinator.RecordMetadata{}, keyTarget, coordinator.Record{Key: coordinator.Key(keyTarget, "g", "b"), Value: target}); err != nil {
		t.Fatal(err)
	}
	g.epoch, g.targetEpoch = g.epoch+1, g.targetEpoch+1

	requireTasks := func(want taskSet) {
		t.Helper()
		s.exchangeHeartbeat(b)
		if diff := cmp.Diff(want, b.listOwnedTasks()); diff != "" {
			t.Fatalf("the member's tasks differ (-want +got):\n%s", diff)
		}
	}
	requireTasks(taskSet{newTaskWithRole("0", 0, warmup): 0})
	if got, want := hex.EncodeToString(encodeCurrentAssignmentRecord("g", g.members["b"]).Value), none+none+firstTask+none+none+none+noTags; !strings.HasSuffix(got, want) {
		t.Errorf("the current assignment is %s, want the ending %s", got, want)
	}
	if got := s.describeGroup().Members[1]; len(got.Assignment.WarmupTasks) != 1 || len(got.TargetAssignment.WarmupTasks) != 1 {
		t.Errorf("got %+v, want the warm-up task in both assignments", got)
	}
	if reply := s.exchangeHeartbeat(b); reply.ErrorCode != 0 || reply.WarmupTasks != nil {
		t.Errorf("got %+v after the member reported its warm-up task, want no change", reply.StreamsGroupHeartbeatResponse)
	}
	a.dropTasks(epochLeave)
	s.sendHeartbeat(a)
	requireTasks(taskSet{newTaskWithRole("0", 0, active): 0})
}
