package records

import (
	"context"
	"io"
	"math"

	"github.com/moldau-broker/moldau/internal/client/recordtext"
	"github.com/moldau-broker/moldau/internal/client/serde"
)

// An export writes once it has minWriteBytes, and reads no further once it has maxWriteBytes, because a few
// compressed or encoded bytes can become much text.
const minWriteBytes, maxWriteBytes = 256 << 10, 8 << 20

// Export writes each record in the query's ranges that matches its filter. It exports the partitions one after
// another, each in offset order. To limit memory use, it holds only one fetch and its text at a time.
// It fails if the registry fails, because the filter and the export would then depend on luck.
func Export(ctx context.Context, fetch FetchFunc, q Query, format recordtext.Format, w io.Writer) error {
	s := NewScanner(Query{Ranges: q.Ranges, Filter: q.Filter, Decoder: q.Decoder, KeepBytes: MaxBatchBytes, BudgetBytes: math.MaxInt64})
	s.fetch = fetch
	rows := rowEncoder{encoder: recordtext.Encoder{Format: format}, formats: &s.query.Filter}
	var text []byte
	if format == recordtext.ExportCSV {
		text = append(text, recordtext.CSVHeader...)
	}
	collect := func(r *Record) bool {
		for part := serde.Key; part <= serde.Value; part++ {
			if r.Field(part).Decoded == nil { // The filter may have decoded it.
				s.decode(ctx, r, part)
			}
		}
		text = rows.append(text, r)
		return len(text) < maxWriteBytes
	}
	for _, c := range s.cursors {
		for c.fetchBytes = maxFetchBytes; c.unread.Len() > 0; {
			err := s.visitForward(ctx, c, collect)
			if err == nil && q.Decoder != nil {
				err = q.Decoder.RegistryErr()
			}
			// Write only between batches. Otherwise a slow client would hold a decompressor, for which others may wait.
			if err == nil && len(text) >= minWriteBytes {
				_, err = w.Write(text)
				text = text[:0]
			}
			if err != nil {
				return err
			}
		}
	}
	_, err := w.Write(text)
	return err
}

// AppendJSONLine appends the line that an export has for a record that is not truncated. It uses the formats of the filter.
func AppendJSONLine(dst []byte, r Record, formats Filter) []byte {
	return (&rowEncoder{encoder: recordtext.Encoder{Format: recordtext.ExportJSON}, formats: &formats}).append(dst, &r)
}

// rowEncoder turns records that are not truncated into rows. One goroutine at a time may use it.
type rowEncoder struct {
	encoder recordtext.Encoder
	formats *Filter
	row     recordtext.Row // It is kept for the memory of its headers.
}

func (e *rowEncoder) append(dst []byte, r *Record) []byte {
	row := &e.row
	row.Partition, row.Offset, row.TimestampMs, row.Transaction, row.Problem = r.Partition, r.Offset, r.TimestampMs, string(r.Outcome), r.Problem
	row.Key, row.Value, row.Headers = r.Key.forExport(e.formats.KeyFormat), r.Value.forExport(e.formats.ValueFormat), row.Headers[:0]
	for _, h := range r.Headers {
		row.Headers = append(row.Headers, recordtext.Pair{Key: h.Key.forExport(Auto), Value: h.Value.forExport(Auto)})
	}
	return e.encoder.Append(dst, row)
}

// forExport returns the field in the given format if it fits, and otherwise as its bytes.
func (f KeyOrValue) forExport(format DisplayFormat) recordtext.Field {
	switch {
	case f.Size < 0:
		return recordtext.Field{}
	case f.IsDecoded():
		return recordtext.Field{Data: f.Decoded.JSON, Encoding: recordtext.Decoded, Message: f.Decoded.Message}
	case format == Integer || format == Float || format == Hex || format == Base64:
		text, used := f.Decode(format)
		encoding := recordtext.Encoding(format)
		if format == Integer || format == Float {
			encoding = recordtext.NumberEncoding(format == Float, len(f.Bytes))
		}
		if used == format && (format != Float || text != "NaN") { // Many bit patterns print as NaN.
			return recordtext.Field{Data: []byte(text), Encoding: encoding}
		}
	}
	if f.Bytes == nil { // The placeholder for a batch that cannot be read.
		return recordtext.Field{Data: []byte{}}
	}
	return recordtext.Field{Data: f.Bytes}
}
