// Package settings turns Kafka's broker settings into typed values. Parse does this once, before the
// node opens a port or a file, so a wrong setting is found before it can do harm.
//
// Where a component has a configuration type of its own, Settings holds that type with the fields that
// come from settings. Package node adds the other fields, such as loggers and other components.
//
// Begin with Parse. components.go and coordinators.go say which setting goes where. Settings that
// can change while a node runs are read in live.go and connlimits.go. The names, types and defaults of
// all settings are in protocol/config.
package settings

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/protocol/config"
)

// Settings holds the validated static settings of a node, with the defaults filled in. Nothing changes
// it after Parse has returned, so any goroutine may read it.
type Settings struct {
	NodeID int32
	Rack   string
	// Dir has the metadata log and the node's own files (metadata.log.dir). LogDirs have the replicas
	// (log.dirs). By default Dir is the first of them. All paths are clean.
	Dir     string
	LogDirs []string
	Roles   Roles
	Quorum  Quorum

	Listeners []Listener // For clients and other brokers.
	// LoopbackByDefault and OpenByDefault say whether a node without the setting listeners serves only this machine, or all interfaces.
	LoopbackByDefault, OpenByDefault bool
	// ControllerListeners serve other nodes. A single-node cluster may have none.
	ControllerListeners []Listener
	InterBrokerListener string   // The name of the listener on which brokers reach each other.
	ServiceListener     Listener // The listener that services, such as the web console, connect to.

	MemoryBytes int64 // Of the container or the machine; 0 if unknown. See FitMemory.

	Network     Network
	Admin       Admin
	Security    Security
	Log         Log
	Metadata    Metadata
	Controller  controller.Config
	Membership  Membership
	Replication Replication
	Requests    Requests
	Remote      Remote

	Groups       Groups
	Transactions Transactions
	Shares       Shares

	// Static has the settings that are set, by name. Values also knows the defaults. Both are for the
	// packages that parse their own settings, such as security.
	Static   map[string]string
	Values   config.SettingValueGetter
	Warnings []config.Finding // About settings without effect.

	zooKeeper bool // zookeeper.connect is set.
}

// IsSingleNode reports whether the settings name no other node.
func (s *Settings) IsSingleNode() bool { return s.Quorum.IsSingleNode(s.NodeID) }

// NamesZooKeeper reports whether the settings were written for a Kafka broker that uses ZooKeeper.
func (s *Settings) NamesZooKeeper() bool { return s.zooKeeper }

// An Error says which broker setting is invalid, and how to correct it.
type Error struct {
	Name, Value string
	Mend        string
}

func (e *Error) Error() string {
	return fmt.Sprintf("setting %s cannot be %q: %s", e.Name, e.Value, e.Mend)
}

// invalidValue returns an error with the message of err, in which errors.As also finds an *Error. That lacks the
// value, which may be a secret.
func invalidValue(name string, err error) error {
	return invalidValueError{err, &Error{Name: name, Mend: err.Error()}}
}

type invalidValueError struct {
	error

	setting *Error
}

func (e invalidValueError) Unwrap() []error { return []error{e.error, e.setting} }

// defaultSettings returns the settings of a broker without configuration: a cluster of one node.
func defaultSettings() map[string]string {
	return map[string]string{
		"process.roles":             "broker,controller",
		"node.id":                   "1",
		"controller.listener.names": "CONTROLLER",
	}
}

// parser has the steps of Parse. Each step fills in or checks a part of the settings.
type parser struct{ *Settings }

// Parse checks settings that have Kafka's names, and adds the defaults. It returns the first error. If dir
// or listen is not empty, it replaces log.dirs or the listeners.
func Parse(properties map[string]string, dir, listen string) (*Settings, error) {
	return ParseResolving(properties, dir, listen, nil)
}

// ParseResolving is Parse for a node on the machine's own network. It passes resolve to config.DefaultListenerHost.
func ParseResolving(properties map[string]string, dir, listen string, resolve func(name string) []netip.Addr) (*Settings, error) {
	s := parser{&Settings{Static: map[string]string{}, zooKeeper: properties["zookeeper.connect"] != ""}}
	given, err := config.ResolveProviderReferences(properties)
	if err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(given)) {
		if err := s.addSetting(name, given[name]); err != nil {
			return nil, err
		}
	}
	if id, ok := s.Static["broker.id"]; ok && s.Static["node.id"] == "" && id != "-1" {
		s.Static["node.id"] = id
	}
	if listen != "" {
		if hasSecuredListener(s.Static) {
			return nil, &Error{"listeners", s.Static["listeners"], "--listen would replace it with a listener without TLS and SASL; remove one of the two"}
		}
		s.Static["listeners"] = "PLAINTEXT://" + listen
		delete(s.Static, "advertised.listeners")
		protocols, err := parseSecurityProtocolMap(s.Static["listener.security.protocol.map"])
		if err != nil {
			return nil, err
		}
		if !cmp.Or(protocols["PLAINTEXT"], "PLAINTEXT").UsesTLSOrSASL() { // The map can give TLS or SASL to this name.
			delete(s.Static, "listener.security.protocol.map")
		}
	}
	if _, set := s.Static["listeners"]; !set {
		host := config.DefaultListenerHost(given, resolve)
		s.Static["listeners"], s.LoopbackByDefault, s.OpenByDefault = "PLAINTEXT://"+host+":9092", host != "", host == ""
	}
	for name, value := range defaultSettings() {
		if _, ok := s.Static[name]; !ok {
			s.Static[name] = value
		}
	}
	s.Values = config.LayeredSettings{Static: s.Static}.BrokerSettingGetter()
	if err := s.reviewSettings(given); err != nil {
		return nil, err
	}
	if err := s.parseNodeSettings(dir); err != nil {
		return nil, err
	}
	if err := s.parseListenerSettings(); err != nil {
		return nil, err
	}
	for _, step := range []func() error{s.checkInterBrokerListener, s.checkControllerProtocols, s.applyUsersAndTLSSettings, s.chooseServiceListener} {
		if err := step(); err != nil {
			return nil, err
		}
	}
	if err := s.parseRemote(); err != nil {
		return nil, err
	}
	if err := s.checkTables(); err != nil {
		return nil, err
	}
	s.warnUnusedSecuritySettings()
	s.warnIgnoredClientAuth()
	s.parseComponents()
	s.parseCoordinators()
	return s.Settings, nil
}

// addSetting validates and stores one broker setting that the user has configured. It skips unknown
// names; reviewSettings reports them.
func (s parser) addSetting(name, value string) error {
	d, ok := config.LookupBrokerSetting(name)
	if !ok {
		return nil
	}
	// Drop empty list items, because Kafka accepts a trailing comma in advertised.listeners.
	if d.Type == config.List {
		value = strings.Join(dropEmpty(config.SplitList(value)), ",")
	}
	normal, err := d.NormalizeValue(value)
	if err != nil {
		return invalidValue(name, fmt.Errorf("broker setting: %w", err))
	}
	s.Static[name] = normal
	return nil
}

// reviewSettings collects the warnings for the given settings that the broker does not apply. It returns
// an error if ignoring one of them is unsafe and the user has not accepted that.
func (s parser) reviewSettings(given map[string]string) error {
	for _, name := range slices.Sorted(maps.Keys(given)) {
		if f, found := config.ReviewStaticBrokerSetting(name, given[name], s.Static); found {
			s.Warnings = append(s.Warnings, f)
			if f.Severity == config.Unsafe {
				delete(s.Static, name) // If it is accepted, the broker must act as if it were not set.
			}
		}
	}
	return config.RefuseUnsafe(s.Warnings, s.Values(config.AcceptUnsupported))
}

// parseNodeSettings reads this node's id, rack, role in the cluster and data directory.
func (s parser) parseNodeSettings(dir string) error {
	s.NodeID = int32(s.Values.Int("node.id"))
	s.Rack = s.Values("broker.rack")
	if err := s.parseQuorumSettings(); err != nil {
		return err
	}
	return s.parseDirs(dir)
}

// parseDirs reads log.dirs and metadata.log.dir. If dir is not empty, it replaces log.dirs.
func (s parser) parseDirs(dir string) error {
	value := cmp.Or(s.Values("log.dirs"), s.Values("log.dir"))
	dirs := config.SplitList(value)
	if dir != "" {
		dirs = []string{dir}
	}
	for _, d := range dirs {
		if slices.ContainsFunc(s.LogDirs, func(other string) bool { return logdir.SamePath(d, other) }) {
			return &Error{"log.dirs", value, "it names " + d + " twice"}
		}
		s.LogDirs = append(s.LogDirs, filepath.Clean(d))
	}
	if len(s.LogDirs) == 0 {
		return &Error{"log.dirs", value, "name at least one directory"}
	}
	s.Dir = filepath.Clean(cmp.Or(s.Values("metadata.log.dir"), s.LogDirs[0]))
	if i := slices.IndexFunc(s.LogDirs, func(d string) bool { return logdir.SamePath(d, s.Dir) }); i >= 0 {
		s.Dir = s.LogDirs[i]
	}
	return s.checkCordonedDirs(s.Values(config.CordonedLogDirs))
}

func dropEmpty(items []string) []string {
	var out []string
	for _, item := range items {
		if item != "" {
			out = append(out, item)
		}
	}
	return out
}
