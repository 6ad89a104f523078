package settings

import (
	"cmp"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/moldau-broker/moldau/broker/internal/control/quorum/kraft"
	"github.com/moldau-broker/moldau/broker/internal/peer"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// Roles holds the parsed setting process.roles: whether a node is a broker, a controller or
// both.
type Roles struct{ Broker, Controller bool }

// parseRoles reads process.roles.
func parseRoles(text string) (Roles, error) {
	var r Roles
	for _, role := range config.SplitList(text) {
		switch role {
		case "broker":
			r.Broker = true
		case "controller":
			r.Controller = true
		default:
			return r, &Error{"process.roles", text, "the roles are broker, controller, or both: broker,controller"}
		}
	}
	if r == (Roles{}) {
		return r, &Error{"process.roles", text, "name broker, controller, or both: broker,controller"}
	}
	return r, nil
}

// Voter is one entry of Kafka's controller.quorum.voters: a controller with its node id
// and the address of its controller listener.
type Voter struct {
	ID   int32
	Host string
	Port int
}

func (v Voter) String() string {
	return fmt.Sprintf("%d@%s", v.ID, net.JoinHostPort(v.Host, strconv.Itoa(v.Port)))
}

// ParseVoters reads controller.quorum.voters: ID@HOST:PORT items. The result is sorted
// by id, so that it is the same on all nodes, whatever the order in their files.
func ParseVoters(text string) ([]Voter, error) {
	const key = "controller.quorum.voters"
	var out []Voter
	for _, item := range dropEmpty(config.SplitList(text)) {
		id, address, found := strings.Cut(item, "@")
		n, err := strconv.ParseInt(id, 10, 32)
		if !found || err != nil || n < 0 {
			return nil, &Error{key, item, "each voter is written ID@HOST:PORT, for example 1@controller-1:9093"}
		}
		host, port, err := parseAddress(key, address)
		if err != nil {
			return nil, err
		}
		v := Voter{ID: int32(n), Host: host, Port: port}
		if i := slices.IndexFunc(out, func(o Voter) bool { return o.ID == v.ID }); i >= 0 {
			return nil, &Error{key, text, fmt.Sprintf("%s and %s have the same id; give each node a unique id", out[i], v)}
		}
		out = append(out, v)
	}
	slices.SortFunc(out, func(a, b Voter) int { return cmp.Compare(a.ID, b.ID) })
	return out, nil
}

// parseBootstrapServers reads controller.quorum.bootstrap.servers: HOST:PORT items.
func parseBootstrapServers(text string) ([]string, error) {
	const key = "controller.quorum.bootstrap.servers"
	var out []string
	for _, item := range dropEmpty(config.SplitList(text)) {
		host, port, err := parseAddress(key, item)
		if err != nil {
			return nil, err
		}
		server := net.JoinHostPort(host, strconv.Itoa(port))
		if !slices.Contains(out, server) {
			out = append(out, server)
		}
	}
	return out, nil
}

// parseAddress reads the HOST:PORT of another node.
func parseAddress(key, text string) (host string, port int, err error) {
	host, portText, err := net.SplitHostPort(text)
	if err == nil {
		port, err = strconv.Atoi(portText)
	}
	if err != nil || host == "" || port < 1 || port > 65535 {
		return "", 0, &Error{key, text, "the address of a controller is HOST:PORT with a port from 1 to 65535"}
	}
	return host, port, nil
}

// Quorum says how a node finds the controllers of its cluster.
type Quorum struct {
	// Voters lists the controllers of a static quorum, from controller.quorum.voters.
	Voters []Voter
	// Servers lists the controller addresses of a dynamic quorum, from
	// controller.quorum.bootstrap.servers. It is empty if Voters is not empty.
	Servers []string
	// ListsSelf is true if controller.quorum.bootstrap.servers includes this node's own address.
	// Servers omits that address.
	ListsSelf bool
	// Listener is the name of the listener on which this node reaches controllers. As in Kafka, it is
	// the first entry of controller.listener.names.
	Listener string
	// AutoJoin is controller.quorum.auto.join.enable.
	AutoJoin bool
}

// parseQuorum reads the settings of the quorum, and checks them against the node's id and
// roles as Kafka does.
func parseQuorum(v config.SettingValueGetter, node int32, r Roles) (Quorum, error) {
	voters, err := ParseVoters(v("controller.quorum.voters"))
	if err != nil {
		return Quorum{}, err
	}
	servers, err := parseBootstrapServers(v("controller.quorum.bootstrap.servers"))
	if err != nil {
		return Quorum{}, err
	}
	if len(voters) > 0 {
		servers = nil // Kafka also ignores them if voters are set.
	}
	q := Quorum{Voters: voters, Servers: servers}
	listed := slices.ContainsFunc(voters, func(o Voter) bool { return o.ID == node })
	switch {
	case len(voters) > 0 && r.Controller && !listed:
		return q, &Error{
			"controller.quorum.voters", v("controller.quorum.voters"),
			fmt.Sprintf("this node is a controller, so its node.id %d has to be in the list", node),
		}
	case listed && !r.Controller:
		return q, &Error{
			"controller.quorum.voters", v("controller.quorum.voters"),
			fmt.Sprintf("this node is not a controller (process.roles), so its node.id %d must not be in the list", node),
		}
	case !r.Controller && len(voters) == 0 && len(servers) == 0:
		return q, &Error{
			"controller.quorum.bootstrap.servers", "",
			"a node that is only a broker needs the addresses of its controllers, HOST:PORT",
		}
	}
	return q, nil
}

// parseQuorumSettings reads this node's roles and the settings for finding the controllers.
func (s parser) parseQuorumSettings() (err error) {
	if s.Roles, err = parseRoles(s.Values("process.roles")); err != nil {
		return err
	}
	s.Quorum, err = parseQuorum(s.Values, s.NodeID, s.Roles)
	name, _, _ := strings.Cut(s.Values("controller.listener.names"), ",")
	s.Quorum.Listener = strings.ToUpper(strings.TrimSpace(name))
	const autoJoin = "controller.quorum.auto.join.enable"
	if s.Quorum.AutoJoin = s.Values.Bool(autoJoin); s.Quorum.AutoJoin && !s.Roles.Controller {
		s.Warnings = append(s.Warnings, config.Finding{Name: autoJoin, Instead: "only a node with the role controller can become a voter"})
	}
	return err
}

// IsSingleNode reports whether the quorum settings mention no node other than the given one. Such a
// node may format its data directory as a single-node cluster.
func (q Quorum) IsSingleNode(node int32) bool {
	return len(q.Servers) == 0 && !slices.ContainsFunc(q.Voters, func(v Voter) bool { return v.ID != node })
}

// KRaft returns the KRaft configuration of this node: its identity, its endpoints, the voters
// and the timeouts. The parameter directory is the id of its data directory.
func (s *Settings) KRaft(directory kafkaid.ID) kraft.Config {
	listener := s.Quorum.Listener
	c := kraft.Config{
		Replica:         kraft.ReplicaKey{ID: s.NodeID, DirectoryID: directory},
		Controller:      s.Roles.Controller,
		AutoJoin:        s.Quorum.AutoJoin,
		Listener:        listener,
		ElectionTimeout: s.Values.DurationFromMillis("controller.quorum.election.timeout.ms"),
		FetchTimeout:    s.Values.DurationFromMillis("controller.quorum.fetch.timeout.ms"),
		ElectionBackoff: s.Values.DurationFromMillis("controller.quorum.election.backoff.max.ms"),
		RetryBackoff:    s.Values.DurationFromMillis("controller.quorum.retry.backoff.ms"),
	}
	for _, l := range s.ControllerListeners {
		if port := cmp.Or(l.AdvertisedPort, l.Port); port != 0 {
			c.Endpoints = append(c.Endpoints, metadata.VoterEndpoint{Name: l.Name, Host: cmp.Or(l.AdvertisedHost, HostName()), Port: uint16(port)})
		}
	}
	for _, v := range s.Quorum.Voters {
		at := []metadata.VoterEndpoint{{Name: listener, Host: v.Host, Port: uint16(v.Port)}}
		c.StaticVoters = append(c.StaticVoters, metadata.VoterNode{ID: v.ID, Endpoints: at})
		if v.ID == s.NodeID {
			c.Endpoints = at // The address that other nodes use for this node.
		}
	}
	for _, server := range s.Quorum.Servers {
		host, portText, _ := net.SplitHostPort(server)
		port, _ := strconv.ParseUint(portText, 10, 16) // Validated when the settings were parsed.
		c.Bootstrap = append(c.Bootstrap, kraft.Endpoint{Host: host, Port: uint16(port)})
	}
	return c
}

// OtherControllers returns the addresses of all configured controllers except this node.
func (s *Settings) OtherControllers() (out []peer.Endpoint) {
	listener := s.Quorum.Listener
	for _, v := range s.Quorum.Voters {
		if v.ID != s.NodeID {
			out = append(out, peer.Endpoint{Listener: listener, Host: v.Host, Port: v.Port})
		}
	}
	for _, server := range s.Quorum.Servers {
		host, portText, _ := net.SplitHostPort(server)
		port, _ := strconv.Atoi(portText) // Validated when the settings were parsed.
		out = append(out, peer.Endpoint{Listener: listener, Host: host, Port: port})
	}
	return out
}

// isOwnControllerAddress reports whether an address from controller.quorum.bootstrap.servers is this node's own
// controller listener. A loopback host also matches, because Kafka's sample server.properties uses
// localhost in that setting. But several nodes of one machine can have the same port on 127.0.0.1, .2 and .3.
func (s parser) isOwnControllerAddress(server string) bool {
	host, port, _ := net.SplitHostPort(server)
	if !slices.ContainsFunc(s.ControllerListeners, func(l Listener) bool {
		isElsewhere := areOtherLoopbacks(host, l.Host) || areOtherLoopbacks(host, l.AdvertisedHost)
		return strconv.Itoa(cmp.Or(l.AdvertisedPort, l.Port)) == port && !isElsewhere
	}) {
		return false
	}
	return config.IsLoopbackHost(host) || strings.EqualFold(host, HostName()) ||
		slices.ContainsFunc(slices.Concat(s.Listeners, s.ControllerListeners), func(l Listener) bool {
			return strings.EqualFold(host, l.AdvertisedHost) || strings.EqualFold(host, l.Host)
		})
}

// areOtherLoopbacks reports whether a and b are two different loopback addresses. localhost, 127.0.0.1 and ::1 count as one.
func areOtherLoopbacks(a, b string) bool {
	usual := func(host string) bool {
		return strings.EqualFold(host, "localhost") || host == "127.0.0.1" || host == "::1"
	}
	return config.IsLoopbackHost(a) && config.IsLoopbackHost(b) && a != b && (!usual(a) || !usual(b))
}

// WarnIfAloneByMistake warns if this node is a cluster of its own although its settings suggest
// other brokers. It does not refuse the start, because files for one broker have these settings too.
func (s *Settings) WarnIfAloneByMistake(log *slog.Logger) {
	if !s.IsSingleNode() {
		return
	}
	const mend = "to form one cluster, give all brokers the same controller.quorum.voters (docs/guide/cluster.md)"
	switch {
	case s.zooKeeper:
		const alone = "this broker is a cluster of its own, and shares no topics with others that have the same zookeeper.connect: " +
			"only brokers that begin with empty directories and " + config.ZooKeeperDiscovery + "=true meet in a real ZooKeeper (docs/guide/drop-in.md); "
		log.Warn(alone + mend)
	case len(s.ControllerListeners) == 0 && s.Controller.ReplicationFactor > 1: // No broker can join without a controller listener.
		log.Warn("this broker is a cluster of its own, although default.replication.factor asks for several brokers; " + mend)
	case s.Roles.Broker && s.Controller.ReplicationFactor > 1: // Right only if the other nodes are brokers that name this one.
		log.Warn("this node is the only controller in its settings, although default.replication.factor asks for several brokers: " +
			"each node with such settings is a cluster of its own; " + mend)
	}
}
