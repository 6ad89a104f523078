package telemetry

import (
	"math"
	"strconv"

	"google.golang.org/protobuf/encoding/protowire"
)

// The fields of metrics.proto for distributions. All three kinds have the same fields for count and sum.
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

// attributesTagOf returns the field that holds the attributes in a point of the given kind of metric.
func attributesTagOf(kind protobufTag) protobufTag {
	switch kind {
	case metricHistogram:
		return histogramAttributes
	case metricExponentialHistogram:
		return exponentialAttributes
	}
	return pointAttributes
}

// visitCountAndSum converts the point of a distribution to the series NAME_count and NAME_sum.
func (d *protobufDecoder) visitCountAndSum(encoded []byte, p metricDataPoint, visit func(metricDataPoint)) {
	p.suffix, p.value = "_count", float64(d.lastFieldWithTags(encoded, distributionCount).bits)
	visit(p)
	p.suffix, p.value = "_sum", math.Float64frombits(d.lastFieldWithTags(encoded, distributionSum).bits)
	visit(p)
}

// visitBuckets converts the buckets of a histogram to cumulative series NAME_bucket. It skips them
// unless their bounds are valid. The bucket +Inf comes last, so that Prometheus computes no quantile
// from a histogram that a limit has cut short.
func (d *protobufDecoder) visitBuckets(encoded []byte, p metricDataPoint, visit func(metricDataPoint)) {
	counts := d.repeatedFixed64(encoded, histogramBucketCounts)
	bounds := append(d.repeatedFixed64(encoded, histogramBounds), math.Float64bits(math.Inf(1)))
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

// repeatedFixed64 returns the values of a repeated field, which may be packed or not.
func (d *protobufDecoder) repeatedFixed64(message []byte, number protowire.Number) (values []uint64) {
	for f := range d.fieldsWithTags(message, protobufTag{number, protowire.BytesType}, protobufTag{number, protowire.Fixed64Type}) {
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
