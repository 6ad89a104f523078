package iceberg

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"
)

// Real readers judge these files in compat/tables/catalog.py.

var someSchema = Schema{3, []byte(`{"type":"struct","schema-id":3,"fields":[]}`)}

func drawEntry(t *rapid.T) Entry {
	number := func() int64 { return rapid.Int64().Draw(t, "number") }
	bound := func() []byte { return rapid.SampledFrom([][]byte{nil, {}, {0}, []byte("bound")}).Draw(t, "bound") }
	e := Entry{Status(rapid.IntRange(0, 2).Draw(t, "status")), number(), number(), DataFile{Path: rapid.String().Draw(t, "path"), Rows: number(), Bytes: number()}}
	for _, id := range rapid.SliceOfDistinct(rapid.Int32(), rapid.ID).Draw(t, "ids") {
		c := Column{ID: id, Bytes: number(), Values: number(), Nulls: number(), Lower: bound(), Upper: bound()}
		if c.IsFloat = rapid.Bool().Draw(t, "float"); c.IsFloat {
			c.NaNs = number()
		}
		e.File.Columns, e.File.SplitOffsets = append(e.File.Columns, c), append(e.File.SplitOffsets, number())
	}
	return e
}

func TestManifestsComeBack(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		entries := append([]Entry(nil), rapid.SliceOfN(rapid.Custom(drawEntry), 0, 4).Draw(t, "entries")...)
		file := EncodeManifest(someSchema, entries)
		got, err := DecodeManifest(file)
		if diff := cmp.Diff(entries, got); err != nil || diff != "" {
			t.Fatal(err, diff)
		}
		if _, err := DecodeManifest(file[:len(file)-1]); err == nil {
			t.Fatal("a cut manifest is accepted")
		}
		s := &Snapshot{ID: 7, SequenceNumber: 9}
		want := []Manifest{Summarize("a", 1, s, entries), Summarize("b", 2, s, nil)}
		list, header, err := DecodeList(EncodeList(s, want, map[string]string{"note": "text"}))
		if diff := cmp.Diff(want, list); err != nil || diff != "" || string(header["note"]) != "text" {
			t.Fatal(err, diff, header)
		}
	})
}

func TestSchemasOfAvroAreJSON(t *testing.T) {
	if !json.Valid([]byte(entrySchema())) || !json.Valid([]byte(listSchema)) {
		t.Error("one is not")
	}
}

func TestMetadataComesBack(t *testing.T) {
	m := &Metadata{UUID: "u", Location: "s3://b/t", Schemas: []Schema{someSchema}, Properties: map[string]string{"a": "b"}, Snapshots: []Snapshot{}}
	for _, want := range []string{`"current-snapshot-id":-1,"refs":{}`, `"current-snapshot-id":5,"refs":{"main":{"snapshot-id":5,"type":"branch"}}`} {
		text := m.Encode()
		got, err := DecodeMetadata(text)
		if diff := cmp.Diff(m, got); err != nil || diff != "" || !strings.Contains(string(text), want) || strings.Contains(string(text), "null") {
			t.Errorf("%v %s %s", err, diff, text)
		}
		m.Snapshots = []Snapshot{{ID: 5, Summary: map[string]string{"operation": "append"}}}
	}
}

// FuzzDecode checks that no bytes cause a panic.
func FuzzDecode(f *testing.F) {
	entries := []Entry{{File: DataFile{Path: "p", Columns: []Column{{ID: 1, IsFloat: true, Lower: []byte{1}}}, SplitOffsets: []int64{4}}}}
	f.Add(EncodeManifest(someSchema, entries))
	f.Add(EncodeList(&Snapshot{}, []Manifest{{Path: "p"}}, nil))
	f.Add((&Metadata{Schemas: []Schema{someSchema}}).Encode())
	f.Fuzz(func(_ *testing.T, file []byte) {
		DecodeManifest(file)
		DecodeList(file)
		if m, err := DecodeMetadata(file); err == nil {
			m.Schema()
		}
	})
}
