package kafkatools

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/internal/client/recordtext"
)

// textRecordParser turns lines of text into records. It imitates LineMessageReader, the Java class
// that parses the input of Kafka's console producer.
type textRecordParser struct {
	parseKey, parseHeaders, ignoreError bool

	keySeparator, headersDelimiter, headersKeySeparator string
	headersSeparator                                    *regexp.Regexp

	nullMarker    string
	hasNullMarker bool
}

func newKafkaException(format string, args ...any) error {
	return &javaException{"org.apache.kafka.common.KafkaException", fmt.Sprintf(format, args...)}
}

// newTextRecordParser returns a textRecordParser configured with the console producer's reader
// properties, such as null.marker.
func newTextRecordParser(p properties) (*textRecordParser, error) {
	r := &textRecordParser{
		parseKey: p.isTrue("parse.key", false), parseHeaders: p.isTrue("parse.headers", false), ignoreError: p.isTrue("ignore.error", false),
		keySeparator: p.valueOr("key.separator", "\t"), headersDelimiter: p.valueOr("headers.delimiter", "\t"),
		headersKeySeparator: p.valueOr("headers.key.separator", ":"),
	}
	separator := p.valueOr("headers.separator", ",")
	r.nullMarker, r.hasNullMarker = p["null.marker"]
	pairs := [][2][2]string{
		{{"headers.delimiter", r.headersDelimiter}, {"headers.separator", separator}},
		{{"headers.delimiter", r.headersDelimiter}, {"headers.key.separator", r.headersKeySeparator}},
		{{"headers.separator", separator}, {"headers.key.separator", r.headersKeySeparator}},
	}
	if r.hasNullMarker {
		for _, other := range [][2]string{
			{"key.separator", r.keySeparator},
			{"headers.separator", separator},
			{"headers.delimiter", r.headersDelimiter},
			{"headers.key.separator", r.headersKeySeparator},
		} {
			pairs = append(pairs, [2][2]string{{"null.marker", r.nullMarker}, other})
		}
	}
	for _, pair := range pairs {
		if pair[0][1] == pair[1][1] {
			return nil, newKafkaException("%s and %s may not be equal", pair[0][0], pair[1][0])
		}
	}
	var err error
	if r.headersSeparator, err = regexp.Compile(separator); err != nil {
		return nil, &javaException{"java.util.regex.PatternSyntaxException", err.Error()}
	}
	return r, nil
}

// parseRecords parses each line. It skips an empty line that cannot be a record, because it has no separator.
func (r *textRecordParser) parseRecords(in recordtext.Input) recordtext.Records {
	return in.ParseLines(func(line recordtext.Line) (*kgo.Record, error) {
		return r.parseRecord(string(line.Text), int(line.Number))
	})
}

// parseRecord parses a line: optional headers, an optional key, and the value.
func (r *textRecordParser) parseRecord(line string, number int) (*kgo.Record, error) {
	rest := line
	cut := func(enabled bool, at, name string) (string, bool, error) {
		if !enabled {
			return "", false, nil
		}
		before, after, ok := strings.Cut(rest, at)
		if !ok {
			if r.ignoreError {
				return "", false, nil
			}
			return "", false, newKafkaException("No %s found on line number %d: '%s'", name, number, line)
		}
		rest = after
		return before, true, nil
	}
	headers, hasHeaders, err := cut(r.parseHeaders, r.headersDelimiter, "headers delimiter")
	if err != nil {
		return nil, err
	}
	key, hasKey, err := cut(r.parseKey, r.keySeparator, "key separator")
	if err != nil {
		return nil, err
	}
	rec := &kgo.Record{Value: r.parseNullableField(rest)}
	if hasKey {
		rec.Key = r.parseNullableField(key)
	}
	if hasHeaders && !(r.hasNullMarker && headers == r.nullMarker) {
		rec.Headers, err = r.parseHeaderList(headers, number)
	}
	return rec, err
}

// parseNullableField returns the field as bytes. It returns nil if the field equals the text that the user
// configured to mean null (null.marker).
func (r *textRecordParser) parseNullableField(field string) []byte {
	if r.hasNullMarker && field == r.nullMarker {
		return nil
	}
	return []byte(field)
}

func (r *textRecordParser) parseHeaderList(text string, number int) ([]kgo.RecordHeader, error) {
	var out []kgo.RecordHeader
	pairs := r.headersSeparator.Split(text, -1)
	for len(pairs) > 1 && pairs[len(pairs)-1] == "" {
		pairs = pairs[:len(pairs)-1] // Java's split drops empty items at the end.
	}
	for _, pair := range pairs {
		key, value, ok := strings.Cut(pair, r.headersKeySeparator)
		switch {
		case !ok && r.ignoreError:
			out = append(out, kgo.RecordHeader{Key: pair})
		case !ok:
			return nil, newKafkaException("No header key separator found in pair '%s' on line number %d", pair, number)
		case r.hasNullMarker && key == r.nullMarker:
			return nil, newKafkaException("Header keys should not be equal to the null marker '%s' as they can't be null", r.nullMarker)
		default:
			out = append(out, kgo.RecordHeader{Key: key, Value: r.parseNullableField(value)})
		}
	}
	return out, nil
}
