//go:build unix

package vfs

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

const (
	groupBits fs.FileMode = 0o070
	otherBits fs.FileMode = 0o007
	writeBit  fs.FileMode = 0o020 // Of the group.
	enterBit  fs.FileMode = 0o010 // Of the group.
)

func ownerOf(info fs.FileInfo) (uid, gid int) {
	st, _ := info.Sys().(*syscall.Stat_t)
	return int(st.Uid), int(st.Gid)
}

// sharedBits returns the permissions of a directory's group if the directory is shared; see FileMode.
func sharedBits(dir fs.FileInfo) fs.FileMode {
	if _, gid := ownerOf(dir); dir.Mode()&fs.ModeSetgid != 0 || gid == 0 && dir.Mode()&writeBit != 0 {
		return dir.Mode() & groupBits
	}
	return 0
}

// shareWithGroup gives a new file or directory the group's permissions of a shared parent. It ignores errors, because
// some volumes have no modes, and because the owner has access in any case.
func shareWithGroup(name string) {
	parent, err := os.Stat(filepath.Dir(name))
	if err != nil || sharedBits(parent) == 0 {
		return
	}
	info, err := os.Stat(name)
	if err != nil {
		return
	}
	bits := sharedBits(parent)
	if info.IsDir() {
		bits |= parent.Mode() & fs.ModeSetgid // Linux passes it on by itself, but macOS does not.
	} else {
		bits &^= enterBit
	}
	_, sharedGroup := ownerOf(parent)
	if _, group := ownerOf(info); group == sharedGroup && info.Mode()&bits != bits {
		_ = os.Chmod(name, info.Mode()|bits)
	}
}

// Restrict is for vfs.Restrict.
func (o osFS) Restrict(path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	shared := sharedBits(info)
	if info.Mode()&fs.ModeSticky == 0 && restrictMode(path, info, shared) == nil {
		return nil
	}
	entries, err := o.statEntries(path)
	for _, e := range entries {
		if e.IsDir() || e.Mode().IsRegular() && e.Size() > 0 {
			err = cmp.Or(err, restrictMode(filepath.Join(path, e.Name()), e, shared))
		}
	}
	return err
}

// restrictMode leaves only the permissions of the owner, and those of the group that are in shared.
func restrictMode(path string, info fs.FileInfo, shared fs.FileMode) error {
	mode := info.Mode() &^ (groupBits&^shared | otherBits)
	if mode == info.Mode() {
		return nil
	}
	// Root could change the mode, but might lock out the user who runs the next node.
	if uid, _ := ownerOf(info); uid != os.Geteuid() {
		return fmt.Errorf("%s has the mode %o, and belongs to uid %d", path, info.Mode().Perm(), uid)
	}
	if err := os.Chmod(path, mode); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
