package keeper

import (
	"context"
	"errors"

	"github.com/moldau-broker/moldau/internal/checkedread"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/client/serde"
	"github.com/moldau-broker/moldau/internal/rows/columns"
	"github.com/moldau-broker/moldau/internal/schemaid"
	"github.com/moldau-broker/moldau/protocol/config"
)

var recordLimits = checkedread.RecordLimits{Bytes: 16 << 20, Headers: 10_000}

// eachRecord calls use for each committed record of a batch, from the given offset on, until a call fails. A record is valid only during its call.
func eachRecord(b client.FetchedBatch, partition int32, from int64, use func(*columns.Record) error) error {
	for r, err := range checkedread.Records(b, recordLimits, partition, from) {
		if err != nil {
			// The batch has a valid checksum, so it was produced like this, and no other replica has a better copy.
			return blamef(CauseLog, "the batch at offset %d of partition %d has invalid records (%w); it came through a "+
				"mirror, in old files, or with %s=header. To continue with a gap, delete the records before offset %d; the "+
				"topic then loses all earlier records, too", b.BaseOffset(), partition, err, config.ProduceValidation, b.NextOffset())
		}
		if err := use(r); err != nil {
			return err
		}
	}
	return nil
}

// rowMaker converts Kafka records to table rows, and collects the rows in a columns.Batch.
type rowMaker struct {
	keeper    *Keeper
	use       Use
	converter *columns.Converter
	batch     *columns.Batch
	// hasWaited means that the last call of add had to wait for the schema registry, or for the commit of a wider schema.
	hasWaited bool
	// widen switches batch to the given schema, which has more columns, or to a different new schema if another broker has committed that first.
	widen func(context.Context, *columns.Schema) error
}

func (k *Keeper) newRowMaker(of *Source, mode columns.Mode, s *columns.Schema) *rowMaker {
	m := &rowMaker{keeper: k, use: Use{Topic: of.Topic, Context: of.Context, TopicID: of.TopicID}, converter: columns.NewConverter(mode), batch: columns.NewBatch(s)}
	m.widen = func(_ context.Context, wider *columns.Schema) error { return m.batch.Widen(wider) }
	return m
}

// add adds exactly one row, or returns an error and adds none.
func (m *rowMaker) add(ctx context.Context, r *columns.Record) error {
	for m.hasWaited = false; ; m.hasWaited = true {
		need := m.converter.Append(m.batch, r)
		if need == nil {
			return nil
		}
		if need.Wider != nil {
			if err := m.widen(ctx, need.Wider); err != nil {
				return err
			}
			continue
		}
		if err := m.learn(ctx, need.ID, r.Offset); err != nil {
			return err
		}
	}
}

// prepare fetches a record's schema from the registry ahead of time, so that a later call of add does not need the registry.
func (m *rowMaker) prepare(ctx context.Context, r *columns.Record) error {
	if id, isNeeded := m.converter.UnknownID(r); isNeeded && r.Err == nil {
		return m.learn(ctx, id, r.Offset)
	}
	return nil
}

func (m *rowMaker) learn(ctx context.Context, id schemaid.ID, offset int64) error {
	m.use.Offset = offset
	switch s, err := m.keeper.FetchSchema(ctx, id, m.use); {
	case errors.Is(err, serde.ErrNoSchema):
		m.converter.Reject(id, err.Error())
	case err != nil:
		return Blame(CauseRegistry, err)
	default:
		m.converter.Learn(id, s)
	}
	return nil
}
