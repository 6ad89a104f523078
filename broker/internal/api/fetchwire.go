package api

import "github.com/moldau-broker/moldau/logstore/producer"

// fetchResponse is a Fetch response, versions 4 to 18. It is encoded without its records,
// which are sent from their files. kmsg would copy them.
type fetchResponse struct {
	version    int16
	throttleMs int32
	code       int16 // The error code of the whole response.
	sessionID  int32
	// parts lists the partitions in response order. Consecutive partitions of the same topic
	// share one topic header.
	parts []fetchedPartition
	nodes []brokerAddress
}

// fetchTopic is the name or the id of a topic in the response.
type fetchTopic struct {
	name string   // Up to version 12.
	id   [16]byte // From version 13 on.
}

// fetchedPartition is one partition of the response.
type fetchedPartition struct {
	topic         fetchTopic
	index         int32
	code          int16
	highWatermark int64
	stable        int64
	logStart      int64
	aborted       []producer.Aborted // Nil (null) for read_uncommitted.
	preferred     int32
	diverging     *epochEnd // Nil if the logs do not diverge.
	currentLeader leaderHint
	records       Span // Nil if there are no records.
}

type epochEnd struct {
	epoch int32
	end   int64
}

// failedFetch returns a partition with an error code and without records.
func failedFetch(t fetchTopic, index int32, code int16) fetchedPartition {
	return fetchedPartition{
		topic: t, index: index, code: code,
		highWatermark: -1, stable: -1, logStart: -1, preferred: -1, currentLeader: noLeader,
	}
}

func (p *fetchedPartition) size() int {
	if p.records == nil {
		return 0
	}
	return p.records.Len()
}

// spanPosition says where a span of records is inserted into the encoded response. The field
// at is the byte offset.
type spanPosition struct {
	at   int
	span Span
}

// appendTo appends the encoded response without its records to dst, and the positions of
// the records to cuts.
func (f *fetchResponse) appendTo(dst []byte, cuts []spanPosition) ([]byte, []spanPosition) {
	w := wireWriter{b: dst, flex: f.version >= 12}
	w.int32(f.throttleMs)
	if f.version >= 7 {
		w.int16(f.code)
		w.int32(f.sessionID)
	}
	w.length(f.topicCount())
	for rest := f.parts; len(rest) > 0; {
		n := sameTopicPrefixLen(rest)
		if f.version >= 13 {
			w.uuid(rest[0].topic.id)
		} else {
			w.str(rest[0].topic.name)
		}
		w.length(n)
		for i := range rest[:n] {
			if at := rest[i].appendTo(&w, f.version); rest[i].size() > 0 {
				cuts = append(cuts, spanPosition{at, rest[i].records})
			}
			if w.flex {
				rest[i].appendTags(&w)
			}
		}
		w.writeEmptyTaggedFields()
		rest = rest[n:]
	}
	nodes := f.nodes
	if f.version < 16 {
		nodes = nil
	}
	w.writeNodeEndpoints(nodes)
	return w.b, cuts
}

// topicCount returns the number of topic headers.
func (f *fetchResponse) topicCount() (n int) {
	for rest := f.parts; len(rest) > 0; n++ {
		rest = rest[sameTopicPrefixLen(rest):]
	}
	return n
}

// sameTopicPrefixLen returns how many consecutive partitions at the start of parts belong to the same topic.
func sameTopicPrefixLen(parts []fetchedPartition) int {
	n := 1
	for n < len(parts) && parts[n].topic == parts[0].topic {
		n++
	}
	return n
}

// appendTo writes the partition's fields that come before the records, and returns the byte
// offset at which the records belong.
func (p *fetchedPartition) appendTo(w *wireWriter, version int16) (at int) {
	w.int32(p.index)
	w.int16(p.code)
	w.int64(p.highWatermark)
	w.int64(p.stable)
	if version >= 5 {
		w.int64(p.logStart)
	}
	if p.aborted == nil {
		w.length(-1)
	} else {
		w.length(len(p.aborted))
		for _, a := range p.aborted {
			w.int64(a.ProducerID)
			w.int64(a.First)
			w.writeEmptyTaggedFields()
		}
	}
	if version >= 11 {
		w.int32(p.preferred)
	}
	w.length(p.size())
	return len(w.b)
}

// appendTags writes the tagged fields of a partition.
func (p *fetchedPartition) appendTags(w *wireWriter) {
	n := 0
	if p.diverging != nil {
		n++
	}
	if p.currentLeader != noLeader {
		n++
	}
	w.uvarint(n)
	if p.diverging != nil {
		w.tag(0, 4+8+1)
		w.int32(p.diverging.epoch)
		w.int64(p.diverging.end)
		w.writeEmptyTaggedFields()
	}
	if p.currentLeader != noLeader {
		w.writeCurrentLeader(1, p.currentLeader)
	}
}

// insertSpans returns the parts of an Answer: the encoded response with the spans at their
// positions.
func insertSpans(encoded []byte, cuts []spanPosition) []Part {
	parts := make([]Part, 0, 2*len(cuts)+1)
	from := 0
	for _, c := range cuts {
		parts = append(parts, Part{Bytes: encoded[from:c.at]}, Part{Span: c.span})
		from = c.at
	}
	return append(parts, Part{Bytes: encoded[from:]})
}
