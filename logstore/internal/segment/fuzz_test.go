package segment

import (
	"bytes"
	"errors"
	"math"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
)

var epoch = time.Unix(1700000000, 0)

// encodeTestBatches returns the content of a .log file: n batches of two records each, starting at offset base.
func encodeTestBatches(base int64, n int) []byte {
	var all []byte
	for i := range n {
		b := batch.NewBuilder(batch.HeaderFields{BaseOffset: base, ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1})
		for j := range int64(2) {
			b.Append(epoch.UnixMilli()+int64(i)*10+j, nil, []byte("value"))
		}
		made := b.Build()
		base = made.NextOffset()
		all = append(all, made...)
	}
	return all
}

// openSegmentWithFiles writes the given contents as the files of a segment, and opens that segment. A nil content
// means that the file is missing.
func openSegmentWithFiles(t testing.TB, base, interval int64, log, index, timeIndex, txnIndex []byte) *Segment {
	t.Helper()
	fs := vfs.NewMemFS()
	if err := fs.MkdirAll("/d", 0o755); err != nil {
		t.Fatal(err)
	}
	have := FileSizes{-1, -1, -1, -1, -1}
	for kind, file := range map[string]struct {
		bytes []byte
		size  *int64
	}{
		logfiles.LogSuffix: {log, &have.Log}, logfiles.IndexSuffix: {index, &have.Index},
		logfiles.TimeIndexSuffix: {timeIndex, &have.TimeIndex}, logfiles.TxnIndexSuffix: {txnIndex, &have.TxnIndex},
	} {
		if file.bytes == nil {
			continue
		}
		if err := vfs.WriteFileAtomic(fs, "/d/"+logfiles.FileName(base, kind), file.bytes); err != nil {
			t.Fatal(err)
		}
		*file.size = int64(len(file.bytes))
	}
	return Open(NewDir(logfiles.NewPool(fs, 10), "/d"), base, "", interval, have, epoch)
}

// FuzzRecoverSegment checks that Recover turns any bytes into a prefix of valid batches that lookups
// can find. Some inputs get correct checksums first, because
// the fuzzer cannot guess them.
func FuzzRecoverSegment(f *testing.F) {
	good := encodeTestBatches(100, 5)
	f.Add(good, false)
	f.Add(good[:len(good)-9], false)
	f.Add(append(bytes.Clone(good), make([]byte, 100)...), false)
	f.Add(append(encodeTestBatches(100, 2), encodeTestBatches(102, 2)...), true)
	f.Fuzz(func(t *testing.T, in []byte, seal bool) {
		if seal {
			in = fixBatchCRCs(bytes.Clone(in))
		}
		s := openSegmentWithFiles(t, 100, 50, in, nil, nil, nil)
		var seen [][2]int64
		rules := Rules{End: math.MaxInt64}
		end, err := s.Recover(s.origin(), s.origin(), rules)
		if err != nil || (end.SizeBytes > 0) != (end.Reason != "") || s.Size()+end.SizeBytes != int64(len(in)) {
			t.Fatalf("it cuts %+v of %d bytes, and leaves %d: %v", end, len(in), s.Size(), err)
		}
		err = s.Reindex(func(b batch.Batch) error {
			seen = append(seen, [2]int64{b.BaseOffset(), b.LastOffset()})
			return nil
		})
		if err := errors.Join(err, s.TruncateInvalidEnd(), s.StoreIndexes()); err != nil {
			t.Fatal(err)
		}
		if err := s.SanityCheckIndexes(true); err != nil {
			t.Fatal(err)
		}
		for _, b := range seen {
			for _, offset := range b {
				p, ok, err := s.FindBatchByOffset(offset, s.Size())
				if err != nil || !ok || p.Base != b[0] || p.Next != b[1]+1 {
					t.Fatalf("offset %d of batch %v is at %+v, %v, %v", offset, b, p, ok, err)
				}
			}
		}
		again, err := s.Recover(s.summed(), s.origin(), rules)
		if again.SizeBytes != 0 || len(s.CorruptRanges()) > 0 || err != nil {
			t.Fatalf("a second scan found %+v, %v", again, err)
		}
	})
}

// fixBatchCRCs sets a correct CRC in each batch of in, until it reaches bytes that are not a batch.
func fixBatchCRCs(in []byte) []byte {
	for rest := in; ; {
		b, after, err := batch.ParseFirstBatch(rest)
		if err != nil {
			return in
		}
		b.UpdateCRC()
		rest = after
	}
}

// FuzzIndex combines a valid .log file with arbitrary index files. Either SanityCheckIndexes must
// reject the indexes, or every offset lookup must find the right batch.
func FuzzIndex(f *testing.F) {
	log := encodeTestBatches(100, 20)
	size := len(log) / 20
	e := func(rel, pos int32) []byte { return appendOffsetIndexEntry(nil, offsetIndexEntry{rel, pos}) }
	f.Add(append(e(5, int32(2*size)), e(9, int32(4*size))...), appendTimeIndexEntry(nil, timeIndexEntry{epoch.UnixMilli() + 21, 5}), []byte{})
	f.Add(e(5, 7), []byte{1}, producer.AppendAbortedTxn(nil, producer.AbortedTxn{ProducerID: 1, First: 100, Last: 101, LastStable: 102}))
	f.Add(bytes.Repeat([]byte{0xff}, 24), []byte{}, []byte{})
	f.Fuzz(func(t *testing.T, index, timeIndex, txnIndex []byte) {
		s := openSegmentWithFiles(t, 100, 50, log, index, timeIndex, txnIndex)
		if s.SanityCheckIndexes(true) != nil {
			return // The log would rebuild these indexes.
		}
		for offset := int64(100); offset < 141; offset++ {
			p, ok, err := s.FindBatchByOffset(offset, s.Size())
			if err != nil || ok != (offset < 140) || ok && p.Base != offset/2*2 {
				t.Fatalf("offset %d found at %+v, %v, %v", offset, p, ok, err)
			}
		}
		_, _, _ = s.FindRecordByTimestamp(epoch.UnixMilli()+50, 100, LogPosition{Position: s.Size()})
		_, _, _ = s.OffsetUpperBoundForPosition(10)
		_, _ = s.ForEachAbortedTxn(100, 140, func(producer.AbortedTxn) {})
		_, _ = s.ScanForEndOffset()
	})
}
