package datafile_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/moldau-broker/moldau/internal/rows/columns"
	"github.com/moldau-broker/moldau/internal/rows/datafile"
	"github.com/moldau-broker/moldau/internal/schema"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

// Each row group repeats the paths of all columns, so a few rows could make a footer that no reader of ours takes.
func TestLongPathsFillTheFooter(t *testing.T) {
	slow.Test(t)
	var leaves []string
	for i := range 300 {
		leaves = append(leaves, fmt.Sprintf(`"c%d":{"type":"integer"}`, i))
	}
	text := `{"type":"object","properties":{` + strings.Join(leaves, ",") + `}}`
	for range 14 {
		text = `{"type":"object","properties":{"` + strings.Repeat("x", 128) + `":` + text + `}}`
	}
	tb := newTable(columns.ModeSchema)
	tb.addJSON(tb.register(schema.JSON, text), "{}")
	var file bytes.Buffer
	w := datafile.NewWriter(&file, tb.batch.Schema())
	for !w.HasFullFooter() && w.Groups() < 20 {
		must(0, w.Write(tb.batch))
	}
	if must(w.Close()); file.Len() > 5<<20 {
		t.Fatalf("the file has %d bytes", file.Len())
	}
	_, err := datafile.Merge(io.Discard, tb.batch.Schema(), slices.Repeat([]datafile.File{fileOf(file.Bytes())}, 20), 1)
	if _, isInput := errors.AsType[*datafile.InputError](err); !isInput || !errors.Is(err, columns.ErrTooLarge) {
		t.Errorf("the merge returns %v", err)
	}
}
