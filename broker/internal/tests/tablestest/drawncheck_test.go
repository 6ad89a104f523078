package tablestest

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/parquet-go/parquet-go"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/tagged/scrubstate"
	"github.com/moldau-broker/moldau/internal/tagged/tablestate"
	"github.com/moldau-broker/moldau/plugin/tables/plan"
)

// rawRow is a row of a table in the mode raw, or the record for it.
type rawRow struct {
	Value string `parquet:"value,optional"`
	Kafka struct {
		Partition int32  `parquet:"partition,optional"`
		Offset    int64  `parquet:"offset,optional"`
		Key       string `parquet:"key,optional"`
	} `parquet:"_kafka,optional"`
}

// countRows returns how often a table has each row.
func (d *drawing) countRows(h *plan.Head) map[rawRow]int {
	m, err := d.metadata(h.Metadata.Key)
	d.must(err)
	found, err := d.snapshot(m.Current())
	d.must(err)
	counts := map[rawRow]int{}
	for _, f := range found.files {
		data, err := d.get(f.Path)
		d.must(err)
		rows, err := parquet.Read[rawRow](bytes.NewReader(data), int64(len(data)))
		d.must(err)
		for _, r := range rows {
			counts[r]++
		}
	}
	return counts
}

// awaitCaughtUp requires that the table gets to the end of each partition, with no other help than resume.
func (d *drawing) awaitCaughtUp() (h *plan.Head) {
	d.await(func() error {
		if isDiverged, err := d.resumeIfDiverged(d.ctx()); isDiverged || err != nil {
			d.note("resume: %v", err)
			return errors.Join(err, errors.New("the table has diverged"))
		}
		topic, err := d.DescribeTopic(d.ctx(), "t")
		t, head, err2 := status(d.ctx(), d.admin, "t")
		if err := errors.Join(err, err2); err != nil {
			return err
		}
		for _, p := range topic.Partitions {
			if h = head; t.State() != tablestate.Running || h.Ends[p.Partition].Offset != p.EndOffset || len(p.InSync) != d.replicas {
				return fmt.Errorf("the table is %s (%s) at %+v, and its partition is %+v", t.State(), t.Trouble, h.Ends[p.Partition], p)
			}
		}
		return nil
	})
	return h
}

// check compares the table with what a consumer gets from each node.
func (d *drawing) check() {
	d.awaitCaughtUp()
	pass(10 * time.Second) // A table finds a fork at its end only with its next look.
	h := d.awaitCaughtUp()
	rows := d.countRows(h)
	hasCause := func(g plan.Gap) bool { return g.IsFork && d.isLossy || !g.IsFork && g.Compacted > 0 && d.wasPaused }
	if slices.ContainsFunc(h.Gaps, func(g plan.Gap) bool { return !hasCause(g) }) {
		d.t.Errorf("the table names a loss that cannot have happened: %+v", h.Gaps)
	}
	if d.badNode != 0 {
		d.scrub() // A consumer may get a bit that has flipped since the last check. A table may not.
	}
	for node := range int32(3) {
		records := d.readFrom(node + 1)
		if problems := d.compare(h, maps.Clone(rows), records); len(problems) > 0 {
			d.t.Fatalf("%d problems at node %d with the gaps %+v:\n%s", len(problems), node+1, h.Gaps, strings.Join(problems[:min(len(problems), 10)], "\n"))
		}
	}
	d.t.Logf("%d rows, %d forks", len(rows), len(h.Gaps))
}

// scrub requires that all corruption of the bad node is repaired.
func (d *drawing) scrub() {
	request := scrubstate.Request{Start: true, BytesPerSecond: -1}
	d.await(func() error {
		s := d.admin.Scrub(d.ctx(), []int32{int32(d.badNode)}, request)[0].Scrub
		if request.Start = request.Start && s == nil; s == nil || s.DoneReplicas < s.Replicas || s.Unread+s.Waiting+len(s.Corruption) > 0 {
			return fmt.Errorf("the scrub is at %+v", s)
		}
		return nil
	})
}

// readFrom lets a node lead, and returns its committed records.
func (d *drawing) readFrom(node int32) (records []testcluster.Record) {
	moves := map[client.TopicPartition][]int32{}
	for p := range int32(drawnPartitions) {
		moves[client.TopicPartition{Topic: "t", Partition: p}] = []int32{node, node%3 + 1, (node+1)%3 + 1}
	}
	d.await(func() error {
		_, err := d.admin.Reassign(d.ctx(), moves, true)
		_, err2 := d.admin.ElectLeaders(d.ctx(), kadm.ElectPreferredReplica, kadm.TopicsSet{"t": {0: {}, 1: {}}})
		topic, err3 := d.DescribeTopic(d.ctx(), "t")
		stable, err4 := d.admin.ListCommittedOffsets(d.ctx(), "t")
		for _, p := range topic.Partitions {
			if p.Leader != int(node) || len(p.InSync) != 3 || stable["t"][p.Partition].Offset != p.EndOffset {
				return fmt.Errorf("node %d does not lead three replicas without an open transaction: %+v", node, p)
			}
		}
		return errors.Join(err, err2, err3, err4)
	})
	d.await(func() (err error) {
		records, err = d.ReadRecords(d.ctx(), testcluster.RecordQuery{Topic: "t", CommittedOnly: true})
		return err
	})
	return records
}

// compare allows that a table has more than its topic in a fork, and nowhere less. It changes rows.
func (d *drawing) compare(h *plan.Head, rows map[rawRow]int, records []testcluster.Record) (problems []string) {
	isInFork := func(r rawRow) bool {
		return slices.ContainsFunc(h.Gaps, func(g plan.Gap) bool {
			return g.IsFork && g.Partition == r.Kafka.Partition && g.Start <= r.Kafka.Offset && r.Kafka.Offset < g.End
		})
	}
	copies := map[string]int{}
	for i, record := range records {
		r := rawRow{Value: string(record.Value)}
		r.Kafka.Partition, r.Kafka.Offset, r.Kafka.Key = record.Partition, record.Offset, string(record.Key)
		// The replica that the table has read may have been compacted earlier than this one.
		isReplaced := d.isCompacted && slices.ContainsFunc(records[i+1:], func(later testcluster.Record) bool {
			return later.Partition == record.Partition && bytes.Equal(later.Key, record.Key)
		})
		if n := rows[r]; n == 0 && !isReplaced || n > 1 && !isInFork(r) {
			problems = append(problems, fmt.Sprintf("the record %v has %d rows", r, n))
		}
		if strings.HasSuffix(r.Value, "abort") && (!d.isLossy || !strings.HasPrefix(r.Value, "old")) { // See the limits for that producer.
			problems = append(problems, fmt.Sprintf("a consumer gets the aborted record %v", r))
		}
		if copies[r.Value]++; copies[r.Value] > 1 && !d.isLossy {
			problems = append(problems, fmt.Sprintf("the record %v is a second copy", r))
		}
		delete(rows, r)
	}
	for r, n := range rows {
		mayBeReplaced := d.isCompacted && r.Kafka.Key != r.Value && n == 1 && !strings.HasSuffix(r.Value, "abort")
		if !isInFork(r) && !mayBeReplaced {
			problems = append(problems, fmt.Sprintf("the topic lacks the row %v", r))
		}
	}
	d.load.Acknowledged.Range(func(value, isReplaceable any) bool {
		if copies[value.(string)] == 0 && !d.isLossy && !(d.isCompacted && isReplaceable.(bool)) {
			problems = append(problems, fmt.Sprintf("the topic lacks the acknowledged record %s", value))
		}
		return true
	})
	if len(records) < 10 {
		problems = append(problems, "too few records were written")
	}
	return slices.Sorted(slices.Values(problems))
}
