package node

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/backup"
	"github.com/moldau-broker/moldau/broker/internal/settings"
	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/logstore/remote"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/config"
)

func (h pluginHost) OpenStore(url string) (objectstore.Store, string, error) {
	n := h.node
	store, err := host.OpenStore(n.Plugins, url, n.FS)
	if err != nil {
		return nil, "", err
	}
	place := settings.PlaceOf(url)
	return store, place, n.checkTablesDir(place)
}

func (h pluginHost) Backup() host.Backup { return backupStore{h.node} }

// backupStore implements host.Backup.
type backupStore struct{ node *Node }

func (h backupStore) ID() string {
	url := h.node.Settings.Remote.URL
	if url == "" {
		return ""
	}
	digest := sha256.Sum256([]byte(url))
	return hex.EncodeToString(digest[:8])
}

func (h backupStore) Retention() time.Duration {
	if r := h.node.Settings.Remote; r.Backup {
		return max(r.BackupRetention, r.DailyRetention, r.WeeklyRetention)
	}
	return 0
}

// CheckGeneration asks the store of the backup, which a restore marks before its cluster starts.
func (h backupStore) CheckGeneration(ctx context.Context) error {
	n := h.node
	if n.Settings.Remote.URL == "" {
		return nil
	}
	switch newest, err := remote.NewestGeneration(ctx, n.remote); {
	case errors.Is(err, objectstore.ErrUndone) || newest > n.images.Newest().Restored().Generation:
		return host.ErrReplaced
	case err != nil:
		return fmt.Errorf("the store of %s cannot tell whether a restore has replaced this cluster: %w", config.RemoteURL, err)
	}
	return nil
}

// OldestRestorePoint asks the store, because restore points age only while the cluster runs, and the newest consistent one always stays.
func (h backupStore) OldestRestorePoint(ctx context.Context) (at, storedAt int64, _ error) {
	if h.node.remote == nil {
		return 0, 0, nil
	}
	l, err := backup.Reader{Store: h.node.remote, Tries: 1}.List(ctx, "")
	for name, t := range l.Times(time.Now()) {
		at = min(cmp.Or(at, math.MaxInt64), t.UnixMilli())
		storedAt = min(cmp.Or(storedAt, math.MaxInt64), l.Stored[name].UnixMilli())
	}
	return at, storedAt, err
}

func (h backupStore) NewestUndone(ctx context.Context) (newest int32, _ error) {
	if h.node.remote == nil {
		return 0, nil
	}
	found, err := h.node.remote.List(ctx, objectstore.UndoneFolder, "", 0)
	for _, o := range found {
		if n, err := strconv.ParseInt(strings.TrimPrefix(o.Key, objectstore.UndoneFolder), 10, 32); err == nil {
			newest = max(newest, int32(n))
		}
	}
	return newest, err
}

func (h pluginHost) NewTemporaryFile() (host.TemporaryFile, error) {
	name := ".moldau_table_" + strconv.FormatInt(h.node.services.files.Add(1), 10)
	path := filepath.Join(h.node.dir.Path, name)
	f, err := h.node.FS.OpenFile(path, os.O_CREATE|os.O_TRUNC|os.O_RDWR, vfs.FileMode)
	if err != nil {
		return nil, err
	}
	if err := h.node.FS.Remove(path); err != nil { // So a crash leaves nothing behind.
		return nil, errors.Join(err, f.Close())
	}
	return &temporaryFile{File: f, node: h.node}, nil
}

// temporaryStepBytes is how much a temporary file may grow after one check of the disk.
const temporaryStepBytes = 1 << 20

// temporaryFile leaves half of the free space to the logs, because producers must not wait for tables.
type temporaryFile struct {
	vfs.File
	node     *Node
	reserved int64
}

func (f *temporaryFile) WriteAt(p []byte, offset int64) (int, error) {
	if more := offset + int64(len(p)) - f.reserved; more > 0 {
		more += temporaryStepBytes
		f.reserved += more
		all := f.node.services.fileBytes.Add(more)
		if _, usable, err := vfs.DiskUsage(f.node.FS, f.node.dir.Path); err == nil && all > usable-more {
			return 0, fmt.Errorf("the temporary files of tables would take more than half of the free space of %s", f.node.dir.Path)
		}
	}
	return f.File.WriteAt(p, offset)
}

func (f *temporaryFile) Close() error {
	f.node.services.fileBytes.Add(-f.reserved)
	return f.File.Close()
}
