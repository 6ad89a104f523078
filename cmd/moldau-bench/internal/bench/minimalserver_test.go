package bench

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

// startMinimalServer runs a MinimalServer until the test ends. It returns the server as a benchmark target,
// and its data directory.
func startMinimalServer(t *testing.T) (TargetBroker, string) {
	t.Helper()
	dir := t.TempDir()
	f, err := NewMinimalServer("127.0.0.1:0", dir, slog.New(slog.NewTextHandler(t.Output(), nil)))
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- f.Serve(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return TargetBroker{Bootstrap: []string{f.listener.Addr().String()}, Partitions: 3}, dir
}

// TestDriversAgainstFloor runs the produce, consume and end-to-end benchmarks against the minimal
// server. It checks the numbers of records, bytes and latency samples that they report.
func TestDriversAgainstFloor(t *testing.T) {
	slow.Test(t)
	target, dir := startMinimalServer(t)
	target.PID = os.Getpid()
	for name, tc := range map[string]struct {
		drive          func(ctx context.Context, t TargetBroker) (Result, error)
		records, bytes int64
		samples        uint64
	}{
		"produce": {func(ctx context.Context, t TargetBroker) (Result, error) {
			return MeasureProduce(ctx, t, ProduceConfig{RecordBytes: 100, Acks: -1, Connections: 3, Count: 5000})
		}, 5000, 500_000, 313},
		"produce one by one with acks 1": {func(ctx context.Context, t TargetBroker) (Result, error) {
			return MeasureProduce(ctx, t, ProduceConfig{RecordBytes: 100, Acks: 1, OneByOne: true, Count: 50})
		}, 50, 5000, 50},
		"produce with fsync": {func(ctx context.Context, t TargetBroker) (Result, error) {
			t.TopicConfigs = map[string]string{"flush.messages": "1"}
			return MeasureProduce(ctx, t, ProduceConfig{RecordBytes: 100, Acks: -1, OneByOne: true, Connections: 2, Count: 10})
		}, 10, 1000, 10},
		"two consume compressed": {func(ctx context.Context, t TargetBroker) (Result, error) {
			return MeasureConsume(ctx, t, ConsumeConfig{Consumers: 2, Fill: ProduceConfig{RecordBytes: 1000, Acks: -1, Compression: "zstd", Count: 999}})
		}, 2 * (999 + 3), 2 * (999*1000 + 3*int64(len("first"))), 0},
		"consume by sendfile": {func(ctx context.Context, t TargetBroker) (Result, error) {
			return MeasureConsume(ctx, t, ConsumeConfig{Fill: ProduceConfig{RecordBytes: 10_000, Acks: -1, Count: 400}})
		}, 400 + 3, 400*10_000 + 3*int64(len("first")), 0},
		"end to end": {func(ctx context.Context, t TargetBroker) (Result, error) {
			return MeasureEndToEndLatency(ctx, t, EndToEndLatencyConfig{RecordBytes: 100, RatePerSecond: 200, Duration: 200 * time.Millisecond, Acks: -1})
		}, 240, 24_000, 40},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			defer cancel()
			r, err := tc.drive(ctx, target)
			if err != nil {
				t.Fatal(err)
			}
			if r.Records != tc.records || r.Bytes != tc.bytes || r.Elapsed <= 0 || r.Broker == nil {
				t.Errorf("%+v, want %d records of %d bytes", r, tc.records, tc.bytes)
			}
			if l := r.Latency; l.Samples < max(tc.samples, 1) || l.P50 <= 0 || l.P999 < l.P50 || l.Max < l.P999 {
				t.Errorf("latency %+v, want %d samples", l, tc.samples)
			}
		})
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("topics were not deleted: %v, %v", left, err)
	}
}

// TestFloorKeepsOrderAndBytes checks that the minimal server returns the produced records unchanged
// and in order.
func TestFloorKeepsOrderAndBytes(t *testing.T) {
	target, _ := startMinimalServer(t)
	target.Partitions = 1
	topic, remove, err := target.ensureTopic(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer remove()
	cl, err := target.newClient(kgo.DefaultProduceTopic(topic), kgo.ConsumeTopics(topic))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.CloseAllowingRebalance()
	values := generatePayloads(3000, 7)
	for _, v := range values {
		cl.Produce(t.Context(), &kgo.Record{Value: v}, nil)
	}
	if err := cl.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	for seen := 0; seen < len(values); {
		got := cl.PollFetches(t.Context())
		if err := got.Err(); err != nil {
			t.Fatal(err)
		}
		got.EachRecord(func(rec *kgo.Record) {
			if rec.Offset != int64(seen) || string(rec.Value) != string(values[seen]) {
				t.Fatalf("record %d differs", rec.Offset)
			}
			seen++
		})
	}
}

// TestFloorRefusesCorruption checks that the minimal server rejects a batch that is truncated or has a
// corrupt byte. The test skips the base offset and the leader epoch, which are not validated.
func TestFloorRefusesCorruption(t *testing.T) {
	good := make([]byte, batchHeaderLen)
	good[batchMagicAt] = 2
	good[batchLengthAt+3] = batchHeaderLen - batchLengthFrom
	binary.BigEndian.PutUint32(good[batchCRCAt:], crc32.Checksum(good[batchCheckedAt:], castagnoli))
	p := &minimalServerPartition{path: filepath.Join(t.TempDir(), "x.log")}
	defer p.close()
	const leaderEpochAt = 12
	for i := batchLengthAt; i < len(good); i++ {
		if leaderEpochAt <= i && i < batchMagicAt {
			continue
		}
		bad := bytes.Clone(good)
		bad[i] ^= 0x40
		if _, err := p.appendBatch(bad); !errors.Is(err, errBadBatch) {
			t.Errorf("a batch damaged at byte %d: %v", i, err)
		}
	}
	if _, err := p.appendBatch(good[:batchHeaderLen-1]); !errors.Is(err, errBadBatch) {
		t.Errorf("half a batch: %v", err)
	}
	if base, err := p.appendBatch(good); base != 0 || err != nil || p.endOffset() != 1 {
		t.Errorf("the batch itself goes to %d (end %d): %v", base, p.endOffset(), err)
	}
}

func TestBudget(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	b, err := newRecordBudget(ctx, 0, runStopCondition{count: 20})
	if err != nil {
		t.Fatal(err)
	}
	var got []int64
	for n := b.reserveRecords(16); n > 0; n = b.reserveRecords(16) {
		got = append(got, n)
	}
	if len(got) != 2 || got[0] != 16 || got[1] != 4 || b.reserveRecords(1) != 0 {
		t.Errorf("20 records are handed out as %v", got)
	}
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		b, err := newRecordBudget(ctx, 0, runStopCondition{duration: time.Hour})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Hour - 1)
		if b.reserveRecords(16) != 16 {
			t.Error("ends before its time")
		}
		synctest.Sleep(time.Nanosecond)
		if b.reserveRecords(16) != 0 {
			t.Error("goes on after its time")
		}
	})
}

// TestBudgetOfCPU checks that a record budget with a CPU limit ends only after this process has used
// that much CPU time.
func TestBudgetOfCPU(t *testing.T) {
	start, err := readCPUTime(os.Getpid())
	if err != nil {
		t.Skip("only Linux tells the CPU time of a process: ", err)
	}
	const spend = 20 * time.Millisecond
	b, err := newRecordBudget(t.Context(), os.Getpid(), runStopCondition{cpu: spend})
	if err != nil {
		t.Fatal(err)
	}
	for b.reserveRecords(1) == 1 {
	}
	if end, err := readCPUTime(os.Getpid()); err != nil || end-start < spend {
		t.Errorf("ends after %v of CPU time, want %v (%v)", end-start, spend, err)
	}
}
