package scenario

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Compression codec IDs, as stored in the attributes of a record batch.
const (
	CodecNone   = 0
	CodecGzip   = 1
	CodecSnappy = 2
	CodecLz4    = 3
	CodecZstd   = 4
)

// Flags in the attributes of a batch.
const (
	AttrLogAppendTime = 1 << 3
	AttrTransactional = 1 << 4
	AttrControl       = 1 << 5
)

// EpochStart is a special value of Record.At that means timestamp 0, the start of the Unix epoch. It
// is needed because the value 0 in Record.At means the current time.
const EpochStart = math.MinInt64

// BatchHead is the size of a batch header in bytes. sizeAt is the combined size of the first two
// header fields, the base offset and the batch length. The batch length does not count these bytes.
const (
	BatchHead = 61
	sizeAt    = 12
)

// Castagnoli is the polynomial table for the checksums of batches.
var Castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Record is a record to send.
type Record struct {
	At      int64 // Timestamp in ms. 0 means now; use EpochStart for timestamp 0.
	Key     []byte
	Value   []byte
	Headers []RecordHeader
	Delta   *int32 // Overrides the offset delta, which defaults to the record's index.
}

// RecordHeader is a header of a record.
type RecordHeader struct {
	Key   string
	Value []byte
}

// Batch is a record batch (magic 2) to send. The fields from Base to Extra override values that are
// normally computed, so that tests can build malformed batches.
type Batch struct {
	Records  []Record
	Codec    int16
	Attrs    int16 // Attributes without the codec.
	producer int64 // Used only if idempotent.
	Epoch    int16
	sequence int32
	// idempotent says whether the fields producer, Epoch and sequence are used. If it is false, the
	// batch contains -1 for all three.
	idempotent bool

	Base      int64
	Magic     *int8
	Count     *int32
	LastDelta *int32
	MaxTime   *int64
	CRC       *uint32
	Extra     []byte // Bytes after the records, inside the batch.
}

// NewBatchFromValues returns a batch with these values and the keys k0, k1 and so on.
func NewBatchFromValues(values ...string) Batch {
	var b Batch
	for i, v := range values {
		b.Records = append(b.Records, Record{Key: fmt.Appendf(nil, "k%d", i), Value: []byte(v)})
	}
	return b
}

// NewIdempotentBatch returns a batch of n records that has the given producer id, producer epoch and
// base sequence number.
func NewIdempotentBatch(producer int64, epoch int16, sequence int32, n int) Batch {
	b := Batch{idempotent: true, producer: producer, Epoch: epoch, sequence: sequence}
	for i := range n {
		b.Records = append(b.Records, Record{Value: fmt.Appendf(nil, "s%d", sequence+int32(i))})
	}
	return b
}

// NewBatchFromTimestamps returns a batch with one record for each timestamp.
func NewBatchFromTimestamps(codec int16, at ...int64) Batch {
	b := Batch{Codec: codec}
	for _, ts := range at {
		b.Records = append(b.Records, Record{At: ts, Key: []byte("k"), Value: fmt.Append(nil, ts)})
	}
	return b
}

// ValueOrDefault returns *p, or v if p is nil.
func ValueOrDefault[V any](p *V, v V) V {
	if p != nil {
		return *p
	}
	return v
}

// Bytes encodes the batch.
func (b Batch) Bytes() []byte {
	now := time.Now().UnixMilli()
	first, latest := now, int64(-1)
	var recs []byte
	for i, r := range b.Records {
		at := r.At
		switch at {
		case 0:
			at = now
		case EpochStart:
			at = 0
		}
		if i == 0 {
			first = at
		}
		latest = max(latest, at)
		recs = AppendRecord(recs, r, at-first, ValueOrDefault(r.Delta, int32(i)))
	}
	recs = append(Compress(recs, b.Codec), b.Extra...)

	producer, epoch, sequence := int64(-1), int16(-1), int32(-1)
	if b.idempotent {
		producer, epoch, sequence = b.producer, b.Epoch, b.sequence
	}
	be := binary.BigEndian
	out := be.AppendUint64(nil, uint64(b.Base))
	out = be.AppendUint32(out, uint32(BatchHead-sizeAt+len(recs)))
	out = be.AppendUint32(out, 0xffffffff) // The broker sets the leader epoch.
	out = append(out, byte(ValueOrDefault(b.Magic, 2)))
	out = be.AppendUint32(out, 0) // The checksum is set below.
	out = be.AppendUint16(out, uint16(b.Codec|b.Attrs))
	out = be.AppendUint32(out, uint32(ValueOrDefault(b.LastDelta, int32(len(b.Records)-1))))
	out = be.AppendUint64(out, uint64(first))
	out = be.AppendUint64(out, uint64(ValueOrDefault(b.MaxTime, latest)))
	out = be.AppendUint64(out, uint64(producer))
	out = be.AppendUint16(out, uint16(epoch))
	out = be.AppendUint32(out, uint32(sequence))
	out = be.AppendUint32(out, uint32(ValueOrDefault(b.Count, int32(len(b.Records)))))
	out = append(out, recs...)
	be.PutUint32(out[17:], ValueOrDefault(b.CRC, crc32.Checksum(out[21:], Castagnoli)))
	return out
}

// AppendRecord appends the encoding of r inside a batch.
func AppendRecord(out []byte, r Record, timeDelta int64, offsetDelta int32) []byte {
	body := []byte{0}
	body = binary.AppendVarint(body, timeDelta)
	body = binary.AppendVarint(body, int64(offsetDelta))
	body = appendNullableBytes(body, r.Key)
	body = appendNullableBytes(body, r.Value)
	body = binary.AppendVarint(body, int64(len(r.Headers)))
	for _, h := range r.Headers {
		body = appendNullableBytes(body, append([]byte{}, h.Key...))
		body = appendNullableBytes(body, h.Value)
	}
	return append(binary.AppendVarint(out, int64(len(body))), body...)
}

func appendNullableBytes(out, b []byte) []byte {
	if b == nil {
		return binary.AppendVarint(out, -1)
	}
	return append(binary.AppendVarint(out, int64(len(b))), b...)
}

// Compress compresses b in the same way as the franz-go client. The same input gives the same bytes.
func Compress(b []byte, codec int16) []byte {
	if codec == CodecNone || codec > CodecZstd {
		return b
	}
	with := map[int16]kgo.CompressionCodec{
		CodecGzip: kgo.GzipCompression(), CodecSnappy: kgo.SnappyCompression(),
		CodecLz4: kgo.Lz4Compression(), CodecZstd: kgo.ZstdCompression(),
	}[codec]
	c, err := kgo.DefaultCompressor(with)
	if err != nil {
		panic(fmt.Sprintf("BUG: codec %d: %v", codec, err))
	}
	out, got := c.Compress(new(bytes.Buffer), b)
	if int16(got) != codec {
		panic(fmt.Sprintf("BUG: codec %d became %d", codec, got))
	}
	return bytes.Clone(out)
}

// DecodedBatch is a batch from a response.
type DecodedBatch struct {
	Base        int64
	LeaderEpoch int32
	Attrs       int16
	LastDelta   int32
	FirstTime   int64
	MaxTime     int64
	Producer    int64
	Epoch       int16
	Sequence    int32
	Records     []DecodedRecord
}

// DecodedRecord is a record from a response.
type DecodedRecord struct {
	Offset  int64
	At      int64
	Key     []byte
	Value   []byte
	Headers []RecordHeader
}

// DecodeBatches decodes the batches of a response. Like clients, it ignores an incomplete batch at
// the end. It fails the scenario if a batch is malformed.
func (t *T) DecodeBatches(in []byte) []DecodedBatch {
	var all []DecodedBatch
	for len(in) >= sizeAt {
		size := sizeAt + int(int32(binary.BigEndian.Uint32(in[8:])))
		if size < BatchHead {
			t.Fatalf("a batch of %d bytes", size)
		}
		if size > len(in) {
			break
		}
		b, err := readBatch(in[:size])
		if err != nil {
			t.Fatalf("the batch at %d: %v", binary.BigEndian.Uint64(in), err)
		}
		all = append(all, b)
		in = in[size:]
	}
	return all
}

// DecodeRecords returns the records of all complete batches.
func (t *T) DecodeRecords(in []byte) []DecodedRecord {
	var all []DecodedRecord
	for _, b := range t.DecodeBatches(in) {
		all = append(all, b.Records...)
	}
	return all
}

func readBatch(in []byte) (DecodedBatch, error) {
	be := binary.BigEndian
	if in[16] != 2 {
		return DecodedBatch{}, fmt.Errorf("magic %d", in[16])
	}
	if got, want := crc32.Checksum(in[21:], Castagnoli), be.Uint32(in[17:]); got != want {
		return DecodedBatch{}, fmt.Errorf("its checksum is %08x, it says %08x", got, want)
	}
	b := DecodedBatch{
		Base: int64(be.Uint64(in)), LeaderEpoch: int32(be.Uint32(in[12:])), Attrs: int16(be.Uint16(in[21:])),
		LastDelta: int32(be.Uint32(in[23:])), FirstTime: int64(be.Uint64(in[27:])), MaxTime: int64(be.Uint64(in[35:])),
		Producer: int64(be.Uint64(in[43:])), Epoch: int16(be.Uint16(in[51:])), Sequence: int32(be.Uint32(in[53:])),
	}
	body := in[BatchHead:]
	if codec := b.Attrs & 7; codec != CodecNone {
		var err error
		if body, err = kgo.DefaultDecompressor().Decompress(body, kgo.CompressionCodecType(codec)); err != nil {
			return b, err
		}
	}
	r := recordDecoder{in: body}
	for range int32(be.Uint32(in[57:])) {
		b.Records = append(b.Records, r.readRecord(b))
	}
	if r.short || len(r.in) > 0 {
		return b, fmt.Errorf("its records do not fill it (%d bytes left, too short: %v)", len(r.in), r.short)
	}
	return b, nil
}

// recordDecoder decodes records, and remembers whether the input was truncated.
type recordDecoder struct {
	in    []byte
	short bool
}

func (r *recordDecoder) readVarint() int64 {
	v, n := binary.Varint(r.in)
	if n <= 0 {
		r.short, r.in = true, nil
		return 0
	}
	r.in = r.in[n:]
	return v
}

func (r *recordDecoder) readNullableBytes() []byte {
	n := r.readVarint()
	if n < 0 {
		return nil
	}
	if n > int64(len(r.in)) {
		r.short, r.in = true, nil
		return nil
	}
	b := r.in[:n:n]
	r.in = r.in[n:]
	return b
}

func (r *recordDecoder) readRecord(b DecodedBatch) DecodedRecord {
	r.readVarint() // Length.
	if len(r.in) == 0 {
		r.short = true
		return DecodedRecord{}
	}
	r.in = r.in[1:] // Attributes.
	at := b.FirstTime + r.readVarint()
	if b.Attrs&AttrLogAppendTime != 0 {
		at = b.MaxTime
	}
	got := DecodedRecord{At: at, Offset: b.Base + r.readVarint()}
	got.Key, got.Value = r.readNullableBytes(), r.readNullableBytes()
	for range r.readVarint() {
		if r.short {
			break
		}
		got.Headers = append(got.Headers, RecordHeader{Key: string(r.readNullableBytes()), Value: r.readNullableBytes()})
	}
	return got
}

// RecordValues returns the values of records as strings.
func RecordValues(rs []DecodedRecord) []string {
	var all []string
	for _, r := range rs {
		all = append(all, string(r.Value))
	}
	return all
}

// RecordOffsets returns the offsets of records.
func RecordOffsets(rs []DecodedRecord) []int64 {
	var all []int64
	for _, r := range rs {
		all = append(all, r.Offset)
	}
	return all
}
