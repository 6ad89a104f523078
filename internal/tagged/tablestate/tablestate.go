// Package tablestate has the tagged field (KIP-482) of DescribeCluster with which `moldau tables` talks to the service
// of a broker. Each broker knows all tables, but only the lag and the troubles of the partitions that it leads.
// Apache Kafka, and a broker without moldau.tables.url, answer without the field.
package tablestate

import (
	"encoding/json"
	"slices"

	"github.com/moldau-broker/moldau/internal/tagged"
)

// The field in the request and in the response.
const (
	RequestField tagged.Field[Request] = tagged.Tables
	ReplyField   tagged.Field[Reply]   = tagged.Tables
)

// Action is what a client asks for. Each needs the right Read on the topic.
type Action string

// The actions. Each but Preview answers as Status does.
const (
	Status  Action = "status"  // Without a topic: all tables that the client may read.
	Flush   Action = "flush"   // Commits now, and waits a few seconds for that.
	Check   Action = "check"   // Fails unless the store has all files of the current snapshot. It reads no data file.
	Preview Action = "preview" // Converts the newest records that this broker leads, and stores nothing.
	Resume  Action = "resume"  // Also needs AlterConfigs.
	Drop    Action = "drop"    // Also needs Delete. The topic must not ask for the table.
)

// Request is a question to one broker.
type Request struct {
	Action Action `json:"action"`
	Topic  string `json:"topic,omitzero"`
	Mode   string `json:"mode,omitzero"` // For Preview.
	// TableID is for Resume and Drop, so that they hit the table which the user has seen.
	TableID string `json:"table_id,omitzero"`
	// OnlyCheck lets Resume and Drop check the rights and the table, and change nothing.
	OnlyCheck bool `json:"only_check,omitzero"`
	// OnlyTakeOver keeps Resume from passing a fork. The user has only agreed to take the table from another cluster.
	OnlyTakeOver bool `json:"only_take_over,omitzero"`
	// FromStart lets Resume pass a fork whose start is not found yet.
	FromStart bool `json:"from_start,omitzero"`
	// KeepsFiles is for Drop. A broker has told the user that no file is deleted, and the others may see no reason for that.
	KeepsFiles bool `json:"keeps_files,omitzero"`
}

// Reply is the answer of one broker.
type Reply struct {
	Error string `json:"error,omitzero"`
	// IsTemporary means that the same request may succeed soon.
	IsTemporary bool `json:"is_temporary,omitzero"`

	URL     string  `json:"url,omitzero"` // moldau.tables.url, which has no secret.
	Tables  []Table `json:"tables,omitempty"`
	Preview *Sample `json:"preview,omitempty"`
}

// Table is a table, or a topic that waits for one. A topic has two if its earlier namesake's table still exists.
type Table struct {
	Name  string `json:"name"`
	Topic string `json:"topic"`
	// Mode is the topic's moldau.table. It is "off" if the topic is gone.
	Mode string `json:"mode"`
	// IsTopicDeleted means that the table lacks for good what the topic had behind its ends. Nobody knows how much that is.
	IsTopicDeleted bool `json:"is_topic_deleted,omitzero"`

	ID         string `json:"id,omitzero"` // Empty while there is no table.
	Location   string `json:"location,omitzero"`
	Serial     int64  `json:"serial"` // Rises with each change.
	UpdatedAt  int64  `json:"updated_at_ms"`
	Rows       int64  `json:"rows"`
	ErrorRows  int64  `json:"error_rows"`
	Files      int64  `json:"files"`
	Bytes      int64  `json:"bytes"`
	GapOffsets int64  `json:"gap_offsets"`
	// PartialRows counts the appended rows whose columns lack a part of the record. Warnings names the columns and the reasons.
	PartialRows int64    `json:"partial_rows"`
	Warnings    []string `json:"warnings,omitempty"`
	// Head is a plan.Head. It is set only if the request names the topic.
	Head json.RawMessage `json:"head,omitempty"`

	LagOffsets int64   `json:"lag_offsets"`
	LagSeconds float64 `json:"lag_seconds"`
	// Confirmed has the ends for which a leader has just found that its log has the table's history. An end alone proves
	// nothing, because the log may have other records below it. It is set only if the request names the topic.
	Confirmed []End `json:"confirmed,omitempty"`
	// Cause is a keeper.Cause, and Trouble says more. Both are empty if all is well.
	Cause   string `json:"cause,omitzero"`
	Trouble string `json:"trouble,omitzero"`
}

// End is the first offset of a partition that a table lacks, with the epoch of a leader.
type End struct {
	Partition   int32 `json:"partition"`
	Offset      int64 `json:"offset"`
	LeaderEpoch int32 `json:"leader_epoch"`
}

// Reaches reports whether a table is known to have all records below an end. An older leader may not know of a fork.
func (t Table) Reaches(want End) bool {
	return slices.ContainsFunc(t.Confirmed, func(e End) bool {
		return e.Partition == want.Partition && e.Offset >= want.Offset && e.LeaderEpoch >= want.LeaderEpoch
	})
}

// Sample is what some records would make of a table.
type Sample struct {
	Name       string   `json:"name"`
	Mode       string   `json:"mode"` // If the request has none: the table's own, or else "schema".
	Columns    []Column `json:"columns"`
	Rows       int      `json:"rows"`
	ErrorRows  int      `json:"error_rows"`
	FirstError string   `json:"first_error,omitzero"`
	// PartialRows and Warnings are as in Table.
	PartialRows int64    `json:"partial_rows"`
	Warnings    []string `json:"warnings,omitempty"`
}

// Column is a top column.
type Column struct {
	Name string `json:"name"`
	Type string `json:"type"`
}

// The results of Table.State.
const (
	Running  = "running"
	Starting = "starting" // There is no table yet.
	Off      = "off"
	Ended    = "ended"   // Its topic was deleted.
	Waiting  = "waiting" // It goes on by itself when the cause is gone.
	Stopped  = "stopped" // It needs a person.
)

// State sums up a table in one word.
func (t Table) State() string {
	switch {
	case t.Cause == "diverged" || t.Cause == "name" || t.Cause == "restore" || t.Cause == "copy":
		return Stopped
	case t.Trouble != "":
		return Waiting
	case t.IsTopicDeleted:
		return Ended
	case t.Mode == "off":
		return Off
	case t.ID == "":
		return Starting
	}
	return Running
}
