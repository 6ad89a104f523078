package group

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kbin"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/internal/testkit/formattest"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// encodeConsumerRecord encodes a record of the type typ from the current state of the consumer group. The parameter
// "about" is the member id or the regular expression in the record's key.
func (g *group) encodeConsumerRecord(typ int16, about string) coordinator.Record {
	c := g.consumers
	switch typ {
	case keyEpoch:
		return groupEpochRecord(g.id, c.epoch, c.hash)
	case keyMember:
		return memberMetadataRecord(g.id, c.members[about])
	case keyTargetEpoch:
		return targetAssignmentEpochRecord(g.id, c)
	case keyTarget:
		return targetAssignmentRecord(g.id, about, c.target[about])
	case keyCurrent:
		return currentAssignmentRecord(g.id, c.members[about])
	}
	return resolvedRegexRecord(g.id, about, c.regexes[about])
}

// memberOrRegexInKey returns the string that follows the group id in a record key: a member id or a regular
// expression. It returns "" if the key ends after the group id.
func memberOrRegexInKey(k []byte) string {
	key := kbin.Reader{Src: k[2:]}
	_ = key.String()
	if len(key.Src) == 0 {
		return ""
	}
	return key.String()
}

// TestKafkasConsumerRecords replays the records that Apache Kafka wrote for three consumer groups. It
// checks that encoding the state after each record gives the same bytes, and that the shard's
// invariants hold after each current assignment of a member and at the end.
func TestKafkasConsumerRecords(t *testing.T) {
	for _, release := range []string{"kafka-4.2", "kafka-4.4"} {
		t.Run(release, func(t *testing.T) { checkConsumerRecords(t, "testdata/"+release+"/consumer-groups.txt") })
	}
}

func checkConsumerRecords(t *testing.T, path string) {
	t.Helper()
	raw := formattest.ReadFile(t, path)
	s := New(DefaultConfig())
	seen := make(map[int16]int)
	for line := range strings.Lines(string(raw)) {
		words := strings.Fields(line)
		if words[0] == "#" {
			continue
		}
		offset, err := strconv.ParseInt(words[1], 10, 64)
		must(err)
		r := coordinator.Record{Key: formattest.Unhex(t, words[2])}
		if words[3] != "null" {
			r.Value = formattest.Unhex(t, words[3])
		}
		if err := s.Replay(coordinator.RecordMetadata{Offset: offset, ProducerID: -1}, r); err != nil {
			t.Fatal(err)
		}
		typ := int16(binary.BigEndian.Uint16(r.Key))
		if r.Value == nil {
			continue
		}
		seen[typ]++
		if got := s.groups[words[0]].encodeConsumerRecord(typ, memberOrRegexInKey(r.Key)); !bytes.Equal(got.Key, r.Key) || !bytes.Equal(got.Value, r.Value) {
			t.Errorf("offset %d: wrote\n%x %x\nKafka wrote\n%x %x", offset, got.Key, got.Value, r.Key, r.Value)
		}
		// The invariants need not hold inside a batch. The file does not show where a batch ends, but
		// Kafka writes the current assignment of a member as the last record of a heartbeat.
		if typ == keyCurrent {
			if err := s.checkInvariants(); err != nil {
				t.Errorf("offset %d: %v", offset, err)
			}
		}
	}
	for _, typ := range []int16{keyEpoch, keyMember, keyTargetEpoch, keyTarget, keyCurrent, keyRegex} {
		if seen[typ] == 0 {
			t.Errorf("no record of type %d was compared", typ)
		}
	}
	if err := s.checkInvariants(); err != nil {
		t.Error(err)
	}
	for id, g := range s.groups {
		if g.consumers.stateName() != "Empty" || len(g.consumers.target)+len(g.consumers.regexes) > 0 {
			t.Errorf("all members left group %q, and it is %s", id, showConsumerGroupState(g))
		}
	}
}

// TestTopicsHash checks that combinedTopicMetadataHash gives the hashes that Apache Kafka wrote for
// groups that subscribe to the same topics.
func TestTopicsHash(t *testing.T) {
	im := fakeCluster{topics: make(map[string]Topic)}
	for _, topic := range []struct {
		count int32
		id    string
	}{
		{1, "b2925ae03df249978192476a9ef4faae"},
		{30, "3d138dc797fb4fc0a5701dde53ad5912"},
		{60, "7f99d0b4218c43cd81992978245a4975"},
		{400, "36b0060ac2e34dee974cd908dd481ac8"},
	} {
		raw := formattest.Unhex(t, topic.id)
		name := fmt.Sprintf("k848h1796056949-%d", topic.count)
		im.topics[name] = Topic{ID: kafkaid.ID(raw), Name: name, Partitions: topic.count}
	}
	s := New(Config{})
	s.updateClusterMetadata(im)
	for names, want := range map[string]string{
		"-1": "9f5a34439c665792", "-30": "3ec91649797970f3", "-60": "c1d78ee291afa8d5", "-400": "a9cff8e91e0f4726",
		"-1 -30 -400 -60": "c4fa1fce4272a8ce",
		"-30 nowhere":     "3ec91649797970f3",
		"nowhere":         "0000000000000000",
	} {
		var full []string
		for _, n := range strings.Fields(names) {
			full = append(full, "k848h1796056949"+n)
		}
		if got := fmt.Sprintf("%016x", uint64(s.combinedTopicMetadataHash(full))); got != want {
			t.Errorf("hash of %s is %s, Kafka's %s", names, got, want)
		}
	}
}
