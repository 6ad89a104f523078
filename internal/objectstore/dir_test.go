package objectstore

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moldau-broker/moldau/logstore/vfs"
)

// countedBody counts its reads.
type countedBody struct{ reads atomic.Int32 }

func (b *countedBody) ReadAt(p []byte, _ int64) (int, error) { b.reads.Add(1); return len(p), nil }

func TestDirectoryThatHangsFailsItsCalls(t *testing.T) {
	body := new(countedBody)
	for name, call := range map[string]func(context.Context, Store) error{
		"put":    func(ctx context.Context, s Store) error { return s.Put(ctx, "a", body, 1) },
		"get":    func(ctx context.Context, s Store) error { _, err := s.Get(ctx, "b", 0, ToEnd); return err },
		"list":   func(ctx context.Context, s Store) error { _, err := s.List(ctx, "", "", 0); return err },
		"delete": func(ctx context.Context, s Store) error { return s.Delete(ctx, "c") },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk := vfs.NewFaultFS(vfs.NewMemFS())
				d, back := NewDir(disk, "/store"), make(chan struct{})
				if err := errors.Join(disk.MkdirAll("/store", 0o755), PutBytes(t.Context(), d, "b", nil)); err != nil {
					t.Fatal(err)
				}
				var waiting atomic.Int32
				disk.SetBeforeCallHook(func(vfs.FileSystemCall) { waiting.Add(1); <-back })
				time.AfterFunc(24*time.Hour, func() { close(back) })
				body.reads.Store(0)

				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				if err := call(ctx, d); !errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("a call that is canceled returns %v", err)
				}
				for range 10 {
					if err := call(t.Context(), d); !errors.Is(err, errHangs) {
						t.Errorf("a call returns %v", err)
					}
				}
				if waiting.Load() > 2 {
					t.Errorf("%d calls wait for the file system", waiting.Load())
				}
				if time.Sleep(24 * time.Hour); body.reads.Load() > 0 {
					t.Error("the body was read after Put had returned")
				}
				if err := call(t.Context(), d); err != nil {
					t.Errorf("after the file system is back: %v", err)
				}
			})
		})
	}
}

// Below a mount point lies an empty directory. An object that is stored there is lost when the volume returns.
func TestDirectoryBelowAMountPointIsNoStore(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir, ctx := t.TempDir(), t.Context()
	root, away := filepath.Join(dir, "root"), filepath.Join(dir, "away")
	must(os.Mkdir(root, 0o750))
	d := NewDir(vfs.OS, root)
	must(PutBytes(ctx, d, "folder/a", []byte("a")))

	must(errors.Join(os.Rename(root, away), os.Mkdir(root, 0o750)))
	if _, err := GetAll(ctx, d, "folder/a"); err == nil || errors.Is(err, ErrNotFound) {
		t.Errorf("Get gives %v, want an outage", err)
	}
	if err := PutBytes(ctx, d, "folder/b", nil); err == nil {
		t.Error("Put succeeds below the mount point")
	}

	must(os.CopyFS(root, os.DirFS(away))) // A volume that is mounted again may have another identity.
	_, err := GetAll(ctx, d, "folder/a")
	must(errors.Join(err, PutBytes(ctx, d, "folder/b", nil)))
}
