package mirror

import (
	"encoding/binary"
	"math"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/replica/fetchsession"
	"github.com/moldau-broker/moldau/broker/internal/replica/mirror/follow"
	"github.com/moldau-broker/moldau/internal/tagged"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// The versions of Fetch that matter here. Version 4 is the first with transactions, and version 13 the first that names topics by their ids.
const minFetchVersion, lastFetchVersionWithNames, maxFetchVersion = 4, 12, 13

type fetchRequest struct{ *kmsg.FetchRequest }

func (fetchRequest) ResponseKind() kmsg.Response { return new(fetchResponse) }

// fetchResponse leaves the partitions undecoded. kmsg allocates each array by its declared length, so a hostile response could take
// a hundred times its size in memory.
type fetchResponse struct {
	kmsg.FetchResponse // Its field Topics stays nil, because topics has the undecoded bytes.

	topics     []byte
	isHeldBack bool // The response is empty although the source has records; see follow.Response.IsHeldBack.
}

type fetchedPartition struct {
	fetchsession.PartitionKey // Either the topic's name or its id is set.

	errorCode               int16
	isRedirected            bool // The source has sent a preferred read replica instead of records.
	highWatermark, logStart int64
	records                 []byte
	reported
}

// reported has the values of the tagged fields that only a Moldau source sends.
type reported struct {
	losses      []byte // The offset ranges that the source has lost to corruption (tagged.Losses).
	truncations []byte // The encoded metadata.Truncations. It is nil if the source is not Moldau.
	horizon     []byte // The encoded compact.Horizon. It is nil if compaction has not changed the source's log.
}

// report decodes what a Moldau source has said about the records that it no longer has. It returns nil for any other source.
func (r reported) report() *follow.SourceReport {
	if r.truncations == nil {
		return nil
	}
	list, err := metadata.ParseTruncations(r.truncations)
	if err != nil {
		return nil
	}
	report := &follow.SourceReport{Truncations: list}
	if len(r.horizon) >= 16 {
		report.DeletionsEnd = int64(binary.BigEndian.Uint64(r.horizon[8:]))
	}
	return report
}

// hasLost reports whether the source, a Moldau cluster, lists the offset among the ranges that it has lost to corruption. A range that
// ends at math.MaxInt64 is no loss: the source sends such a range only to say that the topic is not compacted.
func (p *fetchedPartition) hasLost(offset int64) bool {
	for from, to := range tagged.Ranges(p.losses) {
		if from <= offset && offset < to && to < math.MaxInt64 {
			return true
		}
	}
	return false
}

// ReadFrom implements kmsg.Response.
func (r *fetchResponse) ReadFrom(body []byte) error {
	in := kbin.Reader{Src: body}
	if r.ThrottleMillis = in.Int32(); r.Version >= 7 {
		r.ErrorCode, r.SessionID = in.Int16(), in.Int32()
	}
	if r.topics = in.Src; !in.Ok() {
		return kbin.ErrNotEnoughData
	}
	return r.forEachPartition(func(fetchedPartition) {})
}

// emptyUpTo returns the high watermark in a response for one partition. isEmpty is true if it has no records, error, redirect or throttle.
func (r *fetchResponse) emptyUpTo() (end int64, isEmpty bool) {
	_ = r.forEachPartition(func(p fetchedPartition) {
		end, isEmpty = p.highWatermark, len(p.records) == 0 && p.errorCode == 0 && !p.isRedirected && r.ThrottleMillis == 0
	})
	return end, isEmpty
}

// forEachPartition decodes the partitions. It cannot fail once ReadFrom has succeeded.
func (r *fetchResponse) forEachPartition(visit func(fetchedPartition)) error {
	in, flexible := kbin.Reader{Src: r.topics}, r.IsFlexible()
	length, text, bytes, readTags := in.ArrayLen, in.String, in.NullableBytes, func() (none reported) { return none }
	if flexible {
		length, text, bytes = in.CompactArrayLen, in.CompactString, in.CompactNullableBytes
		readTags = func() (tags reported) {
			for n := in.Uvarint(); n > 0 && in.Ok(); n-- {
				switch number, value := in.Uvarint(), in.Span(int(in.Uvarint())); number {
				case tagged.Losses:
					tags.losses = value
				case tagged.Truncations:
					tags.truncations = value
				case tagged.CompactionHorizon:
					tags.horizon = value
				}
			}
			return tags
		}
	}
	for topics := length(); topics > 0 && in.Ok(); topics-- {
		p := fetchedPartition{logStart: -1}
		if r.Version > lastFetchVersionWithNames {
			p.TopicID = in.Uuid()
		} else {
			p.Topic = text()
		}
		for partitions := length(); partitions > 0 && in.Ok(); partitions-- {
			p.Partition, p.errorCode, p.highWatermark = in.Int32(), in.Int16(), in.Int64()
			if in.Int64(); r.Version >= 5 { // The discarded value is the last stable offset.
				p.logStart = in.Int64()
			}
			for aborted := length(); aborted > 0 && in.Ok(); aborted-- {
				in.Span(16)
				readTags()
			}
			if r.Version >= 11 {
				p.isRedirected = in.Int32() >= 0
			}
			p.records = bytes()
			if p.reported = readTags(); in.Ok() {
				visit(p)
			}
		}
		readTags()
	}
	return in.Complete()
}
