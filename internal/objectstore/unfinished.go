package objectstore

import (
	"context"
	"crypto/rand"
	"errors"
	"io/fs"
	"path/filepath"
	"regexp"
	"time"
)

// A Dir writes each object under a temporary name first. The dot hides that file from List.

func newUnfinishedName() string { return "." + rand.Text() + ".tmp" }

var unfinishedName = regexp.MustCompile(`^\.[A-Z2-7]+\.tmp$`)

// DeleteUnfinished deletes the files that killed uploads have left directly in a folder, if they were last written before a
// time. An upload that still runs fails by that. It does nothing unless the store is a directory from [Open].
func DeleteUnfinished(ctx context.Context, s Store, folder string, before time.Time) error {
	d, ok := backendOf(s).(*Dir)
	if !ok {
		return nil
	}
	_, err := awaitCall(ctx, d, listTimeout, func() (struct{}, error) { return struct{}{}, d.removeUnfinished(folder, before) })
	return err
}

func (d *Dir) removeUnfinished(folder string, before time.Time) error {
	if err := CheckKey(folder); err != nil {
		return err
	}
	entries, err := d.fs.ReadDir(d.path(folder))
	if errors.Is(err, fs.ErrNotExist) {
		return d.checkRoot()
	}
	for _, e := range entries {
		if !e.Type().IsRegular() || !unfinishedName.MatchString(e.Name()) {
			continue
		}
		name := filepath.Join(d.path(folder), e.Name())
		info, err := d.fs.Stat(name)
		if err == nil && info.ModTime().Before(before) {
			err = d.fs.Remove(name)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return err
}
