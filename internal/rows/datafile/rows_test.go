package datafile_test

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/moldau-broker/moldau/internal/rows/columns"
	"github.com/moldau-broker/moldau/internal/schema"
	"github.com/moldau-broker/moldau/internal/schemaid"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// step is a schema with some of its records.
type step struct {
	typ     schema.Type
	text    string
	records []string
}

func avro(text string, records ...string) step     { return step{schema.Avro, text, records} }
func protobuf(text string, records ...string) step { return step{schema.Protobuf, text, records} }
func jsonSchema(text string, records ...string) step {
	return step{schema.JSON, text, records}
}

func play(steps ...step) *table {
	tb := newTable(columns.ModeSchema)
	for _, s := range steps {
		tb.addJSON(tb.register(s.typ, s.text), s.records...)
	}
	return tb
}

func TestAvroTypes(t *testing.T) {
	play(avro(avroRecord("R", "b boolean", "i int", "l long", "f float", "d double", "s string", "y bytes", "n null",
		`e {"type":"enum","name":"E","symbols":["A","B"]}`, `x {"type":"fixed","name":"X","size":2}`),
		`{"b":true,"i":-1,"l":-9007199254740993,"f":1.5,"d":0.1,"s":"é","y":"\u00ff","n":null,"e":"B","x":"ab"}`,
	)).check(t, "b: boolean, i: int, l: long, f: float, d: double, s: string, y: binary, n: string, e: string, x: binary",
		`b=true i=-1 l=-9007199254740993 f=1.5 d=0.1 s='é' y='\xff' e='B' x='ab'`)

	const id = "e4d94c3f-c345-bad6-d759-ac6f42ea94f7"
	play(avro(avroRecord("R", "d "+logical("int", "date"), "t "+logical("int", "time-millis"), "n "+logical("long", "timestamp-nanos"),
		"l "+logical("long", "local-timestamp-micros"), `u {"type":"fixed","name":"U","size":16,"logicalType":"uuid"}`, "w "+decimal(39, 1), "m "+decimal(38, 0)),
		`{"d":-1,"t":1500,"n":-1,"l":1,"u":"`+id+`","w":-1.5,"m":-`+strings.Repeat("9", 38)+`}`,
		`{"d":3000000,"t":-1,"n":1999,"l":0,"u":"`+id+`","w":0,"m":0}`,
	)).check(t, "d: date, t: string, n: timestamptz, l: timestamp, u: string, w: string, m: decimal(38, 0)",
		"d=1969-12-31 t='00:00:01.500000' n=1969-12-31T23:59:59.999999Z l=1970-01-01T00:00:00.000001Z u='"+id+"' w='-1.5' m=-"+strings.Repeat("9", 38),
		"n=1970-01-01T00:00:00.000001Z l=1970-01-01T00:00:00Z u='"+id+"' w='0.0' m=0 RAW")

	play(avro(`["null","int",`+avroRecord("a.A", "x int")+`]`, `1`, `{"x":2}`, `null`), avro(`[`+avroRecord("a.A", "x int")+`,"string"]`, `{"x":3}`)).
		check(t, "value: struct<int: int, A: struct<x: int>, string: string>", "value={int=1}", "value={A={x=2}}", "", "value={A={x=3}}")
	play(avro(`["null",`+avroRecord("A", "x int")+`]`, `{"x":2}`, `null`)).check(t, "x: int", "x=2", "")
	// The key a comes twice, the second time in a block with a size; then a string that is not UTF-8.
	play(avro(`{"type":"map","values":"string"}`, "!\x04\x02a\x021\x02b\x022\x01\x08\x02a\x023\x00", "!\x02\x02a\x02\xff\x00")).
		check(t, "value: map<string, string>", "value=['b':'2' 'a':'3']", "value=['a':'\uFFFD'] RAW")
	play(avro(decimal(2, 0), "!\x63", "!\x64", "!\xff\xff\x9d", "!\x9c")).check(t, "value: decimal(2, 0)", "value=99", "RAW", "value=-99", "RAW")

	deep := `"int"`
	for range 17 {
		deep = arrayOf(deep)
	}
	play(avro(deep, strings.Repeat("[", 17)+"1"+strings.Repeat("]", 17))).
		check(t, "value: "+strings.Repeat("list<", 16)+"string"+strings.Repeat(">", 16), "value="+strings.Repeat("[", 16)+"'[1]'"+strings.Repeat("]", 16))
}

func TestProtobufTypes(t *testing.T) {
	play(protobuf(`enum E { A = 0; } message M { sint32 a = 1; uint32 b = 2; uint64 c = 3; optional bool d = 4; E e = 5;
		oneof pick { string s = 6; N n = 7; } repeated sfixed64 r = 8; map<int32, N> m = 9; } message N { float f = 1; }`,
		`{"a":-2,"b":4294967295,"c":"18446744073709551615","d":false,"e":7,"n":{},"r":[-1,2],"m":{"1":{"f":0.5}}}`, `{}`, `{"s":""}`,
		"!\x00\x32\x01x\x3a\x00\x32\x01y\x78\x01", // s, then n, then s again, and an unknown field.
	)).check(t, "a: int, b: long, c: decimal(20, 0), d: boolean, e: string, pick: struct<s: string, n: struct<f: float>>, r: list<long>, m: map<int, struct<f: float>>",
		"a=-2 b=4294967295 c=18446744073709551615 d=false e='7' pick={n={f=0}} r=[-1 2] m=[1:{f=0.5}]",
		"a=0 b=0 c=0 e='A' r=[] m=[]", "a=0 b=0 c=0 e='A' pick={s=''} r=[] m=[]", "a=0 b=0 c=0 e='A' pick={s='y'} r=[] m=[] RAW")

	play(protobuf(`import "google/protobuf/timestamp.proto"; import "google/protobuf/wrappers.proto"; import "google/protobuf/duration.proto";
		import "google/type/date.proto"; import "google/type/timeofday.proto"; import "confluent/type/decimal.proto"; import "confluent/meta.proto";
		message M { google.protobuf.Timestamp t = 1; google.protobuf.Int32Value w = 2; google.protobuf.Duration d = 3; google.type.Date day = 4;
		google.type.TimeOfDay at = 5; confluent.type.Decimal price = 6 [(confluent.field_meta) = {params: [{key: "precision", value: "5"}, {key: "scale", value: "2"}]}]; }`,
		`{"t":"2026-01-02T03:04:05.123456789Z","w":0,"d":"1.5s","day":{"year":2024,"month":2,"day":29},"at":{"hours":1},"price":{"value":"/w==","scale":2}}`,
		`{"day":{"month":2,"day":1}}`, `{"price":{"value":"/w==","scale":1}}`,
	)).check(t, "t: timestamptz, w: int, d: struct<seconds: long, nanos: int>, day: date, at: string, price: decimal(5, 2)",
		"t=2026-01-02T03:04:05.123456Z w=0 d={seconds=1 nanos=500000000} day=2024-02-29 at='01:00:00.000000' price=-0.01", "RAW", "RAW")
}

func TestJSONSchemaTypes(t *testing.T) {
	play(jsonSchema(`{"type":"object","properties":{"i":{"type":["integer","null"]},"n":{"type":"number"},"e":{"enum":["a"]},
		"t":{"type":"string","format":"date-time"},"u":{"type":["string","integer"]},"open":{"type":"object"},"next":{"$ref":"#"},
		"m":{"type":"object","additionalProperties":{"type":"boolean"}},"l":{"type":"array","items":{"oneOf":[{"properties":{"a":{"type":"integer"}}},{"properties":{"b":{}}}]}}}}`,
		`!{"i":1e3,"n":1,"e":"a","t":"2026-01-02T03:04:05+01:00","u":7,"open":{"a": [1.50]},"next":{"i":1},"m":{"k":true},"l":[{"a":1},{"b":"x"}]}`,
		`!{"i":null,"other":1}`, `!{"i":9223372036854775808}`, `!{"i":"1"}`, `!{"i":1.5}`, `!{`,
	)).check(t, "i: long, n: double, e: string, t: timestamptz, u: struct<integer: long, string: string>, open: string, next: string, m: map<string, boolean>, l: list<struct<a: long, b: string>>",
		`i=1000 n=1 e='a' t=2026-01-02T02:04:05Z u={integer=7} open='{"a":[1.50]}' next='{"i":1}' m=['k':true] l=[{a=1} {b='"x"'}]`,
		"RAW", "RAW", "ERROR i: the schema does not allow a string", "ERROR want an integer", "ERROR not valid JSON")
}

func TestSchemasChange(t *testing.T) {
	for name, tc := range map[string]struct {
		steps   []step
		columns string
		rows    []string
	}{
		"numbers widen, and narrow ones still fit": {
			[]step{
				avro(avroRecord("R", "i int", "f float", "d "+decimal(5, 2)), `{"i":-1,"f":0.5,"d":-1.25}`),
				avro(avroRecord("R", "i long", "f double", "d "+decimal(25, 2)), `{"i":5000000000,"f":0.1,"d":1e20}`),
				avro(avroRecord("R", "i int"), `{"i":3}`),
			},
			"i: long, f: double, d: decimal(25, 2)",
			[]string{"i=-1 f=0.5 d=-1.25", "i=5000000000 f=0.1 d=100000000000000000000.00", "i=3"},
		},
		"another type, scale or case is another column": {
			[]step{
				avro(avroRecord("R", "a int", "d "+decimal(5, 2)), `{"a":1,"d":1}`), avro(avroRecord("R", "a string", "A int", "d "+decimal(5, 1)), `{"a":"x","A":2,"d":1}`),
				avro(avroRecord("R", "a string"), `{"a":"y"}`),
			},
			"a: int, d: decimal(5, 2), a_2: string, A_3: int, d_2: decimal(5, 1)",
			[]string{"a=1 d=1.00", "a_2='x' A_3=2 d_2=1.0", "a_2='y'"},
		},
		"an alias keeps the column, in either order": {
			[]step{
				avro(avroRecord("R", `b "int","aliases":["a"]`), `{"b":1}`), avro(avroRecord("R", "a int"), `{"a":2}`),
				avro(avroRecord("R", `c "int","aliases":["b"]`), `{"c":3}`),
			},
			"b: int",
			[]string{"b=1", "b=2", "b=3"},
		},
		"an old name that is used again gets a new column": {
			[]step{
				avro(avroRecord("R", "a int"), `{"a":1}`), avro(avroRecord("R", `b "int","aliases":["a"]`), `{"b":2}`),
				avro(avroRecord("R", "a int", `b "int","aliases":["a"]`), `{"a":0,"b":3}`),
				avro(avroRecord("R", `b "int","aliases":["a"]`), `{"b":4}`), avro(avroRecord("R", "a int", "b int"), `{"a":0,"b":5}`),
			},
			"a: int, a_2: int",
			[]string{"a=1", "a=2", "a=3 a_2=0", "a=4", "a=5 a_2=0"},
		},
		"in Protobuf the number counts": {
			[]step{
				protobuf(`message M { int32 a = 1; int32 b = 2; oneof o { int32 x = 5; } }`, `{"a":1,"b":2,"x":5}`),
				protobuf(`message M { int32 renamed = 1; int32 b = 3; oneof p { int32 y = 5; } }`, `{"renamed":3,"b":4,"y":6}`),
			},
			"a: int, b: int, o: struct<x: int>, b_2: int",
			[]string{"a=1 b=2 o={x=5}", "a=3 o={x=6} b_2=4"},
		},
		"the numbers of two messages have nothing in common": {
			[]step{
				protobuf(`message Made { string id = 1; string city = 2; }`, `{"id":"1","city":"Brno"}`),
				protobuf(`message Gone { string reason = 1; string id = 2; }`, `{"id":"2","reason":"moved"}`),
				avro(avroRecord("R", "id string"), `{"id":"3"}`),
			},
			"id: string, city: string, reason: string",
			[]string{"id='1' city='Brno'", "id='2' reason='moved'", "id='3'"},
		},
		"a struct in a list gets a field": {
			[]step{
				avro(arrayOf(`["null",`+avroRecord("R", "a "+arrayOf(`"int"`))+`]`), `[{"a":[1,2]},null,{"a":[]}]`, `[]`),
				avro(arrayOf(avroRecord("R", "b int")), `[{"b":1}]`),
			},
			"value: list<struct<a: list<int>, b: int>>",
			[]string{"value=[{a=[1 2]} null {a=[]}]", "value=[]", "value=[{b=1}]"},
		},
	} {
		t.Run(name, func(t *testing.T) { play(tc.steps...).check(t, tc.columns, tc.rows...) })
	}
}

func TestTooManyColumnsAreErrorRows(t *testing.T) {
	wide := func(prefix string, n int) string {
		var fields []string
		for i := range n {
			fields = append(fields, fmt.Sprintf("%s%d null", prefix, i))
		}
		return avroRecord("R", fields...)
	}
	doubling := `"null"`
	for i := range 15 {
		name := fmt.Sprint("T", i)
		doubling = avroRecord(fmt.Sprint("T", i+1), "a "+avroRecord(name+"x", "x "+doubling), "b "+name+"x", "c "+name+"x", "d "+name+"x", "e "+name+"x")
	}
	tb := play(avro(wide("a", 1999), "!"), avro(wide("b", 2), "!"), avro(wide("c", 1), "!"), avro(wide("a", 2001), "!"), avro(doubling, "!"))
	tb.check(t, tb.columnTypes(), "", "ERROR more than 2000 columns", "", "ERROR more than 2000 columns", "ERROR more than 2000 columns")
}

// TestShortSchemasWithLargeTypes checks that the converter counts the memory of types, and keeps it bounded.
func TestShortSchemasWithLargeTypes(t *testing.T) {
	slow.Test(t)
	text := "package " + strings.Repeat("p", 400) + "; message T0 { bool b = 1; }"
	for i := range 10 {
		text += fmt.Sprintf("message T%d { T%d a = 1; T%[2]d b = 2; }", i+1, i)
	}
	tb, largest := play(protobuf(text)), 0
	for id := range int32(30) {
		tb.schemas = append(tb.schemas, tb.schemas[0])
		tb.addJSON(id+1, "!\x02\x14") // An empty T10.
		largest = max(largest, tb.converter.Size())
	}
	if size := tb.converter.Size(); largest < 32<<20 || size > 20<<20 || tb.batch.Errors() > 0 {
		t.Errorf("the converter has %d bytes, and had %d; %d rows have errors", size, largest, tb.batch.Errors())
	}
}

func TestModes(t *testing.T) {
	tb := newTable(columns.ModeRaw)
	for _, mode := range []columns.Mode{columns.ModeRaw, columns.ModeText} {
		tb.converter = columns.NewConverter(mode)
		for _, value := range [][]byte{{}, nil, {0xff}} {
			tb.add(columns.Record{Value: value})
		}
	}
	tb.converter.Append(tb.batch, &columns.Record{Value: []byte("x"), Err: errors.New("too large")})
	tb.check(t, "value: binary, value_2: string", "value=''", "", `value='\xff'`, "value_2=''", "", "ERROR not UTF-8", "ERROR too large")
}

func TestSchemaIDInAHeader(t *testing.T) {
	tb := play(avro(`"int"`))
	tb.add(columns.Record{Value: []byte{2}, Headers: []batch.RecordHeader{{Key: []byte(schemaid.ValueHeader), Value: withID(1, "")}}})
	tb.check(t, "value: int", "value=1")
}

// TestASchemaKeepsItsColumns checks that a record is the same row after any later schemas. `tables verify` relies on that.
func TestASchemaKeepsItsColumns(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		names := func(least int) []string {
			return rapid.SliceOfNDistinct(rapid.SampledFrom([]string{"a", "b", "c", "d"}), least, 3, rapid.ID).Draw(t, "names")
		}
		tb := newTable(columns.ModeSchema)
		var values [][]byte
		for range 8 {
			var avroFields, protoFields, pairs []string
			numbers := rapid.Permutation([]int{1, 2, 3}).Draw(t, "numbers")
			for i, name := range names(1) {
				typ := rapid.SampledFrom([][2]string{{"int", "int32"}, {"long", "int64"}, {"double", "double"}}).Draw(t, "type")
				avroFields = append(avroFields, fmt.Sprintf(`%s %q,"aliases":%s`, name, typ[0], strings.ReplaceAll(fmt.Sprintf("%q", names(0)), " ", ",")))
				protoFields = append(protoFields, fmt.Sprintf("%s %s = %d;", typ[1], name, numbers[i]))
				pairs = append(pairs, fmt.Sprintf("%q:%d", name, i+1))
			}
			s := avro(avroRecord("R", avroFields...))
			if message := rapid.SampledFrom([]string{"", "", "", "M", "N"}).Draw(t, "message"); message != "" {
				s = protobuf("message " + message + " {" + strings.Join(protoFields, " ") + "}")
			}
			values = append(values, tb.encode(tb.register(s.typ, s.text), "{"+strings.Join(pairs, ",")+"}", ""))
			tb.add(columns.Record{Value: values[len(values)-1]})
		}
		last := tb.batch.Schema()
		tb.offset = 0
		for _, value := range values {
			tb.add(columns.Record{Value: value})
		}
		if rows := slices.Collect(tb.batch.Rows()); tb.batch.Schema() != last || !slices.Equal(rows[:len(values)], rows[len(values):]) {
			t.Fatalf("the columns %s have the rows %v", tb.columnTypes(), rows)
		}
	})
}

func TestTextThatIsNotUnicodeKeepsItsRecord(t *testing.T) {
	play(jsonSchema(`{"type":"string"}`, `!"\ud800"`, `!"\udc00\ud800"`, `!"\ud800\n"`, `!"\ud83d\ude00"`, `!"\ufffd"`)).check(t, "value: string",
		"value='\ufffd' RAW", "value='\ufffd\ufffd' RAW", "value='\ufffd\\n' RAW", "value='\U0001f600'", "value='\ufffd'")
	tb := play(avro(avroRecord("R", "s string", `next ["null","R"]`), "!\x02a\x02\x02\xff\x00"))
	tb.check(t, "s: string, next: string", "s='a' next='{\"s\":\"\ufffd\",\"next\":null}' RAW")
}

func TestAValueHasAMillionElementsAtMost(t *testing.T) {
	slow.Test(t)
	zeros := func(n int) string {
		return "!" + string(binary.AppendVarint(nil, int64(n))) + strings.Repeat("\x00", n+1)
	}
	if tb := play(avro(arrayOf(`"long"`), zeros(1_000_000), zeros(1_200_000))); tb.batch.Errors() != 1 {
		t.Errorf("%d rows have errors", tb.batch.Errors())
	}
}

func TestASchemaWithTooMuchTextIsAnErrorRow(t *testing.T) {
	long := `{"type":"record","name":"L","fields":[{"name":"f","type":"null","aliases":["` + strings.Repeat("<", 199) + `"]}]}`
	fields := []string{"f " + long}
	for i := range 1000 {
		fields = append(fields, fmt.Sprintf("f%d L", i))
	}
	play(avro(`"int"`, "1"), avro(avroRecord("R", fields...), "!")).check(t, "value: int", "value=1", "ERROR a schema of more than")
}

func TestARoundedIntegerKeepsItsRecord(t *testing.T) {
	play(jsonSchema(`{"type":"number"}`, "!9007199254740992", "!9007199254740993", "!1e23")).check(t, "value: double",
		"value=9.007199254740992e+15", "value=9.007199254740992e+15 RAW", "value=1e+23")
}

func TestBothZerosAreOneKey(t *testing.T) {
	entry := func(sign, value string) string {
		return "\x0a\x0b\x09" + strings.Repeat("\x00", 7) + sign + "\x10" + value
	}
	tb := play(protobuf(`syntax = "proto3"; message M { map<double, int32> m = 1; }`, "!\x00"+entry("\x80", "\x01")+entry("\x00", "\x02")))
	tb.check(t, tb.columnTypes(), "m=[0:2]")
}
