package node

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/backup"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/tagged/tablestate"
	"github.com/moldau-broker/moldau/logstore/remote"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/config"
)

// Tables is the running service for tables. Any goroutine may call it, also after Close.
type Tables interface {
	// Serve answers a request of `moldau tables`. may reports whether the client has a right on a topic, or on the cluster if that is "".
	Serve(ctx context.Context, q tablestate.Request, principal string, may func(op kmsg.ACLOperation, topic string) bool) tablestate.Reply
	// Close closes the listener and ends all goroutines.
	Close()
}

// TablesAccess is what the service for tables gets from its node. Any goroutine may call the functions.
type TablesAccess struct {
	RegistryAccess

	NodeID int32
	// Store is that of moldau.tables.url, and Place is its URL for readers.
	Store objectstore.Store
	Place string
	// Metadata returns the newest metadata of the cluster.
	Metadata func() Metadata
	// ConfirmedMetadata returns metadata with all that the controller had committed before the call. A broker that is cut
	// off gets an error.
	ConfirmedMetadata func(context.Context) (Metadata, error)
	// IsCutOff reports whether the metadata, and so the ACLs, may be old by more than a few seconds.
	IsCutOff func() bool
	// OwnRegistry is the API of the cluster's schema registry, with the right to read all schemas.
	OwnRegistry http.Handler
	// NewFile returns an empty file in the data directory, which goes when it is closed.
	NewFile func() (TemporaryFile, error)
	// HoldCompaction makes the log cleaner wait for a reader; see replica.ReaderPosition. Call it during the start.
	HoldCompaction func(replica.ReaderPosition)

	// Generation rises with each restore. IsDrill means that the cluster must not write to any store.
	Generation int32
	IsDrill    bool
	// CheckGeneration returns ErrReplaced if a restore has replaced this cluster, or was undone. Any other error
	// means that it cannot tell.
	CheckGeneration func(context.Context) error
	// Backup is a digest of moldau.remote.url. It tells a cluster that was restored from a copy of a backup.
	Backup string
	// BackupRetention is the longest retention of the backup, or 0 if that is off.
	BackupRetention time.Duration
	// OldestCut returns when the oldest cut of the backup was taken, and when its store says that it was written, in Unix
	// milliseconds, or 0 if there is none. Cuts stay when the backup is off.
	// NewestUndone returns the highest generation that was undone, or 0. Both are nil without moldau.remote.url.
	OldestCut    func(context.Context) (at, storedAt int64, _ error)
	NewestUndone func(context.Context) (int32, error)
}

// ErrReplaced is broker.ErrReplaced.
var ErrReplaced = errors.New("another generation of this cluster has taken the bucket over; stop one of the two")

// TemporaryFile is a file without a name. Only one goroutine at a time may write it.
type TemporaryFile interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
}

// Metadata is the state of a cluster at one moment.
type Metadata struct {
	im     *controller.Image
	layers config.LayeredSettings
}

// Offset rises with each change.
func (m Metadata) Offset() int64 { return m.im.Offset }

// Brokers returns the ids of those that are not fenced.
func (m Metadata) Brokers() (ids []int32) {
	for b := range m.im.Brokers() {
		if !b.Fenced {
			ids = append(ids, b.ID)
		}
	}
	return ids
}

// TopicsWith returns the topics that have their own value of a setting.
func (m Metadata) TopicsWith(setting string) (topics []string) {
	for r := range m.im.ConfigResources() {
		if r.Kind == controller.KindTopic && m.im.ResourceConfig(r.Kind, r.Name)[setting] != "" {
			topics = append(topics, r.Name)
		}
	}
	return topics
}

// TopicState is a topic in the Metadata.
type TopicState struct {
	ID         [16]byte
	Partitions []PartitionLeader // By their number.
	Settings   config.SettingValueGetter
}

// PartitionLeader is the leader of a partition, or -1, and its epoch.
type PartitionLeader struct {
	Broker, Epoch int32
	UncleanEpoch  int32 // The newest epoch whose leader may have lacked committed records, or 0.
}

// Topic returns a topic.
func (m Metadata) Topic(name string) (state TopicState, ok bool) {
	t, ok := m.im.Topic(name)
	if !ok {
		return state, false
	}
	layers := m.layers
	layers.Topic = m.im.ResourceConfig(controller.KindTopic, name)
	state.ID, state.Settings = t.ID, layers.TopicSettingGetter()
	for _, p := range t.Partitions {
		state.Partitions = append(state.Partitions, PartitionLeader{p.Leader, p.LeaderEpoch, p.LastUncleanEpoch()})
	}
	return state, true
}

// tablesHost runs the service for tables of a broker.
type tablesHost struct {
	node    *Node
	store   objectstore.Store
	running atomic.Pointer[Tables]
	// files counts the temporary files so far, and fileBytes the room of the open ones.
	files, fileBytes atomic.Int64
}

func (o *Options) openTablesStore() (objectstore.Store, error) {
	if o.Tables == nil || o.Registry == nil {
		return nil, errors.New(config.TablesURL + " is set, but this program was built without tables; use the command moldau")
	}
	store, err := objectstore.Open(o.Settings.Tables.URL, o.FS)
	if err == nil {
		err = o.checkTablesDir()
	}
	if err != nil {
		return nil, fmt.Errorf("setting %s: %w", config.TablesURL, err)
	}
	return store, nil
}

func (h *tablesHost) start(context.Context) (err error) {
	n := h.node
	if h.store, err = n.openTablesStore(); err != nil {
		return err
	}
	restored := n.images.Newest().Restored()
	access := TablesAccess{
		RegistryAccess: n.registry.newAccess("tables"), NodeID: n.Settings.NodeID, Store: h.store, Place: n.Settings.Tables.Place, NewFile: h.newFile,
		Metadata: h.metadata, ConfirmedMetadata: h.confirmedMetadata, IsCutOff: n.control.Quorum.IsCutOff,
		HoldCompaction: n.readers.Add,
		OwnRegistry:    (*n.registry.running.Load()).OwnHandler(),
		Generation:     restored.Generation, IsDrill: restored.ReadOnly, CheckGeneration: h.checkGeneration,
	}
	r := n.Settings.Remote
	if r.URL != "" {
		digest := sha256.Sum256([]byte(r.URL))
		access.Backup, access.OldestCut, access.NewestUndone = hex.EncodeToString(digest[:8]), h.oldestCut, h.newestUndone
	}
	if r.Backup {
		access.BackupRetention = max(r.BackupRetention, r.DailyRetention, r.WeeklyRetention)
	}
	t, err := n.Tables(access)
	if err == nil {
		h.running.Store(&t)
	}
	return err
}

func (h *tablesHost) stop() {
	(*h.running.Load()).Close()
	objectstore.CloseIdle(h.store)
}

func (h *tablesHost) serve(ctx context.Context, q tablestate.Request, principal string, may func(kmsg.ACLOperation, string) bool) tablestate.Reply {
	if t := h.running.Load(); t != nil {
		return (*t).Serve(ctx, q, principal, may)
	}
	return tablestate.Reply{Error: "the broker is starting", IsTemporary: true}
}

func (h *tablesHost) metadata() Metadata {
	im := h.node.images.Newest()
	return Metadata{im, h.node.live.Layers(im)}
}

func (h *tablesHost) confirmedMetadata(ctx context.Context) (Metadata, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	err := h.node.control.Controller.CatchUp(ctx)
	return h.metadata(), err
}

// checkGeneration asks the store of the backup, which a restore marks before its cluster starts.
func (h *tablesHost) checkGeneration(ctx context.Context) error {
	n := h.node
	if n.Settings.Remote.URL == "" {
		return nil
	}
	switch newest, err := remote.NewestGeneration(ctx, n.remote); {
	case errors.Is(err, objectstore.ErrUndone) || newest > n.images.Newest().Restored().Generation:
		return ErrReplaced
	case err != nil:
		return fmt.Errorf("the store of %s cannot tell whether a restore has replaced this cluster: %w", config.RemoteURL, err)
	}
	return nil
}

// oldestCut asks the store, because cuts age only while the cluster runs, and the newest consistent one always stays.
func (h *tablesHost) oldestCut(ctx context.Context) (at, storedAt int64, _ error) {
	l, err := backup.Reader{Store: h.node.remote, Tries: 1}.List(ctx, "")
	for name, t := range l.Times(time.Now()) {
		at = min(cmp.Or(at, math.MaxInt64), t.UnixMilli())
		storedAt = min(cmp.Or(storedAt, math.MaxInt64), l.Stored[name].UnixMilli())
	}
	return at, storedAt, err
}

func (h *tablesHost) newestUndone(ctx context.Context) (newest int32, _ error) {
	found, err := h.node.remote.List(ctx, objectstore.UndoneFolder, "", 0)
	for _, o := range found {
		if n, err := strconv.ParseInt(strings.TrimPrefix(o.Key, objectstore.UndoneFolder), 10, 32); err == nil {
			newest = max(newest, int32(n))
		}
	}
	return newest, err
}

func (h *tablesHost) newFile() (TemporaryFile, error) {
	f := &temporaryFile{host: h, path: filepath.Join(h.node.dir.Path, ".moldau_table_"+strconv.FormatInt(h.files.Add(1), 10))}
	var err error
	if f.File, err = h.node.FS.OpenFile(f.path, os.O_CREATE|os.O_TRUNC|os.O_RDWR, 0o600); err != nil {
		return nil, err
	}
	f.isRemoved = h.node.FS.Remove(f.path) == nil // So a crash leaves nothing behind. Windows refuses it.
	return f, nil
}

// temporaryStepBytes is how much a temporary file may grow after one look at the disk.
const temporaryStepBytes = 1 << 20

// temporaryFile leaves half of the free space to the logs, because producers must not wait for tables.
type temporaryFile struct {
	vfs.File
	host      *tablesHost
	path      string
	isRemoved bool
	reserved  int64
}

func (f *temporaryFile) WriteAt(p []byte, offset int64) (int, error) {
	if more := offset + int64(len(p)) - f.reserved; more > 0 {
		more += temporaryStepBytes
		f.reserved += more
		all := f.host.fileBytes.Add(more)
		if _, usable, err := vfs.DiskUsage(f.host.node.FS, f.host.node.dir.Path); err == nil && all > usable-more {
			return 0, fmt.Errorf("the temporary files of tables would take more than half of the free space of %s", f.host.node.dir.Path)
		}
	}
	return f.File.WriteAt(p, offset)
}

func (f *temporaryFile) Close() error {
	f.host.fileBytes.Add(-f.reserved)
	err := f.File.Close()
	if !f.isRemoved {
		err = errors.Join(err, f.host.node.FS.Remove(f.path))
	}
	return err
}
