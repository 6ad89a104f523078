package datafile_test

import (
	"bytes"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"testing"

	"github.com/moldau-broker/moldau/internal/rows/columns"
	"github.com/moldau-broker/moldau/internal/rows/datafile"
	"github.com/moldau-broker/moldau/internal/schema"
)

var checkFloors = flag.Bool("floors", false, "the benchmarks fail below their targets; use -cpu 1, so that the collector's work counts")

// drawOrder returns an order of about 200 bytes in Avro, with ids and texts that do not repeat.
func drawOrder(rng *rand.Rand, i int) string {
	pick := func(words ...string) string { return words[rng.IntN(len(words))] }
	return fmt.Sprintf(`{"id":%d,"at":"2026-01-31T14:%02d:%02d.%03dZ","customer":"%016x","country":%q,"amount":%d.%02d,"paid":%t,"note":"%s %s, call %09d before the delivery",
		"address":{"street":"%s %d","city":%q},"items":[{"sku":"sku-%06d","count":%d},{"sku":"sku-%06d","count":1}],"tags":{"channel":%q,"campaign":"winter-%d"},"trace":"%016x"}`,
		1_000_000+i, i/60000%60, i/1000%60, i%1000, rng.Uint64(), pick("CZ", "DE", "AT", "PL"), rng.IntN(1000), rng.IntN(100), rng.IntN(2) == 0,
		pick("leave it at the door", "ring twice", "it is a gift"), pick("please", "thank you"), rng.IntN(1e9), pick("Celetna", "Parizska", "Karlova"), rng.IntN(200),
		pick("Prague", "Brno", "Ostrava"), rng.IntN(1e5), rng.IntN(9), rng.IntN(1e5), pick("web", "app"), rng.IntN(20), rng.Uint64())
}

func drawOrders(tb *table, id int32) []columns.Record {
	rng, records := rand.New(rand.NewPCG(1, 2)), make([]columns.Record, 50_000)
	for i := range records {
		records[i] = columns.Record{Offset: int64(i), Timestamp: 1769868000000 + int64(i), Key: fmt.Appendf(nil, "%08d", rng.IntN(1e6))}
		if id > 0 {
			records[i].Value = tb.encode(id, drawOrder(rng, i), "")
			continue
		}
		for len(records[i].Value) < 1024 {
			records[i].Value = append(records[i].Value, drawOrder(rng, i)...)
		}
		records[i].Value = records[i].Value[:1024]
	}
	return records
}

func registerAvroOrder(tb *table) int32 {
	return tb.register(schema.Avro, avroRecord("Order", "id long", "at "+logical("long", "timestamp-millis"), "customer string", "country string",
		"amount "+decimal(10, 2), "paid boolean", `note ["null","string"]`, "address "+avroRecord("Address", "street string", "city string"),
		"items "+arrayOf(avroRecord("Item", "sku string", "count int")), `tags {"type":"map","values":"string"}`, "trace string"))
}

// BenchmarkRows measures the way from records in memory to the bytes of a file. It counts the bytes of the values.
func BenchmarkRows(b *testing.B) {
	for _, tc := range []struct {
		name     string
		mode     columns.Mode
		floorMiB float64
		register func(*table) int32
	}{
		{"avro", columns.ModeSchema, 30, registerAvroOrder},
		{"protobuf", columns.ModeSchema, 30, func(tb *table) int32 {
			return tb.register(schema.Protobuf, `import "google/protobuf/timestamp.proto"; message Order { int64 id = 1; google.protobuf.Timestamp at = 2;
				string customer = 3; string country = 4; double amount = 5; bool paid = 6; optional string note = 7; Address address = 8; repeated Item items = 9;
				map<string, string> tags = 10; string trace = 11; } message Address { string street = 1; string city = 2; } message Item { string sku = 1; int32 count = 2; }`)
		}},
		{"json", columns.ModeSchema, 0, func(tb *table) int32 {
			const text, integer = `{"type":"string"}`, `{"type":"integer"}`
			return tb.register(schema.JSON, `{"properties":{"id":`+integer+`,"at":{"type":"string","format":"date-time"},"customer":`+text+`,"country":`+text+
				`,"amount":{"type":"number"},"paid":{"type":"boolean"},"note":`+text+`,"address":{"properties":{"street":`+text+`,"city":`+text+`}},"trace":`+text+
				`,"items":{"type":"array","items":{"properties":{"sku":`+text+`,"count":`+integer+`}}},"tags":{"type":"object","additionalProperties":`+text+`}}}`)
		}},
		{"raw", columns.ModeRaw, 100, func(*table) int32 { return 0 }},
	} {
		b.Run(tc.name, func(b *testing.B) {
			tb := newTable(tc.mode)
			records := drawOrders(tb, tc.register(tb))
			var size, fileSize int64
			for _, r := range records {
				size += int64(len(r.Value))
			}
			tb.add(records[0])
			for b.Loop() {
				tb.batch.Reset()
				w := datafile.NewWriter(io.Discard, tb.batch.Schema())
				for i := range records {
					if need := tb.converter.Append(tb.batch, &records[i]); need != nil {
						b.Fatal(need)
					}
					if tb.batch.Size() >= 16<<20 {
						w.Write(tb.batch)
						tb.batch.Reset()
					}
				}
				w.Write(tb.batch)
				info := must(w.Close())
				if fileSize = info.Bytes; info.ErrorRows > 0 || info.Rows != int64(len(records)) {
					b.Fatalf("%d of %d rows have errors", info.ErrorRows, info.Rows)
				}
			}
			speed := float64(size) * float64(b.N) / (1 << 20) / b.Elapsed().Seconds()
			b.ReportMetric(speed, "MiB/s")
			b.ReportMetric(float64(size)/float64(len(records)), "B/record")
			b.ReportMetric(100*float64(fileSize)/float64(size), "%-in-file")
			if *checkFloors && speed < tc.floorMiB {
				b.Errorf("%.0f MiB/s, want %.0f", speed, tc.floorMiB)
			}
		})
	}
}

// BenchmarkMerge merges 50 files of 1,000 orders. It counts the bytes of the files.
func BenchmarkMerge(b *testing.B) {
	tb := newTable(columns.ModeSchema)
	var files []datafile.File
	var size int64
	for _, r := range drawOrders(tb, registerAvroOrder(tb)) {
		if tb.add(r); tb.batch.Len() == 1000 {
			file, _ := tb.write(b)
			files, size = append(files, datafile.File{ReaderAt: bytes.NewReader(file), Size: int64(len(file))}), size+int64(len(file))
			tb.batch.Reset()
		}
	}
	b.SetBytes(size)
	for b.Loop() {
		must(datafile.Merge(io.Discard, tb.batch.Schema(), files, 16<<20))
	}
}
