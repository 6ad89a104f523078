package differential

import (
	"bytes"
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// messageTreeNode is a node in the normalised tree form of a request or response. Values that a
// broker chooses, such as IDs, are replaced with symbolic names.
type messageTreeNode struct {
	text   string // The text of a scalar value.
	zero   bool
	list   bool
	names  []string // The names of the fields of a structure.
	inside []*messageTreeNode
}

// hour is one hour in milliseconds. The generated timestamps of a test case lie within a range
// of this length.
const hour = 3_600_000

// unordered identifies the lists whose order Kafka does not define. A key is the type name of the
// list's elements, or the list's field as "Type.Field". The value explains why the order is
// undefined. All other lists must have the same order on both brokers.
var unordered = map[string]string{
	"MetadataResponseTopic":                                        "Kafka keeps the topics of a request in a set",
	"MetadataResponseTopicPartition":                               "and a topic's partitions in a map",
	"CreateTopicsResponseTopicConfig":                              "a map of settings",
	"DescribeConfigsResponseResourceConfig":                        "a map of settings",
	"ListGroupsResponseGroup":                                      "all groups of the broker, from a map",
	"ListTransactionsResponseTransactionState":                     "all transactional ids of the broker, from a map",
	"DescribeGroupsResponseGroupMember":                            "the members of a group are a map",
	"ConsumerGroupDescribeResponseGroupMember":                     "the members of a group are a map",
	"JoinGroupResponseMember":                                      "the members of a group are a map",
	"DescribeTransactionsResponseTransactionStateTopic":            "the partitions of a transaction are a set",
	"ProduceResponseTopic":                                         "what was refused and what was appended are gathered in maps",
	"ProduceResponseTopicPartition":                                "what was refused and what was appended are gathered in maps",
	"ListOffsetsResponseTopic":                                     "the topics that are known are told from the others by a map",
	"ListOffsetsResponseTopicPartition":                            "the partitions of a topic are a map",
	"DescribeGroupsResponseGroup":                                  "groups are asked by their coordinators' partitions, which are a map",
	"ConsumerGroupDescribeResponseGroup":                           "groups are asked by their coordinators' partitions, which are a map",
	"DeleteGroupsResponseGroup":                                    "groups are asked by their coordinators' partitions, which are a map",
	"DescribeProducersResponseTopicPartitionActiveProducer":        "the producers of a partition are a map",
	"DeleteRecordsResponseTopic":                                   "the partitions of the answer are a map",
	"DeleteRecordsResponseTopicPartition":                          "the partitions of the answer are a map",
	"AddPartitionsToTxnResponseTopic":                              "the partitions of the answer are a map",
	"AddPartitionsToTxnResponseTopicPartition":                     "the partitions of the answer are a map",
	"AddPartitionsToTxnResponseTransaction":                        "the answers are gathered as they come",
	"AddPartitionsToTxnResponseTransactionTopic":                   "the partitions of the answer are a map",
	"AddPartitionsToTxnResponseTransactionTopicPartition":          "the partitions of the answer are a map",
	"DescribeLogDirsResponseDirTopic":                              "the logs of a directory are a map",
	"DescribeLogDirsResponseDirTopicPartition":                     "the logs of a directory are a map",
	"OffsetFetchResponseTopic":                                     "all offsets of a group are a map",
	"OffsetFetchResponseGroupTopic":                                "all offsets of a group are a map",
	"OffsetFetchResponseTopicPartition":                            "all offsets of a group are a map",
	"OffsetFetchResponseGroupTopicPartition":                       "all offsets of a group are a map",
	"ConsumerGroupHeartbeatResponseAssignmentTopic":                "an assignment is a map",
	"AssignmentTopicPartition":                                     "an assignment is a map",
	"ConsumerMemberAssignmentTopic":                                "the broker makes it of a map by topic id, if the group is a consumer group",
	"ApiVersionsResponseApiKey":                                    "keys may come in any order",
	"ApiVersionsResponseSupportedFeature":                          "features are a map",
	"ApiVersionsResponseFinalizedFeature":                          "features are a map",
	"CreateTopicsResponseTopic":                                    "the controller gathers results in a map",
	"DeleteTopicsResponseTopic":                                    "the controller gathers results in a map, and shuffles them",
	"CreatePartitionsResponseTopic":                                "the controller gathers results in a map",
	"AlterConfigsResponseResource":                                 "results are a map",
	"IncrementalAlterConfigsResponseResource":                      "results are a map",
	"DescribeTransactionsResponseTransactionStateTopic.Partitions": "the partitions of a transaction are a set",
	"string":                      "lists of names, as of states, are sets",
	"FetchResponseTopic":          "errors come first, and clients take the partitions for a map",
	"FetchResponseTopicPartition": "errors come first, and clients take the partitions for a map",
	"FetchResponseTopicPartitionAbortedTransaction": "clients sort them",
}

// normaliseMessage converts a request or response to a tree that can be compared between brokers. It
// replaces broker-generated values, such as IDs, with symbolic names.
func (v *brokerState) normaliseMessage(m any) *messageTreeNode {
	if f, ok := m.(*kmsg.FetchResponse); ok {
		m = mergeFetchTopicEntries(f)
	}
	return v.normaliseValue(reflect.ValueOf(m), "", "")
}

// mergeFetchTopicEntries returns a copy of a Fetch response that has one entry for each topic. Kafka
// may list a topic several times, because it starts a new entry whenever two consecutive partitions
// belong to different topics.
func mergeFetchTopicEntries(f *kmsg.FetchResponse) *kmsg.FetchResponse {
	out := *f
	out.Topics = nil
	for _, t := range f.Topics {
		at := slices.IndexFunc(out.Topics, func(o kmsg.FetchResponseTopic) bool { return o.Topic == t.Topic && o.TopicID == t.TopicID })
		if at < 0 {
			out.Topics = append(out.Topics, t)
			continue
		}
		out.Topics[at].Partitions = slices.Concat(out.Topics[at].Partitions, t.Partitions)
	}
	return &out
}

func (v *brokerState) normaliseValue(x reflect.Value, owner, field string) *messageTreeNode {
	switch x.Kind() {
	case reflect.Pointer, reflect.Interface:
		if x.IsNil() || field == "ErrorMessage" && x.Elem().String() == "" {
			return &messageTreeNode{text: "null", zero: true}
		}
		n := v.normaliseValue(x.Elem(), owner, field)
		n.zero = false // An empty string differs from null.
		return n
	case reflect.Struct:
		return v.normaliseStruct(x)
	case reflect.Slice:
		if x.Type().Elem().Kind() == reflect.Uint8 {
			return v.normaliseBytes(x, field)
		}
		return v.normaliseListElements(x, owner, field)
	case reflect.Array:
		return v.normaliseUUID(x)
	case reflect.String:
		return v.normaliseString(x.String(), field)
	case reflect.Bool:
		return &messageTreeNode{text: strconv.FormatBool(x.Bool()), zero: !x.Bool()}
	case reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		return v.normaliseNumber(x.Int(), field)
	default:
		return &messageTreeNode{text: fmt.Sprint(x.Interface()), zero: x.IsZero()}
	}
}

func (v *brokerState) normaliseStruct(x reflect.Value) *messageTreeNode {
	n := &messageTreeNode{zero: true}
	for i := range x.NumField() {
		f := x.Type().Field(i)
		if !f.IsExported() || slices.Contains([]string{"Version", "UnknownTags", "ThrottleMillis"}, f.Name) {
			continue
		}
		inner := v.normaliseValue(x.Field(i), x.Type().Name(), f.Name)
		n.names, n.inside = append(n.names, f.Name), append(n.inside, inner)
		n.zero = n.zero && inner.zero
	}
	return n
}

func (v *brokerState) normaliseListElements(x reflect.Value, owner, field string) *messageTreeNode {
	n := &messageTreeNode{list: true, zero: x.IsNil()}
	if _, filtered := v.belongsToOtherTestCase(reflect.Zero(x.Type().Elem())); x.IsNil() && !filtered {
		n.text = "null"
	}
	anyOrder := unordered[x.Type().Elem().Name()] != "" || unordered[owner+"."+field] != ""
	for _, i := range v.canonicalElementOrder(x, field, anyOrder) {
		if foreign, _ := v.belongsToOtherTestCase(x.Index(i)); foreign {
			continue
		}
		n.inside = append(n.inside, v.normaliseValue(x.Index(i), x.Type().Elem().Name(), field))
	}
	if anyOrder {
		slices.SortStableFunc(n.inside, func(a, b *messageTreeNode) int { return cmp.Compare(a.String(), b.String()) })
	}
	return n
}

// canonicalElementOrder returns the indexes of a list's elements, in the order in which they must be
// normalised. The order matters because each broker-generated value, such as an ID, gets a number
// when it is first normalised. Both brokers must get the same numbers. If Kafka does not define the
// list's order (anyOrder), the elements are therefore sorted by the fields that the broker does not
// generate.
func (v *brokerState) canonicalElementOrder(x reflect.Value, field string, anyOrder bool) []int {
	all := make([]int, x.Len())
	said := make([]string, x.Len())
	for i := range all {
		all[i] = i
	}
	if !anyOrder || len(all) < 2 {
		return all
	}
	before := v.peeks
	v.peeks = true
	for i := range said {
		said[i] = v.normaliseValue(x.Index(i), x.Type().Elem().Name(), field).String()
	}
	v.peeks = before
	slices.SortStableFunc(all, func(a, b int) int { return cmp.Compare(said[a], said[b]) })
	return all
}

// belongsToOtherTestCase checks an element of a list in a response, such as a topic or group. The
// first result is true if another test case created the element. The second result is true if this
// type of list can contain elements from other test cases.
func (v *brokerState) belongsToOtherTestCase(x reflect.Value) (foreign, filtered bool) {
	switch e := x.Interface().(type) {
	case kmsg.ListGroupsResponseGroup:
		return !strings.HasPrefix(e.Group, v.prefix), true
	case kmsg.ListTransactionsResponseTransactionState:
		return !strings.HasPrefix(e.TransactionalID, v.prefix), true
	case kmsg.MetadataResponseTopic: // Keep topics with an error: an invalid name lacks the prefix.
		return e.ErrorCode == 0 && e.Topic != nil && !strings.HasPrefix(*e.Topic, v.prefix), true
	}
	return false, false
}

func (v *brokerState) normaliseBytes(x reflect.Value, field string) *messageTreeNode {
	b := x.Bytes()
	switch {
	case x.IsNil():
		return &messageTreeNode{text: "null", zero: true}
	case field == "RecordBatches" || field == "Records":
		return v.normaliseBatches(b)
	case field == "MemberAssignment":
		if n := v.normaliseAssignment(b); n != nil {
			return n
		}
	}
	return &messageTreeNode{text: fmt.Sprintf("%q", strings.ReplaceAll(string(b), v.prefix, ""))}
}

// normaliseAssignment decodes b as a consumer protocol assignment. It returns nil if b is not a valid
// assignment.
func (v *brokerState) normaliseAssignment(b []byte) *messageTreeNode {
	var a kmsg.ConsumerMemberAssignment
	if a.ReadFrom(b) != nil || !bytes.Equal(a.AppendTo(nil), b) {
		return nil
	}
	n := v.normaliseStruct(reflect.ValueOf(a))
	n.names = append(n.names, "AssignmentVersion") // The version of the assignment, not of a request.
	n.inside = append(n.inside, &messageTreeNode{text: strconv.Itoa(int(a.Version))})
	n.zero = false
	return n
}

func (v *brokerState) normaliseUUID(x reflect.Value) *messageTreeNode {
	b := make([]byte, x.Len())
	reflect.Copy(reflect.ValueOf(b), x)
	if x.IsZero() {
		return &messageTreeNode{text: "0", zero: true}
	}
	if [16]byte(b) == strangerTopic {
		return &messageTreeNode{text: "unknown-id"}
	}
	return &messageTreeNode{text: v.normaliseBrokerAssignedID("topic", string(b))}
}

// normaliseString replaces broker-specific strings, such as IDs and error messages, with
// placeholders.
func (v *brokerState) normaliseString(s, field string) *messageTreeNode {
	switch field {
	case "ClusterID", "Host", "LogDir", "Dir", "Documentation":
		return &messageTreeNode{text: "a " + field, zero: s == ""}
	case "ErrorMessage":
		return &messageTreeNode{text: "said", zero: s == ""}
	case "MemberID", "LeaderID":
		if name := strings.TrimPrefix(s, v.prefix); s != "" && name != "nobody" && !slices.Contains(memberNames, name) {
			return &messageTreeNode{text: v.normaliseBrokerAssignedID("member", s)}
		}
	}
	return &messageTreeNode{text: strconv.Quote(strings.ReplaceAll(s, v.prefix, "")), zero: s == ""}
}

func (v *brokerState) normaliseNumber(i int64, field string) *messageTreeNode {
	n := &messageTreeNode{text: strconv.FormatInt(i, 10), zero: i == 0}
	switch {
	case field == "ErrorCode":
		n.text = errorCodeName(int16(i))
	case field == "Port" && i > 0, field == "TotalBytes" && i > 0, field == "UsableBytes" && i > 0:
		n.text = "a " + field
	case field == "CoordinatorEpoch" && i >= 0: // The epoch depends on the number of broker restarts.
		n.text, n.zero = "an epoch", false
	case field == "SessionID" && i != 0 && i != strangerSession:
		n.text = v.normaliseBrokerAssignedID("session", n.text)
	case (field == "ProducerID" || field == "ProducerIDs" || field == "ProducerIDFilters") && i >= 0:
		n.text, n.zero = v.normaliseProducerID(i), false
	case (strings.Contains(field, "Timestamp") || field == "LogAppendTime") && i >= v.base && i < 1<<62:
		n.text = v.normaliseTimestamp(i)
	}
	return n
}

func (v *brokerState) normaliseProducerID(id int64) string {
	if name, ok := v.symbols["producer"][strconv.FormatInt(id, 10)]; ok {
		return name
	}
	if id == strangerProducer {
		return "unknown-producer"
	}
	return "a producer never seen"
}

// normaliseTimestamp formats a timestamp relative to the test case's base time, or as "now" if the broker
// assigned the timestamp.
func (v *brokerState) normaliseTimestamp(at int64) string {
	if at < v.base+hour {
		return fmt.Sprintf("t+%d", at-v.base)
	}
	return "now"
}

func errorCodeName(code int16) string {
	if code == 0 {
		return "0"
	}
	if err := kerr.TypedErrorForCode(code); err != nil && err.Code == code {
		return err.Message
	}
	return strconv.Itoa(int(code))
}

// String formats the value as human-readable text, omitting fields that are zero.
func (n *messageTreeNode) String() string {
	var parts []string
	switch {
	case n.list && n.text != "null":
		for _, e := range n.inside {
			parts = append(parts, e.String())
		}
		return "[" + strings.Join(parts, " ") + "]"
	case n.names != nil:
		for i, name := range n.names {
			if !n.inside[i].zero {
				parts = append(parts, name+":"+n.inside[i].String())
			}
		}
		return "{" + strings.Join(parts, " ") + "}"
	}
	return n.text
}

// fieldDifference describes a field that differs between two normalised responses.
type fieldDifference struct {
	path        string             // Path of the field, without list indexes.
	here, there string             // The field's value on the broker under test and on Kafka.
	near        [2]messageTreeNode // The struct that contains the differing field, in each response.
}

// isErrorMessageWhereKafkaHasNone reports whether the broker under test returned an error message where
// Kafka returned null. This difference is allowed.
func (p fieldDifference) isErrorMessageWhereKafkaHasNone() bool {
	code := p.near[0].fieldText("ErrorCode")
	return strings.HasSuffix(p.path, ".ErrorMessage") && p.there == "null" && code != "" && code != "0"
}

// compareMessageTrees returns the differences between two normalised responses.
func compareMessageTrees(a, b *messageTreeNode) []fieldDifference {
	return findDifferences(a, b, "", [2]messageTreeNode{*a, *b})
}

func findDifferences(a, b *messageTreeNode, path string, near [2]messageTreeNode) (found []fieldDifference) {
	switch {
	case a.list != b.list, len(a.names) != len(b.names), (a.text == "null") != (b.text == "null"), len(a.inside) != len(b.inside):
		return []fieldDifference{{path, a.String(), b.String(), near}}
	case a.list:
		for i := range a.inside {
			found = append(found, findDifferences(a.inside[i], b.inside[i], path+"[]", near)...)
		}
	case a.names != nil:
		for i := range a.inside {
			found = append(found, findDifferences(a.inside[i], b.inside[i], path+"."+a.names[i], [2]messageTreeNode{*a, *b})...)
		}
	case a.text != b.text:
		return []fieldDifference{{path, a.text, b.text, near}}
	}
	return found
}

// fieldText returns the text of a field, or "" if the node does not have it.
func (n *messageTreeNode) fieldText(name string) string {
	if i := slices.Index(n.names, name); i >= 0 {
		return n.inside[i].String()
	}
	return ""
}
