package broker

import (
	"path/filepath"
	"slices"
	"strconv"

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

// checkDynamicSettings returns an error if this node cannot run with the given dynamic settings.
func (r *runningNode) checkDynamicSettings(dynamic map[string]string) error {
	if err := r.settings.checkCordonedDirs(dynamic[config.CordonedLogDirs]); err != nil {
		return err
	}
	return r.security.ValidateDynamicSettings(dynamic)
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
