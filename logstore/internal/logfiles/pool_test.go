package logfiles

import (
	"io/fs"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/moldau-broker/moldau/logstore/vfs"
)

// openFileLimitFS is a file system that opens at most limit files at a time.
type openFileLimitFS struct {
	vfs.FS
	limit int64
	open  atomic.Int64
}

type countedFile struct {
	vfs.File
	open *atomic.Int64
}

func (f *openFileLimitFS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	if f.open.Load() >= f.limit {
		return nil, &fs.PathError{Op: "open", Path: name, Err: syscall.EMFILE}
	}
	file, err := f.FS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	f.open.Add(1)
	return countedFile{file, &f.open}, nil
}

func (f countedFile) Close() error {
	f.open.Add(-1)
	return f.File.Close()
}

// TestPoolWithoutDescriptors checks that the pool closes unused files when the process runs out of
// file descriptors, so that later opens succeed.
func TestPoolWithoutDescriptors(t *testing.T) {
	few := &openFileLimitFS{FS: vfs.NewMemFS(), limit: 10}
	if err := few.MkdirAll("/d", 0o755); err != nil {
		t.Fatal(err)
	}
	pool := NewPool(few, 5)
	files := make([]*File, 30)
	for i := range files {
		g := new(Group)
		g.Init(NewDir(pool, "/d"), int64(i), "", false)
		files[i] = g.File(Data)
	}
	var pinned []*Handle
	for _, f := range files[:10] {
		h, err := f.Pin(true)
		if err != nil {
			t.Fatal(err)
		}
		pinned = append(pinned, h)
	}
	if _, err := files[10].Pin(true); err == nil {
		t.Fatal("a file was opened beyond the limit")
	}
	for _, h := range pinned {
		h.Unpin()
	}
	for _, f := range files[10:] {
		h, err := f.Pin(true)
		if err != nil {
			t.Fatalf("after the others were unpinned: %v", err)
		}
		h.Unpin()
	}
}

// TestSmallFileWithoutDescriptors checks that idle segments give way to a checkpoint, whose failure would end the log.
func TestSmallFileWithoutDescriptors(t *testing.T) {
	few := &openFileLimitFS{FS: vfs.NewMemFS(), limit: 4}
	if err := few.MkdirAll("/d", 0o755); err != nil {
		t.Fatal(err)
	}
	dir := NewDir(NewPool(few, 100), "/d")
	for base := range few.limit {
		g := new(Group)
		g.Init(dir, base, "", false)
		h, err := g.File(Data).Pin(true)
		if err != nil {
			t.Fatal(err)
		}
		h.Unpin()
	}
	if err := dir.ReplaceFile("small", nil); err != nil {
		t.Error(err)
	}
}
