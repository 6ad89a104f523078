package logstore

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/logstore/logstoretest"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// testdata/old-formats/OldFormats.java says what the segment of these tests holds.
const (
	oldFormatsEnd  = 80
	oldFormatsTime = 1_500_000_000_000
)

var oldFormatsConfig = Config{Compact: true, IndexIntervalBytes: 150, MinCleanableRatio: -1, RetentionAge: -1, DeleteRetention: time.Hour}

func oldFormatsSegment(t testing.TB) []byte {
	t.Helper()
	b, err := os.ReadFile("testdata/old-formats/00000000000000000000.log")
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// oldFormatsRecords returns the records of that segment, in the form of describeRecords.
func oldFormatsRecords() (all []string) {
	for n := range int64(oldFormatsEnd) {
		ts, value := oldFormatsTime+n, fmt.Sprint("v", n)
		switch {
		case n < 20:
			ts = batch.NoTimestamp
		case n >= 60:
			ts = oldFormatsTime + n/5*5 + 4
		}
		if n == 25 || n == 66 {
			value = "null"
		}
		if n%5 != 2 {
			all = append(all, fmt.Sprintf("%d k%d=%s %d %s", n, n%7, value, ts, []string{"none", "gzip", "snappy", "lz4"}[n/5%4]))
		}
	}
	return all
}

func describeRecords(t *testing.T, l *Log) (all []string) {
	t.Helper()
	for b, err := range l.Batches(0, math.MaxInt64) {
		if err != nil {
			t.Fatal(err)
		}
		it := b.Records(0)
		for it.Next() {
			value := it.Record().Value
			if value == nil {
				value = []byte("null")
			}
			all = append(all, fmt.Sprintf("%d %s=%s %d %s", it.Offset(), it.Record().Key, value, it.Timestamp(), b.Codec()))
		}
		if it.Close(); it.Err() != nil {
			t.Fatal(it.Err())
		}
	}
	return all
}

// replicateOldFormats returns a log that has copied the segment from a leader.
func replicateOldFormats(t *testing.T, disk vfs.FS) (*Store, *Log) {
	t.Helper()
	s, l := openLog(t, disk, oldFormatsConfig)
	if err := l.AppendAsFollower(t0, oldFormatsSegment(t)); err != nil {
		t.Fatal(err)
	}
	commitAll(l)
	return s, l
}

// storedAt returns the position and the bytes of the message or batch that a read at the offset must begin with.
func storedAt(t *testing.T, in []byte, offset int64) (int, []byte) {
	t.Helper()
	for rest := in; ; {
		h, after, err := batch.ParseStoredHeader(rest)
		if err != nil {
			t.Fatal(err)
		}
		if h.LastOffset() >= offset {
			return len(in) - len(rest), rest[:h.Size()]
		}
		rest = after
	}
}

func TestOldFormatsAreServed(t *testing.T) {
	want := oldFormatsSegment(t)
	for name, stop := range map[string]func(testing.TB, *Store){"after a clean stop": closeStore, "after a crash": closeWithoutFlush, "as copied": nil} {
		t.Run(name, func(t *testing.T) {
			disk := vfs.NewMemFS()
			s, l := replicateOldFormats(t, disk)
			if stop != nil {
				stop(t, s)
				s, l = openLog(t, disk, oldFormatsConfig)
			}
			if diff := cmp.Diff(oldFormatsRecords(), describeRecords(t, l)); diff != "" {
				t.Error(diff)
			}
			for offset := range int64(oldFormatsEnd) {
				span, err := readSpan(l, offset, 1, ToEnd)
				if _, stored := storedAt(t, want, offset); err != nil || !bytes.Equal(spanBytes(t, span), stored) {
					t.Errorf("a read at %d returns other bytes than were stored: %v", offset, err)
				}
				span.Release()
			}
			for ts, offset := range map[int64]int64{0: 20, oldFormatsTime + 27: 28, oldFormatsTime + 66: 65} {
				if got, ok, err := l.OffsetByTime(ts); !ok || err != nil || got.Offset != offset {
					t.Errorf("time %d is at %+v, %v, want offset %d", ts, got, err, offset)
				}
			}
			_, follower := openLog(t, vfs.NewMemFS(), oldFormatsConfig)
			if err := copyLog(t, l, follower); err != nil || follower.state.Load().end != l.state.Load().end {
				t.Errorf("the follower ends at %v, the leader at %v: %v", follower.state.Load().end, l.state.Load().end, err)
			}
			closeStore(t, s)
			if err := logstoretest.VerifyPartitionDir(disk, l.Dir(), false); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestOldFormatsAreTruncatedByMessage(t *testing.T) {
	for _, to := range []int64{4, 8, 28, 61} {
		_, l := replicateOldFormats(t, vfs.NewMemFS())
		pos, _ := storedAt(t, oldFormatsSegment(t), to)
		if err := l.Truncate(to); err != nil || l.state.Load().end.Position != int64(pos) {
			t.Errorf("after a truncation to %d the log ends at %v, want byte %d: %v", to, l.state.Load().end, pos, err)
		}
	}
}

func TestCompactionConvertsOldFormats(t *testing.T) {
	all := oldFormatsRecords()
	pos, _ := storedAt(t, oldFormatsSegment(t), 5)
	for name, c := range map[string]struct {
		stored []byte
		want   []string
	}{
		"older values are removed": {oldFormatsSegment(t), slices.Concat(all[56:57], all[58:])},
		"nothing is to be removed": {oldFormatsSegment(t)[:pos], all[:4]},
	} {
		t.Run(name, func(t *testing.T) {
			s, l := openLog(t, vfs.NewMemFS(), oldFormatsConfig)
			if err := errors.Join(l.AppendAsFollower(t0, c.stored), l.roll(t0, l.EndOffset())); err != nil {
				t.Fatal(err)
			}
			commitAll(l)
			compactNow(s)
			if diff := cmp.Diff(c.want, describeRecords(t, l)); diff != "" {
				t.Error(diff)
			}
			readToEnd(t, l, 0, 1<<20) // It accepts only format 2.
		})
	}
}

// TestUnreadableOldMessageIsACorruptRange corrupts each byte of three messages, except for their
// offsets. Behind the part that the sums cover, that costs only the message.
func TestUnreadableOldMessageIsACorruptRange(t *testing.T) {
	good := oldFormatsSegment(t)
	for first, next := range map[int64]int64{3: 4, 10: 15, 25: 30} {
		pos, stored := storedAt(t, good, first)
		for at := pos + 8; at < pos+len(stored); at++ {
			disk := fixedBootIDFS{vfs.NewMemFS()}
			s, l := replicateOldFormats(t, disk)
			closeWithoutFlush(t, s)
			corruptFile(t, disk, l.state.Load().segments[0].DataFilePath(), func(b []byte) []byte { b[at] ^= 0x11; return b })
			_, l = openLog(t, disk, oldFormatsConfig)
			if d := l.Corruption(); d == nil || d.From > first || d.To < next || at >= pos+21 && (d.From < first-1 || d.To != next) || l.EndOffset() != oldFormatsEnd {
				t.Fatalf("byte %d of message %d: damage %v, end %d", at-pos, first, d, l.EndOffset())
			}
			_, follower := openLog(t, vfs.NewMemFS(), oldFormatsConfig)
			harmed := slices.Clone(stored)
			harmed[at-pos] ^= 0x11
			if _ = follower.AppendAsFollower(t0, harmed); follower.EndOffset() != 0 {
				t.Fatalf("byte %d of message %d: a follower has copied the damage", at-pos, first)
			}
		}
	}
}
