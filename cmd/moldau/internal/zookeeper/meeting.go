// Package zookeeper lets brokers whose settings were written for ZooKeeper form one cluster. ZooKeeper is only
// their meeting place: it tells who belongs to the cluster, and where. The metadata is in an ordinary KRaft
// quorum, of which each broker becomes a voter (docs/internals/adr/0016-zookeeper-as-meeting-place.md).
//
// Begin with Meet. roster.go decides, session.go talks to ZooKeeper, and settings.go writes the result into
// the broker's settings. find.go and users.go serve the programs that know only ZooKeeper's address.
package zookeeper

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/offline"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
	"github.com/moldau-broker/moldau/protocol/scram"
)

const (
	// A broker without data gives up if no ZooKeeper answers for this long. Confluent's image waits 40 s.
	connectPatience = 45 * time.Second
	// A broker with data starts without ZooKeeper after this time.
	restartPatience = 5 * time.Second
	warnInterval    = 10 * time.Second
	startInterval   = 200 * time.Millisecond
	runInterval     = 500 * time.Millisecond // It must stay well below settleTime.

	withoutMeeting = "for a single broker, set MOLDAU_ZOOKEEPER_DISCOVERY=false; for a cluster without ZooKeeper, " +
		"give all brokers the same controller.quorum.voters (docs/guide/cluster.md)"
)

var errRunAlone = errors.New("a stand-in is serving ZooKeeper's port")

// Meeting is one broker's part in the meeting. After Meet, only Run may be called. The broker uses dial meanwhile.
type Meeting struct {
	log     *slog.Logger
	servers []string
	chroot  string
	dir     string
	peers   broker.ClientListener // The inter-broker listener.
	port    string                // Of the controller listener.

	listeners []broker.ClientListener // All client listeners, peers first.

	state   state
	cluster string // That of the data, or the chosen one; empty before.
	// firstUsers are the credentials with which this broker founds the cluster.
	firstUsers []*metadata.UserScramCredentialRecord

	session  *session // Nil without a connection.
	since    time.Time
	attempts int
	silences int // How many of the last attempts have ended with errNoSession.
	sawKafka bool
	running  bool
	// current is the roster while there is a session, and otherwise nil.
	current atomic.Pointer[roster]
}

// Meet finds the cluster of a broker that has zookeeper.connect and no settings for KRaft. It changes cfg so that the
// broker joins that cluster, and formats the data directory if the broker founds it. The caller must then call Run.
//
// It returns nil if the broker is to run as cfg says. That includes a directory that was formatted in another way.
func Meet(ctx context.Context, cfg *broker.Config) (*Meeting, error) {
	resolved, err := config.ResolveProviderReferences(cfg.Settings)
	if err != nil {
		return nil, err
	}
	get := config.LayeredSettings{Static: resolved}.BrokerSettingGetter()
	cfg.Settings[config.ZooKeeperDiscovery] = "false"
	m, err := newMeeting(cfg, resolved, get)
	if m == nil {
		return nil, err
	}
	found, err := m.await(ctx)
	if err == nil {
		m.addQuorumSettings(cfg.Settings, get)
		cfg.ClusterID, cfg.KeepClusterID, cfg.DialFunc = m.cluster, false, m.dial
		m.log.Info("this broker has found its cluster through ZooKeeper", slog.String("cluster_id", m.cluster), slog.Bool("new", found),
			slog.Int("node_id", int(m.state.ID)), slog.Any("brokers", m.state.Roster.ids()), slog.String("quorum_port", m.port))
	}
	if err == nil && found {
		_, err = offline.Format(*cfg, offline.FirstVoters{Standalone: true}, m.firstUsers...)
	}
	if err != nil {
		m.disconnect()
		if errors.Is(err, errRunAlone) {
			return nil, nil
		}
		return nil, err
	}
	return m, nil
}

func newMeeting(cfg *broker.Config, s map[string]string, get config.SettingValueGetter) (*Meeting, error) {
	if s["zookeeper.connect"] == "" || cmp.Or(s["process.roles"], s["controller.quorum.voters"], s["controller.quorum.bootstrap.servers"]) != "" {
		return nil, nil
	}
	listeners, mayMeet, err := findListeners(*cfg, get)
	if err != nil {
		return nil, err
	}
	dirs := dataDirs(cfg, get)
	m := &Meeting{log: cfg.Logger, dir: dirs[0], listeners: listeners}
	m.servers, m.chroot = parseConnect(s["zookeeper.connect"])
	meta, metaErr := readMeta(dirs)
	if m.state, err = loadState(m.dir); err == nil && m.state.Token == "" && meta != nil {
		m.state = restoreState(*cfg, meta)
	}
	switch {
	case cmp.Or(metaErr, err) != nil:
		return nil, cmp.Or(metaErr, err)
	case m.state.Token == "" && (meta != nil || !mayMeet):
		return nil, nil // The broker checks the directory, and refuses one of Kafka's ZooKeeper mode.
	case !mayMeet:
		return nil, fmt.Errorf("this broker has met others through ZooKeeper, so it cannot use --listen, %s, or %s without a SASL listener",
			config.GenerateTLS, config.FirstUsers)
	case strings.EqualFold(s["zookeeper.set.acl"], "true") || strings.EqualFold(s["zookeeper.ssl.client.enable"], "true"):
		return nil, errors.New("brokers discover each other in ZooKeeper without authentication or TLS, which zookeeper.set.acl and zookeeper.ssl.client.enable forbid; " + withoutMeeting)
	}
	if id, err := strconv.ParseInt(strings.TrimSpace(cmp.Or(s["node.id"], s["broker.id"])), 10, 32); err == nil && id >= 0 {
		if meta != nil && meta["node.id"] != strconv.Itoa(int(id)) {
			return nil, fmt.Errorf("data directory %s belongs to broker %s, but broker.id is %d; correct one of the two", m.dir, meta["node.id"], id)
		}
		m.state.ID = int32(id)
	}
	m.cluster = meta["cluster.id"]
	m.peers = listeners[0]
	m.port, err = choosePort(m.peers.Host, m.state.Name)
	if err != nil {
		return nil, err
	}
	hostname, _ := os.Hostname()
	// Certificates and Kerberos principals name the host that the inter-broker listener advertises.
	m.state.Name = cmp.Or(m.state.Name, net.JoinHostPort(cmp.Or(m.peers.AdvertisedHost, hostname, "localhost"), m.port))
	return m, nil
}

// await repeats step until the broker knows its cluster. found is true if it must found that cluster.
func (m *Meeting) await(ctx context.Context) (found bool, err error) {
	reached, warned := time.Now(), time.Now()
	for {
		d, err := m.step(ctx)
		_, refused := errors.AsType[refusal](err)
		switch {
		case ctx.Err() != nil:
			return false, ctx.Err()
		case refused || errors.Is(err, errRunAlone), err == nil && d.wait == "":
			return d.found, err
		case err == nil:
			reached = time.Now()
		case m.cluster != "" && time.Since(reached) > restartPatience:
			m.log.Warn("ZooKeeper does not respond, so this broker looks for the others by their host names", slog.Any("err", err))
			return false, nil
		case time.Since(reached) > connectPatience:
			return false, fmt.Errorf("this broker has no data and cannot find its cluster, because ZooKeeper does not respond: %w. Start ZooKeeper; %s", err, withoutMeeting)
		default:
			d.wait = "ZooKeeper does not respond: " + err.Error()
		}
		if time.Since(warned) > warnInterval {
			warned = time.Now()
			m.log.Warn("this broker waits for its cluster", slog.String("reason", d.wait))
		}
		_ = retry.Sleep(ctx, startInterval)
	}
}

// Run keeps this broker in the roster, and follows the addresses of the others, until ctx is done. The cluster does not
// need ZooKeeper to go on, and nothing in ZooKeeper stops a running broker.
func (m *Meeting) Run(ctx context.Context) {
	defer m.disconnect()
	m.running = true
	for connected, wasRefused := m.session != nil, false; retry.Sleep(ctx, runInterval) == nil; {
		_, err := m.step(ctx)
		_, refused := errors.AsType[refusal](err)
		switch answers := err == nil || refused; {
		case refused && !wasRefused:
			m.log.Error("ZooKeeper contradicts this broker; the broker keeps running, but would not start again", slog.Any("err", err), runbook.WrongSetting.Attr())
		case !answers && connected && ctx.Err() == nil:
			m.log.Warn("ZooKeeper does not respond; the cluster keeps running, but no new broker can join", slog.Any("err", err))
		case answers && !connected:
			m.log.Info("ZooKeeper is reachable again")
		}
		connected, wasRefused = err == nil || refused, refused
	}
}

// step reads ZooKeeper, decides, and stores the decision. After an error other than a refusal there is no session.
func (m *Meeting) step(ctx context.Context) (d decision, err error) {
	defer func() {
		if _, refused := errors.AsType[refusal](err); err != nil && !refused {
			m.disconnect()
		}
	}()
	if err := m.connect(ctx); err != nil {
		return d, err
	}
	if err := m.checkNoKafka(); err != nil {
		return d, err
	}
	s, version, err := m.poll(ctx)
	if err != nil {
		return d, err
	}
	if d, err = decide(s); err != nil || d.wait != "" {
		return d, err
	}
	if !d.roster.equal(s.stored) {
		if replaced, err := m.session.replaceRoster(d.roster, version); !replaced {
			return decision{wait: "another broker has changed the roster"}, err
		}
		if m.running && s.stored.Cluster != "" && s.stored.Cluster != m.cluster {
			m.log.Warn("somebody had written another cluster into ZooKeeper, so this broker has restored the roster")
		}
	}
	if d.found { // StoreFirstUsers relies on this order: first the roster, then the users.
		if m.firstUsers, err = m.session.readUsers(); err != nil {
			return d, err
		}
		for _, u := range m.firstUsers {
			m.log.Info("a user was taken over from ZooKeeper", slog.String("user", u.Name), slog.String("mechanism", scram.Mechanism(u.Mechanism).String()))
		}
	}
	if d.found && s.knownRoster().Cluster != "" {
		m.log.Warn("all brokers have lost their data, so they form a new cluster", slog.String("old_cluster_id", s.knownRoster().Cluster))
	}
	m.current.Store(&d.roster)
	if d.id != m.state.ID || !d.roster.equal(m.state.Roster) {
		next := state{m.state.Token, d.id, m.state.Name, d.roster}
		if err := next.save(m.dir); err != nil && m.cluster == "" {
			return d, refusal(err.Error())
		} else if err != nil { // A full disk must not stop a running broker.
			m.log.Error("the list of brokers was not stored", slog.Any("err", err), runbook.WrongSetting.Attr())
		}
		m.state = next
	}
	if m.cluster == "" {
		// Say so before the directory is formatted. If that fails, the next step does it.
		if m.cluster = d.roster.Cluster; m.session.tell(m.presence()) != nil {
			m.disconnect()
		}
	}
	return d, nil
}

func (m *Meeting) connect(ctx context.Context) (err error) {
	if m.session != nil {
		return nil
	}
	server := m.servers[m.attempts%len(m.servers)]
	m.attempts++
	if m.state.Token == "" {
		switch askStandIn(ctx, server, standInQuestion) {
		case runAlone:
			return errRunAlone
		case taken:
			return refusal(server + " is Moldau's stand-in for ZooKeeper, which serves only one broker, and another has asked first. " +
				"Several brokers need a real ZooKeeper; " + withoutMeeting)
		}
	}
	// A ZooKeeper that is starting accepts connections which it never answers. The next attempt must come within
	// settleTime, or a new broker founds a second cluster there. Only a server that stays slow gets longer.
	m.session, err = openSession(ctx, server, m.chroot, min(runInterval<<m.silences, sessionTimeout))
	if m.silences = min(m.silences+1, 4); !errors.Is(err, errNoSession) {
		m.silences = 0
	}
	m.since = time.Now()
	return err
}

func (m *Meeting) disconnect() {
	if m.current.Store(nil); m.session != nil {
		m.session.close()
		m.session = nil
	}
}

// checkNoKafka runs before anything is written to ZooKeeper or to the data directory.
func (m *Meeting) checkNoKafka() error {
	found, err := m.session.hasKafka()
	switch {
	case found && m.cluster == "":
		return refusal("this ZooKeeper has the metadata of a cluster of Apache Kafka, which Moldau cannot join or read. Nothing was changed. " +
			"To keep that cluster's data, migrate it to KRaft with Apache Kafka 3.9 first. To begin with an empty cluster, " +
			"replace ZooKeeper by an empty one (docker compose down -v), or add a path such as /moldau to zookeeper.connect")
	case found && !m.sawKafka:
		m.sawKafka = true
		m.log.Error("a broker of Apache Kafka uses the same ZooKeeper and is another cluster, with other topics; give all brokers the same image", runbook.WrongSetting.Attr())
	}
	return err
}

func (m *Meeting) presence() presence {
	boundHost := func(l broker.ClientListener) string {
		if ip := net.ParseIP(l.Host); l.Host == "" || ip != nil && ip.IsUnspecified() {
			return m.session.localHost
		}
		return l.Host
	}
	var endpoints []string
	for _, l := range m.listeners {
		endpoints = append(endpoints, l.Protocol+"://"+net.JoinHostPort(cmp.Or(l.AdvertisedHost, boundHost(l)), strconv.Itoa(cmp.Or(l.AdvertisedPort, l.Port))))
	}
	return presence{
		Token: m.state.Token, ID: m.state.ID, Cluster: m.cluster, Address: net.JoinHostPort(boundHost(m.peers), m.port), Endpoint: strings.Join(endpoints, ","),
	}
}

// poll shows this broker to the others, and returns what it sees, with the version of the roster.
func (m *Meeting) poll(ctx context.Context) (s situation, version int32, err error) {
	if m.state.Token == "" {
		m.state.Token = newToken()
		if err := m.state.save(m.dir); err != nil {
			return s, 0, refusal(err.Error())
		}
	}
	s = situation{self: m.presence(), name: m.state.Name, remembered: m.state.Roster, waited: time.Since(m.since), running: m.running, newCluster: newClusterID()}
	if err := m.session.tell(s.self); err != nil {
		return s, 0, err
	}
	// The roster comes first, because its version must cover what the others do after this look.
	s.stored, version, err = m.session.readRoster()
	if errors.Is(err, errCorrupt) && m.running {
		s.stored = roster{Cluster: "unreadable"}
	} else if err != nil {
		return s, 0, err
	}
	s.others, err = m.session.readOthers()
	for i, p := range s.others {
		if m.cluster == "" && p.Cluster != "" { // A killed broker stays present for some seconds.
			if c, err := (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, "tcp", p.Address); err == nil {
				s.others[i].answers = c.Close() == nil
				break
			}
		}
	}
	return s, version, err
}

func newToken() string { return rand.Text() }

func newClusterID() string {
	var id kafkaid.ID
	rand.Read(id[:])
	id[0] &= 0x7f // So the text does not begin with a dash.
	return id.String()
}

// dial connects the broker to another. It replaces the name of a controller listener by its current address.
func (m *Meeting) dial(ctx context.Context, network, address string) (net.Conn, error) {
	if address == laterBrokers {
		return nil, errors.New("this address stands for brokers that have not come yet")
	}
	if r := m.current.Load(); r != nil {
		members := slices.Collect(maps.Values(r.Brokers))
		if i := slices.IndexFunc(members, func(b member) bool { return b.Name == address }); i >= 0 {
			address = members[i].Address
		}
	}
	return new(net.Dialer).DialContext(ctx, network, address)
}
