package keeper

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/internal/rows/columns"
	"github.com/moldau-broker/moldau/internal/rows/datafile"
	"github.com/moldau-broker/moldau/plugin/tables/plan"
)

type fixedJournal struct {
	Journal

	heads plan.Heads
}

func (j fixedJournal) Read(context.Context) (plan.Heads, error) { return j.heads, nil }

func TestSlowMergeTakesTurns(t *testing.T) {
	var file bytes.Buffer
	b := columns.NewBatch(columns.NewSchema(columns.ModeRaw))
	columns.NewConverter(columns.ModeRaw).Append(b, &columns.Record{})
	w := datafile.NewWriter(&file, b.Schema())
	_ = w.Write(b) // Close has its error.
	if _, err := w.Close(); err != nil {
		t.Fatal(err)
	}
	files := slices.Repeat([]datafile.File{{ReaderAt: bytes.NewReader(file.Bytes()), Size: int64(file.Len())}}, 10)
	now, turns := time.Unix(0, 0), 0
	k := &Keeper{
		Journal: fixedJournal{heads: plan.Heads{"t": {}}},
		Now:     func() time.Time { now = now.Add(maxTurn); return now },
		Work:    func(_ context.Context, work func() error) error { turns++; return work() },
	}
	if info, err := k.copyInTurns(t.Context(), "t", datafile.NewWriter(io.Discard, b.Schema()), files); err != nil || info.Rows != 10 || turns < 5 {
		t.Errorf("%d rows in %d turns: %v", info.Rows, turns, err)
	}
	if _, err := k.copyInTurns(t.Context(), "dropped", datafile.NewWriter(io.Discard, b.Schema()), files); !errors.Is(err, plan.ErrDropped) {
		t.Errorf("the merge of a dropped table gives %v", err)
	}
}
