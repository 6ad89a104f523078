//go:build unix

package vfs

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// dirWith returns a new directory with a mode. Only root can give it to others.
func dirWith(t *testing.T, mode fs.FileMode, uid, gid int) string {
	t.Helper()
	if os.Geteuid() != 0 && (uid != -1 || gid != -1) {
		t.Skip("only root gives a directory to others")
	}
	dir := t.TempDir()
	if gid == -1 { // On macOS the directory has its parent's group, and on Linux root has group 0.
		if gid = os.Getegid(); gid == 0 {
			gid = 20
		}
	}
	must(t, errors.Join(os.Chown(dir, uid, gid), os.Chmod(dir, mode)))
	return dir
}

func wantMode(t *testing.T, path string, want fs.FileMode) {
	t.Helper()
	info, err := os.Stat(path)
	must(t, err)
	if got := info.Mode() &^ fs.ModeDir; got != want {
		t.Errorf("%s has the mode %v, want %v", filepath.Base(path), got, want)
	}
}

func TestOnlyASharedDirectoryPassesOnItsGroup(t *testing.T) {
	for name, tc := range map[string]struct {
		parent    fs.FileMode
		gid       int
		dir, file fs.FileMode
	}{
		"a home on macOS, whose group has every account": {0o755, -1, 0o700, 0o600},
		"a bind mount that everybody may write":          {0o777, -1, 0o700, 0o600},
		"a directory of root":                            {0o755, 0, 0o700, 0o600},
		"a volume on OpenShift":                          {0o775, 0, 0o770, 0o660},
		"a volume with fsGroup":                          {0o777 | fs.ModeSetgid, -1, 0o770 | fs.ModeSetgid, 0o660},
		"tables that a group may read":                   {0o750 | fs.ModeSetgid, -1, 0o750 | fs.ModeSetgid, 0o640},
	} {
		t.Run(name, func(t *testing.T) {
			inner := filepath.Join(dirWith(t, tc.parent, -1, tc.gid), "a", "b")
			must(t, OS.MkdirAll(inner, DirMode))
			must(t, WriteFileAtomic(OS, inner+"/file", []byte("x")))
			lock, err := OS.Lock(inner + "/lock")
			must(t, err)
			must(t, lock.Close())
			wantMode(t, filepath.Dir(inner), tc.dir)
			wantMode(t, inner, tc.dir)
			wantMode(t, inner+"/file", tc.file)
			wantMode(t, inner+"/lock", tc.file)
		})
	}
}

func TestRestrict(t *testing.T) {
	for name, tc := range map[string]struct {
		mode            fs.FileMode
		uid, gid        int
		root, dir, file fs.FileMode
	}{
		"an own directory":        {0o755, -1, -1, 0o700, 0o755, 0o644},
		"one of group 0":          {0o777, -1, 0, 0o770, 0o755, 0o644},
		"one with fsGroup":        {0o775 | fs.ModeSetgid, -1, -1, 0o770 | fs.ModeSetgid, 0o755, 0o644},
		"one like /tmp":           {0o777 | fs.ModeSticky, -1, -1, 0o777 | fs.ModeSticky, 0o700, 0o600},
		"one of another user":     {0o777, 4321, -1, 0o777, 0o700, 0o600},
		"another's, with fsGroup": {0o777 | fs.ModeSetgid, 4321, -1, 0o777 | fs.ModeSetgid, 0o750, 0o640},
	} {
		t.Run(name, func(t *testing.T) {
			root := dirWith(t, tc.mode, tc.uid, tc.gid)
			must(t, errors.Join(os.Mkdir(root+"/dir", 0o700), os.Chmod(root+"/dir", 0o755)))
			must(t, errors.Join(os.WriteFile(root+"/file", []byte("x"), 0o600), os.Chmod(root+"/file", 0o644)))
			must(t, Restrict(OS, root))
			wantMode(t, root, tc.root)
			wantMode(t, root+"/dir", tc.dir)
			wantMode(t, root+"/file", tc.file)
		})
	}
}

func TestRestrictNamesWhatRemainsOpen(t *testing.T) {
	root := dirWith(t, 0o777, 4321, -1)
	must(t, errors.Join(os.Mkdir(root+"/orders-0", 0o700), os.Chmod(root+"/orders-0", 0o755), os.Chown(root+"/orders-0", 4321, -1)))
	if err := Restrict(OS, root); err == nil || !strings.Contains(err.Error(), "orders-0 has the mode 755, and belongs to uid 4321") {
		t.Errorf("got %v", err)
	}
}
