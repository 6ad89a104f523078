package kafkatools

import (
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

// messageFormatter prints a record, as one of Kafka's formatter classes does.
type messageFormatter func(w io.Writer, r *kgo.Record) error

// formattersPackage is the Java package of Kafka's formatters.
const formattersPackage = "org.apache.kafka.tools.consumer."

// newMessageFormatter returns the formatter selected by the command-line options.
func newMessageFormatter(e *Env, o *parsedOptions) (messageFormatter, error) {
	class := cmp.Or(o.stringValue("formatter"), formattersPackage+"DefaultMessageFormatter")
	short, ours := strings.CutPrefix(class, formattersPackage)
	switch short {
	case "DefaultMessageFormatter", "LoggingMessageFormatter", "NoOpMessageFormatter":
	case "OffsetsMessageFormatter", "GroupMetadataMessageFormatter", "TransactionLogMessageFormatter", "ShareGroupMessageFormatter":
		return nil, exitWithMessage(e, "--formatter %s is not supported by moldau's tools; moldau dump-log reads these records on disk", class)
	default:
		ours = false
	}
	if !ours {
		return nil, e.exitWithUsage(o.known, "%s", class) // The text of Java's ClassNotFoundException.
	}
	if o.has("property") && o.has("formatter-property") {
		return nil, e.exitWithUsage(o.known, "Options --property and --formatter-property cannot be specified together.")
	}
	o.applyDeprecatedAlias(e, deprecatedOptionAlias{
		"property", "formatter-property",
		"Option --property is deprecated and will be removed in a future version. Use --formatter-property instead.",
	})
	file, err := loadProperties(o.stringValue("formatter-config"))
	if err != nil {
		return nil, e.exitWithUsage(o.known, "%s", toJavaException(err).message)
	}
	for option, name := range map[string]string{"key-deserializer": "key.deserializer", "value-deserializer": "value.deserializer"} {
		if v := o.stringValue(option); v != "" {
			file[name] = v
		}
	}
	if short == "NoOpMessageFormatter" {
		return func(io.Writer, *kgo.Record) error { return nil }, nil
	}
	// LoggingMessageFormatter prints the same, because it logs at a level that the tools hide.
	return newDefaultMessageFormatter(e, file.withOverrides(o.allValues("formatter-property"))).writeRecord, nil
}

// defaultMessageFormatter implements Kafka's DefaultMessageFormatter, which prints the record fields that
// the user selected.
type defaultMessageFormatter struct {
	shown []string // The columns whose property, such as print.key, is true.

	keySeparator, lineSeparator, headersSeparator, nullLiteral []byte

	key, value, header deserializer
}

// columns lists the record fields that defaultMessageFormatter can print, from left to right.
var columns = []string{"timestamp", "partition", "offset", "delivery", "epoch", "headers", "key", "value"}

func newDefaultMessageFormatter(e *Env, p properties) *defaultMessageFormatter {
	f := &defaultMessageFormatter{}
	for _, c := range columns {
		if p.isTrue("print."+c, c == "value") {
			f.shown = append(f.shown, c)
		}
	}
	text := func(name, without string) []byte { return []byte(p.valueOr(name, without)) }
	f.keySeparator, f.lineSeparator = text("key.separator", "\t"), text("line.separator", "\n")
	f.headersSeparator, f.nullLiteral = text("headers.separator", ","), text("null.literal", "null")
	for name, to := range map[string]*deserializer{"key.deserializer": &f.key, "value.deserializer": &f.value, "headers.deserializer": &f.header} {
		*to = deserializeString
		class, ok := p[name]
		if !ok {
			continue
		}
		if d, ok := deserializers[strings.TrimPrefix(class, "org.apache.kafka.common.serialization.")]; ok {
			*to = d
		} else {
			e.printLogLine("ERROR", formattersPackage+"DefaultMessageFormatter", "Unable to instantiate a deserializer from "+class)
			fmt.Fprintln(e.Err, "java.lang.ClassNotFoundException: "+class)
		}
	}
	return f
}

func (f *defaultMessageFormatter) writeRecord(w io.Writer, r *kgo.Record) error {
	var line []byte
	for i, c := range f.shown {
		var err error
		if line, err = f.appendRecordField(line, c, r); err != nil {
			return err
		}
		if i < len(f.shown)-1 {
			line = append(line, f.keySeparator...)
		} else {
			line = append(line, f.lineSeparator...)
		}
	}
	// A write error can be ignored here, because the buffered writer returns it again on
	// Flush.
	_, _ = w.Write(line)
	return nil
}

// appendRecordField appends the named record field, such as "offset", to the output line.
func (f *defaultMessageFormatter) appendRecordField(line []byte, name string, r *kgo.Record) ([]byte, error) {
	switch name {
	case "timestamp":
		kind := map[int8]string{0: "CreateTime:", 1: "LogAppendTime:"}[r.Attrs.TimestampType()]
		if kind == "" {
			return append(line, "NO_TIMESTAMP"...), nil
		}
		return strconv.AppendInt(append(line, kind...), r.Timestamp.UnixMilli(), 10), nil
	case "partition":
		return fmt.Appendf(line, "Partition:%d", r.Partition), nil
	case "offset":
		return fmt.Appendf(line, "Offset:%d", r.Offset), nil
	case "delivery":
		if count := r.DeliveryCount(); count > 0 {
			return fmt.Appendf(line, "Delivery:%d", count), nil
		}
		return append(line, "Delivery:NOT_PRESENT"...), nil
	case "epoch":
		return append(line, "Epoch:NOT_PRESENT"...), nil // Kafka's tool loses the epoch and always prints this.
	case "headers":
		return f.appendHeaders(line, r.Headers)
	case "key":
		return f.appendDeserializedBytes(line, f.key, r.Key)
	}
	return f.appendDeserializedBytes(line, f.value, r.Value)
}

func (f *defaultMessageFormatter) appendHeaders(line []byte, headers []kgo.RecordHeader) ([]byte, error) {
	if len(headers) == 0 {
		return append(line, "NO_HEADERS"...), nil
	}
	for i, h := range headers {
		if i > 0 {
			line = append(line, f.headersSeparator...)
		}
		var err error
		if line, err = f.appendDeserializedBytes(append(append(line, h.Key...), ':'), f.header, h.Value); err != nil {
			return nil, err
		}
	}
	return line, nil
}

func (f *defaultMessageFormatter) appendDeserializedBytes(line []byte, d deserializer, b []byte) ([]byte, error) {
	if b == nil {
		b = f.nullLiteral
	}
	return d(line, b)
}

// deserializer converts the bytes of a record key, value or header to text, and appends the text to
// a buffer.
type deserializer func(to, b []byte) ([]byte, error)

func deserializeString(to, b []byte) ([]byte, error) { return append(to, b...), nil }

// fixedSizeDeserializer returns a deserializer for values of a fixed size.
func fixedSizeDeserializer(name string, size int, text func(b []byte) string) deserializer {
	return func(to, b []byte) ([]byte, error) {
		if len(b) != size {
			return nil, &javaException{errorsPackage + "SerializationException", fmt.Sprintf("Size of data received by %s is not %d", name, size)}
		}
		return append(to, text(b)...), nil
	}
}

// deserializers maps class names to the Kafka deserializers whose values can be printed as
// text.
var deserializers = map[string]deserializer{
	"StringDeserializer":  deserializeString,
	"ShortDeserializer":   fixedSizeDeserializer("ShortDeserializer", 2, func(b []byte) string { return strconv.Itoa(int(int16(binary.BigEndian.Uint16(b)))) }),
	"IntegerDeserializer": fixedSizeDeserializer("IntegerDeserializer", 4, func(b []byte) string { return strconv.Itoa(int(int32(binary.BigEndian.Uint32(b)))) }),
	"LongDeserializer":    fixedSizeDeserializer("LongDeserializer", 8, func(b []byte) string { return strconv.FormatInt(int64(binary.BigEndian.Uint64(b)), 10) }),
	"FloatDeserializer": fixedSizeDeserializer("FloatDeserializer", 4, func(b []byte) string {
		return formatJavaFloat(float64(math.Float32frombits(binary.BigEndian.Uint32(b))), 32)
	}),
	"DoubleDeserializer": fixedSizeDeserializer("DoubleDeserializer", 8, func(b []byte) string {
		return formatJavaFloat(math.Float64frombits(binary.BigEndian.Uint64(b)), 64)
	}),
	"BooleanDeserializer": fixedSizeDeserializer("BooleanDeserializer", 1, func(b []byte) string { return strconv.FormatBool(b[0] == 1) }),
	"BytesDeserializer": func(to, b []byte) ([]byte, error) {
		for _, c := range b {
			if c >= ' ' && c <= '~' && c != '\\' {
				to = append(to, c)
			} else {
				to = append(to, `\x`+strings.ToUpper(hex.EncodeToString([]byte{c}))...)
			}
		}
		return to, nil
	},
}

// formatJavaFloat formats a number as Java does: always with a decimal point, and with an exponent
// if its magnitude is at least 1e7 or less than 1e-3.
func formatJavaFloat(v float64, bits int) string {
	switch a := math.Abs(v); {
	case math.IsNaN(v):
		return "NaN"
	case math.IsInf(v, 0):
		return strings.TrimPrefix(strconv.FormatFloat(v, 'g', -1, bits), "+") + "inity"
	case a != 0 && (a < 1e-3 || a >= 1e7):
		mantissa, exponent, _ := strings.Cut(strconv.FormatFloat(v, 'E', -1, bits), "E")
		if !strings.Contains(mantissa, ".") {
			mantissa += ".0"
		}
		n, _ := strconv.Atoi(exponent)
		return mantissa + "E" + strconv.Itoa(n)
	}
	s := strconv.FormatFloat(v, 'f', -1, bits)
	if !strings.Contains(s, ".") {
		s += ".0"
	}
	return s
}
