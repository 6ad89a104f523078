package differential

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// brokerState maps the symbolic names of a test case, such as "p0", to the real values that one
// broker assigned, such as a producer ID. It is not safe for concurrent use.
type brokerState struct {
	prefix    string              // Prepended to names to make them unique to this test case.
	base      int64               // Base of generated timestamps, in ms. It is hours in the past, so they never equal the current time.
	topics    map[string][16]byte // The last known id of each topic.
	producers map[string]producerIDAndEpoch
	members   map[string]groupMemberState  // By group and member, such as "g0/m1".
	peeks     bool                         // If true, normaliseBrokerAssignedID does not register new values (see canonicalElementOrder).
	sessions  map[string]fetchSessionState // Fetch sessions.
	symbols   map[string]map[string]string
}

// producerIDAndEpoch is a producer id with its epoch.
type producerIDAndEpoch struct {
	id    int64
	epoch int16
	next  map[string]int32 // The next sequence of each "topic-partition".
}

// groupMemberState is the state of a group member, in either the classic or the consumer protocol.
type groupMemberState struct {
	id         string
	generation int32 // The generation (classic protocol) or the member epoch (consumer protocol).
	leader     bool
	others     []string // The member IDs that the group leader received.
	owned      []kmsg.ConsumerGroupHeartbeatRequestTopic
}

type fetchSessionState struct{ id, epoch int32 }

// Placeholder IDs for unknown producers and fetch sessions. A broker never assigns these
// values.
const (
	strangerProducer = 9_000_000_000_001
	strangerSession  = 77
)

var strangerTopic = [16]byte{0xee, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15}

func newBrokerState(prefix string, base int64) *brokerState {
	return &brokerState{
		prefix: prefix, base: base,
		topics: map[string][16]byte{}, producers: map[string]producerIDAndEpoch{},
		members: map[string]groupMemberState{}, sessions: map[string]fetchSessionState{},
		symbols: map[string]map[string]string{},
	}
}

// addTestCasePrefix converts a symbolic name to the name sent to the broker, by adding the test case's
// prefix. A leading "!" marks a deliberately invalid name, which is sent without the "!" and
// without the prefix.
func (v *brokerState) addTestCasePrefix(n string) string {
	if bad, ok := strings.CutPrefix(n, "!"); ok {
		return bad
	}
	return v.prefix + n
}

// addTestCasePrefixes applies addTestCasePrefix to each name.
func (v *brokerState) addTestCasePrefixes(names []string) (sent []string) {
	for _, n := range names {
		sent = append(sent, v.addTestCasePrefix(n))
	}
	return sent
}

// topicNameOrID returns how a request names a topic: by its id or by its name. The other result is zero.
func (v *brokerState) topicNameOrID(topic string, byID bool) (name string, id [16]byte) {
	if byID {
		return "", v.topicID(topic)
	}
	return v.addTestCasePrefix(topic), id
}

// topicID returns the last known id of a topic.
func (v *brokerState) topicID(name string) [16]byte {
	return cmp.Or(v.topics[name], strangerTopic)
}

func (v *brokerState) producerByName(name string) producerIDAndEpoch {
	if p, ok := v.producers[name]; ok {
		return p
	}
	return producerIDAndEpoch{id: strangerProducer}
}

// setProducer records the id and epoch of a producer. A new epoch starts at sequence 0.
func (v *brokerState) setProducer(name string, id int64, epoch int16) {
	if id < 0 {
		return
	}
	v.normaliseBrokerAssignedID("producer", strconv.FormatInt(id, 10))
	if p, ok := v.producers[name]; ok && p.id == id && p.epoch == epoch {
		return
	}
	v.producers[name] = producerIDAndEpoch{id: id, epoch: epoch, next: map[string]int32{}}
}

func (v *brokerState) groupMemberByName(group, name string) groupMemberState {
	if m, ok := v.members[group+"/"+name]; ok {
		return m
	}
	return groupMemberState{generation: -1}
}

// setTopic records the ID of a topic. If the topic was recreated, its new ID gets a new
// symbolic name, such as "t0#2".
func (v *brokerState) setTopic(name string, id [16]byte) {
	if v.topics[name] != id {
		incarnation := 1
		for _, n := range v.symbols["topic"] {
			if strings.HasPrefix(n, name+"#") {
				incarnation++
			}
		}
		v.normalisedIDsOfKind("topic")[string(id[:])] = fmt.Sprintf("%s#%d", name, incarnation)
	}
	v.topics[name] = id
}

func (v *brokerState) normalisedIDsOfKind(class string) map[string]string {
	if v.symbols[class] == nil {
		v.symbols[class] = map[string]string{}
	}
	return v.symbols[class]
}

// normaliseBrokerAssignedID returns the symbolic name of a broker-generated value, such as "producer-1" for a
// producer ID. Values of the same class are numbered in order of first appearance.
func (v *brokerState) normaliseBrokerAssignedID(class, value string) string {
	known := v.normalisedIDsOfKind(class)
	if _, ok := known[value]; !ok && v.peeks {
		return class + "-?"
	} else if !ok {
		known[value] = fmt.Sprintf("%s-%d", class, len(known)+1)
	}
	return known[value]
}
