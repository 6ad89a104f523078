package columns

import (
	"errors"
	"testing"

	"github.com/moldau-broker/moldau/internal/schema/typed"
)

func TestEarlierWideningCountsForARow(t *testing.T) {
	b := NewBatch(NewSchema(ModeRaw))
	b.rows, b.columns[0].Data = 1, make([]byte, maxWidenedRowBytes)
	if err := b.Widen(unite(b.schema, &typed.Type{Kind: Long})); !errors.Is(err, ErrTooLarge) {
		t.Errorf("it returns %v", err)
	}
}
