package coordtest

import (
	"strings"
	"testing"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/protocol/formattest"
)

// ReadGoldenRecord reads an example record from docs/format. notes holds the expected values
// of its fields.
func ReadGoldenRecord(t testing.TB, name string) (r coordinator.Record, notes formattest.FieldAnnotations) {
	t.Helper()
	golden := formattest.ReadGoldenFile(t, name)
	for _, f := range golden {
		if strings.HasPrefix(f.Note, "key.") {
			r.Key = append(r.Key, f.Bytes...)
		} else {
			r.Value = append(r.Value, f.Bytes...)
		}
	}
	return r, golden.Annotations()
}
