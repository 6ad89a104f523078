package grouprecord

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/testkit/formattest"
)

// readKafkaRecords returns keys and values that Apache Kafka wrote. Each line of these files ends with them.
func readKafkaRecords(t testing.TB) (records [][2][]byte) {
	for _, name := range []string{"testdata/kafka-4.2/consumer-groups.txt", "testdata/kafka-4.4/consumer-groups.txt", "streams/testdata/kafka-4.4-records.txt"} {
		for line := range strings.Lines(string(formattest.ReadFile(t, "../../coordinator/group/"+name))) {
			if words := strings.Fields(line); len(words) >= 2 && words[0] != "#" && strings.HasPrefix(words[len(words)-1], "0000") {
				records = append(records, [2][]byte{formattest.Unhex(t, words[len(words)-2]), formattest.Unhex(t, words[len(words)-1])})
			}
		}
	}
	return records
}

func TestRecordsOfApacheKafka(t *testing.T) {
	types := map[string]bool{}
	for _, r := range readKafkaRecords(t) {
		key, keyErr := AppendKey(nil, r[0])
		value, valueErr := AppendValue(nil, r[0], r[1])
		var parsed struct{ Type string }
		if json.Unmarshal(key, &parsed) != nil || !json.Valid(value) {
			t.Errorf("%x %x: %s %s, %v, %v", r[0], r[1], key, value, keyErr, valueErr)
		}
		if _, err := AppendValue(nil, r[0], r[1][:len(r[1])-1]); err == nil {
			t.Errorf("%s: a truncated value is accepted", key)
		}
		types[parsed.Type] = true
	}
	if len(types) < 12 {
		t.Errorf("only these types were read: %v", types)
	}
}

func TestAllVersionsOfOffsetsAndClassicGroups(t *testing.T) {
	subscription := kmsg.ConsumerMemberMetadata{Version: 1, Topics: []string{"orders"}}
	assignment := kmsg.ConsumerMemberAssignment{Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: "orders", Partitions: []int32{0, 2}}}}
	for version := range int16(5) {
		offset := kmsg.OffsetCommitValue{Version: version, Offset: 7, CommitTimestamp: 1796052495000}
		group := kmsg.GroupMetadataValue{Version: version, ProtocolType: "consumer", Members: []kmsg.GroupMetadataValueMember{
			{MemberID: "m", Subscription: subscription.AppendTo(nil), Assignment: assignment.AppendTo(nil)},
		}}
		for _, tc := range []struct {
			key, value []byte
			want       string
		}{
			{[]byte{0, 1}, offset.AppendTo(nil), `"metadata":"","commit_time":"2026-11-30T15:28:15.000Z"`},
			{[]byte{0, 2}, group.AppendTo(nil), `"subscription":["orders"],"assignment":[{"topic":"orders","partitions":[0,2]}]`},
		} {
			if got, err := AppendValue(nil, tc.key, tc.value); !strings.Contains(string(got), tc.want) {
				t.Errorf("version %d: got %s, %v; want %s in it", version, got, err, tc.want)
			}
		}
	}
}

// FuzzRecords checks that any record gives valid JSON or an error.
func FuzzRecords(f *testing.F) {
	for _, r := range readKafkaRecords(f) {
		f.Add(r[0], r[1])
	}
	f.Fuzz(func(t *testing.T, key, value []byte) {
		if text, err := AppendKey(nil, key); err == nil && !json.Valid(text) {
			t.Errorf("the key is %s", text)
		}
		if text, err := AppendValue(nil, key, value); err == nil && !json.Valid(text) {
			t.Errorf("the value is %s", text)
		}
	})
}
