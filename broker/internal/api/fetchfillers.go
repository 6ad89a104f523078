package api

import (
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/reads"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// A mirror has an empty batch for each gap of its source, until it compacts that part. kafka-go panics at two empty batches in a row,
// and goes back to the offset 1 after an answer with only one. So it gets the gaps, as from the source.

// lastVersionWithoutFillers is the newest version of Fetch that the Reader of kafka-go sends. Newer clients pay nothing for this.
const lastVersionWithoutFillers = 10

// readWithoutFillers reads into memory, and leaves out the batches of batch.Batch.IsMirrorFiller. It returns the last of them only if no
// other batch follows, because the consumer could else not reach the end. The result has no span.
func readWithoutFillers(p *replica.Partition, q reads.Request) (_ reads.Result, records []byte, _ error) {
	q.FindFillers = false
	for filler := batch.Batch(nil); ; q.Offset = filler.NextOffset() {
		res, err := reads.Fetch(p, time.Now(), q)
		if err != nil || res.Span.Len() == 0 {
			if err != nil || q.Offset < res.End {
				return res, nil, err
			}
			res.HasReadableRecords = filler != nil
			return res, filler, nil
		}
		records, err = res.Span.CopyAndRelease()
		res.Span = logstore.BatchSpan{}
		if records, filler = dropFillers(records, q.Offset, res.HighWatermark); len(records) > 0 || filler == nil {
			return res, records, err
		}
	}
}

// dropFillers removes the fillers that end in (from, to]. It works in place, so last is valid only if nothing is kept.
func dropFillers(records []byte, from, to int64) (kept []byte, last batch.Batch) {
	for kept = records[:0]; ; {
		b, rest, err := batch.ParseStoredHeader(records)
		switch {
		case err != nil: // The client must see corruption.
			return append(kept, records...), last
		case b.IsMirrorFiller() && from < b.NextOffset() && b.NextOffset() <= to && b.CheckCRC() == nil:
			last = b
		default:
			kept = append(kept, b...)
		}
		records = rest
	}
}
