package schema

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/moldau-broker/moldau/internal/schemaid"
)

// decode decodes the bytes that follow the id.
func decode(s *Schema, afterID []byte) (string, error) {
	data, _ := schemaid.Find(append(schemaid.ID{Number: 1}.Append(nil), afterID...), nil)
	b, err := s.Decode(nil, data)
	return string(b), err
}

func logical(typ, name, more string) string {
	return `{"type":"` + typ + `","logicalType":"` + name + `"` + more + `}`
}

var price = logical("bytes", "decimal", `,"precision":5,"scale":2`)

var recordCases = map[string]struct {
	typ             Type
	schema, message string
	json, hex       string
	decoded         string // If it differs from json.
}{
	"primitives": {
		schema: record("R", `a:"long"`, `b:"string"`, `c:"boolean"`, `d:"float"`, `e:"double"`, `f:"bytes"`, `g:"null"`),
		json:   `{"a":-64,"b":"é\n","c":true,"d":0.1,"e":"-Infinity","f":"a\u00FF","g":null}`, hex: "7f 06c3a90a 01 cdcccc3d 000000000000f0ff 0461ff",
	},
	"bytes alone have no length": {schema: `"bytes"`, json: `"ab"`, hex: "6162"},
	"an array and a map":         {schema: `{"type":"map","values":{"type":"array","items":"int"}}`, json: `{"b":[1,2],"a":[]}`, hex: "04 0262 04020400 0261 00 00"},
	"a plain union":              {schema: `["null","string","int"]`, json: `1`, hex: "04 02"},
	"a union in Avro's JSON":     {schema: `["null","string"]`, json: `{"string":"a"}`, hex: "02 0261", decoded: `"a"`},
	"a map that looks tagged":    {schema: `["string",{"type":"map","values":"string"}]`, json: `{"string":"a"}`, hex: "02 02 0c737472696e67 0261 00"},
	"branches that look alike":   {schema: "[" + record("A") + "," + record("n.B") + "]", json: `{"n.B":{}}`, hex: "02"},
	"the first branch that fits": {schema: `["int","long"]`, json: `4294967296`, hex: "02 8080808020", decoded: `{"long":4294967296}`},
	"missing fields": {
		schema: record("R", `{"name":"a","type":`+price+`,"default":"\u0001"}`, `b:["int","null"]`),
		json:   `{}`, hex: "0201 02", decoded: `{"a":0.01,"b":null}`,
	},
	"a default made of defaults": {
		schema: record("R", `{"name":"s","default":{},"type":`+record("S", `{"name":"a","type":"float","default":"-Infinity"}`)+`}`),
		json:   `{}`, hex: "000080ff", decoded: `{"s":{"a":"-Infinity"}}`,
	},
	"a negative decimal":    {schema: record("R", "a:"+price), json: `{"a":"-1.29"}`, hex: "04ff7f", decoded: `{"a":-1.29}`},
	"a decimal in a fixed":  {schema: logical("fixed", "decimal", `,"name":"F","size":3,"precision":4`), json: `-128`, hex: "ffff80"},
	"a date":                {schema: logical("int", "date", ""), json: `"1969-12-31"`, hex: "01"},
	"a time":                {schema: logical("int", "time-millis", ""), json: `"00:00:01.5"`, hex: "b817"},
	"a timestamp":           {schema: logical("long", "timestamp-micros", ""), json: `"1970-01-01T00:59:59.999999+01:00"`, hex: "01", decoded: `"1969-12-31T23:59:59.999999Z"`},
	"a local timestamp":     {schema: logical("long", "local-timestamp-millis", ""), json: `1`, hex: "02", decoded: `"1970-01-01T00:00:00.001"`},
	"a time beyond year 9k": {schema: logical("long", "timestamp-millis", ""), json: `9223372036854775807`, hex: "feffffffffffffffff01"},
	"a UUID": {
		schema: logical("fixed", "uuid", `,"name":"F","size":16`), json: `"e4d94c3f-c345-bad6-d759-ac6f42ea94f7"`, hex: "e4d94c3fc345bad6d759ac6f42ea94f7",
	},
	"a nested message": {
		typ: Protobuf, schema: proto3 + "package p; message A {} message B { map<int32, bool> m = 1; message C { int64 big_one = 1; string s = 2; } }",
		message: "B.C", json: `{"bigOne":3}`, hex: "040200 0803", decoded: `{"big_one":"3","s":""}`,
	},
	"an Any of a built-in type": {
		typ: Protobuf, schema: proto3 + `import "google/protobuf/any.proto"; message M { google.protobuf.Any a = 1; }`,
		json: `{"a":{"@type":"/google.protobuf.Duration","value":"3s"}}`, hex: "00 0a1f 0a19 2f676f6f676c652e70726f746f6275662e4475726174696f6e 1202 0803",
	},
	"unknown fields":    {typ: Protobuf, schema: proto3 + "message M { bool a = 1; }", json: `{"a":true,"[unknown]":"EAc="}`, hex: "00 0801 1007"},
	"a group":           {typ: Protobuf, schema: "message M { repeated group G = 1 { required int32 a = 2; } }", json: `{"g":[{"a":0}]}`, hex: "00 0b 1000 0c"},
	"a number twice":    {typ: Protobuf, schema: proto3 + "message M { int32 a = 1; string b = 1; }", json: `{"a":1}`, hex: "00 0801"},
	"JSON keeps digits": {typ: JSON, schema: `{"items":{"multipleOf":0.1}}`, json: "[ 0.30 ]", hex: "5b302e33305d", decoded: "[0.30]"},
}

func TestRecords(t *testing.T) {
	for name, tc := range recordCases {
		t.Run(name, func(t *testing.T) {
			s := mustParse(t, tc.typ, tc.schema)
			path, payload, err := s.Encode([]byte(tc.json), tc.message)
			encoded := slices.Concat(path, payload)
			if err != nil || hex.EncodeToString(encoded) != strings.ReplaceAll(tc.hex, " ", "") {
				t.Fatalf("encoded as %x, error %v", encoded, err)
			}
			if got, err := decode(s, encoded); err != nil || got != cmp.Or(tc.decoded, tc.json) {
				t.Errorf("decoded as %s, error %v", got, err)
			}
		})
	}
}

func TestExamplesFitTheirSchemas(t *testing.T) {
	for name, tc := range recordCases {
		s := mustParse(t, tc.typ, tc.schema)
		if _, _, err := s.Encode([]byte(s.Example(tc.message)), tc.message); err != nil {
			t.Errorf("%s: %s: %v", name, s.Example(tc.message), err)
		}
	}
}

func TestExamples(t *testing.T) {
	doubling := record("T0", `a:"int"`)
	for i := 1; i < 30; i++ {
		doubling = fmt.Sprintf(`{"type":"record","name":"T%d","fields":[{"name":"a","type":%s},{"name":"b","type":"T%d"}]}`, i, doubling, i-1)
	}
	for _, tc := range []struct {
		typ          Type
		schema, want string
	}{
		{Avro, record("N", `next:["null","N"]`), `{"next":null}`},
		{Avro, record("N", `note:["null","string"]`), `{"note":""}`},
		{Avro, doubling, ""},
		{Protobuf, proto3 + "message M { repeated M m = 1; oneof o { bool a = 3; bool b = 4; } }", `{"m":[],"a":false}`},
		{JSON, `{"type":"object","properties":{"s":{"type":"string","enum":["new"]},"n":{"type":["null","integer"]},"r":{"$ref":"#"}}}`, `{"s":"new","n":0,"r":null}`},
	} {
		if got := mustParse(t, tc.typ, tc.schema).Example(""); got != tc.want {
			t.Errorf("%.100s: got %.100s, want %s", tc.schema, got, tc.want)
		}
	}
}

func TestValuesThatDoNotFit(t *testing.T) {
	order := record("O", `items:["null",{"type":"array","items":`+record("I", "price:"+price)+`}]`)
	const message = proto3 + "message M { repeated M m = 1; uint32 n = 2; oneof o { bool a = 3; bool b = 4; } }"
	for _, tc := range []struct {
		typ                Type
		schema, json, want string
	}{
		{Avro, order, `{"items":[{"price":1},{"price":1.005}]}`, "items[1].price: 1.005 does not fit a decimal of 5 digits"},
		{Avro, order, `{"items":[{"price":1000}]}`, "1000 does not fit a decimal"},
		{Avro, order, `{"items":[{}]}`, "items[0].price: this field is missing"},
		{Avro, order, `{"item":[]}`, `has no field "item"`},
		{Avro, order, `{"items":1}`, "items: 1 fits no branch"},
		{Avro, `"int"`, `2147483648`, "a whole number of 32 bits"},
		{Avro, `"float"`, `1e39`, "want a float"},
		{Avro, logical("long", "timestamp-millis", ""), `"1970-01-01T00:00:00.0001Z"`, "in units of 1ms"},
		{Avro, `"string"`, "\"\xff\"", "not UTF-8"},
		{Protobuf, message, `{"m":[{"n":-1}]}`, "m[0].n: want a value of the type uint32"},
		{Protobuf, message, `{"a":true,"b":false}`, "only one of a and b"},
		{Protobuf, message, `{"x":1}`, `has no field "x"`},
		{Protobuf, "message M { required int32 a = 1; }", `{}`, "a: this field is missing"},
		{JSON, `{"properties":{"a":{"items":{"type":["integer","null"]}}}}`, `{"a":[1.0,null,1.5]}`, "a[2]: want the type integer or null, not 1.5"},
		{JSON, `{"required":["a"]}`, `{}`, "a: this property is missing"},
		{JSON, `{"patternProperties":{"^x":{}},"additionalProperties":false}`, `{"x1":1,"y":1}`, "y: the schema does not have this property"},
		{JSON, `{"items":{"exclusiveMaximum":2}}`, `[1,2]`, "[1]: 2 is too high for exclusiveMaximum 2"},
		{JSON, `{"items":{"minLength":2,"maxLength":2}}`, `["éé","é"]`, "[1]: the length is too low"},
		{JSON, `{"items":{"pattern":"^a"}}`, `["ab","ba"]`, `[1]: "ba" does not match`},
		{JSON, `{"uniqueItems":true}`, `[{"a":1,"b":2},{"b":2,"a":1.0}]`, "[1]: the array has this item twice"},
		{JSON, `{"oneOf":[{"minimum":1},{"maximum":3}]}`, `2`, "fits 2 parts"},
		{JSON, `{"items":{"if":{"const":1},"else":{"not":{"enum":[2]}}}}`, `[1,3,2]`, `[2]: 2 is excluded`},
		{JSON, `{"contains":{"type":"null"}}`, `[1]`, "too low for minContains 1"},
		{JSON, `{"dependencies":{"a":["b"]}}`, `{"a":1}`, "b: this property is missing"},
	} {
		_, _, err := mustParse(t, tc.typ, tc.schema).Encode([]byte(tc.json), "")
		wantError(t, err, tc.want)
	}
}

func BenchmarkDecode(b *testing.B) {
	const value = `{"id":123456789,"customer":"Jana Nováková, Praha","total":99.5,"items":[{"sku":"A-1000-XL","count":2},{"sku":"B-2000-S","count":1}]}`
	for typ, text := range map[Type]string{
		Avro:     record("O", `id:"long"`, `customer:"string"`, `total:"double"`, `items:{"type":"array","items":`+record("I", `sku:"string"`, `count:"int"`)+`}`),
		Protobuf: proto3 + "message O { int64 id = 1; string customer = 2; double total = 3; repeated I items = 4; } message I { string sku = 1; int32 count = 2; }",
		JSON:     `{}`,
	} {
		b.Run(string(typ), func(b *testing.B) {
			s := mustParse(b, typ, text)
			path, payload, _ := s.Encode([]byte(value), "")
			data, _ := schemaid.Find(slices.Concat(schemaid.ID{}.Append(nil), path, payload), nil)
			b.SetBytes(int64(len(payload)))
			b.ReportAllocs()
			var out []byte
			var err error
			for b.Loop() {
				if out, err = s.Decode(out[:0], data); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
