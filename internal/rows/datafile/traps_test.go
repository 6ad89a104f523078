package datafile_test

// These tests are the mistakes that other products have made with rows. docs/internals/adr/0035-rows.md lists them.

import (
	"bytes"
	"encoding/binary"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/deprecated"
	"github.com/parquet-go/parquet-go/format"

	"github.com/moldau-broker/moldau/internal/rows/columns"
	"github.com/moldau-broker/moldau/internal/schema"
	"github.com/moldau-broker/moldau/protocol/batch"
)

func TestTrap5FieldInTheMiddle(t *testing.T) {
	tb := play(avro(avroRecord("R", "a int", "c string")), avro(avroRecord("R", "a int", "b string", "c string")))
	for range 2 {
		tb.addJSON(1, `{"a":1,"c":"old"}`)
		tb.addJSON(2, `{"a":2,"b":"added","c":"new"}`)
	}
	tb.check(t, "a: int, c: string, b: string", "a=1 c='old'", "a=2 c='new' b='added'", "a=1 c='old'", "a=2 c='new' b='added'")
	if id := tb.batch.Schema().ID; id != 2 {
		t.Errorf("the schema has changed %d times, want 2", id)
	}
}

func TestTrap6NewOptionalMap(t *testing.T) {
	play(avro(avroRecord("R", "a int"), `{"a":1}`), avro(avroRecord("R", "a int", `m ["null",{"type":"map","values":"int"}]`), `{"a":2,"m":{"k":3}}`)).
		check(t, "a: int, m: map<string, int>", "a=1", "a=2 m=['k':3]")
}

func TestTrap7StructRecursiveAndEmptyMessages(t *testing.T) {
	play(protobuf(`import "google/protobuf/struct.proto"; message M { google.protobuf.Struct s = 1; M next = 2; Empty e = 3; repeated Tree trees = 4; }
		message Empty {} message Tree { repeated Tree kids = 1; }`, `{"s":{"a":[1]},"next":{"e":{}},"e":{},"trees":[{"kids":[{}]}]}`)).
		check(t, "s: string, next: string, e: string, trees: list<string>", `s='{"a":[1]}' next='{"e":{},"trees":[]}' e='{}' trees=['{"kids":[{"kids":[]}]}']`)
	play(avro(avroRecord("N", "v int", `next ["null","N"]`), `{"v":1,"next":{"v":2,"next":null}}`, `{"v":3,"next":null}`)).
		check(t, "v: int, next: string", `v=1 next='{"v":2,"next":null}'`, "v=3")
	play(protobuf(`message Empty {}`, `{}`)).check(t, "value: string", "value='{}'")
}

func readMetadata(file []byte) *format.FileMetaData {
	return must(parquet.OpenFile(bytes.NewReader(file), int64(len(file)))).Metadata()
}

func TestTrap8MapHasItsAnnotation(t *testing.T) {
	file, _ := play(avro(`{"type":"map","values":"int"}`, `{"k":1}`)).write(t)
	elements := readMetadata(file).Schema
	m, entry, key := elements[1], elements[2], elements[3]
	if _, ok := m.LogicalType.Value.(*format.MapType); !ok || m.ConvertedType.V != deprecated.Map || m.FieldID == 0 ||
		entry.Name != "key_value" || entry.RepetitionType.V != format.Repeated || key.RepetitionType.V != format.Required {
		t.Errorf("the map is %+v", elements[1:4])
	}
}

// checkBounds compares the bounds of the first column in the manifest and in the file. "none" is no bound.
func checkBounds(t *testing.T, tb *table, want ...string) {
	t.Helper()
	file, info := tb.write(t)
	stats := readMetadata(file).RowGroups[0].Columns[0].MetaData.Statistics
	var got []string
	for _, b := range [][]byte{info.Columns[0].Lower, info.Columns[0].Upper, stats.MinValue, stats.MaxValue} {
		if got = append(got, string(b)); b == nil {
			got[len(got)-1] = "none"
		}
	}
	if len(want) == 2 {
		want = append(want, want...)
	}
	if !slices.Equal(got, want) {
		t.Errorf("the bounds are %q, want %q", got, want)
	}
}

func TestTrap9Decimals(t *testing.T) {
	tb := play(avro(decimal(10, 2), "1.28", "-1.29", "0", "-0.01"))
	tb.check(t, "value: decimal(10, 2)", "value=1.28", "value=-1.29", "value=0.00", "value=-0.01")
	checkBounds(t, tb, "\xff\x7f", "\x00\x80", "\x7f\xff\xff\xff\xff\xff\xff\xff", "\x80\x00\x00\x00\x00\x00\x00\x00")
	checkBounds(t, play(avro(decimal(19, 0), "-1", "0")), "\xff", "\x00", strings.Repeat("\xff", 9), strings.Repeat("\x00", 9))
}

func TestTrap10BoundsHideNoRow(t *testing.T) {
	double := func(f float64) string { return string(binary.LittleEndian.AppendUint64(nil, math.Float64bits(f))) }
	minusZero := double(math.Copysign(0, -1))
	checkBounds(t, play(avro(`"double"`, "1", "-2", `"Infinity"`)), double(-2), double(math.Inf(1)))
	checkBounds(t, play(avro(`"double"`, "0")), minusZero, double(0))
	checkBounds(t, play(avro(`"double"`, "!"+minusZero)), minusZero, double(0))
	withNaN := play(avro(`"double"`, "1", `"NaN"`))
	checkBounds(t, withNaN, "none", "none")
	if _, info := withNaN.write(t); info.Columns[0].NaNs != 1 {
		t.Errorf("the column is %+v", info.Columns[0])
	}
	checkBounds(t, play(avro(`"int"`, "1", "-1")), "\xff\xff\xff\xff", "\x01\x00\x00\x00")
	checkBounds(t, play(avro(`"boolean"`, "true", "false")), "\x00", "\x01")
	checkBounds(t, play(avro(`["null","int"]`, "null")), "none", "none")

	e15, highest := strings.Repeat("é", 15), "\U0010FFFF"
	checkBounds(t, play(avro(`"string"`, `""`, `"`+e15+`a"`)), "", e15+"a")
	checkBounds(t, play(avro(`"string"`, `"`+e15+`ab"`)), e15+"a", e15+"b")
	checkBounds(t, play(avro(`"string"`, `"`+e15+highest+`b"`)), e15+highest, e15[2:]+"ê")
	checkBounds(t, play(avro(`"string"`, `"`+strings.Repeat(highest, 17)+`"`)), "none", "none")
	checkBounds(t, play(avro(`"bytes"`, "!a"+strings.Repeat("\xff", 16))), "a"+strings.Repeat("\xff", 15), "b")
}

func TestTrap11SchemaThatIsOnlyAString(t *testing.T) {
	play(avro(`"string"`, `"x"`)).check(t, "value: string", "value='x'")
}

func TestTrap12NullOrString(t *testing.T) {
	play(avro(avroRecord("R", `a ["null","string"]`, `b ["string","null"]`), `{"a":"x","b":null}`, `{"a":null,"b":"y"}`)).
		check(t, "a: string, b: string", "a='x'", "b='y'")
}

func TestTrap13Names(t *testing.T) {
	play(jsonSchema(`{"properties":{"a.b":{"type":"integer"},"a_b":{"type":"integer"},"_Kafka":{"type":"integer"},"_pos":{"type":"integer"},"":{"type":"integer"},"žluť":{"type":"integer"}}}`,
		`{"a.b":1,"a_b":2,"_Kafka":3,"_pos":4,"":5,"žluť":6}`)).
		check(t, "a_b: long, a_b_2: long, _Kafka_2: long, _pos_2: long, _: long, žluť: long", "a_b=1 a_b_2=2 _Kafka_2=3 _pos_2=4 _=5 žluť=6")
	for _, name := range []string{"__filename", "__batch_index", "__fragment_index", "__last_in_fragment"} {
		play(avro(avroRecord("R", name+` "int"`), `{"`+name+`":1}`)).check(t, name+"_2: int", name+"_2=1")
	}
}

func TestTrap18KindsOfNothing(t *testing.T) {
	tb := play(avro(avroRecord("R", `s ["null",`+avroRecord("S", `x ["null","int"]`)+`]`, `l ["null",`+arrayOf(`["null","int"]`)+`]`),
		`{"s":null,"l":null}`, `{"s":{"x":null},"l":[]}`, `{"s":{"x":0},"l":[null]}`))
	tb.check(t, "s: struct<x: int>, l: list<int>", "", "s={} l=[]", "s={x=0} l=[null]")

	tb.add(columns.Record{Partition: 7, Key: []byte{}, Headers: []batch.RecordHeader{{Key: []byte("h"), Value: []byte("1")}, {Key: []byte("h")}, {Key: []byte("\xff"), Value: []byte{}}}})
	file, _ := tb.write(t)
	rows := show(t, file)
	want := []string{
		"{partition=0 offset=2 timestamp=1970-01-01T00:00:00Z headers=[] schema_id='1'}",
		"{partition=7 offset=3 timestamp=1970-01-01T00:00:00Z key='' headers=[{key='h' value='1'} {key='h'} {key='\uFFFD' value=''}]}",
	}
	if diff := cmp.Diff(want, []string{rows[2].kafka, rows[3].kafka}); diff != "" {
		t.Error(diff)
	}
}

// TestTrap19RegistryIsDown in package serde has the other half of this trap.
func TestTrap19BadRecordsAreRows(t *testing.T) {
	var wide []string
	for _, name := range "abcdefghijklmnopqrstuvwxyz" {
		wide = append(wide, string(name)+" int")
	}
	tb := play(avro(avroRecord("R", "s string", "l "+arrayOf(`"null"`)), `{"s":"before","l":[]}`, "!\x08ab", "!\x00\x00\x00", "!\x00\xfe\xff\xff\xff\xff\x01"))
	tb.add(columns.Record{Value: []byte("garbage")})
	tb.add(columns.Record{Value: []byte{}})
	tb.addJSON(99, "!x")
	tb.addJSON(1, `{"s":"after","l":[]}`)
	tb.check(t, "s: string, l: list<string>", "s='before' l=[]", "ERROR s: the value needs 4 bytes", "ERROR 1 bytes are left", "ERROR too large",
		"ERROR no schema id", "ERROR no schema id", "ERROR no such id", "s='after' l=[]")
	if _, info := tb.write(t); info.ErrorRows != 6 || info.Rows != 8 {
		t.Errorf("%d of %d rows have errors", info.ErrorRows, info.Rows)
	}

	// 100,000 nulls in four bytes would be an entry in each of 26 columns.
	tb = play(avro(arrayOf(avroRecord("W", wide...)), `[]`))
	tb.addJSON(tb.register(schema.Avro, arrayOf(avroRecord("W", "n null"))), "!\xc0\x9a\x0c\x00", "!\x02\x00")
	tb.check(t, tb.columnTypes(), "value=[]", "ERROR too many elements", "value=[{}]")

	waiting := columns.NewBatch(columns.NewSchema(columns.ModeSchema))
	if need := columns.NewConverter(columns.ModeSchema).Append(waiting, &columns.Record{Value: withID(5, "")}); need == nil || need.ID.Number != 5 || waiting.Len() > 0 {
		t.Errorf("without an answer of the registry: %+v, and %d rows", need, waiting.Len())
	}
}

func TestTrap20WildTimestamps(t *testing.T) {
	const year50000 = 1515650000000000
	tb := play(avro(logical("long", "timestamp-millis"), "-1", "1515650000000000", "9223372036854775807", "253402300799999"))
	tb.check(t, "value: timestamptz", "value=1969-12-31T23:59:59.999Z", "RAW", "RAW", "value=9999-12-31T23:59:59.999Z")
	tb.batch.Reset()
	for _, ms := range []int64{-1, year50000, math.MaxInt64, 1} {
		tb.add(columns.Record{Timestamp: ms})
	}
	file, _ := tb.write(t)
	for i, row := range show(t, file) {
		if strings.Contains(row.kafka, "timestamp=") != (i == 3) {
			t.Errorf("row %d: %s", i, row.kafka)
		}
	}
}
