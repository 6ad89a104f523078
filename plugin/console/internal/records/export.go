package records

import (
	"context"
	"encoding/csv"
	"encoding/json"
	"io"
	"strconv"
	"strings"
	"time"
)

// Export calls write for each record in the query's ranges that matches its filter. It exports the partitions
// one after another, each in offset order. To limit memory use, it holds only one step of a scan at a time.
// It fails if the registry fails, because the filter and the export would then depend on luck.
func Export(ctx context.Context, fetch FetchFunc, q Query, write func(ExportedRecord) error) error {
	for _, rest := range q.Ranges {
		for rest.Len() > 0 {
			page, err := Scan(ctx, fetch, Query{
				Ranges: []OffsetRange{rest}, Filter: q.Filter, Decoder: q.Decoder, Limit: 20_000, KeepBytes: MaxBatchBytes, BudgetBytes: 8 << 20,
			})
			if err != nil {
				return err
			}
			for _, r := range page.Records {
				if err := write(NewExportedRecord(r, q.Filter)); err != nil {
					return err
				}
			}
			if q.Decoder != nil && q.Decoder.RegistryErr() != nil {
				return q.Decoder.RegistryErr()
			}
			rest = page.Rest[0]
		}
	}
	return nil
}

// ExportedRecord is one line of an export.
type ExportedRecord struct {
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
	Timestamp string `json:"timestamp"`
	exportedKeyValue
	Headers     []exportedKeyValue `json:"headers"`
	Transaction TransactionOutcome `json:"transaction,omitempty"`
	Problem     string             `json:"problem,omitempty"`
}

// exportedKeyValue is the key and value of a record or a header. The encoding fields are empty for
// plain text.
type exportedKeyValue struct {
	Key           *string       `json:"key"`
	KeyEncoding   DisplayFormat `json:"key_encoding,omitempty"`
	Value         *string       `json:"value"`
	ValueEncoding DisplayFormat `json:"value_encoding,omitempty"`
}

// NewExportedRecord converts a record that is not truncated. It uses the formats of the filter.
func NewExportedRecord(r Record, formats Filter) ExportedRecord {
	out := ExportedRecord{
		Partition: r.Partition, Offset: r.Offset, Timestamp: time.UnixMilli(r.TimestampMs).UTC().Format("2006-01-02T15:04:05.000Z"),
		exportedKeyValue: newExportedKeyValue(r.Key, r.Value, formats), Headers: []exportedKeyValue{}, Transaction: r.Outcome, Problem: r.Problem,
	}
	for _, h := range r.Headers {
		out.Headers = append(out.Headers, newExportedKeyValue(h.Key, h.Value, Filter{}))
	}
	return out
}

func newExportedKeyValue(key, value KeyOrValue, formats Filter) (p exportedKeyValue) {
	p.Key, p.KeyEncoding = key.encodeForExport(formats.KeyFormat)
	p.Value, p.ValueEncoding = value.encodeForExport(formats.ValueFormat)
	return p
}

// encodeForExport returns the field as a string, or nil if the field is null. It tries the given
// format, then plain text, then Base64. It also returns the format used, which is empty for plain
// text, and "decoded" for the JSON of a decoded field.
func (f KeyOrValue) encodeForExport(format DisplayFormat) (*string, DisplayFormat) {
	if f.Size < 0 {
		return nil, ""
	}
	if f.IsDecoded() {
		return new(string(f.Decoded.JSON)), "decoded"
	}
	if format == Integer || format == Float || format == Hex || format == Base64 {
		if text, used := f.Decode(format); used == format {
			return &text, used
		}
	}
	if isText(f.Bytes) {
		return new(string(f.Bytes)), ""
	}
	return f.encodeForExport(Base64)
}

// NewJSONLinesWriter returns a function that writes a record as one line of JSON.
func NewJSONLinesWriter(w io.Writer) func(ExportedRecord) error {
	out := json.NewEncoder(w)
	out.SetEscapeHTML(false)
	return func(r ExportedRecord) error { return out.Encode(r) }
}

// NewCSVWriter returns a function that writes a record as one row of CSV. NewCSVWriter itself writes
// the header row, so that even an export without records has column names.
func NewCSVWriter(w io.Writer) func(ExportedRecord) error {
	out := csv.NewWriter(w)
	// The error can be ignored here, because the writer returns it again when the first record is
	// written.
	_ = out.WriteAll([][]string{{"partition", "offset", "timestamp", "key", "key_encoding", "value", "value_encoding", "headers", "transaction", "problem"}})
	return func(r ExportedRecord) error {
		headers, err := json.Marshal(r.Headers)
		if err != nil {
			return err
		}
		return out.WriteAll([][]string{{
			strconv.Itoa(int(r.Partition)), strconv.FormatInt(r.Offset, 10), r.Timestamp, escapeSpreadsheetFormula(r.Key), string(r.KeyEncoding),
			escapeSpreadsheetFormula(r.Value), string(r.ValueEncoding), string(headers), string(r.Transaction), r.Problem,
		}})
	}
}

// escapeSpreadsheetFormula puts an apostrophe before text that a spreadsheet would run as a formula.
func escapeSpreadsheetFormula(text *string) string {
	if text == nil {
		return ""
	}
	if strings.IndexAny(strings.TrimSpace(*text), "=+-@") == 0 {
		if _, err := strconv.ParseFloat(*text, 64); err != nil {
			return "'" + *text
		}
	}
	return *text
}
