package objectstore

import (
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moldau-broker/moldau/logstore/vfs"
)

func TestCheckFindsBadStores(t *testing.T) {
	for want, fault := range map[string]func(Call) Fault{
		"read an object: get": func(c Call) Fault { return Fault{Err: map[Op]error{OpGet: ErrDenied}[c.Op]} },
		"wrong bytes":         func(Call) Fault { return Fault{Corrupt: true} },
		"delete objects":      func(c Call) Fault { return Fault{Err: map[Op]error{OpDelete: ErrDenied}[c.Op]} },
	} {
		if err := Check(t.Context(), NewMem().With(fault), func(string, time.Duration) {}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestDirSurvivesPowerCut(t *testing.T) {
	disk := vfs.NewMemFS()
	disk.MkdirAll("/store", 0o755)
	disk.SyncDir("/")
	if err := PutBytes(t.Context(), NewDir(disk, "/store"), "a/b/c", []byte("x")); err != nil {
		t.Fatal(err)
	}
	after := NewDir(disk.SimulateCrash(rand.New(rand.NewPCG(1, 2)), vfs.CrashLoseAll), "/store")
	if got, err := GetAll(t.Context(), after, "a/b/c"); string(got) != "x" {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestMissingDirIsAnOutage(t *testing.T) {
	d := NewDir(vfs.NewMemFS(), "/gone")
	_, get := GetAll(t.Context(), d, "k")
	_, list := d.List(t.Context(), "", "", 0)
	for _, err := range []error{get, list, PutBytes(t.Context(), d, "k", nil), d.Delete(t.Context(), "k")} {
		if err == nil || errors.Is(err, ErrNotFound) {
			t.Errorf("got %v", err)
		}
	}
}

func TestParseURLRejectsSecretsWithoutRepeatingThem(t *testing.T) {
	for _, url := range []string{
		"s3://key:hush@bucket", "s3://key:a/hush@bucket", "s3://bucket?secret=hush", "s3://bucket?hush", "s3://b?endpoint=https://u:hush@host",
		"s3://b?endpoint=https://u:hush%40host", "s3://b?endpoint=hush", "s3://b#hush", "https://hush", "file://hush/path", "s3://hush%zz", "s3://b/../hush",
	} {
		if _, err := ParseURL(url); err == nil || strings.Contains(err.Error(), "hush") {
			t.Errorf("%s: got %v", url, err)
		}
	}
}

func TestOpenNamesTheMissingPlugin(t *testing.T) {
	for _, url := range []string{"s3://bucket", "file:///store?key-file=/key"} {
		if _, err := Open(url, vfs.NewMemFS()); err == nil || !strings.Contains(err.Error(), "s3.Plugin()") {
			t.Errorf("%s: got %v", url, err)
		}
	}
}

func TestGuard(t *testing.T) {
	ctx, m, firstUses := t.Context(), NewMem(), 0
	ours := NewGuard(m, GuardConfig{ClusterID: "ours", OnFirstUse: func() error { firstUses++; return nil }})
	if err := errors.Join(PutBytes(ctx, ours, "a", nil), PutBytes(ctx, ours, "b", nil)); err != nil || firstUses != 1 {
		t.Fatalf("got %v after %d first uses", err, firstUses)
	}
	if err := NewGuard(m, GuardConfig{ClusterID: "other"}).Delete(ctx, "a"); !errors.Is(err, ErrForeign) {
		t.Errorf("another cluster got %v", err)
	}
	drill := NewGuard(m, GuardConfig{ClusterID: "ours", ReadOnly: func() bool { return true }})
	if _, err := GetAll(ctx, drill, "a"); err != nil || drill.Delete(ctx, "a") == nil || PutBytes(ctx, drill, "c", nil) == nil {
		t.Errorf("a drill may write, or may not read: %v", err)
	}
	if keys := m.Keys(); !slices.Equal(keys, []string{"a", "b", ClusterKey}) {
		t.Fatalf("the store has %q", keys)
	}
	for _, key := range m.Keys() {
		m.Delete(ctx, key)
	}
	_, get := GetAll(ctx, ours, "a")
	_, list := ours.List(ctx, "", "", 0)
	restarted := PutBytes(ctx, NewGuard(m, GuardConfig{ClusterID: "ours", Used: true}), "a", nil)
	if get == nil || errors.Is(get, ErrNotFound) || list == nil || restarted == nil || len(m.Keys()) > 0 {
		t.Errorf("an emptied store gave %v, %v and %v, and has %q", get, list, restarted, m.Keys())
	}
}

// TestCopyOutlastsAnErrorInEachCall fails the first call of a copy, then the second one, and so on.
func TestCopyOutlastsAnErrorInEachCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for failing, calls := int64(1), new(atomic.Int64); failing == 1 || calls.Load() >= failing; failing++ {
			from, to := NewMem(), NewMem()
			err := errors.Join(PutBytes(t.Context(), from, ClusterKey, clusterObject("id")), PutBytes(t.Context(), from, "a", []byte("a")),
				PutBytes(t.Context(), from, "b", []byte("b")), PutBytes(t.Context(), to, "a", []byte("a")))
			if err != nil {
				t.Fatal(err)
			}
			calls.Store(0)
			slowDown := func(Call) (f Fault) {
				if calls.Add(1) == failing {
					f.Err = errors.New("503 SlowDown")
				}
				return f
			}
			if err := Copy(t.Context(), from.With(slowDown), to.With(slowDown), func(int, int) {}); err != nil || !slices.Equal(to.Keys(), from.Keys()) {
				t.Fatalf("call %d has failed: the target has %q: %v", failing, to.Keys(), err)
			}
		}
	})
}
