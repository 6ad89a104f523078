package protobuf

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
	_ "google.golang.org/protobuf/types/known/anypb"
	_ "google.golang.org/protobuf/types/known/apipb"
	_ "google.golang.org/protobuf/types/known/durationpb"
	_ "google.golang.org/protobuf/types/known/emptypb"
	_ "google.golang.org/protobuf/types/known/fieldmaskpb"
	_ "google.golang.org/protobuf/types/known/structpb"
	_ "google.golang.org/protobuf/types/known/timestamppb"
	_ "google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/moldau-broker/moldau/internal/schema/internal/jsontree"
)

func mustParse(t testing.TB, text string) *Schema {
	t.Helper()
	s, err := NewParser().Parse(text, true)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// TestTextSurvivesDescriptor checks that every kind of declaration is printed, and goes into a descriptor and back.
func TestTextSurvivesDescriptor(t *testing.T) {
	text, err := os.ReadFile("testdata/everything.proto")
	if err != nil {
		t.Fatal(err)
	}
	s := mustParse(t, string(text))
	if diff := cmp.Diff(string(text), s.Text(false)); diff != "" {
		t.Errorf("as text: %s", diff)
	}
	// In the text of a descriptor, the nested messages come before a group, which gets a placeholder.
	want := strings.NewReplacer("\n\n  message N {}\n", "\n", "  required string a", "  message N {}\n  message G_GroupPosition {}\n\n  required string a").Replace(string(text))
	if diff := cmp.Diff(want, mustParse(t, s.Serialized()).Text(false)); diff != "" {
		t.Errorf("as descriptor: %s", diff)
	}
}

func TestSerializedQualifiesImportedTypes(t *testing.T) {
	s := mustParse(t, `syntax = "proto3"; package google.x; import "google/type/date.proto"; import "google/type/month.proto";
		message M { type.Date a = 1; type.Month b = 2; google.type.Date c = 3; M d = 4; }`)
	const want = "  .google.type.Date a = 1;\n  .google.type.Month b = 2;\n  google.type.Date c = 3;\n  M d = 4;\n"
	if got := mustParse(t, s.Serialized()).Text(false); !strings.Contains(got, want) {
		t.Error(got)
	}
}

func TestNormalizedTextIgnoresOrder(t *testing.T) {
	a := mustParse(t, `package p; import "b"; import "a"; option y = 1; option x = {b: 1, a: 2};
		message M { reserved "r", 9, 7; optional E e = 2; optional M m = 1; oneof t { bool d = 6; } oneof s { bool c = 5; bool b = 4; } } enum E { A = 0; C = 2; B = 1; }`)
	b := mustParse(t, `package p; import "a"; import "b"; import "a"; option x = {a: 2 b: 1}; option y = 1;
		enum E { A = 0; B = 1; C = 2; } message M { reserved 7; reserved 9, "r"; optional .p.M m = 1; optional p .E e = 2; oneof s { bool b = 4; bool c = 5; } oneof t { bool d = 6; } }`)
	if diff := cmp.Diff(a.Text(true), b.Text(true)); diff != "" {
		t.Error(diff)
	}
}

// TestBuiltinsAreGoogles compares the built-in files of google.protobuf with the descriptors of Google's library.
func TestBuiltinsAreGoogles(t *testing.T) {
	for path, ours := range builtins().files {
		if !strings.HasPrefix(path, "google/protobuf/") {
			continue
		}
		descriptor, err := protoregistry.GlobalFiles.FindFileByPath(path)
		if err != nil {
			t.Fatal(err)
		}
		b, _ := proto.Marshal(protodesc.ToFileDescriptorProto(descriptor))
		theirs := mustParse(t, base64.StdEncoding.EncodeToString(b))
		fields := func(f *file) map[string]string {
			all := map[string]string{}
			(&Schema{file: f}).eachMessage(func(m *message, _ []int) {
				for _, f := range m.usable {
					all[m.fullName+"."+f.name] = fmt.Sprint(f.number, f.kind, f.isRepeated())
				}
			})
			return all
		}
		if diff := cmp.Diff(fields(theirs.file), fields(ours)); diff != "" {
			t.Errorf("%s: %s", path, diff)
		}
	}
}

const allTypes = `syntax = "proto3";
	import "google/protobuf/any.proto"; import "google/protobuf/duration.proto"; import "google/protobuf/field_mask.proto";
	import "google/protobuf/struct.proto"; import "google/protobuf/timestamp.proto"; import "google/protobuf/wrappers.proto";
	message M {
		int32 a = 1; int64 b = 2; uint32 c = 3; uint64 d = 4; sint32 e = 5; sint64 f = 6; fixed32 g = 7; fixed64 h = 8; sfixed32 i = 9;
		sfixed64 j = 10; float k = 11; double l = 12; bool m = 13; string n = 14; bytes o = 15; E p = 16; M q = 17; optional int32 r = 18;
		repeated sint32 s = 19; repeated M t = 20; map<int64, M> u_map = 21; map<bool, string> v_map = 22; repeated E w = 23 [packed = false];
		oneof choice { int32 x = 24; M y = 25; }
		google.protobuf.Timestamp time = 26; google.protobuf.Duration span = 27; google.protobuf.FieldMask mask = 28;
		google.protobuf.Struct object = 29; google.protobuf.Int64Value wrapped = 30; repeated google.protobuf.Any any = 31;
	}
	enum E { Z = 0; O = 1; }`

var allValues = []string{
	`{}`,
	`{"a":-1,"b":"-9223372036854775808","c":4294967295,"d":"18446744073709551615","e":-2,"f":-3,"g":4,"h":5,"i":-6,"j":-7,"k":0.1,"l":"NaN","m":true,"n":"é","o":"_-8"}`,
	`{"a":0,"n":"","p":"O","q":{"q":null},"r":0,"s":[0,-1e2],"t":[{},{"x":0}],"uMap":{"-1":{}},"v_map":{"false":""},"w":["Z",7],"y":{}}`,
	`{"time":"1969-12-31T23:59:59.5+01:00","span":"-0.000001s","mask":"a.bC,d","object":{"a":[null,1,"x",false,{}]},"wrapped":0}`,
	`{"any":[{"@type":"x/M","a":1},{"@type":"x/google.protobuf.Duration","value":"1s"}]}`,
}

// library is Google's view of a schema, made from our descriptor.
type library struct {
	message protoreflect.MessageDescriptor
	types   *dynamicpb.Types
}

func newLibrary(t testing.TB, s *Schema) library {
	t.Helper()
	set := &descriptorpb.FileDescriptorSet{File: []*descriptorpb.FileDescriptorProto{{}}}
	b, _ := base64.StdEncoding.DecodeString(s.Serialized())
	if err := proto.Unmarshal(b, set.File[0]); err != nil {
		t.Fatal(err)
	}
	for _, path := range set.File[0].Dependency {
		file, _ := protoregistry.GlobalFiles.FindFileByPath(path)
		set.File = append(set.File, protodesc.ToFileDescriptorProto(file))
	}
	files, err := protodesc.NewFiles(set)
	if err != nil {
		t.Fatal(err)
	}
	m, _ := files.FindDescriptorByName("M")
	return library{m.(protoreflect.MessageDescriptor), dynamicpb.NewTypes(files)}
}

// decode returns the JSON of a payload, as a value that can be compared.
func (l library) decode(payload []byte) (value any, err error) {
	defer func() { // The library panics on a map entry that has its key again, with another wire type.
		if p := recover(); p != nil {
			err = fmt.Errorf("the library panics: %v", p)
		}
	}()
	m := dynamicpb.NewMessage(l.message)
	if err := proto.Unmarshal(payload, m); err != nil {
		return nil, err
	}
	b, err := protojson.MarshalOptions{UseProtoNames: true, EmitDefaultValues: true, Resolver: l.types}.Marshal(m)
	if err != nil {
		return nil, err
	}
	err = json.Unmarshal(b, &value)
	return value, err
}

func encode(t testing.TB, s *Schema, text string) []byte {
	t.Helper()
	v, err := jsontree.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	_, payload, err := s.Encode(v, len(text), "")
	if err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	return payload
}

func TestEncodeAgreesWithLibrary(t *testing.T) {
	s := mustParse(t, allTypes)
	lib := newLibrary(t, s)
	for _, text := range allValues {
		m := dynamicpb.NewMessage(lib.message)
		if err := (protojson.UnmarshalOptions{Resolver: lib.types}).Unmarshal([]byte(text), m); err != nil {
			t.Fatal(err)
		}
		theirs, _ := proto.Marshal(m)
		ours := encode(t, s, text)
		want, _ := lib.decode(theirs)
		got, err := lib.decode(ours)
		if diff := cmp.Diff(want, got); err != nil || diff != "" || len(ours) != len(theirs) {
			t.Errorf("%s: %x, want %x: %v %s", text, ours, theirs, err, diff)
		}
	}
}

// FuzzDecodeAgreesWithLibrary checks that Decode writes the same JSON as Google's library, and that Encode reads it.
func FuzzDecodeAgreesWithLibrary(f *testing.F) {
	s := mustParse(f, allTypes)
	lib := newLibrary(f, s)
	var all []byte // Messages that follow each other are merged.
	for _, text := range append(allValues, `{"q":{"a":1},"x":1}`, `{"q":{"b":1},"y":{"a":1}}`) {
		all = append(all, encode(f, s, text)...)
		f.Add(encode(f, s, text))
		f.Add(all)
	}
	f.Fuzz(func(t *testing.T, payload []byte) {
		text, err := s.Decode(nil, []int{0}, payload)
		want, libErr := lib.decode(payload)
		// The library hides unknown fields.
		if libErr != nil || strings.Contains(string(text), unknownKey) || err != nil && strings.Contains(err.Error(), "do not belong") {
			return
		}
		var got any
		if err != nil || json.Unmarshal(text, &got) != nil {
			t.Fatalf("decoded as %s, error %v", text, err)
		}
		if diff := cmp.Diff(want, got); diff != "" && !strings.Contains(string(text), `"type_url":""`) { // The library writes {}.
			t.Fatal(diff)
		}
		encode(t, s, string(text))
	})
}
