package recordtext

import (
	"bytes"
	"encoding/base64"
	"encoding/csv"
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kgo"
	"pgregory.net/rapid"

	"github.com/moldau-broker/moldau/internal/client/serde"
)

// texts draws text from pieces that need an escape, a quote, an apostrophe or Base64, at any position in a word.
var texts = rapid.Custom(func(t *rapid.T) string {
	harmless := rapid.SampledFrom([]string{"a", "bc", "defghij", `"`, `""`, `\`, "ž", "€", "😀", "\u00a0", "\u2027", "\u2028", "\u2029", "\ufffd", "<&>", "\n"})
	starts := rapid.SampledFrom([]string{"", "", "", "=", "'", "{", "1", "TRUE", "Mar", "ſep", "Sunday 1", "fal"})
	odd := rapid.OneOf(rapid.SampledFrom([]string{"", "", ",", ";", "|", " ", "7", "\t", "\r", "\x7f", "\u0085", "\u009f", "\xc2", "\xe2\x80"}),
		rapid.Map(rapid.Byte(), func(c byte) string { return string([]byte{c}) }))
	pieces := rapid.Map(rapid.SliceOfN(harmless, 0, 12), func(list []string) string { return strings.Join(list, "") })
	return starts.Draw(t, "start") + pieces.Draw(t, "before") + odd.Draw(t, "odd") + pieces.Draw(t, "after")
})

func fields(encodings ...Encoding) *rapid.Generator[Field] {
	return rapid.Custom(func(t *rapid.T) Field {
		switch rapid.IntRange(0, 9).Draw(t, "kind") {
		case 7:
			return Field{}
		case 8:
			return Field{Data: []byte{}}
		}
		f := Field{Data: []byte(texts.Draw(t, "data")), Encoding: rapid.SampledFrom(encodings).Draw(t, "encoding")}
		if f.Encoding != "" {
			f.Message = texts.Draw(t, "message")
		}
		if f.Encoding == Schema && rapid.Bool().Draw(t, "is JSON") {
			f.Data = fmt.Appendf(nil, "{\n  \"a\": %s }", marshal(string(f.Data)))
		}
		return f
	})
}

func drawRow(t *rapid.T, encodings ...Encoding) *Row {
	r := &Row{
		Topic: texts.Draw(t, "topic"), Partition: rapid.Int32().Draw(t, "partition"), Offset: rapid.Int64().Draw(t, "offset"),
		TimestampMs: rapid.Int64().Draw(t, "timestamp"), Pair: Pair{fields(encodings...).Draw(t, "key"), fields(encodings...).Draw(t, "value")},
		Transaction: rapid.SampledFrom([]string{"", "aborted"}).Draw(t, "transaction"),
		Problem:     rapid.SampledFrom([]string{"", `It has "a, b".`}).Draw(t, "problem"),
	}
	for range rapid.IntRange(0, 2).Draw(t, "headers") {
		r.Headers = append(r.Headers, Pair{fields("").Draw(t, "name"), fields("").Draw(t, "header")})
	}
	return r
}

func marshal(v any) json.RawMessage {
	var out bytes.Buffer
	enc := json.NewEncoder(&out)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(v); err != nil {
		panic(err)
	}
	return bytes.TrimSpace(out.Bytes())
}

// wantedText is the plain statement of what a format writes as text.
func wantedText(f Field, format Format) (string, Encoding) {
	isRefused := func(r rune) bool {
		return unicode.IsControl(r) && (format == ExportJSON && !unicode.IsSpace(r) || format == ExportCSV && r != '\n')
	}
	if f.Encoding == "" && (!utf8.Valid(f.Data) || bytes.ContainsFunc(f.Data, isRefused)) {
		return base64.StdEncoding.EncodeToString(f.Data), Base64
	}
	return string([]rune(string(f.Data))), f.Encoding
}

func wantedPair(p Pair, format Format) inputPair {
	convert := func(f Field) (json.RawMessage, Encoding) {
		switch {
		case f.Data == nil:
			return null, ""
		case f.Encoding == Schema && json.Valid(f.Data):
			return f.Data, Schema
		case f.Encoding == Schema:
			f.Encoding = ""
		}
		text, encoding := wantedText(f, format)
		return marshal(text), encoding
	}
	out := inputPair{KeyMessage: p.Key.Message, ValueMessage: p.Value.Message}
	out.Key, out.KeyEncoding = convert(p.Key)
	out.Value, out.ValueEncoding = convert(p.Value)
	return out
}

func wantedHeaders(r *Row, format Format) []inputPair {
	headers := []inputPair{}
	for _, h := range r.Headers {
		headers = append(headers, wantedPair(h, format))
	}
	return headers
}

func wantedTime(r *Row) string {
	return time.UnixMilli(r.TimestampMs).UTC().Format("2006-01-02T15:04:05.000Z")
}

func TestJSONIsThatOfPackageJSON(t *testing.T) {
	var e Encoder // Its scratch space must carry nothing over.
	rapid.Check(t, func(t *rapid.T) {
		e.Format = rapid.SampledFrom([]Format{ConsumeJSON, ExportJSON}).Draw(t, "format")
		r := drawRow(t, "", "", Decoded, Schema)
		want := inputRow{
			Topic: r.Topic, Partition: r.Partition, Offset: r.Offset, Timestamp: marshal(r.TimestampMs), inputPair: wantedPair(r.Pair, e.Format),
			Headers: wantedHeaders(r, e.Format), Transaction: r.Transaction, Problem: r.Problem,
		}
		if e.Format == ExportJSON {
			want.Timestamp = marshal(wantedTime(r))
		}
		if diff := cmp.Diff("before"+string(marshal(want))+"\n", string(e.Append([]byte("before"), r))); diff != "" {
			t.Fatal(diff)
		}
	})
}

func TestPackageCSVReadsEachCell(t *testing.T) {
	e, staysText := Encoder{Format: ExportCSV}, regexp.MustCompile(`^[\pL{[]`)
	cells := func(f Field, ifNull, ifEmpty Encoding) (string, string) {
		text, encoding := wantedText(f, ExportCSV)
		switch {
		case f.Data == nil:
			encoding = ifNull
		case text == "":
			encoding = ifEmpty
		case !staysText.MatchString(text) || wordWithValue().MatchString(text):
			text = "'" + text
		}
		return strings.ReplaceAll(text, "\r\n", "\n"), string(encoding) // Package csv reads CRLF as LF.
	}
	quotedCell := regexp.MustCompile(`"[^"]*"`)
	rapid.Check(t, func(t *rapid.T) {
		r := drawRow(t, "", "", Decoded)
		key, keyEncoding := cells(r.Key, "", emptyEncoding)
		value, valueEncoding := cells(r.Value, nullEncoding, "")
		want := [][]string{{
			fmt.Sprint(r.Partition), fmt.Sprint(r.Offset), wantedTime(r), key, keyEncoding, value, valueEncoding,
			string(marshal(wantedHeaders(r, ExportJSON))), r.Transaction, r.Problem,
		}}
		line := e.Append(nil, r)
		got, err := csv.NewReader(bytes.NewReader(line)).ReadAll()
		if diff := cmp.Diff(want, got); err != nil || diff != "" {
			t.Fatal(err, diff)
		}
		if bytes.ContainsAny(quotedCell.ReplaceAll(line, nil), ";|\t ") {
			t.Fatalf("a spreadsheet may split a cell of %q", line)
		}
	})
}

func TestRecordKeepsEmptyAndNullApart(t *testing.T) {
	r := &kgo.Record{
		Topic: "t", Timestamp: time.UnixMilli(5), Key: []byte{}, Value: []byte("{ }"),
		Headers: []kgo.RecordHeader{{}, {Key: "a", Value: []byte{}}, {Key: "\xff"}},
	}
	const want = `{"topic":"t","partition":0,"offset":0,"timestamp":5,"key":"","value":{},"value_encoding":"schema","value_message":"M",` +
		`"headers":[{"key":"","value":null},{"key":"a","value":""},{"key":"/w==","key_encoding":"base64","value":null}]}` + "\n"
	if got := new(Encoder).AppendRecord(nil, r, [2]serde.Decoded{serde.Value: {JSON: r.Value, Message: "M"}}); string(got) != want {
		t.Errorf("got %s", got)
	}
}

func BenchmarkEncoder(b *testing.B) {
	value := []byte(strings.Repeat(`{"sku":"A1234","count":3,"price":19.99,"note":"leave it at the door"},`, 4))
	for name, format := range map[string]Format{"consume": ConsumeJSON, "jsonl": ExportJSON, "csv": ExportCSV} {
		b.Run(name, func(b *testing.B) {
			e, row := Encoder{Format: format}, &Row{TimestampMs: 1_790_000_000_000, Pair: Pair{Field{Data: []byte("order-7")}, Field{Data: value}}}
			var text []byte
			b.SetBytes(int64(len(value)))
			b.ReportAllocs()
			for b.Loop() {
				text = e.Append(text[:0], row)
			}
		})
	}
}
