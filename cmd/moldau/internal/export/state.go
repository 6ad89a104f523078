package export

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/table/columns"
)

const stateVersion = 1

// State is the content of _export.json and of _SUCCESS. docs/guide/export.md describes it for scripts.
type State struct {
	Version  int          `json:"version"`
	Run      string       `json:"run"` // The mark of the run that may write.
	Cluster  string       `json:"cluster_id"`
	Topic    string       `json:"topic"`
	TopicID  string       `json:"topic_id"`
	Mode     columns.Mode `json:"mode"`
	From     Moment       `json:"from,omitzero"`
	Until    Moment       `json:"until,omitzero"`
	Begun    time.Time    `json:"begun"`
	Finished time.Time    `json:"finished,omitzero"`

	Rows          int64  `json:"rows"`
	ErrorRows     int64  `json:"error_rows"`
	PartialRows   int64  `json:"partial_rows"`     // They have no error, but their columns lack a part of the record.
	RowsOutOfTime int64  `json:"rows_out_of_time"` // Their timestamps lie outside of From and Until.
	FirstError    string `json:"first_error,omitempty"`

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
}

// Gap is a range of offsets whose records were deleted before the export read them. End is not included.
type Gap struct {
	Partition int32 `json:"partition"`
	Start     int64 `json:"start"`
	End       int64 `json:"end"`
}

func (g Gap) String() string {
	return fmt.Sprintf("offsets %d to %d of partition %d", g.Start, g.End-1, g.Partition)
}

// File is a Parquet file of the export.
type File struct {
	Name     string `json:"name"`
	Rows     int64  `json:"rows"`
	Bytes    int64  `json:"bytes"`
	SchemaID int32  `json:"schema_id"` // Of the export's own schemas, not of the registry's.
}

// isValid checks a stored state as far as a run relies on it.
func (s *State) isValid() bool {
	for i, p := range s.Partitions {
		if int(p.Partition) != i || p.Start < 0 || p.Next < p.Start || p.End < p.Next {
			return false
		}
	}
	return s.Version == stateVersion && s.Schema != nil && !slices.ContainsFunc(s.Files, func(f File) bool { return !isPartName(f.Name) })
}

func (s *State) progress() (done, total int64) {
	for _, p := range s.Partitions {
		done, total = done+p.Next-p.Start, total+p.End-p.Start
	}
	return done, total
}

// differsFrom says how s differs from the wanted export, or returns "".
func (s *State) differsFrom(wanted *State) string {
	isSame := func(a, b Moment) bool { return a.Text == b.Text || a.Time.Equal(b.Time) }
	switch {
	case s.Topic != wanted.Topic:
		return fmt.Sprintf("of the topic %q", s.Topic)
	case s.Cluster != wanted.Cluster:
		return fmt.Sprintf("from the cluster %q", s.Cluster)
	case s.TopicID != wanted.TopicID:
		return "of an earlier topic with this name"
	case s.Mode != wanted.Mode:
		return fmt.Sprintf("with --mode %q", s.Mode)
	case !isSame(s.From, wanted.From) || !isSame(s.Until, wanted.Until):
		return fmt.Sprintf("from %q until %q", cmp.Or(s.From.Text, "the beginning"), cmp.Or(s.Until.Text, "the end"))
	}
	return ""
}

// describe returns the state of a new export, whose partitions have no ranges yet.
func describe(ctx context.Context, o Options) (*State, error) {
	ctx, cancel := context.WithTimeout(ctx, o.Cluster.Timeout)
	defer cancel()
	cluster, topic, err := findTopic(ctx, o.Cluster, o.Topic)
	if err != nil {
		return nil, err
	}
	return &State{
		Version: stateVersion, Cluster: cluster, Topic: o.Topic, TopicID: kadm.TopicID(topic.TopicID).String(), Mode: o.Mode, From: o.From, Until: o.Until,
		Begun: now(), Partitions: make([]Partition, len(topic.Partitions)), Gaps: []Gap{}, Files: []File{}, Schema: columns.NewSchema(o.Mode),
	}, nil
}

func now() time.Time { return time.Now().UTC().Truncate(time.Second) }

// findRanges fixes the offsets of the export. A time stands for the first offset whose record has that time or a later
// one. So two exports that meet at a time have each record once, also if timestamps are out of order.
func (s *State) findRanges(ctx context.Context, cl *client.Client, warn func(string)) error {
	partitions := make([]client.TopicPartition, len(s.Partitions))
	for i := range partitions {
		partitions[i] = client.TopicPartition{Topic: s.Topic, Partition: int32(i)}
	}
	// The ends come first. If a time then has no offset, all records below the end are older.
	questions := [...]int64{client.Latest, client.Earliest, s.From.Time.UnixMilli(), s.Until.Time.UnixMilli()}
	var answers [len(questions)]map[client.TopicPartition]client.OffsetLookupResult
	for i, timestamp := range questions {
		if i >= 2 && timestamp < 0 {
			continue
		}
		var err error
		if answers[i], err = cl.OffsetsForTimestamp(ctx, partitions, timestamp); err != nil {
			return err
		}
		for _, p := range partitions {
			if found, ok := answers[i][p]; !ok || found.Err != nil {
				return fmt.Errorf("finding the offsets of partition %d: %w", p.Partition, cmp.Or[error](found.Err, kerr.UnknownTopicOrPartition))
			}
		}
	}
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	stables, err := cl.ListCommittedOffsets(ctx, s.Topic)
	if err = cmp.Or(err, stables.Error()); err != nil {
		return fmt.Errorf("finding the ends of the committed records: %w", err)
	}

	var shortened, open, wild []int32
	for i, p := range partitions {
		high, first := answers[0][p].At, answers[1][p].At
		offsetOf := func(found client.OffsetLookupResult) int64 {
			if found.At < 0 {
				return high
			}
			if found.TimestampMs > s.Begun.Add(time.Hour).UnixMilli() && !slices.Contains(wild, p.Partition) {
				wild = append(wild, p.Partition)
			}
			return found.At
		}
		start, end := first, high
		if answers[2] != nil {
			if start = max(offsetOf(answers[2][p]), first); start == first && first > 0 {
				shortened = append(shortened, p.Partition)
			}
		}
		if answers[3] != nil {
			end = offsetOf(answers[3][p])
		}
		stable, ok := stables.Lookup(s.Topic, p.Partition)
		if !ok || min(first, high, stable.Offset) < 0 {
			return fmt.Errorf("the leader of partition %d does not tell its offsets", p.Partition)
		}
		if end > max(stable.Offset, start) {
			open, end = append(open, p.Partition), stable.Offset
		}
		s.Partitions[i] = Partition{p.Partition, start, start, max(start, end)}
	}
	if len(open) > 0 && !s.Until.Time.IsZero() && s.Until.Time.Before(time.Now()) { // The next range would not have these records.
		return fmt.Errorf("a transaction in the range is still open, in the partitions %v; try again when it has ended", open)
	}
	for _, w := range []struct {
		partitions []int32
		text       string
	}{
		{open, "a transaction is open, and the export ends before it"},
		{shortened, "the oldest record is not older than --from, so retention may have deleted the beginning of the range"},
		{wild, "the range begins or ends at a record whose timestamp lies in the future; check the clocks of the producers"},
	} {
		if len(w.partitions) > 0 {
			warn(fmt.Sprintf("in the partitions %v %s", w.partitions, w.text))
		}
	}
	if s.Until.Time.After(time.Now()) {
		warn("--until lies in the future, and the export has only the records that are there now")
	}
	return nil
}
