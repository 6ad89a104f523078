package columns

import (
	"errors"
	"testing"

	"github.com/moldau-broker/moldau/internal/schema/typed"
)

func TestEarlierWideningCountsForARow(t *testing.T) {
	b := NewBatch(NewSchema(ModeRaw))
	b.rows, b.columns[0].Data = 1, make([]byte, maxWidenedRowBytes)
	if err := b.Widen(unite(b.schema, &typed.Type{Kind: typed.Long})); !errors.Is(err, ErrTooLarge) {
		t.Errorf("it returns %v", err)
	}
}

func TestRowThatIsTooLargeComesInItsOldSchema(t *testing.T) {
	old := NewSchema(ModeRaw)
	b, parts := NewBatch(old), 0
	b.rows, b.columns[0].Data = 1, make([]byte, maxWidenedRowBytes)
	for part, err := range b.Widened(unite(old, &typed.Type{Kind: typed.Long})) {
		if parts++; part == nil || part.Schema() != old || !errors.Is(err, ErrTooLarge) {
			t.Errorf("the row is missing or has changed, and the error is %v", err)
		}
	}
	if parts != 1 {
		t.Errorf("it yields %d batches", parts)
	}
}
