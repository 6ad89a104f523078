// Package traffic is a tagged field (KIP-482) of DescribeCluster, with which a client asks a Moldau broker for
// its recent throughput. The web console uses it to show the whole cluster. The client needs the permission
// Describe on the cluster. Apache Kafka ignores the field.
//
// In the request, the field is empty. In the response, it holds four int64 for each [Sample].
package traffic

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/tagged"
)

const sampleBytes = 4 * 8

// Sample is a reading of a broker's counters, which count from its start. Replication is not counted.
type Sample struct {
	At                           time.Time // By the broker's clock, in milliseconds.
	BytesIn, RecordsIn, BytesOut int64
}

// NewRequest returns a request for the samples of the broker that gets it.
func NewRequest() *kmsg.DescribeClusterRequest {
	req := kmsg.NewPtrDescribeClusterRequest()
	req.UnknownTags.Set(tagged.Traffic, nil)
	return req
}

// IsRequested reports whether a request asks for samples.
func IsRequested(req *kmsg.DescribeClusterRequest) bool {
	_, ok := tagged.Find(&req.UnknownTags, tagged.Traffic)
	return ok
}

// SetSamples adds samples to a response, oldest first.
func SetSamples(resp *kmsg.DescribeClusterResponse, samples []Sample) {
	field := make([]byte, 0, sampleBytes*len(samples))
	for _, s := range samples {
		for _, n := range []int64{s.At.UnixMilli(), s.BytesIn, s.RecordsIn, s.BytesOut} {
			field = binary.BigEndian.AppendUint64(field, uint64(n))
		}
	}
	resp.UnknownTags.Set(tagged.Traffic, field)
}

// Samples returns the samples of a response, oldest first. ok is false if the broker did not answer the question.
func Samples(resp *kmsg.DescribeClusterResponse) (samples []Sample, ok bool) {
	field, ok := tagged.Find(&resp.UnknownTags, tagged.Traffic)
	if !ok || len(field)%sampleBytes != 0 {
		return nil, false
	}
	for b := range slices.Chunk(field, sampleBytes) {
		at := func(i int) int64 { return int64(binary.BigEndian.Uint64(b[8*i:])) }
		samples = append(samples, Sample{time.UnixMilli(at(0)), at(1), at(2), at(3)})
	}
	return samples, true
}
