package api

import (
	"github.com/moldau-broker/moldau/broker/internal/replica/repair"
	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/internal/tagged"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/compact"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// fetchResponse is a Fetch response, versions 4 to 18. It is encoded without the records, which are
// sent directly from the segment files. The kmsg encoder is not used, because it would copy the
// records.
type fetchResponse struct {
	version    int16
	throttleMs int32
	code       int16 // The error code of the whole response.
	sessionID  int32
	// parts lists the partitions in response order. Consecutive partitions of the same topic
	// share one topic header.
	parts []fetchPartitionResult
	nodes []brokerAddress
}

// topicNameOrID is the name or the id of a topic in the response.
type topicNameOrID struct {
	name string     // Up to version 12.
	id   kafkaid.ID // From version 13 on.
}

// fetchPartitionResult holds the result for one partition in a Fetch response.
type fetchPartitionResult struct {
	topic         topicNameOrID
	index         int32
	code          int16
	highWatermark int64
	stable        int64
	logStart      int64
	aborted       []producer.AbortedTxn // Nil (null) for read_uncommitted.
	preferred     int32
	diverging     *epochEndOffset // Nil if the logs do not diverge.
	currentLeader leaderHint
	epochs        []logstore.EpochEntry   // See tagged.LeaderEpochs.
	horizon       *compact.Horizon        // See tagged.CompactionHorizon.
	source        *repair.SourceState     // See tagged.RepairSource.
	writeAgeMs    int64                   // See tagged.WriteAge.
	losses        []logstore.CorruptRange // See tagged.Losses.
	compacted     []logstore.CorruptRange // See tagged.Compacted.
	truncations   []byte                  // See tagged.Truncations. Nil if the client has not asked for them.
	records       rpc.FileRange           // Nil if there are no records.
}

// copiedRecords are records in memory. They become a part with bytes, which counts toward the memory of unread responses.
type copiedRecords struct {
	rpc.FileRange
	bytes []byte
}

type epochEndOffset struct {
	epoch int32
	end   int64
}

// newFetchErrorResult returns a partition entry for a Fetch response, with the given error code and no
// records.
func newFetchErrorResult(t topicNameOrID, index int32, code int16) fetchPartitionResult {
	return fetchPartitionResult{
		topic: t, index: index, code: code,
		highWatermark: -1, stable: -1, logStart: -1, preferred: -1, currentLeader: noLeader,
	}
}

func (p *fetchPartitionResult) recordsSize() int {
	if p.records == nil {
		return 0
	}
	return p.records.Len()
}

// fetchResponseFileRange holds a range of a segment file and the byte offset at which that range is
// inserted into the encoded response.
type fetchResponseFileRange struct {
	at   int
	span rpc.FileRange
}

// appendTo appends the encoded response to dst, but leaves out the records. For each partition with
// records, it adds an entry to cuts. The entry holds the file range of the records and the position
// at which the caller must insert them.
func (f *fetchResponse) appendTo(dst []byte, cuts []fetchResponseFileRange) ([]byte, []fetchResponseFileRange) {
	w := wireWriter{b: dst, flex: f.version >= 12}
	w.writeInt32(f.throttleMs)
	if f.version >= 7 {
		w.writeInt16(f.code)
		w.writeInt32(f.sessionID)
	}
	w.writeLength(f.topicCount())
	for rest := f.parts; len(rest) > 0; {
		n := countPartitionsOfFirstTopic(rest)
		if f.version >= 13 {
			w.writeUUID(rest[0].topic.id)
		} else {
			w.writeString(rest[0].topic.name)
		}
		w.writeLength(n)
		for i := range rest[:n] {
			if at := rest[i].appendTo(&w, f.version); rest[i].recordsSize() > 0 {
				cuts = append(cuts, fetchResponseFileRange{at, rest[i].records})
			}
			if w.flex {
				rest[i].writeTaggedFields(&w)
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

// topicCount returns the number of topic entries in the response. Consecutive partitions of the
// same topic share one entry.
func (f *fetchResponse) topicCount() (n int) {
	for rest := f.parts; len(rest) > 0; n++ {
		rest = rest[countPartitionsOfFirstTopic(rest):]
	}
	return n
}

// countPartitionsOfFirstTopic returns how many consecutive partitions at the start of parts belong
// to the same topic.
func countPartitionsOfFirstTopic(parts []fetchPartitionResult) int {
	n := 1
	for n < len(parts) && parts[n].topic == parts[0].topic {
		n++
	}
	return n
}

// appendTo writes the partition's fields that come before the records, and returns the byte
// offset at which the records belong.
func (p *fetchPartitionResult) appendTo(w *wireWriter, version int16) (at int) {
	w.writeInt32(p.index)
	w.writeInt16(p.code)
	w.writeInt64(p.highWatermark)
	w.writeInt64(p.stable)
	if version >= 5 {
		w.writeInt64(p.logStart)
	}
	if p.aborted == nil {
		w.writeLength(-1)
	} else {
		w.writeLength(len(p.aborted))
		for _, a := range p.aborted {
			w.writeInt64(a.ProducerID)
			w.writeInt64(a.First)
			w.writeEmptyTaggedFields()
		}
	}
	if version >= 11 {
		w.writeInt32(p.preferred)
	}
	w.writeLength(p.recordsSize())
	return len(w.b)
}

// writeTaggedFields writes the tagged fields of a partition.
func (p *fetchPartitionResult) writeTaggedFields(w *wireWriter) {
	n := 0
	if p.diverging != nil {
		n++
	}
	if p.currentLeader != noLeader {
		n++
	}
	if p.horizon != nil {
		n++
	}
	if p.source != nil {
		n++
	}
	if p.writeAgeMs > 0 {
		n++
	}
	n += min(len(p.epochs), 1) + min(len(p.losses), 1) + min(len(p.compacted), 1) + min(len(p.truncations), 1)
	w.writeUvarint(n)
	if p.diverging != nil {
		w.beginTaggedField(0, 4+8+1)
		w.writeInt32(p.diverging.epoch)
		w.writeInt64(p.diverging.end)
		w.writeEmptyTaggedFields()
	}
	if p.currentLeader != noLeader {
		w.writeCurrentLeader(1, p.currentLeader)
	}
	if len(p.epochs) > 0 {
		w.beginTaggedField(tagged.LeaderEpochs, 12*len(p.epochs))
	}
	for _, e := range p.epochs {
		w.writeInt32(e.Epoch)
		w.writeInt64(e.Start)
	}
	if h := p.horizon; h != nil {
		w.beginTaggedField(tagged.CompactionHorizon, 3*8)
		w.writeInt64(h.Values)
		w.writeInt64(h.Deletions)
		w.writeInt64(h.Removals)
	}
	w.writeTaggedRanges(tagged.Compacted, p.compacted)
	w.writeTaggedRanges(tagged.Losses, p.losses)
	if p.writeAgeMs > 0 {
		w.beginTaggedField(tagged.WriteAge, 8)
		w.writeInt64(p.writeAgeMs)
	}
	if len(p.truncations) > 0 {
		w.beginTaggedField(tagged.Truncations, len(p.truncations))
		w.b = append(w.b, p.truncations...)
	}
	if s := p.source; s != nil {
		w.beginTaggedField(tagged.RepairSource, 4*8)
		for _, offset := range [...]int64{s.Values, s.Deletions, s.Done, s.Resume} {
			w.writeInt64(offset)
		}
	}
}

// writeTaggedRanges writes no field if there are no ranges.
func (w *wireWriter) writeTaggedRanges(number int, ranges []logstore.CorruptRange) {
	if len(ranges) > 0 {
		w.beginTaggedField(number, 16*len(ranges))
	}
	for _, h := range ranges {
		w.writeInt64(h.From)
		w.writeInt64(h.To)
	}
}

// insertFileRanges splits an encoded response at the positions of the records and inserts the
// segment file ranges there. It returns the parts in sending order.
func insertFileRanges(encoded []byte, cuts []fetchResponseFileRange) []rpc.Part {
	parts := make([]rpc.Part, 0, 2*len(cuts)+1)
	from := 0
	for _, c := range cuts {
		records := rpc.Part{Span: c.span}
		if copied, ok := c.span.(copiedRecords); ok {
			records = rpc.Part{Bytes: copied.bytes}
		}
		parts = append(parts, rpc.Part{Bytes: encoded[from:c.at]}, records)
		from = c.at
	}
	return append(parts, rpc.Part{Bytes: encoded[from:]})
}
