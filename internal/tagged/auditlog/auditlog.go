// Package auditlog has the entries of the audit log, and the tagged fields with which clients read them and nodes copy
// them. Apache Kafka ignores these fields. docs/guide/audit.md describes the log for users.
package auditlog

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/tagged"
)

// The fields of DescribeCluster.
const (
	// Ask needs the permission Alter on the cluster. On a controller listener, ClusterAction is enough.
	Ask    tagged.Field[Query] = tagged.AuditQuery
	Answer tagged.Field[Reply] = tagged.AuditQuery
	// Send is served only on a controller listener, and needs ClusterAction.
	Send   tagged.Field[Copy]      = tagged.AuditCopy
	Stored tagged.Field[Positions] = tagged.AuditCopy
)

// Recorded is in an Envelope response if the controller has written the entries of the forwarded request.
const Recorded tagged.Field[bool] = tagged.AuditRecorded

// Kind is a class of entries. Each kind has its own disk space, so a flood of one kind removes no entry of another.
type Kind string

// The kinds of entries.
const (
	Deletion Kind = "deletion" // A change that removes data, such as a topic, records, a group or a schema.
	Change   Kind = "change"   // Any other administrative change.
	Failure  Kind = "failure"  // A failed authentication or authorization.
)

// Kinds lists all kinds.
var Kinds = []Kind{Deletion, Change, Failure}

// The actions of failures.
const (
	LoginFailed  = "LoginFailed"
	AccessDenied = "AccessDenied"
)

// The types of resources that a Query can select.
const (
	Topic = "topic"
	Group = "group"
)

// UnknownOutcome begins the Note of a change that may or may not have happened, for example after a timeout.
const UnknownOutcome = "unknown outcome: "

// Entry is one change or one failure. It never holds a secret or the content of a record.
type Entry struct {
	// Stream and Seq identify the entry. A stream has the entries of one kind that one data directory has written.
	// Seq increases within a stream, with gaps.
	Stream string `json:"stream,omitzero"`
	Seq    int64  `json:"seq,omitzero"`

	Time time.Time `json:"time"`
	Node int32     `json:"node"` // The node that has written the entry.
	Kind Kind      `json:"kind"`
	// Action is the name of a Kafka request, such as DeleteTopics, or of another operation.
	Action string `json:"action"`
	// Via is the plug-in through which the request came, such as "console". It is empty for Kafka's protocol.
	Via       string `json:"via,omitzero"`
	Principal string `json:"principal,omitzero"`
	Address   string `json:"address,omitzero"` // The client's IP address.
	// Client is the client id, or the User-Agent of an HTTP request. The client chooses it freely.
	Client string `json:"client,omitzero"`

	Type string `json:"type,omitzero"` // The type of the resource, such as Topic, "user" or "subject".
	Name string `json:"name,omitzero"`
	// Topic is the topic that the change of another resource concerns, such as that of a group's offsets.
	Topic  string            `json:"topic,omitzero"`
	Before map[string]string `json:"before,omitempty"`
	After  map[string]string `json:"after,omitempty"`
	// Note has the reason of a failure, or says what is special about a change.
	Note string `json:"note,omitzero"`
	// Count is the number of failures that this entry sums up, or 0 if it stands for one.
	Count int64 `json:"count,omitzero"`
}

// AsDenial returns the entry, which names a client, as that of an operation which the ACLs have denied.
func (e Entry) AsDenial(op kmsg.ACLOperation, resourceType kmsg.ACLResourceType, name string) Entry {
	e.Kind, e.Action, e.Note = Failure, AccessDenied, "needs "+op.String()
	e.Type, e.Name = strings.ToLower(resourceType.String()), name
	return e
}

// AsFailedLogin returns the entry, which names a client, as that of a failed authentication.
func (e Entry) AsFailedLogin(reason error) Entry {
	e.Kind, e.Action, e.Note = Failure, LoginFailed, reason.Error()
	return e
}

// SetValue records the values of one property. An empty value means that the property is not set.
func (e *Entry) SetValue(name, before, after string) *Entry {
	set := func(values *map[string]string, value string) {
		if value == "" {
			return
		}
		if *values == nil {
			*values = map[string]string{}
		}
		(*values)[name] = value
	}
	set(&e.Before, before)
	set(&e.After, after)
	return e
}

// FullAction returns the action with its plug-in, as in "console delete-topic".
func (e *Entry) FullAction() string { return strings.TrimSpace(e.Via + " " + e.Action) }

// Resource names the resource for a person, as in "topic orders".
func (e *Entry) Resource() string {
	text := strings.TrimSpace(e.Type + " " + e.Name)
	if e.Topic != "" {
		text += ", topic " + e.Topic
	}
	return text
}

// Details returns the note, the count and the values for a person, as in "retention.ms: 1000 -> 7".
func (e *Entry) Details() string {
	var parts []string
	if e.Note != "" {
		parts = append(parts, e.Note)
	}
	if e.Count > 0 {
		parts = append(parts, fmt.Sprintf("%d more", e.Count))
	}
	names := slices.AppendSeq(slices.Collect(maps.Keys(e.Before)), maps.Keys(e.After))
	slices.SortFunc(names, CompareNames)
	for _, name := range slices.Compact(names) {
		switch before, after := e.Before[name], e.After[name]; {
		case before == "":
			parts = append(parts, name+": "+after)
		case after == "":
			parts = append(parts, name+": was "+before)
		default:
			parts = append(parts, name+": "+before+" -> "+after)
		}
	}
	return strings.Join(parts, "; ")
}

// CompareNames orders the names of values, so that "partition 2" comes before "partition 10".
func CompareNames(a, b string) int {
	const digits = "0123456789"
	return cmp.Or(cmp.Compare(strings.TrimRight(a, digits), strings.TrimRight(b, digits)), cmp.Compare(len(a), len(b)), cmp.Compare(a, b))
}

// MaxLimit is the largest number of entries in a Reply.
const MaxLimit = 1000

// Query selects the newest entries that match all of its fields. A zero field matches every entry.
type Query struct {
	Topic     string    `json:"topic,omitzero"`
	Group     string    `json:"group,omitzero"`
	Principal string    `json:"principal,omitzero"`
	Kind      Kind      `json:"kind,omitzero"`
	Since     time.Time `json:"since,omitzero"`
	Until     time.Time `json:"until,omitzero"` // The first time that is left out.
	Limit     int       `json:"limit,omitzero"` // From 1 to MaxLimit. Any other number means MaxLimit.

	// WithVoters makes a broker also ask the voters that are not in Skip, because most clients cannot reach a
	// controller listener.
	WithVoters bool    `json:"with_voters,omitzero"`
	Skip       []int32 `json:"skip,omitempty"`
}

// Matches reports whether the query selects an entry.
func (q *Query) Matches(e *Entry) bool {
	return (q.Topic == "" || e.Topic == q.Topic || e.Type == Topic && e.Name == q.Topic) &&
		(q.Group == "" || e.Type == Group && e.Name == q.Group) &&
		(q.Principal == "" || e.Principal == q.Principal) && (q.Kind == "" || e.Kind == q.Kind) &&
		!e.Time.Before(q.Since) && (q.Until.IsZero() || e.Time.Before(q.Until))
}

// Reply is the result of a Query.
type Reply struct {
	Entries []Entry `json:"entries"` // The newest first.
	// HasMore means that older entries match, too.
	HasMore bool `json:"has_more,omitzero"`
	// Unread says by node id why the log of a node could not be read.
	Unread map[int32]string `json:"unread,omitempty"`
	// IsDenied means that the client may not read the log.
	IsDenied bool `json:"is_denied,omitzero"`
}

// Merge adds the reply of another node. It keeps one copy of each entry, and only as many entries as q asks for.
func (r *Reply) Merge(other Reply, q Query) {
	r.Entries, r.HasMore = append(r.Entries, other.Entries...), r.HasMore || other.HasMore
	slices.SortFunc(r.Entries, func(a, b Entry) int {
		return cmp.Or(b.Time.Compare(a.Time), cmp.Compare(b.Seq, a.Seq), cmp.Compare(a.Stream, b.Stream))
	})
	r.Entries = slices.CompactFunc(r.Entries, func(a, b Entry) bool { return a.Stream == b.Stream && a.Seq == b.Seq })
	limit := MaxLimit
	if q.Limit > 0 {
		limit = min(q.Limit, MaxLimit)
	}
	if len(r.Entries) > limit {
		r.Entries, r.HasMore = r.Entries[:limit], true
	}
	for node, why := range other.Unread {
		r.MarkUnread(node, why)
	}
}

// MarkUnread notes that the log of a node could not be read.
func (r *Reply) MarkUnread(node int32, why string) {
	if r.Unread == nil {
		r.Unread = map[int32]string{}
	}
	r.Unread[node] = why
}

// Positions has the highest Seq of each stream that a node has stored.
type Positions map[string]int64

// Copy carries entries to a voter, which answers with its Positions. A Copy without entries only asks for them.
type Copy struct {
	// After has the positions that the sender believes the voter to have. The voter ignores a stream of which it has
	// less, because the entries would leave a gap.
	After Positions `json:"after,omitempty"`
	// Entries are in the order of their streams. They stay JSON, so that a node keeps the fields of a later release.
	Entries []json.RawMessage `json:"entries,omitempty"`
}
