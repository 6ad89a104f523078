package broker

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/control/quorum/kraft"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// processRoles holds the parsed setting process.roles: whether a node is a broker, a controller or
// both.
type processRoles struct{ Broker, Controller bool }

// parseRoles reads process.roles.
func parseRoles(text string) (processRoles, error) {
	var r processRoles
	for _, role := range config.SplitList(text) {
		switch role {
		case "broker":
			r.Broker = true
		case "controller":
			r.Controller = true
		default:
			return r, &SettingError{"process.roles", text, "the roles are broker, controller, or both: broker,controller"}
		}
	}
	if r == (processRoles{}) {
		return r, &SettingError{"process.roles", text, "name broker, controller, or both: broker,controller"}
	}
	return r, nil
}

// voter is one entry of Kafka's controller.quorum.voters: a controller with its node id
// and the address of its controller listener.
type voter struct {
	ID   int32
	Host string
	Port int
}

func (v voter) String() string {
	return fmt.Sprintf("%d@%s", v.ID, net.JoinHostPort(v.Host, strconv.Itoa(v.Port)))
}

// parseVoters reads controller.quorum.voters: ID@HOST:PORT items. The result is sorted
// by id, so that it is the same on all nodes, whatever the order in their files.
func parseVoters(text string) ([]voter, error) {
	const key = "controller.quorum.voters"
	var out []voter
	for _, item := range dropEmptyStrings(config.SplitList(text)) {
		id, address, found := strings.Cut(item, "@")
		n, err := strconv.ParseInt(id, 10, 32)
		if !found || err != nil || n < 0 {
			return nil, &SettingError{key, item, "each voter is written ID@HOST:PORT, for example 1@controller-1:9093"}
		}
		host, port, err := parseAddress(key, address)
		if err != nil {
			return nil, err
		}
		v := voter{ID: int32(n), Host: host, Port: port}
		if i := slices.IndexFunc(out, func(o voter) bool { return o.ID == v.ID }); i >= 0 {
			return nil, &SettingError{key, text, fmt.Sprintf("%s and %s have the same id; give each node an id of its own", out[i], v)}
		}
		out = append(out, v)
	}
	slices.SortFunc(out, func(a, b voter) int { return cmp.Compare(a.ID, b.ID) })
	return out, nil
}

// parseBootstrapServers reads controller.quorum.bootstrap.servers: HOST:PORT items.
func parseBootstrapServers(text string) ([]string, error) {
	const key = "controller.quorum.bootstrap.servers"
	var out []string
	for _, item := range dropEmptyStrings(config.SplitList(text)) {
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
		return "", 0, &SettingError{key, text, "the address of a controller is HOST:PORT with a port from 1 to 65535"}
	}
	return host, port, nil
}

// quorumSettings says how a node finds the controllers of its cluster.
type quorumSettings struct {
	// Voters lists the controllers of a static quorum, from controller.quorum.voters.
	Voters []voter
	// Servers lists the controller addresses of a dynamic quorum, from
	// controller.quorum.bootstrap.servers. It is empty if Voters is not empty.
	Servers []string
	// ListsSelf is true if controller.quorum.bootstrap.servers includes this node's own address.
	// Servers omits that address.
	ListsSelf bool
}

// parseQuorum reads the settings of the quorum, and checks them against the node's id and
// roles as Kafka does.
func parseQuorum(v config.SettingValueGetter, node int32, r processRoles) (quorumSettings, error) {
	voters, err := parseVoters(v("controller.quorum.voters"))
	if err != nil {
		return quorumSettings{}, err
	}
	servers, err := parseBootstrapServers(v("controller.quorum.bootstrap.servers"))
	if err != nil {
		return quorumSettings{}, err
	}
	if len(voters) > 0 {
		servers = nil // Kafka also ignores them if voters are set.
	}
	q := quorumSettings{Voters: voters, Servers: servers}
	listed := slices.ContainsFunc(voters, func(o voter) bool { return o.ID == node })
	switch {
	case len(voters) > 0 && r.Controller && !listed:
		return q, &SettingError{
			"controller.quorum.voters", v("controller.quorum.voters"),
			fmt.Sprintf("this node is a controller, so its node.id %d has to be in the list", node),
		}
	case listed && !r.Controller:
		return q, &SettingError{
			"controller.quorum.voters", v("controller.quorum.voters"),
			fmt.Sprintf("this node is no controller (process.roles), so its node.id %d must not be in the list", node),
		}
	case !r.Controller && len(voters) == 0 && len(servers) == 0:
		return q, &SettingError{
			"controller.quorum.bootstrap.servers", "",
			"a node that is only a broker needs the addresses of its controllers, HOST:PORT",
		}
	}
	return q, nil
}

// IsSingleNode reports whether the quorum settings mention no node other than the given one. Such a
// node may format its data directory as a single-node cluster.
func (q quorumSettings) IsSingleNode(node int32) bool {
	return len(q.Servers) == 0 && !slices.ContainsFunc(q.Voters, func(v voter) bool { return v.ID != node })
}

// clusterIDFromVoters derives the id of a new cluster from its static voters. All nodes with the same
// list get the same id without communicating. Nodes with different lists reject each other
// because their cluster ids differ.
func clusterIDFromVoters(voters []voter) string {
	h := sha256.New()
	for _, v := range voters {
		fmt.Fprintln(h, v)
	}
	return clusterIDFromHash(h.Sum(nil))
}

// clusterIDFromHash turns a hash of at least 16 bytes into a cluster id that does not begin with a dash.
func clusterIDFromHash(sum []byte) string {
	for {
		if id := formatAsVersion4UUID([16]byte(sum)); !strings.HasPrefix(id, "-") {
			return id
		}
		next := sha256.Sum256(sum)
		sum = next[:]
	}
}

// formatAsVersion4UUID sets the version and variant bits of a random (version 4) UUID in id. It returns
// the result in Kafka's base64 format.
func formatAsVersion4UUID(id [16]byte) string {
	id[6] = id[6]&0x0f | 0x40
	id[8] = id[8]&0x3f | 0x80
	return base64.RawURLEncoding.EncodeToString(id[:])
}

// controllerListener returns the name of the listener that this node uses to reach
// controllers. As in Kafka, it is the first entry of controller.listener.names.
func (s *settings) controllerListener() string {
	name, _, _ := strings.Cut(s.values("controller.listener.names"), ",")
	return strings.ToUpper(strings.TrimSpace(name))
}

// kraftConfig returns the KRaft configuration of this node: its identity, its endpoints, the voters
// and the timeouts.
func (s *settings) kraftConfig(meta logstore.MetaProperties) kraft.Config {
	listener := s.controllerListener()
	c := kraft.Config{
		Replica:         kraft.ReplicaKey{ID: meta.NodeID, DirectoryID: meta.DirectoryID},
		Controller:      s.roles.Controller,
		Listener:        listener,
		ElectionTimeout: s.values.DurationFromMillis("controller.quorum.election.timeout.ms"),
		FetchTimeout:    s.values.DurationFromMillis("controller.quorum.fetch.timeout.ms"),
		ElectionBackoff: s.values.DurationFromMillis("controller.quorum.election.backoff.max.ms"),
		RetryBackoff:    s.values.DurationFromMillis("controller.quorum.retry.backoff.ms"),
	}
	for _, l := range s.controllers {
		if port := cmp.Or(l.AdvertisedPort, l.Port); port != 0 {
			c.Endpoints = append(c.Endpoints, metadata.VoterEndpoint{Name: l.Name, Host: cmp.Or(l.AdvertisedHost, hostName()), Port: uint16(port)})
		}
	}
	for _, v := range s.quorum.Voters {
		at := []metadata.VoterEndpoint{{Name: listener, Host: v.Host, Port: uint16(v.Port)}}
		c.StaticVoters = append(c.StaticVoters, metadata.VoterNode{ID: v.ID, Endpoints: at})
		if v.ID == meta.NodeID {
			c.Endpoints = at // The address that other nodes use for this node.
		}
	}
	for _, server := range s.quorum.Servers {
		host, portText, _ := net.SplitHostPort(server)
		port, _ := strconv.ParseUint(portText, 10, 16) // Validated when the settings were parsed.
		c.Bootstrap = append(c.Bootstrap, kraft.Endpoint{Host: host, Port: uint16(port)})
	}
	return c
}

// isOwnControllerAddress reports whether an address from controller.quorum.bootstrap.servers is this node's own
// controller listener. A loopback host also matches, because Kafka's sample server.properties uses
// localhost in that setting.
func (s *settings) isOwnControllerAddress(server string) bool {
	host, port, _ := net.SplitHostPort(server)
	if !slices.ContainsFunc(s.controllers, func(l listener) bool { return strconv.Itoa(cmp.Or(l.AdvertisedPort, l.Port)) == port }) {
		return false
	}
	return isLoopback(host) || strings.EqualFold(host, hostName()) ||
		slices.ContainsFunc(slices.Concat(s.listeners, s.controllers), func(l listener) bool {
			return strings.EqualFold(host, l.AdvertisedHost) || strings.EqualFold(host, l.Host)
		})
}

// newClusterID returns a cluster id for formatting an empty data directory. It is used if the user
// has not configured an id.
func (s *settings) newClusterID() (string, error) {
	switch {
	case s.isSingleNode():
		return formatAsVersion4UUID(newRandomUUID()), nil
	case len(s.quorum.Voters) > 0:
		return clusterIDFromVoters(s.quorum.Voters), nil
	}
	return "", &SettingError{
		"controller.quorum.bootstrap.servers", strings.Join(s.quorum.Servers, ","),
		"a node with an empty data directory needs the id of the cluster that it joins; format the directory by " +
			"kafka-storage format --cluster-id ID, or name the controllers in controller.quorum.voters",
	}
}

// leaderRebalanceInterval returns how often the controller moves leadership back to the preferred
// replicas. A negative value means never.
func (s *settings) leaderRebalanceInterval() time.Duration {
	if !s.values.Bool("auto.leader.rebalance.enable") {
		return -1
	}
	return time.Duration(s.values.Int("leader.imbalance.check.interval.seconds")) * time.Second
}
