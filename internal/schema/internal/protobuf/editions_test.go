package protobuf

import (
	"encoding/base64"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

const editionText = `edition = "2023"; option features.field_presence = IMPLICIT;
message M {
  int32 implicit = 1; int32 explicit = 2 [features.field_presence = EXPLICIT]; int32 needed = 3 [features = {field_presence: LEGACY_REQUIRED}];
  repeated int32 packed = 4; repeated int32 expanded = 5 [features.repeated_field_encoding = EXPANDED];
  M delimited = 6 [features.message_encoding = DELIMITED]; map<string, M> by_name = 7;
  reserved old, older;
}`

// TestEditions holds the features against Google's library, for each form in which an edition is stored.
func TestEditions(t *testing.T) {
	const value = `{"implicit":0,"explicit":0,"needed":1,"packed":[1,2],"expanded":[3,4],"delimited":{"needed":2},"by_name":{"a":{"needed":3}}}`
	const want = "\x10\x00\x18\x01\x22\x02\x01\x02\x28\x03\x28\x04\x33\x18\x02\x34\x3a\x07\x0a\x01a\x12\x02\x18\x03"
	given := mustParse(t, editionText)
	descriptor := mustParse(t, given.Serialized())
	for form, text := range map[string]string{"text": given.Text(false), "descriptor": descriptor.Text(false), "Confluent's": descriptor.ConfluentText(false)} {
		s := mustParse(t, text)
		payload := encode(t, s, value)
		if _, err := newLibrary(t, s).decode(payload); string(payload) != want || err != nil {
			t.Errorf("as %s the bytes are %q, and the library says %v", form, payload, err)
		}
		decoded, err := s.Decode(nil, []int{0}, payload)
		if err != nil || string(encode(t, s, string(decoded))) != want {
			t.Errorf("as %s they are read as %s, %v", form, decoded, err)
		}
		if diff := cmp.Diff(given.Meaning(true), s.Meaning(true)); diff != "" || s.Text(false) != text {
			t.Errorf("as %s: %s\n%s", form, diff, s.Text(false))
		}
	}
	// Confluent's parser knows neither the statement nor names without quotes.
	if text := descriptor.Text(false); !strings.HasPrefix(text, "// ") || !strings.Contains(text, `reserved "old";`) || !strings.Contains(text, "optional int32 implicit") {
		t.Error(text)
	}
}

func TestEdition2024(t *testing.T) {
	const text = "edition = \"2024\";\n\nimport option \"confluent/meta.proto\";\n\nexport message M {\n  local enum E {\n    A = 0;\n  }\n}\n"
	s := mustParse(t, text)
	if s.Text(false) != text || mustParse(t, s.Serialized()).Meaning(true) != s.Meaning(true) {
		t.Error(s.Text(false))
	}
}

// TestOptionInParts has the descriptor in which protoc writes each part of an option by itself.
func TestOptionInParts(t *testing.T) {
	const options = "\x82\x44\x03\x0a\x01d" + "\x82\x44\x03\x1a\x01t" // (confluent.file_meta).doc and .tags
	s := mustParse(t, base64.StdEncoding.EncodeToString([]byte("\x1a\x14confluent/meta.proto\x42\x0c"+options)))
	if want := mustParse(t, `import "confluent/meta.proto"; option (confluent.file_meta) = {tags: "t" doc: "d"};`); s.Meaning(true) != want.Meaning(true) {
		t.Error(s.Text(false))
	}
}
