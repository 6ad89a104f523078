package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/client/recordtext"
	"github.com/moldau-broker/moldau/internal/units"
)

// topicReader prints the records of a topic. It stops at the given end offsets, or keeps reading if
// there are none.
type topicReader struct {
	topic      string
	partitions []int32 // Empty for all.
	layout     recordFormatter
	committed  bool // Skip records of open and aborted transactions.
	decoding   recordDecoding
	out        *bufio.Writer
	notes      io.Writer
	escapes    bool // The output is a terminal, which a record must not control.
	max        int64
	seen       int64
	written    map[int32]*kgo.Record // The last record of each partition that the output has taken.
	ends       map[int32]int64       // End offset per partition; nil means read forever.
	held       heldBackWatch
	logStarts  map[int32]int64 // Of a group that reads up to ends.
	gaps       client.GapWatch
	skipped    int64 // The offsets in all gaps.

	// mu guards the fields that the consumer group's rebalance callbacks change.
	mu struct {
		sync.Mutex

		// assigned is true while the assigned partitions and their start offsets are known.
		assigned bool
		// next maps each assigned partition to the next offset to read. Partitions that were read to the
		// end are left out.
		next map[int32]int64
	}
}

func newTopicReader(topic string, layout recordFormatter, f consumeFlags, cmd *cobra.Command) *topicReader {
	newOutput := recordtext.NewOutput
	if f.group != "" {
		newOutput = recordtext.NewGroupOutput
	}
	return &topicReader{
		topic: topic, partitions: f.partitions, layout: layout, committed: f.committed, max: f.max, written: map[int32]*kgo.Record{},
		out: newOutput(cmd.Context(), cmd.OutOrStdout()), notes: cmd.ErrOrStderr(), escapes: isTerminal(cmd.OutOrStdout()),
	}
}

// setEndOffsets sets the offsets at which the reader stops. alone must be true if the reader is not
// in a consumer group. In that case, setEndOffsets also assigns the partitions in starts to the
// reader, at those start offsets.
func (r *topicReader) setEndOffsets(starts, ends map[int32]int64, alone bool) {
	r.ends = ends
	if alone {
		r.assignPartitions(starts)
	} else {
		r.logStarts = starts
	}
}

// assignPartitions assigns partitions to the reader, with the given start offsets.
func (r *topicReader) assignPartitions(starts map[int32]int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.next == nil {
		r.mu.next = map[int32]int64{}
	}
	for p, at := range starts {
		if end, ok := r.ends[p]; ok && at < end {
			r.mu.next[p] = at
		}
	}
	r.mu.assigned = true
}

// rebalanceCallbackOptions returns the client options that keep the reader informed of its consumer group
// assignment.
func (r *topicReader) rebalanceCallbackOptions() []kgo.Opt {
	given := func(_ context.Context, _ *kgo.Client, parts map[string][]int32) {
		if len(parts[r.topic]) == 0 {
			r.assignPartitions(nil)
			return
		}
		r.unassignPartitions(nil) // The assignment is incomplete until the committed offsets are fetched.
	}
	taken := func(_ context.Context, _ *kgo.Client, parts map[string][]int32) { r.unassignPartitions(parts[r.topic]) }
	fetched := func(_ context.Context, at map[string]map[int32]kgo.Offset) (map[string]map[int32]kgo.Offset, error) {
		starts := map[int32]int64{}
		for p, offset := range at[r.topic] {
			switch exact := offset.EpochOffset().Offset; exact {
			case -1: // The group has no offset and starts at the end.
			case -2:
				starts[p] = r.logStarts[p]
			default:
				starts[p] = max(exact, r.logStarts[p])
				r.addGap(p, exact, starts[p]) // If the log is empty, the reader ends before its first fetch.
			}
		}
		r.assignPartitions(starts)
		return at, nil
	}
	return []kgo.Opt{
		kgo.OnPartitionsAssigned(given), kgo.OnPartitionsRevoked(taken), kgo.OnPartitionsLost(taken), kgo.AdjustFetchOffsetsFn(fetched),
	}
}

// unassignPartitions removes partitions from the reader's assignment. The reader then waits for the consumer
// group to send a new assignment.
func (r *topicReader) unassignPartitions(parts []int32) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.assigned = false
	for _, p := range parts {
		delete(r.mu.next, p)
	}
}

// setNextOffset records the next offset to read in a partition.
func (r *topicReader) setNextOffset(partition int32, next int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, ok := r.mu.next[partition]; !ok {
		return
	}
	r.mu.next[partition] = next
	if next >= r.ends[partition] {
		delete(r.mu.next, partition)
	}
}

// nextOffsetsToRead returns the next offset of each partition that is not at its end.
func (r *topicReader) nextOffsetsToRead() (next map[int32]int64, assigned bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return maps.Clone(r.mu.next), r.mu.assigned
}

// hasReachedLimit reports whether the reader has printed as many records as --max-messages allows.
func (r *topicReader) hasReachedLimit() bool { return r.max > 0 && r.seen >= r.max }

// isDone reports whether the reader has read the maximum number of records, or has reached the end
// offset of every assigned partition.
func (r *topicReader) isDone() bool {
	if r.hasReachedLimit() {
		return true
	}
	if r.ends == nil {
		return false
	}
	next, assigned := r.nextOffsetsToRead()
	return assigned && len(next) == 0
}

// pollAndPrintRecords prints records until it reaches the record limit or the end offsets. patience
// is a timeout: the function fails if it has not reached the end offsets and makes no progress for
// that long.
func (r *topicReader) pollAndPrintRecords(ctx context.Context, cl *kgo.Client, patience time.Duration) error {
	var poller client.Poller
	heard := time.Now()
	for !r.isDone() {
		poll, cancel := context.WithTimeout(ctx, time.Second)
		fs := poller.Poll(poll, cl)
		cancel()
		r.reportGaps(ctx, cl, fs)
		if ctx.Err() != nil && r.ends != nil {
			return errors.New("interrupted before the end of the topic")
		} else if ctx.Err() != nil {
			return nil // An interrupt is the normal end of --follow.
		}
		if err := r.printRecords(ctx, fs); err != nil {
			return err
		}
		// The error comes after the records, because a poll returns it together with the records before it.
		if err := r.firstFetchError(fs); err != nil && !r.hasReachedLimit() {
			return err
		}
		r.watchHeldBack(ctx, cl)
		next, assigned := r.nextOffsetsToRead()
		switch {
		case fs.NumRecords() > 0 || r.ends == nil || !assigned:
			heard = time.Now()
			continue
		case r.checkForUnreadRecords(ctx, cl, next, patience):
			heard = time.Now()
		}
		if time.Since(heard) >= patience {
			return r.timeoutError(patience)
		}
	}
	if r.ends == nil {
		return nil
	}
	if !r.hasReachedLimit() {
		r.reportGaps(ctx, cl, nil)
	}
	if r.skipped > 0 {
		return fmt.Errorf("the output lacks up to %s that the topic has deleted", units.Count(r.skipped, "record"))
	}
	return nil
}

func (r *topicReader) addGap(partition int32, from, end int64) {
	r.gaps.Add(client.Gap{TopicPartition: client.TopicPartition{Topic: r.topic, Partition: partition}, From: from, End: end})
}

// reportGaps warns of the deleted records before the end offsets. A group commits past them, so that it fails only once.
func (r *topicReader) reportGaps(ctx context.Context, cl *kgo.Client, polled kgo.Fetches) {
	for _, g := range r.gaps.Take(ctx, cl, polled) {
		if r.ends != nil {
			g.End = min(g.End, max(r.ends[g.Partition], r.logStarts[g.Partition]))
		}
		if g.From >= g.End {
			continue
		}
		fmt.Fprintln(r.notes, g)
		r.skipped += g.End - g.From
		if last := r.written[g.Partition]; last == nil || last.Offset < g.End {
			r.written[g.Partition] = &kgo.Record{Topic: r.topic, Partition: g.Partition, Offset: g.End - 1, LeaderEpoch: -1}
		}
	}
}

// firstFetchError returns the first error of a poll, or nil. It ignores the timeout of an empty poll.
func (r *topicReader) firstFetchError(fs kgo.Fetches) error {
	for _, e := range fs.Errors() {
		if !errors.Is(e.Err, context.DeadlineExceeded) {
			return fmt.Errorf("reading partition %d of %s: %w", e.Partition, r.topic, e.Err)
		}
	}
	return nil
}

// printRecords prints the records that one poll of the Kafka client returned.
func (r *topicReader) printRecords(ctx context.Context, fs kgo.Fetches) (err error) {
	printed := map[int32]*kgo.Record{}
	fs.EachPartition(func(p kgo.FetchTopicPartition) {
		end, hasEnd := r.ends[p.Partition]
		var last *kgo.Record
		for _, rec := range p.Records {
			isPastEnd := r.ends != nil && (!hasEnd || rec.Offset >= end) // The end offset was captured at startup.
			if err != nil || isPastEnd || r.hasReachedLimit() {
				break
			}
			if err = r.printRecord(ctx, rec); err == nil {
				last = rec
			}
		}
		if last != nil {
			printed[p.Partition] = last
			r.setNextOffset(p.Partition, last.Offset+1)
		}
	})
	if err := r.out.Flush(); err != nil {
		return err
	}
	maps.Copy(r.written, printed)
	return err
}

func (r *topicReader) printRecord(ctx context.Context, rec *kgo.Record) error {
	if rec.Attrs.IsControl() {
		return nil
	}
	rec, decoded, err := r.decoding.apply(ctx, rec)
	if rec == nil {
		return err
	}
	r.seen++
	text := r.layout(r.out.AvailableBuffer(), rec, decoded)
	if r.escapes {
		text = appendForTerminal(nil, text)
	}
	_, err = r.out.Write(text)
	return err
}

// timeoutError returns an error that lists the partitions that were not read up to their end
// offset.
func (r *topicReader) timeoutError(patience time.Duration) error {
	next, _ := r.nextOffsetsToRead()
	var all []string
	for _, p := range slices.Sorted(maps.Keys(next)) {
		all = append(all, fmt.Sprintf("partition %d has reached offset %d of %d", p, next[p], r.ends[p]))
	}
	return fmt.Errorf("no response from the leaders of %s within %v (--timeout): %s", r.topic, patience, strings.Join(all, ", "))
}
