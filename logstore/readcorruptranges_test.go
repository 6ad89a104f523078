package logstore

import (
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// These tests let readers meet corruption.

// TestKnownCorruptRangeIsNeverServed harms batches that this process has written. A reader
// can get into the corrupt range without passing its first byte: by the positions of the newest batches, or by the index.
func TestKnownCorruptRangeIsNeverServed(t *testing.T) {
	for _, shortcut := range []string{"recent batches", "index"} {
		t.Run(shortcut, func(t *testing.T) {
			disk := vfs.NewMemFS()
			_, l := openLog(t, disk, Config{SegmentBytes: 1 << 20, IndexIntervalBytes: 1, RetentionAge: -1})
			for range 6 {
				if _, err := l.Append(t0, plainBatch(1, t0, "v"), 1, 0); err != nil {
					t.Fatal(err)
				}
			}
			l.SetHighWatermark(math.MaxInt64)
			for _, f := range readValidBatches(t, l)[2:4] {
				modifyFile(t, disk, l.filePath(logfiles.FileName(0, logfiles.LogSuffix)), func(file vfs.File) error {
					_, err := file.WriteAt([]byte("w"), f.position+int64(len(f.bytes))-2)
					return err
				})
			}
			if scrubAll(t, l); len(l.CorruptRanges()) != 1 {
				t.Fatalf("the holes are %+v", l.CorruptRanges())
			}
			if shortcut == "index" {
				l.mu.recent.clear()
			}
			for offset := range int64(6) {
				span, err := readSpan(l, offset, 1, ToEnd)
				_, refused := errors.AsType[*CorruptRangeError](err)
				if want := offset == 2 || offset == 3; refused != want || want != (span.Len() == 0) {
					t.Errorf("a read at offset %d returns %d bytes and the error %v", offset, span.Len(), err)
				}
				span.Release()
			}
		})
	}
}

// TestReadLooksAtSealedSegment changes the length of a batch that is still among the newest, in a segment that is no
// longer the active one. As in Kafka, the read must notice it.
func TestReadLooksAtSealedSegment(t *testing.T) {
	disk := vfs.NewMemFS()
	_, l := openLog(t, disk, Config{SegmentBytes: 200, IndexIntervalBytes: 4096, RetentionAge: -1})
	for range 6 {
		if _, err := l.Append(t0, plainBatch(1, t0, "v"), 1, 0); err != nil {
			t.Fatal(err)
		}
	}
	modifyFile(t, disk, l.filePath(logfiles.FileName(0, logfiles.LogSuffix)), func(file vfs.File) error {
		_, err := file.WriteAt(make([]byte, 4), 8)
		return err
	})
	span, err := readSpan(l, 0, 1<<20, ToEnd)
	defer span.Release()
	if _, refused := errors.AsType[*CorruptRangeError](err); !refused {
		t.Errorf("the read returns %d bytes and the error %v", span.Len(), err)
	}
}

// After a gap, a batch that overlaps the next one may be right. The corrupt range must have the true offsets of the other one.
func TestFlippedOffsetAfterAGap(t *testing.T) {
	for _, c := range []struct {
		bases        []int64 // The third one loses a bit. The second batch has three records.
		bit          byte
		corruptRange [2]int64
	}{{[]int64{0, 2, 5, 6}, 4, [2]int64{5, 6}}, {[]int64{0, 10, 13, 14}, 8, [2]int64{13, 14}}} {
		disk := vfs.NewMemFS()
		_, l := openLog(t, disk, Config{Compact: true})
		for i, base := range c.bases {
			b := plainBatch([]int{1, 3, 1, 1}[i], t0, "value")
			b.SetBaseOffset(base)
			b.SetLeaderEpoch(0)
			mustReplicate(t, l, b)
		}
		at := readValidBatches(t, l)[2].position
		overwrite(t, disk, l.filePath(logfiles.FileName(0, logfiles.LogSuffix)), at+7, []byte{byte(c.bases[2]) ^ c.bit})
		_, err := l.Scrub(0, ScrubOptions{})
		if d := l.Corruption(); err != nil || d == nil || [2]int64{d.From, d.To} != c.corruptRange {
			t.Errorf("with the offsets %v, the damage is %v: %v", c.bases, d, err)
		}
	}
}

// Zeros that end behind the offset of a batch leave its checksum right.
func TestZeroedOffsetIsNotTheFirst(t *testing.T) {
	for _, last := range []int{2, 3} {
		disk := vfs.NewMemFS()
		_, l := openLog(t, disk, Config{})
		appendCopies(t, l, 4, plainBatch(1, t0, "value"))
		overwrite(t, disk, l.filePath(logfiles.FileName(0, logfiles.LogSuffix)), 0, make([]byte, readValidBatches(t, l)[last].position+8))
		_, err := l.Scrub(0, ScrubOptions{})
		if d := l.Corruption(); err != nil || d == nil || d.From != 0 || d.To != int64(last+1) {
			t.Errorf("with zeros up to the batch %d, the damage is %v: %v", last, d, err)
		}
	}
}

// The cleaner has not seen the segment, and this process has written it, so nothing has checked it.
func TestFlippedOffsetIsNoGapOfCompaction(t *testing.T) {
	disk, config := vfs.NewMemFS(), corruptLogConfig
	config.Compact = true
	_, l := openLog(t, disk, config)
	for range 3 {
		mustAppend(t, l, plainBatch(1, t0, "v"))
	}
	fillSegments(t, l, 2)
	overwrite(t, disk, l.filePath(logfiles.FileName(0, logfiles.LogSuffix)), readValidBatches(t, l)[1].position+7, []byte{1 + 4})
	span, err := readSpan(l, 1, 1, ToEnd)
	if span.Release(); l.Corruption() == nil {
		t.Errorf("a reader gets the batch at a wrong offset, and the error %v", err)
	}
}

func TestSearchByTimePassesNoCorruption(t *testing.T) {
	for name, harm := range map[string]struct {
		at   int64
		data []byte
	}{"a lower time": {40, []byte{0}}, "zeros": {0, make([]byte, 30)}} {
		disk := vfs.NewMemFS()
		_, l := openLog(t, disk, corruptLogConfig)
		for i := range 3 {
			mustAppend(t, l, plainBatch(1, t0.Add(time.Duration(i)*time.Hour), "v"))
		}
		overwrite(t, disk, l.filePath(logfiles.FileName(0, logfiles.LogSuffix)), readValidBatches(t, l)[1].position+harm.at, harm.data)
		if f, _, err := l.OffsetByTime(t0.Add(time.Hour).UnixMilli()); l.Corruption() == nil || err == nil {
			t.Errorf("%s: the search finds %v", name, f)
		}
	}
}

func TestSearchByTimeGivesNoFlippedOffset(t *testing.T) {
	const records = 20
	for want := range int64(records) {
		for bit := range 8 {
			disk := vfs.NewMemFS()
			_, l := openLog(t, disk, corruptLogConfig)
			for i := range records {
				mustAppend(t, l, plainBatch(1, t0.Add(time.Duration(i)*time.Second), "v"))
			}
			st := l.state.Load()
			seg := st.segments[st.segmentIndexOf(want)]
			p, _, _ := seg.FindBatchByOffset(want, seg.Size())
			overwrite(t, disk, seg.DataFilePath(), p.Position+7, []byte{byte(want) ^ 1<<bit})
			search := func() (TimestampAndOffset, bool, error) {
				return l.OffsetByTime(t0.Add(time.Duration(want) * time.Second).UnixMilli())
			}
			if want == records-1 && bit%2 == 0 {
				search = l.OffsetOfMaxTimestamp
			}
			if f, _, err := search(); err == nil {
				t.Errorf("bit %d of offset %d: the search finds %v", bit, want, f)
			}
		}
	}
}

func TestBatchesBeginAtTheirOffsetAfterACorruptHeader(t *testing.T) {
	stopped := newStoppedLog(t, true)
	for _, want := range stopped.batches[1:4] {
		s, l := stopped.open(t, 0, func(b []byte) []byte {
			b[23] ^= 1 // The first batch seems to have millions of records.
			return b
		})
		for b, err := range l.Batches(want.base, want.base+1) {
			if err != nil {
				t.Errorf("from offset %d: %v", want.base, err)
			} else if b.BaseOffset() != want.base {
				t.Errorf("from offset %d: got the batch at %d", want.base, b.BaseOffset())
			}
		}
		closeStore(t, s)
	}
}

// The backup and the coordinators get the right batches or an error, wherever they begin and end.
func TestBatchesPassNoFlippedOffset(t *testing.T) {
	slow.Test(t)
	const count = 24
	for _, isCompacted := range []bool{false, true} {
		for corrupt := range int64(count) {
			for bit := range 7 {
				for _, r := range [][2]int64{{0, count}, {0, corrupt}, {corrupt, count}, {0, corrupt + 1}, {corrupt, corrupt + 1}} {
					disk := vfs.NewMemFS()
					s, l := openLog(t, disk, Config{Compact: isCompacted, SegmentBytes: 1000})
					for i := range count {
						mustAppend(t, l, plainBatch(1, t0, fmt.Sprintf("<%02d>", i)))
					}
					st := l.state.Load()
					seg := st.segments[st.segmentIndexOf(corrupt)]
					at := (corrupt - seg.BaseOffset()) * int64(len(plainBatch(1, t0, "<00>")))
					overwrite(t, disk, seg.DataFilePath(), at+7, []byte{byte(corrupt) ^ 1<<bit})
					next := r[0]
					for b, err := range l.Batches(r[0], r[1]) {
						if _, isCorrupt := errors.AsType[*CorruptRangeError](err); isCorrupt {
							next = r[1]
						} else if next++; err != nil || b.NextOffset() != next || !strings.Contains(string(b), fmt.Sprintf("<%02d>", next-1)) {
							next = -1
							break
						}
					}
					if closeWithoutFlush(t, s); next != r[1] {
						t.Fatalf("compacted %v, bit %d of offset %d: a reader of %v gets a wrong batch, or lacks one", isCompacted, bit, corrupt, r)
					}
				}
			}
		}
	}
}

// A search for an offset first meets the earlier batch whose flipped bit gives it just that offset.
func TestReadersGetNoBatchInPlaceOfAnother(t *testing.T) {
	const count = 24
	config := Config{IndexIntervalBytes: 20000}
	value := func(offset int64) string { return fmt.Sprintf("<%02d>%s", offset, strings.Repeat("v", 6000)) } // Several chunks.
	readers := map[string]func(l *Log, from int64) ([]byte, error){
		"Read": func(l *Log, from int64) ([]byte, error) {
			span, err := readSpan(l, from, 1, ToEnd)
			defer span.Release()
			if err != nil {
				return nil, err
			}
			return spanBytes(t, span), nil
		},
		"Batches": func(l *Log, from int64) ([]byte, error) {
			for b, err := range l.Batches(from, from+1) {
				return slices.Clone(b), err
			}
			return nil, nil
		},
	}
	for name, read := range readers {
		for _, topic := range []string{"t", metadataTopic} {
			for corrupt := range int64(count) {
				for bit := range 3 {
					from := corrupt ^ 1<<bit
					if from < corrupt || topic == metadataTopic && name == "Read" { // The quorum reads only with Batches.
						continue
					}
					disk := vfs.NewMemFS()
					s, l := openLog(t, disk, config)
					if topic == metadataTopic {
						var err error
						if l, err = s.OpenMetadataLog(config); err != nil {
							t.Fatal(err)
						}
					}
					for i := range int64(count) {
						mustAppend(t, l, plainBatch(1, t0, value(i)))
					}
					l.mu.recent.clear()
					overwrite(t, disk, l.filePath(logfiles.FileName(0, logfiles.LogSuffix)), corrupt*int64(len(plainBatch(1, t0, value(0))))+7, []byte{byte(from)})
					if b, err := read(l, from); err == nil && !strings.Contains(string(b), value(from)) {
						t.Errorf("%s of %s: batch %d has the offset %d, and a reader of that offset gets neither the right batch nor an error", name, topic, corrupt, from)
					}
					closeWithoutFlush(t, s)
				}
			}
		}
	}
}

// A check for an earlier gap must not pass for one of a batch whose offset was lowered into that range.
func TestBatchesPassNoLoweredOffsetBehindAGap(t *testing.T) {
	disk := vfs.NewMemFS()
	_, l := openLog(t, disk, Config{Compact: true})
	offsets := []int64{0, 2, 3, 4, 5, 6, 7, 8, 9}
	for _, offset := range offsets {
		b := plainBatch(1, t0, "v")
		b.SetBaseOffset(offset)
		mustReplicate(t, l, b)
	}
	overwrite(t, disk, l.filePath(logfiles.FileName(0, logfiles.LogSuffix)), int64(7*len(plainBatch(1, t0, "v"))+7), []byte{0})
	var got []int64
	for b, err := range l.Batches(0, 10) {
		if err == nil {
			got = append(got, b.BaseOffset())
		}
	}
	if len(got) > 7 || !slices.Equal(got, offsets[:len(got)]) || l.Corruption() == nil {
		t.Errorf("a reader gets the offsets %v, and the damage is %v", got, l.Corruption())
	}
}

// A second reader finds the corruption at each read of the file by the first one in turn.
func TestReaderThatIsOvertakenMeetsTheCorruptRange(t *testing.T) {
	read := func(l *Log) error {
		v := l.View()
		defer v.Release()
		span, err := v.Read(ReadRequest{From: 1, UpTo: ToEnd, MaxBytes: 1000})
		span.Release()
		return err
	}
	search := func(l *Log) error {
		_, _, err := l.OffsetByTime(t0.UnixMilli() + 1)
		return err
	}
	for name, first := range map[string]func(*Log) error{"a read": read, "a search": search} {
		for field, position := range map[string]int{"offset": 7, "magic": 16} {
			for turn, reads := 1, 1; turn <= reads; turn++ {
				mem := vfs.NewMemFS()
				s, l := openLog(t, mem, corruptLogConfig)
				for i := range int32(4) {
					if _, err := l.Append(t0, producerBatch(1, 0, i, 1, false, t0.Add(time.Duration(i)*time.Millisecond)), 1, 0); err != nil {
						t.Fatal(err)
					}
				}
				closeStore(t, s)
				disk, path := vfs.NewFaultFS(mem), l.Dir()+"/"+logfiles.FileName(0, logfiles.LogSuffix)
				_, l = openLog(t, disk, corruptLogConfig)
				setByte(t, mem, path, len(producerBatch(1, 0, 0, 1, false, t0))+position, 9)
				reads = 0
				disk.SetBeforeCallHook(func(c vfs.FileSystemCall) {
					if c.Op == vfs.OpRead && c.Path == path {
						if reads++; reads == turn {
							_ = read(l)
						}
					}
				})
				if _, ok := errors.AsType[*CorruptRangeError](first(l)); !ok || reads == 0 {
					t.Errorf("%s passes a wrong %s if it is overtaken at its read %d", name, field, turn)
				}
			}
		}
	}
}

// setByte changes a byte of a file that may be open.
func setByte(t *testing.T, disk vfs.FS, path string, position int, value byte) {
	t.Helper()
	file, err := disk.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	_, err = file.WriteAt([]byte{value}, int64(position))
	if err = errors.Join(err, file.Close()); err != nil {
		t.Fatal(err)
	}
}

func TestWalkThatIsOvertakenPassesNoFlippedOffset(t *testing.T) {
	for _, flipped := range []byte{1, 7, 11} {
		for turn, reads := 1, 1; turn <= reads; turn++ {
			mem := vfs.NewMemFS()
			disk := vfs.NewFaultFS(mem)
			_, l := openLog(t, disk, Config{})
			for range 10 {
				mustAppend(t, l, plainBatch(1, t0, "v"))
			}
			setByte(t, mem, l.filePath(logfiles.FileName(0, logfiles.LogSuffix)), 3*len(plainBatch(1, t0, "v"))+7, flipped)
			reads = 0
			disk.SetBeforeCallHook(func(vfs.FileSystemCall) {
				if reads++; reads == turn {
					_ = l.check(l.state.Load()).OffsetsSince(nil, 0, 10) // The other reader.
				}
			})
			var got []int64
			for b, err := range l.Batches(0, 10) {
				if err == nil {
					got = append(got, b.BaseOffset())
				}
			}
			if disk.SetBeforeCallHook(nil); len(got) > 3 || !slices.Equal(got, []int64{0, 1, 2}[:len(got)]) || l.Corruption() == nil {
				t.Errorf("with the offset %d, a reader that is overtaken at its read %d gets %v", flipped, turn, got)
			}
		}
	}
}
