package datafile_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/big"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/format"

	"github.com/moldau-broker/moldau/internal/rows/columns"
	"github.com/moldau-broker/moldau/internal/rows/datafile"
	"github.com/moldau-broker/moldau/internal/schema"
	"github.com/moldau-broker/moldau/internal/schemaid"
)

// failer is what the helpers need of testing.TB and of rapid.T.
type failer interface {
	Helper()
	Fatalf(format string, args ...any)
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// table plays the caller of a converter: it has the registry, and widens when it is asked to.
type table struct {
	schemas   []*schema.Schema // The id is the index plus 1.
	converter *columns.Converter
	batch     *columns.Batch
	offset    int64
}

func newTable(mode columns.Mode) *table {
	return &table{converter: columns.NewConverter(mode), batch: columns.NewBatch(columns.NewSchema(mode))}
}

func (tb *table) register(typ schema.Type, text string) int32 {
	if typ == schema.Protobuf && !strings.HasPrefix(text, "syntax") {
		text = `syntax = "proto3"; ` + text
	}
	tb.schemas = append(tb.schemas, must(schema.ParseStored(schema.Source{Type: typ, Text: text}, nil)))
	return int32(len(tb.schemas))
}

func withID(id int32, payload string) []byte {
	return append(schemaid.ID{Number: id}.Append(nil), payload...)
}

func (tb *table) encode(id int32, text, message string) []byte {
	path, payload, err := tb.schemas[id-1].Encode([]byte(text), message)
	if err != nil {
		panic(fmt.Sprintf("%s: %v", text, err))
	}
	return withID(id, string(path)+string(payload))
}

// addJSON adds a record for each text. A text that begins with ! is the payload itself.
func (tb *table) addJSON(id int32, texts ...string) {
	for _, text := range texts {
		if payload, ok := strings.CutPrefix(text, "!"); ok {
			tb.add(columns.Record{Value: withID(id, payload)})
		} else {
			tb.add(columns.Record{Value: tb.encode(id, text, "")})
		}
	}
}

func (tb *table) add(r columns.Record) {
	r.Offset = tb.offset
	tb.offset++
	for range 4 {
		switch need := tb.converter.Append(tb.batch, &r); {
		case need == nil:
			return
		case need.Wider != nil:
			// The schema takes its way through metadata.json, as it does between brokers.
			stored := new(columns.Schema)
			if err := errors.Join(stored.UnmarshalJSON(must(need.Wider.MarshalJSON())), tb.batch.Widen(stored)); err != nil {
				panic(err)
			}
		case need.ID.IsGUID || int(need.ID.Number) > len(tb.schemas):
			tb.converter.Reject(need.ID, "no such id")
		default:
			tb.converter.Learn(need.ID, tb.schemas[need.ID.Number-1])
		}
	}
	panic("the converter asks again and again")
}

// columnTypes describes the columns without _kafka.
func (tb *table) columnTypes() string {
	var parts []string
	for _, f := range tb.batch.Schema().Fields {
		parts = append(parts, f.Name+": "+f.TypeName())
	}
	return strings.Join(parts[:len(parts)-1], ", ")
}

// write returns the rows as a file, after it has checked that this package reads the same rows from it.
func (tb *table) write(t failer) ([]byte, datafile.Info) {
	t.Helper()
	var out bytes.Buffer
	w := datafile.NewWriter(&out, tb.batch.Schema())
	if err := w.Write(tb.batch); err != nil {
		t.Fatalf("%v", err)
	}
	info := must(w.Close())
	if diff := cmp.Diff(slices.Collect(tb.batch.Rows()), readRows(t, out.Bytes(), tb.batch.Schema())); diff != "" || info.Bytes != int64(out.Len()) {
		t.Fatalf("the file has %d bytes, not %d, or other rows: %s", out.Len(), info.Bytes, diff)
	}
	return out.Bytes(), info
}

func fileOf(b []byte) datafile.File {
	return datafile.File{ReaderAt: bytes.NewReader(b), Size: int64(len(b))}
}

func readRows(t failer, file []byte, s *columns.Schema) (rows []columns.Row) {
	t.Helper()
	for b, err := range datafile.Read(fileOf(file), s) {
		if err != nil {
			t.Fatalf("%v", err)
		}
		rows = slices.AppendSeq(rows, b.Rows())
	}
	return rows
}

// shownRow is a row as text. Fields that are null are left out.
type shownRow struct{ value, kafka string }

// show reads a file with parquet-go, and with nothing of this repository.
func show(t failer, file []byte) (shown []shownRow) {
	t.Helper()
	f, err := parquet.OpenFile(bytes.NewReader(file), int64(len(file)))
	if err != nil {
		t.Fatalf("%v", err)
	}
	for _, g := range f.RowGroups() {
		rows := g.Rows()
		for row := make([]parquet.Row, 1); ; {
			n, err := rows.ReadRows(row)
			if n == 0 && errors.Is(err, io.EOF) {
				break
			} else if n == 0 {
				t.Fatalf("%v", err)
			}
			a := assembler{elements: f.Metadata().Schema}
			row[0].Range(func(_ int, values []parquet.Value) bool {
				a.leaves = append(a.leaves, values)
				return true
			})
			text, _, _ := a.fields(0, 0, 0, 0)
			value, kafka, _ := strings.Cut(strings.Join(text, " "), "_kafka=")
			if slices.ContainsFunc(a.leaves, func(left []parquet.Value) bool { return len(left) > 0 }) {
				t.Fatalf("the columns of the row %s do not agree", text)
			}
			shown = append(shown, shownRow{strings.TrimSpace(value), kafka})
		}
		rows.Close()
	}
	return shown
}

// assembler turns the levels of one row into text.
type assembler struct {
	elements []format.SchemaElement
	leaves   [][]parquet.Value
}

// skip returns the element and the leaf that follow the element e, whose first leaf is leaf.
func (a *assembler) skip(e, leaf int) (int, int) {
	n := a.elements[e].NumChildren.V
	if e++; n == 0 {
		return e, leaf + 1
	}
	for range n {
		e, leaf = a.skip(e, leaf)
	}
	return e, leaf
}

// take removes one entry from each leaf of an element that has no value. All must have the same definition level.
func (a *assembler) take(e, leaf, definition int) {
	for _, end := a.skip(e, leaf); leaf < end; leaf++ {
		if got := a.leaves[leaf][0].DefinitionLevel(); got != definition {
			panic(fmt.Sprintf("the leaf %d has the definition level %d, and its neighbour %d", leaf, got, definition))
		}
		a.leaves[leaf] = a.leaves[leaf][1:]
	}
}

func (a *assembler) fields(e, leaf, definition, repetition int) (named, plain []string, _ int) {
	n := a.elements[e].NumChildren.V
	for e++; n > 0; n-- {
		text := a.value(e, leaf, definition, repetition)
		if plain = append(plain, text); text != "null" {
			named = append(named, a.elements[e].Name+"="+text)
		}
		e, leaf = a.skip(e, leaf)
	}
	return named, plain, e
}

func (a *assembler) value(e, leaf, definition, repetition int) string {
	el, first := a.elements[e], a.leaves[leaf][0]
	if el.RepetitionType.V == format.Optional {
		if definition++; first.DefinitionLevel() < definition {
			a.take(e, leaf, definition-1)
			return "null"
		}
	}
	switch {
	case el.NumChildren.V == 0:
		a.take(e, leaf, definition)
		return showValue(el, first)
	case el.LogicalType.Value == nil:
		named, _, _ := a.fields(e, leaf, definition, repetition)
		return "{" + strings.Join(named, " ") + "}"
	case first.DefinitionLevel() == definition:
		a.take(e, leaf, definition)
		return "[]"
	}
	var elements []string
	for more := true; more; more = len(a.leaves[leaf]) > 0 && a.leaves[leaf][0].RepetitionLevel() == repetition+1 {
		_, plain, _ := a.fields(e+1, leaf, definition+1, repetition+1)
		elements = append(elements, strings.Join(plain, ":"))
	}
	return "[" + strings.Join(elements, " ") + "]"
}

func showValue(e format.SchemaElement, v parquet.Value) string {
	switch logical := e.LogicalType.Value.(type) {
	case *format.DateType:
		return time.Unix(int64(v.Int32())*24*3600, 0).UTC().Format(time.DateOnly)
	case *format.TimestampType:
		return time.UnixMicro(v.Int64()).UTC().Format(time.RFC3339Nano)
	case *format.DecimalType:
		b := v.Bytes()
		if v.Kind() != parquet.FixedLenByteArray {
			b = slices.Clone(b)
			slices.Reverse(b)
		}
		n := new(big.Int).SetBytes(b)
		if b[0] >= 0x80 {
			n.Sub(n, new(big.Int).Lsh(big.NewInt(1), uint(8*len(b))))
		}
		return new(big.Rat).SetFrac(n, new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(logical.Scale)), nil)).FloatString(int(logical.Scale))
	}
	switch v.Kind() {
	case parquet.ByteArray:
		quoted := strconv.Quote(string(v.ByteArray()))
		return "'" + strings.ReplaceAll(quoted[1:len(quoted)-1], `\"`, `"`) + "'"
	case parquet.Double:
		return fmt.Sprint(v.Double())
	}
	return v.String()
}

// check compares the columns and the rows. A row that has an error ends with "ERROR" and a part of the error, and one
// that has only its raw bytes with "RAW".
func (tb *table) check(t *testing.T, wantColumns string, wantRows ...string) {
	t.Helper()
	if got := tb.columnTypes(); got != wantColumns {
		t.Errorf("columns:\n got %s\nwant %s", got, wantColumns)
	}
	file, _ := tb.write(t)
	var got []string
	for i, row := range show(t, file) {
		_, reason, hasError := strings.Cut(row.kafka, " error=")
		_, want, _ := strings.Cut(wantRows[min(i, len(wantRows)-1)], "ERROR ")
		switch hasRaw := strings.Contains(row.kafka, " raw="); {
		case hasError && hasRaw && want != "" && strings.Contains(reason, want):
			row.value += " ERROR " + want
		case hasError:
			row.value += fmt.Sprintf(" ERROR %.200s", reason)
		case hasRaw:
			row.value += " RAW"
		}
		got = append(got, strings.TrimSpace(row.value))
	}
	if diff := cmp.Diff(wantRows, got); diff != "" {
		t.Errorf("rows (-want +got):\n%s", diff)
	}
}

// avroRecord returns an Avro record. Each field is a name, a space, and the JSON of a type or the name of one.
func avroRecord(name string, fields ...string) string {
	for i, f := range fields {
		name, typ, _ := strings.Cut(f, " ")
		if !strings.ContainsAny(typ[:1], `{["`) {
			typ = `"` + typ + `"`
		}
		fields[i] = fmt.Sprintf(`{"name":%q,"type":%s}`, name, typ)
	}
	return fmt.Sprintf(`{"type":"record","name":%q,"fields":[%s]}`, name, strings.Join(fields, ","))
}

func logical(typ, name string) string { return fmt.Sprintf(`{"type":%q,"logicalType":%q}`, typ, name) }

func decimal(precision, scale int) string {
	return fmt.Sprintf(`{"type":"bytes","logicalType":"decimal","precision":%d,"scale":%d}`, precision, scale)
}

func arrayOf(items string) string { return `{"type":"array","items":` + items + `}` }
