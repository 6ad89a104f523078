package telemetry

import (
	"iter"
	"math"
	"slices"
	"strconv"

	"google.golang.org/protobuf/encoding/protowire"
)

// tag is a Protocol Buffers field number with its wire type.
type tag struct {
	number protowire.Number
	kind   protowire.Type
}

// The fields of OpenTelemetry's metrics.proto that the broker reads.
var (
	dataResourceMetrics  = tag{1, protowire.BytesType}
	resourceDescription  = tag{1, protowire.BytesType}
	resourceAttributes   = tag{1, protowire.BytesType}
	resourceScopeMetrics = tag{2, protowire.BytesType}
	scopeMetrics         = tag{2, protowire.BytesType}
	metricName           = tag{1, protowire.BytesType}
	metricGauge          = tag{5, protowire.BytesType}
	metricSum            = tag{7, protowire.BytesType}
	dataPoints           = tag{1, protowire.BytesType}
	sumTemporality       = tag{2, protowire.VarintType}
	pointDouble          = tag{4, protowire.Fixed64Type}
	pointInt             = tag{6, protowire.Fixed64Type}
	pointAttributes      = tag{7, protowire.BytesType}
	attributeKey         = tag{1, protowire.BytesType}
	attributeValue       = tag{2, protowire.BytesType}
	valueString          = tag{1, protowire.BytesType}
	valueBool            = tag{2, protowire.VarintType}
	valueInt             = tag{3, protowire.VarintType}
	valueDouble          = tag{4, protowire.Fixed64Type}
)

const temporalityDelta = 1

// point is one data point of a gauge or a sum.
type point struct {
	name       string
	attributes []attribute // The attributes of the resource come first.
	value      float64
	delta      bool // The value is the change since the previous push.
}

type attribute struct{ key, value string }

// decodeOTLP calls visit for each point of the wanted gauges and sums in a MetricsData message.
// The attributes of a point are valid only during the call.
func decodeOTLP(data []byte, wanted func(name string) bool, visit func(point)) error {
	var d decoder
	for resource := range d.all(data, dataResourceMetrics) {
		shared := d.appendAttributes(nil, d.last(resource.bytes, resourceDescription).bytes, resourceAttributes)
		for scope := range d.all(resource.bytes, resourceScopeMetrics) {
			for metric := range d.all(scope.bytes, scopeMetrics) {
				if name := string(d.last(metric.bytes, metricName).bytes); wanted(name) {
					d.visitPoints(metric.bytes, point{name: name, attributes: shared}, visit)
				}
			}
		}
	}
	return d.err
}

// decoder reads Protocol Buffers messages. After the first error, every message appears empty.
type decoder struct{ err error }

// visitPoints calls visit for each data point of the metric. The argument p supplies the name and
// the attributes that all these points share.
func (d *decoder) visitPoints(metric []byte, p point, visit func(point)) {
	data, shared := d.last(metric, metricGauge, metricSum), len(p.attributes)
	p.delta = data.tag == metricSum && d.last(data.bytes, sumTemporality).bits == temporalityDelta
	for encoded := range d.all(data.bytes, dataPoints) {
		switch value := d.last(encoded.bytes, pointDouble, pointInt); value.tag {
		case pointDouble:
			p.value = math.Float64frombits(value.bits)
		case pointInt:
			p.value = float64(int64(value.bits))
		default:
			continue
		}
		p.attributes = d.appendAttributes(p.attributes[:shared], encoded.bytes, pointAttributes)
		visit(p)
	}
}

// appendAttributes appends the attributes that have scalar values. It stops as soon as the list is
// longer than maxAttributes.
func (d *decoder) appendAttributes(list []attribute, message []byte, t tag) []attribute {
	for pair := range d.all(message, t) {
		if len(list) > maxAttributes {
			break
		}
		var text string
		switch value := d.last(d.last(pair.bytes, attributeValue).bytes, valueString, valueBool, valueInt, valueDouble); value.tag {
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
			list = append(list, attribute{string(d.last(pair.bytes, attributeKey).bytes), text})
		}
	}
	return list
}

// field is one field of a message. The wire type decides whether bytes or bits holds the value.
type field struct {
	tag   tag
	bytes []byte
	bits  uint64
}

// all returns the fields of the message that have one of the tags.
func (d *decoder) all(message []byte, tags ...tag) iter.Seq[field] {
	return func(yield func(field) bool) {
		for rest := message; len(rest) > 0 && d.err == nil; {
			f, n := consumeField(rest)
			if d.err = protowire.ParseError(n); d.err != nil || slices.Contains(tags, f.tag) && !yield(f) {
				return
			}
			rest = rest[n:]
		}
	}
}

// last returns the last field that has one of the tags, or the zero field.
func (d *decoder) last(message []byte, tags ...tag) (last field) {
	for f := range d.all(message, tags...) {
		last = f
	}
	return last
}

// consumeField returns the first field and its length. A negative length is an error code of protowire.
func consumeField(message []byte) (f field, length int) {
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
