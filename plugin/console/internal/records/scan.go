// Package records reads, filters, decodes and exports the records of a topic for the web console.
//
// The console runs in the broker's process, so it must use little memory and CPU, whatever a topic
// contains. For this reason the package does not use a Kafka consumer, which decompresses whole
// batches. Instead it sends individual Fetch requests (fetch.go). It decompresses each batch as a
// stream, and keeps only the beginning of large keys, values and headers (batch.go).
//
// Start reading at Scanner.Next. It merges the records of several partitions by timestamp. It stops when
// it has a full page of records, or when it has processed Query.BudgetBytes bytes. It also returns the
// offset ranges that are still unread. If the caller calls it again, or scans those ranges later, it gets
// each matching record exactly once, and in offset order within a partition.
package records

import (
	"cmp"
	"context"
	"slices"

	"github.com/moldau-broker/moldau/internal/client/serde"
)

const (
	// DefaultBudgetBytes is the default limit on the bytes that one step of a scan processes. Processing
	// that much data takes about 30 ms.
	DefaultBudgetBytes = 24 << 20
	// A scan limits its work by counting the bytes that it processes. To account for CPU overhead, it
	// adds fetchCostBytes to the count for each fetch, and fieldCostBytes for each key or value.
	fetchCostBytes, fieldCostBytes = 64 << 10, 48
	// The size of a partition's fetches grows from firstFetchBytes to maxFetchBytes. The first fetch
	// is small because most pages need only a few records from each partition.
	firstFetchBytes, fetchGrowth, maxFetchBytes = 16 << 10, 4, 1 << 20
)

// OffsetRange is the offsets of a partition from Start up to, but not including, End.
type OffsetRange struct {
	Partition  int32
	Start, End int64
}

// Len returns the number of offsets.
func (r OffsetRange) Len() int64 { return max(r.End-r.Start, 0) }

// Query describes one page of records.
type Query struct {
	Ranges      []OffsetRange
	NewestFirst bool
	Filter      Filter
	Decoder     *serde.Decoder // Nil decodes nothing.
	Limit       int            // The maximum number of records.
	KeepBytes   int            // Longer keys, values and headers are cut to this size.
	// BudgetBytes limits the fetched and decompressed bytes of a step. A step always reads at least one batch.
	BudgetBytes int64
}

// Page is the result of one step of a scan.
type Page struct {
	Records []Record
	Rest    []OffsetRange // What remains of each range of the query.
	// OutOfBudget is true if the scan stopped early because it reached Query.BudgetBytes. Records of
	// different partitions may then be out of order.
	OutOfBudget bool
	Unsearched  Unsearched // Of all steps so far.
}

// CountRemainingOffsets returns the number of offsets that later pages would read.
func (p Page) CountRemainingOffsets() (n int64) {
	for _, r := range p.Rest {
		n += r.Len()
	}
	return n
}

// Scanner answers a query in steps. One goroutine at a time may use it.
type Scanner struct {
	query      Query
	filter     compiledFilter
	cursors    []*partitionCursor
	turn       int // The cursor that fetches next. It lasts across steps, so that all partitions advance.
	found      int
	compared   int64 // The records that were compared with Filter.Fields.
	unsearched Unsearched
	reader     batchReader
	decoded    [2]Decoded // By serde.Part.

	// These fields belong to the current step.
	fetch      FetchFunc
	spentBytes int64
}

// partitionCursor tracks how far a scan has read in one partition.
type partitionCursor struct {
	unread      OffsetRange
	matches     []Record // Read but not yet on the page, in the order of the page.
	fetchBytes  int32
	stepOffsets int64 // How far before unread.End the next backward fetch begins.
}

func (c *partitionCursor) needsFetch() bool { return len(c.matches) == 0 && c.unread.Len() > 0 }

// NewScanner returns a scanner at the beginning of a query.
func NewScanner(q Query) *Scanner {
	s := &Scanner{query: q, filter: q.Filter.compile()}
	for _, r := range q.Ranges {
		s.cursors = append(s.cursors, &partitionCursor{unread: r, fetchBytes: firstFetchBytes, stepOffsets: 1})
	}
	return s
}

// Scan returns the first step of a query.
func Scan(ctx context.Context, fetch FetchFunc, q Query) (Page, error) {
	return NewScanner(q).Next(ctx, fetch)
}

// Next takes one step. All steps together return at most Query.Limit records. The page is also valid after an
// error: its Rest includes all that was not returned. The scanner cannot be used after an error.
func (s *Scanner) Next(ctx context.Context, fetch FetchFunc) (page Page, err error) {
	s.fetch, s.spentBytes = fetch, 0
	for decodedBytes := 0; s.found < s.query.Limit; {
		if page.OutOfBudget = decodedBytes > maxDecodedBytes; page.OutOfBudget {
			break
		}
		if page.OutOfBudget, err = s.bufferMatchForEachPartition(ctx); err != nil {
			break
		}
		next := s.partitionWithNextRecord()
		if next == nil {
			break
		}
		r := s.finishMatch(ctx, next.matches[0])
		page.Records, decodedBytes = append(page.Records, r), decodedBytes+r.decodedSize()
		next.matches[0], next.matches = Record{}, next.matches[1:]
		s.found++
	}
	for _, c := range s.cursors {
		rest := c.unread
		if len(c.matches) > 0 && s.query.NewestFirst {
			rest.End = c.matches[0].Offset + 1
		} else if len(c.matches) > 0 {
			rest.Start = c.matches[0].Offset
		}
		page.Rest = append(page.Rest, rest)
	}
	page.Unsearched = s.unsearched
	return page, err
}

// bufferMatchForEachPartition fetches from the partitions in turn, until each partition has a matching
// record buffered or has no unread offsets left. It stops early and returns true if the step has
// exceeded Query.BudgetBytes.
func (s *Scanner) bufferMatchForEachPartition(ctx context.Context) (outOfBudget bool, err error) {
	read := s.readForward
	if s.query.NewestFirst {
		read = s.readBackward
	}
	for ; slices.ContainsFunc(s.cursors, (*partitionCursor).needsFetch); s.turn = (s.turn + 1) % len(s.cursors) {
		for !s.cursors[s.turn].needsFetch() {
			s.turn = (s.turn + 1) % len(s.cursors)
		}
		if s.isOutOfBudget() {
			return true, nil
		}
		c := s.cursors[s.turn]
		if err := read(ctx, c); err != nil {
			return false, err
		}
		c.fetchBytes = min(fetchGrowth*c.fetchBytes, maxFetchBytes)
	}
	return false, nil
}

func (s *Scanner) isOutOfBudget() bool { return s.spentBytes > s.query.BudgetBytes }

// partitionWithNextRecord returns the partition whose next matching record is the oldest, or the newest
// if NewestFirst is set. It returns nil if no partition has a matching record buffered.
func (s *Scanner) partitionWithNextRecord() (best *partitionCursor) {
	wantedOrder := -1
	if s.query.NewestFirst {
		wantedOrder = 1
	}
	for _, c := range s.cursors {
		if len(c.matches) > 0 && (best == nil || cmp.Compare(c.matches[0].TimestampMs, best.matches[0].TimestampMs) == wantedOrder) {
			best = c
		}
	}
	return best
}

func (s *Scanner) fetchBatches(ctx context.Context, c *partitionCursor, offset int64) ([]Batch, error) {
	batches, err := s.fetch(ctx, c.unread.Partition, offset, c.fetchBytes)
	s.spentBytes += fetchCostBytes + sumSizes(batches)
	return batches, err
}

func sumSizes(batches []Batch) (sizeBytes int64) {
	for _, b := range batches {
		sizeBytes += int64(b.Size())
	}
	return sizeBytes
}

// readForward fetches a partition's next unread batches and collects the matching records. Every
// call advances the cursor.
func (s *Scanner) readForward(ctx context.Context, c *partitionCursor) error {
	return s.visitForward(ctx, c, func(r *Record) bool {
		c.matches = append(c.matches, s.copyMatch(r))
		return len(c.matches) != s.query.Limit
	})
}

// visitForward fetches a partition's next unread batches, and calls visit for each matching record until it returns false.
func (s *Scanner) visitForward(ctx context.Context, c *partitionCursor, visit func(*Record) bool) error {
	batches, err := s.fetchBatches(ctx, c, c.unread.Start)
	if err != nil {
		return err
	}
	if len(batches) == 0 {
		c.unread.Start = c.unread.End
	}
	for _, b := range batches {
		for r := range s.matchingRecords(ctx, b, c.unread) {
			if !visit(r) {
				c.unread.Start = r.Offset + 1
				return nil
			}
		}
		if err := ctx.Err(); err != nil { // The batch may not have been read to its end.
			return err
		}
		c.unread.Start = min(max(b.NextOffset(), c.unread.Start), c.unread.End)
		if s.isOutOfBudget() {
			break
		}
	}
	return nil
}

// readBackward collects matching records from the end of the partition's unread offsets, newest
// first. Every successful call makes progress.
func (s *Scanner) readBackward(ctx context.Context, c *partitionCursor) error {
	batches, from, err := s.fetchLastUnreadBatches(ctx, c)
	if err != nil {
		return err
	}
	for _, b := range slices.Backward(batches) {
		var newest []Record
		for r := range s.matchingRecords(ctx, b, c.unread) {
			if len(newest) == 2*s.query.Limit { // Drop the older half, which cannot be on this page.
				newest = slices.Delete(newest, 0, s.query.Limit)
			}
			newest = append(newest, s.copyMatch(r))
		}
		if err := ctx.Err(); err != nil { // The batch may not have been read to its end.
			return err
		}
		slices.Reverse(newest)
		if c.matches = append(c.matches, newest...); len(c.matches) >= s.query.Limit {
			c.unread.End = c.matches[len(c.matches)-1].Offset
			return nil
		}
		c.unread.End = max(b.BaseOffset(), c.unread.Start)
		if s.isOutOfBudget() {
			return nil
		}
	}
	c.unread.End = min(c.unread.End, from)
	return nil
}

// fetchLastUnreadBatches returns the last batches of the unread range, and the offset that it fetched
// from. Kafka can only read forward, so the function guesses a start offset. If the response stops
// before the end of the range, it retries with a later offset.
func (s *Scanner) fetchLastUnreadBatches(ctx context.Context, c *partitionCursor) (_ []Batch, from int64, _ error) {
	end := c.unread.End
	from = end - min(c.stepOffsets, c.unread.Len())
	for {
		batches, err := s.fetchBatches(ctx, c, from)
		if err != nil {
			return nil, 0, err
		}
		if len(batches) > 0 {
			if reached := batches[len(batches)-1].NextOffset(); reached < end {
				from = max(reached, from+(end-from)/2)
				continue
			}
		}
		batches = slices.DeleteFunc(batches, func(b Batch) bool { return b.BaseOffset() >= end })
		c.stepOffsets = guessStepOffsets(batches, end-from, min(fetchGrowth*int64(c.fetchBytes), maxFetchBytes))
		return batches, from, nil
	}
}

// guessStepOffsets returns how many offsets before the given batches fill most of a response of fetchBytes. It
// aims low, because a response that does not reach the batches is fetched in vain.
func guessStepOffsets(batches []Batch, lastStep, fetchBytes int64) int64 {
	most := min(lastStep, 1<<56) * 16 // This crosses a gap of compaction in a few fetches.
	if len(batches) == 0 {
		return most
	}
	offsets := max(lastStep, batches[len(batches)-1].NextOffset()-batches[0].BaseOffset())
	batchBytes := sumSizes(batches) / int64(len(batches)) // The response may begin up to a batch too early.
	guess := float64(offsets) * 0.9 * float64(fetchBytes-batchBytes) / float64(sumSizes(batches))
	return int64(max(min(guess, float64(most)), 1))
}
