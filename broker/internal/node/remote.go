package node

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/config"
)

// usedStoreFile names the store that this node has used. If that store has no objects later, it is out
// of order, and not new.
const usedStoreFile = ".moldau_remote"

// pluginsForRemote returns the plug-ins that open the store of moldau.remote.url.
func (o *Options) pluginsForRemote() []host.Plugin {
	if o.Harness.Remote == nil {
		return o.Plugins
	}
	replace := host.Plugin{OpenStore: func(string, vfs.FS) (objectstore.Store, error) { return o.Harness.Remote, nil }}
	return append([]host.Plugin{replace}, o.Plugins...)
}

func (o *Options) openStore() (objectstore.Store, error) {
	store, err := host.OpenStore(o.pluginsForRemote(), o.Settings.Remote.URL, o.FS)
	if err != nil {
		return nil, fmt.Errorf("setting %s: %w", config.RemoteURL, err)
	}
	return store, nil
}

// openRemote prepares the object store. It makes no request, so a store that is down cannot delay the start.
func (n *Node) openRemote(context.Context) error {
	store, err := n.openStore()
	if err != nil {
		return err
	}
	place, _, _ := strings.Cut(n.Settings.Remote.URL, "?") // Another endpoint may lead to the same objects.
	path, content := filepath.Join(n.dir.Path, usedStoreFile), n.dir.Meta.ClusterID+" "+place+"\n"
	used, _ := vfs.ReadFile(n.FS, path) // The first call writes the file.
	n.remote = objectstore.NewGuard(store, objectstore.GuardConfig{
		ClusterID: n.dir.Meta.ClusterID, Used: string(used) == content,
		OnFirstUse: func() error { return vfs.WriteFileAtomic(n.FS, path, []byte(content)) },
		ReadOnly:   func() bool { return n.images.Newest().Restored().ReadOnly },
		Generation: func() int32 { return n.images.Newest().Restored().Generation },
	})
	return nil
}

func (n *Node) closeRemote() { n.remote.(*objectstore.Guard).Close() }
