package export

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/moldau-broker/moldau/internal/checkedread/position"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/rows/columns"
)

const stateVersion = 1

// State is the progress of an export, as each commit and the final _SUCCESS file store it. Scripts read it, so its JSON names must not change.
type State struct {
	Version  int          `json:"version"`
	ID       string       `json:"id"`              // Random. It is a part of the name of each file.
	After    string       `json:"after,omitempty"` // The ID of the export at whose ends this one begins.
	Cluster  string       `json:"cluster_id"`
	Topic    string       `json:"topic"`
	TopicID  string       `json:"topic_id"`
	Mode     columns.Mode `json:"mode"`
	Context  string       `json:"schema_context,omitempty"`
	From     Moment       `json:"from,omitzero"`
	Until    Moment       `json:"until,omitzero"`
	Begun    time.Time    `json:"begun"`
	Finished time.Time    `json:"finished,omitzero"`

	Rows          int64 `json:"rows"`
	ErrorRows     int64 `json:"error_rows"`
	PartialRows   int64 `json:"partial_rows"`     // Rows without an error whose columns lack a part of the record.
	RowsOutOfTime int64 `json:"rows_out_of_time"` // Rows whose timestamps lie before From.
	// RowsPastUntil counts the exported rows whose timestamps are at or after Until, although their offsets lie before the end offset.
	RowsPastUntil int64 `json:"rows_past_until,omitempty"`
	// LacksSince is a time after which all records beyond the export's end offsets were written. If no such time is known, it is when the
	// first export of the series (exports chained with --after) began. It is zero if each end offset is the partition's high watermark.
	LacksSince time.Time `json:"lacks_since,omitzero"`
	// IsCompacted means that the export has passed offsets whose records compaction had removed.
	IsCompacted bool `json:"thinned,omitempty"`
	// HasUsedContext means that the export has looked up a schema in the registry context Context, so a resumed run must use the same context.
	HasUsedContext bool `json:"context_used,omitempty"`
	// Fork is empty, or the error message that ended the export for good because the log has lost or replaced exported records.
	Fork       string `json:"fork,omitempty"`
	FirstError string `json:"first_error,omitempty"`

	Partitions []Partition     `json:"partitions"` // The index is the partition's number.
	Gaps       []Gap           `json:"gaps"`
	Files      []File          `json:"files"`
	Schema     *columns.Schema `json:"schema"`
}

// Partition is the export's progress in one partition. The export covers the offsets [Start, End), and has finished [Start, Next).
type Partition struct {
	Partition int32 `json:"partition"`
	Start     int64 `json:"start"`
	Next      int64 `json:"next"`
	End       int64 `json:"end"`
	// Epoch is the leader epoch of the batch that holds the offset Next-1, or -1 if that is unknown.
	Epoch int32 `json:"leader_epoch"`
	// ReadEpoch is the epoch of the leader that confirmed the offset Next. Only later truncations of the log concern the export.
	// It is nil in the state of an older release.
	ReadEpoch *int32 `json:"read_epoch,omitempty"`
	// Batch identifies the batch that holds the offset Next-1. It is zero if compaction has removed that batch's records.
	Batch position.BatchID `json:"last_batch,omitzero"`
	// Open has the outcomes of the transactions whose markers lie at or after Next.
	Open position.Open `json:"open_transactions,omitzero"`
	// Compacted is set if compaction has removed records below Next, and the newer records with their keys may lie at or after Next.
	Compacted position.CompactedRange `json:"thinned,omitzero"`
	// FollowsGap means that the log start offset was at or above Next when it was last seen, and that the export has read no batch since.
	FollowsGap bool `json:"follows_gap,omitempty"`
	// IsOpenEnded means that the partition had no record at or after Until. So a later export may find another offset for that time.
	IsOpenEnded bool `json:"open_ended,omitempty"`
	// LogEnd is the high watermark when the export began, if that was above End. Otherwise it is 0.
	LogEnd int64 `json:"log_end,omitempty"`
}

// Gap is a range of offsets whose records were deleted or lost before the export read them. End is not included.
type Gap struct {
	Partition int32 `json:"partition"`
	Start     int64 `json:"start"`
	End       int64 `json:"end"`
	// IsUnsent means that the leader sent nothing for these offsets, and gave no reason. See [ErrUnsent].
	IsUnsent bool `json:"unsent,omitempty"`
}

func (g Gap) String() string {
	return fmt.Sprintf("offsets %d to %d of partition %d", g.Start, g.End-1, g.Partition)
}

// File is a Parquet file of the export.
type File struct {
	Name     string `json:"name"`
	Rows     int64  `json:"rows"`
	Bytes    int64  `json:"bytes"`
	SchemaID int32  `json:"schema_id"` // The id of the export's own schema, not of one in the registry.
	CRC32    uint32 `json:"crc32"`     // IEEE, of all bytes.
}

// isValid reports whether a state read from the destination has the version, offsets, schema and file names that a run relies on.
func (s *State) isValid() bool {
	for i, p := range s.Partitions {
		if int(p.Partition) != i || p.Start < 0 || p.Next < p.Start || p.End < p.Next {
			return false
		}
	}
	return s.Version == stateVersion && s.ID != "" && s.Schema != nil && !slices.ContainsFunc(s.Files, func(f File) bool { return !isPartName(f.Name) })
}

func (s *State) progress() (done, total int64) {
	for _, p := range s.Partitions {
		done, total = done+p.Next-p.Start, total+p.End-p.Start
	}
	return done, total
}

func (s *State) differsInSource(wanted *State) string {
	switch {
	case s.Topic != wanted.Topic:
		return fmt.Sprintf("of the topic %q", s.Topic)
	case s.Cluster != wanted.Cluster:
		return fmt.Sprintf("from the cluster %q", s.Cluster)
	case s.TopicID != wanted.TopicID:
		return "of an earlier topic with this name"
	}
	return ""
}

func (s *State) differsFrom(wanted *State) string {
	isSame := func(a, b Moment) bool { return a.Text == b.Text || a.Time.Equal(b.Time) }
	switch {
	case s.differsInSource(wanted) != "":
		return s.differsInSource(wanted)
	case s.After != wanted.After:
		return "with another --after"
	case s.Mode != wanted.Mode:
		return fmt.Sprintf("with --mode %q", s.Mode)
	case s.Context != "" && s.Context != wanted.Context:
		return fmt.Sprintf("with --schema-context %q", s.Context)
	case s.HasUsedContext && cmp.Or(s.Context, ".") != cmp.Or(wanted.Context, "."):
		return "which has used schemas of the default context"
	case !isSame(s.From, wanted.From) || !isSame(s.Until, wanted.Until):
		return fmt.Sprintf("from %q until %q", cmp.Or(s.From.Text, "the beginning"), cmp.Or(s.Until.Text, "the end"))
	}
	return ""
}

// describe returns the state of a new export. It does not choose the partitions' offsets; findRanges does.
func describe(ctx context.Context, o Options) (*State, error) {
	ctx, cancel := context.WithTimeout(ctx, o.Cluster.Timeout)
	defer cancel()
	cluster, topic, err := findTopic(ctx, o.Cluster, client.AnyBroker, o.Topic)
	if err != nil {
		return nil, err
	}
	return &State{
		Version: stateVersion, ID: randomName(), Cluster: cluster, Topic: o.Topic, TopicID: kadm.TopicID(topic.TopicID).String(), Mode: o.Mode, Context: o.SchemaContext, From: o.From, Until: o.Until,
		Begun: now(), Partitions: make([]Partition, len(topic.Partitions)), Gaps: []Gap{}, Files: []File{}, Schema: columns.NewSchema(o.Mode),
	}, nil
}

func now() time.Time { return time.Now().UTC().Truncate(time.Second) }
