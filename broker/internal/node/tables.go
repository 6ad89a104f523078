package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/logstore/objectstore"
	"github.com/moldau-broker/moldau/logstore/remote"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/tagged/tablestate"
)

// Tables is the running service for tables. Any goroutine may call it, also after Close.
type Tables interface {
	// Serve answers a request of `moldau tables`. may reports whether the client has a right on a topic.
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
	// OwnRegistry is the API of the cluster's schema registry, with the right to read all schemas.
	OwnRegistry http.Handler
	// NewFile returns an empty file in the data directory, which goes when it is closed.
	NewFile func() (TemporaryFile, error)

	// Generation rises with each restore. IsDrill means that the cluster must not write to any store.
	Generation int32
	IsDrill    bool
	// CheckGeneration returns ErrReplaced if a restore has replaced this cluster, or was undone. Any other error
	// means that it cannot tell.
	CheckGeneration func(context.Context) error
	// BackupReach returns how old the oldest cut may be that the backup keeps; 0 without a backup.
	BackupReach func() time.Duration
}

// ErrReplaced is broker.ErrReplaced.
var ErrReplaced = errors.New("another generation of this cluster has taken the bucket over; stop one of the two")

// TemporaryFile is a file without a name.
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
type PartitionLeader struct{ Broker, Epoch int32 }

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
		state.Partitions = append(state.Partitions, PartitionLeader{p.Leader, p.LeaderEpoch})
	}
	return state, true
}

// tablesHost runs the service for tables of a broker.
type tablesHost struct {
	node    *Node
	store   objectstore.Store
	running atomic.Pointer[Tables]
	files   atomic.Int64
}

func (o *Options) openTablesStore() (objectstore.Store, error) {
	if o.Tables == nil || o.Registry == nil {
		return nil, errors.New(config.TablesURL + " is set, but this program was built without tables; use the command moldau")
	}
	store, err := objectstore.Open(o.Settings.Tables.URL, o.FS)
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
		Metadata: func() Metadata {
			im := n.images.Newest()
			return Metadata{im, n.live.Layers(im)}
		},
		OwnRegistry: (*n.registry.running.Load()).OwnHandler(),
		Generation:  restored.Generation, IsDrill: restored.ReadOnly, CheckGeneration: h.checkGeneration, BackupReach: h.backupReach,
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

func (h *tablesHost) backupReach() time.Duration {
	r := h.node.Settings.Remote
	if !r.Backup {
		return 0
	}
	// The newest consistent cut stays, however old it is.
	return max(r.BackupRetention, r.DailyRetention, r.WeeklyRetention, time.Millisecond) + h.node.broker.backup.State().Age
}

func (h *tablesHost) newFile() (TemporaryFile, error) {
	fsys, path := h.node.FS, filepath.Join(h.node.dir.Path, ".moldau_table_"+strconv.FormatInt(h.files.Add(1), 10))
	f, err := fsys.OpenFile(path, os.O_CREATE|os.O_TRUNC|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	if fsys.Remove(path) == nil { // So a crash leaves nothing behind.
		return f, nil
	}
	return removedAtClose{f, fsys, path}, nil
}

// removedAtClose is for Windows, which cannot remove an open file.
type removedAtClose struct {
	vfs.File
	fsys vfs.FS
	path string
}

func (f removedAtClose) Close() error { return errors.Join(f.File.Close(), f.fsys.Remove(f.path)) }
