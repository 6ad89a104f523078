// Package records reads, filters, decodes and exports the records of a topic for the web console.
//
// The console runs in the broker's process, so it must use little memory and CPU, whatever a topic
// contains. For this reason the package does not use a Kafka consumer, which decompresses whole
// batches. Instead it sends individual Fetch requests (fetch.go). It decompresses each batch as a
// stream, and keeps only the beginning of large keys, values and headers (batch.go).
//
// Start reading at Scan. Scan merges the records of several partitions by timestamp. It stops when it
// has a full page of records, or when it has processed Query.BudgetBytes bytes. It also returns the
// offset ranges that are still unread. If the caller keeps scanning those ranges, it gets each
// matching record exactly once, and in offset order within a partition.
package records

import (
	"cmp"
	"context"
	"slices"
)

const (
	// DefaultBudgetBytes is the default limit on the bytes that one scan processes. Processing that
	// much data takes about 30 ms.
	DefaultBudgetBytes = 24 << 20
	// A scan limits its work by counting the bytes that it processes. To account for CPU overhead, it
	// adds fetchCostBytes to the count for each fetch, and fieldCostBytes for each key or value.
	fetchCostBytes, fieldCostBytes = 64 << 10, 48
	// The size of a partition's fetches grows from firstFetchBytes to maxFetchBytes. The first fetch
	// is small because most pages need only a few records from each partition.
	firstFetchBytes, maxFetchBytes = 16 << 10, 1 << 20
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
	Limit       int // The maximum number of records.
	KeepBytes   int // Longer keys, values and headers are cut to this size.
	// BudgetBytes limits the fetched and decompressed bytes. A scan always reads at least one batch.
	BudgetBytes int64
}

// Page is the result of a scan.
type Page struct {
	Records []Record
	Rest    []OffsetRange // What remains of each range of the query.
	// OutOfBudget is true if the scan stopped early because it reached Query.BudgetBytes. Records of
	// different partitions may then be out of order.
	OutOfBudget bool
}

// CountRemainingOffsets returns the number of offsets that later pages would read.
func (p Page) CountRemainingOffsets() (n int64) {
	for _, r := range p.Rest {
		n += r.Len()
	}
	return n
}

// scanner is the state of one call of Scan.
type scanner struct {
	Query

	fetch      FetchFunc
	reader     batchReader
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

// Scan returns one page of records.
func Scan(ctx context.Context, fetch FetchFunc, q Query) (page Page, err error) {
	s := &scanner{Query: q, fetch: fetch}
	cursors := make([]*partitionCursor, len(q.Ranges))
	for i, r := range q.Ranges {
		cursors[i] = &partitionCursor{unread: r, fetchBytes: firstFetchBytes, stepOffsets: 1}
	}
	for len(page.Records) < q.Limit {
		if page.OutOfBudget, err = s.bufferMatchForEachPartition(ctx, cursors); err != nil {
			return Page{}, err
		}
		next := s.partitionWithNextRecord(cursors)
		if next == nil {
			break
		}
		page.Records, next.matches = append(page.Records, next.matches[0]), next.matches[1:]
	}
	for _, c := range cursors {
		if len(c.matches) > 0 && q.NewestFirst {
			c.unread.End = c.matches[0].Offset + 1
		} else if len(c.matches) > 0 {
			c.unread.Start = c.matches[0].Offset
		}
		page.Rest = append(page.Rest, c.unread)
	}
	return page, nil
}

// bufferMatchForEachPartition fetches from the partitions in turn, until each partition has a matching
// record buffered or has no unread offsets left. It stops early and returns true if the scan has
// exceeded Query.BudgetBytes.
func (s *scanner) bufferMatchForEachPartition(ctx context.Context, cursors []*partitionCursor) (outOfBudget bool, err error) {
	read := s.readForward
	if s.NewestFirst {
		read = s.readBackward
	}
	for slices.ContainsFunc(cursors, (*partitionCursor).needsFetch) {
		for _, c := range cursors {
			if !c.needsFetch() {
				continue
			}
			if s.spentBytes > s.BudgetBytes {
				return true, nil
			}
			if err := read(ctx, c); err != nil {
				return false, err
			}
			c.fetchBytes = min(4*c.fetchBytes, maxFetchBytes)
		}
	}
	return false, nil
}

// partitionWithNextRecord returns the partition whose next matching record is the oldest, or the newest
// if NewestFirst is set. It returns nil if no partition has a matching record buffered.
func (s *scanner) partitionWithNextRecord(cursors []*partitionCursor) (best *partitionCursor) {
	wantedOrder := -1
	if s.NewestFirst {
		wantedOrder = 1
	}
	for _, c := range cursors {
		if len(c.matches) > 0 && (best == nil || cmp.Compare(c.matches[0].TimestampMs, best.matches[0].TimestampMs) == wantedOrder) {
			best = c
		}
	}
	return best
}

func (s *scanner) fetchBatches(ctx context.Context, c *partitionCursor, offset int64) (batches []Batch, sizeBytes int64, err error) {
	batches, err = s.fetch(ctx, c.unread.Partition, offset, c.fetchBytes)
	for _, b := range batches {
		sizeBytes += int64(b.Size())
	}
	s.spentBytes += fetchCostBytes + sizeBytes
	return batches, sizeBytes, err
}

// readForward fetches a partition's next unread batches and collects the matching records. Every
// call advances the cursor.
func (s *scanner) readForward(ctx context.Context, c *partitionCursor) error {
	batches, _, err := s.fetchBatches(ctx, c, c.unread.Start)
	if len(batches) == 0 {
		c.unread.Start = c.unread.End
		return err
	}
	for _, b := range batches {
		for r := range s.matchingRecords(b, c.unread) {
			if c.matches = append(c.matches, r); len(c.matches) == s.Limit {
				c.unread.Start = r.Offset + 1
				return nil
			}
		}
		c.unread.Start = min(max(b.NextOffset(), c.unread.Start), c.unread.End)
		if s.spentBytes > s.BudgetBytes {
			break
		}
	}
	return nil
}

// readBackward collects matching records from the end of the partition's unread offsets, newest
// first. Every successful call makes progress.
func (s *scanner) readBackward(ctx context.Context, c *partitionCursor) error {
	batches, from, err := s.fetchLastUnreadBatches(ctx, c)
	if err != nil {
		return err
	}
	for _, b := range slices.Backward(batches) {
		var newest []Record
		for r := range s.matchingRecords(b, c.unread) {
			if len(newest) == 2*s.Limit { // Drop the older half, which cannot be on this page.
				newest = slices.Delete(newest, 0, s.Limit)
			}
			newest = append(newest, r)
		}
		slices.Reverse(newest)
		if c.matches = append(c.matches, newest...); len(c.matches) >= s.Limit {
			c.unread.End = c.matches[len(c.matches)-1].Offset
			return nil
		}
		c.unread.End = max(b.BaseOffset(), c.unread.Start)
		if s.spentBytes > s.BudgetBytes {
			return nil
		}
	}
	c.unread.End = min(c.unread.End, from)
	return nil
}

// fetchLastUnreadBatches returns the last batches of the unread range, and the offset that it fetched
// from. Kafka can only read forward, so the function guesses a start offset. If the response stops
// before the end of the range, it retries with a later offset.
func (s *scanner) fetchLastUnreadBatches(ctx context.Context, c *partitionCursor) (_ []Batch, from int64, _ error) {
	end := c.unread.End
	from = end - min(c.stepOffsets, c.unread.Len())
	for {
		batches, sizeBytes, err := s.fetchBatches(ctx, c, from)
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
		c.stepOffsets = end - from
		if len(batches) == 0 || sizeBytes <= int64(c.fetchBytes) {
			c.stepOffsets *= 4
		}
		return batches, from, nil
	}
}
