package logstore

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"slices"
	"syscall"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/logstoretest"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/codec"
)

// TestLogIsTheModel runs random operations on a log and on a plain list of batches, and checks that
// all kinds of reads agree. Crashes are like kill -9, so they must lose no written batch.
func TestLogIsTheModel(t *testing.T) {
	slow.Test(t)
	rapid.Check(t, func(rt *rapid.T) {
		disk := vfs.NewMemFS()
		m := &logModel{disk: disk, fs: vfs.NewFaultFS(disk), now: t0, cfg: Config{
			SegmentBytes:       rapid.SampledFrom([]int64{300, 1000, 5000}).Draw(rt, "segment.bytes"),
			IndexIntervalBytes: rapid.SampledFrom([]int64{1, 200, 4096}).Draw(rt, "index.interval.bytes"),
			SegmentIndexBytes:  rapid.SampledFrom([]int64{0, 36}).Draw(rt, "segment.index.bytes"),
			Delete:             true, RetentionAge: -1, ProducerIDExpiry: math.MaxInt64,
		}}
		m.open(rt)
		rt.Repeat(map[string]func(*rapid.T){
			"":          m.compare,
			"append":    m.append,
			"produce":   m.produceWithRetry,
			"replicate": m.replicate,
			"fail":      m.replicateOnFullDisk,
			"truncate":  m.truncate,
			"advance":   m.advanceStartOffset,
			"retain":    m.applyRetention,
			"reopen":    m.reopen,
			"restart":   m.truncateFully,
		})
		if err := m.store.Close(1); err != nil {
			rt.Fatal(err)
		}
		if m.log.onDisk.Load() {
			if err := logstoretest.VerifyPartitionDir(m.disk, m.log.Dir(), false); err != nil {
				rt.Fatal(err)
			}
		}
	})
}

// logModel holds a log together with its expected content.
type logModel struct {
	disk  *vfs.MemFS
	fs    *vfs.FaultFS // Wraps disk.
	cfg   Config
	store *Store
	log   *Log
	now   time.Time

	batches    []batch.Batch
	start, end int64
	epoch      int32
}

func (m *logModel) open(rt *rapid.T) {
	var err error
	if m.store, err = tryOpenStore(m.fs, m.cfg); err != nil {
		rt.Fatal(err)
	}
	var ok bool
	if m.log, ok = m.store.Log("t", 0); !ok {
		if m.log, err = m.store.CreateLog("t", 0, testID, m.cfg); err != nil {
			rt.Fatal(err)
		}
	}
}

// trackBatch records in the model that b was appended to the log.
func (m *logModel) trackBatch(b batch.Batch) {
	m.batches = append(m.batches, bytes.Clone(b))
	m.end = b.NextOffset()
}

func (m *logModel) append(rt *rapid.T) {
	m.now = m.now.Add(time.Duration(rapid.IntRange(-500, 1000).Draw(rt, "later, ms")) * time.Millisecond)
	bl := batch.NewBuilder(batch.HeaderFields{
		ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1, Level: codec.DefaultLevel,
		Codec: rapid.SampledFrom([]codec.Codec{codec.None, codec.LZ4, codec.Zstd}).Draw(rt, "codec"),
	})
	for i := range rapid.IntRange(1, 5).Draw(rt, "records") {
		at := m.now.UnixMilli() + int64(rapid.IntRange(-20, 20).Draw(rt, "record time"))
		bl.Append(at, nil, fmt.Appendf(nil, "%d", i))
	}
	b := bl.Build()
	a, err := m.log.Append(m.now, b, m.epoch, producer.Client)
	if err != nil || a.Base != m.end || a.Last != m.end+int64(b.RecordCount())-1 {
		rt.Fatalf("append at %d: %+v, %v", m.end, a, err)
	}
	m.trackBatch(b)
}

func (m *logModel) produceWithRetry(rt *rapid.T) {
	pid := int64(rapid.IntRange(0, 2).Draw(rt, "producer"))
	next := int32(0)
	for _, e := range m.log.ProducerStates() {
		if e.ProducerID == pid && e.LastSequence >= 0 {
			next = e.LastSequence + 1
		}
	}
	b := producerBatch(pid, 0, next, rapid.IntRange(1, 3).Draw(rt, "records"), false, m.now)
	a, err := m.log.Append(m.now, b, m.epoch, producer.Client)
	if err != nil || a.Duplicate {
		rt.Fatalf("produce: %+v, %v", a, err)
	}
	m.trackBatch(b)
	again, err := m.log.Append(m.now, bytes.Clone(b), m.epoch, producer.Client)
	if err != nil || !again.Duplicate || again.Base != a.Base {
		rt.Fatalf("produce again: %+v, %v", again, err)
	}
}

// replicate appends a leader's batches as a follower. They may have offset gaps and end with a
// partial batch.
func (m *logModel) replicate(rt *rapid.T) {
	sent, whole := m.drawLeaderBatches(rt)
	if err := m.log.AppendAsFollower(m.now, sent); err != nil {
		rt.Fatal(err)
	}
	for _, b := range whole {
		m.trackBatch(b)
	}
}

// replicateOnFullDisk tries a follower append on a full disk. The append must fail, and the model stays unchanged.
func (m *logModel) replicateOnFullDisk(rt *rapid.T) {
	sent, _ := m.drawLeaderBatches(rt)
	m.fs.AddRule(vfs.FaultRule{Op: vfs.OpWrite, Path: "*.log", Err: syscall.ENOSPC, PartialBytes: rapid.IntRange(0, 100).Draw(rt, "written")})
	defer m.fs.ClearRules()
	if err := m.log.AppendAsFollower(m.now, sent); !errors.Is(err, syscall.ENOSPC) {
		rt.Fatalf("append on a full disk: %v", err)
	}
}

// drawLeaderBatches returns the bytes of a random fetch response, and the complete batches in it. The offset
// gap before the first batch may be too wide for one segment.
func (m *logModel) drawLeaderBatches(rt *rapid.T) (sent []byte, whole []batch.Batch) {
	next := m.end + int64(rapid.SampledFrom([]int{0, 0, 0, 1<<31 - 2, 1 << 31, 1 << 33}).Draw(rt, "wide gap"))
	for range rapid.IntRange(1, 3).Draw(rt, "batches") {
		b := plainBatch(rapid.IntRange(1, 3).Draw(rt, "records"), m.now, "replica")
		b.SetBaseOffset(next + int64(rapid.SampledFrom([]int{0, 0, 1, 7}).Draw(rt, "gap")))
		b.SetLeaderEpoch(m.epoch)
		next = b.NextOffset()
		sent = append(sent, b...)
		whole = append(whole, b)
	}
	torn := plainBatch(1, m.now, "torn")
	torn.SetBaseOffset(next)
	return append(sent, torn[:rapid.IntRange(0, len(torn)-1).Draw(rt, "torn")]...), whole
}

func (m *logModel) truncate(rt *rapid.T) {
	to := rapid.Int64Range(m.start, m.end).Draw(rt, "to")
	if err := m.log.Truncate(to); err != nil {
		rt.Fatal(err)
	}
	for n := len(m.batches); n > 0 && m.batches[n-1].LastOffset() >= to; n-- {
		m.batches = m.batches[:n-1]
	}
	m.end = to
	if rapid.Bool().Draw(rt, "lead") {
		m.epoch++
		m.log.AssignEpoch(m.epoch)
		return
	}
	// A follower continues with the batches of its new leader. Their epoch may be older than that of
	// the truncated batches.
	last := int32(0)
	if n := len(m.batches); n > 0 {
		last = m.batches[n-1].LeaderEpoch()
	}
	m.epoch = rapid.Int32Range(last, m.epoch).Draw(rt, "epoch")
}

func (m *logModel) advanceStartOffset(rt *rapid.T) {
	m.log.SetHighWatermark(rapid.Int64Range(m.log.HighWatermark(), m.end).Draw(rt, "high watermark"))
	m.start = rapid.Int64Range(m.start, m.log.HighWatermark()).Draw(rt, "start")
	if err := m.log.AdvanceStartOffset(m.start); err != nil {
		rt.Fatal(err)
	}
}

func (m *logModel) applyRetention(rt *rapid.T) {
	m.cfg.RetentionBytes = int64(rapid.IntRange(1, 3000).Draw(rt, "retention.bytes"))
	m.log.SetConfig(m.cfg)
	if _, err := m.log.ApplyRetention(m.now); err != nil {
		rt.Fatal(err)
	}
	if s := m.log.LocalStartOffset(); s < m.start || s > m.log.HighWatermark() {
		rt.Fatalf("start went from %d to %d, high watermark %d", m.start, s, m.log.HighWatermark())
	}
	m.start = m.log.LocalStartOffset()
	if rapid.Bool().Draw(rt, "maintain") {
		m.now = m.now.Add(10 * time.Minute)
		if err := m.store.RunMaintenance(m.now); err != nil {
			rt.Fatal(err)
		}
		m.start = m.log.LocalStartOffset()
	}
}

// reopen closes the store cleanly, or not, and opens it again.
func (m *logModel) reopen(rt *rapid.T) {
	hw := m.log.HighWatermark()
	if rapid.Bool().Draw(rt, "clean") {
		if err := m.store.Close(1); err != nil {
			rt.Fatal(err)
		}
	} else {
		if err := m.store.CloseWithoutFlush(); err != nil {
			rt.Fatal(err)
		}
		hw, m.start = 0, 0 // The checkpoints of both offsets may not have been written.
	}
	m.open(rt)
	m.start = max(m.start, m.log.LocalStartOffset())
	// A truncation inside a batch leaves an offset gap at the end of the log, and a restart forgets
	// that gap. The exception is an empty active segment that starts in the gap. It exists if the
	// truncation removed all batches after a wide gap.
	was := m.end
	if n := len(m.batches); n > 0 {
		m.end = max(m.batches[n-1].NextOffset(), m.start)
	} else {
		m.end = m.start
	}
	if base := m.log.state.Load().activeSegment().BaseOffset(); base <= was {
		m.end = max(m.end, base)
	}
	if got := m.log.HighWatermark(); got < min(hw, m.end) {
		rt.Fatalf("high watermark fell from %d to %d", hw, got)
	}
}

func (m *logModel) truncateFully(rt *rapid.T) {
	if rapid.IntRange(0, 9).Draw(rt, "really") != 0 {
		return
	}
	at := rapid.Int64Range(0, m.end+10).Draw(rt, "start anew at")
	if err := m.log.TruncateFully(at); err != nil {
		rt.Fatal(err)
	}
	m.batches, m.start, m.end = nil, at, at
}

// compare checks the log's offsets, batches, leader epochs, reads and timestamp lookups against the
// model.
func (m *logModel) compare(rt *rapid.T) {
	l := m.log
	if l.LocalStartOffset() != m.start || l.EndOffset() != m.end {
		rt.Fatalf("log [%d, %d), want [%d, %d)", l.LocalStartOffset(), l.EndOffset(), m.start, m.end)
	}
	i := slices.IndexFunc(m.batches, func(b batch.Batch) bool { return b.LastOffset() >= m.start })
	want := m.batches
	if i < 0 {
		want = nil
	} else {
		want = want[i:]
	}
	var got []batch.Batch
	for b, err := range l.Batches(m.start, math.MaxInt64) {
		if err != nil {
			rt.Fatal(err)
		}
		got = append(got, bytes.Clone(b))
	}
	if !slices.EqualFunc(got, want, func(a, b batch.Batch) bool { return bytes.Equal(a, b) }) {
		rt.Fatalf("%d batches, want %d", len(got), len(want))
	}
	for _, b := range want {
		if at := max(b.BaseOffset(), m.start); l.EpochForOffset(at) != b.LeaderEpoch() {
			rt.Fatalf("epoch at %d is %d, the batch bears %d; history %v", at, l.EpochForOffset(at), b.LeaderEpoch(), l.mu.epochs)
		}
	}
	m.compareRead(rt, want)
	m.compareTimestampLookups(rt, want)
}

// compareRead checks one read with a random offset, size limit and upper bound.
func (m *logModel) compareRead(rt *rapid.T, want []batch.Batch) {
	l := m.log
	from := rapid.Int64Range(m.start, m.end).Draw(rt, "from")
	limit := rapid.SampledFrom([]int{0, 1, 100, 500, 1 << 20}).Draw(rt, "max bytes")
	q := ReadRequest{From: from, MaxBytes: limit, MinOne: true, UpTo: rapid.SampledFrom([]ReadLimit{ToEnd, ToHighWatermark, ToLastStable}).Draw(rt, "up to")}
	v := l.View()
	defer v.Release()
	upTo := v.Offset(q.UpTo)
	span, err := v.Read(q)
	if err != nil {
		rt.Fatal(err)
	}
	defer span.Release()
	got := make([]byte, span.Len())
	if err := span.CopyTo(got); err != nil {
		rt.Fatal(err)
	}
	i := slices.IndexFunc(want, func(b batch.Batch) bool { return b.LastOffset() >= from })
	if i < 0 || from >= upTo || want[i].BaseOffset() >= upTo {
		if len(got) > 0 {
			rt.Fatalf("read at %d up to %d gave %d bytes", from, upTo, len(got))
		}
		return
	}
	all := slices.Concat(want[i:]...)
	if !bytes.HasPrefix(all, got) {
		rt.Fatalf("read at %d is not what was appended", from)
	}
	if whole := len(want[i]); want[i].NextOffset() <= upTo && len(got) < whole || len(got) > max(limit, whole) {
		rt.Fatalf("read at %d, limit %d, gave %d bytes; the first batch has %d", from, limit, len(got), whole)
	}
}

// compareTimestampLookups checks the lookup of a random timestamp and of the maximum timestamp.
func (m *logModel) compareTimestampLookups(rt *rapid.T, want []batch.Batch) {
	type rec struct{ offset, ts int64 }
	var all []rec
	for _, b := range want {
		it := b.Records(1 << 20)
		for it.Next() {
			all = append(all, rec{it.Offset(), it.Timestamp()})
		}
		it.Close()
	}
	ts := t0.UnixMilli() + int64(rapid.IntRange(-1000, 10000).Draw(rt, "timestamp"))
	f, ok, err := m.log.OffsetByTime(ts)
	i := slices.IndexFunc(all, func(r rec) bool { return r.ts >= ts && r.offset >= m.start })
	if err != nil || ok != (i >= 0) || ok && (f.Offset != all[i].offset || f.TimestampMs != all[i].ts) {
		rt.Fatalf("timestamp %d: %+v %v %v, want record %d of %v", ts, f, ok, err, i, all)
	}
	if len(all) == 0 || m.start > want[0].BaseOffset() || m.log.state.Load().segments[0].BaseOffset() < m.start {
		return // The maximum may be below the start offset, and Kafka still returns it then.
	}
	newest := slices.MaxFunc(all, func(a, b rec) int { return int(a.ts - b.ts) }).ts
	i = slices.IndexFunc(all, func(r rec) bool { return r.ts == newest })
	f, ok, err = m.log.OffsetOfMaxTimestamp()
	if err != nil || !ok || f.Offset != all[i].offset || f.TimestampMs != newest {
		rt.Fatalf("newest timestamp: %+v %v %v, want %v", f, ok, err, all[i])
	}
}
