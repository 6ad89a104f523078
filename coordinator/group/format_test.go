package group

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/group/assign"
	"github.com/moldau-broker/moldau/internal/testkit/coordtest"
	"github.com/moldau-broker/moldau/internal/testkit/formattest"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// TestFormatPage checks the golden records of docs/internals/format/coordinator-records.md. A shard must decode
// the documented field values from each record, and must encode the same bytes again.
func TestFormatPage(t *testing.T) {
	for name, again := range map[string]func(g *group, n *formattest.FieldNameValueList) coordinator.Record{
		"offset-commit.hex":  reencodeOffset,
		"group-metadata.hex": reencodeGroupMetadata,
		"consumer-3.hex":     reencodeGroupEpoch,
		"consumer-5.hex":     reencodeMember,
		"consumer-6.hex":     reencodeTargetEpoch,
		"consumer-7.hex":     reencodeTargetAssignment,
		"consumer-8.hex":     reencodeCurrentAssignment,
		"consumer-16.hex":    reencodeRegex,
	} {
		in, want := coordtest.ReadGoldenRecord(t, name)
		s := New(DefaultConfig())
		if err := s.Replay(coordinator.RecordMetadata{Offset: 5, ProducerID: -1, ProducerEpoch: -1}, in); err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		var got formattest.FieldNameValueList
		got.Add("key.type", binary.BigEndian.Uint16(in.Key))
		got.Add("key.group", s.groups["g"].id)
		if diff := cmp.Diff(in, again(s.groups["g"], &got)); diff != "" {
			t.Errorf("%s (-read +written again)\n%s", name, diff)
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("%s (-said +decoded)\n%s", name, diff)
		}
	}
}

func formatID(id kafkaid.ID) string { return id.String() }

func formatPartitions(p assign.PartitionSet) (out []string) {
	for _, id := range p.Topics() {
		out = append(out, fmt.Sprint(formatID(id), " ", p[id]))
	}
	return out
}

func reencodeOffset(g *group, n *formattest.FieldNameValueList) coordinator.Record {
	k := offsetKey{group: g.id, topic: "orders", partition: 0}
	c, _ := g.offsets.get(k.topic, k.partition)
	n.Add("key.topic", k.topic)
	n.Add("key.partition", k.partition)
	n.Add("value.version", offsetVersion)
	n.Add("value.offset", c.offset)
	n.Add("value.leaderEpoch", c.leaderEpoch)
	n.Add("value.metadata", c.metadata)
	n.Add("value.commitTimestamp", c.commitMs)
	n.Add("value.tags", 1)
	n.Add("value.tag", "0 of 16 bytes")
	n.Add("value.topicId", formatID(c.topicID))
	return offsetRecord(k, c)
}

func reencodeGroupMetadata(g *group, n *formattest.FieldNameValueList) coordinator.Record {
	v := g.stored
	n.Add("value.version", v.Version)
	n.Add("value.protocolType", v.ProtocolType)
	n.Add("value.generation", v.Generation)
	n.Add("value.protocol", showNullable(v.Protocol))
	n.Add("value.leader", showNullable(v.Leader))
	n.Add("value.currentStateTimestamp", v.CurrentStateTimestamp)
	n.Add("value.members", len(v.Members))
	for _, m := range v.Members {
		n.Add("value.memberId", m.MemberID)
		n.Add("value.groupInstanceId", showNullable(m.InstanceID))
		n.Add("value.clientId", m.ClientID)
		n.Add("value.clientHost", m.ClientHost)
		n.Add("value.rebalanceTimeout", m.RebalanceTimeoutMillis)
		n.Add("value.sessionTimeout", m.SessionTimeoutMillis)
		n.Add("value.subscription", hex.EncodeToString(m.Subscription))
		n.Add("value.assignment", hex.EncodeToString(m.Assignment))
	}
	return g.metadataRecord()
}

func reencodeGroupEpoch(g *group, n *formattest.FieldNameValueList) coordinator.Record {
	n.Add("value.version", 0)
	n.Add("value.epoch", g.consumers.epoch)
	n.Add("value.tags", 1)
	n.Add("value.tag", "0 of 8 bytes")
	n.Add("value.metadataHash", g.consumers.hash)
	return groupEpochRecord(g.id, g.consumers.epoch, g.consumers.hash)
}

func reencodeMember(g *group, n *formattest.FieldNameValueList) coordinator.Record {
	m := g.consumers.members["m1"]
	n.Add("key.member", m.id)
	n.Add("value.version", 0)
	n.Add("value.instanceId", showNullable(m.instance))
	n.Add("value.rackId", showNullable(m.rack))
	n.Add("value.clientId", m.clientID)
	n.Add("value.clientHost", m.clientHost)
	n.Add("value.subscribedTopicNames", m.topics)
	n.Add("value.subscribedTopicRegex", m.regex)
	n.Add("value.rebalanceTimeoutMs", m.rebalanceMs)
	n.Add("value.serverAssignor", showNullable(m.assignor))
	n.Add("value.tags", 1)
	n.Add("value.tag", "0 of 1 bytes")
	n.Add("value.classicMemberMetadata", map[bool]string{true: "null"}[m.classic == nil])
	return memberMetadataRecord(g.id, m)
}

func reencodeTargetEpoch(g *group, n *formattest.FieldNameValueList) coordinator.Record {
	n.Add("value.version", 0)
	n.Add("value.assignmentEpoch", g.consumers.assignmentEpoch)
	n.Add("value.tags", 0)
	return targetAssignmentEpochRecord(g.id, g.consumers)
}

func reencodeTargetAssignment(g *group, n *formattest.FieldNameValueList) coordinator.Record {
	n.Add("key.member", "m1")
	n.Add("value.version", 0)
	n.Add("value.topicPartitions", formatPartitions(g.consumers.target["m1"]))
	n.Add("value.tags", 0)
	return targetAssignmentRecord(g.id, "m1", g.consumers.target["m1"])
}

func reencodeCurrentAssignment(g *group, n *formattest.FieldNameValueList) coordinator.Record {
	m := g.consumers.members["m1"]
	n.Add("key.member", m.id)
	n.Add("value.version", 0)
	n.Add("value.memberEpoch", m.epoch)
	n.Add("value.previousMemberEpoch", m.previousEpoch)
	n.Add("value.state", int8(m.state))
	n.Add("value.assignedPartitions", formatPartitions(m.assigned))
	n.Add("value.partitionsPendingRevocation", formatPartitions(m.revoking))
	n.Add("value.tags", 0)
	return currentAssignmentRecord(g.id, m)
}

func reencodeRegex(g *group, n *formattest.FieldNameValueList) coordinator.Record {
	r := g.consumers.regexes["^o"]
	n.Add("key.regex", "^o")
	n.Add("value.version", 0)
	n.Add("value.topics", r.topics)
	n.Add("value.metadataVersion", r.version)
	n.Add("value.timestamp", r.atMs)
	n.Add("value.tags", 0)
	return resolvedRegexRecord(g.id, "^o", r)
}
