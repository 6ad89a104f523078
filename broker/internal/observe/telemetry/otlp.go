package telemetry

import (
	"iter"
	"math"
	"slices"
	"strconv"

	"google.golang.org/protobuf/encoding/protowire"
)

// protobufTag is a Protocol Buffers field number with its wire type.
type protobufTag struct {
	number protowire.Number
	kind   protowire.Type
}

// The fields of OpenTelemetry's metrics.proto that the broker reads.
var (
	dataResourceMetrics  = protobufTag{1, protowire.BytesType}
	resourceDescription  = protobufTag{1, protowire.BytesType}
	resourceAttributes   = protobufTag{1, protowire.BytesType}
	resourceScopeMetrics = protobufTag{2, protowire.BytesType}
	scopeMetrics         = protobufTag{2, protowire.BytesType}
	metricName           = protobufTag{1, protowire.BytesType}
	metricGauge          = protobufTag{5, protowire.BytesType}
	metricSum            = protobufTag{7, protowire.BytesType}
	dataPoints           = protobufTag{1, protowire.BytesType}
	dataTemporality      = protobufTag{2, protowire.VarintType}
	pointDouble          = protobufTag{4, protowire.Fixed64Type}
	pointInt             = protobufTag{6, protowire.Fixed64Type}
	pointAttributes      = protobufTag{7, protowire.BytesType}
	attributeKey         = protobufTag{1, protowire.BytesType}
	attributeValue       = protobufTag{2, protowire.BytesType}
	valueString          = protobufTag{1, protowire.BytesType}
	valueBool            = protobufTag{2, protowire.VarintType}
	valueInt             = protobufTag{3, protowire.VarintType}
	valueDouble          = protobufTag{4, protowire.Fixed64Type}
)

const temporalityDelta = 1

// metricDataPoint is one value of one Prometheus series. An OpenTelemetry histogram point is
// converted to several metricDataPoints.
type metricDataPoint struct {
	name       string
	suffix     string            // For the parts of a histogram, such as "_count".
	attributes []metricAttribute // The attributes of the resource come first.
	value      float64
	delta      bool // The value is the change since the previous push.
}

type metricAttribute struct{ key, value string }

// decodeOTLP calls visit for each point of the wanted metrics in a MetricsData message.
// The attributes of a point are valid only during the call.
func decodeOTLP(data []byte, wanted func(name string) bool, visit func(metricDataPoint)) error {
	var d otlpDecoder
	for resource := range d.filterFieldsByTag(data, dataResourceMetrics) {
		shared := d.appendAttributes(nil, d.findLastFieldByTag(resource.bytes, resourceDescription).bytes, resourceAttributes)
		for scope := range d.filterFieldsByTag(resource.bytes, resourceScopeMetrics) {
			for metric := range d.filterFieldsByTag(scope.bytes, scopeMetrics) {
				if name := string(d.findLastFieldByTag(metric.bytes, metricName).bytes); wanted(name) {
					d.visitDataPoints(metric.bytes, metricDataPoint{name: name, attributes: shared}, visit)
				}
			}
		}
	}
	return d.err
}

// otlpDecoder reads Protocol Buffers messages and remembers the first decoding error. After an error,
// its methods find no fields in any message.
type otlpDecoder struct{ err error }

// visitDataPoints calls visit for each data point of the metric. The argument p supplies the name and
// the attributes that all these points share.
func (d *otlpDecoder) visitDataPoints(metric []byte, p metricDataPoint, visit func(metricDataPoint)) {
	data, shared := d.findLastFieldByTag(metric, metricGauge, metricSum, metricHistogram, metricExponentialHistogram, metricSummary), len(p.attributes)
	p.delta = data.tag != metricGauge && d.findLastFieldByTag(data.bytes, dataTemporality).bits == temporalityDelta
	for encoded := range d.filterFieldsByTag(data.bytes, dataPoints) {
		p.attributes = d.appendAttributes(p.attributes[:shared], encoded.bytes, attributesFieldTag(data.tag))
		switch data.tag {
		case metricGauge, metricSum:
			d.visitNumberDataPoint(encoded.bytes, p, visit)
		case metricHistogram:
			d.visitCountAndSum(encoded.bytes, p, visit)
			d.visitHistogramBuckets(encoded.bytes, p, visit)
		default:
			d.visitCountAndSum(encoded.bytes, p, visit)
		}
	}
}

// visitNumberDataPoint visits the point of a gauge or a sum, if it has a value.
func (d *otlpDecoder) visitNumberDataPoint(encoded []byte, p metricDataPoint, visit func(metricDataPoint)) {
	switch value := d.findLastFieldByTag(encoded, pointDouble, pointInt); value.tag {
	case pointDouble:
		p.value = math.Float64frombits(value.bits)
	case pointInt:
		p.value = float64(int64(value.bits))
	default:
		return
	}
	visit(p)
}

// appendAttributes appends the attributes that have scalar values. It stops as soon as the list is
// longer than maxAttributes.
func (d *otlpDecoder) appendAttributes(list []metricAttribute, message []byte, t protobufTag) []metricAttribute {
	for pair := range d.filterFieldsByTag(message, t) {
		if len(list) > maxAttributes {
			break
		}
		var text string
		switch value := d.findLastFieldByTag(d.findLastFieldByTag(pair.bytes, attributeValue).bytes, valueString, valueBool, valueInt, valueDouble); value.tag {
		case valueString:
			text = string(value.bytes)
		case valueBool:
			text = strconv.FormatBool(value.bits != 0)
		case valueInt:
			text = strconv.FormatInt(int64(value.bits), 10)
		case valueDouble:
			text = strconv.FormatFloat(math.Float64frombits(value.bits), 'g', -1, 64)
		}
		if text != "" { // Prometheus treats an empty label as an absent one.
			list = append(list, metricAttribute{string(d.findLastFieldByTag(pair.bytes, attributeKey).bytes), text})
		}
	}
	return list
}

// protobufField is one field of a message. The value of a length-delimited field is in bytes. The
// value of a varint or fixed64 field is in bits.
type protobufField struct {
	tag   protobufTag
	bytes []byte
	bits  uint64
}

// filterFieldsByTag returns the fields of the message that have one of the tags.
func (d *otlpDecoder) filterFieldsByTag(message []byte, tags ...protobufTag) iter.Seq[protobufField] {
	return func(yield func(protobufField) bool) {
		for rest := message; len(rest) > 0 && d.err == nil; {
			f, n := consumeProtobufField(rest)
			if d.err = protowire.ParseError(n); d.err != nil || slices.Contains(tags, f.tag) && !yield(f) {
				return
			}
			rest = rest[n:]
		}
	}
}

// findLastFieldByTag returns the last field that has one of the tags, or the zero field.
func (d *otlpDecoder) findLastFieldByTag(message []byte, tags ...protobufTag) (last protobufField) {
	for f := range d.filterFieldsByTag(message, tags...) {
		last = f
	}
	return last
}

// consumeProtobufField returns the first field and its length. A negative length is an error code of protowire.
func consumeProtobufField(message []byte) (f protobufField, length int) {
	if f.tag.number, f.tag.kind, length = protowire.ConsumeField(message); length < 0 {
		return f, length
	}
	_, _, tagLength := protowire.ConsumeTag(message)
	switch value := message[tagLength:]; f.tag.kind {
	case protowire.BytesType:
		f.bytes, _ = protowire.ConsumeBytes(value)
	case protowire.VarintType:
		f.bits, _ = protowire.ConsumeVarint(value)
	case protowire.Fixed64Type:
		f.bits, _ = protowire.ConsumeFixed64(value)
	default: // The broker reads no field of another type.
	}
	return f, length
}
