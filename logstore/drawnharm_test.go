package logstore

import (
	"errors"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
)

var (
	harmFirst = flag.Uint64("harm.first", 1, "the first seed of TestDrawnHarms")
	harmSeeds = flag.Uint64("harm.seeds", 500, "how many seeds TestDrawnHarms runs")
	harmExtra = flag.Int("harm.extra", 0, "how many more harms each log of TestDrawnHarms gets")
	harmKills = flag.Bool("harm.kills", false, "whether TestDrawnHarms kills starts")
)

type harmDraw struct {
	seed  uint64
	extra int
	kills bool
}

type harmDraws []harmDraw

func (d *harmDraws) add(extra int, kills bool, seeds ...uint64) {
	for _, seed := range seeds {
		*d = append(*d, harmDraw{seed, extra, kills})
	}
}

// withFlags adds the seeds that the command line asks for.
func (d *harmDraws) withFlags() harmDraws {
	for i := range *harmSeeds {
		d.add(*harmExtra, *harmKills, *harmFirst+i)
	}
	return *d
}

// TestDrawnHarms corrupts the only copy of a log with transactions, and compares what a consumer gets with a ledger. It must
// get no aborted record, and each committed one that the log has not named as lost. That must hold after each restart, and
// on a replica that copies the log.
func TestDrawnHarms(t *testing.T) {
	slow.Test(t)
	var draws harmDraws
	// Each of these has found a rare fault.
	draws.add(0, false, 1884, 1971, 7551, 8016, 10096, 21726)
	draws.add(2, false, 1753, 3302, 5174, 5190, 6263, 11832, 23608)
	draws.add(2, true, 423, 4496, 5605)
	draws.add(1, true, 1220, 2046, 2448)
	draws.add(0, true, 810, 2769, 10296)
	for _, d := range draws.withFlags() {
		seed := d.seed
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			h := drawLog(t, seed, d.kills)
			if !h.config.Compact && seed%2 == 0 {
				h.elsewhere = h.drawReplica()
			}
			if seed%3 == 0 && d.extra == 0 {
				h.restart(h.zeroMany)
			} else {
				h.restart(func() { h.harm(d.extra) })
			}
			for h.elsewhere != nil && seed%4 == 0 && h.random.IntN(3) > 0 { // While a replica is away, the corruption is not given up.
				h.repairInPart()
			}
			for range 3 {
				h.maybeAbort()
				h.maybeCompact()
				if h.random.IntN(4) > 0 {
					h.check()
				}
				h.restart(func() {})
			}
			h.check()
			h.liveOn()
			closeWithoutFlush(t, h.store)
		})
	}
}

// TestDrawnHarmsOfOwnFiles harms only files that Apache Kafka does not have. All records are intact, so none may be hidden,
// removed or named as lost.
func TestDrawnHarmsOfOwnFiles(t *testing.T) {
	slow.Test(t)
	for _, d := range new(harmDraws).withFlags() {
		t.Run(fmt.Sprint(d.seed), func(t *testing.T) {
			h := drawLog(t, d.seed, d.kills)
			for range 3 {
				h.restart(h.harmOwnFiles)
				if h.maybeCompact(); h.random.IntN(2) == 0 {
					h.check()
				}
			}
			h.scrub()
			if end := h.consume(h.log); len(h.lost) > 0 || h.log.LostEnd() || end < h.log.LastStableOffset() {
				h.failf("a consumer gets to %d; named as lost: %v; the end is lost: %v", end, offsetsOfCorruptRanges(h.lost), h.log.LostEnd())
			}
			closeWithoutFlush(t, h.store)
		})
	}
}

// harmOwnFiles harms some files of the log and of the data directory that only Moldau writes, and the boot id.
func (h *harmedLog) harmOwnFiles() {
	for _, dir := range []string{dataDir, h.log.Dir()} {
		entries, err := h.disk.ReadDir(dir)
		h.must(err)
		slices.Reverse(entries) // corruptFile replaces a file by way of NAME.tmp, so harm a leftover of that name first.
		for _, e := range entries {
			if !strings.Contains(e.Name(), "moldau") && e.Name() != lockName || h.random.IntN(3) == 0 {
				continue
			}
			kind := h.random.IntN(6)
			h.tell("%s %s,", []string{"delete", "cut", "zero", "flip in", "flip in", "flip in"}[kind], e.Name())
			harm := func(b []byte) []byte {
				switch at := h.random.IntN(max(len(b), 1)); {
				case kind == 1 || len(b) == 0:
					return b[:at]
				case kind == 2:
					clear(b[at:])
				default:
					b[at] ^= 1 << h.random.IntN(8)
				}
				return b
			}
			if kind == 0 {
				harm = nil
			}
			corruptFile(h.t, h.disk, path.Join(dir, e.Name()), harm)
		}
	}
}

func drawLog(t *testing.T, seed uint64, kills bool) *harmedLog {
	h := &harmedLog{t: t, random: rand.New(rand.NewPCG(seed, 0)), disk: fixedBootIDFS{vfs.NewMemFS()}}
	if kills {
		h.kills = rand.New(rand.NewPCG(seed, 1))
	}
	h.disk.SetClock(func() time.Time { return t0 })
	h.config = corruptLogConfig
	h.config.Compact, h.config.MinCleanableRatio = h.random.IntN(2) == 0, -1
	h.store, h.log = openLog(t, h.disk, h.config)
	h.write()
	return h
}

type harmedLog struct {
	t      *testing.T
	random *rand.Rand
	kills  *rand.Rand // Nil if no start is killed.
	disk   fixedBootIDFS
	config Config
	store  *Store
	log    *Log
	story  []string

	manifest       []fetchedBatch
	elsewhere      []fetchedBatch // What another corrupt replica still has.
	visible        map[int64]bool // By base offset: a consumer must get it.
	producerEpoch  [3]int16
	waitsForCopies bool           // Nobody salvages the log.
	deleteBefore   int64          // What the last salvage that has refused has offered.
	lost           []CorruptRange // What a salvage has given up.
	delivered      map[int64]bool // By base offset: a consumer has got it since the corruption was given up. Nil before.
}

func (h *harmedLog) tell(format string, args ...any) {
	h.story = append(h.story, fmt.Sprintf(format, args...))
}

func (h *harmedLog) failf(format string, args ...any) {
	h.t.Helper()
	h.t.Fatalf("%s\n%s", fmt.Sprintf(format, args...), strings.Join(h.story, " "))
}

func (h *harmedLog) must(err error) {
	h.t.Helper()
	if err != nil {
		h.failf("%v", err)
	}
}

// write leaves only transactions open that will be aborted, and then appends a batch that no harm hits. A lost end needs the coordinators.
func (h *harmedLog) write() {
	h.visible = map[int64]bool{}
	open, sequence, producerEpoch := make([][]int64, 1+h.random.IntN(3)), [3]int32{}, [3]int16{}
	leaderEpoch, bumps := int32(1), int16(h.random.IntN(2)) // With KIP-890, each marker raises the producer's epoch.
	h.tell("bumps %d,", bumps)
	willCommit := [3]bool{}
	records := func(m batch.HeaderFields, n int) int64 { // Only aborted records repeat a key, so the cleaner must keep all that is committed.
		key := h.log.EndOffset()
		if m.Transactional && !willCommit[m.ProducerID] {
			key = h.random.Int64N(key + 1)
		}
		keys := []string{fmt.Sprint(key), fmt.Sprint(key + 1)}
		a, err := h.log.Append(t0, keyedBatchWithHeader(m, t0, "v", keys[:n]...), leaderEpoch, producer.Client)
		h.must(err)
		return a.Base
	}
	end := func(id int) {
		commit := willCommit[id]
		h.tell("%d:%s%c", h.log.EndOffset(), map[bool]string{true: "commit", false: "abort"}[commit], 'X'+id)
		if producerEpoch[id] += bumps; bumps > 0 {
			sequence[id] = 0
		}
		_, err := h.log.AppendMarker(t0, markerBatch(int64(id), producerEpoch[id], commit, t0), leaderEpoch, 2*bumps)
		h.must(err)
		for _, base := range open[id] {
			h.visible[base] = commit
		}
		open[id] = nil
	}
	plain := func() {
		h.tell("%d:plain", h.log.EndOffset())
		h.visible[records(plainMeta, 1)] = true
	}
	for range 4 + h.random.IntN(24) {
		if h.random.IntN(12) == 0 {
			leaderEpoch += 1 + h.random.Int32N(2)
			h.tell("(epoch %d)", leaderEpoch)
		}
		switch id, kind := h.random.IntN(len(open)), h.random.IntN(10); {
		case kind == 0:
			plain()
		case kind < 6 && open[id] != nil:
			end(id)
		default:
			if open[id] == nil {
				willCommit[id] = h.random.IntN(2) == 0
			}
			n := 1 + h.random.IntN(2)
			h.tell("%d:%c", h.log.EndOffset(), 'X'+id)
			open[id] = append(open[id], records(batch.HeaderFields{ProducerID: int64(id), ProducerEpoch: producerEpoch[id], BaseSequence: sequence[id], Transactional: true}, n))
			sequence[id] += int32(n)
		}
	}
	for id := range open {
		if open[id] != nil && (willCommit[id] || h.random.IntN(3) == 0) {
			end(id)
		}
	}
	plain()
	h.producerEpoch = producerEpoch
	h.log.SetHighWatermark(h.log.EndOffset())
	h.maybeCompact()
	h.manifest = readValidBatches(h.t, h.log)
	h.tell("\nsegments %v\n", h.bases())
}

// maybeAbort does what the leader and the coordinators do about open transactions.
func (h *harmedLog) maybeAbort() {
	if len(h.log.OpenTransactions()) == 0 || h.random.IntN(2) == 0 || !h.scrub() {
		return
	}
	for _, e := range h.log.OpenTransactions() {
		h.tell("abort%c,", 'X'+rune(e.ProducerID))
		_, err := h.log.AppendMarker(t0, markerBatch(e.ProducerID, h.producerEpoch[e.ProducerID]+1, false, t0), h.log.LastEpoch(), 0)
		h.must(err)
		h.log.SetHighWatermark(h.log.EndOffset())
	}
}

func (h *harmedLog) maybeCompact() bool {
	if !h.config.Compact || h.random.IntN(2) == 0 {
		return false
	}
	h.tell("compact,")
	before := h.committedOnDisk()
	compactNow(h.store)
	if after := h.committedOnDisk(); !slices.Equal(before, after) {
		h.failf("the cleaner has left the committed batches %v of %v", after, before)
	}
	return true
}

// committedOnDisk returns the base offsets of the committed batches whose bytes are intact, whatever a consumer gets.
func (h *harmedLog) committedOnDisk() (bases []int64) {
	var all strings.Builder
	for _, seg := range h.log.state.Load().segments {
		data, _ := vfs.ReadFile(h.disk, seg.DataFilePath())
		all.Write(data)
	}
	for _, f := range h.manifest {
		isLost := slices.ContainsFunc(h.lost, func(n CorruptRange) bool { return n.From <= f.base && f.base < n.To })
		if h.visible[f.base] && f.base >= h.log.StartOffset() && !isLost && strings.Contains(all.String(), f.bytes) {
			bases = append(bases, f.base)
		}
	}
	return bases
}

// liveOn is the time after the corruption is given up. That decision must hold: no restart, rebuilt index or compaction may take more.
func (h *harmedLog) liveOn() {
	for !h.scrub() { // As the runbook says.
		h.tell("delete below %d,", h.deleteBefore)
		h.must(h.log.AdvanceStartOffset(h.deleteBefore))
		h.must(h.store.writeOffsetCheckpoints())
	}
	h.delivered = map[int64]bool{}
	h.consume(h.log)
	for range 2 {
		switch seg := h.log.state.Load().segments[h.random.IntN(h.log.SegmentCount())]; {
		case h.random.IntN(3) > 0 || !seg.HasAbortedTxns():
			h.restart(func() {})
		default:
			h.tell("flip in the index of %d,", seg.BaseOffset())
			overwrite(h.t, h.disk, h.log.filePath(logfiles.FileName(seg.BaseOffset(), logfiles.TxnIndexSuffix)), 2, []byte{1})
			seg.ForgetTxnIndexCheck()
		}
		h.scrub()
		h.maybeCompact()
		h.consume(h.log)
	}
}

func (h *harmedLog) bases() (bases []int64) {
	for _, b := range h.manifest {
		bases = append(bases, b.segment)
	}
	return slices.Compact(bases)
}

func (h *harmedLog) restart(meanwhile func()) {
	if h.random.IntN(2) == 0 {
		h.tell("stop,")
		closeStore(h.t, h.store)
	} else {
		h.tell("kill,")
		h.must(errors.Join(h.store.RunMaintenance(t0), h.store.CloseWithoutFlush()))
	}
	meanwhile()
	h.maybeKillStart()
	var err error
	h.store, err = tryOpenStore(h.disk, h.config)
	h.must(err)
	h.log, _ = h.store.Log("t", 0)
	h.log.SetHighWatermark(math.MaxInt64)
}

func (h *harmedLog) maybeKillStart() {
	if h.kills == nil || h.kills.IntN(2) == 0 {
		return
	}
	calls, counted := 0, vfs.NewFaultFS(fixedBootIDFS{h.disk.SimulateCrash(nil, vfs.CrashKeepAll)})
	counted.SetBeforeCallHook(func(vfs.FileSystemCall) { calls++ })
	s, err := tryOpenStore(counted, h.config)
	h.must(err)
	at := h.kills.IntN(calls)
	closeWithoutFlush(h.t, s)

	// What the start has found is on the disk, but a power cut can take its own changes.
	h.disk = fixedBootIDFS{h.disk.SimulateCrash(nil, vfs.CrashKeepAll)}
	h.disk.SetClock(func() time.Time { return t0 })
	mode := []vfs.CrashMode{vfs.CrashKeepAll, vfs.CrashKeepAll, vfs.CrashPrefix, vfs.CrashSubset}[h.kills.IntN(4)]
	disk, last := vfs.NewFaultFS(h.disk), vfs.FileSystemCall{}
	var left *vfs.MemFS
	disk.SetBeforeCallHook(func(c vfs.FileSystemCall) {
		if at--; at == -1 {
			left, last = h.disk.SimulateCrash(h.kills, mode), c
		}
	})
	s, err = tryOpenStore(disk, h.config)
	h.must(err)
	if closeWithoutFlush(h.t, s); left != nil {
		h.tell("kill the start (%v) before %v %s,", mode, last.Op, path.Base(last.Path))
		h.disk = fixedBootIDFS{left}
		h.disk.SetClock(func() time.Time { return t0 })
	}
}

// harm keeps the times of the files, as a fault of the disk does.
func (h *harmedLog) harm(extra int) {
	change := func(base int64, suffix string, harm func([]byte) []byte) {
		path := h.log.filePath(logfiles.FileName(base, suffix))
		if data, err := vfs.ReadFile(h.disk, path); err == nil && len(data) > 0 {
			corruptFile(h.t, h.disk, path, harm)
		}
	}
	flip := func(from, to int) func([]byte) []byte {
		return func(b []byte) []byte {
			at, bit := from+h.random.IntN(min(to, max(len(b), from+1))-from), h.random.IntN(8)
			if h.tell("(byte %d, bit %d)", at-from, bit); at < len(b) {
				b[at] ^= 1 << bit
			}
			return b
		}
	}
	last, bases := len(h.manifest)-1, h.bases()
	for range 1 + h.random.IntN(4)/3 + extra {
		i := h.random.IntN(last)
		first, j := h.manifest[i], i
		for j+1 < last && h.manifest[j+1].segment == first.segment && h.random.IntN(2) == 0 {
			j++
		}
		bases = append(bases, first.segment, first.segment) // Its other files are the evidence.
		from, to := int(first.position), int(h.manifest[j].position)+len(h.manifest[j].bytes)
		switch kind, isSealed := h.random.IntN(12), first.segment != h.manifest[last].segment; {
		case kind == 0 && isSealed:
			h.tell("delete segment %d,", first.segment)
			change(first.segment, logfiles.LogSuffix, nil)
		case kind == 1 && isSealed:
			h.tell("cut at %d,", first.base)
			change(first.segment, logfiles.LogSuffix, func(b []byte) []byte { return b[:min(from, len(b))] })
		case kind >= 10:
			change(first.segment, logfiles.LogSuffix, func(b []byte) []byte { return h.stray(b, first.segment, from, to) })
		case kind < 5:
			h.tell("flip in %d,", first.base)
			to = from + len(first.bytes)
			change(first.segment, logfiles.LogSuffix, flip(from, to))
		default:
			if kind < 7 {
				from += h.random.IntN(len(first.bytes) - 2)
			}
			h.tell("zero %d+%d to %d,", first.base, from-int(first.position), h.manifest[j].base)
			change(first.segment, logfiles.LogSuffix, func(b []byte) []byte { clear(b[min(from, len(b)):min(to, len(b))]); return b })
		}
	}
	if h.random.IntN(2) == 0 {
		base, suffix := bases[h.random.IntN(len(bases))], []string{logfiles.TxnIndexSuffix, logfiles.TxnIndexSuffix, logfiles.SnapshotSuffix, logfiles.IndexSuffix}[h.random.IntN(4)]
		switch h.random.IntN(4) {
		case 0:
			h.tell("delete %d%s,", base, suffix)
			change(base, suffix, nil)
		case 1:
			h.tell("zero %d%s,", base, suffix)
			change(base, suffix, func(b []byte) []byte { clear(b); return b })
		default:
			h.tell("flip in %d%s,", base, suffix)
			change(base, suffix, flip(0, math.MaxInt))
		}
	}
}

// zeroMany makes several corrupt ranges, and spares the other files.
func (h *harmedLog) zeroMany() {
	for _, f := range h.manifest[:len(h.manifest)-1] {
		if h.random.IntN(3) == 0 {
			h.tell("zero %d,", f.base)
			corruptFile(h.t, h.disk, h.log.filePath(logfiles.FileName(f.segment, logfiles.LogSuffix)), func(b []byte) []byte {
				clear(b[f.position:][:len(f.bytes)])
				return b
			})
		}
	}
}

// stray writes the bytes [from, to) of a segment to another place in it, too. That is often the start of a batch.
func (h *harmedLog) stray(b []byte, segment int64, from, to int) []byte {
	places := slices.DeleteFunc(slices.Clone(h.manifest), func(f fetchedBatch) bool { return f.segment != segment })
	over, end := places[h.random.IntN(len(places))], len(b)
	if last := h.manifest[len(h.manifest)-1]; last.segment == segment {
		end = min(end, int(last.position))
	}
	at := int(over.position) + h.random.IntN(2)*h.random.IntN(len(over.bytes))
	if to <= len(b) && at+to-from <= end && (at >= to || at+to-from <= from) && to-from > 2*markerBytes { // Blocks do not overlap, and hold several markers.
		h.tell("stray %d bytes from position %d over %d+%d,", to-from, from, over.base, at-int(over.position))
		copy(b[at:], b[from:to])
	}
	return b
}

// drawReplica returns what another corrupt replica has.
func (h *harmedLog) drawReplica() []fetchedBatch {
	return slices.DeleteFunc(slices.Clone(h.manifest), func(fetchedBatch) bool { return h.random.IntN(3) == 0 })
}

// repairInPart may take batches from yet another replica, and may restart.
func (h *harmedLog) repairInPart() {
	if h.random.IntN(2) == 0 {
		h.findCorruptRanges()
		h.repairFrom(h.drawReplica())
	}
	if h.random.IntN(2) == 0 {
		h.restart(func() {})
	}
}

func (h *harmedLog) repairFrom(replica []fetchedBatch) {
	for tries := 0; replica != nil && h.log.Corruption() != nil && tries < 5; tries++ {
		if err := (stoppedLog{batches: replica}).mend(h.log); !errors.Is(err, ErrStale) {
			h.tell("repair, left %v,", offsetsOfCorruptRanges(h.log.CorruptRanges()))
			h.must(err)
			break
		}
	}
}

// mend does what the only replica does after an error, and reports whether a read may succeed now.
func (h *harmedLog) mend() bool {
	if h.repairFrom(h.elsewhere); h.waitsForCopies {
		h.must(h.log.RebuildIndexes())
		return h.log.Corruption() == nil
	}
	lost, err := salvageAll(h.log)
	h.lost = append(h.lost, lost...)
	if unknown, ok := errors.AsType[*UnknownOutcomeError](err); ok {
		h.deleteBefore = unknown.DeleteBefore
		return false
	}
	h.must(err)
	h.must(h.log.RebuildIndexes())
	return true
}

func offsetsOfCorruptRanges(ranges []CorruptRange) (offsets [][2]int64) {
	for _, h := range ranges {
		offsets = append(offsets, [2]int64{h.From, h.To})
	}
	return offsets
}

func (h *harmedLog) findCorruptRanges() {
	h.tell("scrub,")
	for next, err := int64(0), error(nil); next >= 0; h.must(err) {
		next, err = h.log.Scrub(next, ScrubOptions{})
	}
}

func (h *harmedLog) scrub() (isMended bool) {
	h.findCorruptRanges()
	return h.mend()
}

func (h *harmedLog) check() {
	if h.random.IntN(3) == 0 {
		h.scrub()
	}
	h.tell("read,")
	if h.consume(h.log) < h.log.EndOffset() {
		return
	}
	s, follower := openLog(h.t, vfs.NewMemFS(), h.config)
	defer closeWithoutFlush(h.t, s)
	h.tell("copy,")
	for errs := 0; copyLog(h.t, h.log, follower) != nil; errs++ {
		if !h.mend() {
			return
		} else if errs > 5 {
			h.failf("the copy stays at %d: %v", follower.EndOffset(), copyLog(h.t, h.log, follower))
		}
	}
	h.consume(follower)
}

// consume reads as a consumer with read_committed, and returns how far it has come.
func (h *harmedLog) consume(l *Log) (next int64) {
	got, maxBytes := map[int64]bool{}, 1+h.random.IntN(800)
	next = l.StartOffset()
	for errs := 0; ; {
		batches, listed, err := fetchCommitted(h.t, l, next, maxBytes)
		if errs++; err == nil {
			errs = 0
		} else if errs > 5 {
			h.failf("the read at %d fails for good: %v", next, err)
		} else if h.mend() || errs == 1 {
			continue
		}
		if len(batches) == 0 {
			break
		}
		isAborting := map[int64]bool{}
		for _, b := range batches {
			listed = slices.DeleteFunc(listed, func(a producer.AbortedTxn) bool {
				isAborting[a.ProducerID] = isAborting[a.ProducerID] || a.First < b.NextOffset()
				return a.First < b.NextOffset()
			})
			if b.IsControl() {
				delete(isAborting, b.ProducerID())
			} else if b.RecordCount() > 0 && !(b.IsTransactional() && isAborting[b.ProducerID()]) {
				i := slices.IndexFunc(h.manifest, func(f fetchedBatch) bool { return f.base == b.BaseOffset() })
				if i < 0 || h.manifest[i].bytes[16:] != string(b[16:]) || b.BaseOffset() < next {
					h.failf("a consumer gets another batch at offset %d than was written", b.BaseOffset())
				} else if got[b.BaseOffset()] = true; !h.visible[b.BaseOffset()] {
					h.failf("a consumer gets the aborted batch %d", b.BaseOffset())
				}
			}
			next = b.NextOffset()
		}
	}
	for _, f := range h.manifest {
		if h.delivered != nil && got[f.base] {
			h.delivered[f.base] = true
		} else if h.delivered[f.base] && f.base < next {
			h.failf("a consumer lacks the batch %d, which it got after the damage was given up", f.base)
		}
		if h.log.StartOffset() <= f.base && f.base < next && h.visible[f.base] && !got[f.base] && !slices.ContainsFunc(h.lost, func(n CorruptRange) bool { return n.From <= f.base && f.base < n.To }) {
			h.failf("a consumer lacks the committed batch %d, and the log has not named it", f.base)
		}
	}
	return next
}

// fetchCommitted returns what the answer to a Fetch has.
func fetchCommitted(t *testing.T, l *Log, from int64, maxBytes int) (batches []batch.Batch, listed []producer.AbortedTxn, _ error) {
	v := l.View()
	defer v.Release()
	span, err := v.Read(ReadRequest{From: from, UpTo: ToLastStable, MaxBytes: maxBytes, MinOne: true})
	if err != nil {
		return nil, nil, err
	}
	defer span.Release()
	for b, rest, err := batch.ParseFirstBatch(spanBytes(t, span)); err == nil; b, rest, err = batch.ParseFirstBatch(rest) {
		batches = append(batches, b)
	}
	if len(batches) == 0 {
		return nil, nil, nil
	}
	if listed, err = v.AbortedTxnsInSpan(span); err != nil {
		return nil, nil, err
	}
	return batches, listed, nil
}
