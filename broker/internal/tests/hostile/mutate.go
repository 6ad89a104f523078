package hostile

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"slices"

	"github.com/moldau-broker/moldau/protocol/batch"
)

// MutateRequest returns a randomly corrupted copy of the body of request f, and the names of the
// mutations that it has applied. The parameter other is a second request, from which some mutations
// copy bytes.
func MutateRequest(rng *rand.Rand, f, other EncodedRequest) (body []byte, how string) {
	m := mutations[rng.IntN(len(mutations))]
	body = m.do(rng, f, other)
	if rng.IntN(6) == 0 { // Corrupt it a second time.
		second := mutations[rng.IntN(len(mutations))]
		g := f
		g.Body = body
		g.Fields = fieldsThatFitInBody(f.Fields, len(body))
		return second.do(rng, g, other), m.name + ", " + second.name
	}
	return body, m.name
}

// fieldsThatFitInBody returns the fields that lie within a body of the given length.
func fieldsThatFitInBody(fields []FieldPosition, length int) []FieldPosition {
	var in []FieldPosition
	for _, f := range fields {
		if f.Offset+f.Width <= length {
			in = append(in, f)
		}
	}
	return in
}

var mutations = []struct {
	name string
	do   func(rng *rand.Rand, f, other EncodedRequest) []byte
}{
	{"a number at the edge", mutateNumberField},
	{"a length that lies", mutateLengthPrefix},
	{"a length that lies", mutateLengthPrefix},
	{"a null", setFieldToNull},
	{"cut short", truncateBody},
	{"bits flipped", flipBits},
	{"two fields swapped", swapFields},
	{"a piece of another request", spliceRequestBodies},
	{"tags", appendRandomTaggedFields},
	{"a varint without end", corruptVarint},
	{"a piece twice", duplicateByteRange},
	{"records damaged and sealed", corruptRecordBatch},
}

func pickRandomField(rng *rand.Rand, f EncodedRequest, accept func(FieldPosition) bool) (FieldPosition, bool) {
	var of []FieldPosition
	for _, field := range f.Fields {
		if accept(field) {
			of = append(of, field)
		}
	}
	if len(of) == 0 {
		return FieldPosition{}, false
	}
	return of[rng.IntN(len(of))], true
}

func mutateNumberField(rng *rand.Rand, f, other EncodedRequest) []byte {
	at, ok := pickRandomField(rng, f, func(x FieldPosition) bool { return x.Kind == Number })
	if !ok {
		return flipBits(rng, f, other)
	}
	n := edges[rng.IntN(len(edges))]
	if rng.IntN(3) == 0 {
		n = f.FieldValue(at) + int64(rng.IntN(5)) - 2
	}
	return f.CopyBodyReplacingField(at, n)
}

func mutateLengthPrefix(rng *rand.Rand, f, other EncodedRequest) []byte {
	at, ok := pickRandomField(rng, f, func(x FieldPosition) bool { return x.Kind != Number })
	if !ok {
		return truncateBody(rng, f, other)
	}
	left := int64(len(f.Body) - at.Offset - at.Width)
	n := []int64{
		-1, -2, 0, 1, f.FieldValue(at) - 1, f.FieldValue(at) + 1, left, left + 1, left - 1, left / 2, 127, 128, 0x7ffe, 0x7fff, 0x8000,
		0xffff, 1 << 20, 1<<31 - 2, 1<<31 - 1, -1 << 31, 1<<32 - 2,
	}
	return f.CopyBodyReplacingField(at, n[rng.IntN(len(n))])
}

func setFieldToNull(rng *rand.Rand, f, other EncodedRequest) []byte {
	at, ok := pickRandomField(rng, f, func(x FieldPosition) bool { return x.Kind != Number })
	if !ok {
		return truncateBody(rng, f, other)
	}
	// Remove the field's content as well, so that the rest of the request stays valid.
	if start, n := at.Offset+at.Width, int(f.FieldValue(at)); at.Kind != Array && n > 0 && start+n <= len(f.Body) {
		f.Body = slices.Concat(f.Body[:start], f.Body[start+n:])
	}
	return f.CopyBodyReplacingField(at, -1)
}

func truncateBody(rng *rand.Rand, f, _ EncodedRequest) []byte {
	if len(f.Body) == 0 {
		return nil
	}
	return bytes.Clone(f.Body[:rng.IntN(len(f.Body))])
}

func flipBits(rng *rand.Rand, f, _ EncodedRequest) []byte {
	body := bytes.Clone(f.Body)
	for range 1 + rng.IntN(3) {
		if len(body) > 0 {
			body[rng.IntN(len(body))] ^= 1 << rng.IntN(8)
		}
	}
	return body
}

func swapFields(rng *rand.Rand, f, other EncodedRequest) []byte {
	a, ok := pickRandomField(rng, f, func(FieldPosition) bool { return true })
	if !ok {
		return flipBits(rng, f, other)
	}
	b, _ := pickRandomField(rng, f, func(FieldPosition) bool { return true })
	body := bytes.Clone(f.Body)
	n := min(a.Width, b.Width, len(body)-max(a.Offset, b.Offset))
	for i := range n {
		body[a.Offset+i], body[b.Offset+i] = body[b.Offset+i], body[a.Offset+i]
	}
	return body
}

func spliceRequestBodies(rng *rand.Rand, f, other EncodedRequest) []byte {
	from, to := 0, 0
	if len(f.Body) > 0 {
		from = rng.IntN(len(f.Body) + 1)
	}
	if len(other.Body) > 0 {
		to = rng.IntN(len(other.Body) + 1)
	}
	return append(bytes.Clone(f.Body[:from]), other.Body[to:]...)
}

// appendRandomTaggedFields puts random tagged fields at the end of the body. It uses both known and
// unknown tag numbers, and sometimes writes a wrong length.
func appendRandomTaggedFields(rng *rand.Rand, f, _ EncodedRequest) []byte {
	body := bytes.Clone(f.Body)
	at := len(body)
	if at > 0 && body[at-1] == 0 {
		at--
	}
	n := rng.IntN(4)
	out := binary.AppendUvarint(body[:at:at], uint64(n+rng.IntN(2)*rng.IntN(1<<20)))
	for range n {
		out = binary.AppendUvarint(out, []uint64{0, 1, 2, 3, 4, 5, 127, 10_000, 1<<32 - 1}[rng.IntN(9)])
		size := rng.IntN(20)
		out = binary.AppendUvarint(out, uint64(size+rng.IntN(8)/7*rng.IntN(1<<30)))
		for range size {
			out = append(out, byte(rng.Uint32()))
		}
	}
	return out
}

func corruptVarint(rng *rand.Rand, f, other EncodedRequest) []byte {
	at, ok := pickRandomField(rng, f, func(x FieldPosition) bool { return x.Compact })
	if !ok {
		return flipBits(rng, f, other)
	}
	out := append(bytes.Clone(f.Body[:at.Offset]), bytes.Repeat([]byte{0xff}, 1+rng.IntN(12))...)
	return append(out, f.Body[at.Offset+at.Width:]...)
}

func duplicateByteRange(rng *rand.Rand, f, _ EncodedRequest) []byte {
	if len(f.Body) == 0 {
		return nil
	}
	from := rng.IntN(len(f.Body))
	to := from + rng.IntN(len(f.Body)-from+1)
	return append(bytes.Clone(f.Body[:to]), f.Body[from:]...)
}

// corruptRecordBatch corrupts a record batch and then recomputes its checksum. Otherwise the broker would
// always reject the batch at the checksum, and later checks would not be tested.
func corruptRecordBatch(rng *rand.Rand, f, other EncodedRequest) []byte {
	at, ok := pickRandomField(rng, f, func(x FieldPosition) bool {
		return x.Kind == Blob && f.FieldValue(x) > batch.HeaderLen && x.Offset+x.Width+int(f.FieldValue(x)) <= len(f.Body)
	})
	if !ok {
		return flipBits(rng, f, other)
	}
	body := bytes.Clone(f.Body)
	b := body[at.Offset+at.Width:][:f.FieldValue(at)]
	for range 1 + rng.IntN(3) {
		i := 16 + rng.IntN(len(b)-16) // Skip the offset, length and leader epoch fields.
		if rng.IntN(2) == 0 {
			i = 21 + rng.IntN(batch.HeaderLen-21) // A header field: attributes, counts or producer fields.
		}
		b[i] = [...]byte{0, 1, 0x7f, 0x80, 0xff, b[i] + 1, b[i] - 1, byte(rng.Uint32())}[rng.IntN(8)]
	}
	b[16] = 2
	batch.Batch(b).UpdateCRC()
	return body
}
