// Package broker runs Moldau in this process, as a library.
//
//	b, err := broker.New(broker.Config{Dir: dir, Listen: "127.0.0.1:0"})
//	go b.Run(ctx)
//	<-b.Ready()
//	// clients connect to b.Addr()
//
// This package only wires other packages together. A request passes through these packages, in order:
//
//   - broker/internal/server handles connections.
//   - broker/internal/api has one file per Kafka API.
//   - broker/internal/replica manages partitions.
//   - logstore manages the log files.
//
// The controller is in coordinator/controller. It writes its records through broker/internal/control/quorum.
// The group coordinator is in coordinator/group.
//
// To learn this package, read broker.go (startup) and stop.go (shutdown), then controlplane.go and
// groups.go. docs/internals/architecture.md describes the whole system.
package broker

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

	"github.com/moldau-broker/moldau/broker/internal/api"
	"github.com/moldau-broker/moldau/broker/internal/control/lifecycle"
	"github.com/moldau-broker/moldau/broker/internal/control/quorum"
	"github.com/moldau-broker/moldau/broker/internal/datadir"
	"github.com/moldau-broker/moldau/broker/internal/observe/admin"
	"github.com/moldau-broker/moldau/broker/internal/observe/metrics"
	"github.com/moldau-broker/moldau/broker/internal/observe/telemetry"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/replication"
	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/broker/internal/security"
	"github.com/moldau-broker/moldau/broker/internal/security/userlist"
	"github.com/moldau-broker/moldau/broker/internal/server"
	"github.com/moldau-broker/moldau/broker/internal/settings/dynamic"
	"github.com/moldau-broker/moldau/broker/internal/share"
	"github.com/moldau-broker/moldau/broker/internal/share/stateclient"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// Broker is one node, which can be both controller and broker. It opens no ports and no
// data directory until Run is called.
type Broker struct {
	cfg      Config
	settings *settings
	log      *slog.Logger
	ready    chan struct{}

	mu struct {
		sync.Mutex

		state     admin.BrokerState
		waiting   string // See Waiting.
		server    *server.Server
		serving   *runningNode // Nil until clients are served.
		authority []byte       // See CACertificate.
	}
}

// New validates the configuration and returns a Broker. A validation error names the setting
// and says what to change.
func New(cfg Config) (*Broker, error) {
	if cfg.FS == nil {
		cfg.FS = vfs.OS
	}
	if cfg.ListenFunc == nil {
		cfg.ListenFunc = net.Listen
	}
	if cfg.DialFunc == nil {
		cfg.DialFunc = new(net.Dialer).DialContext
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.Metrics == nil {
		cfg.Metrics = prometheus.NewRegistry()
	}
	if cfg.Gatherer == nil {
		cfg.Gatherer, _ = cfg.Metrics.(prometheus.Gatherer)
	}
	s, err := resolveSettings(cfg)
	if err != nil {
		return nil, err
	}
	b := &Broker{cfg: cfg, settings: s, log: cfg.Logger, ready: make(chan struct{})}
	b.setHealthState(admin.Starting, "not started")
	return b, nil
}

// Ready returns a channel that is closed when startup is complete and the broker serves clients.
func (b *Broker) Ready() <-chan struct{} { return b.ready }

// Addr returns the address of the first client listener. It may return nil until the channel from
// Ready is closed. It always returns nil on a node that is only a controller.
func (b *Broker) Addr() net.Addr {
	if len(b.settings.listeners) == 0 {
		return nil // A controller serves no clients.
	}
	return b.ListenerAddr(b.settings.listeners[0].Name)
}

// ListenerAddr returns the address of a listener; nil before it is bound.
func (b *Broker) ListenerAddr(name string) net.Addr {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.mu.server == nil {
		return nil
	}
	return b.mu.server.Addr(name)
}

// Waiting describes what the broker is waiting for during startup. It returns "" once the
// broker serves clients.
func (b *Broker) Waiting() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.mu.waiting
}

// Run runs the broker until ctx is done and then shuts it down cleanly. In that case it
// returns nil, even if startup had not finished. If the broker stops for any other reason, Run
// returns an error with a one-line message. Run must be called only once.
func (b *Broker) Run(ctx context.Context) error {
	for _, w := range b.settings.warnings {
		b.log.Warn("setting has no effect", slog.String("setting", w.Name), slog.String("instead", w.Instead))
	}
	b.warnIfAloneByMistake()
	r := &runningNode{Broker: b, fatal: make(chan error, 1)}
	r.setHealthState(admin.Starting, "the check of its settings")
	if err := r.openAdminListener(); err != nil {
		return err
	}
	defer r.closeAdminListener()
	if err := r.setUpSecurity(); err != nil {
		return err
	}
	if err := r.checkNoDuplicateVoterRunning(ctx); err != nil {
		return err
	}
	founding, err := r.discoverCluster(ctx)
	if err != nil || ctx.Err() != nil {
		return err
	}
	if err := r.openDataDirectory(ctx, founding); err != nil {
		return err
	}
	failure := r.run(ctx)
	err = r.close(failure)
	if cause := context.Cause(ctx); cause != nil && (errors.Is(failure, cause) || errors.Is(failure, ctx.Err())) {
		failure = nil // The caller canceled the startup.
	}
	return errors.Join(failure, err)
}

// runningNode is the state of a Broker during Run.
type runningNode struct {
	*Broker
	security *security.Manager
	userList *userlist.List
	store    *logstore.Store
	meta     logstore.MetaProperties
	findings datadir.Findings
	control  *controlPlane
	replicas *replica.Manager
	loaded   bool // The logs of replicas are open.
	groups   *groupCoordinator
	txns     *txnCoordinator

	shareCoordinator *shareCoordinator
	shareState       *stateclient.Client

	ids    *api.ProducerIDManager
	member *lifecycleManager

	// controllers is the server for the controller listeners, or nil if the node has none.
	controllers *server.Server
	metrics     *server.Metrics // Shared by the client and controller servers.
	clientEnv   *api.HandlerEnv // The handler of the client listeners.
	// connSettings holds the latest values of the connection limit settings, such as max.connections.
	connSettings   map[string]string
	storedSettings *dynamic.Watcher

	telemetry *telemetry.Receiver // Nil unless the node is a broker with an admin listener.

	neighbours  *interBrokerClients
	lagClients  *interBrokerClients // For lag metrics, so that scrapes do not delay transactions. May be nil.
	fetchers    *replication.FetcherManager
	proposals   *replication.ISRChangeSender
	directories *replication.DirectorySender

	adminRouter      *admin.Router     // Nil without an admin listener.
	metricsNode      *metrics.Exporter // Nil until the admin listener serves metrics.
	replicasCaughtUp atomic.Bool       // A health check has seen all replicas in sync since the start.

	sharePartitions *share.Manager
	// deadLetterClients sends records of share groups to dead-letter topics. It has its own
	// connections, so that a slow dead-letter topic does not delay transaction markers.
	deadLetterClients *interBrokerClients

	fatal  chan error // An error that stops the broker, such as a failed metadata log.
	tiered error      // Set once this broker has a replica of a topic with tiered storage.
	abort  func()     // Cancels startup after a fatal error.

	quorum struct {
		stop context.CancelCauseFunc
		sync.WaitGroup
	}
	loops, adminServer struct {
		stop context.CancelFunc
		sync.WaitGroup
	}
}

// checkPortsFree checks that the configured ports are free.
func (r *runningNode) checkPortsFree() error {
	for _, l := range slices.Concat(r.settings.listeners, r.settings.controllers) {
		if l.Port == 0 {
			continue
		}
		s, err := r.cfg.ListenFunc("tcp", l.BindAddress())
		if err != nil {
			return fmt.Errorf("listener %s cannot have %s: %w; stop what uses the port, or set another by --listen or listeners",
				l.Name, l.BindAddress(), err)
		}
		if err := s.Close(); err != nil {
			return err
		}
	}
	return nil
}

// run starts the broker's components in dependency order and blocks until the broker must shut
// down.
func (r *runningNode) run(ctx context.Context) error {
	starting, abort := context.WithCancel(ctx)
	defer abort()
	r.abort = abort
	steps := []func(context.Context) error{r.generateCertificate, r.startController, r.setUpAndRegisterBroker, r.checkStoredSettings, r.loadReplicas, r.joinCluster, r.startServingClients}
	if !r.settings.roles.Broker {
		steps = []func(context.Context) error{r.generateCertificate, r.startController, r.checkStoredSettings, r.finishControllerOnlyStartup}
	}
	for _, step := range steps {
		if err := step(starting); err != nil {
			return r.preferFatalError(err)
		}
	}
	select {
	case <-ctx.Done():
		if cause := context.Cause(ctx); errors.Is(cause, ErrAbort) {
			return r.preferFatalError(cause)
		}
		return nil
	case err := <-r.fatal:
		return err
	}
}

// finishControllerOnlyStartup finishes the startup of a node that has only the controller role.
func (r *runningNode) finishControllerOnlyStartup(context.Context) error {
	ctx, stop := context.WithCancel(context.Background())
	r.loops.stop = stop
	r.loops.Go(func() { r.metadataSnapshotLoop(ctx) })
	r.warnIfMinISROverridden()
	r.loops.Go(func() { r.applyUserList(ctx) })
	r.serveMetricsAndConsole()
	r.setHealthState(admin.Running, "")
	r.logKafkaStyleStartupMessages()
	close(r.ready)
	return nil
}

// startController starts the metadata quorum and the controller.
func (r *runningNode) startController(ctx context.Context) error {
	r.setHealthState(admin.Starting, "the metadata log")
	err := r.loadUserList()
	if err != nil {
		return err
	}
	if r.control, err = newControlPlane(r.settings, r.store, r.meta, r.cfg, r.userList, r.peerConnectionOptions(), r.findings, func() bool { return r.anyOtherControllerHasMetadata(ctx) }); err != nil {
		return err
	}
	if err := r.openControllerListeners(); err != nil {
		return err
	}
	qctx, stop := context.WithCancelCause(context.Background())
	r.quorum.stop = stop
	r.quorum.Go(func() {
		if err := r.control.node.Run(qctx); err != nil {
			r.stopWithError(err)
		}
	})
	r.quorum.Go(func() {
		if err := r.control.followMetadataLog(qctx); err != nil {
			r.stopWithError(err)
		}
	})
	r.quorum.Go(func() { r.security.WatchCertificates(qctx) })
	stopWarning := r.keepWarningNoQuorum()
	err = r.control.awaitMetadataOffset(ctx, 0)
	if err == nil {
		// Do not finish startup until this node has caught up with the metadata log and can vote. A
		// rolling restart stops the next node as soon as this node is ready, and the quorum may then
		// need this node's vote.
		_, err = r.control.node.WaitForStatus(ctx, func(st quorum.Status) bool { return !st.CatchingUp })
	}
	if err == nil {
		err = r.checkVotersMatchQuorum(ctx) // This waits for the leader, too.
	}
	stopWarning()
	if err == nil && r.settings.roles.Broker { // Before the broker registers and gets replicas.
		err = datadir.CheckNoTieredTopic(r.control.image.Load())
	}
	if errors.Is(err, errNoMetadata) || errors.Is(err, quorum.ErrStopped) {
		return <-r.fatal // The error from node.Run or followMetadataLog.
	}
	if err != nil {
		return r.preferFatalError(err)
	}
	if len(r.settings.controllers) > 0 {
		r.quorum.Go(func() { r.keepControllerRegistered(qctx) })
		r.quorum.Go(func() { r.updateVoterEndpointsLoop(qctx) })
		r.quorum.Go(func() { r.watchForSecondCluster(qctx) })
	}
	return nil
}

// stopWithError stops the broker because of an error.
func (r *runningNode) stopWithError(err error) {
	select {
	case r.fatal <- err:
	default:
	}
	r.abort()
}

// preferFatalError returns the fatal error that stopped the broker, or err if there is none. The fatal
// error is preferred because it may have caused err.
func (r *runningNode) preferFatalError(err error) error {
	select {
	case fatal := <-r.fatal:
		return fatal
	default:
		return err
	}
}

// setUpAndRegisterBroker creates the components that serve requests, and registers this broker with
// the controller. It then waits until the broker has caught up with the metadata log, because old
// metadata may omit replicas that are now assigned to this broker.
func (r *runningNode) setUpAndRegisterBroker(ctx context.Context) error {
	r.setHealthState(admin.Starting, "the controller")
	r.createReplicaManagerAndCoordinators()
	r.setUpSharePartitionManager()
	r.setUpTelemetry()
	srv, err := r.newClientServer()
	if err != nil {
		return err
	}
	r.mu.Lock()
	r.mu.server = srv
	r.mu.Unlock()
	endpoints, err := r.endpointsToRegister(srv)
	if err != nil {
		return err
	}
	previous, clean := r.store.WasCleanShutdown()
	if !clean {
		previous = -1
	}
	r.member = newLifecycleManager(r.control, r.settings, r.meta, endpoints, previous, r.log)
	mctx, stop := context.WithCancel(context.Background())
	r.loops.stop = stop
	r.loops.Go(func() {
		if err := r.member.run(mctx); err != nil {
			r.stopWithError(err)
		}
	})
	return r.member.awaitState(ctx, lifecycle.Recovery)
}

// createReplicaManagerAndCoordinators creates the replica manager and the group, transaction and share
// coordinators. They do not lead any partition yet.
func (r *runningNode) createReplicaManagerAndCoordinators() {
	r.groups = newGroupCoordinator(r.settings, r.control, r.cfg)
	r.ids = api.NewProducerIDManager(r.allocateProducerIDs)
	r.txns = newTxnCoordinator(r.settings, r.control, r.cfg, r.ids.NextIDRange, r.writeTxnMarkers)
	r.setUpShareCoordinator()
	r.setUpReplication()
	r.replicas = replica.New(replica.Options{
		Store: r.store, NodeID: r.meta.NodeID, Logger: r.log,
		Timing: replica.ReplicationTimeouts{
			LagTime: r.settings.values.DurationFromMillis("replica.lag.time.max.ms"),
			Backoff: r.settings.values.NonZeroDuration("replica.fetch.backoff.ms"),
		},
		Metrics:         replica.NewMetrics(r.cfg.Metrics),
		Fetch:           r.fetchers.OnPartitionChanged,
		Propose:         func(p *replica.Partition, change state.ISRProposal) { r.proposals.Propose(p, change) },
		AssignDirectory: r.directories.Notify,
		Leadership: func(l replica.LeadershipChange) {
			r.groups.onLeadershipChange(l)
			r.txns.onLeadershipChange(l)
			r.shareCoordinator.onLeadershipChange(l)
		},
		// Stop the broker if a disk failure prevents it from leading a partition. Kafka also stops
		// when its only log directory fails.
		CannotLead: func(err error) {
			r.stopWithError(fmt.Errorf("%w; this broker stops so that other replicas take over: restart it when its disk works again", err))
		},
	})
}

// loadReplicas opens the logs that the metadata assigns to this broker.
func (r *runningNode) loadReplicas(ctx context.Context) error {
	r.setHealthState(admin.Recovery, "loading logs")
	im := r.control.startTrackingAppliedOffset()
	if err := datadir.CheckNoTieredTopic(im); err != nil {
		return err
	}
	r.loaded = true
	r.updateFetcherEndpoints(im)
	if err := r.replicas.LoadLogs(ctx, im, r.newTopicConfigLookup(im)); err != nil || !r.findings.OnlyVoter {
		return err
	}
	return datadir.CheckLeaderEpochs(r.settings.dir, im, r.store.Logs())
}

// joinCluster applies the metadata. It then waits until the controller has unfenced this broker and
// the coordinators have loaded their state.
func (r *runningNode) joinCluster(ctx context.Context) error {
	r.setHealthState(admin.Recovery, "the controller")
	r.applyMetadataImages()
	lctx, stop := context.WithCancel(context.Background())
	next := r.loops.stop
	r.loops.stop = func() { stop(); next() }
	r.loops.Go(func() { r.applyMetadataImagesLoop(lctx) })
	if err := r.startReplication(ctx, lctx); err != nil {
		return err
	}
	r.member.sendEvent(lifecycle.LogsLoaded{})
	if err := r.member.awaitState(ctx, lifecycle.Running); err != nil {
		return err
	}
	r.control.awaitAppliedOffset(ctx, r.control.node.Status().Committed)
	// A remote controller's response may arrive before the metadata record that unfences this
	// broker, so wait for that record.
	r.control.awaitMetadataImage(ctx, func(im *controller.Image) bool {
		b, ok := im.Broker(r.meta.NodeID)
		return ok && !b.Fenced
	})
	r.loops.Go(func() { r.replicas.Run(lctx) })
	r.loops.Go(func() { r.runLogCleaner(lctx) })
	r.loops.Go(func() { r.metadataSnapshotLoop(lctx) })
	r.setHealthState(admin.Recovery, "groups and transactions")
	if err := r.replicas.WaitForBackgroundFlushes(ctx); err != nil {
		return err // Serving now would hide records after the last checkpoint.
	}
	if err := r.groups.runtime.WaitUntilLoaded(ctx); err != nil {
		return err
	}
	return errors.Join(r.txns.runtime.WaitUntilLoaded(ctx), r.shareCoordinator.runtime.WaitUntilLoaded(ctx))
}

// startServingClients creates the configured topics, opens the client listeners and reports that the
// broker is ready.
func (r *runningNode) startServingClients(ctx context.Context) error {
	r.createConfiguredTopics(ctx)
	r.warnIfMinISROverridden()
	r.applyUserList(ctx)
	if err := r.openListeners(); err != nil {
		return err
	}
	r.serveMetricsAndConsole()
	r.setHealthState(admin.Running, "")
	r.mu.Lock()
	r.mu.serving = r
	r.mu.Unlock()
	r.logListenerAddresses()
	r.logKafkaStyleStartupMessages()
	close(r.ready)
	return nil
}

// logKafkaStyleStartupMessages logs the same startup messages as Apache Kafka, because test tools
// wait for these lines to detect that the broker is ready.
func (r *runningNode) logKafkaStyleStartupMessages() {
	id := r.meta.NodeID
	say := func(line, logger string) {
		r.log.Info(line, slog.String("logger", logger)) //nolint:sloglint // Kafka's own words.
	}
	if r.settings.roles.Broker {
		say(fmt.Sprintf("[BrokerLifecycleManager id=%d] The broker has been unfenced. Transitioning from RECOVERY to RUNNING.", id),
			"kafka.server.BrokerLifecycleManager")
	}
	say(fmt.Sprintf("[KafkaRaftServer nodeId=%d] Kafka Server started", id), "kafka.server.KafkaRaftServer")
	if r.cfg.Settings["zookeeper.connect"] != "" {
		say(fmt.Sprintf("[KafkaServer id=%d] started", id), "kafka.server.KafkaServer")
	}
}

// applyMetadataImagesLoop applies each published metadata image, in order.
func (r *runningNode) applyMetadataImagesLoop(ctx context.Context) {
	for {
		r.applyMetadataImages()
		select {
		case <-r.control.published:
		case <-ctx.Done():
			return
		}
	}
}

// applyMetadataImages applies the metadata images that were published since the last call. It must not
// wait for a coordinator or a disk sync, because that would delay the next image.
func (r *runningNode) applyMetadataImages() {
	for _, im := range r.control.takePendingMetadataImages() {
		// The error stays, because later images list only their own changes and must not be applied either.
		if r.tiered = cmp.Or(r.tiered, datadir.CheckNoTieredReplica(im, r.meta.NodeID)); r.tiered != nil {
			r.stopWithError(r.tiered)
			return
		}
		r.updateConnLimits(im)
		r.storedSettings.Observe(im)
		r.groups.countPartitions(im)
		r.txns.countPartitions(im)
		r.shareCoordinator.countPartitions(im)
		if d := im.DeltaFromPreviousImage(); d.Full || len(d.Brokers) > 0 {
			r.updateFetcherEndpoints(im)
		}
		// Only StaleMetadataImageError is fatal. Any other error affects a single partition: the error is
		// logged and the partition goes offline.
		if old, ok := errors.AsType[*replica.StaleMetadataImageError](r.replicas.ApplyMetadataImage(im, r.newTopicConfigLookup(im))); ok {
			r.stopWithError(old)
			return
		}
		r.groups.removeDeletedTopicOffsets(im)
		r.txns.markers.onMetadataChange()
		r.control.setAppliedOffset(im.Offset)
	}
}

// metadataSnapshotLoop writes snapshots of the metadata, so that the log before them can be deleted.
func (r *runningNode) metadataSnapshotLoop(ctx context.Context) {
	every := snapshotThresholds{
		bytes: r.settings.values.Int("metadata.log.max.record.bytes.between.snapshots"),
		age:   r.settings.values.DurationFromMillis("metadata.log.max.snapshot.interval.ms"),
	}
	tick := time.NewTicker(10 * time.Second)
	defer tick.Stop()
	failing := false
	for {
		select {
		case now := <-tick.C:
			failing = r.snapshotMetadataIfDue(ctx, now, every, failing)
		case <-ctx.Done():
			return
		}
	}
}

// snapshotMetadataIfDue writes a metadata snapshot if one is due, and returns true if that fails. The
// parameter failing is the result of the previous call. It is used to log only the first failure in a
// series.
func (r *runningNode) snapshotMetadataIfDue(ctx context.Context, now time.Time, every snapshotThresholds, failing bool) bool {
	err := r.control.writeSnapshotIfDue(ctx, now, every)
	switch {
	case ctx.Err() != nil:
	case err != nil && !failing:
		r.log.Error("metadata snapshot failed, it is tried again every ten seconds; check the disk and its free space", slog.Any("err", err))
	case err == nil && failing:
		r.log.Info("metadata snapshots are written again")
	}
	return err != nil
}
