package node

import (
	"context"
	"math"
	"math/rand/v2"
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/api"
	"github.com/moldau-broker/moldau/broker/internal/control"
	"github.com/moldau-broker/moldau/broker/internal/control/lifecycle"
	"github.com/moldau-broker/moldau/broker/internal/datadir"
	"github.com/moldau-broker/moldau/broker/internal/observe/admin"
	"github.com/moldau-broker/moldau/broker/internal/observe/telemetry"
	"github.com/moldau-broker/moldau/broker/internal/peer"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/maintenance"
	"github.com/moldau-broker/moldau/broker/internal/replica/replication"
	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/broker/internal/server"
	"github.com/moldau-broker/moldau/broker/internal/settings"
	"github.com/moldau-broker/moldau/broker/internal/shards"
	"github.com/moldau-broker/moldau/broker/internal/share"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/protocol"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// brokerRole holds the components that only a broker has, and their steps of the start and the stop.
type brokerRole struct {
	node *Node

	replicas     *maintenance.Replicas
	tiering      *tieredStorage
	loaded       bool        // The replicas have begun to open their logs.
	caughtUp     atomic.Bool // A health check has seen all replicas in sync since the start.
	fetchers     *replication.FetcherManager
	proposals    *replication.ISRChangeSender
	directories  *replication.DirectorySender
	logReports   *replication.LogReporter
	repairs      *peer.Brokers
	coordinators *shards.Coordinators
	member       *control.Membership
	lease        *control.MetadataLease
	// peers has all connections to other brokers. The schema registry adds its own while images are being applied.
	peers struct {
		sync.Mutex
		all []*peer.Brokers
	}

	sharePartitions *share.Manager
	deadLetters     deadLetterWriter
	backup          backupRole          // Unused without moldau.backup.enable.
	telemetry       *telemetry.Receiver // Nil without an admin listener.
	mirrors         *mirrorRole
	env             *api.HandlerEnv
	server          atomic.Pointer[server.Server] // Of the client listeners.

	// Only the goroutine that applies metadata images uses these.
	connLimits *settings.ConnLimits
	tiered     error // Set once this broker has a replica of a tiered topic that it cannot serve.
}

// epoch returns the epoch of this broker's registration, or -1.
func (b *brokerRole) epoch() int64 {
	if b.member == nil {
		return -1
	}
	return b.member.BrokerEpoch()
}

// newBrokers returns new connections to the other brokers. Each purpose has its own, because a
// connection carries one request at a time.
func (b *brokerRole) newBrokers() *peer.Brokers { return b.newBrokersWith(b.node.peers) }

func (b *brokerRole) newBrokersWith(options peer.Options) *peer.Brokers {
	options.ClientID = protocol.NodeClientPrefix + options.ClientID
	brokers := peer.NewBrokers(options, b.node.Settings.InterBrokerListener, b.node.images.Newest)
	b.peers.Lock()
	defer b.peers.Unlock()
	b.peers.all = append(b.peers.all, brokers)
	return brokers
}

// createReplicas creates the replica manager, what replicates its partitions, and the coordinators. They
// have no partition yet.
func (b *brokerRole) createReplicas(context.Context) error {
	n, s, send := b.node, b.node.Settings, b.node.control.Controller.Send
	n.set(admin.Starting, "the controller")
	fetch, throttles := s.Replication.Fetcher, replica.NewThrottles(s.Replication.ThrottleWindow)
	fetch.Peers, fetch.Logger, fetch.BrokerEpoch, fetch.Throttle = n.peers, n.Logger, b.epoch, throttles.Follower
	fetch.Peers.Dial = dialUntil(n.disks.hung, dialWithReadBuffer(n.Dial, s.Replication.ReceiveBufferBytes))
	fetch.Level = func() metadata.VersionLevel { return n.images.Newest().MetadataVersion() }
	b.fetchers = replication.NewFetcherManager(fetch)
	b.directories = replication.NewDirectorySender(
		func() *kmsg.AssignReplicasToDirsRequest { return b.replicas.DirectoryAssignments(b.epoch()) }, send, n.Logger)
	b.proposals = replication.NewISRChangeSender(s.NodeID, b.epoch, n.Logger,
		func(ctx context.Context, req *kmsg.AlterPartitionRequest) (*kmsg.AlterPartitionResponse, error) {
			resp, err := send(ctx, req)
			if err != nil {
				return nil, err
			}
			return resp.(*kmsg.AlterPartitionResponse), nil
		})
	b.logReports = replication.NewLogReporter(s.NodeID, b.epoch, send)
	b.repairs = b.newBrokers()
	b.tiering, b.mirrors = b.newTieredStorage(), newMirrorRole(n)
	if s.Values(config.TablesURL) != "" { // Retention begins before the tables have told what they need.
		n.readers.Add(func(string, int32) int64 {
			if n.isReady() {
				return math.MaxInt64
			}
			return 0
		})
	}
	b.replicas = maintenance.New(replica.Options{
		Dirs: n.dir.Set, NodeID: s.NodeID, Logger: n.Logger, Timing: s.Replication.Timing, Metrics: replica.NewMetrics(n.Metrics),
		Throttles:       throttles,
		Tiering:         b.tiering.forReplicas(),
		Fetch:           b.fetchers.OnPartitionChanged,
		Propose:         func(p *replica.Partition, change state.ISRProposal) { b.proposals.Propose(p, change) },
		Mirror:          b.mirrors.onChanged,
		AssignDirectory: b.directories.Notify,
		ReportLogs:      b.logReports.Notify,
		ReportLosses:    b.logReports.Notify,
		CheckSchemaID:   n.services.schemaIDChecker(),
		SchemasTopic:    s.Values(config.RegistryTopic),
		Readers:         &n.readers,
		Leadership:      func(l replica.LeadershipChange) { b.coordinators.OnLeadershipChange(l) },
		IsCordoned:      s.IsDirCordoned,
		IsCutOff: func() bool {
			_, tooLong := b.member.Silence()
			return tooLong && !s.IsSingleNode()
		},
	}, maintenance.Options{
		Metrics:    n.Metrics,
		Scrub:      s.Log.Scrub,
		AskReplica: replication.NewRepairFetcher(b.repairs, n.images.Newest, n.Logger),
		FetchCopy:  replication.NewCopyFetcher(b.repairs, n.images.Newest, n.Logger),
	})
	b.coordinators = shards.New(shards.Options{
		Settings: s, Images: n.images, Controller: n.control.Controller, Replicas: b.replicas.Manager,
		NewBrokers: b.newBrokers, BrokerEpoch: b.epoch, Ready: n.ready, Logger: n.Logger, Metrics: n.Metrics,
		Now: n.Harness.coordinatorClock(), GroupsNow: n.Harness.groupClock(), Seed: n.Harness.Seed, Recorder: n.recorder,
		NewestConnection: func() uint64 {
			if srv := b.server.Load(); srv != nil { // The coordinators start before the server.
				return srv.NewestConnection()
			}
			return 0
		},
	})
	return nil
}

// stopReplication stops the last writers of the partitions' logs. Node.closeDataDir closes the logs.
func (b *brokerRole) stopReplication() {
	b.fetchers.Close()
	b.repairs.Close()
	b.coordinators.Close()
	b.tiering.close()
}

// createHandlers creates what the handlers of client requests need.
func (b *brokerRole) createHandlers(context.Context) error {
	n, s, c := b.node, b.node.Settings, b.coordinators
	b.deadLetters = deadLetterWriter{nodeID: s.NodeID, replicas: b.replicas.Manager, peers: b.newBrokers()}
	b.sharePartitions = share.NewManager(share.Config{
		Now: n.Harness.coordinatorClock(), MaxSessions: s.Shares.MaxSessions, Store: c.Shares.State,
		Image: n.images.Newest, Layers: n.live.Layers, Logger: n.Logger, Metrics: n.Metrics,
		CreateTopic: n.control.Controller.CreateTopic, Produce: b.deadLetters.produce,
	})
	if s.Admin.Address != "" && n.Gatherer != nil {
		b.telemetry = telemetry.NewReceiver(telemetry.Config{
			MaxBytes: s.Admin.TelemetryMaxBytes, Image: n.images.Newest, Logger: n.Logger, Registerer: n.Metrics,
		})
	}
	e := n.newHandlerEnv()
	e.Groups, e.ShareState = c.Groups, c.Shares.State
	e.Transactions, e.TxnRouter, e.ProducerIDs = c.Transactions, c.Transactions, c.Transactions.ProducerIDs
	e.Replicas, e.SharePartitions, e.Telemetry = b.replicas, b.sharePartitions, b.telemetry
	e.Fetches = api.NewFetchSessions(s.Requests.FetchSessions, rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64())))
	if b.mirrors.isOn() {
		e.Mirrors = b.mirrors
	}
	e.Tables, e.Recorder = n.services.tablesHandler(), n.recorder
	e.CheckGeneration = backupStore{n}.CheckGeneration
	b.env = e
	b.backup.create(b)
	return nil
}

func (b *brokerRole) closeHandlers() {
	b.sharePartitions.Close()
	b.deadLetters.peers.Close()
}

// createServer creates the server of the client listeners. It accepts no connection yet.
func (b *brokerRole) createServer(context.Context) (err error) {
	n := b.node
	handler := server.Handler(b.env)
	if n.Harness.Wrap != nil {
		handler = n.Harness.Wrap(handler)
	}
	b.lease = control.NewMetadataLease(n.control)
	n.loops.Go(b.lease.Run)
	handler = leasedHandler{handler, b.lease, n.security.Authorizer}
	if b.connLimits, err = settings.NewConnLimits(n.Settings); err != nil {
		return err
	}
	srv, err := n.listeners.newClientServer(handler, b.env.Buffers, b.connLimits.ConnLimits, n.quotas, n.recorder)
	b.server.Store(srv)
	return err
}

func (b *brokerRole) closeServer() { b.node.listeners.shutdown(b.server.Load()) }

// register registers this broker with the controller, and waits until the broker has read the metadata
// log up to that registration.
func (b *brokerRole) register(ctx context.Context) error {
	n := b.node
	listeners, err := listenersToRegister(n.Settings.Listeners, b.server.Load())
	if err != nil {
		return err
	}
	b.member = control.NewMembership(n.control, listeners, n.pluginFeatures(), n.Clock)
	n.loops.Go(func(ctx context.Context) { n.Clock.Run(ctx, n.dir.Store) })
	n.loops.Go(func(ctx context.Context) {
		if err := b.member.Run(ctx); err != nil {
			n.fail(err)
		}
	})
	return b.member.AwaitState(ctx, lifecycle.Recovery)
}

// loadReplicas opens the logs that the metadata assigns to this broker.
func (b *brokerRole) loadReplicas(ctx context.Context) error {
	n := b.node
	n.set(admin.Recovery, "loading logs")
	im := n.images.StartApplying()
	if err := datadir.CheckNoTieredTopic(im, n.Settings.Static); err != nil {
		return err
	}
	b.loaded = true // Also if loading fails, because it may have changed some logs by then.
	b.updateFetcherEndpoints(im)
	if err := b.replicas.LoadLogs(ctx, im, n.live.TopicConfigs(im)); err != nil || !n.dir.Findings.OnlyVoter {
		return err
	}
	return n.dir.CheckLeaderEpochs(im)
}

// joinCluster applies the metadata. It then waits until the controller has unfenced this broker and
// the coordinators have loaded their state.
func (b *brokerRole) joinCluster(ctx context.Context) error {
	n := b.node
	n.set(admin.Recovery, "the controller")
	b.applyImages()
	if err := n.security.LoadDynamicStores(); err != nil { // Only now, because the images may have removed a listener.
		return err
	}
	n.loops.Go(b.applyImagesLoop)
	n.loops.Go(b.proposals.Run)
	n.loops.Go(b.directories.Run)
	n.loops.Go(func(ctx context.Context) { b.logReports.Run(ctx, b.replicas) })
	// The controller must know which replicas have lost records before it unfences this broker, or
	// it could elect them. A single node records its start only to compare its directories later.
	isConfirmed := b.replicas.ConfirmStart
	if n.Settings.IsSingleNode() && len(n.dir.Set.All) == 1 {
		isConfirmed = func() bool { return !b.replicas.HasUnreportedLoss() }
	}
	for _, moved := n.images.Applied(); !isConfirmed(); _, moved = n.images.Applied() {
		select {
		case <-moved:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	if !n.Settings.IsSingleNode() {
		// Followers fetch as soon as this broker is unfenced.
		if err := n.clients.open(b.server.Load()); err != nil {
			return err
		}
	}
	b.member.SendEvent(lifecycle.LogsLoaded{})
	if err := b.member.AwaitState(ctx, lifecycle.Running); err != nil {
		return err
	}
	n.images.AwaitApplied(ctx, n.control.Quorum.Status().Committed)
	// A remote controller's response may arrive before the metadata record that unfences this
	// broker, so wait for that record.
	n.images.Await(ctx, func(im *controller.Image) bool {
		self, ok := im.Broker(n.Settings.NodeID)
		return ok && !self.Fenced
	})
	n.loops.Go(b.replicas.Run)
	b.tiering.start(b.replicas.Manager)
	if len(n.Settings.LogDirs) > 1 {
		n.loops.Go(func(ctx context.Context) { b.replicas.RunMoves(ctx, n.live.MoveRate) })
	}
	n.loops.Go(n.control.WriteSnapshots)
	n.set(admin.Recovery, "groups and transactions")
	if err := b.replicas.WaitForSyncs(ctx); err != nil {
		return err // Serving now would hide records after the last checkpoint.
	}
	if err := b.coordinators.WaitUntilLoaded(ctx); err != nil {
		return err
	}
	n.loops.Go(b.coordinators.Transactions.EndHangingTxns)
	return nil
}

// openToClients creates the configured topics and users, and then opens the client listeners.
func (b *brokerRole) openToClients(ctx context.Context) error {
	n := b.node
	b.createFirstTopics(ctx)
	n.live.WarnIfMinISROverridden(n.Logger)
	n.control.ApplyUserList(ctx)
	return n.clients.open(b.server.Load())
}

// leaveCluster runs the controlled shutdown. After a failure or an abort the broker does not wait for it.
func (b *brokerRole) leaveCluster() {
	if b.node.failure == nil {
		b.member.Leave()
	}
}

func startCleaners(n *Node) error {
	if log := n.Settings.Log; log.CleanerEnabled && log.CleanerThreads != 0 {
		for _, d := range n.dir.Set.Online() {
			n.loops.Go(func(ctx context.Context) { d.Store.RunCleaner(ctx, n.live.Cleaner) })
		}
	}
	return nil
}
