package wal

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/moldau-broker/moldau/internal/testkit/formattest"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

const salt = 0x0102030405060708

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func create(t *testing.T, disk vfs.FS) *Writer {
	t.Helper()
	w, err := Create(disk, "/", salt)
	must(t, err)
	return w
}

func filePath(i int) string { return "/" + FolderName + "/" + fileNames[i] }

// frameOf returns a frame with one range for each text. The first letter of the text is its topic.
func frameOf(texts ...string) *Frame {
	f := new(Frame)
	for _, text := range texts {
		log := LogID{Topic: text[:1], Partition: 3}
		copy(f.Room(log, len(text)), text)
		f.Add(log, Range{kafkaid.ID{4}, 5, 6, segment.Mark{Position: 6 + int64(len(text)), Offset: 7, Sum: 8}})
	}
	return f
}

// read returns the first two bytes of each entry, and whether there is a loss.
func read(t *testing.T, disk vfs.FS) (entries string, hasLoss bool) {
	t.Helper()
	c, err := Read(disk, "/", SyncMark{})
	must(t, err)
	defer c.Close()
	var texts []string
	for _, log := range c.Logs {
		for _, e := range log.Entries {
			text, err := c.ReadBatches(e, nil)
			must(t, err)
			texts = append(texts, string(text[:2]))
		}
	}
	return strings.Join(texts, " "), c.Loss != nil
}

func overwrite(t *testing.T, disk vfs.FS, file int, position int64, b []byte) {
	t.Helper()
	f, err := disk.OpenFile(filePath(file), os.O_RDWR, 0)
	must(t, err)
	_, err = f.WriteAt(b, position)
	must(t, errors.Join(err, f.Close()))
}

// step is one call of a Writer, with the entries that a replay needs after it.
type step struct {
	do   func(*Writer) error
	want string
}

func appendStep(want string, texts ...string) step {
	return step{func(w *Writer) error { return w.Append(frameOf(texts...)) }, want}
}

// life uses each file twice, and ends with an empty frame. The long frames leave valid old frames behind newer ones.
var life = []step{
	appendStep("a1 b1", "a1", "b1"),
	appendStep("a1 a2 b1", "a2"+strings.Repeat(".", 2*blockBytes)),
	appendStep("a1 a2 b1 b2", "b2"),
	{func(w *Writer) error { return w.Fence([]LogID{{"a", 3}}) }, "b1 b2"},
	appendStep("a3 b1 b2", "a3"),
	{func(w *Writer) error { w.Switch(); return nil }, "a3 b1 b2"},
	appendStep("a3 a4 b1 b2", "a4"),
	{(*Writer).Release, "a4"},
	appendStep("a4 c1", "c1"),
	{func(w *Writer) error { w.Switch(); return nil }, "a4 c1"},
	appendStep("a4 b3 c1", "b3"),
	{func(w *Writer) error { return w.Fence([]LogID{{"c", 3}}) }, "a4 b3"},
	appendStep("a4 b3"),
}

// A power cut must leave the entries from before or after the running call, and never counts as a loss.
func TestPowerCutAtEachCall(t *testing.T) {
	disk, rng := vfs.NewMemFS(), rand.New(rand.NewPCG(1, 2))
	faults := vfs.NewFaultFS(disk)
	w := create(t, faults)
	var allowed []string
	cut := func(vfs.FileSystemCall) {
		for _, mode := range slices.Repeat(vfs.CrashModes(), 4) {
			if got, hasLoss := read(t, disk.SimulateCrash(rng, mode)); hasLoss || !slices.Contains(allowed, got) {
				t.Fatalf("%v leaves %q, want one of %q; a loss: %v", mode, got, allowed, hasLoss)
			}
		}
	}
	faults.SetBeforeCallHook(cut)
	before := ""
	for _, s := range life {
		allowed = []string{before, s.want}
		must(t, s.do(w))
		allowed, before = allowed[1:], s.want
		cut(vfs.FileSystemCall{})
	}

	// The caller of Reuse has made all entries needless, so any that are not void may stay.
	allowed = []string{"a4 b3", "b3", ""}
	c, err := Read(faults, "/", SyncMark{})
	must(t, err)
	w, err = c.Reuse(salt + 1)
	must(t, err)
	allowed = []string{"", "d1"}
	must(t, w.Append(frameOf("d1")))
	allowed = allowed[1:]
	cut(vfs.FileSystemCall{})
}

// No flipped bit may take an entry without a loss, or bring a void one back. The padding of a block has no effect, so the test leaves it out.
func TestEachFlippedBit(t *testing.T) {
	for _, steps := range []int{4, 8, len(life)} { // These end with a fence, a release and an empty frame.
		disk := vfs.NewMemFS()
		w := create(t, disk)
		for _, s := range life[:steps] {
			must(t, s.do(w))
		}
		want, losses := life[steps-1].want, 0
		for file := range fileNames {
			content, err := vfs.ReadFile(disk, filePath(file))
			must(t, err)
			for bit := range 8 * len(content) {
				if position := bit / 8; position%blockBytes < 150 {
					overwrite(t, disk, file, int64(position), []byte{content[position] ^ 1<<(bit%8)})
					got, hasLoss := read(t, disk)
					isRevived := slices.ContainsFunc(strings.Fields(got), func(e string) bool { return !strings.Contains(want, e) })
					if isRevived || got != want && !hasLoss || len(strings.Fields(got)) < len(strings.Fields(want))-1 {
						t.Fatalf("after %d steps, bit %d of file %d leaves %q, want %q; a loss: %v", steps, bit, file, got, want, hasLoss)
					} else if hasLoss {
						losses++
					}
					overwrite(t, disk, file, int64(position), content[position:position+1])
				}
			}
		}
		if losses == 0 {
			t.Errorf("after %d steps, no bit counts as a loss", steps)
		}
	}
}

func TestLargerCorruptionRevivesNothing(t *testing.T) {
	for name, c := range map[string]struct {
		harm func(vfs.FS)
		want string
	}{
		"both copies of a fence are lost":    {func(disk vfs.FS) { overwrite(t, disk, 0, 2*blockBytes, make([]byte, 2*blockBytes)) }, ""},
		"the file with the fence is missing": {func(disk vfs.FS) { must(t, disk.Remove(filePath(0))) }, ""},
		"both headers are corrupt": {func(disk vfs.FS) {
			overwrite(t, disk, 0, 0, []byte("x"))
			overwrite(t, disk, 1, 0, []byte("x"))
		}, ""},
	} {
		disk := vfs.NewMemFS()
		w := create(t, disk)
		for _, s := range life {
			must(t, s.do(w))
		}
		c.harm(disk)
		if got, hasLoss := read(t, disk); got != c.want || !hasLoss {
			t.Errorf("%s: the entries are %q, want %q; a loss: %v", name, got, c.want, hasLoss)
		}
	}
}

// A producer sends bytes that would be a valid frame with a high number, but for the salt. A later generation leaves them in the file.
func TestRecordIsNoFrame(t *testing.T) {
	disk := vfs.NewMemFS()
	w := create(t, disk)
	forged := frameOf("x1").encode(frameHeader{salt: salt + 1, number: 100, oldest: 100}, 2*blockBytes)
	padding := strings.Repeat("a", blockBytes-frameHeaderBytes-logIDBytes-1-rangeBytes)
	must(t, w.Append(frameOf(padding+string(forged))))
	w.Switch()
	must(t, w.Release())
	w.Switch()
	must(t, w.Append(frameOf("b1")))
	if got, hasLoss := read(t, disk); got != "b1" || hasLoss {
		t.Errorf("the entries are %q, want b1; a loss: %v", got, hasLoss)
	}
}

// The write fails in its padding, so the frame is valid. The next frame has the same number, and goes to the other file.
func TestFrameThatFoundNoSpaceHidesNoOther(t *testing.T) {
	for generation := range uint32(2) {
		faults := vfs.NewFaultFS(vfs.NewMemFS())
		w := create(t, faults)
		w.generation = generation
		faults.AddRule(vfs.FaultRule{Op: vfs.OpWrite, Err: syscall.ENOSPC, PartialBytes: 1000})
		if err := w.Append(frameOf("a1")); !errors.Is(err, ErrFull) {
			t.Fatalf("the error is %v, want ErrFull", err)
		}
		w.Switch()
		must(t, w.Append(frameOf("b1")))
		if got, hasLoss := read(t, faults); got != "b1" || hasLoss {
			t.Errorf("the entries are %q, want b1; a loss: %v", got, hasLoss)
		}
	}
}

func TestFailedSyncEndsTheWriter(t *testing.T) {
	faults := vfs.NewFaultFS(vfs.NewMemFS())
	w := create(t, faults)
	must(t, w.Append(frameOf("a1")))
	faults.AddRule(vfs.FaultRule{Op: vfs.OpSync, Err: syscall.EIO, Discard: true})
	for i, err := range []error{w.Append(frameOf("a2")), w.Append(frameOf("a3")), w.Fence([]LogID{{"a", 3}}), w.Release(), w.Clear()} {
		if !errors.Is(err, syscall.EIO) {
			t.Errorf("call %d returns %v", i, err)
		}
	}
}

func TestNewerVersionIsRefused(t *testing.T) {
	disk := vfs.NewMemFS()
	create(t, disk)
	header := order.AppendUint64(order.AppendUint32([]byte(magic), version+1), salt)
	overwrite(t, disk, 0, 0, order.AppendUint32(header, checksum(header)))
	if _, err := Read(disk, "/", SyncMark{}); !errors.As(err, new(*VersionError)) {
		t.Errorf("the error is %v, want a *VersionError", err)
	}
}

// The sample has the first 200 bytes of each block of a file with two ranges and a fence. The rest of each block is zeros.
func TestFrozenFormat(t *testing.T) {
	const usedBytes = 200
	disk := vfs.NewMemFS()
	w := create(t, disk)
	must(t, errors.Join(w.Append(frameOf("a1", "b1")), w.Fence([]LogID{{"a", 3}})))
	file, err := vfs.ReadFile(disk, filePath(0))
	must(t, err)
	var written []byte
	for block := range slices.Chunk(file, blockBytes) {
		written = append(written, block[:usedBytes]...)
	}
	formattest.CheckFrozen(t, "wal", version, written, func(sample []byte) error {
		disk := vfs.NewMemFS()
		create(t, disk)
		for i := 0; i < len(sample); i += usedBytes {
			overwrite(t, disk, 0, int64(i/usedBytes*blockBytes), sample[i:i+usedBytes])
		}
		if got, hasLoss := read(t, disk); got != "b1" || hasLoss {
			return fmt.Errorf("its entries are %q", got)
		}
		return nil
	})
}

// The machine's file system refuses a frame that is not aligned, if it takes writes past the page cache.
func TestSmallFramesRarelyMakeAFileGrow(t *testing.T) {
	const frames = 300
	dir := t.TempDir()
	w, err := Create(vfs.OS, dir, salt)
	must(t, err)
	defer w.Close()
	sizes := map[int64]bool{}
	for range frames {
		must(t, w.Append(frameOf("a1")))
		info, err := w.files[0].Stat()
		must(t, err)
		sizes[info.Size()] = true
	}
	if len(sizes) > frames/5 {
		t.Errorf("%d of %d frames have made the file grow", len(sizes), frames)
	}
	must(t, w.Append(frameOf("b1"+strings.Repeat(".", 3*blockBytes))))
	must(t, w.Fence(slices.Repeat([]LogID{{"c", 3}}, 5000)))
	c, err := Read(vfs.OS, dir, SyncMark{})
	must(t, err)
	defer c.Close()
	if c.Loss != nil || len(c.Logs) != 2 || len(c.Logs[0].Entries) != frames {
		t.Errorf("a replay finds %d logs, and the loss %v", len(c.Logs), c.Loss)
	}
}

func TestFrameNeedsNoRoomForTheZerosBehindIt(t *testing.T) {
	disk := vfs.NewMemFS()
	faults := vfs.NewFaultFS(disk)
	w := create(t, faults)
	for range 100 {
		faults.ClearRules()
		faults.AddRule(vfs.FaultRule{Op: vfs.OpWrite, Skip: 1, Err: syscall.ENOSPC, PartialBytes: blockBytes})
		must(t, w.Append(frameOf("a1")))
	}
	if got, hasLoss := read(t, disk); hasLoss || strings.Count(got, "a1") != 100 {
		t.Errorf("a replay finds %q; a loss: %v", got, hasLoss)
	}
}

// The active file has only released frames of its last turn. If the other file went first, a replay would take them for the newest.
func TestPowerCutInAClearRightAfterASwitchRevivesNothing(t *testing.T) {
	disk := vfs.NewMemFS()
	faults := vfs.NewFaultFS(disk)
	w := create(t, faults)
	must(t, w.Append(frameOf("a1")))
	w.Switch()
	must(t, errors.Join(w.Release(), w.Append(frameOf("b1"))))
	w.Switch()
	faults.SetBeforeCallHook(func(vfs.FileSystemCall) {
		if got, hasLoss := read(t, disk.SimulateCrash(nil, vfs.CrashKeepAll)); hasLoss || strings.Contains(got, "a1") {
			t.Errorf("the entries are %q; a loss: %v", got, hasLoss)
		}
	})
	must(t, w.Clear())
}
