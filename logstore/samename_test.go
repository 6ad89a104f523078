package logstore

// A file's name can pass to another file while readers and syncs open it by that name.

import (
	"fmt"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// TestRollOfASegmentWithOnlyCorruption leaves no valid batch in the active segment. The next segment must not take its name.
func TestRollOfASegmentWithOnlyCorruption(t *testing.T) {
	const magicAt, recordsAt = 16, 70
	cfg := Config{SegmentBytes: 700, Delete: true, RetentionAge: -1, RetentionBytes: -1}
	large := func() batch.Batch { return plainBatch(1, t0, strings.Repeat("x", 400)) }
	for _, how := range []string{"truncate to it", "truncate after it", "restart", "crash"} {
		for _, at := range []int{magicAt, recordsAt} {
			t.Run(fmt.Sprint(how, at), func(t *testing.T) {
				must := func(err error) {
					t.Helper()
					if err != nil {
						t.Fatal(err)
					}
				}
				disk := vfs.NewMemFS()
				s, l := openLog(t, disk, cfg)
				mustAppend(t, l, large())
				mustAppend(t, l, large())
				if strings.HasPrefix(how, "truncate") {
					mustAppend(t, l, plainBatch(1, t0, "v"))
				}
				l.SetHighWatermark(1)
				must(l.Flush())
				if how == "restart" {
					closeStore(t, s)
				}
				corruptFile(t, disk, l.filePath(logfiles.FileName(1, logfiles.LogSuffix)), func(b []byte) []byte { b[at] ^= 0x40; return b })
				if how == "crash" {
					disk = disk.SimulateCrash(nil, vfs.CrashKeepAll)
				}
				if !strings.HasPrefix(how, "truncate") {
					s, l = openLog(t, disk, cfg)
				}
				l.closeIdleFiles()
				span, err := readSpan(l, 1, 1000, ToEnd)
				if err == nil && span.Len() > 0 {
					t.Fatal("the damaged batch was read")
				}
				switch how {
				case "truncate to it":
					must(l.Truncate(1))
				case "truncate after it":
					must(l.Truncate(2))
				}

				next := large()
				next.SetBaseOffset(l.EndOffset())
				next.SetLeaderEpoch(2)
				must(l.AppendAsFollower(t0, next))
				commitAll(l)
				must(l.AdvanceStartOffset(next.BaseOffset()))
				must(s.ApplyRetention(t0))
				mustAppendWithEpoch(t, l, plainBatch(1, t0, "v"), 2)
				closeStore(t, s)

				_, l = openLog(t, disk, cfg)
				for offset := next.BaseOffset(); offset < next.BaseOffset()+2; offset++ {
					if got := firstBatch(t, l, offset).BaseOffset(); got != offset {
						t.Errorf("a read at %d got the batch at %d", offset, got)
					}
				}
			})
		}
	}
}

func TestOpenThatACompactionOvertakes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewFaultFS(vfs.NewMemFS())
		s, l := openLog(t, disk, compacted)
		defer closeStore(t, s)
		for _, key := range strings.Fields("a a b c d e f g h i") {
			mustAppend(t, l, keyedBatch(t0, 0, "v", key))
		}
		commitAll(l)
		st := l.state.Load()
		seg, p, _, _, _ := l.locateBatchForRead(st, 2, st.end)

		// The reader begins to open the file just before its rename, and goes on when the compacted one has the name.
		// A compaction that waits for the reader never gets there, so the reader also goes on after many yields.
		var began, stall, replaced atomic.Bool
		done := make(chan struct{})
		read := func() {
			defer close(done)
			if f, err := seg.PinDataFile(); err == nil { // After an error, a reader tries the new segments.
				defer f.Unpin()
				b := make(batch.Batch, p.SizeBytes)
				if _, err := f.ReadAt(b, p.Position); err != nil || b.BaseOffset() != 2 {
					t.Errorf("a read at 2 got the batch at %d, and the error %v", b.BaseOffset(), err)
				}
			}
		}
		disk.SetBeforeCallHook(func(c vfs.FileSystemCall) {
			if c.Op == vfs.OpOpen && stall.Swap(false) {
				for i := 0; i < 100_000 && !replaced.Load(); i++ {
					runtime.Gosched()
				}
			}
			if c.Op == vfs.OpRename && strings.HasSuffix(c.To, "00.log.deleted") && !began.Swap(true) {
				stall.Store(true)
				go read()
				for i := 0; i < 100_000 && stall.Load(); i++ { // The reader may have to wait for the rename.
					runtime.Gosched()
				}
			}
		})
		compactNow(s)
		replaced.Store(true)
		<-done
	})
}

func TestSlowReaderThroughThreeCompactions(t *testing.T) {
	s, l := openLog(t, vfs.NewMemFS(), compacted)
	put := func(keys ...int) {
		for _, key := range keys {
			mustAppend(t, l, keyedBatch(t0, 0, "v", fmt.Sprintf("k%02d", key)))
		}
		commitAll(l)
	}
	for key := range 28 {
		put(key)
	}
	var got []int64
	for b, err := range l.Batches(0, 28) {
		if err != nil || len(got) > 0 && b.BaseOffset() <= got[len(got)-1] {
			t.Fatalf("after the offsets %v: an old one, or the error %v", got, err)
		}
		if got = append(got, b.BaseOffset()); len(got) > 1 {
			continue
		}
		for _, keys := range [][]int{{7, 8, 9, 10, 14, 15, 16, 17, 50, 51, 52, 53, 54, 55, 56}, {11, 60, 61, 62, 63, 64, 65, 66, 67, 68}, {12, 70, 71, 72, 73, 74, 75, 76, 77, 78}} {
			put(keys...)
			compactNow(s)
		}
	}
}
