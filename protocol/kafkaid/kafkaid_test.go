package kafkaid

import (
	"encoding/json"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestTextForm(t *testing.T) {
	for text, id := range map[string]ID{
		"AAAAAAAAAAAAAAAAAAAAAA": {},
		"AAAAAAAAAAAAAAAAAAAAAQ": {15: 1}, // The metadata topic.
		"-_8AAAAAAAAAAAAAAAAAAA": {0xfb, 0xff},
	} {
		if got, ok := Parse(text); !ok || got != id || id.String() != text {
			t.Errorf("Parse(%q) = %x, %v, and %x prints as %s", text, got[:], ok, id[:], id)
		}
	}
}

func TestParseRejects(t *testing.T) {
	for name, text := range map[string]string{
		"nothing":               "",
		"too short":             "AAAAAAAAAAAAAAAAAAAAA",
		"too long":              "AAAAAAAAAAAAAAAAAAAAAAA",
		"padding":               "AAAAAAAAAAAAAAAAAAAAAQ==",
		"the standard alphabet": "+/8AAAAAAAAAAAAAAAAAAA",
		"line breaks":           "AAAAAAAAAAAAAAAAAAAQ\r\n",
	} {
		if id, ok := Parse(text); ok || id != (ID{}) {
			t.Errorf("%s: Parse(%q) = %v, %v", name, text, id, ok)
		}
	}
}

func TestJSONHasNumbers(t *testing.T) {
	const want = "[1,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0]"
	if got, err := json.Marshal(ID{1}); err != nil || string(got) != want {
		t.Errorf("got %s, %v, want %s", got, err, want)
	}
}

func TestListsKeepNilApartFromEmpty(t *testing.T) {
	for _, ids := range [][]ID{nil, {}, {{1}, {2}}} {
		if diff := cmp.Diff(ids, FromWire(ToWire(ids))); diff != "" {
			t.Error(diff)
		}
	}
}
