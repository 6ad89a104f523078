package telemetry

import (
	"math"
	"strconv"

	"google.golang.org/protobuf/encoding/protowire"
)

// The protobuf tags in OpenTelemetry's metrics.proto for histograms, exponential histograms and
// summaries. All three use the same tags for count and sum.
var (
	metricHistogram            = protobufTag{9, protowire.BytesType}
	metricExponentialHistogram = protobufTag{10, protowire.BytesType}
	metricSummary              = protobufTag{11, protowire.BytesType}
	histogramAttributes        = protobufTag{9, protowire.BytesType}
	exponentialAttributes      = protobufTag{1, protowire.BytesType}
	distributionCount          = protobufTag{4, protowire.Fixed64Type}
	distributionSum            = protobufTag{5, protowire.Fixed64Type}
)

const (
	histogramBucketCounts protowire.Number = 6
	histogramBounds       protowire.Number = 7
)

// attributesFieldTag returns the protobuf tag of the attributes field in an OpenTelemetry data point.
// The tag depends on the kind of metric.
func attributesFieldTag(kind protobufTag) protobufTag {
	switch kind {
	case metricHistogram:
		return histogramAttributes
	case metricExponentialHistogram:
		return exponentialAttributes
	}
	return pointAttributes
}

// visitCountAndSum decodes the count and sum of an OpenTelemetry data point. It passes them to the
// callback as the series NAME_count and NAME_sum.
func (d *otlpDecoder) visitCountAndSum(encoded []byte, p metricDataPoint, visit func(metricDataPoint)) {
	p.suffix, p.value = "_count", float64(d.findLastFieldByTag(encoded, distributionCount).bits)
	visit(p)
	p.suffix, p.value = "_sum", math.Float64frombits(d.findLastFieldByTag(encoded, distributionSum).bits)
	visit(p)
}

// visitHistogramBuckets converts the buckets of a histogram to the cumulative Prometheus series
// NAME_bucket. It emits nothing if the bucket bounds are invalid.
//
// The +Inf bucket comes last, so it is dropped first if a limit truncates the histogram. Without that
// bucket, Prometheus computes no quantiles, which is better than wrong ones.
func (d *otlpDecoder) visitHistogramBuckets(encoded []byte, p metricDataPoint, visit func(metricDataPoint)) {
	counts := d.decodeRepeatedFixed64(encoded, histogramBucketCounts)
	bounds := append(d.decodeRepeatedFixed64(encoded, histogramBounds), math.Float64bits(math.Inf(1)))
	valid := len(counts) == len(bounds)
	for i := 1; valid && i < len(bounds); i++ {
		valid = math.Float64frombits(bounds[i-1]) < math.Float64frombits(bounds[i])
	}
	if !valid {
		return
	}
	p.suffix, p.value = "_bucket", 0
	p.attributes = append(p.attributes, metricAttribute{key: "le"})
	for i, count := range counts {
		p.attributes[len(p.attributes)-1].value = strconv.FormatFloat(math.Float64frombits(bounds[i]), 'g', -1, 64)
		p.value += float64(count)
		visit(p)
	}
}

// decodeRepeatedFixed64 returns the values of a repeated field, which may be packed or not.
func (d *otlpDecoder) decodeRepeatedFixed64(message []byte, number protowire.Number) (values []uint64) {
	for f := range d.filterFieldsByTag(message, protobufTag{number, protowire.BytesType}, protobufTag{number, protowire.Fixed64Type}) {
		if f.tag.kind == protowire.Fixed64Type {
			values = append(values, f.bits)
		}
		for packed := f.bytes; len(packed) > 0; {
			value, length := protowire.ConsumeFixed64(packed)
			if d.err = protowire.ParseError(length); d.err != nil {
				return nil
			}
			values, packed = append(values, value), packed[length:]
		}
	}
	return values
}
