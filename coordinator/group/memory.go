package group

import "github.com/twmb/franz-go/pkg/kmsg"

// These limits bound the memory of one classic group or consumer group. With Kafka's defaults, a client
// that may read one group can add members until the broker has no memory left.
const (
	maxMembers    = 50_000
	maxGroupBytes = 64 << 20
	// smallMemberBytes is the size up to which a member is only counted. This saves ordinary joins a
	// loop over all members.
	smallMemberBytes = 2 << 10
	// These are the sizes of a protocol and of a topic name without their content.
	elementBytes, stringBytes = 64, 16
)

func protocolBytes(protocols []kmsg.JoinGroupRequestProtocol) (n int) {
	for _, p := range protocols {
		n += elementBytes + len(p.Name) + len(p.Metadata)
	}
	return n
}

func optionalLength(s *string) int {
	if s == nil {
		return 0
	}
	return len(*s)
}

// hasMemoryFor reports whether the group has room for the member that sends a JoinGroup request.
func (g *classicGroup) hasMemoryFor(clientID string, req *kmsg.JoinGroupRequest) bool {
	known := g.hasMember(req.MemberID) || g.isPendingMember(req.MemberID)
	if !known && len(g.members)+len(g.pendingJoin) >= maxMembers {
		return false
	}
	n := 2*(len(clientID)+optionalLength(req.InstanceID)) + protocolBytes(req.Protocols) // The member id repeats one of these ids.
	if n <= smallMemberBytes {
		return true
	}
	for id := range g.pendingJoin {
		n += len(id)
	}
	for _, m := range g.members {
		if m.id != req.MemberID {
			n += len(m.id) + len(m.clientID) + optionalLength(m.instance) + protocolBytes(m.protocols)
		}
	}
	return n <= maxGroupBytes
}

func (m *consumerMember) memoryBytes() int {
	n := len(m.id) + len(m.clientID) + len(m.regex) + optionalLength(m.instance) + optionalLength(m.rack)
	for _, topic := range m.topics {
		n += stringBytes + len(topic)
	}
	if m.classic != nil {
		n += protocolBytes(m.classic.protocols)
	}
	return n
}

// hasMemoryFor reports whether the group has room for a new or changed member.
func (ch *consumerGroupUpdate) hasMemoryFor(m *consumerMember) bool {
	n := m.memoryBytes()
	if n <= smallMemberBytes {
		return true
	}
	for id, other := range ch.now.members {
		if id != m.id {
			n += other.memoryBytes()
		}
	}
	return n <= maxGroupBytes
}
