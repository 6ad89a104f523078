package compare

import (
	"maps"
	"slices"

	"github.com/moldau-broker/moldau/protocol/batch"
)

// A cleaner removes a tombstone only after the earlier values of its key, and a marker only after the records of its transaction. So
// a missing tombstone or marker is a finding if the replica still has those records.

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
	alive := map[keyHash]int64{}              // For each key that is not deleted, the offset of its last value.
	deleting := map[int64]map[keyHash]int64{} // The tombstones of each producer's open transaction.
	err := read(end, func(b batch.Batch) {
		if b.CheckCRC() != nil { // The first pass has reported the errors.
			return
		}
		if b.IsControl() {
			if b.IsCommitMarker() {
				maps.DeleteFunc(deleting[b.ProducerID()], func(key keyHash, offset int64) bool { return alive[key] > offset })
				for key := range deleting[b.ProducerID()] {
					delete(alive, key)
				}
			}
			delete(deleting, b.ProducerID())
			return
		}
		records := b.Records(maxRecordBytes)
		defer records.Close()
		for records.Next() {
			key := hashOf(records.Record().Key)
			switch f, isLacked := lacked[key]; {
			case !isLacked || records.Offset() >= f.From:
			case records.Record().Value != nil:
				alive[key] = records.Offset()
			case !b.IsTransactional():
				delete(alive, key)
			case deleting[b.ProducerID()] == nil:
				deleting[b.ProducerID()] = map[keyHash]int64{key: records.Offset()}
			default:
				deleting[b.ProducerID()][key] = records.Offset()
			}
		}
	})
	if err != nil {
		return err
	}
	maps.DeleteFunc(lacked, func(key keyHash, _ Finding) bool { _, isAlive := alive[key]; return !isAlive })
	for _, f := range slices.SortedFunc(maps.Values(lacked), byOffset) {
		c.report(Finding{Brokers: []int32{broker}, From: f.From, To: f.To, Text: textTombstone})
	}
	return nil
}

// writer identifies one producer in one replica.
type writer struct {
	broker   int32
	producer int64
}

// checkMarkers reports each replica that lacks a marker although it has records of that transaction. versions has the valid batches
// at one offset, and without has the replicas that have none.
func (c *comparison) checkMarkers(versions []version, without []int32) {
	var marker batch.Batch
	without = slices.Clone(without)
	for _, v := range versions {
		switch b, w := v.batch, (writer{v.broker, v.batch.ProducerID()}); {
		case b.RecordCount() == 0:
			if without = append(without, v.broker); b.IsControl() { // A marker that the cleaner has emptied counts as missing.
				marker = b
			}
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
