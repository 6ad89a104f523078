package logstore

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode"

	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// salvageAll gives up all corrupt ranges of a log, and returns them.
func salvageAll(l *Log) (lost []CorruptRange, _ error) {
	for range 100 {
		s, err := l.PlanSalvage()
		if s == nil && !errors.Is(err, ErrStale) {
			return lost, err
		} else if s == nil {
			continue
		}
		var more []CorruptRange
		if err = s.Prepare(); err == nil {
			more, err = s.Install()
		}
		if s.Close(); err != nil && !errors.Is(err, ErrStale) {
			return lost, err
		}
		lost = append(more, lost...)
	}
	return lost, errors.New("the salvage does not end")
}

// salvageStory is a stopped log with one producer. Its letters are a batch of records in a transaction, a commit marker, an
// abort marker, a plain batch, and | for a new segment. The capitals are corrupt.
type salvageStory struct {
	disk    fixedBootIDFS
	dir     string
	letters string
	batches []fetchedBatch
}

var salvageConfig = Config{ProducerIDExpiry: 1 << 62, RetentionAge: -1}

func newSalvageStory(t *testing.T, story string, clean bool) salvageStory {
	t.Helper()
	out := salvageStory{disk: fixedBootIDFS{vfs.NewMemFS()}, letters: strings.ReplaceAll(story, "|", "")}
	s, l := openLog(t, out.disk, salvageConfig)
	var sequence int32
	for _, kind := range strings.ToLower(story) {
		var err error
		switch epoch := int32(1 + l.EndOffset()/3); kind {
		case '|':
			l.writer.Lock()
			err = l.rollPastCorruptRangesLocked()
			l.writer.Unlock()
		case 'p':
			_, err = l.Append(t0, plainBatch(1, t0, "v"), epoch, 0)
		case 'r':
			_, err = l.Append(t0, producerBatch(1, 0, sequence, 1, true, t0), epoch, 0)
			sequence++
		default:
			_, err = l.AppendMarker(t0, markerBatch(1, 0, kind == 'c', t0), epoch, 0)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	l.SetHighWatermark(l.EndOffset())
	if out.dir, out.batches = l.Dir(), readValidBatches(t, l); clean {
		closeStore(t, s)
	} else if err := errors.Join(l.Flush(), s.RunMaintenance(t0), s.RunMaintenance(t0.Add(time.Minute)), s.CloseWithoutFlush()); err != nil {
		t.Fatal(err)
	}
	for i, f := range out.batches {
		if unicode.IsUpper(rune(out.letters[i])) {
			corruptFile(t, out.disk, out.path(f.segment, logfiles.LogSuffix), func(b []byte) []byte { b[int(f.position)+len(f.bytes)-1] ^= 1; return b })
		}
	}
	return out
}

func (s salvageStory) path(base int64, suffix string) string {
	return path.Join(s.dir, logfiles.FileName(base, suffix))
}

func openAndScrub(t *testing.T, disk vfs.FS) (*Store, *Log) {
	t.Helper()
	s, l := openLog(t, disk, salvageConfig)
	l.SetHighWatermark(math.MaxInt64)
	for next := int64(0); next >= 0; {
		var err error
		if next, err = l.Scrub(next, ScrubOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	return s, l
}

// consumeCommitted returns the offsets that a consumer with read_committed delivers. It knows only where an aborted
// transaction begins, and takes the producer's next marker for its end.
func consumeCommitted(t *testing.T, l *Log) (offsets []int64) {
	t.Helper()
	l.SetHighWatermark(math.MaxInt64)
	listed, err := abortedTxns(l, l.StartOffset(), l.EndOffset())
	if err != nil {
		t.Fatal(err)
	}
	isAborting := false
	for b, err := range l.Batches(l.StartOffset(), l.LastStableOffset()) {
		if err != nil {
			t.Fatal(err)
		}
		if want := l.EpochForOffset(b.BaseOffset()); b.LeaderEpoch() != want {
			t.Errorf("the batch at %d has the leader epoch %d, want %d", b.BaseOffset(), b.LeaderEpoch(), want)
		}
		listed = slices.DeleteFunc(listed, func(a producer.AbortedTxn) bool {
			isAborting = isAborting || a.First < b.NextOffset()
			return a.First < b.NextOffset()
		})
		if b.IsControl() {
			isAborting = false
		} else if b.RecordCount() > 0 && !(isAborting && b.IsTransactional()) {
			offsets = append(offsets, b.BaseOffset())
		}
	}
	return offsets
}

// wantSalvaged checks a log, and a replica that copies it.
func wantSalvaged(t *testing.T, when string, l *Log, want []int64) {
	t.Helper()
	_, follower := openLog(t, vfs.NewMemFS(), salvageConfig)
	for b, err := range l.Batches(l.StartOffset(), l.EndOffset()) {
		if err == nil {
			err = follower.AppendAsFollower(t0, slices.Clone(b))
		}
		if err != nil {
			t.Fatalf("%s: %v", when, err)
		}
	}
	for where, log := range map[string]*Log{"the leader": l, "a follower": follower} {
		if got := consumeCommitted(t, log); !slices.Equal(got, want) || log.EndOffset() != l.EndOffset() {
			t.Errorf("%s, %s delivers %v and ends at %d, want %v and %d", when, where, got, log.EndOffset(), want, l.EndOffset())
		}
	}
}

func TestSalvageKeepsTheOutcomesOfTransactions(t *testing.T) {
	for name, c := range map[string]struct {
		story string
		want  []int64
	}{
		"the commit marker":                   {"rCra", []int64{0}},
		"and a commit follows":                {"rCrcra", []int64{0, 2}},
		"with the next records":               {"rCRra", []int64{0}},
		"with the next transaction":           {"rCRAra", []int64{0}},
		"the abort is in a later segment":     {"rarC|r|a", []int64{2}},
		"an abort marker before that":         {"rarA|r|a", nil},
		"an abort marker":                     {"rAra", nil},
		"an abort marker before a commit":     {"rArc", []int64{2}},
		"records, and the marker is left":     {"rRrcra", []int64{0, 2}},
		"records of an aborted one":           {"rRrara", nil},
		"a whole aborted transaction":         {"rcRArrc", []int64{0, 4, 5}},
		"the last marker":                     {"rarC|p", []int64{2, 4}},
		"an abort without records":            {"rCRARarc", []int64{0, 6}},
		"the first transactions":              {"RARArc", []int64{4}},
		"a commit and an aborted one":         {"rarCRArc", []int64{2, 6}},
		"an aborted one goes on":              {"rCRRra|rc", []int64{0, 6}},
		"and ends in a later segment":         {"rarCRRr|arc", []int64{2, 8}},
		"its first records":                   {"rRrr|arc", []int64{5}},
		"a commit before an open transaction": {"rCRrr|p", []int64{0}},
		"the end of the log":                  {"rcpP", []int64{0, 2}},
		"a whole segment":                     {"r|RA|rc", []int64{3}},
		"ranges in several segments":          {"rCp|Pp|Rr|Arc", []int64{0, 2, 4, 8}},
	} {
		for _, clean := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s/clean %t", name, clean), func(t *testing.T) {
				story := newSalvageStory(t, c.story, clean)
				s, l := openAndScrub(t, story.disk)
				corrupt := l.CorruptRanges()
				if lost, err := salvageAll(l); err != nil || len(lost) == 0 || !slices.Equal(lost, corrupt) || len(s.Quarantine().Tails()) != len(lost) {
					t.Fatalf("it has lost %v of %v, and keeps %v: %v", lost, corrupt, s.Quarantine().Tails(), err)
				}
				wantSalvaged(t, "at once", l, c.want)
				closeWithoutFlush(t, s)
				if _, l = openAndScrub(t, s.fs); l.Corruption() != nil || l.NeedsRewrite() || l.LostEnd() {
					t.Errorf("after a restart, the corrupt ranges are %v, and an index is wrong: %t", l.CorruptRanges(), l.NeedsRewrite())
				}
				wantSalvaged(t, "after a restart", l, c.want)
			})
		}
	}
}

// Without the index, the producer's next commit could commit aborted records.
func TestSalvageWithoutFactsChangesNothing(t *testing.T) {
	for _, clean := range []bool{true, false} {
		story := newSalvageStory(t, "rAp|rc|p", clean)
		corruptFile(t, story.disk, story.path(0, logfiles.TxnIndexSuffix), nil)
		before, _ := vfs.ReadFile(story.disk, story.path(0, logfiles.LogSuffix))
		for range 2 { // A startup must not make a new index pass for the old one.
			s, l := openAndScrub(t, story.disk)
			_ = l.RebuildIndexes()
			_, err := salvageAll(l)
			after, _ := vfs.ReadFile(story.disk, story.path(0, logfiles.LogSuffix))
			if unknown, ok := errors.AsType[*UnknownOutcomeError](err); !ok || unknown.DeleteBefore != 2 || !slices.Equal(before, after) {
				t.Fatalf("clean %t: the salvage gives %v", clean, err)
			}
			closeStore(t, s)
		}
		_, l := openAndScrub(t, story.disk)
		if err := errors.Join(l.AdvanceStartOffset(2), l.RebuildIndexes()); err != nil || l.Corruption() != nil {
			t.Fatalf("clean %t: after the deletion, %v is left: %v", clean, l.Corruption(), err)
		}
		if got := consumeCommitted(t, l); !slices.Equal(got, []int64{2, 3, 5}) {
			t.Errorf("clean %t: after the deletion, a consumer gets %v", clean, got)
		}
	}
}

// After a crash at any call, the salvage can be repeated with the same result. Without our journal, which is how Apache
// Kafka sees the directory, each segment has its old or its new batches, and no aborted record counts as committed.
func TestCrashAtEachCallOfASalvage(t *testing.T) {
	story := newSalvageStory(t, "rCp|rAp|Rr|Arc", true)
	want := []int64{0, 2, 5, 9}
	random := rand.New(rand.NewPCG(1, 1))
	var crashed []*vfs.MemFS
	watched := vfs.NewFaultFS(story.disk)
	_, l := openAndScrub(t, watched)
	watched.SetBeforeCallHook(func(c vfs.FileSystemCall) {
		if c.Op != vfs.OpRead {
			crashed = append(crashed, story.disk.SimulateCrash(random, vfs.CrashKeepAll), story.disk.SimulateCrash(random, vfs.CrashSubset))
		}
	})
	if _, err := salvageAll(l); err != nil {
		t.Fatal(err)
	}
	watched.SetBeforeCallHook(nil)
	for i, disk := range crashed {
		checkAbortsAreIndexed(t, i, disk, story)
		var restarted vfs.FS = disk
		if i%2 == 0 {
			restarted = fixedBootIDFS{disk}
		}
		s, l := openAndScrub(t, restarted)
		if _, err := salvageAll(l); err != nil {
			t.Fatalf("crash %d: %v", i, err)
		}
		if l.NeedsRewrite() {
			if err := l.RebuildIndexes(); err != nil {
				t.Fatalf("crash %d: %v", i, err)
			}
		}
		if wantSalvaged(t, fmt.Sprint("after crash ", i), l, want); len(s.Quarantine().Tails()) < 4 {
			t.Errorf("crash %d: the quarantine has only %d of 4 ranges", i, len(s.Quarantine().Tails()))
		}
		if t.Failed() {
			return
		}
	}
}

// checkAbortsAreIndexed checks the files that Apache Kafka would use: each segment exists, and its index lists its abort markers.
func checkAbortsAreIndexed(t *testing.T, crash int, disk vfs.FS, story salvageStory) {
	t.Helper()
	entries, _ := disk.ReadDir(story.dir)
	isUndone := slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return strings.HasSuffix(e.Name(), logfiles.CleanedSuffix) })
	read := func(base int64, suffix string) ([]byte, error) {
		if data, err := vfs.ReadFile(disk, story.path(base, suffix+logfiles.SwapSuffix)); err == nil && !isUndone {
			return data, nil
		}
		return vfs.ReadFile(disk, story.path(base, suffix))
	}
	for _, f := range story.batches {
		data, err := read(f.segment, logfiles.LogSuffix)
		index, _ := read(f.segment, logfiles.TxnIndexSuffix)
		aborted, indexErr := producer.DecodeTxnIndex(index, f.segment)
		if err := errors.Join(err, indexErr); err != nil {
			t.Fatalf("crash %d: %v", crash, err)
		}
		for b, rest, err := batch.ParseFirstBatch(data); err == nil; b, rest, err = batch.ParseFirstBatch(rest) {
			m, _ := producer.ParseTxnMarker(b)
			if m != nil && m.Abort && !slices.ContainsFunc(aborted, func(a producer.AbortedTxn) bool { return a.Last == b.BaseOffset() }) {
				t.Fatalf("crash %d: the index lacks the abort at %d", crash, b.BaseOffset())
			}
		}
	}
}

// The second range is found after the log has grown, so it begins where the first one ends.
func TestSalvageOfAdjacentRanges(t *testing.T) {
	disk := vfs.NewMemFS()
	_, l := openLog(t, disk, salvageConfig)
	for range 2 {
		position := l.Size()
		if _, err := l.Append(t0, plainBatch(1, t0, "v"), 1, 0); err != nil {
			t.Fatal(err)
		}
		l.SetHighWatermark(l.EndOffset())
		overwrite(t, disk, path.Join(l.Dir(), logfiles.FileName(0, logfiles.LogSuffix)), position, make([]byte, 20))
		if _, err := l.Scrub(0, ScrubOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	if lost, err := salvageAll(l); err != nil || len(lost) != 2 {
		t.Errorf("the salvage has given up %+v: %v", lost, err)
	}
}
