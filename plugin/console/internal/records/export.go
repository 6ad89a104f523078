package records

import (
	"context"
	"encoding/json"
	"io"
	"time"

	"github.com/moldau-broker/moldau/internal/client/recordtext"
)

// Export calls write for each record in the query's ranges that matches its filter. It exports the partitions
// one after another, each in offset order. To limit memory use, it holds only one step of a scan at a time.
// It fails if the registry fails, because the filter and the export would then depend on luck.
func Export(ctx context.Context, fetch FetchFunc, q Query, write func(recordtext.Row) error) error {
	for _, rest := range q.Ranges {
		for rest.Len() > 0 {
			page, err := Scan(ctx, fetch, Query{
				Ranges: []OffsetRange{rest}, Filter: q.Filter, Decoder: q.Decoder, Limit: 20_000, KeepBytes: MaxBatchBytes, BudgetBytes: 8 << 20,
			})
			if err != nil {
				return err
			}
			if q.Decoder != nil && q.Decoder.RegistryErr() != nil {
				return q.Decoder.RegistryErr()
			}
			for _, r := range page.Records {
				if err := write(NewExportedRecord(r, q.Filter)); err != nil {
					return err
				}
			}
			rest = page.Rest[0]
		}
	}
	return nil
}

// NewExportedRecord converts a record that is not truncated. It uses the formats of the filter.
func NewExportedRecord(r Record, formats Filter) recordtext.Row {
	out := recordtext.Row{
		Partition: r.Partition, Offset: r.Offset, Timestamp: recordtext.Quote(time.UnixMilli(r.TimestampMs).UTC().Format("2006-01-02T15:04:05.000Z")),
		Pair: newExportedPair(r.Key, r.Value, formats), Headers: []recordtext.Pair{}, Transaction: string(r.Outcome), Problem: r.Problem,
	}
	for _, h := range r.Headers {
		out.Headers = append(out.Headers, newExportedPair(h.Key, h.Value, Filter{}))
	}
	return out
}

func newExportedPair(key, value KeyOrValue, formats Filter) (p recordtext.Pair) {
	p.Key, p.KeyEncoding = key.encodeForExport(formats.KeyFormat)
	p.Value, p.ValueEncoding = value.encodeForExport(formats.ValueFormat)
	if key.IsDecoded() {
		p.KeyMessage = key.Decoded.Message
	}
	if value.IsDecoded() {
		p.ValueMessage = value.Decoded.Message
	}
	return p
}

// encodeForExport returns the field as a JSON string, or null. It tries the given format, then plain text, then Base64.
func (f KeyOrValue) encodeForExport(format DisplayFormat) (json.RawMessage, recordtext.Encoding) {
	if f.Size < 0 {
		return json.RawMessage("null"), ""
	}
	if f.IsDecoded() {
		return recordtext.Quote(string(f.Decoded.JSON)), recordtext.Decoded
	}
	if format == Integer || format == Float || format == Hex || format == Base64 {
		text, used := f.Decode(format)
		encoding := recordtext.Encoding(format)
		if format == Integer || format == Float {
			encoding = recordtext.NumberEncoding(format == Float, len(f.Bytes))
		}
		if used == format && (format != Float || text != "NaN") { // Many bit patterns print as NaN.
			return recordtext.Quote(text), encoding
		}
	}
	if isText(f.Bytes) {
		return recordtext.Quote(string(f.Bytes)), ""
	}
	return f.encodeForExport(Base64)
}

// NewJSONLinesWriter returns a function that writes a record as one line of JSON.
func NewJSONLinesWriter(w io.Writer) func(recordtext.Row) error {
	return newRowWriter(w, nil, recordtext.Row.AppendJSON)
}

// NewCSVWriter returns a function that writes a record as one row of CSV. NewCSVWriter itself writes
// the header row, so that even an export without records has column names.
func NewCSVWriter(w io.Writer) func(recordtext.Row) error {
	_, err := io.WriteString(w, recordtext.CSVHeader)
	return newRowWriter(w, err, recordtext.Row.AppendCSV)
}

// newRowWriter returns a function that fails if an earlier write has failed.
func newRowWriter(w io.Writer, err error, appendRow func(recordtext.Row, []byte) []byte) func(recordtext.Row) error {
	var text []byte
	return func(r recordtext.Row) error {
		if err == nil {
			text = appendRow(r, text[:0])
			_, err = w.Write(text)
		}
		return err
	}
}
