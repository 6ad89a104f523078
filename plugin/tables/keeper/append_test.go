package keeper

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/internal/checkedread"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/rows/columns"
	"github.com/moldau-broker/moldau/internal/schema"
	"github.com/moldau-broker/moldau/internal/schemaid"
	"github.com/moldau-broker/moldau/protocol/batch"
)

func TestTurnBeginsAgainOnlyOnce(t *testing.T) {
	now := time.Unix(0, 0)
	k := &Keeper{
		Now: func() time.Time { return now },
		FetchSchema: func(context.Context, schemaid.ID, Use) (*schema.Schema, error) {
			now = now.Add(maxTurn * 2 / 3)
			return nil, errors.New("the registry fails")
		},
	}
	b := batch.NewBuilder(batch.DefaultHeaderFields(0, 0))
	for range 2 {
		b.Append(0, nil, []byte{0, 0, 0, 0, 1, 0})
	}
	fetched := client.FetchedBatch{Batch: b.Build()}
	a := &appending{Keeper: k, source: &Source{}, maxBytes: 1 << 20, spool: k.newSpool(), began: now}
	a.rows = k.newRowMaker(a.source, columns.ModeSchema, columns.NewSchema(columns.ModeSchema))
	for p := range int32(2) {
		c := newCursor(nil, checkedread.Leader{Partition: p})
		c.To.Offset = 1 // Within the batch.
		if err := a.readBatch(t.Context(), c, new(checkedread.Response), fetched); CauseOf(err) != CauseRegistry {
			t.Fatal(err)
		}
	}
	if a.checkTurn() == nil {
		t.Error("the second partition has got a new turn")
	}
}
