package broker

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/broker/internal/security"
	"github.com/moldau-broker/moldau/protocol/config"
)

// settings is a validated Config with the defaults filled in.
type settings struct {
	nodeID    int32
	rack      string
	dir       string
	roles     processRoles
	quorum    quorumSettings
	listeners []listener // For clients.
	// controllers are the controller listeners, which serve other nodes. Controllers reach
	// each other through the first one. A single-node cluster may have none.
	controllers []listener
	admin       string          // HOST:PORT; empty for none.
	console     listener        // The listener that the web console connects to.
	users       []security.User // From moldau.users.
	static      map[string]string
	values      config.SettingValueGetter
	warnings    []config.Finding
}

// A SettingError says which broker setting is invalid, and how to correct it.
type SettingError struct {
	Name, Value string
	Mend        string
}

func (e *SettingError) Error() string {
	return fmt.Sprintf("setting %s cannot be %q: %s", e.Name, e.Value, e.Mend)
}

// defaultSettings returns the settings of a broker without configuration: a cluster of one node.
func defaultSettings() map[string]string {
	return map[string]string{
		"process.roles":             "broker,controller",
		"node.id":                   "1",
		"controller.listener.names": "CONTROLLER",
		"listeners":                 "PLAINTEXT://localhost:9092",
	}
}

// resolveSettings checks a Config and adds the defaults. It returns the first error.
func resolveSettings(c Config) (*settings, error) {
	s := &settings{static: map[string]string{}}
	given, err := config.ResolveProviderReferences(c.Settings)
	if err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(given)) {
		if err := s.addSetting(name, given[name]); err != nil {
			return nil, err
		}
	}
	if id, ok := s.static["broker.id"]; ok && s.static["node.id"] == "" && id != "-1" {
		s.static["node.id"] = id
	}
	if c.Listen != "" {
		if hasSecuredListener(s.static) {
			return nil, &SettingError{"listeners", s.static["listeners"], "--listen would replace it with a listener without TLS and SASL; remove one of the two"}
		}
		s.static["listeners"] = "PLAINTEXT://" + c.Listen
		delete(s.static, "advertised.listeners")
		protocols, err := parseSecurityProtocolMap(s.static["listener.security.protocol.map"])
		if err != nil {
			return nil, err
		}
		if !cmp.Or(protocols["PLAINTEXT"], "PLAINTEXT").UsesTLSOrSASL() { // The map can give TLS or SASL to this name.
			delete(s.static, "listener.security.protocol.map")
		}
	}
	for name, value := range defaultSettings() {
		if _, ok := s.static[name]; !ok {
			s.static[name] = value
		}
	}
	s.values = config.LayeredSettings{Static: s.static}.BrokerSettingGetter()
	if err := s.reviewSettings(given); err != nil {
		return nil, err
	}
	if err := s.parseNodeSettings(c); err != nil {
		return nil, err
	}
	if err := s.parseListenerSettings(); err != nil {
		return nil, err
	}
	for _, step := range []func() error{s.checkInterBrokerListener, s.checkControllerProtocols, s.applyUsersAndTLSSettings, s.chooseWebConsoleListener} {
		if err := step(); err != nil {
			return nil, err
		}
	}
	s.warnUnusedSecuritySettings()
	return s, nil
}

// addSetting validates and stores one broker setting that the user has configured. It skips unknown
// names; reviewSettings reports them.
func (s *settings) addSetting(name, value string) error {
	d, ok := config.LookupBrokerSetting(name)
	if !ok {
		return nil
	}
	// Drop empty list items, because Kafka accepts a trailing comma in advertised.listeners.
	if d.Type == config.List {
		value = strings.Join(dropEmptyStrings(config.SplitList(value)), ",")
	}
	normal, err := d.NormalizeValue(value)
	if err != nil {
		return fmt.Errorf("broker setting: %w", err)
	}
	s.static[name] = normal
	return nil
}

// reviewSettings collects the warnings for the given settings that the broker does not apply. It returns
// an error if ignoring one of them is unsafe and the user has not accepted that.
func (s *settings) reviewSettings(given map[string]string) error {
	for _, name := range slices.Sorted(maps.Keys(given)) {
		if f, found := config.ReviewStaticBrokerSetting(name, given[name], s.static); found {
			s.warnings = append(s.warnings, f)
			if f.Severity == config.Unsafe {
				delete(s.static, name) // If it is accepted, the broker must act as if it were not set.
			}
		}
	}
	return config.RefuseUnsafe(s.warnings, s.values(config.AcceptUnsupported))
}

// parseNodeSettings reads this node's id, rack, role in the cluster and data directory.
func (s *settings) parseNodeSettings(c Config) error {
	s.nodeID = int32(s.values.Int("node.id"))
	s.rack = s.values("broker.rack")
	s.admin = s.values(config.AdminListener)

	if err := s.parseQuorumSettings(); err != nil {
		return err
	}
	s.dir = c.Dir
	if s.dir == "" {
		dirs := config.SplitList(s.values("log.dirs"))
		if len(dirs) == 0 {
			dirs = config.SplitList(s.values("log.dir"))
		}
		if len(dirs) != 1 {
			return &SettingError{"log.dirs", strings.Join(dirs, ","), "this release keeps its data in one directory; name one"}
		}
		s.dir = dirs[0]
	}
	if err := s.checkMetadataLogDir(); err != nil {
		return err
	}
	return s.checkCordonedDirs(s.values(config.CordonedLogDirs))
}

// parseQuorumSettings reads this node's roles and the settings for finding the controllers.
func (s *settings) parseQuorumSettings() (err error) {
	if s.roles, err = parseRoles(s.values("process.roles")); err != nil {
		return err
	}
	s.quorum, err = parseQuorum(s.values, s.nodeID, s.roles)
	return err
}

// isSingleNode reports whether the cluster consists of only this node.
func (s *settings) isSingleNode() bool { return s.quorum.IsSingleNode(s.nodeID) }

// parseListenerSettings reads the listeners, and checks that the node has the listeners that its roles
// require.
func (s *settings) parseListenerSettings() (err error) {
	if s.listeners, s.controllers, err = parseListeners(s.values); err != nil {
		return err
	}
	s.quorum.ListsSelf = slices.ContainsFunc(s.quorum.Servers, s.isOwnControllerAddress)
	s.quorum.Servers = slices.DeleteFunc(s.quorum.Servers, s.isOwnControllerAddress)
	switch {
	case !s.roles.Broker:
		s.listeners = nil // As in Kafka, a pure controller has no client listeners.
	case len(s.listeners) == 0:
		return &SettingError{"listeners", s.values("listeners"), "there is no listener for clients; add PLAINTEXT://:9092"}
	}
	if !s.roles.Controller {
		s.controllers = nil
		return nil
	}
	name, _, _ := strings.Cut(s.values("controller.listener.names"), ",")
	if len(s.controllers) == 0 && !(s.isSingleNode() && s.roles.Broker) {
		return &SettingError{
			"listeners", s.values("listeners"),
			"other nodes cannot reach this controller; add " + name + "://:9093, with the port that controller.quorum.voters has for it",
		}
	}
	return nil
}

// checkInterBrokerListener checks that the inter-broker listener exists.
func (s *settings) checkInterBrokerListener() error {
	if !s.roles.Broker {
		return nil
	}
	name := s.interBrokerListener()
	for _, l := range s.listeners {
		if l.Name == name {
			return nil
		}
	}
	if s.values("inter.broker.listener.name") == "" {
		return &SettingError{"security.inter.broker.protocol", name, "no listener has this name; set inter.broker.listener.name instead"}
	}
	return &SettingError{"inter.broker.listener.name", name, "it is not in listeners"}
}

// interBrokerListener returns the name of the listener on which brokers talk to each other. It
// returns the first of these that applies:
//   - the value of inter.broker.listener.name, if it is set;
//   - the value of security.inter.broker.protocol, unless it is PLAINTEXT (the default);
//   - PLAINTEXT, if a client listener has that name;
//   - the name of the first client listener.
func (s *settings) interBrokerListener() string {
	if name := s.values("inter.broker.listener.name"); name != "" {
		return strings.ToUpper(name)
	}
	if name := strings.ToUpper(s.values("security.inter.broker.protocol")); name != "PLAINTEXT" {
		return name
	}
	for _, l := range s.listeners {
		if l.Name == "PLAINTEXT" {
			return l.Name
		}
	}
	return s.listeners[0].Name
}
