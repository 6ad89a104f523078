package mirror

import (
	"math"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/replica/fetchsession"
	"github.com/moldau-broker/moldau/internal/tagged"
)

// The versions of Fetch that matter here. Version 4 is the first with transactions, and version 13 the first that names topics by their ids.
const minFetchVersion, lastFetchVersionWithNames, maxFetchVersion = 4, 12, 13

type fetchRequest struct{ *kmsg.FetchRequest }

func (fetchRequest) ResponseKind() kmsg.Response { return new(fetchResponse) }

// fetchResponse leaves the partitions undecoded. kmsg allocates each array by its declared length, so a hostile response could take
// a hundred times its size in memory.
type fetchResponse struct {
	kmsg.FetchResponse // Without Topics.

	topics     []byte
	isHeldBack bool // See follow.Response.
}

type fetchedPartition struct {
	fetchsession.PartitionKey // Either the topic's name or its id is set.

	errorCode               int16
	isRedirected            bool // The source has sent a preferred read replica instead of records.
	highWatermark, logStart int64
	records                 []byte
	losses                  []byte // See tagged.Losses.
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
	length, text, bytes, readTags := in.ArrayLen, in.String, in.NullableBytes, func() []byte { return nil }
	if flexible {
		length, text, bytes = in.CompactArrayLen, in.CompactString, in.CompactNullableBytes
		readTags = func() (losses []byte) {
			for n := in.Uvarint(); n > 0 && in.Ok(); n-- {
				if number, value := in.Uvarint(), in.Span(int(in.Uvarint())); number == tagged.Losses {
					losses = value
				}
			}
			return losses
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
			if in.Int64(); r.Version >= 5 { // The last stable offset.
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
			if p.losses = readTags(); in.Ok() {
				visit(p)
			}
		}
		readTags()
	}
	return in.Complete()
}
