package api

import (
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// produceRequest holds the fields of a Produce request (versions 3 to 13) and the result for each
// partition. It does not hold the records, which stay in the receive buffer. It needs only a few
// machine words per partition. The broker does not use kmsg for Produce, because kmsg decodes the
// whole request at once and could need 88 times the request size in memory.
type produceRequest struct {
	version   int16
	txnID     *string // The transactional.id, or nil if there is none.
	acks      int16
	timeoutMs int32
	topics    []produceRequestTopic
	parts     []producePartitionResult // The partitions of all topics.
	unsynced  []*replica.Partition     // The replicas whose sync begins after the last append.
}

type produceRequestTopic struct {
	name  string     // From version 13 on, looked up by id in the metadata.
	id    kafkaid.ID // From version 13.
	parts int        // Number of partitions of this topic in produceRequest.parts.
}

type producePartitionResult struct {
	index int32
	produceResult
}

// produceResult is the result for one partition.
type produceResult struct {
	code          int16
	baseOffset    int64
	appendTimeMs  int64
	logStart      int64
	message       *string
	recordErrors  []batch.RecordError
	currentLeader leaderHint
}

// newProduceErrorResult returns the result for a partition that nothing was appended to.
func newProduceErrorResult(code int16) produceResult {
	return produceResult{code: code, baseOffset: -1, appendTimeMs: -1, logStart: -1, currentLeader: noLeader}
}

// Sizes in bytes of one topic entry and one partition entry of a Produce request. The constants that
// begin with "min" are the smallest encoded sizes. Those that end in "Memory" are the sizes in
// memory.
const (
	minProduceTopicBytes = 3
	minProducePartBytes  = 6
	producePartMemory    = 128
	produceTopicMemory   = 64
)

// produceRequestReader reads a Produce request field by field. Call readHeader first. Then, for each
// topic, call readTopic once and readPartition for each of its partitions.
type produceRequestReader struct {
	wireReader
	version int16
}

func newProduceRequestReader(in rpc.BodyStream, version int16) produceRequestReader {
	return produceRequestReader{wireReader{in: in, flex: version >= 9}, version}
}

// readHeader reads the request fields that precede the topic list, and stores them in q. It returns
// the number of topics.
func (r *produceRequestReader) readHeader(q *produceRequest) (topics int) {
	q.version = r.version
	q.txnID = r.readNullableString()
	q.acks = r.readInt16()
	q.timeoutMs = r.readInt32()
	return r.readArrayLength(minProduceTopicBytes)
}

// readTopic reads a topic's name or id, and the number of its partitions.
func (r *produceRequestReader) readTopic() (t produceRequestTopic) {
	if r.version >= 13 {
		t.id = r.readUUID()
	} else {
		t.name = r.readNonNullString()
	}
	t.parts = r.readArrayLength(minProducePartBytes)
	return t
}

// readPartition reads one partition and passes its records to the callback, which may modify them.
// The callback is not called if the request is truncated.
func (r *produceRequestReader) readPartition(use func(index int32, records []byte)) {
	index := r.readInt32()
	records := r.peekNullableBytes()
	if r.err == nil {
		use(index, records)
	}
	r.skip(len(records))
	r.skipTaggedFields()
}

// validateProduceEncoding checks that a fully buffered Produce request is well-formed, and returns
// the number of topics and partitions. The optional callback receives the records of each
// partition.
func validateProduceEncoding(body []byte, version int16, use func(index int32, records []byte)) (topics, parts int, err error) {
	if use == nil {
		use = func(int32, []byte) {}
	}
	m := inMemoryRequestBody(body)
	r := newProduceRequestReader(&m, version)
	var q produceRequest
	topics = r.readHeader(&q)
	for i := 0; i < topics && r.err == nil; i++ {
		t := r.readTopic()
		if parts += t.parts; topics+parts > maxElements {
			return topics, parts, errTooMany
		}
		for j := 0; j < t.parts && r.err == nil; j++ {
			r.readPartition(use)
		}
		r.skipTaggedFields()
	}
	r.skipTaggedFields()
	return topics, parts, r.err
}

// appendResponseBody appends the body of the response.
func (q *produceRequest) appendResponseBody(dst []byte, throttleMs int32, nodes []brokerAddress) []byte {
	w := wireWriter{b: dst, flex: q.version >= 9}
	w.writeLength(len(q.topics))
	parts := q.parts
	for _, t := range q.topics {
		if q.version >= 13 {
			w.writeUUID(t.id)
		} else {
			w.writeString(t.name)
		}
		w.writeLength(t.parts)
		for i := range parts[:t.parts] {
			parts[i].appendTo(&w, q.version)
		}
		parts = parts[t.parts:]
		w.writeEmptyTaggedFields()
	}
	w.writeInt32(throttleMs)
	if q.version < 10 {
		nodes = nil
	}
	w.writeNodeEndpoints(nodes)
	return w.b
}

func (p *producePartitionResult) appendTo(w *wireWriter, version int16) {
	w.writeInt32(p.index)
	w.writeInt16(p.code)
	w.writeInt64(p.baseOffset)
	w.writeInt64(p.appendTimeMs)
	if version >= 5 {
		w.writeInt64(p.logStart)
	}
	if version >= 8 {
		w.writeLength(len(p.recordErrors))
		for _, e := range p.recordErrors {
			w.writeInt32(e.Index)
			w.writeNullableString(nilIfEmpty(e.Message))
			w.writeEmptyTaggedFields()
		}
		w.writeNullableString(p.message)
	}
	if version >= 10 && p.currentLeader != noLeader {
		w.writeUvarint(1)
		w.writeCurrentLeader(0, p.currentLeader)
		return
	}
	w.writeEmptyTaggedFields()
}

// nilIfEmpty returns nil for an empty string.
func nilIfEmpty(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}
