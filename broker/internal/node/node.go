// Package node creates the components of a node, connects them, starts them and stops them. It decides
// nothing about a request or a record.
//
// Begin with run.go, which lists the steps of a start and of a stop. node.go has the steps of every node,
// and broker.go those of a broker. A new component needs a field, and a row in that list. plugins.go runs the services of
// plug-ins, and the files host*.go implement what they can ask of the node.
package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/api"
	"github.com/moldau-broker/moldau/broker/internal/clock"
	"github.com/moldau-broker/moldau/broker/internal/control"
	"github.com/moldau-broker/moldau/broker/internal/datadir"
	"github.com/moldau-broker/moldau/broker/internal/observe/admin"
	"github.com/moldau-broker/moldau/broker/internal/observe/recorder"
	"github.com/moldau-broker/moldau/broker/internal/peer"
	"github.com/moldau-broker/moldau/broker/internal/quota"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/security"
	"github.com/moldau-broker/moldau/broker/internal/security/userlist"
	"github.com/moldau-broker/moldau/broker/internal/server"
	"github.com/moldau-broker/moldau/broker/internal/settings"
	"github.com/moldau-broker/moldau/broker/internal/settings/dynamic"
	"github.com/moldau-broker/moldau/broker/migration"
	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/tagged/clocks"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/protocol"
	"github.com/moldau-broker/moldau/protocol/scram"
)

// Options is broker.Config after its settings were parsed and its defaults filled in.
type Options struct {
	datadir.Options

	Version  string
	Topics   []kmsg.CreateTopicsRequestTopic
	Plugins  []host.Plugin
	Listen   func(network, address string) (net.Listener, error)
	Dial     func(ctx context.Context, network, address string) (net.Conn, error)
	LogLevel *slog.LevelVar
	Metrics  prometheus.Registerer
	Gatherer prometheus.Gatherer
	Harness  Harness
}

// Node is one node of a cluster. The steps of the start fill in its fields, and no field changes after
// that. Any goroutine may call the exported methods.
type Node struct {
	Options
	*status

	// Clock dates what the node deletes by age.
	Clock *clock.Clock

	admin     *adminServer
	audit     *auditLog
	security  *security.Manager
	authority atomic.Pointer[[]byte] // See CACertificate.
	listeners *listeners
	clients   *clientListeners
	peers     peer.Options // For all connections to other nodes.
	prober    *control.Prober
	dir       *datadir.Dir
	disks     *diskGuard
	remote    objectstore.Store // Nil without moldau.remote.url, and on a node that is only a controller.
	storeUse  storeUse

	recorder         *recorder.Recorder
	quotas           *quota.Manager
	images           *control.Images
	live             *settings.Live
	storedSettings   *dynamic.Watcher
	control          *control.Plane
	controllerServer *server.Server // Nil without a controller listener.

	broker   *brokerRole // Stays empty on a node that is only a controller.
	services *services
	urls     sync.Map // See PluginURL.
	readers  replica.Readers

	probes, certificates, loops loopGroup

	failure   error // Why the node stops; nil if the caller asked for it.
	stopErr   error // What went wrong while the node stopped.
	stopBegan time.Time
}

// New returns a node that has opened no port and no file yet.
func New(o Options) *Node {
	n := &Node{Options: o, status: newStatus(), Clock: clock.New(time.Now, o.Logger)}
	if o.Harness.SkippedSince != nil { // The nodes of a test cluster share a clock, and a test must not wait until they have compared it.
		n.Clock.Compare(clocks.Others{})
	}
	n.disks = newDiskGuard(n)
	o.Fatal, o.MustStay = n.disks.onFailure, n.disks.mustStay
	n.dir = datadir.New(o.Options)
	n.admin = &adminServer{settings: o.Settings.Admin, listen: o.Listen, mount: o.Harness.MountAdmin, log: o.Logger, health: func() admin.Health { return checkHealth(n) }}
	n.quotas = quota.NewManager(o.Settings.Security.ClientQuotas, o.Settings.Security.ControllerQuotas)
	n.images = control.NewImages(n.quotas)
	n.recorder = newRecorder(n)
	n.audit = newAuditLog(n)
	n.broker, n.services = &brokerRole{node: n}, &services{node: n}
	if o.Harness.OnCreate != nil {
		o.Harness.OnCreate(n)
	}
	return n
}

// ListenerAddr returns the address of a client listener; nil before it is bound.
func (n *Node) ListenerAddr(name string) net.Addr {
	if srv := n.broker.server.Load(); srv != nil {
		return srv.Addr(name)
	}
	return nil
}

// PluginURL returns the local URL of a plug-in's own listener or of its pages, or "".
func (n *Node) PluginURL(name string) string {
	value, _ := n.urls.Load(name)
	url, _ := value.(string)
	return url
}

// CACertificate returns the certificate authority of moldau.tls, or nil if there is none yet.
func (n *Node) CACertificate() []byte {
	if pem := n.authority.Load(); pem != nil {
		return slices.Clone(*pem)
	}
	return nil
}

// ApplySkippedTime runs the work that is due after a test has moved the clock forward (see
// Harness.SkippedSince). It expires group members, record locks of share groups, committed offsets and transactions,
// and runs retention and compaction. Do not cancel the context of Run until it has returned.
func (n *Node) ApplySkippedTime(ctx context.Context) error {
	if !n.isReady() || !n.Settings.Roles.Broker {
		return errors.New("the broker does not serve clients")
	}
	n.broker.sharePartitions.ReleaseExpiredLocks()
	c := n.broker.coordinators
	err := errors.Join(c.Groups.Runtime.FireDueTimers(ctx), c.Transactions.Runtime.FireDueTimers(ctx))
	for _, d := range n.dir.Set.Online() {
		err = errors.Join(err, d.Store.ApplyRetention(time.Now()))
		if n.Settings.Log.CleanerEnabled {
			d.Store.CompactNow(ctx, n.live.Cleaner())
		}
	}
	return err
}

// setUpSecurity reads the keystores and the SASL and ACL settings, and prepares what needs them.
func (n *Node) setUpSecurity(context.Context) (err error) {
	s := n.Settings
	n.security, err = security.New(security.Config{
		NodeID: s.NodeID, OnlyVoter: s.IsSingleNode(), Settings: s.Static, Listeners: s.Security.Listeners, Image: n.images.Newest, Logger: n.Logger,
		Plugins: n.Plugins,
	})
	if err != nil {
		return err
	}
	n.peers = s.Network.Peers
	n.peers.Dial, n.peers.Credentials, n.peers.Logger = dialUntil(n.disks.hung, n.Dial), n.security.PeerCredentials, n.Logger
	n.prober = control.NewProber(s, n.peers)
	n.listeners = newListeners(n.disks.hung, s, n.security, n.Listen, n.Logger, n.Metrics)
	n.listeners.onLoginFailure = n.audit.recordFailedLogin
	n.clients = newClientListeners(n.listeners)
	n.live = &settings.Live{Settings: s, Image: n.images.Newest, CheckListeners: n.clients.check}
	return nil
}

// openDataDir opens the data directory, and formats it if it is empty. All checks come first, so that
// the directory stays untouched if the node cannot start.
func (n *Node) openDataDir(ctx context.Context) error {
	if err := n.prober.CheckNoDuplicateVoter(ctx); err != nil {
		return err
	}
	n.set(admin.Starting, "a controller that knows its cluster")
	founding, err := n.prober.FindCluster(ctx, n.dir, n.listeners.serveIdentity)
	// A search that was canceled has no result. Formatting now would found a second cluster.
	if err := cmp.Or(err, ctx.Err()); err != nil {
		return err
	}
	if err := n.listeners.checkPortsFree(); err != nil {
		return err
	}
	n.set(admin.Starting, "opening the data directory")
	if err := n.dir.Check(); err != nil {
		return err
	}
	if n.dir.Survey != nil {
		if err := migration.CheckStart(ctx, n.dir, n.pluginsForRemote()); err != nil {
			return err
		}
	}
	if n.dir.Findings.OnlyVoter { // Before the quorum runs, because a leader with the same cluster id could overwrite this log.
		if err := n.prober.CheckNoSecondCluster(ctx, n.dir.Meta.ClusterID); err != nil {
			return err
		}
	}
	if n.Harness.KeepsAllWrites {
		n.dir.Settings.Log.Store.Sync.Mode = logstore.SyncAssumed
	}
	if err := n.dir.Open(founding, n.Metrics, n.Clock, n.Harness.SkippedSince); err != nil {
		return err
	}
	n.Clock.Load(n.dir.Store)
	n.peers.ClusterID = n.dir.Meta.ClusterID
	n.probes.Go(n.dir.Set.Watch)
	return nil
}

// closeDataDir closes all logs. After any failure the loaded logs are not marked as cleanly shut down,
// so that the next start checks them.
func (n *Node) closeDataDir() {
	defer n.probes.stop() // Last, because a disk may hang while it is closed.
	var err error
	switch b, clean := n.broker, n.failure == nil && n.stopErr == nil; {
	case !b.loaded:
		if err = n.dir.Close(b.epoch()); !clean {
			err = nil // The error that stopped the node says more.
		}
	case clean:
		err = b.replicas.Close(b.epoch())
	default:
		err = b.replicas.CloseUncleanly()
	}
	if n.stopErr = errors.Join(n.stopErr, err); n.stopErr == nil {
		n.Logger.Info("broker stopped", slog.Int64("took_ms", time.Since(n.stopBegan).Milliseconds()))
	}
}

// watchCertificates reloads keystores when they change. With moldau.tls=true it first generates a
// certificate, which is stored in the data directory.
func (n *Node) watchCertificates(context.Context) error {
	if n.Settings.Security.GenerateTLS {
		authority, err := n.security.LoadOrCreateCertAuthority(n.FS, n.dir.Path, certificateHosts(n.Settings.Listeners))
		if err != nil {
			return err
		}
		n.authority.Store(&authority)
	}
	n.certificates.Go(n.security.WatchCertificates)
	return nil
}

// openControlPlane opens the metadata log and the controller listeners.
func (n *Node) openControlPlane(ctx context.Context) error {
	n.set(admin.Starting, "the metadata log")
	users, err := userlist.Load(userlist.Config{
		Users: n.Settings.Security.Users, NodeUsers: n.security.NodeUsers, Controller: n.Settings.Roles.Controller,
		FS: n.FS, Dir: n.dir.Path, Logger: n.Logger,
	})
	if err == nil && users.IsRestorePending() {
		err = n.security.PreferNodeUsers(users.IsRestorePending)
	}
	if err != nil {
		return err
	}
	n.control, err = control.New(ctx, control.Options{
		Settings: n.Settings, Dir: n.dir, Images: n.images, Prober: n.prober, Peers: n.peers, Users: users,
		Logger: n.Logger, Metrics: n.Metrics, Fail: n.fail, Seed: n.Harness.Seed, FirstProducerID: n.Harness.FirstProducerID,
	})
	if err == nil {
		err = n.security.LoadControllerStores(n.FS, n.dir.Path, n.dir.Meta.ClusterID, n.control.Quorum.Status().End)
	}
	if err != nil || len(n.Settings.ControllerListeners) == 0 {
		return err
	}
	env := n.newHandlerEnv()
	n.controllerServer, err = n.listeners.serveControllers(controllerHandler{env, n.control.Quorum}, env.Buffers)
	return err
}

func (n *Node) closeControllerListeners() {
	if n.controllerServer != nil {
		n.listeners.shutdown(n.controllerServer)
	}
}

func (n *Node) startQuorum(context.Context) error {
	n.control.Start()
	return nil
}

func (n *Node) stopQuorum() {
	n.control.Close(!errors.Is(n.failure, ErrAbort))
	// The metadata log may have failed since the stop began. The stop must not count as clean then.
	n.stopErr = n.preferFatal(nil)
}

func (n *Node) joinQuorum(ctx context.Context) error {
	err := n.control.Join(ctx)
	if errors.Is(err, control.ErrStopped) {
		return <-n.fatal
	}
	return err
}

// checkStoredSettings stops the start if the metadata log has a setting that this node must not ignore.
func (n *Node) checkStoredSettings(context.Context) error {
	n.storedSettings = &dynamic.Watcher{
		NodeID: n.Settings.NodeID, Static: n.Settings.Static, NoTelemetry: n.Settings.Roles.Broker && n.broker.telemetry == nil, Logger: n.Logger,
		Applied: n.live.AppliedSettings,
	}
	im := n.images.Newest()
	err := n.storedSettings.CheckAtStart(im)
	if _, why := n.Settings.PlanListeners(n.live.Layers(im).Broker); err != nil && why != nil {
		return fmt.Errorf("%w; so %w", why, err)
	}
	return err
}

// startControllerLoops finishes the start of a node that is only a controller.
func (n *Node) startControllerLoops(context.Context) error {
	if err := n.security.LoadDynamicStores(); err != nil {
		return err
	}
	n.loops.Go(n.control.WriteSnapshots)
	n.loops.Go(n.dir.Set.Metadata.KeepUp) // On a broker, the replica manager does this.
	n.live.WarnIfMinISROverridden(n.Logger)
	n.loops.Go(n.control.ApplyUserList)
	return nil
}

// newHandlerEnv returns what the handlers need on any listener. brokerRole adds what only the client
// listeners need.
func (n *Node) newHandlerEnv() *api.HandlerEnv {
	s := n.Settings
	env := &api.HandlerEnv{
		NodeID: s.NodeID, ClusterID: n.dir.Meta.ClusterID, Logger: n.Logger, LogLevel: n.LogLevel, Buffers: new(protocol.BufferPool),
		InterBrokerListener: s.InterBrokerListener, TokenSecret: s.Controller.Tokens.Secret, FetchMaxBytes: s.Requests.FetchMaxBytes, AutoCreateTopics: s.Requests.AutoCreate,
		NoConsumerProtocol: !s.Requests.ConsumerProtocol, NoStreamsProtocol: !s.Requests.StreamsProtocol, ReadFromRack: s.Requests.ReadFromRack,
		NamesZooKeeper: s.NamesZooKeeper(),

		Metadata: n.control, Quorum: n.control, Controller: n.control.Controller, Topics: n.control.Controller,
		Settings: n.live, Advertiser: &advertiser{log: n.Logger, listeners: n.clients.list},
		Quotas: n.quotas, Requests: n.listeners.metrics.Requests, ScrubMetadata: n.control.StartScrub, Report: n.report,
		UsedStore: n.storeUse.usedPlace, Audit: n.audit,
	}
	env.NodePasswords = func() map[string]string {
		passwords := map[string]string{}
		for _, u := range n.security.NodeUsers() {
			passwords[u.Name] = u.Password
		}
		return passwords
	}
	if n.security.Authorizer != nil { // A nil pointer in the interface would not count as nil.
		env.Authorizer = n.security.Authorizer
	}
	return env
}

// announce reports that the node is ready. It also logs the same lines as Apache Kafka, because test
// tools wait for them.
func (n *Node) announce(context.Context) error {
	n.set(admin.Running, "")
	logListeners(n.Logger, n.clients.list(), n.ListenerAddr)
	if n.Settings.LoopbackByDefault {
		n.Logger.Info("only this machine can connect; to serve other machines, set listeners=PLAINTEXT://:9092 and see docs/guide/security.md")
	}
	if n.Settings.OpenByDefault {
		n.Logger.Warn("all interfaces are served, because the settings name another machine and have no listeners; set listeners and see docs/guide/security.md")
	}
	id := n.Settings.NodeID
	say := func(line, logger string) {
		n.Logger.Info(line, slog.String("logger", logger)) //nolint:sloglint // Kafka's own words.
	}
	if n.Settings.Roles.Controller {
		for c := range n.control.Image().SCRAMCredentials() {
			say(fmt.Sprintf("[QuorumController id=%d] Replayed UserScramCredentialRecord creating new entry for %s with mechanism %v.",
				id, c.Name, scram.Mechanism(c.Mechanism)), "org.apache.kafka.controller.ScramControlManager")
		}
	}
	if n.Settings.Roles.Broker {
		say(fmt.Sprintf("[BrokerLifecycleManager id=%d] The broker has been unfenced. Transitioning from RECOVERY to RUNNING.", id),
			"kafka.server.BrokerLifecycleManager")
	}
	say(fmt.Sprintf("[KafkaRaftServer nodeId=%d] Kafka Server started", id), "kafka.server.KafkaRaftServer")
	if n.Settings.NamesZooKeeper() {
		say(fmt.Sprintf("[KafkaServer id=%d] started", id), "kafka.server.KafkaServer")
	}
	close(n.ready)
	return nil
}
