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

// State is the content of a run's note and of _SUCCESS. Scripts read it, so its JSON names must not change.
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
	// Rows whose timestamps are not before Until, although the search put them into the range.
	RowsPastUntil int64 `json:"rows_past_until,omitempty"`
	// LacksSince is zero if the ranges reach the ends of the logs. Otherwise the records beyond the ranges were written
	// after this time, or this is when the first export of the series began.
	LacksSince time.Time `json:"lacks_since,omitzero"`
	// IsCompacted means that the export has passed offsets whose records compaction had removed.
	IsCompacted bool `json:"thinned,omitempty"`
	// HasUsedContext says that a row may depend on Context.
	HasUsedContext bool `json:"context_used,omitempty"`
	// Fork is why the export can never go on, or empty.
	Fork       string `json:"fork,omitempty"`
	FirstError string `json:"first_error,omitempty"`

	Partitions []Partition     `json:"partitions"` // The index is the partition's number.
	Gaps       []Gap           `json:"gaps"`
	Files      []File          `json:"files"`
	Schema     *columns.Schema `json:"schema"`
}

// Partition is the range of a partition. The offsets from Start to Next are done. End is not included.
type Partition struct {
	Partition int32 `json:"partition"`
	Start     int64 `json:"start"`
	Next      int64 `json:"next"`
	End       int64 `json:"end"`
	// Epoch is the leader epoch of the batch that has the offset before Next, or -1.
	Epoch int32 `json:"leader_epoch"`
	// Batch is that batch, unless compaction has removed its records.
	Batch position.BatchID `json:"last_batch,omitzero"`
	// Open has the outcomes of the transactions whose markers lie at or after Next. It is checked only if Epoch is known.
	Open position.Open `json:"open_transactions,omitzero"`
	// Compacted is set while the export lacks records that compaction has replaced with records at or after Next.
	Compacted position.CompactedRange `json:"thinned,omitzero"`
	// FollowsGap says that the log began at Next or later, and that no batch was read since.
	FollowsGap bool `json:"follows_gap,omitempty"`
	// IsOpenEnded means that the partition had no record at or after Until. So a later export may find another offset for that time.
	IsOpenEnded bool `json:"open_ended,omitempty"`
	// LogEnd is the high watermark at the start of the export, or 0 if End reaches it.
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

// isValid checks a stored state as far as a run relies on it.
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

// differsInSource says how the topic of s differs from that of the wanted export, or returns "".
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

// differsFrom says how s differs from the wanted export, or returns "".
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

// describe returns the state of a new export, whose partitions have no ranges yet.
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
