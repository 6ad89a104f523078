package journal

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"syscall"
	"testing"

	"github.com/moldau-broker/moldau/logstore/vfs"
)

const path = "/" + FileName

func open(t *testing.T, fsys vfs.FS, mayHaveLostWrites bool) (*Journal, Condition) {
	t.Helper()
	j, condition, err := Open(fsys, "/", mayHaveLostWrites)
	must(t, err)
	return j, condition
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// content returns all entries in a form that can be compared.
func content(j *Journal) string { return string(j.mu.entries.encode()) }

// drawBatch returns a batch whose result differs from that of each earlier n.
func drawBatch(rng *rand.Rand, n int) *Batch {
	b := new(Batch)
	b.Set(Key{Kind: LastStart}, fmt.Append(nil, n))
	for range rng.IntN(4) {
		key := Key{LogID{"t", rng.Int32N(2)}, Kind(1 + rng.IntN(2)), rng.Int64N(3) - 1}
		switch rng.IntN(8) {
		case 0:
			b.DeleteLog(key.Log)
		case 1:
			b.DeleteKind(key.Log, key.Kind)
		case 2:
			b.Delete(key)
		default:
			b.Set(key, bytes.Repeat([]byte{byte(n)}, rng.IntN(400)))
		}
	}
	return b
}

func TestChangesOfABatchApplyInOrder(t *testing.T) {
	j, _ := open(t, vfs.NewMemFS(), false)
	a, gone := LogID{"a", 0}, LogID{"gone", 0}
	var b Batch
	for _, key := range []Key{{a, 2, 9}, {a, 2, 1}, {a, 2, 5}, {a, 1, 0}, {a, 3, 0}, {gone, 1, 0}, {Kind: 1}} {
		b.Set(key, []byte("old"))
	}
	b.Delete(Key{a, 2, 5})
	b.DeleteKind(a, 3)
	b.DeleteLog(gone)
	b.Set(Key{a, 2, 9}, []byte("new"))
	must(t, j.Write(&b))
	got := fmt.Sprintf("%v %d", j.Logs(), len(j.Entries(a)))
	for _, e := range j.All(a, 2) {
		got += fmt.Sprintf(" %d=%s", e.Offset, e.Value)
	}
	if want := "[{a 0}] 3 1=old 9=new"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// A crash keeps a prefix of the batches. After a power failure it includes all that were synced, and after a kill all
// that were written. The journal is also reopened, and rewritten while writes go on.
func TestCrashAtEachCall(t *testing.T) {
	rng, disk := rand.New(rand.NewPCG(1, 1)), vfs.NewMemFS()
	faults := vfs.NewFaultFS(disk)
	model := &Journal{}
	model.mu.entries = table{}
	states, written, synced := []string{""}, 0, 0
	j, _ := open(t, faults, false)
	write := func() {
		b := drawBatch(rng, len(states))
		model.mu.entries.apply(b)
		states = append(states, content(model))
		must(t, j.Write(b))
		written++
	}
	seen, writesInRewrite := map[Condition]bool{}, 0
	faults.SetBeforeCallHook(func(vfs.FileSystemCall) {
		for _, mode := range vfs.CrashModes() {
			after := disk.SimulateCrash(rng, mode)
			found, condition := open(t, after, mode != vfs.CrashKeepAll)
			seen[condition] = true
			least := synced
			if mode == vfs.CrashKeepAll {
				least = written
			}
			if condition == Corrupt || !slices.Contains(states[least:], content(found)) {
				t.Fatalf("%v: condition %d, and the entries are those of no batch from %d on", mode, condition, least)
			}
			// Records behind a torn one must not come back with the next write.
			must(t, found.Write(drawBatch(rng, -1)))
			if again, condition := open(t, after, false); condition != Intact || content(again) != content(found) {
				t.Fatalf("%v: after another write, the condition is %d, or the entries differ", mode, condition)
			}
		}
	})
	for range 40 {
		write()
		switch rng.IntN(8) {
		case 0:
			j, _ = open(t, faults, false)
			synced = written
		case 1:
			j.rewriteAt = 0
			j.fs = hookedFS{faults, func() { write(); writesInRewrite++ }}
			fallthrough
		case 2, 3:
			before := written
			must(t, j.Sync())
			synced, j.fs = before, faults
		}
	}
	if !seen[TornEnd] || !seen[Missing] || writesInRewrite == 0 {
		t.Errorf("the test has seen only the conditions %v, and %d writes during a rewrite", seen, writesInRewrite)
	}
}

// hookedFS calls a function before it creates a file.
type hookedFS struct {
	vfs.FS

	beforeOpen func()
}

func (h hookedFS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	if flag&os.O_CREATE != 0 {
		h.beforeOpen()
	}
	return h.FS.OpenFile(name, flag, perm)
}

func TestFlippedBitOrTruncationNeverChangesAnEntry(t *testing.T) {
	disk := vfs.NewMemFS()
	j, _ := open(t, disk, false)
	for i := range int64(4) {
		var b Batch
		b.Set(Key{LogID{"t", 1}, Tiered, i}, []byte("value"))
		must(t, j.Commit(&b))
	}
	file, err := vfs.ReadFile(disk, path)
	must(t, err)
	file = file[:j.end+2*recordHeaderBytes]
	check := func(what string, harmed []byte, isRecordHit bool) {
		for _, mayHaveLostWrites := range []bool{false, true} {
			entries, _, condition, err := decodeFile(harmed, mayHaveLostWrites)
			found := &Journal{}
			found.mu.entries = entries
			want := content(j)
			if isRecordHit {
				want = ""
			}
			if err != nil || (condition == Corrupt) != isRecordHit || content(found) != want {
				t.Fatalf("%s: condition %d with the entries %v, %v", what, condition, entries, err)
			}
		}
	}
	for at := range file {
		isMark := marksAt <= at && at < headerBytes
		for bit := range 8 {
			harmed := slices.Clone(file)
			harmed[at] ^= 1 << bit
			check(fmt.Sprintf("bit %d of byte %d", bit, at), harmed, !isMark && int64(at) < j.end)
		}
		check(fmt.Sprintf("cut at %d", at), file[:at], int64(at) < j.end)
	}
}

func TestOnlyAPowerFailureTearsAnEarlierRecord(t *testing.T) {
	disk, rng := vfs.NewMemFS(), rand.New(rand.NewPCG(1, 1))
	j, _ := open(t, disk, false)
	must(t, j.Commit(drawBatch(rng, 0)))
	unsynced := j.end
	must(t, errors.Join(j.Write(drawBatch(rng, 1)), j.Write(drawBatch(rng, 2))))
	file, err := vfs.ReadFile(disk, path)
	must(t, err)
	file[unsynced+recordHeaderBytes] ^= 1
	for mayHaveLostWrites, want := range map[bool]Condition{false: Corrupt, true: TornEnd} {
		if _, _, got, _ := decodeFile(file, mayHaveLostWrites); got != want {
			t.Errorf("mayHaveLostWrites=%t: condition %d, want %d", mayHaveLostWrites, got, want)
		}
	}
}

func TestNewerVersionIsRejected(t *testing.T) {
	file := encodeFile(nil, versionWithWAL+1)
	if _, _, _, err := decodeFile(file, false); !errors.As(err, new(*VersionError)) {
		t.Errorf("got %v", err)
	}
}

func TestConcurrentCommitsSurviveRewrites(t *testing.T) {
	disk := vfs.NewMemFS()
	j, _ := open(t, disk, false)
	var all sync.WaitGroup
	for partition := range int32(4) {
		all.Go(func() {
			for i := range 50 {
				var b Batch
				b.Set(Key{Log: LogID{"t", partition}}, bytes.Repeat([]byte{byte(i)}, 8<<10))
				if err := j.Commit(&b); err != nil {
					t.Error(err)
				}
			}
		})
	}
	all.Wait()
	after, _ := open(t, disk.SimulateCrash(nil, vfs.CrashLoseAll), true)
	if content(after) != content(j) || after.size > 2*minRewriteBytes {
		t.Errorf("entries are lost, or the file has kept its %d bytes", after.size)
	}
}

// fullDisk lets no file grow, and creates none.
type fullDisk struct{ vfs.FS }

func (d fullDisk) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	if flag&os.O_CREATE != 0 {
		return nil, syscall.ENOSPC
	}
	f, err := d.FS.OpenFile(name, flag, perm)
	return fullFile{f}, err
}

type fullFile struct{ vfs.File }

func (f fullFile) WriteAt(p []byte, off int64) (int, error) {
	if info, err := f.Stat(); err != nil || off+int64(len(p)) > info.Size() {
		return 0, syscall.ENOSPC
	}
	return f.File.WriteAt(p, off)
}

func TestFullDiskLeavesTheReserve(t *testing.T) {
	disk, rng := vfs.NewMemFS(), rand.New(rand.NewPCG(1, 1))
	j, _ := open(t, disk, false)
	must(t, j.Commit(drawBatch(rng, 0)))
	j, _ = open(t, fullDisk{disk}, false)
	var err error
	for n := 1; err == nil; n++ {
		err = j.Commit(drawBatch(rng, n))
	}
	if after, _ := open(t, disk, false); !vfs.IsNoSpace(err) || j.end < minReserveBytes/2 || content(after) != content(j) {
		t.Errorf("after %d bytes: %v; the file has the entries: %t", j.end, err, content(after) == content(j))
	}
}

func TestSyncMakesUpForAnEarlierFailure(t *testing.T) {
	for name, rule := range map[string]vfs.FaultRule{
		"a write fails halfway":  {Op: vfs.OpWrite, Err: syscall.ENOSPC, PartialBytes: 5},
		"a sync drops the write": {Op: vfs.OpSync, Err: syscall.EIO, Discard: true},
	} {
		disk, rng := vfs.NewMemFS(), rand.New(rand.NewPCG(1, 1))
		faults := vfs.NewFaultFS(disk)
		j, _ := open(t, faults, false)
		must(t, j.Commit(drawBatch(rng, 0)))
		before := content(j)
		faults.AddRule(rule)
		j.Apply(drawBatch(rng, 1))
		_ = j.Sync()
		must(t, j.Sync())
		if after, _ := open(t, disk.SimulateCrash(nil, vfs.CrashLoseAll), true); content(after) != content(j) || content(j) == before {
			t.Errorf("%s: the batch is lost", name)
		}
	}
}
