package keeper

import (
	"cmp"
	"context"

	"github.com/moldau-broker/moldau/internal/checkedread"
	"github.com/moldau-broker/moldau/internal/rows/columns"
	"github.com/moldau-broker/moldau/plugin/tables/plan"
)

const previewRecords = 100

// Preview shows the columns and rows that the newest records of a topic would give.
type Preview struct {
	Schema          *columns.Schema
	Rows, ErrorRows int
	FirstError      string
	Losses          columns.Losses
}

// Preview converts the newest records of the partitions in s.Leaders to rows, and stores nothing. h is the topic's table, or nil if it has none.
// Preview takes no slot of Keeper.Work, because it converts few records and may wait for long. The caller limits how many run at once.
func (k *Keeper) Preview(ctx context.Context, s *Source, h *plan.Head) (p Preview, err error) {
	if p.Schema = columns.NewSchema(s.Mode); h != nil {
		if p.Schema, err = k.Columns(ctx, h); err != nil {
			return p, err
		}
	}
	m := k.newRowMaker(s, s.Mode, p.Schema)
	for _, l := range s.Leaders {
		f, err := k.reader(s, l).FetchAt(ctx, 0, checkedread.Peek)
		if err == nil && f.Start > 0 {
			f, err = k.reader(s, l).FetchAt(ctx, f.Start, checkedread.Peek)
		}
		if err != nil {
			return p, Blame(CauseLog, err)
		}
		_, err = k.scan(ctx, s, l.Partition, max(f.Stable-int64(previewRecords-p.Rows), f.Start), f.Stable, func(r *columns.Record) error {
			err := m.add(ctx, r)
			for row := range m.batch.Rows() {
				p.FirstError = cmp.Or(p.FirstError, row.Error)
			}
			p.Schema, p.Rows, p.ErrorRows = m.batch.Schema(), p.Rows+m.batch.Len(), p.ErrorRows+m.batch.Errors()
			p.Losses.Add(m.converter.Losses())
			m.batch.Reset()
			return err
		})
		if err != nil || p.Rows == previewRecords {
			return p, err
		}
	}
	return p, nil
}
