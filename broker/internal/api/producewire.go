package api

import "github.com/moldau-broker/moldau/protocol/batch"

// produceRequest is a Produce request, versions 3 to 13, without its records, and its
// results. kmsg would decode all records at once, and could take 88 times the size of a
// request in memory. This type takes a few words for each partition, and the records stay
// in the buffer.
type produceRequest struct {
	version   int16
	txnID     *string // transactional.id; nil is null.
	acks      int16
	timeoutMs int32
	topics    []produceTopic
	parts     []producePart // The partitions of all topics.
}

type produceTopic struct {
	name  string   // From the request up to version 12, then from the image.
	id    [16]byte // From version 13.
	parts int      // Number of partitions of this topic in produceRequest.parts.
}

type producePart struct {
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

// failedPartition returns the result for a partition that nothing was appended to.
func failedPartition(code int16) produceResult {
	return produceResult{code: code, baseOffset: -1, appendTimeMs: -1, logStart: -1, currentLeader: noLeader}
}

// The smallest sizes of a topic and a partition on the wire, and their sizes in memory.
const (
	minProduceTopicBytes = 3
	minProducePartBytes  = 6
	producePartMemory    = 128
	produceTopicMemory   = 64
)

// produceReader reads a Produce request field by field. Call header, then topic for each
// topic, and after each topic part for each of its partitions.
type produceReader struct {
	wireReader
	version int16
}

func newProduceReader(in Stream, version int16) produceReader {
	return produceReader{wireReader{in: in, flex: version >= 9}, version}
}

// header reads the fields before the topics into q and returns the number of topics.
func (r *produceReader) header(q *produceRequest) (topics int) {
	q.version = r.version
	q.txnID = r.str()
	q.acks = r.int16()
	q.timeoutMs = r.int32()
	return r.array(minProduceTopicBytes)
}

// topic reads the fields of a topic before its partitions.
func (r *produceReader) topic() (t produceTopic) {
	if r.version >= 13 {
		t.id = r.uuid()
	} else {
		t.name = r.name()
	}
	t.parts = r.array(minProducePartBytes)
	return t
}

// readPartition reads a partition and calls use with its records, which use may change. It does
// not call use if the request ends too early.
func (r *produceReader) readPartition(use func(index int32, records []byte)) {
	index := r.int32()
	records := r.blob()
	if r.err == nil {
		use(index, records)
	}
	r.skip(len(records))
	r.tags()
}

// scanProduce checks a whole request in memory. It returns the numbers of topics and
// partitions, or why the request is malformed. use may be nil.
func scanProduce(body []byte, version int16, use func(index int32, records []byte)) (topics, parts int, err error) {
	if use == nil {
		use = func(int32, []byte) {}
	}
	m := memoryStream(body)
	r := newProduceReader(&m, version)
	var q produceRequest
	topics = r.header(&q)
	for i := 0; i < topics && r.err == nil; i++ {
		t := r.topic()
		if parts += t.parts; topics+parts > maxElements {
			return topics, parts, errTooMany
		}
		for j := 0; j < t.parts && r.err == nil; j++ {
			r.readPartition(use)
		}
		r.tags()
	}
	r.tags()
	return topics, parts, r.err
}

// appendTo appends the body of the response.
func (q *produceRequest) appendTo(dst []byte, throttleMs int32, nodes []brokerAddress) []byte {
	w := wireWriter{b: dst, flex: q.version >= 9}
	w.length(len(q.topics))
	parts := q.parts
	for _, t := range q.topics {
		if q.version >= 13 {
			w.uuid(t.id)
		} else {
			w.str(t.name)
		}
		w.length(t.parts)
		for i := range parts[:t.parts] {
			parts[i].appendTo(&w, q.version)
		}
		parts = parts[t.parts:]
		w.noTags()
	}
	w.int32(throttleMs)
	if q.version < 10 {
		nodes = nil
	}
	w.endpoints(nodes)
	return w.b
}

func (p *producePart) appendTo(w *wireWriter, version int16) {
	w.int32(p.index)
	w.int16(p.code)
	w.int64(p.baseOffset)
	w.int64(p.appendTimeMs)
	if version >= 5 {
		w.int64(p.logStart)
	}
	if version >= 8 {
		w.length(len(p.recordErrors))
		for _, e := range p.recordErrors {
			w.int32(e.Index)
			w.strOrNull(orNull(e.Message))
			w.noTags()
		}
		w.strOrNull(p.message)
	}
	if version >= 10 && p.currentLeader != noLeader {
		w.uvarint(1)
		w.leader(0, p.currentLeader)
		return
	}
	w.noTags()
}

// orNull returns nil for an empty string.
func orNull(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}
