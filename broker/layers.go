package broker

import (
	"context"
	"maps"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/moldau-broker/moldau/broker/internal/settings/dynamic"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// staticAndDynamicSettings returns a broker's static settings from its configuration file, together with its
// dynamic settings from the metadata.
func staticAndDynamicSettings(static map[string]string, im *controller.Image, nodeID int32) config.LayeredSettings {
	return config.LayeredSettings{
		Broker:         im.ResourceConfig(controller.KindBroker, strconv.Itoa(int(nodeID))),
		ClusterDefault: im.ResourceConfig(controller.KindBroker, ""),
		Static:         static,
	}
}

// checkDynamicSettings returns an error if a node cannot run with the given dynamic settings. The node is
// a node id, or "" for all brokers. For other nodes than this one, it assumes the same static settings.
func (r *runningNode) checkDynamicSettings(node string, after map[string]string) error {
	layers := staticAndDynamicSettings(r.settings.static, r.control.image.Load(), r.meta.NodeID)
	before := r.control.image.Load().ResourceConfig(controller.KindBroker, node)
	switch node {
	case "":
		layers.ClusterDefault = after
	case strconv.Itoa(int(r.meta.NodeID)):
		layers.Broker = after
		if err := r.settings.checkCordonedDirs(after[config.CordonedLogDirs]); err != nil {
			return err
		}
		if err := r.security.ValidateDynamicSettings(after); err != nil {
			return err
		}
	}
	if !maps.Equal(connLimitSettings(before), connLimitSettings(after)) {
		ctx, cancel := context.WithTimeout(context.Background(), hostLookupTimeout)
		defer cancel()
		if _, err := parseConnLimits(ctx, connLimitSettings(layers.Static, layers.ClusterDefault, layers.Broker), nil); err != nil {
			return err
		}
	}
	return dynamic.CheckChange(r.settings.static, before, after)
}

// checkStoredSettings stops the start if the metadata log has a setting that this node must not ignore.
// The node must have caught up with the log, because a later record may delete the setting.
func (r *runningNode) checkStoredSettings(context.Context) error {
	r.storedSettings = &dynamic.Watcher{
		NodeID: r.meta.NodeID, Static: r.settings.static, NoTelemetry: r.settings.roles.Broker && r.telemetry == nil, Logger: r.log,
	}
	return r.storedSettings.CheckAtStart(r.control.image.Load())
}

// checkCordonedDirs validates a value of cordoned.log.dirs.
func (s *settings) checkCordonedDirs(value string) error {
	if dirs := config.SplitList(value); len(dirs) > 1 || len(dirs) == 1 && !s.matchesDataDir(dirs[0]) {
		return &SettingError{config.CordonedLogDirs, value, "the value must be empty, * or the data directory " + s.dir}
	}
	return nil
}

// isDirCordoned reports whether the data directory is cordoned, which means that it accepts no new
// replicas (KIP-1066).
func (s *settings) isDirCordoned(im *controller.Image) bool {
	dirs := config.SplitList(staticAndDynamicSettings(s.static, im, s.nodeID).BrokerSettingGetter()(config.CordonedLogDirs))
	return im.MetadataVersion() >= metadata.Level43IV0 && slices.ContainsFunc(dirs, s.matchesDataDir)
}

// matchesDataDir reports whether an item of cordoned.log.dirs means this node's data directory.
func (s *settings) matchesDataDir(item string) bool {
	absolute, err := filepath.Abs(s.dir)
	return item == "*" || item == s.dir || err == nil && item == absolute
}
