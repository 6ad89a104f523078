package vfs

import (
	"bytes"
	"maps"
	"math/rand/v2"
	"os"
	"path"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

// modelFile is a simple model of a file: the content that reads see, and the content that is synced.
type modelFile struct{ visible, synced string }

type modelFS struct {
	m               *MemFS
	visible, synced map[string]*modelFile
}

// open opens a file in the MemFS and in the model, and creates it if needed.
func (w *modelFS) open(t *rapid.T, name string) (File, *modelFile) {
	f, err := w.m.OpenFile(name, os.O_CREATE|os.O_RDWR, 0o644)
	mustSucceed(t, err)
	if w.visible[name] == nil {
		w.visible[name] = &modelFile{}
	}
	return f, w.visible[name]
}

func mustSucceed(t *rapid.T, err error) {
	if err != nil {
		t.Fatal(err)
	}
}

// visibleFiles returns the visible content of each file, which a crash in mode CrashKeepAll must leave.
func (w *modelFS) visibleFiles() map[string]string {
	all := map[string]string{}
	for name, f := range w.visible {
		all[name] = f.visible
	}
	return all
}

func (w *modelFS) durableFiles() map[string]string {
	all := map[string]string{}
	for name, f := range w.synced {
		all[name] = f.synced
	}
	return all
}

func (w *modelFS) filesAfterCrash(t *rapid.T, seed uint64, mode CrashMode) map[string]string {
	return readRootFiles(t, w.m.SimulateCrash(rand.New(rand.NewPCG(seed, 0)), mode))
}

func checkSameFiles(t *rapid.T, what string, want, got map[string]string) {
	if diff := cmp.Diff(want, got); diff != "" {
		t.Fatalf("%s (-want +got):\n%s", what, diff)
	}
}

// TestCrashAgainstModel runs random operations on a MemFS and on a simple model. CrashKeepAll must
// leave the model's visible files, and CrashLoseAll its synced files. After everything is synced,
// every crash mode must leave the same files.
func TestCrashAgainstModel(t *testing.T) {
	slow.Test(t)
	rapid.Check(t, func(t *rapid.T) {
		w := &modelFS{m: NewMemFS(), visible: map[string]*modelFile{}, synced: map[string]*modelFile{}}
		t.Repeat(map[string]func(*rapid.T){
			"write": w.write, "truncate": w.truncate, "sync": w.sync, "rename": w.rename,
			"remove": w.remove, "sync names": w.syncDir, "quiet": w.syncAllAndCheck, "": w.compare,
		})
	})
}

var modelName = rapid.SampledFrom([]string{"/a", "/b", "/c"})

func (w *modelFS) write(t *rapid.T) {
	f, mf := w.open(t, modelName.Draw(t, "file"))
	off := rapid.IntRange(0, 1500).Draw(t, "off")
	data := bytes.Repeat([]byte{byte('a' + off%26)}, rapid.IntRange(1, 1500).Draw(t, "len"))
	_, err := f.WriteAt(data, int64(off))
	mustSucceed(t, err)
	padded := mf.visible + strings.Repeat("\x00", max(0, off+len(data)-len(mf.visible)))
	mf.visible = padded[:off] + string(data) + padded[off+len(data):]
}

func (w *modelFS) truncate(t *rapid.T) {
	f, mf := w.open(t, modelName.Draw(t, "file"))
	size := rapid.IntRange(0, 2000).Draw(t, "size")
	mustSucceed(t, f.Truncate(int64(size)))
	mf.visible = (mf.visible + strings.Repeat("\x00", 2000))[:size]
}

func (w *modelFS) sync(t *rapid.T) {
	f, mf := w.open(t, modelName.Draw(t, "file"))
	mustSucceed(t, f.Sync())
	mf.synced = mf.visible
}

func (w *modelFS) rename(t *rapid.T) {
	from, to := modelName.Draw(t, "from"), modelName.Draw(t, "to")
	_, mf := w.open(t, from)
	mustSucceed(t, w.m.Rename(from, to))
	delete(w.visible, from)
	w.visible[to] = mf
}

func (w *modelFS) remove(t *rapid.T) {
	name := modelName.Draw(t, "file")
	mustSucceed(t, w.m.RemoveAll(name))
	delete(w.visible, name)
}

func (w *modelFS) syncDir(t *rapid.T) {
	mustSucceed(t, w.m.SyncDir("/"))
	w.synced = maps.Clone(w.visible)
}

func (w *modelFS) syncAllAndCheck(t *rapid.T) {
	for name := range w.visible {
		f, mf := w.open(t, name)
		mustSucceed(t, f.Sync())
		mf.synced = mf.visible
	}
	w.syncDir(t)
	for _, mode := range CrashModes() {
		checkSameFiles(t, mode.String(), w.visibleFiles(), w.filesAfterCrash(t, rapid.Uint64().Draw(t, "seed"), mode))
	}
}

func (w *modelFS) compare(t *rapid.T) {
	checkSameFiles(t, "visible", w.visibleFiles(), readRootFiles(t, w.m))
	checkSameFiles(t, "keep all", w.visibleFiles(), w.filesAfterCrash(t, 0, CrashKeepAll))
	checkSameFiles(t, "lose all", w.durableFiles(), w.filesAfterCrash(t, 0, CrashLoseAll))
	seed := rapid.Uint64().Draw(t, "seed")
	for _, mode := range CrashModes() {
		checkSameFiles(t, "one seed, twice: "+mode.String(), w.filesAfterCrash(t, seed, mode), w.filesAfterCrash(t, seed, mode))
	}
}

func readRootFiles(t *rapid.T, m *MemFS) map[string]string {
	entries, err := m.ReadDir("/")
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]string{}
	for _, e := range entries {
		b, err := ReadFile(m, path.Join("/", e.Name()))
		if err != nil {
			t.Fatal(err)
		}
		got["/"+e.Name()] = string(b)
	}
	return got
}
