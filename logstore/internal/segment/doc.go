// Package segment reads and writes one segment of a log: the data file, which is a sequence of record
// batches, and its sparse indexes. All files but the sums have the same formats as in Kafka. A segment with base
// offset 42 has these files:
//
//	00000000000000000042.log        batches, the first at offset 42 or above
//	00000000000000000042.index      8 bytes per entry: relative offset int32, position int32
//	00000000000000000042.timeindex  12 bytes per entry: timestamp int64, relative offset int32
//	00000000000000000042.txnindex   34 bytes per entry; exists only if a transaction was aborted
//	00000000000000000042.sums       20 bytes per Mark; exists only if the segment has several chunks
//
// A relative offset is an offset minus the base offset. An entry of the offset index has the last
// offset of a batch and the batch's position. There are at least index.interval.bytes of batches
// between two entries. An entry of the time index has a timestamp and the last offset of the batch
// with that timestamp. No earlier record has a newer timestamp.
//
// Package logfiles has the names of the files, opens them on demand, and closes them if they are idle.
// New index entries are buffered in memory, so that an append needs only one write. A crash loses the
// buffered entries, and the recovery scan rebuilds them.
//
// Begin with segment.go, then read locate.go for offset lookup, sums.go and seal.go for the record of what
// a segment holds, and scan.go and narrow.go for the comparison with that record.
//
// Only one goroutine may write to a Segment, but any number of goroutines may read it. Readers pass
// the file position up to which they may read.
//
// Package logstore decides which segment holds an offset, and when segments begin and end.
package segment
