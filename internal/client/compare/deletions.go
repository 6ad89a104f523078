package compare

import (
	"context"
	"maps"
	"slices"

	"github.com/moldau-broker/moldau/protocol/batch"
)

// A cleaner removes a tombstone only after the earlier values of its key, and a marker only after the records of its
// transaction. A mirror that has copied a gap may lack the former, and still have the latter.

var sideNames = [...]string{atSource: "the source", atMirror: "the mirror"}

// doubtsTombstone chooses the tombstones that are worth a second pass. One that only the mirror has is usually old. But
// in a transaction it may have been aborted, with a marker that the mirror has missed.
func doubtsTombstone(b batch.Batch, lack []int32) bool {
	return slices.Contains(lack, atMirror) || b.IsTransactional()
}

// checkTombstones takes the tombstones out of c.lacking, and reports those whose side still has an earlier value. It reads
// the side again from an offset on, because the values of all keys would not fit into memory.
func checkTombstones(ctx context.Context, c *comparison, cur *leaderCursor, from int64) error {
	lacked, end := map[keyHash]Finding{}, from
	for key, findings := range c.lacking {
		c.lacking[key] = slices.DeleteFunc(findings, func(f Finding) bool {
			isLacked := f.Text == textTombstone && f.Brokers[0] == cur.side
			if isLacked {
				lacked[key], end = f, max(end, f.From)
			}
			return isLacked
		})
	}
	alive := map[keyHash]Finding{}
	for cur.next, cur.ready = from, nil; cur.next < end; cur.ready = nil {
		if err := cur.retry(ctx, cur.fetch); err != nil {
			return err
		}
		for _, b := range slices.DeleteFunc(cur.ready, batch.Batch.IsControl) {
			records := b.Records(maxRecordBytes) // The first pass has reported its errors.
			for records.Next() {
				key := hashOf(records.Record().Key)
				if f, isLacked := lacked[key]; isLacked && records.Offset() < f.From {
					if delete(alive, key); records.Record().Value != nil {
						alive[key] = f
					}
				}
			}
			records.Close()
		}
	}
	for _, f := range slices.SortedFunc(maps.Values(alive), byOffset) {
		c.report(Finding{From: f.From, To: f.To, Text: sideNames[cur.side] + " lacks this tombstone, and has an earlier value of its key"})
	}
	return nil
}

// openTransactions has the producers of which the mirror has records, and no marker after them so far.
type openTransactions map[int64]bool

// check takes the versions of an offset.
func (open openTransactions) check(c *comparison, versions []version) {
	var marker batch.Batch
	for _, v := range versions {
		switch b := v.batch; {
		case b == nil || b.RecordCount() == 0 || !b.IsTransactional():
		case v.broker == atSource && b.IsControl():
			marker = b
		case v.broker == atMirror && b.IsControl():
			delete(open, b.ProducerID())
		case v.broker == atMirror:
			open[b.ProducerID()] = true
		}
	}
	if marker != nil && open[marker.ProducerID()] {
		delete(open, marker.ProducerID())
		c.report(Finding{From: marker.BaseOffset(), To: marker.NextOffset(), Text: "the mirror lacks this marker, and has records of its transaction"})
	}
}
