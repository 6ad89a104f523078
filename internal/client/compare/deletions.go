package compare

import (
	"maps"
	"slices"

	"github.com/moldau-broker/moldau/protocol/batch"
)

// A cleaner removes a tombstone only after the earlier values of its key, and a marker only after the records of its
// transaction. A log that has copied a gap may lack the former, and still have the latter.

// readFunc reads one replica again, from its start up to at least the offset end.
type readFunc func(end int64, visit func(batch.Batch)) error

// checkTombstones reports the tombstones that a replica lacks although it has an earlier value of their key. It needs a
// second pass, because the values of all keys would not fit into memory.
func (c *comparison) checkTombstones(broker int32, read readFunc) error {
	lacked, end := map[keyHash]Finding{}, int64(0)
	for key, findings := range c.lacking {
		for _, f := range findings {
			if f.Text == textTombstone && slices.Contains(f.Brokers, broker) {
				lacked[key], end = f, max(end, f.From)
			}
		}
	}
	if len(lacked) == 0 {
		return nil
	}
	alive := map[keyHash]Finding{}
	err := read(end, func(b batch.Batch) {
		if b.IsControl() || b.CheckCRC() != nil { // The first pass has reported the errors.
			return
		}
		records := b.Records(maxRecordBytes)
		defer records.Close()
		for records.Next() {
			key := hashOf(records.Record().Key)
			if f, isLacked := lacked[key]; isLacked && records.Offset() < f.From {
				if delete(alive, key); records.Record().Value != nil {
					alive[key] = f
				}
			}
		}
	})
	if err != nil {
		return err
	}
	for _, f := range slices.SortedFunc(maps.Values(alive), byOffset) {
		c.report(Finding{Brokers: []int32{broker}, From: f.From, To: f.To, Text: textTombstone})
	}
	return nil
}

// writer is a producer in one replica.
type writer struct {
	broker   int32
	producer int64
}

// checkMarkers takes the intact versions of an offset, and the replicas without a batch there.
func (c *comparison) checkMarkers(versions []version, without []int32) {
	var marker batch.Batch
	without = slices.Clone(without)
	for _, v := range versions {
		switch b, w := v.batch, (writer{v.broker, v.batch.ProducerID()}); {
		case b.RecordCount() == 0:
			without = append(without, v.broker)
		case b.IsControl():
			marker = b
			delete(c.open, w)
		case b.IsTransactional():
			c.open[w] = true
		}
	}
	for _, broker := range without {
		if marker != nil && c.open[writer{broker, marker.ProducerID()}] {
			delete(c.open, writer{broker, marker.ProducerID()})
			c.report(Finding{Brokers: []int32{broker}, From: marker.BaseOffset(), To: marker.NextOffset(), Text: textMarker})
		}
	}
}
