// Package quarantinestate lets DescribeLogDirs list, read and discard the records that replicas have cut
// off and quarantined. It uses a tagged field that other clients never send, and other brokers ignore.
package quarantinestate

import (
	"time"

	"github.com/moldau-broker/moldau/internal/tagged"
)

const (
	// Ask is a field of a request of version 2 or later.
	Ask tagged.Field[Request] = tagged.Quarantine
	// Listed is a field of each directory of the response, unless the request has an Action.
	Listed tagged.Field[List] = tagged.Quarantine
	// Done is a field of the response to a request with an Action.
	Done tagged.Field[Result] = tagged.Quarantine
)

// Action is what a request does with one tail. It needs the right ALTER on the cluster.
type Action string

// The actions.
const (
	Read    Action = "read" // It also needs the right READ on the topic's name.
	Discard Action = "discard"
)

// Request selects tails. An empty field selects all.
type Request struct {
	Topic string `json:"topic,omitempty"`
	ID    string `json:"id,omitempty"`
	// Action needs an ID.
	Action Action   `json:"action,omitempty"`
	At     Position `json:"at,omitzero"` // Where Read begins.
}

// MaxTails bounds List.Tails.
const MaxTails = 1000

// List has the selected tails of one directory, the oldest first.
type List struct {
	Tails []Tail `json:"tails,omitempty"`
	More  int    `json:"more,omitempty"` // How many are left out.
}

// Tail describes the records that one truncation has removed.
type Tail struct {
	ID        string `json:"id"`
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	First     int64  `json:"first_offset"`
	Last      int64  `json:"last_offset"`
	// HighWatermark is that of the replica. Records above it may have been committed, too.
	HighWatermark  int64     `json:"high_watermark"`
	Bytes          int64     `json:"bytes"`
	MissingOffsets int64     `json:"missing_offsets"` // They could not be kept.
	TruncatedAt    time.Time `json:"cut_at"`
	Until          time.Time `json:"until"`
	// Unfinished says that the truncation runs or was interrupted, so the replica may still have some of the records.
	Unfinished bool `json:"unfinished,omitempty"`
	// TopicDeleted says that the topic is gone. Another one may have its name.
	TopicDeleted bool `json:"topic_deleted,omitempty"`
}

// Position is a place in a tail. The zero value is its beginning.
type Position struct {
	Piece int   `json:"piece"`
	Byte  int64 `json:"byte"`
}

// Result is the result of an Action.
type Result struct {
	Error string `json:"error,omitempty"`

	Batches []byte `json:"batches,omitempty"` // Whole batches; maybe none.
	// GapFollows says that records after these are corrupt or were not kept.
	GapFollows bool     `json:"gap_follows,omitempty"`
	Next       Position `json:"next"`
	IsLast     bool     `json:"is_last,omitempty"`
}
