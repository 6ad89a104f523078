package streams

import (
	"strconv"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/protocol/config"
)

// groupSettings looks up the settings of one group. For a setting NAME, it uses the group config
// streams.NAME. If the group does not set that config, it uses the broker config group.streams.NAME.
type groupSettings struct {
	group  map[string]string
	broker func(name string) string
}

func (s groupSettings) getString(name string) string {
	if value, ok := s.group["streams."+name]; ok {
		return strings.TrimSpace(value)
	}
	return strings.TrimSpace(s.broker("group.streams." + name))
}

func (s groupSettings) getInt(name string) int64 {
	n, _ := strconv.ParseInt(s.getString(name), 10, 64) // The broker or the controller has validated the value.
	return n
}

func (s groupSettings) getDuration(name string) time.Duration {
	return time.Duration(s.getInt(name)) * time.Millisecond
}

// A change of these settings causes a new assignment.
const (
	settingStandbyReplicas = "num.standby.replicas"
	settingRackAwareTags   = "rack.aware.assignment.tags"
)

// assignmentConfigs returns the settings that affect task assignment, in the form in which they are
// stored in the log.
func (s groupSettings) assignmentConfigs() map[string]string {
	configs := map[string]string{settingStandbyReplicas: strconv.FormatInt(s.getInt(settingStandbyReplicas), 10)}
	if tags := s.getString(settingRackAwareTags); tags != "" {
		configs[settingRackAwareTags] = strings.Join(config.SplitList(tags), ",")
	}
	return configs
}

// canStoreTopologyDescription reports whether members may upload a description of their topology (KIP-1331).
func (s groupSettings) canStoreTopologyDescription() bool {
	return s.getString("topology.description.plugin.class") != ""
}
