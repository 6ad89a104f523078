package coordtest

import (
	"os"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/internal/testkit/formattest"
)

// ReadGoldenRecord reads an example record from docs/internals/format. notes holds the expected values
// of its fields.
func ReadGoldenRecord(t testing.TB, name string) (r coordinator.Record, notes formattest.FieldNameValueList) {
	t.Helper()
	golden := formattest.ReadGoldenFile(t, name)
	for _, f := range golden {
		if strings.HasPrefix(f.Note, "key.") {
			r.Key = append(r.Key, f.Bytes...)
		} else {
			r.Value = append(r.Value, f.Bytes...)
		}
	}
	return r, golden.FieldNamesAndValues()
}

// CheckGoldenFile compares got with the file at path. With the flag -update it rewrites the file.
func CheckGoldenFile(t testing.TB, path, got string) {
	t.Helper()
	if *update {
		if err := os.WriteFile(path, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if diff := cmp.Diff(string(formattest.ReadFile(t, path)), got); diff != "" {
		t.Errorf("%s (-want +got; -update rewrites):\n%s", path, diff)
	}
}

// ReadHexRecords reads a file with one record per line: its key and its value in hex, or "null" for
// a tombstone. Lines that begin with # are comments.
func ReadHexRecords(t testing.TB, path string) (records []coordinator.Record) {
	t.Helper()
	text := formattest.ReadFile(t, path)
	decode := func(field string) []byte {
		if field == "null" {
			return nil
		}
		return formattest.Unhex(t, field)
	}
	for line := range strings.Lines(string(text)) {
		if fields := strings.Fields(line); fields[0] != "#" {
			records = append(records, coordinator.Record{Key: decode(fields[0]), Value: decode(fields[1])})
		}
	}
	return records
}
