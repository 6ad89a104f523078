package state

import (
	"encoding/base64"
	"fmt"
	"testing"

	"github.com/bufbuild/protocompile"
	"github.com/bufbuild/protocompile/protoutil"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/moldau-broker/moldau/internal/schema"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/plugin/registry/internal/record"
)

// descriptorsOf compiles a text. It returns the descriptor as a compiler writes it, and as generated Python code has it.
func descriptorsOf(t *testing.T, text string) (descriptors []string) {
	t.Helper()
	source := &protocompile.SourceResolver{Accessor: protocompile.SourceAccessorFromMap(map[string]string{"a.proto": text})}
	files, err := (&protocompile.Compiler{Resolver: protocompile.WithStandardImports(source)}).Compile(t.Context(), "a.proto")
	if err != nil {
		t.Fatalf("%v\n%s", err, text)
	}
	file := protoutil.ProtoFromFileDescriptor(files[0])
	var removeJSONNames func([]*descriptorpb.DescriptorProto)
	removeJSONNames = func(messages []*descriptorpb.DescriptorProto) {
		for _, m := range messages {
			for _, f := range m.Field {
				f.JsonName = nil
			}
			removeJSONNames(m.NestedType)
		}
	}
	for range 2 {
		b, _ := proto.MarshalOptions{Deterministic: true}.Marshal(file)
		descriptors = append(descriptors, base64.StdEncoding.EncodeToString(b))
		removeJSONNames(file.MessageType)
		for _, f := range file.Extension {
			f.JsonName = nil
		}
	}
	return descriptors
}

// testRegistry applies its own decisions.
type testRegistry struct {
	*testing.T
	im    *Image
	typ   schema.Type
	cache Cache
}

func newTestRegistry(t *testing.T, typ schema.Type) testRegistry {
	return testRegistry{t, NewImage("NONE"), typ, newTestCache(new(int))}
}

// newTestCache returns a cache that counts the requests for summaries and indexes.
func newTestCache(calls *int) Cache {
	return Cache{noMemo[ParseKey, *schema.Schema], remembering[ParseKey, *Summary](calls), remembering[IndexKey, *Index](calls)}
}

// takeOver adds the next version of the subject s, as another registry has stored it.
func (r testRegistry) takeOver(text string) {
	n := r.im.VersionCount() + 1
	r.im.Apply(record.New(record.SchemaKey("s", n), record.Schema{Subject: "s", Version: n, ID: int32(n), Type: r.typ, Text: text}), 0)
}

func (r testRegistry) candidate(subject, text string, normalize bool) *Candidate {
	return &Candidate{Subject: subject, Type: r.typ, Text: text, Normalize: normalize, Cache: r.cache}
}

func (r testRegistry) register(subject, text string, normalize bool) int32 {
	r.Helper()
	m, records, err := r.im.Register(r.candidate(subject, text, normalize))
	if err != nil {
		r.Fatalf("%v\n%s", err, text)
	}
	r.im.Charge(records, "User:a", 1<<30)
	for _, rec := range records {
		r.im.Apply(rec, 0)
	}
	return m.ID
}

// lookUp returns the id, or 0.
func (r testRegistry) lookUp(text string, normalize bool) int32 {
	if m, err := r.im.Lookup(r.candidate("s", text, normalize), Live); err == nil {
		return m.ID
	}
	return 0
}

func (r testRegistry) wantFirstID(spellings []string) {
	r.Helper()
	for i, text := range spellings {
		// A look-up finds all that a registration finds, so the two share the work.
		if r.register("s", text, i%2 == 0) != 1 || r.lookUp(text, i%2 == 1) != 1 {
			r.Fatalf("spelling %d:\n%s\nis not the stored schema:\n%s", i, text, r.im.get("s", 1).Text)
		}
	}
}

// TestEverySpellingHasOneID draws 500 schemas in each language. Whichever spelling is stored first, all others get
// its id, and a schema in which one field has another type gets a new one.
func TestEverySpellingHasOneID(t *testing.T) {
	slow.Test(t)
	for typ, draw := range map[schema.Type]func(*drawer) string{
		schema.Avro: func(d *drawer) string { return d.avro("R", 0) }, schema.JSON: func(d *drawer) string { return d.json(0) }, schema.Protobuf: (*drawer).protobuf,
	} {
		t.Run(string(typ), func(t *testing.T) {
			t.Parallel()
			for seed := range uint64(500) {
				first, changed := newDrawer(seed, 0), newDrawer(seed, 3)
				spellings := []string{draw(first), draw(newDrawer(seed, 1))}
				changed.changed = int(seed) % first.fields
				other := draw(changed)
				if typ == schema.Protobuf {
					spellings = append(spellings, descriptorsOf(t, draw(newDrawer(seed, 2)))...)
					confluent, r := newDrawer(seed, 4), newTestRegistry(t, typ)
					confluent.asConfluent = true
					r.takeOver(draw(confluent))
					r.wantFirstID(spellings[2:])
					if seed%2 == 0 {
						other = descriptorsOf(t, other)[1]
					}
					if r.register("s", other, false) == 1 {
						t.Fatalf("another schema has the id of Confluent's:\n%s", other)
					}
				}
				r, stored, normalize := newTestRegistry(t, typ), spellings[seed%uint64(len(spellings))], seed%8 >= 4
				if seed%3 == 0 {
					parsed, _ := schema.Parse(schema.Source{Type: typ, Text: spellings[0]}, nil)
					r.takeOver(map[bool]string{false: spellings[0], true: parsed.Normalized()}[normalize])
				} else {
					r.register("s", stored, normalize)
				}
				if r.wantFirstID(spellings); r.lookUp(other, normalize) != 0 || r.register("s", other, normalize) != 2 {
					t.Fatalf("another schema has the same id:\n%s\n%s", stored, other)
				}
			}
		})
	}
}

// TestConfluentsTextsAreFound has texts that Confluent's registry 8.3.1 has stored, each with the request.
func TestConfluentsTextsAreFound(t *testing.T) {
	const imports = "package shop;\n\nimport \"google/protobuf/descriptor.proto\";\n\n"
	for name, tc := range map[string]struct {
		typ          schema.Type
		normalize    bool
		sent, stored string
	}{
		"a descriptor with a custom option": {
			schema.Protobuf, false,
			"CglvcHQucHJvdG8SBHNob3AaIGdvb2dsZS9wcm90b2J1Zi9kZXNjcmlwdG9yLnByb3RvIhsKBU9yZGVyEhIKBGNhcmQYASABKAlCBIi1GAE6LwoGc2VjcmV0Eh0uZ29vZ2xlLnByb3RvYnVmLkZpZWxkT3B0aW9ucxjRhgMgASgIYgZwcm90bzM=",
			"syntax = \"proto3\";\n" + imports + "message Order {\n  string card = 1;\n}\n\nextend .google.protobuf.FieldOptions {\n  bool secret = 50001;\n}\n",
		},
		"a descriptor of proto2": {schema.Protobuf, false, "Cgl0d28ucHJvdG8SBHNob3AiDgoBQRIJCgFhGAEgASgJ", "package shop;\n\nmessage A {\n  optional string a = 1;\n}\n"},
		"proto2":                 {schema.Protobuf, true, `syntax = "proto2"; package shop; message A { optional string a = 1; }`, "package shop;\n\nmessage A {\n  optional string a = 1;\n}\n"},
		"a dotted option": {
			schema.Protobuf, true,
			`syntax = "proto3"; ` + imports + "message Rule { int32 most = 1; } extend google.protobuf.FieldOptions { Rule rule = 50001; } message A { string a = 1 [(rule).most = 3]; }",
			"syntax = \"proto3\";\n" + imports + "message Rule {\n  int32 most = 1;\n}\nmessage A {\n  string a = 1 [(shop.rule) = {\n    most: 3\n  }];\n}\n\n" +
				"extend .google.protobuf.FieldOptions {\n  .shop.Rule rule = 50001;\n}\n",
		},
		"a whole number for a double": {
			schema.Avro, true, `{"type":"record","name":"Price","fields":[{"name":"net","type":"double","default":0}]}`,
			`{"type":"record","name":"Price","fields":[{"name":"net","type":"double","default":0.0}]}`,
		},
		"an empty doc": {schema.Avro, true, `{"type":"record","name":"Note","doc":"","fields":[]}`, `{"type":"record","name":"Note","fields":[]}`},
	} {
		t.Run(name, func(t *testing.T) {
			r := newTestRegistry(t, tc.typ)
			r.takeOver(tc.stored)
			r.takeOver(map[schema.Type]string{schema.Avro: `"int"`, schema.Protobuf: "message Newer {}"}[tc.typ])
			// Another subject gets the id only if we know Confluent's text byte for byte.
			if ids := fmt.Sprint(r.lookUp(tc.sent, tc.normalize), r.register("s", tc.sent, tc.normalize), r.register("other", tc.sent, tc.normalize)); ids != "1 1 1" {
				t.Errorf("the ids are %s", ids)
			}
		})
	}
}

func TestWhatIsOneSchema(t *testing.T) {
	const (
		rule       = `syntax = "proto3"; import "google/protobuf/descriptor.proto"; extend google.protobuf.FieldOptions { double most = 50001; } `
		list       = "message M { repeated int32 a = 1; }"
		group      = "optional group G = 1 {}"
		mapFirst   = `syntax = "proto3"; message M { map<string, int32> a = 1; message N {} }`
		unionFirst = `{"type":"record","name":"R","fields":[{"name":"a","type":["null","string"]%s}]}`
	)
	descriptor := func(text string) string { return descriptorsOf(t, text)[1] }
	float := func(value string) string { return "message M { optional float a = 1 [default = " + value + "]; }" }
	flag := func(value string) string {
		return rule + "message F { bool b = 1; } extend google.protobuf.FileOptions { F f = 50001; } option (f) = {b: " + value + "};"
	}
	most := func(value string) string { return rule + "message M { int32 a = 1 [(most) = " + value + "]; }" }
	for name, tc := range map[string]struct {
		stored, sent       string
		foreign, normalize bool
		found, same        bool // By a look-up, and by a registration.
	}{
		"another value of an option":     {stored: most("1"), sent: most("2")},
		"the same in a descriptor":       {stored: most("1"), sent: descriptor(most("2")), found: true},
		"a new option in a text":         {stored: rule + "message M { int32 a = 1; }", sent: most("1"), foreign: true},
		"a number that Confluent rounds": {stored: most("0"), sent: most("0.0001"), foreign: true, normalize: true, found: true, same: true},
		"we round no number":             {stored: most("0"), sent: most("0.0001"), normalize: true},
		"packed or not":                  {stored: descriptor(list), sent: descriptor(`edition = "2023"; ` + list)},
		"proto2 or proto3":               {stored: list, sent: `syntax = "proto3"; ` + list, foreign: true},
		"Java's text of an edition":      {stored: descriptor(`edition = "2023"; ` + list), sent: list, found: true, same: true},
		"a group or a message": {
			stored: descriptor("message M { optional G g = 1; message G {} }"), sent: descriptor("message M { optional group G = 1 {} }"),
		},
		"another default of an enum":      {stored: "enum E { A = 1; B = 2; }", sent: "enum E { B = 2; A = 1; }"},
		"we sort no default away":         {stored: "enum E { A = 1; B = 2; }", sent: "enum E { B = 2; A = 1; }", normalize: true},
		"Confluent does":                  {stored: "enum E { A = 1; B = 2; }", sent: "enum E { B = 2; A = 1; }", foreign: true, normalize: true, found: true, same: true},
		"the order of the other values":   {stored: "enum E { C = 3; A = 1; B = 2; }", sent: "enum E { C = 3; B = 2; A = 1; }", found: true, same: true},
		"another name in JSON":            {stored: "enum E { Z = 0; A = 1; B = 1; }", sent: "enum E { Z = 0; B = 1; A = 1; }"},
		"the highest float":               {stored: float("3.4028235e38"), sent: float("3.40282347e+38"), found: true, same: true},
		"a float that is too high":        {stored: float("-1e39"), sent: float("-inf"), found: true, same: true},
		"a boolean in the text format":    {stored: flag("True"), sent: descriptor(flag("t")), found: true, same: true},
		"another boolean":                 {stored: flag("True"), sent: flag("False")},
		"a message behind a group":        {stored: descriptor("message M { message N {} " + group + " }"), sent: descriptor("message M { " + group + " message N {} }")},
		"a message before a group":        {stored: "message M { message N {} " + group + " }", sent: descriptor("message M { message N {} " + group + " }"), found: true, same: true},
		"the order of messages":           {stored: "message A {} message B {}", sent: "message B {} message A {}", foreign: true, normalize: true},
		"a message behind an entry":       {stored: mapFirst, sent: descriptor(mapFirst)},
		"a normalized one":                {stored: mapFirst, sent: descriptor(mapFirst), normalize: true, found: true, same: true},
		"a default that Confluent drops":  {stored: fmt.Sprintf(unionFirst, ""), sent: fmt.Sprintf(unionFirst, `,"default":"x"`), foreign: true, normalize: true, found: true, same: true},
		"without normalize it keeps that": {stored: fmt.Sprintf(unionFirst, ""), sent: fmt.Sprintf(unionFirst, `,"default":"x"`), foreign: true},
	} {
		t.Run(name, func(t *testing.T) {
			r := newTestRegistry(t, map[bool]schema.Type{true: schema.Avro, false: schema.Protobuf}[tc.stored[0] == '{'])
			if tc.foreign {
				r.takeOver(tc.stored)
			} else {
				r.register("s", tc.stored, false)
			}
			for n := range indexFanOut - 1 { // So the first version is found through an index.
				r.register("s", map[schema.Type]string{schema.Avro: fixedSchema(n+1, false), schema.Protobuf: fmt.Sprintf("message Other%d {}", n)}[r.typ], false)
			}
			if found, same := r.lookUp(tc.sent, tc.normalize) == 1, r.register("s", tc.sent, tc.normalize) == 1; found != tc.found || same != tc.same {
				t.Errorf("it is found: %v; it is registered with the same id: %v", found, same)
			}
		})
	}
}

// TestEachSpellingKeepsItsForeignID takes over a subject in which Confluent has made a version of each spelling.
func TestEachSpellingKeepsItsForeignID(t *testing.T) {
	const text = "syntax = \"proto3\";\n\nimport \"google/protobuf/descriptor.proto\";\n\nmessage M {\n  int32 a = 1%s;\n}\n\nextend .google.protobuf.FieldOptions {\n  bool secret = 50001;\n}\n"
	r, withOption := newTestRegistry(t, schema.Protobuf), fmt.Sprintf(text, " [(secret) = true]")
	r.takeOver(fmt.Sprintf(text, ""))
	r.takeOver(withOption)
	if ids := fmt.Sprint(r.lookUp(descriptorsOf(t, withOption)[1], false), r.lookUp(withOption, false)); ids != "1 2" {
		t.Errorf("the ids are %s", ids)
	}
}

// TestGroupsKeepThePositions checks that each kind of reader finds a message where the producer's descriptor has it.
func TestGroupsKeepThePositions(t *testing.T) {
	var positions func(messages []*descriptorpb.DescriptorProto) string
	positions = func(messages []*descriptorpb.DescriptorProto) (list string) {
		for i, m := range messages {
			if m.GetName()[0] != 'G' {
				list += fmt.Sprintf("%d%s{%s}", i, m.GetName(), positions(m.NestedType))
			}
		}
		return list
	}
	positionsIn := func(descriptor string) string {
		var file descriptorpb.FileDescriptorProto
		if b, _ := base64.StdEncoding.DecodeString(descriptor); proto.Unmarshal(b, &file) != nil {
			t.Fatal("the descriptor is corrupt")
		}
		return positions(file.MessageType)
	}
	for _, text := range []string{
		"message M { optional group G = 1 {} message N {} message K {} }",
		"message M { message N {} oneof o { group G = 1 {} } message K {} optional group G2 = 2 {} }",
		"message M { message N {} optional group G = 1 {} }",
		"message M { extensions 1 to 9; } extend M { optional group G = 1 {} } message N {}",
	} {
		for _, normalize := range []bool{false, true} {
			r, sent := newTestRegistry(t, schema.Protobuf), descriptorsOf(t, text)[1]
			r.register("s", sent, normalize)
			stored := r.im.get("s", 1)
			parsed, _ := r.im.Parse(stored, r.cache)
			for _, served := range []string{parsed.Format("serialized"), descriptorsOf(t, stored.Text)[1]} {
				if got, want := positionsIn(served), positionsIn(sent); got != want {
					t.Errorf("%s is served as %s:\n%s", want, got, stored.Text)
				}
			}
			r.im.defaultLevel = "FULL"
			if reasons, _ := r.im.Check(r.candidate("s", text, false), Latest); len(reasons) > 0 {
				t.Errorf("the text is not compatible with its descriptor: %s", reasons)
			}
		}
	}
}
