package batch

import (
	"bytes"
	"fmt"
	"math"
	"testing"

	"github.com/moldau-broker/moldau/protocol/codec"
)

// sampleBatch returns a client's batch of n records whose values are size bytes long.
func sampleBatch(c codec.Codec, n, size int) Batch {
	m := DefaultHeaderFields(0, NoLeaderEpoch)
	m.Codec = c
	bl := NewBuilder(m)
	for i := range n {
		value := bytes.Repeat(fmt.Appendf(nil, "order %d of customer %d; ", i, i*7919%1000), size/20+1)
		bl.Append(1_700_000_000_000+int64(i)*3, fmt.Appendf(nil, "key-%04d", i), value[:size])
	}
	return bl.Build()
}

// anyRules holds validation rules that accept every well-formed batch.
var anyRules = ValidationRules{BeforeMaxMs: math.MaxInt64, AfterMaxMs: math.MaxInt64, AllowZstd: true}

func benchmarkValidate(b *testing.B, in Batch, r ValidationRules) {
	b.ReportAllocs()
	b.SetBytes(int64(len(in)))
	for b.Loop() {
		if _, err := ValidateForAppend(in, r); err != nil {
			b.Fatal(err)
		}
	}
}

func BenchmarkAdmit(b *testing.B) {
	for _, size := range []int{10, 150, 1000} {
		for c := codec.None; c <= codec.Zstd; c++ {
			in := sampleBatch(c, 100, size)
			b.Run(fmt.Sprintf("%v/100x%dB", c, size), func(b *testing.B) {
				benchmarkValidate(b, in, anyRules)
				b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/100, "ns/record")
			})
		}
	}
}

// BenchmarkCheckRecords measures the record checks of ValidateForAppend, without the CRC check.
func BenchmarkCheckRecords(b *testing.B) {
	for _, size := range []int{10, 150} {
		in := sampleBatch(codec.None, 100, size)
		b.Run(fmt.Sprintf("100x%dB", size), func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if _, _, err := checkRecords(in, &anyRules); err != nil {
					b.Fatal(err)
				}
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/100, "ns/record")
		})
	}
}

func BenchmarkHeaderOnly(b *testing.B) {
	in := sampleBatch(codec.Zstd, 100, 1000)
	r := anyRules
	r.HeaderOnly = true
	benchmarkValidate(b, in, r)
}

func BenchmarkCheckCRC(b *testing.B) {
	for _, size := range []int{10, 1000, 10_000} {
		in := sampleBatch(codec.None, 100, size)
		b.Run(fmt.Sprintf("%dB", len(in)), func(b *testing.B) {
			b.SetBytes(int64(len(in)))
			for b.Loop() {
				if err := in.CheckCRC(); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

func BenchmarkRecords(b *testing.B) {
	for c := codec.None; c <= codec.Zstd; c++ {
		in := sampleBatch(c, 100, 150)
		b.Run(c.String(), func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				it := in.Records(0)
				for it.Next() {
				}
				it.Close()
				if it.Err() != nil {
					b.Fatal(it.Err())
				}
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/100, "ns/record")
		})
	}
}

func BenchmarkStamp(b *testing.B) {
	in := sampleBatch(codec.None, 100, 150)
	r := anyRules
	r.LogAppendTime = true
	b.ReportAllocs()
	for b.Loop() {
		r.NowMs++
		updateHeaderTimestamp(in, &r, 0)
		in.setAttributes(in.Attributes() &^ attrLogAppendTime)
	}
}

func BenchmarkRebuild(b *testing.B) {
	in := sampleBatch(codec.None, 100, 1000)
	for c := codec.Gzip; c <= codec.Zstd; c++ {
		r := anyRules
		r.Recompress, r.Codec = true, c
		b.Run(c.String(), func(b *testing.B) {
			benchmarkValidate(b, in, r)
		})
	}
}
