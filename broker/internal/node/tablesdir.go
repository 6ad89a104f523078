package node

import (
	"fmt"
	"log/slog"
	"os"
	"path"
	"path/filepath"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/internal/fileurl"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/config"
)

// tablesDirTimeout bounds checkTablesDir, because a dead NFS server must not keep the broker from starting.
const tablesDirTimeout = 3 * time.Second

// checkTablesDir returns an error if those who may read the directory of the tables would also get the backup or the logs.
// Package settings compares only the texts of the URLs, which say nothing about links.
func (o *Options) checkTablesDir(place string) error {
	tables, isDir := strings.CutPrefix(place, "file://")
	if !isDir {
		return nil
	}
	result := make(chan error, 1)
	go func() { result <- o.findOverlap(fileurl.Path(path.Clean("/" + tables))) }()
	select {
	case err := <-result:
		return err
	case <-time.After(tablesDirTimeout):
		o.Logger.Warn("a file system did not respond, so Moldau could not verify that the tables do not overlap the backup or the logs", slog.String("path", tables))
		return nil
	}
}

func (o *Options) findOverlap(tables string) error {
	for _, dir := range append([]string{o.Settings.Dir}, o.Settings.LogDirs...) {
		if isWithin(o.FS, dir, tables) {
			return fmt.Errorf("%s contains the data directory %s, so readers of the tables could read all records; choose a directory beside that one", tables, dir)
		}
	}
	remote, err := objectstore.ParseURL(o.Settings.Remote.URL)
	if err == nil && remote.Dir != "" && (isWithin(o.FS, remote.Dir, tables) || isWithin(o.FS, tables, remote.Dir)) {
		return fmt.Errorf("through a link or a mount, %s overlaps %s of %s, so readers of the tables could read all "+
			"records and the secrets of a backup; choose a directory beside that one", tables, remote.Dir, config.RemoteURL)
	}
	return nil
}

// isWithin reports whether the directory inner is outer or lies below it. inner need not exist yet.
func isWithin(fsys vfs.FS, inner, outer string) bool {
	want, err := fsys.Stat(filepath.Clean(outer))
	if err != nil || !os.SameFile(want, want) { // SameFile is always false for a file system that is not the real one.
		return false
	}
	inner = filepath.Clean(inner)
	at, err := fsys.Stat(inner)
	if err != nil {
		return filepath.Dir(inner) != inner && isWithin(fsys, filepath.Dir(inner), outer)
	}
	for !os.SameFile(at, want) {
		inner += "/.." // filepath.Dir would give the parent of a link, and not that of its target.
		parent, err := fsys.Stat(inner)
		if err != nil || os.SameFile(parent, at) {
			return false
		}
		at = parent
	}
	return true
}
