package streams

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/internal/flex"
)

// TestRecordsOfApacheKafka replays records that Apache Kafka wrote. Encoding the resulting state must
// give the same bytes, and every truncated value must be rejected.
func TestRecordsOfApacheKafka(t *testing.T) {
	text, err := os.ReadFile("testdata/kafka-4.4-records.txt")
	if err != nil {
		t.Fatal(err)
	}
	c, types := New(nil), map[int16]bool{}
	for line := range strings.Lines(string(text)) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		var want coordinator.Record
		if _, err := fmt.Sscanf(line, "%x %x", &want.Key, &want.Value); err != nil {
			t.Fatal(err)
		}
		key := flex.NewReader(want.Key)
		recordType, id, memberID := key.Int16(), key.String(), key.String()
		types[recordType] = true
		if _, err := c.Replay(coordinator.RecordMetadata{}, recordType, want); err != nil {
			t.Fatalf("%s: %v", line, err)
		}
		g := c.groups[id]
		got := map[int16]coordinator.Record{
			keyGroup:             g.encodeGroupRecord(),
			keyMember:            encodeMemberRecord(id, g.members[memberID]),
			keyTargetEpoch:       g.encodeTargetEpochRecord(),
			keyTarget:            encodeTargetRecord(id, memberID, g.targets[memberID]),
			keyCurrentAssignment: encodeCurrentAssignmentRecord(id, g.members[memberID]),
			keyTopology:          encodeTopologyRecord(id, g.topology.Topology),
		}[recordType]
		if !bytes.Equal(got.Key, want.Key) || !bytes.Equal(got.Value, want.Value) {
			t.Errorf("got\n%x %x, want\n%s", got.Key, got.Value, line)
		}
		for n := range want.Value {
			if _, err := New(nil).Replay(coordinator.RecordMetadata{}, recordType, coordinator.Record{Key: want.Key, Value: want.Value[:n]}); err == nil {
				t.Errorf("the first %d bytes of this value were accepted: %s", n, line)
			}
		}
	}
	if len(types) != 6 {
		t.Errorf("the file has only the record types %v", types)
	}
}
