package security

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/config"
)

// A dynamic truststore may have replaced an authority that was stolen, so a node must never fall back to the static one.
// The dynamic settings are in the metadata log, but a controller listener opens before the node can read that log. So the node
// keeps a copy of the dynamic keystore settings of its controller listeners.

// storesFileName is that copy, in the data directory. It exists only if there have been such settings.
const storesFileName = ".moldau_keystores"

// storesFile is the copy and its place. The holder of Manager.reloading may use it.
type storesFile struct {
	fs   vfs.FS // Nil until LoadControllerStores.
	path string

	ClusterID string            `json:"cluster_id"`
	Offset    int64             `json:"offset"` // Of the image that had the settings. The copy counts in place of older images.
	Settings  map[string]string `json:"settings"`

	failed bool // The last write has failed, and was logged.
}

// LoadControllerStores gives the controller listeners the dynamic keystores and truststores that they had when the node
// stopped. logEnd is the end of the node's metadata log. Call it once, before those listeners open.
func (n *Manager) LoadControllerStores(fsys vfs.FS, dir, clusterID string, logEnd int64) error {
	n.reloading <- struct{}{}
	defer func() { <-n.reloading }()
	f := storesFile{fs: fsys, path: filepath.Join(dir, storesFileName)}
	text, err := vfs.ReadFile(fsys, f.path)
	if err == nil {
		err = json.Unmarshal(text, &f)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s: %w; write the dynamic keystores and truststores of the controller listeners into the node's own settings, and delete this file", f.path, err)
	}
	if f.ClusterID != clusterID { // `rm -r DIR/*` leaves hidden files.
		f.ClusterID, f.Offset, f.Settings = clusterID, 0, nil
	}
	f.Offset = min(f.Offset, logEnd) // A log that was repaired may not reach the offset for a long time.
	n.stores = f
	return n.requireStores(f.Settings)
}

// LoadDynamicStores gives all listeners the keystores and truststores of the dynamic settings. Unlike ReloadCertificates, it
// returns an error if one is invalid, because the listener would keep its static ones.
func (n *Manager) LoadDynamicStores() error {
	n.reloading <- struct{}{}
	defer func() { <-n.reloading }()
	return n.requireStores(n.currentStoreSettings())
}

func (n *Manager) requireStores(dynamic map[string]string) error {
	for name, l := range n.tlsListeners() {
		settings := slices.Sorted(maps.Keys(l.storeSettings(dynamic)))
		if len(settings) == 0 {
			continue
		}
		_, err := l.reload(dynamic)
		accepted := config.SplitList(n.cfg.Settings[config.AcceptUnsupported])
		if missing := slices.DeleteFunc(settings, func(s string) bool { return slices.Contains(accepted, s) }); err != nil && len(missing) > 0 {
			return fmt.Errorf("listener %s cannot use the keystore or truststore of its dynamic settings: %w. The node does not start, because its "+
				"own settings may trust certificates that were withdrawn. Provide the file, or start with the node's own keystore and truststore by %s=%s",
				name, err, config.AcceptUnsupported, strings.Join(append(accepted, missing...), ","))
		}
	}
	return nil
}

// storeSettings returns those dynamic settings that are about the keystore or the truststore of this listener.
func (l *listenerTLSConfig) storeSettings(dynamic map[string]string) map[string]string {
	own := map[string]string{}
	for name, value := range dynamic {
		if strings.HasPrefix(name, l.settings.listenerPrefix()) && config.IsKeystoreSetting(name) {
			own[name] = value
		}
	}
	return own
}

// saveStoreSettings brings the copy up to date, so that a node that stops does not lose a change of its last second.
func (n *Manager) saveStoreSettings() {
	n.reloading <- struct{}{}
	defer func() { <-n.reloading }()
	n.currentStoreSettings()
}

// currentStoreSettings returns the node's dynamic settings from the image or from the copy, whichever is newer. It keeps the copy up to date.
func (n *Manager) currentStoreSettings() map[string]string {
	f, im := &n.stores, n.cfg.Image()
	if im == nil {
		return f.Settings
	}
	dynamic, isOld := map[string]string{}, im.Offset < f.Offset
	maps.Copy(dynamic, n.dynamicSettingsIn(im))
	ofControllers := map[string]string{}
	for _, l := range n.tlsListeners() {
		if l.settings.Controller {
			maps.Copy(ofControllers, l.storeSettings(dynamic))
		}
	}
	switch {
	case isOld:
		maps.DeleteFunc(dynamic, func(name, _ string) bool { _, ok := ofControllers[name]; return ok })
		maps.Copy(dynamic, f.Settings)
	case f.fs != nil && (f.failed || !maps.Equal(ofControllers, f.Settings)):
		f.Offset, f.Settings = im.Offset, ofControllers
		text, err := json.Marshal(f)
		if err == nil {
			err = vfs.WriteFileAtomic(f.fs, f.path, text)
		}
		if err != nil && !f.failed {
			n.cfg.Logger.Error("the dynamic keystore settings were not saved, so the next startup would first use the older ones; the node retries every second",
				slog.Any("err", err), runbook.WrongSetting.Attr())
		}
		f.failed = err != nil
	}
	return dynamic
}
