package testcluster

import (
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/internal/security"
	"github.com/moldau-broker/moldau/broker/internal/security/certs"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/protocol"
	"github.com/moldau-broker/moldau/protocol/config"
)

// Config describes a cluster. Only Nodes is required.
type Config struct {
	Nodes        int
	Settings     map[string]string
	NodeSettings map[int]map[string]string // They override Settings.
	// Listeners are the client listeners of node 1. The other nodes get higher ports; see portIncrementPerNode.
	// Default: one listener on a free port of 127.0.0.1.
	Listeners []broker.ClientListener
	// Advertise holds one HOST:PORT for each node: the advertised address of its first listener. It
	// may be nil.
	Advertise     []string
	MemoryNetwork bool

	// Topics and Records are created after the start and after each reset.
	Topics  []broker.Topic
	Records []TopicRecords
	// StartupTopics are passed to the brokers, which create them before they serve clients.
	StartupTopics []broker.Topic

	// The data is in memory, unless Disk asks for a temporary directory or Dir names a directory. The
	// cluster never removes Dir or replaces its content.
	Disk bool
	Dir  string

	Users      map[string]string // Passwords by user name. If it is not nil, clients must log in.
	TLS        bool
	ACLs       bool
	SuperUsers []string
	// Principal is the principal of the requests that the Cluster itself sends, for example in
	// CreateTopic. The default is User:ANONYMOUS.
	Principal string

	ClusterID     string
	KeepClusterID bool   // See broker.Config.
	Seed          uint64 // See node.Harness.
	MaxVersions   VersionLimits
	Logger        *slog.Logger
	// ReportDefect reports a bug in a hook or in the broker.
	ReportDefect func(format string, args ...any)
	// ShareAdmin means that no admin listener is opened. The caller serves the admin HTTP routes
	// itself, with AdminHandler.
	ShareAdmin bool
	Plugins    []broker.Plugin
	// Remote replaces the store of moldau.remote.url; see node.Harness.
	Remote objectstore.Store

	caCertificate []byte
}

// TopicRecords holds records for a topic.
type TopicRecords struct {
	Topic   string
	Records []Record
}

// LoopbackListener returns the default client listener with the given port.
func LoopbackListener(port int) broker.ClientListener {
	return broker.ClientListener{Name: "PLAINTEXT", Host: "127.0.0.1", Port: port, AdvertisedHost: "127.0.0.1"}
}

// withDefaults checks the configuration and completes it. It does not change the caller's maps and slices.
func (cfg Config) withDefaults() (Config, error) {
	if cfg.Nodes < 1 || cfg.Nodes > maxNodes {
		return cfg, fmt.Errorf("a cluster has 1 to %d nodes, not %d", maxNodes, cfg.Nodes)
	}
	settings := defaultTestSettings()
	maps.Copy(settings, cfg.Settings)
	cfg.Settings = settings
	if cfg.Listeners = slices.Clone(cfg.Listeners); len(cfg.Listeners) == 0 {
		cfg.Listeners = append(cfg.Listeners, LoopbackListener(0))
	}
	cfg.Principal = cmp.Or(cfg.Principal, protocol.AnonymousPrincipal)
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	if cfg.ReportDefect == nil {
		cfg.ReportDefect = func(string, ...any) {} // The broker logs panics itself.
	}
	if cfg.ClusterID == "" && cfg.Dir == "" {
		// The id must survive a reset, because clients compare it after they reconnect.
		cfg.ClusterID = base64.RawURLEncoding.EncodeToString(binary.BigEndian.AppendUint64([]byte("moldau.."), cmp.Or(cfg.Seed, rand.Uint64())))
	}
	err := errors.Join(cfg.checkNodeIDs(slices.Collect(maps.Keys(cfg.NodeSettings))...), cfg.addUserAndACLSettings(), cfg.addTLSSettings())
	return cfg, err
}

func (cfg *Config) checkNodeIDs(ids ...int) error {
	for _, id := range ids {
		if id < 1 || id > cfg.Nodes {
			return NotFoundError(fmt.Sprintf("there is no node %d: the nodes are 1 to %d", id, cfg.Nodes))
		}
	}
	return nil
}

// portIncrementPerNode returns the difference between a listener's port number on one node and on the next
// node. It chooses the smallest difference that gives every listener in the cluster its own port.
func (cfg *Config) portIncrementPerNode() int {
	for step := 1; ; step++ {
		collides := false
		for _, a := range cfg.Listeners {
			for _, b := range cfg.Listeners {
				gap := b.Port - a.Port
				collides = collides || a.Port != 0 && gap > 0 && gap%step == 0 && gap/step < cfg.Nodes
			}
		}
		if !collides {
			return step
		}
	}
}

func (cfg *Config) upgradeListenerProtocols(upgrade func(security.Protocol) security.Protocol) {
	for i, l := range cfg.Listeners {
		cfg.Listeners[i].Protocol = string(upgrade(security.Protocol(cmp.Or(l.Protocol, "PLAINTEXT"))))
	}
}

// addUserAndACLSettings converts Users and ACLs to broker settings.
func (cfg *Config) addUserAndACLSettings() error {
	switch {
	case cfg.Users == nil && cfg.ACLs:
		return errors.New("the option ACLs needs the option Users, because ACLs apply only to clients that log in")
	case cfg.Users == nil:
		return nil
	case len(cfg.Users) == 0:
		return errors.New("the option Users needs at least one user")
	}
	var users []string
	for _, name := range slices.Sorted(maps.Keys(cfg.Users)) {
		entry := name + ":" + cfg.Users[name]
		if strings.Contains(name, ":") || strings.Contains(entry, ",") || entry != strings.TrimSpace(entry) {
			return fmt.Errorf("user %q: use no colon in the name, and no comma or outer space in name and password", name)
		}
		users = append(users, entry)
	}
	cfg.Settings[config.FirstUsers] = strings.Join(users, ",")
	cfg.upgradeListenerProtocols(security.Protocol.WithSASL)
	if cfg.ACLs {
		// Make the anonymous principal a super user, because the brokers and Cluster.SendToAnyNode use it. This is
		// safe, because all other clients must log in.
		superUsers := []string{protocol.AnonymousPrincipal}
		for _, name := range cfg.SuperUsers {
			superUsers = append(superUsers, "User:"+strings.TrimPrefix(name, "User:"))
		}
		cfg.Settings["authorizer.class.name"] = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
		cfg.Settings["super.users"] = strings.Join(append(superUsers, cfg.Settings["super.users"]), ";")
	}
	return nil
}

// addTLSSettings generates the certificate that all nodes use, if TLS is set.
func (cfg *Config) addTLSSettings() error {
	if !cfg.TLS {
		return nil
	}
	cfg.upgradeListenerProtocols(security.Protocol.WithTLS)
	authority, err := certs.NewAuthority(time.Now())
	if err != nil {
		return err
	}
	cert, err := authority.IssueCertificate(time.Now(), "brokertest", []string{"localhost", "127.0.0.1", cmp.Or(cfg.Listeners[0].AdvertisedHost, "::1")})
	if err != nil {
		return err
	}
	keystore, err := certs.EncodePEM(cert)
	cfg.Settings["ssl.keystore.key"] = string(keystore) // The broker also finds the certificate in this setting.
	cfg.caCertificate = authority.CertificatePEM()
	return err
}

// defaultTestSettings returns the default broker settings of a test cluster. They replace Kafka
// defaults that do not suit tests.
func defaultTestSettings() map[string]string {
	return map[string]string{
		// Kafka's default of 3 s would delay the first member of each group.
		"group.initial.rebalance.delay.ms":         "0",
		"group.streams.initial.rebalance.delay.ms": "0",
		// With Kafka's default of 1 s, a member that joins an existing group could have to wait for
		// its assignment.
		"group.consumer.assignment.interval.ms": "0",
		"group.share.assignment.interval.ms":    "0",
		"group.streams.assignment.interval.ms":  "0",
		// Give each internal topic only one partition, because every partition needs its own log and
		// coordinator state.
		"offsets.topic.num.partitions":                 "1",
		"transaction.state.log.num.partitions":         "1",
		"share.coordinator.state.topic.num.partitions": "1",
	}
}
