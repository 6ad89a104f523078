package datafile_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/moldau-broker/moldau/internal/rows/columns"
	"github.com/moldau-broker/moldau/internal/rows/datafile"
	"github.com/moldau-broker/moldau/internal/schema"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

// drawType returns an Avro type, and a generator of its values as JSON. Few names make the schemas of a table meet.
func drawType(t *rapid.T, depth int, names *int) (string, *rapid.Generator[string]) {
	pick := func(typ string, values ...string) (string, *rapid.Generator[string]) {
		return typ, rapid.SampledFrom(values)
	}
	choices := []string{"record", "record", "array", "map", "optional", "int", "long", "float", "double", "boolean", "string", "decimal"}
	switch choice := rapid.SampledFrom(choices[5*(depth/4):]).Draw(t, "kind"); choice {
	case "int", "long":
		return pick(`"`+choice+`"`, "0", "-7", "2147483647")
	case "float", "double":
		return pick(`"`+choice+`"`, "0", "-0.5", `"NaN"`)
	case "boolean":
		return pick(`"boolean"`, "true", "false")
	case "string":
		return pick(`"string"`, `""`, `"x"`)
	case "decimal":
		return pick(decimal(rapid.IntRange(4, 38).Draw(t, "precision"), 1), "0", "-12.8", "999.9")
	case "record":
		var fields []string
		var values []*rapid.Generator[string]
		own := rapid.SliceOfNDistinct(rapid.SampledFrom([]string{"a", "b", "c"}), 1, 3, rapid.ID).Draw(t, "fields")
		for _, name := range own {
			typ, value := drawType(t, depth+1, names)
			fields, values = append(fields, name+" "+typ), append(values, value)
		}
		*names++
		return avroRecord(fmt.Sprint("R", *names), fields...), rapid.Custom(func(t *rapid.T) string {
			var parts []string
			for i, value := range values {
				parts = append(parts, fmt.Sprintf("%q:%s", own[i], value.Draw(t, "field")))
			}
			return "{" + strings.Join(parts, ",") + "}"
		})
	default:
		typ, value := drawType(t, depth+1, names)
		switch {
		case choice == "array":
			return arrayOf(typ), rapid.Map(rapid.SliceOfN(value, 0, 3), func(v []string) string { return "[" + strings.Join(v, ",") + "]" })
		case choice == "map":
			return `{"type":"map","values":` + typ + `}`, rapid.OneOf(rapid.Just("{}"), rapid.Map(value, func(v string) string { return `{"k":` + v + `,"l":` + v + `}` }))
		case typ[0] == '[':
			return typ, value
		}
		return `["null",` + typ + `]`, rapid.OneOf(rapid.Just("null"), value)
	}
}

// TestMergeChangesNoRow checks that files with older schemas, merged into one with the newest, show the same rows to
// parquet-go. These are also the rows that the same records give under the newest schema, which verify relies on.
func TestMergeChangesNoRow(t *testing.T) {
	slow.Test(t)
	rapid.Check(t, func(t *rapid.T) {
		tb := newTable(columns.ModeSchema)
		var files []datafile.File
		var before []shownRow
		var values [][]byte
		for range rapid.IntRange(1, 4).Draw(t, "files") {
			typ, value := drawType(t, 0, new(0))
			id := tb.register(schema.Avro, typ)
			for _, text := range rapid.SliceOfN(value, 1, 4).Draw(t, "records") {
				for range rapid.SampledFrom([]int{1, 1, 9, 20}).Draw(t, "repeats") { // Levels are packed or run.
					values = append(values, tb.encode(id, text, ""))
					tb.add(columns.Record{Value: values[len(values)-1]})
				}
			}
			file, _ := tb.write(t)
			files, before = append(files, fileOf(file)), append(before, show(t, file)...)
			tb.batch.Reset()
		}
		var out bytes.Buffer
		newest := tb.batch.Schema()
		info := must(datafile.Merge(&out, newest, files, rapid.SampledFrom([]int{0, 1 << 20}).Draw(t, "groupBytes")))
		if after := show(t, out.Bytes()); !slices.Equal(before, after) || info.Rows != int64(len(before)) {
			t.Fatalf("%d rows\nbefore %v\n after %v", info.Rows, before, after)
		}
		tb.offset = 0
		for _, value := range values {
			tb.add(columns.Record{Value: value})
		}
		if diff := cmp.Diff(slices.Collect(tb.batch.Rows()), readRows(t, out.Bytes(), newest)); diff != "" || tb.batch.Schema() != newest {
			t.Fatalf("the records give other rows or another schema the second time: %s", diff)
		}
	})
}

func TestLongRunsAndBoundsOfSeveralGroups(t *testing.T) {
	slow.Test(t)
	tb := play(avro(`["null","int"]`, "5"))
	first, _ := tb.write(t)
	tb.batch.Reset()
	tb.addJSON(1, slices.Repeat([]string{"!\x00"}, 70_000)...)
	tb.addJSON(1, slices.Repeat([]string{"!\x00", "!\x02\x01"}, 600)...)
	second, _ := tb.write(t)
	var out bytes.Buffer
	info := must(datafile.Merge(&out, tb.batch.Schema(), []datafile.File{fileOf(first), fileOf(second)}, 0))
	want := datafile.Column{ID: 13, Bytes: info.Columns[0].Bytes, Values: 71_201, Nulls: 70_600, Lower: []byte{255, 255, 255, 255}, Upper: []byte{5, 0, 0, 0}}
	if diff := cmp.Diff(want, info.Columns[0]); diff != "" || len(info.SplitOffsets) != 2 {
		t.Errorf("groups at %v; %s", info.SplitOffsets, diff)
	}
	if rows := show(t, out.Bytes()); rows[71_199].value != "" || rows[71_200].value != "value=-1" {
		t.Errorf("the last rows are %v", rows[71_199:])
	}
}

func TestDigestsDiffer(t *testing.T) {
	tb := play(avro(`["null",` + arrayOf(`["null","string"]`) + `]`))
	for _, text := range []string{`null`, `[]`, `[null]`, `[""]`, `["a"]`, `["b"]`, `["a","b"]`, `["b","a"]`, `["ab"]`} {
		tb.offset = 0
		tb.addJSON(1, text)
	}
	seen := map[uint64]bool{}
	for row := range tb.batch.Rows() {
		seen[row.Digest] = true
	}
	if len(seen) != tb.batch.Len() {
		t.Errorf("%d rows have %d digests", tb.batch.Len(), len(seen))
	}
}

func TestRowsDoNotFitAForeignSchema(t *testing.T) {
	long := play(avro(avroRecord("R", "a long"), `{"a":1}`))
	for name, other := range map[string]*table{
		"an older one": newTable(columns.ModeSchema), "a narrower one": play(avro(avroRecord("R", "a int"), `{"a":1}`)),
		"another name": play(avro(avroRecord("R", "b long"), `{"b":1}`)),
	} {
		if long.batch.Widen(other.batch.Schema()) == nil {
			t.Errorf("%s is accepted", name)
		}
	}
	if datafile.NewWriter(io.Discard, columns.NewSchema(columns.ModeSchema)).Write(long.batch) == nil {
		t.Error("a file takes rows of another schema")
	}
}

func sampleTable() *table {
	return play(avro(avroRecord("R", "b boolean", "d "+decimal(12, 2), "l "+arrayOf(`["null","string"]`)), `{"b":true,"d":1,"l":["x",null]}`, "!"))
}

// TestCorruptionIsFound changes each byte of a file. The reader must return an error, or the same rows.
func TestCorruptionIsFound(t *testing.T) {
	slow.Test(t)
	tb := sampleTable()
	file, _ := tb.write(t)
	want := slices.Collect(tb.batch.Rows())
	for i := range file {
		changed := slices.Clone(file)
		changed[i] ^= 1 << (i % 8)
		for b, err := range datafile.Read(fileOf(changed), tb.batch.Schema()) {
			if err == nil && !slices.Equal(slices.Collect(b.Rows()), want) {
				t.Errorf("byte %d changes the rows", i)
			}
		}
	}
	// With this file, the reader of parquet-go asks for 189 GB, and the process ends.
	bomb := fileOf([]byte("PAR1\x49\xfc\xff\xff\xff\xff\x07\x07\x00\x00\x00PAR1"))
	if _, err := datafile.Merge(io.Discard, tb.batch.Schema(), []datafile.File{bomb}, 0); !errors.Is(err, datafile.ErrCorrupt) {
		t.Errorf("got %v", err)
	}
}

// FuzzRead checks that no file makes the reader panic, and that all rows that it accepts can be written again.
// FuzzPage gets past the checksums.
func FuzzRead(f *testing.F) {
	tb := sampleTable()
	file, _ := tb.write(f)
	f.Add(file)
	f.Fuzz(func(t *testing.T, file []byte) {
		var out bytes.Buffer
		if info, err := datafile.Merge(&out, tb.batch.Schema(), []datafile.File{fileOf(file)}, 0); err == nil && int64(len(readRows(t, out.Bytes(), tb.batch.Schema()))) != info.Rows {
			t.Fatal("the merged file has other rows")
		}
	})
}

// FuzzRows checks that any payload of any schema is exactly one row, in a file that parquet-go can read.
func FuzzRows(f *testing.F) {
	f.Add(byte(0), avroRecord("R", `a ["null","int","R"]`, "d "+decimal(20, 2), `m {"type":"map","values":`+arrayOf(logical("int", "date"))+`}`), "\x02\x02\x02\x01\x02\x02k\x02\x02\x00\x00")
	f.Add(byte(1), `import "google/protobuf/timestamp.proto"; message M { oneof o { M m = 1; uint64 u = 2; } map<bool, google.protobuf.Timestamp> t = 3; repeated sint32 r = 4; }`, "\x00\x10\x01\x1a\x04\x12\x02\x08\x01\x22\x02\x01\x02")
	f.Add(byte(2), `{"properties":{"a":{"type":["array","string"],"items":{"$ref":"#"}},"b":{"allOf":[{"type":"integer"},{"enum":[1]}]}}}`, `{"a":[{}],"b":1}`)
	f.Fuzz(func(t *testing.T, language byte, text, payload string) {
		parsed, err := schema.ParseStored(schema.Source{Type: []schema.Type{schema.Avro, schema.Protobuf, schema.JSON}[language%3], Text: text}, nil)
		if err != nil {
			return
		}
		tb := sampleTable()
		tb.schemas = append(tb.schemas, parsed)
		tb.addJSON(2, "!"+payload)
		if file, _ := tb.write(t); len(show(t, file)) != 3 {
			t.Fatal("the record is not one row")
		}
	})
}

// FuzzSchema checks that a stored schema that is accepted can be stored again, and used.
func FuzzSchema(f *testing.F) {
	f.Add(must(sampleTable().batch.Schema().MarshalJSON()))
	f.Fuzz(func(t *testing.T, text []byte) {
		s := new(columns.Schema)
		if s.UnmarshalJSON(text) != nil {
			return
		}
		tb := sampleTable()
		tb.batch = columns.NewBatch(s)
		tb.addJSON(1, `{"b":true,"d":1,"l":["x"]}`)
		tb.write(t)
	})
}

func TestGroupThatGrowsMuchComesInParts(t *testing.T) {
	slow.Test(t)
	listOf := func(fields int) string {
		list := `{"name":"s","type":"string"}`
		for i := range fields {
			list += fmt.Sprintf(`,{"name":"f%d","type":"int","default":0}`, i)
		}
		return arrayOf(`["null",{"type":"record","name":"E","fields":[` + list + `]}]`)
	}
	tb := newTable(columns.ModeSchema)
	narrow, wide := tb.register(schema.Avro, listOf(0)), tb.register(schema.Avro, listOf(900))
	fill := func() {
		for i := range 4001 {
			pairs := i % 7 / 2
			list := strings.Repeat("\x04\x00\x02\x08"+fmt.Sprintf("%04d", i), pairs) // A block with a null and a record.
			tb.add(columns.Record{Value: withID(narrow, list+"\x00")})
		}
	}
	fill()
	file, info := tb.write(t)
	tb.batch.Reset()
	tb.add(columns.Record{Value: withID(wide, "\x00")})
	tb.batch.Reset()
	tb.offset = 0
	fill()
	for b, err := range datafile.Read(fileOf(file), tb.batch.Schema()) {
		if err != nil || b.Used() > 17<<20 || info.ErrorRows > 0 {
			t.Fatalf("a part has %d bytes, and %d rows have errors: %v", b.Used(), info.ErrorRows, err)
		}
	}
	var out bytes.Buffer
	must(datafile.Merge(&out, tb.batch.Schema(), []datafile.File{fileOf(file)}, 32<<20))
	if !slices.Equal(slices.Collect(tb.batch.Rows()), readRows(t, out.Bytes(), tb.batch.Schema())) {
		t.Error("the parts have other rows than the records give")
	}
}
