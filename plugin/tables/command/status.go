package command

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/internal/checkedread/position"
	"github.com/moldau-broker/moldau/internal/tagged/tablestate"
	"github.com/moldau-broker/moldau/plugin/tables/plan"
	"github.com/moldau-broker/moldau/protocol/config"
)

// Status describes one table in the JSON output of `moldau tables status`.
type Status struct {
	tablestate.Table
	State     string          `json:"state"`
	Ends      map[int32]int64 `json:"ends,omitempty"`
	Gaps      []plan.Gap      `json:"gaps,omitempty"`
	Forgotten []string        `json:"forgotten,omitempty"`
}

// Describe returns a table's status, and notes for the user. Details such as missed offsets are included only if table.Head is set.
func Describe(table tablestate.Table) (s Status, notes []string) {
	table.Confirmed = nil
	if s = (Status{Table: table, State: table.State()}); s.Trouble != "" {
		notes = append(notes, fmt.Sprintf("%s (%s): %s", s.Topic, s.Cause, s.Trouble))
	}
	if s.PartialRows > 0 {
		notes = append(notes, DescribePartialRows(fmt.Sprintf("%s: %d records", s.Topic, s.PartialRows), s.Warnings))
	}
	if s.IsTopicDeleted {
		notes = append(notes, s.Topic+": the topic was deleted, and the table lacks the records that it had not read by then, if any")
	}
	if h, err := plan.DecodeHead(s.Head); err == nil {
		s.Head, s.Ends, s.Gaps, notes = nil, map[int32]int64{}, h.Gaps, append(notes, "location: "+s.Location)
		s.Forgotten, notes = h.Forgotten, append(notes, DescribeForgotten(h.Forgotten)...)
		for p, end := range h.Ends {
			s.Ends[p] = end.Offset
		}
		for _, p := range slices.Sorted(maps.Keys(h.Diverged)) {
			notes = append(notes, fmt.Sprintf("partition %d: the offsets %d to %d may have rows that the topic has lost or aborted", p, h.Diverged[p].Offset, h.Ends[p].Offset-1))
		}
		for _, g := range h.Gaps {
			notes = append(notes, describeGap(g))
		}
		notes = append(notes, describeUndatedCompaction(h.Ends)...)
	}
	return s, notes
}

func describeGap(g plan.Gap) string {
	offsets := fmt.Sprintf("the offsets %d to %d", g.Start, g.End-1)
	switch {
	case g.IsFork:
		return fmt.Sprintf("partition %d: %s may have rows that the topic has lost or aborted, and a second row", g.Partition, offsets)
	case g.Compacted > 0:
		return fmt.Sprintf("partition %d: compaction removed %d of %s before the table read them; compaction waits only for a table "+
			"that is on, for at most %s, and never at the source of a mirror", g.Partition, g.Compacted, offsets, config.CompactionHold)
	}
	return fmt.Sprintf("partition %d: %s were deleted or lost before the table read them", g.Partition, offsets)
}

func describeUndatedCompaction(ends map[int32]position.End) (notes []string) {
	for _, p := range slices.Sorted(maps.Keys(ends)) {
		if end := ends[p]; end.HasUndatedCompaction() {
			notes = append(notes, fmt.Sprintf("partition %d: the mirror copied the offsets %d to %d after the table was enabled; "+
				"records that its source had compacted by then have no row, and do not count as a gap",
				p, end.Baseline.End, end.Baseline.SourceEnd-1))
		}
	}
	return notes
}

// DescribeForgotten returns a note for the user about each folder that holds an earlier table of the topic; see [Report.Forgotten].
func DescribeForgotten(folders []string) (notes []string) {
	for _, folder := range folders {
		notes = append(notes, "the folder "+folder+" had an earlier table of this topic, which this cluster does not know; it may have rows that this table lacks")
	}
	return notes
}

// DescribePartialRows returns a note about records that did not fit the table's columns completely. The note begins with the text in
// the parameter records, such as "3 records", and ends with the warnings, one on each line.
func DescribePartialRows(records string, warnings []string) string {
	return strings.Join(append([]string{records + " do not fit their columns completely; their rows have the original bytes in _kafka.raw"}, warnings...), "\n  ")
}
