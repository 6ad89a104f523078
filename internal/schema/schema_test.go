package schema

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// record returns an Avro record with the fields, which are written as name:type or as whole objects.
func record(name string, fields ...string) string {
	objects := make([]string, len(fields))
	for i, f := range fields {
		objects[i] = f
		if fieldName, typ, _ := strings.Cut(f, ":"); f[0] != '{' {
			objects[i] = fmt.Sprintf(`{"name":%q,"type":%s}`, fieldName, typ)
		}
	}
	return fmt.Sprintf(`{"type":"record","name":%q,"fields":[%s]}`, name, strings.Join(objects, ","))
}

const proto3 = `syntax = "proto3"; `

var errNoSubject = errors.New("no such subject")

// registry resolves a reference by its subject.
type registry map[string]Source

func (r registry) resolve(ref Reference) (Source, error) {
	src, ok := r[ref.Subject]
	if !ok {
		return src, errNoSubject
	}
	return src, nil
}

func (r registry) parse(t *testing.T, src Source) *Schema {
	t.Helper()
	s, err := Parse(src, r.resolve)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// refs returns references whose names are their subjects.
func refs(names ...string) (list []Reference) {
	for _, name := range names {
		list = append(list, Reference{name, name, 1})
	}
	return list
}

func finds(request, stored *Schema) bool {
	return request.Query(false).Compare(new(stored.Meaning()), false) == Same
}

func wantError(t *testing.T, err error, part string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), part) || len(err.Error()) > 5000 {
		t.Errorf("error %.6000v, want a short one with %q", err, part)
	}
}

func TestRefusedSchemas(t *testing.T) {
	for name, tc := range map[string]struct {
		typ        Type
		text, want string
		isStorable bool // An older registry may have stored it.
	}{
		"broken JSON":             {Avro, "{\n  \"type\": ,", "line 2, column 11", false},
		"an unknown Avro type":    {Avro, record("R", `a:"Nope"`), "the type Nope is not defined", false},
		"a type that is a number": {Avro, record("R", "a:"+record("S", "b:1")), "R.a.S.b: a type must be", false},
		"a branch twice":          {Avro, `["int","int"]`, "the branch int twice", false},
		"two definitions":         {Avro, record("R", "a:"+record("S"), "b:"+record("S", `c:"int"`)), "S is defined twice", false},
		"a wrong default":         {Avro, record("R", `{"name":"a","type":"int","default":"x"}`), `the default of the field a is "x"`, true},
		"a hyphen":                {Avro, record("a-b.R"), `"a-b" must begin with a letter`, true},
		"a missing semicolon":     {Protobuf, "message M {\n  int32 a = 1\n}", `line 3, column 1: want ";", not "}"`, false},
		"field number 0":          {Protobuf, "message M { int32 a = 0; }", "between 1 and", false},
		"Base64 of something":     {Protobuf, "////", "not a FileDescriptorProto", false},
		"an unknown message":      {Protobuf, "message M { map<string, Nope> a = 1; }", "the type Nope is not defined", true},
		"a built-in not imported": {Protobuf, "message M { google.type.Date a = 1; }", "google.type.Date is not defined", true},
		"a message twice":         {Protobuf, "message M {} enum M {}", "M is defined twice", true},
		"a wrong keyword":         {JSON, `{"properties":{"a":{"items":{"maxLength":"3"}}}}`, `a.items: "maxLength" must be a number`, true},
		"a wrong definition":      {JSON, `{"items":{"$ref":"#/$defs/d"},"$defs":{"d":{"type":"nope"}}}`, `items.$ref: "nope" is not a type`, true},
		"a $ref to a URL":         {JSON, `{"$ref":"http://127.0.0.1:1/s.json"}`, "the registry fetches nothing", true},
		"a $ref to a file":        {JSON, `{"$ref":"file:///etc/passwd"}`, "the registry fetches nothing", true},
		"a $ref to itself":        {JSON, `{"$ref":"#"}`, "leads in a circle", true},
		"another language":        {"XML", `<a/>`, "not AVRO, PROTOBUF or JSON", false},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := Parse(Source{Type: tc.typ, Text: tc.text}, nil)
			wantError(t, err, tc.want)
			s, err := ParseStored(Source{Type: tc.typ, Text: tc.text}, nil)
			if (err == nil) != tc.isStorable {
				t.Fatalf("as a stored schema: error %v", err)
			}
			if err == nil {
				exercise(t, s)
			}
		})
	}
}

func TestAvroReferences(t *testing.T) {
	inner := record("R", `a:"int"`)
	r := registry{"R": {Text: inner}, "S": {Text: record("S", `r:"R"`), References: refs("R")}}
	text := record("O", `s:"S"`, `r:"R"`)
	stored := r.parse(t, Source{Text: text, References: refs("S", "R")})
	inline := record("O", "s:"+record("S", "r:"+inner), `r:"R"`)
	if stored.Text() != text || stored.Format("resolved") != inline || stored.Name() != "O" {
		t.Errorf("text %s\nresolved %s", stored.Text(), stored.Format("resolved"))
	}
	if !finds(mustParse(t, Avro, inline), stored) || !finds(stored, mustParse(t, Avro, inline)) {
		t.Error("an inline schema and the one with references must find each other")
	}
	// The stored text repeats a type that lies inside a reference, and must still be readable.
	r["N"] = Source{Text: record("N", "r:"+inner)}
	repeated := r.parse(t, Source{Text: record("O", `r:"R"`, `n:"N"`), References: refs("N")}).Text()
	if again := r.parse(t, Source{Text: repeated, References: refs("N")}); repeated != record("O", "r:"+inner, `n:"N"`) ||
		again.Format("resolved") != record("O", "r:"+inner, "n:"+record("N", `r:"R"`)) {
		t.Errorf("text %s\nresolved %s", repeated, again.Format("resolved"))
	}
	with := func(props string) *Schema { return mustParse(t, Avro, `{`+props+`,`+inner[1:]) }
	if !finds(with(`"x":1,"y":2`), with(`"y":2,"x":1`)) || finds(with(`"doc":"a"`), with(`"doc":"b"`)) {
		t.Error("the order of properties must not count, and a doc must")
	}
}

func TestBadReferences(t *testing.T) {
	r := registry{
		"a": {Text: `"int"`, References: refs("b")}, "b": {Text: `"int"`, References: refs("a")},
		"json": {Type: JSON, Text: "{}"}, "broken": {Text: "{"}, "large": {Text: `"int"` + strings.Repeat(" ", maxTextBytes)},
	}
	var many []string
	for i := range maxReferences + 1 {
		many = append(many, fmt.Sprint("wide", i))
		r[many[i]] = Source{Text: `"int"`}
		r[fmt.Sprint("deep", i)] = Source{Text: `"int"`, References: refs(fmt.Sprint("deep", i+1))}
	}
	for want, names := range map[string][]string{
		"lead back to it": {"a"}, "it is JSON, not AVRO": {"json"}, `subject "broken": not valid JSON`: {"broken"}, "4 MiB": {"large"},
		"more than 1000 references": many, "more than 100 levels": {"deep0"},
	} {
		_, err := Parse(Source{Text: `"int"`, References: refs(names...)}, r.resolve)
		wantError(t, err, want)
	}
	if _, err := Parse(Source{Text: `"int"`, References: refs("none")}, r.resolve); !errors.Is(err, errNoSubject) {
		t.Errorf("the resolver's error is lost: %v", err)
	}
}

// TestReferencesThatDouble has 2^40 ways from the top to the bottom.
func TestReferencesThatDouble(t *testing.T) {
	r := registry{"A0": {Text: record("A0")}, "B0": {Text: record("B0")}}
	for i := range 40 {
		a, b := fmt.Sprint("A", i), fmt.Sprint("B", i)
		for _, name := range []string{fmt.Sprint("A", i+1), fmt.Sprint("B", i+1)} {
			r[name] = Source{Text: record(name, `a:"`+a+`"`, `b:"`+b+`"`), References: refs(a, b)}
		}
	}
	older := r.parse(t, r["A40"])
	if n := len(older.Format("resolved")); n > 10_000 {
		t.Errorf("the resolved text has %d bytes", n)
	}
	r["A0"] = Source{Text: record("A0", `new:"int"`)}
	if problems := Compare(older, r.parse(t, r["A40"]), CompareOptions{}); len(problems) != 1 || !strings.HasSuffix(problems[0].Path, "a.new") {
		t.Errorf("problems %v, want the new field once", problems)
	}
}

func TestReferencedSchemasAreCompared(t *testing.T) {
	for typ, tc := range map[Type]struct{ text, name, old, new, path string }{
		Protobuf: {
			proto3 + `package p; import "q/n.proto"; message M { q.N n = 1; }`, "q/n.proto",
			proto3 + "package q; message N { int32 x = 1; }", proto3 + "package q; message N { string x = 1; }", "M.n.x",
		},
		JSON: {
			`{"$id":"https://example.com/a/m.json","properties":{"n":{"$ref":"n.json#/$defs/x~1y"}}}`, "https://example.com/a/n.json",
			`{"$defs":{"x/y":{"$ref":"#z"},"z":{"$anchor":"z","type":"number"}}}`, `{"$defs":{"x/y":{"type":"integer"}}}`, "n",
		},
	} {
		src := Source{typ, tc.text, refs(tc.name)}
		older, newer := registry{tc.name: {Type: typ, Text: tc.old}}.parse(t, src), registry{tc.name: {Type: typ, Text: tc.new}}.parse(t, src)
		if problems := Compare(older, newer, CompareOptions{}); len(problems) != 1 || problems[0].Path != tc.path {
			t.Errorf("%s: problems %v, want one at %s", typ, problems, tc.path)
		}
	}
}

func TestReasons(t *testing.T) {
	items := func(fields ...string) string {
		return record("Order", `items:["null",{"type":"array","items":`+record("Item", fields...)+`}]`)
	}
	for _, tc := range []struct {
		typ            Type
		direction      Direction
		old, new, want string
	}{
		{Avro, Backward, items(), items(`price:"int"`), "Order.items[].price: this field has no default in the new schema, and the old schema does not have the field"},
		{Avro, Forward, items(`n:"int"`), items(`n:"long"`), "Order.items[].n: the old schema has the type int, which cannot read the type long of the new schema"},
		{
			Avro, Backward, record("R", `a:"int"`, `b:"int"`), record("R", `{"name":"a","type":"int","aliases":["a","b"]}`),
			"R.a: by its aliases, this field of the new schema is both a and b of the old schema",
		},
		{Avro, Backward, `["null","string"]`, `["null","int"]`, "the union [null int] of the new schema has no branch for the type string of the old schema"},
		{
			Protobuf, Backward, "message M { message N { int32 a = 1; } }", "message M { message N { string b = 1; } }",
			"M.N.b: the field 1 has the type string in the new schema, which cannot read the type int32 of the old schema",
		},
		{
			JSON, Backward, `{"properties":{"a":{"maxLength":5}}}`, `{"properties":{"a":{"maxLength":3}}}`,
			"a: the new schema has maxLength 3, which allows less than maxLength 5 in the old schema",
		},
	} {
		got := fmt.Sprint(Compare(mustParse(t, tc.typ, tc.old), mustParse(t, tc.typ, tc.new), CompareOptions{Direction: tc.direction}))
		if diff := cmp.Diff("["+tc.want+"]", got); diff != "" {
			t.Error(diff)
		}
	}
	if Compare(mustParse(t, Avro, `"string"`), mustParse(t, JSON, `{}`), CompareOptions{}) == nil {
		t.Error("a change of the language is compatible")
	}
}

// TestWiderJSONSchemas has the keywords that no recorded verdict has. The second schema allows more than the first.
func TestWiderJSONSchemas(t *testing.T) {
	for _, pair := range [][2]string{
		{`{"exclusiveMinimum":1}`, `{"minimum":1}`},
		{`{"maximum":1,"exclusiveMaximum":true}`, `{"maximum":1}`},
		{`{"multipleOf":0.3}`, `{"multipleOf":0.1}`},
		{`{"const":1.0}`, `{"enum":[2,1]}`},
		{`{"minItems":2}`, `{"minItems":1}`},
		{`{"items":[{"type":"integer"}],"additionalItems":false}`, `{"items":{"type":"integer"}}`},
		{`{"prefixItems":[{"type":"null"},{"type":"null"}]}`, `{"prefixItems":[{"type":"null"}]}`},
		{`{"contains":{"type":"integer"}}`, `{"contains":{"type":"number"}}`},
		{`{"not":{"type":"number"}}`, `{"not":{"type":"integer"}}`},
		{`{"if":{"const":1},"then":false}`, `{"if":{"const":1}}`},
		{`{"dependencies":{"a":["b","c"]}}`, `{"dependentRequired":{"a":["b"]}}`},
		{`{"propertyNames":{"maxLength":1}}`, `{"propertyNames":{"maxLength":2}}`},
		{`{"required":["a"]}`, `{"type":"object"}`},
		{`{"allOf":[{"minimum":1},{"maxLength":1}]}`, `{"allOf":[{"maxLength":1}]}`},
		{`{"oneOf":[{"type":"null"},{"type":"integer"}]}`, `{"oneOf":[{"type":"string"},{"type":"number"},{"type":"null"}]}`},
		{`{"anyOf":[{"maximum":1},{"maximum":5}]}`, `{"anyOf":[{"maximum":9},{"maximum":2}]}`},
		{`{"properties":{"next":{"$ref":"#"},"n":{"maximum":1}}}`, `{"properties":{"next":{"$ref":"#"},"n":{"maximum":2}}}`},
	} {
		narrow, wide := mustParse(t, JSON, pair[0]), mustParse(t, JSON, pair[1])
		if problems := Compare(narrow, wide, CompareOptions{}); problems != nil {
			t.Errorf("%s may not follow %s: %v", pair[1], pair[0], problems)
		}
		if Compare(wide, narrow, CompareOptions{}) == nil {
			t.Errorf("%s may follow %s", pair[0], pair[1])
		}
	}
}

func TestNumbersInTexts(t *testing.T) {
	const numbers = `{"type":"string","x":[1.50,1e7,0.0001,0.00000012,-0,-0.0,100.0,12345678901234567890]}`
	for typ, want := range map[Type]string{
		Avro: `[1.5,1.0E7,1.0E-4,1.2E-7,0,-0.0,100.0,12345678901234567890]`,
		JSON: `[1.50,1E+7,0.0001,1.2E-7,0,0.0,100.0,12345678901234567890]`,
	} {
		if got := mustParse(t, typ, numbers).Text(); got != `{"type":"string","x":`+want+`}` {
			t.Errorf("%s: %s", typ, got)
		}
	}
}
