package metadata

import (
	"encoding/base64"
	"encoding/json"
	"path/filepath"
	"reflect"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/internal/testkit/formattest"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// goldenLine is one record that Apache Kafka 4.2.2 wrote, with the output of kafka-dump-log for it. A
// line of a golden file has four fields, separated by tabs:
//   - the offset;
//   - "record", or "control:" followed by the key in hex;
//   - the value in hex;
//   - the output of kafka-dump-log.
type goldenLine struct {
	where   string
	control bool
	key     []byte
	value   []byte
	dump    string
}

func readGoldenLines(t *testing.T) []goldenLine {
	t.Helper()
	files, err := filepath.Glob("testdata/kafka-*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("no golden files: %v", err)
	}
	var lines []goldenLine
	for _, name := range files {
		for line := range strings.Lines(string(formattest.ReadFile(t, name))) {
			part := strings.SplitN(strings.TrimSuffix(line, "\n"), "\t", 4)
			l := goldenLine{where: filepath.Base(name) + " offset " + part[0], dump: part[3]}
			var key string
			key, l.control = strings.CutPrefix(part[1], "control:")
			if l.control {
				l.key = formattest.Unhex(t, key)
			}
			l.value = formattest.Unhex(t, part[2])
			lines = append(lines, l)
		}
	}
	return lines
}

// TestGolden decodes records that Kafka wrote, and compares their values with the output of
// kafka-dump-log. Each record must encode to the same bytes again.
func TestGolden(t *testing.T) {
	seen := map[string]bool{}
	for _, l := range readGoldenLines(t) {
		var again []byte
		var got any
		var err error
		if l.control {
			var c ControlRecord
			c, err = DecodeControlRecord(int16(l.key[3]), l.value)
			if err == nil {
				again, got = EncodeControlRecord(c), c
				if diff := cmp.Diff(l.key, batch.EncodeControlKey(c.ControlType())); diff != "" {
					t.Errorf("%s: key (-kafka +ours)\n%s", l.where, diff)
				}
			}
		} else {
			var r Record
			var version int16
			r, version, err = DecodeRecordAndVersion(l.value)
			if err == nil {
				again, got = EncodeRecord(r, version), r
				kind := `"type":"` + r.RecordType().String() + `","version":` + strconv.Itoa(int(version)) + `,`
				if !strings.Contains(l.dump, kind) {
					t.Errorf("%s: read as %s, Kafka reads %s", l.where, kind, l.dump)
				}
				if v := Level42IV1.RecordVersion(r); v != version {
					t.Errorf("%s: VersionOf(%s) = %d, Kafka wrote %d", l.where, r.RecordType(), v, version)
				}
				seen[r.RecordType().String()] = true
			}
		}
		if err != nil {
			t.Errorf("%s: %v", l.where, err)
			continue
		}
		if diff := cmp.Diff(l.value, again); diff != "" {
			t.Errorf("%s: bytes (-kafka +ours)\n%s", l.where, diff)
		}
		checkValuesMatchDump(t, l, got)
	}
	if len(seen) < 17 {
		t.Errorf("the golden files hold %d kinds of records, want 17 or more: %v", len(seen), seen)
	}
}

// checkValuesMatchDump fails the test unless got contains every scalar value of the JSON that kafka-dump-log
// printed. It ignores field names.
func checkValuesMatchDump(t *testing.T, l goldenLine, got any) {
	t.Helper()
	_, dump, ok := strings.Cut(l.dump, "{")
	if !ok {
		t.Fatalf("%s: no object in %q", l.where, l.dump)
	}
	dec := json.NewDecoder(strings.NewReader("{" + dump))
	dec.UseNumber()
	var tree any
	if err := dec.Decode(&tree); err != nil {
		t.Fatalf("%s: %v", l.where, err)
	}
	if m := tree.(map[string]any); m["data"] != nil {
		tree = m["data"]
	}
	ours := map[string]int{}
	countGoValues(reflect.ValueOf(got), ours)
	for leaf, n := range countJSONValues(tree, map[string]int{}) {
		if ours[leaf] < n {
			t.Errorf("%s: %q is %d times in Kafka's dump, %d times in ours\n%s\n%+v", l.where, leaf, n, ours[leaf], l.dump, got)
		}
	}
}

func countJSONValues(v any, out map[string]int) map[string]int {
	switch v := v.(type) {
	case map[string]any:
		for _, x := range v {
			countJSONValues(x, out)
		}
	case []any:
		for _, x := range v {
			countJSONValues(x, out)
		}
	case json.Number:
		f, _ := v.Float64()
		out[strconv.FormatFloat(f, 'g', -1, 64)]++
	case bool:
		out[strconv.FormatBool(v)]++
	case string:
		out[v]++
	}
	return out
}

func countGoValues(v reflect.Value, out map[string]int) {
	switch x := v.Interface().(type) {
	case kafkaid.ID:
		out[x.String()]++
		return
	case []byte:
		out[base64.StdEncoding.EncodeToString(x)]++
		return
	}
	switch v.Kind() {
	case reflect.Pointer:
		if !v.IsNil() {
			countGoValues(v.Elem(), out)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			countGoValues(v.Field(i), out)
		}
	case reflect.Slice:
		for i := range v.Len() {
			countGoValues(v.Index(i), out)
		}
	case reflect.String:
		out[v.String()]++
	case reflect.Bool:
		out[strconv.FormatBool(v.Bool())]++
	case reflect.Float64:
		out[strconv.FormatFloat(v.Float(), 'g', -1, 64)]++
	case reflect.Uint16:
		out[strconv.FormatFloat(float64(v.Uint()), 'g', -1, 64)]++
	default:
		out[strconv.FormatFloat(float64(v.Int()), 'g', -1, 64)]++
	}
}
