package keeper

import (
	"cmp"
	"context"

	"github.com/moldau-broker/moldau/internal/checkedread"
	"github.com/moldau-broker/moldau/internal/rows/columns"
	"github.com/moldau-broker/moldau/internal/tagged/tablestate"
	"github.com/moldau-broker/moldau/plugin/tables/plan"
)

const previewRecords = 100

// Preview converts the newest records of the partitions in s.Leaders to rows, and stores nothing. h is the topic's table, or nil if it has none.
// Preview takes no slot of Keeper.Work, because it converts few records and may wait for long. The caller limits how many run at once.
func (k *Keeper) Preview(ctx context.Context, s *Source, h *plan.Head) (_ *tablestate.Sample, err error) {
	schema := columns.NewSchema(s.Mode)
	if h != nil {
		if schema, err = k.Columns(ctx, h); err != nil {
			return nil, err
		}
	}
	p, m := &tablestate.Sample{Name: plan.NameOf(s.Topic), Mode: string(s.Mode)}, k.newRowMaker(s, s.Mode, schema)
	var losses columns.Losses
	for _, l := range s.Leaders {
		f, err := k.reader(s, l).FetchAt(ctx, 0, checkedread.Peek)
		if err == nil && f.Start > 0 {
			f, err = k.reader(s, l).FetchAt(ctx, f.Start, checkedread.Peek)
		}
		if err != nil {
			return nil, Blame(CauseLog, err)
		}
		err = k.scan(ctx, s, l, max(f.Stable-int64(previewRecords-p.Rows), f.Start), f.Stable, func(r *columns.Record) error {
			err := m.add(ctx, r)
			for row := range m.batch.Rows() {
				p.FirstError = cmp.Or(p.FirstError, row.Error)
			}
			p.Rows, p.ErrorRows = p.Rows+m.batch.Len(), p.ErrorRows+m.batch.Errors()
			losses.Add(m.converter.Losses())
			m.batch.Reset()
			return err
		})
		if err != nil {
			return nil, err
		}
		if p.Rows == previewRecords {
			break
		}
	}
	p.PartialRows, p.Warnings = losses.Rows, losses.Describe()
	for _, f := range m.batch.Schema().Fields {
		p.Columns = append(p.Columns, tablestate.Column{Name: f.Name, Type: f.TypeName()})
	}
	return p, nil
}
