package schema

import (
	"encoding/base64"
	"encoding/json"
	"os"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// The files in testdata hold what Confluent's Schema Registry 8.3.1 answered to our own schemas.

func readLines(t testing.TB, name string) (lines []string) {
	t.Helper()
	b, err := os.ReadFile("testdata/" + name)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(b)) {
		if !strings.HasPrefix(line, "#") {
			lines = append(lines, strings.TrimSpace(line))
		}
	}
	return lines
}

func readJSONLines[T any](t testing.TB, name string) []T {
	t.Helper()
	lines := readLines(t, name)
	values := make([]T, len(lines))
	for i, line := range lines {
		if err := json.Unmarshal([]byte(line), &values[i]); err != nil {
			t.Fatal(err)
		}
	}
	return values
}

func mustParse(t testing.TB, typ Type, text string) *Schema {
	t.Helper()
	s, err := Parse(Source{Type: typ, Text: text}, nil)
	if err != nil {
		t.Fatalf("%.1000s: %v", text, err)
	}
	return s
}

type recordedText struct {
	Case, Given string
	Type        Type
	Normalize   bool
	Stored      string // Empty if the schema was refused.
	Serialized  []byte
}

func TestRecordedTexts(t *testing.T) {
	for _, r := range readJSONLines[recordedText](t, "texts.jsonl") {
		t.Run(r.Case, func(t *testing.T) {
			if r.Case == "json remote ref" { // A deviation: Confluent fetches the URL.
				r.Stored = ""
			}
			if r.Case == "proto edition" { // A deviation: Confluent refuses it.
				r.Stored = "edition = \"2023\";\n\nmessage M {\n  int32 a = 1;\n}\n"
			}
			s, err := Parse(Source{Type: r.Type, Text: r.Given}, nil)
			if (err != nil) != (r.Stored == "") {
				t.Fatalf("error %v, but Confluent stores %q", err, r.Stored)
			}
			if err != nil {
				return
			}
			got := s.Text()
			if r.Normalize {
				got = s.Normalized()
			}
			if diff := cmp.Diff(r.Stored, got); diff != "" {
				t.Errorf("stored text (-Confluent +ours):\n%s", diff)
			}
			if again := mustParse(t, r.Type, got).Text(); again != got {
				t.Errorf("the stored text is stored as %s", again)
			}
			// A deviation: the map m gets its type, which makes the field and its message two bytes longer.
			b := r.Serialized
			want := base64.StdEncoding.EncodeToString([]byte(strings.NewReplacer("\x22\xae\x01", "\x22\xb0\x01", "\x0f\x0a\x01m\x18\x04\x20\x03", "\x11\x0a\x01m\x18\x04\x20\x03\x28\x0b").Replace(string(b))))
			if got := s.Format("serialized"); want != "" && got != want {
				t.Errorf("serialized as\n%s, want\n%s", got, want)
			}
		})
	}
}

func TestRecordedVerdicts(t *testing.T) {
	type row struct {
		verdicts string
		schema   *Schema
	}
	rows, count := map[string][]row{}, 0
	for _, line := range readLines(t, "verdicts.txt") {
		parts := strings.SplitN(line, " ", 3)
		rows[parts[0]] = append(rows[parts[0]], row{parts[1], mustParse(t, Type(parts[0]), parts[2])})
	}
	for _, list := range rows {
		for _, older := range list {
			for i, newer := range list {
				count++
				problems := Compare(older.schema, newer.schema, CompareOptions{})
				if want := older.verdicts[i] == '+'; want != (problems == nil) {
					t.Errorf("old %s\nnew %s\nproblems %v, but Confluent says compatible=%v", older.schema.Text(), newer.schema.Text(), problems, want)
				}
				if mirrored := Compare(newer.schema, older.schema, CompareOptions{Direction: Forward}); len(mirrored) != len(problems) {
					t.Errorf("backward finds %v, but forward with swapped schemas finds %v", problems, mirrored)
				}
			}
		}
	}
	if count != 1787 {
		t.Errorf("compared %d pairs, want 1787", count)
	}
}

func TestRecordedPairs(t *testing.T) {
	for _, r := range readJSONLines[struct {
		Case, Old, New      string
		Type                Type
		Lenient, Compatible bool
	}](t, "pairs.jsonl") {
		problems := Compare(mustParse(t, r.Type, r.Old), mustParse(t, r.Type, r.New), CompareOptions{Lenient: r.Lenient})
		if r.Compatible != (problems == nil) {
			t.Errorf("%s: problems %v, but Confluent says compatible=%v", r.Case, problems, r.Compatible)
		}
	}
}
