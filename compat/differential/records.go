package differential

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"reflect"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// batchDefect is a defect that is deliberately injected into a record batch.
type batchDefect string

const (
	faultNone     batchDefect = ""
	faultCRC      batchDefect = "crc"
	faultCount    batchDefect = "count"
	faultDelta    batchDefect = "last-delta"
	faultMagic    batchDefect = "magic"
	faultEmpty    batchDefect = "empty"
	faultControl  batchDefect = "control"
	faultTwice    batchDefect = "two batches"
	faultCut      batchDefect = "cut"
	faultLogTime  batchDefect = "log-append-time"
	faultSequence batchDefect = "no sequence"
	faultKey      batchDefect = "no key"
)

// batchSpec describes a record batch in a form that works for both brokers. For example, it holds a
// symbolic producer name instead of a producer ID.
type batchSpec struct {
	count    int
	codec    int16
	at       int64  // Timestamp in ms, relative to the test case's base time.
	tag      int    // Included in record values to make them unique per request.
	size     int    // Length of each value without its tag.
	producer string // Symbolic producer name; empty if there is no producer ID.
	txn      bool
	sequence int32 // Added to the producer's next sequence number; 0 is valid.
	epoch    int16 // Added to the producer's current epoch; 0 is valid.
	fault    batchDefect
}

// Byte positions in an encoded batch.
const (
	magicAt  = 16
	crcAt    = 17
	afterCRC = 21
)

// encode encodes the batch for the given partition, using the broker-specific producer state in
// v.
func (b batchSpec) encode(v *brokerState, partition string) []byte {
	rb := kmsg.RecordBatch{
		PartitionLeaderEpoch: -1, Magic: 2, LastOffsetDelta: int32(b.count - 1), NumRecords: int32(b.count),
		ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1, Attributes: b.codec,
		FirstTimestamp: v.base + b.at, MaxTimestamp: v.base + b.at + int64(b.count-1),
	}
	if b.producer != "" {
		p := v.producerByName(b.producer)
		rb.ProducerID, rb.ProducerEpoch, rb.FirstSequence = p.id, p.epoch+b.epoch, p.next[partition]+b.sequence
	}
	if b.txn {
		rb.Attributes |= scenario.AttrTransactional
	}
	var records []byte
	for i := range b.count {
		r := scenario.Record{Value: append(fmt.Appendf(nil, "s%d-%d", b.tag, i), bytes.Repeat([]byte("x"), b.size)...)}
		if b.fault != faultKey {
			r.Key = fmt.Appendf(nil, "k%d", i)
		}
		records = scenario.AppendRecord(records, r, int64(i), int32(i))
	}
	b.corruptHeader(&rb)
	rb.Records = scenario.Compress(records, b.codec)
	if b.fault == faultEmpty {
		rb.Records = nil
	}
	rb.Length = int32(49 + len(rb.Records))
	out := rb.AppendTo(nil)
	if b.fault == faultMagic {
		out[magicAt] = 1
	}
	binary.BigEndian.PutUint32(out[crcAt:], crc32.Checksum(out[afterCRC:], scenario.Castagnoli))
	switch b.fault {
	case faultCRC:
		out[crcAt]++
	case faultTwice:
		out = append(out, out...)
	case faultCut:
		out = out[:len(out)-3]
	}
	return out
}

// corruptHeader applies the batch's injected defect to the header. It runs before the checksum
// is computed.
func (b batchSpec) corruptHeader(rb *kmsg.RecordBatch) {
	switch b.fault {
	case faultCount:
		rb.NumRecords++
	case faultDelta:
		rb.LastOffsetDelta++
	case faultEmpty:
		rb.NumRecords, rb.LastOffsetDelta = 0, 0
	case faultControl:
		rb.Attributes |= scenario.AttrControl
	case faultLogTime:
		rb.Attributes |= scenario.AttrLogAppendTime
	case faultSequence:
		rb.FirstSequence = -1
	}
}

// splitBatches returns the bytes of each record batch. Like clients, it ignores an incomplete batch at the end.
func splitBatches(in []byte) (batches [][]byte) {
	for len(in) >= 12 {
		size := 12 + int(int32(binary.BigEndian.Uint32(in[8:])))
		if size < 61 || size > len(in) {
			break
		}
		batches, in = append(batches, in[:size]), in[size:]
	}
	return batches
}

// normaliseBatches decodes a list of record batches.
func (v *brokerState) normaliseBatches(in []byte) *messageTreeNode {
	list := &messageTreeNode{list: true, zero: len(in) == 0}
	for _, b := range splitBatches(in) {
		list.inside = append(list.inside, v.normaliseBatch(b))
	}
	return list
}

func (v *brokerState) normaliseBatch(in []byte) *messageTreeNode {
	var rb kmsg.RecordBatch
	if err := rb.ReadFrom(in); err != nil {
		return &messageTreeNode{text: "unreadable: " + err.Error()}
	}
	body := rb.Records
	if codec := rb.Attributes & 7; codec != 0 {
		plain, err := kgo.DefaultDecompressor().Decompress(body, kgo.CompressionCodecType(codec))
		if err == nil {
			body = plain
		}
	}
	sum := "good"
	if crc32.Checksum(in[afterCRC:], scenario.Castagnoli) != binary.BigEndian.Uint32(in[crcAt:]) {
		sum = "bad"
	}
	if rb.Attributes&scenario.AttrControl != 0 && len(body) > 5 {
		// Zero the coordinator epoch at the end of a transaction marker's value, because the
		// epoch depends on the number of broker restarts.
		body = slices.Clone(body)
		clear(body[len(body)-5 : len(body)-1])
	}
	// Brokers may compress differently, so compare only the decompressed records.
	rb.CRC, rb.Length, rb.Records = 0, 0, nil
	n := v.normaliseStruct(reflect.ValueOf(rb))
	n.names = append(n.names, "Checksum", "Holds")
	n.inside = append(n.inside, &messageTreeNode{text: sum, zero: sum == "good"}, &messageTreeNode{text: abbreviateLongText(fmt.Sprintf("%q", body))})
	return n
}

// abbreviateLongText replaces the middle of a long text by its length and checksum.
func abbreviateLongText(s string) string {
	if len(s) <= 160 {
		return s
	}
	return fmt.Sprintf("%s…%s(%d, %08x)", s[:60], s[len(s)-30:], len(s), crc32.ChecksumIEEE([]byte(s)))
}
