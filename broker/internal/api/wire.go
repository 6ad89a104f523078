package api

import (
	"cmp"
	"encoding/binary"
	"errors"
	"math"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/protocol"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// wireReader reads the fields of a request from a stream. It stores the first error in err. After
// an error, all reads return empty values.
type wireReader struct {
	in   rpc.BodyStream
	flex bool // Compact lengths and tagged fields (KIP-482).
	err  error
}

// errMalformed means that a request has an invalid length, or null in a non-nullable field.
var errMalformed = errors.New("a length or a null that cannot be")

// readBytes reads n bytes. They are valid until the next field is read.
func (r *wireReader) readBytes(n int) []byte {
	b := r.peek(n)
	r.in.DiscardPeekedBytes(len(b))
	return b
}

// peek returns the next n bytes without consuming them. Call skip to consume them.
func (r *wireReader) peek(n int) []byte {
	if r.err != nil {
		return nil
	}
	b, err := r.in.Peek(n)
	if err != nil {
		r.err = err
		return nil
	}
	return b
}

func (r *wireReader) markMalformed() { r.err = cmp.Or(r.err, errMalformed) }

func (r *wireReader) readInt16() int16 {
	if b := r.readBytes(2); b != nil {
		return int16(binary.BigEndian.Uint16(b))
	}
	return 0
}

func (r *wireReader) readInt32() int32 {
	if b := r.readBytes(4); b != nil {
		return int32(binary.BigEndian.Uint32(b))
	}
	return 0
}

func (r *wireReader) readUUID() (id kafkaid.ID) {
	copy(id[:], r.readBytes(16))
	return id
}

func (r *wireReader) readUvarint() uint32 {
	b := r.peek(min(binary.MaxVarintLen32, r.in.RemainingFrameBytes()))
	v, n := binary.Uvarint(b)
	if n <= 0 || v > math.MaxUint32 {
		r.markMalformed()
		return 0
	}
	r.in.DiscardPeekedBytes(n)
	return uint32(v)
}

// readLength reads the length prefix of an array or a bytes field. It returns -1 for null.
func (r *wireReader) readLength() int {
	if r.flex {
		return int(r.readUvarint()) - 1
	}
	return int(r.readInt32())
}

// readArrayLength reads the length of an array. elementBytes is the minimum size of an element. If the
// array is null or cannot fit in the rest of the request, the reader fails and the result is
// 0.
func (r *wireReader) readArrayLength(elementBytes int) int {
	n := r.readLength()
	if r.err != nil || n < 0 || n > r.in.RemainingFrameBytes()/elementBytes {
		r.markMalformed()
		return 0
	}
	return n
}

// readNullableString reads a nullable string. It returns nil for null.
func (r *wireReader) readNullableString() *string {
	n := 0
	if r.flex {
		n = r.readLength()
	} else {
		n = int(r.readInt16())
	}
	if r.err != nil || n == -1 {
		return nil
	}
	s := string(r.readBytes(n))
	return &s
}

// readNonNullString reads a string that must not be null.
func (r *wireReader) readNonNullString() string {
	s := r.readNullableString()
	if s == nil {
		r.markMalformed()
		return ""
	}
	return *s
}

// peekNullableBytes returns the contents of a bytes field, or nil for null. The caller must then consume
// the contents with skip.
func (r *wireReader) peekNullableBytes() []byte {
	n := r.readLength()
	if r.err != nil || n == -1 {
		return nil
	}
	b := r.peek(n)
	if b == nil && r.err == nil {
		b = []byte{}
	}
	return b
}

// skip consumes n bytes that peek or peekNullableBytes has returned.
func (r *wireReader) skip(n int) { r.in.DiscardPeekedBytes(n) }

// skipTaggedFields skips the tagged fields at the end of a structure.
func (r *wireReader) skipTaggedFields() {
	if !r.flex {
		return
	}
	for n := r.readUvarint(); n > 0 && r.err == nil; n-- {
		r.readUvarint()
		r.readBytes(int(r.readUvarint()))
	}
}

// inMemoryRequestBody is a rpc.BodyStream of bytes in memory.
type inMemoryRequestBody []byte

// Peek implements rpc.BodyStream.
func (m *inMemoryRequestBody) Peek(n int) ([]byte, error) {
	if n < 0 || n > len(*m) {
		return nil, protocol.ErrFrameEnd
	}
	if n == 0 {
		return nil, nil
	}
	return (*m)[:n:n], nil
}

// DiscardPeekedBytes implements rpc.BodyStream.
func (m *inMemoryRequestBody) DiscardPeekedBytes(n int) { *m = (*m)[n:] }

// RemainingFrameBytes implements rpc.BodyStream.
func (m *inMemoryRequestBody) RemainingFrameBytes() int { return len(*m) }

// wireWriter appends the fields of a response.
type wireWriter struct {
	b    []byte
	flex bool
}

func (w *wireWriter) writeInt16(v int16) { w.b = binary.BigEndian.AppendUint16(w.b, uint16(v)) }
func (w *wireWriter) writeInt32(v int32) { w.b = binary.BigEndian.AppendUint32(w.b, uint32(v)) }
func (w *wireWriter) writeInt64(v int64) { w.b = binary.BigEndian.AppendUint64(w.b, uint64(v)) }
func (w *wireWriter) writeUUID(v kafkaid.ID) {
	w.b = append(w.b, v[:]...)
}
func (w *wireWriter) writeUvarint(v int) { w.b = binary.AppendUvarint(w.b, uint64(v)) }

// writeLength writes the length prefix of an array or a bytes field. Pass -1 for null.
func (w *wireWriter) writeLength(n int) {
	if w.flex {
		w.writeUvarint(n + 1)
		return
	}
	w.writeInt32(int32(n))
}

func (w *wireWriter) writeString(s string) {
	if w.flex {
		w.writeUvarint(len(s) + 1)
	} else {
		w.writeInt16(int16(len(s)))
	}
	w.b = append(w.b, s...)
}

// writeNullableString writes a nullable string. A nil s is written as null.
func (w *wireWriter) writeNullableString(s *string) {
	switch {
	case s != nil:
		w.writeString(*s)
	case w.flex:
		w.writeUvarint(0)
	default:
		w.writeInt16(-1)
	}
}

// writeEmptyTaggedFields writes an empty list of tagged fields, which ends a structure in flexible
// versions. In older versions it writes nothing.
func (w *wireWriter) writeEmptyTaggedFields() {
	if w.flex {
		w.b = append(w.b, 0)
	}
}

// beginTaggedField begins a tagged field of the given size.
func (w *wireWriter) beginTaggedField(tag, size int) {
	w.writeUvarint(tag)
	w.writeUvarint(size)
}

// leaderTagBytes is the size of a CurrentLeader field.
const leaderTagBytes = 4 + 4 + 1

// writeCurrentLeader writes a CurrentLeader field (KIP-951).
func (w *wireWriter) writeCurrentLeader(tag int, l leaderHint) {
	w.beginTaggedField(tag, leaderTagBytes)
	w.writeInt32(l.id)
	w.writeInt32(l.epoch)
	w.writeEmptyTaggedFields()
}

// writeNodeEndpoints writes the tagged fields at the end of a response. They include NodeEndpoints
// (KIP-951) if nodes is not empty.
func (w *wireWriter) writeNodeEndpoints(nodes []brokerAddress) {
	if !w.flex {
		return
	}
	if len(nodes) == 0 {
		w.writeEmptyTaggedFields()
		return
	}
	content := wireWriter{flex: true}
	content.writeBrokerAddresses(nodes)
	w.writeUvarint(1)
	w.beginTaggedField(0, len(content.b))
	w.b = append(w.b, content.b...)
}

func (w *wireWriter) writeBrokerAddresses(nodes []brokerAddress) {
	w.writeLength(len(nodes))
	for _, n := range nodes {
		w.writeInt32(n.id)
		w.writeString(n.host)
		w.writeInt32(n.port)
		w.writeNullableString(n.rack)
		w.writeEmptyTaggedFields()
	}
}

// leaderHint holds the broker id and leader epoch of a partition's current leader. A response
// includes it if the client has sent its request to the wrong broker (KIP-951).
type leaderHint struct{ id, epoch int32 }

// noLeader means that the leader is unknown.
var noLeader = leaderHint{-1, -1}

// brokerAddress is the address that a broker advertises for the client's listener.
type brokerAddress struct {
	id   int32
	host string
	port int32
	rack *string
}
