package batch

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/internal/testkit/formattest"
)

// TestFormatPage checks that the example of docs/internals/format/segment.md decodes to the documented fields,
// and that a Builder writes the same bytes.
func TestFormatPage(t *testing.T) {
	golden := formattest.ReadGoldenFile(t, "segment.hex")
	in, want := golden.Bytes(), golden.FieldNamesAndValues()
	var got formattest.FieldNameValueList
	var again []byte
	for rest := in; len(rest) > 0; {
		b, next, err := ParseFirstBatch(rest)
		if err == nil {
			err = b.CheckCRC()
		}
		if err != nil {
			t.Fatal(err)
		}
		rest = next
		addBatchFields(&got, b)
		m := DefaultHeaderFields(b.BaseOffset(), b.LeaderEpoch())
		m.ProducerID, m.ProducerEpoch, m.BaseSequence = b.ProducerID(), b.ProducerEpoch(), b.BaseSequence()
		m.Transactional, m.Control = b.IsTransactional(), b.IsControl()
		bl := NewBuilder(m)
		it := b.Records(1 << 10)
		for it.Next() {
			addRecordFields(&got, *it.Record(), b.IsControl())
			bl.Append(it.Timestamp(), it.Record().Key, it.Record().Value, it.Record().Headers...)
		}
		if err := it.Err(); err != nil {
			t.Fatal(err)
		}
		it.Close()
		again = append(again, bl.Build()...)
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("segment.hex (-said +decoded)\n%s", diff)
	}
	if !bytes.Equal(in, again) {
		t.Errorf("segment.hex\n%x\nwritten again\n%x", in, again)
	}
}

func addBatchFields(n *formattest.FieldNameValueList, b Batch) {
	n.Add("baseOffset", b.BaseOffset())
	n.Add("batchLength", b.Size()-lengthOverhead)
	n.Add("partitionLeaderEpoch", b.LeaderEpoch())
	n.Add("magic", b.Magic())
	n.Add("crc", fmt.Sprintf("%08x", b.CRC()))
	n.Add("attributes", b.Attributes())
	n.Add("lastOffsetDelta", b.LastOffsetDelta())
	n.Add("baseTimestamp", b.BaseTimestamp())
	n.Add("maxTimestamp", b.MaxTimestamp())
	n.Add("producerId", b.ProducerID())
	n.Add("producerEpoch", b.ProducerEpoch())
	n.Add("baseSequence", b.BaseSequence())
	n.Add("recordCount", b.RecordCount())
}

func addRecordFields(n *formattest.FieldNameValueList, r Record, control bool) {
	n.Add("length", len(r.appendTo(nil))-1) // The length field of a short record has one byte.
	n.Add("attributes", 0)
	n.Add("timestampDelta", r.TimestampDelta)
	n.Add("offsetDelta", r.OffsetDelta)
	if control {
		n.Add("key of", fmt.Sprintf("%d bytes", len(r.Key)))
		n.Add("key.version", binary.BigEndian.Uint16(r.Key))
		typ, _ := ParseControlType(r.Key)
		n.Add("key.type", typ)
		n.Add("value of", fmt.Sprintf("%d bytes", len(r.Value)))
		n.Add("value.version", binary.BigEndian.Uint16(r.Value))
		epoch, _ := ParseEndTxnMarker(r.Value)
		n.Add("value.coordinatorEpoch", epoch)
	} else {
		n.Add("key", stringOrNull(r.Key))
		n.Add("value", stringOrNull(r.Value))
	}
	n.Add("headers", len(r.Headers))
	for _, h := range r.Headers {
		n.Add("header.key", string(h.Key))
		n.Add("header.value", stringOrNull(h.Value))
	}
}

func stringOrNull(b []byte) string {
	if b == nil {
		return "null"
	}
	return string(b)
}
