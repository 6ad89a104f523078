// Package activity lets a client ask a broker what its other clients did: who is connected, which requests failed, and
// why groups rebalanced. It uses a tagged field (KIP-482) of DescribeCluster, which Apache Kafka ignores.
//
// All text in a Report may come from clients, so a program must escape it before it prints it.
package activity

import (
	"slices"
	"time"

	"github.com/moldau-broker/moldau/internal/tagged"
)

// The fields of DescribeCluster.
const (
	Ask    tagged.Field[Query]  = tagged.Activity // In the request.
	Answer tagged.Field[Report] = tagged.Activity // In the response.
)

// Query selects the parts of a Report. Every part but Group needs the permission Describe on the cluster.
type Query struct {
	Clients    bool `json:"clients,omitzero"`
	Errors     bool `json:"errors,omitzero"`     // The recent failures, and the topics that were created automatically.
	Rebalances bool `json:"rebalances,omitzero"` // Of all groups.
	// Group asks for the rebalances of one group. It needs only the permission Describe on that group.
	Group *string `json:"group,omitzero"`
	Trace *Trace  `json:"trace,omitzero"`
}

// Trace asks for the requests of one client id. The broker keeps them from the first query on, and stops when it
// gets no query for TraceLease.
type Trace struct {
	ClientID string `json:"client_id"`
	// After is the Cursor of the previous report. The first query has none, and gets no events.
	After *Cursor `json:"after,omitzero"`
}

// TraceLease is how long a broker continues a trace after the last query for it.
const TraceLease = 15 * time.Second

// Cursor is a position in a trace. Trace tells apart the traces that a broker has started for the same client id.
type Cursor struct {
	Trace  int64 `json:"trace"`
	Events int64 `json:"events"`
}

// Report is the answer of one broker. It leaves out each event about a topic, group or transactional id that the
// asking client may not describe.
type Report struct {
	// ErrorCode and Refusal say why the broker does not answer the query. The other fields are then empty.
	ErrorCode int16  `json:"error_code,omitzero"`
	Refusal   string `json:"refusal,omitzero"`
	// Now is the broker's time, with which the times of its events can be compared.
	Now     time.Time `json:"now"`
	Clients []Client  `json:"clients,omitzero"`
	Events  []Event   `json:"events,omitzero"` // Oldest first.
	Cursor  Cursor    `json:"cursor,omitzero"`
	// Omitted counts the clients, or the events of a trace, that did not fit into the report.
	Omitted int64 `json:"omitted,omitzero"`
}

// Identity tells clients apart. The principal is empty before a client has authenticated.
type Identity struct {
	ClientID  string `json:"client_id"`
	Principal string `json:"principal"`
	Host      string `json:"host"`
	// IsInternal is set for the cluster's own clients, such as followers and the web console.
	IsInternal bool `json:"internal,omitzero"`
}

// Client sums up the connections that have the same identity.
type Client struct {
	Identity

	// Software and Version name the client's library (KIP-511). Old clients send neither.
	Software    string           `json:"software"`
	Version     string           `json:"version"`
	Connections int              `json:"connections"` // 0 if all connections have ended.
	LastRequest time.Time        `json:"last_request"`
	Requests    map[string]int64 `json:"requests"` // By the name of the API, such as Produce.
}

// Add adds other connections of the same client to c.
func (c *Client) Add(other Client) {
	if other.Software != "" && (c.Software == "" || other.LastRequest.After(c.LastRequest)) {
		c.Software, c.Version = other.Software, other.Version
	}
	if other.LastRequest.After(c.LastRequest) {
		c.LastRequest = other.LastRequest
	}
	c.Connections += other.Connections
	if c.Requests == nil {
		c.Requests = map[string]int64{}
	}
	for api, n := range other.Requests {
		c.Requests[api] += n
	}
}

// TotalRequests returns the number of requests of all APIs.
func (c Client) TotalRequests() (total int64) {
	for _, n := range c.Requests {
		total += n
	}
	return total
}

// Kind says what an Event is about.
type Kind string

// The kinds of events. The last three are causes of a rebalance.
const (
	Request       Kind = "request"        // The broker has answered a request, or has closed the connection.
	MemberJoined  Kind = "member-joined"  // A group has a new member.
	MemberRemoved Kind = "member-removed" // A member has left its group, or has timed out.
	GroupChanged  Kind = "group-changed"  // Something else has changed, such as a subscription.
)

// ConnectionClosed is the Error of an event if the broker has closed the connection instead of sending an error code.
const ConnectionClosed = "CONNECTION_CLOSED"

// Details of requests to which hints refer.
const (
	NoAcks      = "acks=0"                // Produce. The client gets no response, so it does not learn of an error.
	Latest      = "latest"                // ListOffsets.
	Earliest    = "earliest"              // ListOffsets.
	AutoCreated = "created automatically" // Metadata. The request has created its topic.
)

// Event is the result of a request for one topic or group, or the cause of a rebalance. An event may stand for
// several equal ones. Its Node, Partition, Reason and TookMs are then those of the last one.
type Event struct {
	Kind  Kind      `json:"kind"`
	First time.Time `json:"first"`
	Last  time.Time `json:"last"`
	Count int64     `json:"count"`
	Node  int32     `json:"node"`
	// Identity is the sender of the request, or the member that has caused the rebalance. A member has no principal.
	Identity

	API             string `json:"api,omitzero"`
	Topic           string `json:"topic,omitzero"`
	Partition       *int32 `json:"partition,omitzero"` // The first partition that has the error.
	Group           string `json:"group,omitzero"`
	Member          string `json:"member,omitzero"`
	TransactionalID string `json:"transactional_id,omitzero"`
	Detail          string `json:"detail,omitzero"` // What the request asked for, such as NoAcks.
	Bytes           int64  `json:"bytes,omitzero"`  // The size of the records in Produce and Fetch.
	TookMs          int64  `json:"took_ms,omitzero"`
	Error           string `json:"error,omitzero"`    // Kafka's name of the error, or ConnectionClosed.
	Reason          string `json:"reason,omitzero"`   // A clause that explains the error or the rebalance.
	IsInjected      bool   `json:"injected,omitzero"` // A fault that a test has added is the cause of the error.

	// PartitionsWithRecords has the partitions that Bytes counts. Only the story of a test uses it, so it is not sent.
	PartitionsWithRecords PartitionSet `json:"-"`
}

// MaxPartitionsInSet is the lowest partition number that a PartitionSet cannot hold.
const MaxPartitionsInSet = 64

// PartitionSet is a set of partition numbers with a fixed size. It has one bit for each number.
type PartitionSet uint64

// With returns the set with one more partition. It ignores a number that does not fit.
func (s PartitionSet) With(partition int32) PartitionSet { return s | 1<<uint32(partition) }

// Has reports whether the set has a partition.
func (s PartitionSet) Has(partition int32) bool { return s&(1<<uint32(partition)) != 0 }

// IsRebalance reports whether the event is the cause of a rebalance.
func (e *Event) IsRebalance() bool { return e.Kind != Request }

// IsFailure reports whether the event has an error that is not an ordinary step of Kafka's protocol. For example,
// every new member of a classic group first gets MEMBER_ID_REQUIRED, which is no failure.
func (e *Event) IsFailure() bool {
	switch e.Error {
	case "":
		return false
	case "MEMBER_ID_REQUIRED", "REBALANCE_IN_PROGRESS", "CONCURRENT_TRANSACTIONS":
		return e.IsInjected
	case "UNSUPPORTED_VERSION":
		return e.API != "ApiVersions"
	}
	return true
}

// rejections lists the errors of Produce that the producer cannot overcome by sending the records again.
var rejections = []string{
	"MESSAGE_TOO_LARGE", "RECORD_LIST_TOO_LARGE", "INVALID_RECORD", "INVALID_TIMESTAMP", "CORRUPT_MESSAGE", "POLICY_VIOLATION",
	"UNSUPPORTED_COMPRESSION_TYPE", "INVALID_REQUIRED_ACKS", "INVALID_TOPIC_EXCEPTION", "UNKNOWN_SERVER_ERROR",
}

// IsRejection reports whether the broker has refused records that the producer will not get accepted by retrying.
// With acks=0 every error counts, because the producer does not retry.
func (e *Event) IsRejection() bool {
	return e.API == "Produce" && e.Error != "" && !e.IsInjected && (e.Detail == NoAcks || slices.Contains(rejections, e.Error))
}
