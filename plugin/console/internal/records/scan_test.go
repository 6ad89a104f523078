package records

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/moldau-broker/moldau/internal/client/recordtext"
	"github.com/moldau-broker/moldau/internal/testkit/oddbatch"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/codec"
)

// fetchFromMemory returns a FetchFunc that serves partition i from logs[i], with at most maxBatches
// batches in each response.
func fetchFromMemory(maxBatches int, logs ...[]batch.Batch) FetchFunc {
	return func(_ context.Context, partition int32, offset int64, _ int32) (found []Batch, _ error) {
		for _, b := range logs[partition] {
			if b.NextOffset() > offset && len(found) < maxBatches {
				found = append(found, Batch{Batch: b})
			}
		}
		return found, nil
	}
}

// generateLog generates a random log with transaction markers and with gaps from compaction. It also
// returns the offsets in the given range that a search for "hit" must find. The timestamp of each
// record equals its offset.
func generateLog(t *rapid.T, within OffsetRange) (log []batch.Batch, hits []int64) {
	for next := int64(0); next < 60; next = log[len(log)-1].NextOffset() {
		header := batch.DefaultHeaderFields(next+rapid.SampledFrom([]int64{0, 0, 1, 20}).Draw(t, "gap"), 0)
		values := rapid.SliceOfN(rapid.SampledFrom([]string{"a hit", "miss", "compacted"}), 0, 15).Draw(t, "values")
		if !slices.Contains(values, "a hit") {
			log = append(log, batch.NewEndTxnMarker(header, true, 0, 0))
			continue
		}
		builder := batch.NewBuilder(header)
		for i, value := range values {
			offset := header.BaseOffset + int64(i)
			builder.Append(offset, nil, []byte(value))
			if value == "a hit" && offset >= within.Start && offset < within.End {
				hits = append(hits, offset)
			}
		}
		b, err := builder.Build().FilterRecords(func(i int32) bool { return values[i] != "compacted" }, -1)
		if err != nil {
			t.Fatal(err)
		}
		log = append(log, b)
	}
	return log, hits
}

func TestPagesReturnEachMatchOnce(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		q := Query{
			NewestFirst: rapid.Bool().Draw(t, "newest first"), Limit: rapid.IntRange(1, 9).Draw(t, "limit"), KeepBytes: 1,
			Filter: Filter{Value: "hit"}, BudgetBytes: rapid.SampledFrom([]int64{0, 3 * fetchCostBytes, DefaultBudgetBytes}).Draw(t, "budget"),
		}
		var logs [3][]batch.Batch
		var want, got [3][]int64
		for p := range logs {
			q.Ranges = append(q.Ranges, OffsetRange{int32(p), rapid.Int64Range(0, 30).Draw(t, "start"), 100 - rapid.Int64Range(0, 80).Draw(t, "end")})
			logs[p], want[p] = generateLog(t, q.Ranges[p])
		}
		fetch := fetchFromMemory(rapid.IntRange(1, 5).Draw(t, "batches"), logs[:]...)
		var all []Record
		scanner, found, continues := NewScanner(q), 0, rapid.Bool().Draw(t, "continues")
		for before := (Page{Rest: q.Ranges}).CountRemainingOffsets(); before > 0; {
			if !continues || found == q.Limit {
				scanner, found = NewScanner(q), 0
			}
			page, err := scanner.Next(t.Context(), fetch)
			if found += len(page.Records); err != nil || found > q.Limit || page.CountRemainingOffsets() >= before {
				t.Fatalf("scanning %v returned %+v, %v", q.Ranges, page, err)
			}
			all, q.Ranges, before = append(all, page.Records...), page.Rest, page.CountRemainingOffsets()
		}
		if q.NewestFirst {
			slices.Reverse(all)
		}
		for i, r := range all {
			got[r.Partition] = append(got[r.Partition], r.Offset)
			if q.BudgetBytes == DefaultBudgetBytes && i > 0 && r.TimestampMs < all[i-1].TimestampMs {
				t.Errorf("record %d is out of order", i)
			}
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Fatal(diff)
		}
	})
}

func buildBatch(offset int64, c codec.Codec, value []byte, headers ...batch.RecordHeader) batch.Batch {
	fields := batch.DefaultHeaderFields(offset, 0)
	fields.Codec = c
	builder := batch.NewBuilder(fields)
	builder.Append(0, nil, value, headers...)
	return builder.Build()
}

func TestDecompressedBytesCountForTheBudget(t *testing.T) {
	value := make([]byte, 1<<20)
	fetch := fetchFromMemory(9, []batch.Batch{buildBatch(0, codec.Snappy, value), buildBatch(1, codec.Snappy, value)})
	for _, newestFirst := range []bool{false, true} {
		page, err := Scan(t.Context(), fetch, Query{Ranges: []OffsetRange{{0, 0, 2}}, NewestFirst: newestFirst, Limit: 9, KeepBytes: 3, BudgetBytes: 1 << 20})
		if err != nil || len(page.Records) != 1 || !page.OutOfBudget || !cmp.Equal(page.Records[0].Value, KeyOrValue{Bytes: value[:3], Size: len(value)}) {
			t.Errorf("got %+v, %v", page, err)
		}
	}
}

func TestHostileBatchesAreReportedAndSkipped(t *testing.T) {
	corrupt, huge := buildBatch(0, codec.None, []byte("value")), buildBatch(0, codec.None, []byte("value"))
	corrupt[len(corrupt)-2]++
	copy(huge.RawRecords()[5:], "\x80\x80\x80\x80\x08") // The value claims 1 GiB.
	huge.UpdateCRC()
	for problem, b := range map[string]batch.Batch{
		"cannot be read":       corrupt,
		"too large":            huge,
		"1000 of 1001 headers": buildBatch(0, codec.None, nil, slices.Repeat([]batch.RecordHeader{{Key: []byte("k")}}, maxHeaders+1)...),
	} {
		fetch := fetchFromMemory(9, []batch.Batch{b, buildBatch(1, codec.None, []byte("next"))})
		page, err := Scan(t.Context(), fetch, Query{Ranges: []OffsetRange{{0, 0, 2}}, Limit: 9, Filter: Filter{Value: "next"}, BudgetBytes: 1 << 40})
		if err != nil || len(page.Records) != 2 || !strings.Contains(page.Records[0].Problem, problem) {
			t.Errorf("%s: got %+v, %v", problem, page, err)
		}
	}
}

func TestVarintsAreReadAsKafkaDoes(t *testing.T) {
	fetch := fetchFromMemory(9, []batch.Batch{oddbatch.New(0)})
	page, err := Scan(t.Context(), fetch, Query{Ranges: []OffsetRange{{0, 0, 3}}, Limit: 9, KeepBytes: 9, BudgetBytes: 1 << 20})
	if err != nil || len(page.Records) != 3 || string(page.Records[1].Value.Bytes) != "odd" {
		t.Errorf("got %+v, %v", page, err)
	}
}

func TestDecode(t *testing.T) {
	for name, tc := range map[string]struct {
		bytes    string
		cutBytes int
		format   DisplayFormat
		want     string
	}{
		"an object is JSON":                  {`{"a":1}`, 0, Auto, `json {"a":1}`},
		"invalid JSON is text":               {`{a b}`, 0, JSON, `text {a b}`},
		"control characters mean hex":        {"\x00a", 0, Auto, "hex 0061"},
		"a split character leaves text":      {"a\xc3", 1, Auto, "text a"},
		"an invalid last byte means hex":     {"a\xc3", 0, Auto, "hex 61c3"},
		"integers are signed and big-endian": {"\xff\xff\xfe\x00", 0, Integer, "integer -512"},
		"three bytes are no integer":         {"abc", 0, Integer, "text abc"},
		"a float has four bytes":             {"\x3f\xc0\x00\x00", 0, Float, "float 1.5"},
		"a double has eight bytes":           {"\x40\x04\x00\x00\x00\x00\x00\x00", 0, Float, "float 2.5"},
	} {
		text, used := KeyOrValue{Bytes: []byte(tc.bytes), Size: len(tc.bytes) + tc.cutBytes}.Decode(tc.format)
		if got := fmt.Sprint(used, " ", text); got != tc.want {
			t.Errorf("%s: got %q, want %q", name, got, tc.want)
		}
	}
}

func TestExportKeepsBytesAndDisarmsFormulas(t *testing.T) {
	for value, want := range map[string]struct{ json, csv string }{
		"=cmd()": {`"key":null,"value":"=cmd()"`, ",'=cmd(),"},
		"\t@x":   {`"value":"\t@x"`, ",CUB4,base64,"},
		"-1+1":   {`"value":"-1+1"`, ",'-1+1,"},
		"-1.5":   {`"value":"-1.5"`, ",'-1.5,"},
		"\xff":   {`"value":"/w==","value_encoding":"base64"`, ",'/w==,base64,"},
	} {
		for format, wanted := range map[recordtext.Format]string{recordtext.ExportJSON: want.json, recordtext.ExportCSV: want.csv} {
			var out bytes.Buffer
			err := Export(t.Context(), fetchFromMemory(1, []batch.Batch{buildBatch(0, codec.None, []byte(value))}), Query{Ranges: []OffsetRange{{0, 0, 1}}}, format, &out)
			if err != nil || !strings.Contains(out.String(), wanted) {
				t.Errorf("got %q, %v; want %q in it", &out, err, wanted)
			}
		}
	}
}

type writeSizes []int

func (w *writeSizes) Write(p []byte) (int, error) {
	*w = append(*w, len(p))
	return len(p), nil
}

func TestExportWritesALargeBatchInParts(t *testing.T) {
	const records, valueBytes = 20, 1 << 20
	fields := batch.DefaultHeaderFields(0, 0)
	fields.Codec = codec.Snappy
	builder := batch.NewBuilder(fields)
	for range records {
		builder.Append(0, nil, bytes.Repeat([]byte("a"), valueBytes))
	}
	var sizes writeSizes
	err := Export(t.Context(), fetchFromMemory(1, []batch.Batch{builder.Build()}), Query{Ranges: []OffsetRange{{0, 0, records}}}, recordtext.ExportJSON, &sizes)
	total := 0
	for _, size := range sizes {
		total += size
	}
	if err != nil || total/valueBytes != records || slices.Max(sizes) > maxWriteBytes+valueBytes {
		t.Errorf("got writes of %v bytes, %v", sizes, err)
	}
}
