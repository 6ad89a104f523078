// Package control connects a node to the controllers of its cluster.
//
// A Plane replicates the metadata log (package quorum) and runs the active controller while the node
// leads. It publishes the metadata through Images, and its Controller sends requests to the active
// controller, wherever that runs. Before the Plane exists, a Prober finds the cluster of an empty data
// directory (package formation). A Membership keeps a broker registered (package lifecycle). A MetadataLease says
// whether a broker may rely on its users and ACLs (package lease).
//
// The packages below this one decide. This package does their I/O and waits. Begin with plane.go.
package control

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/moldau-broker/moldau/broker/internal/control/quorum"
	"github.com/moldau-broker/moldau/broker/internal/datadir"
	"github.com/moldau-broker/moldau/broker/internal/observe/metrics"
	"github.com/moldau-broker/moldau/broker/internal/observe/ratelog"
	"github.com/moldau-broker/moldau/broker/internal/peer"
	"github.com/moldau-broker/moldau/broker/internal/security"
	"github.com/moldau-broker/moldau/broker/internal/security/userlist"
	"github.com/moldau-broker/moldau/broker/internal/settings"
	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// Options holds what a Plane needs. All fields but Seed and FirstProducerID are required.
type Options struct {
	Settings *settings.Settings
	Dir      *datadir.Dir // It is open.
	Images   *Images      // Receives the metadata.
	Prober   *Prober
	Peers    peer.Options // For connections to controllers.
	Users    *userlist.List
	Logger   *slog.Logger
	Metrics  prometheus.Registerer
	// Fail stops the node. The Plane calls it if the node cannot follow the metadata log any more, or
	// must not.
	Fail func(error)

	Seed            uint64 // See node.Harness.
	FirstProducerID int64
}

// Plane is this node's part of the control plane. It replicates the metadata log and turns it into
// images. While this node leads the quorum, it also runs the active controller. Any goroutine may call
// the methods unless noted otherwise.
type Plane struct {
	Quorum     *quorum.Node
	Controller *Controller
	Stats      metrics.MetadataStats

	settings    *settings.Settings
	dir         *datadir.Dir
	images      *Images
	prober      *Prober
	users       *userlist.List
	log         *slog.Logger
	fail        func(error)
	metadataLog *logstore.Log
	scrubWanted chan struct{}
	// seed is a copy of the cluster metadata, taken when this node last became the quorum leader. The
	// active controller starts from this copy.
	seed atomic.Pointer[controller.ClusterStateSnapshot]

	running context.Context
	stop    context.CancelCauseFunc
	loops   sync.WaitGroup
	ended   chan struct{} // Closed when follow has returned: there will be no more images.
}

// New opens the metadata log, which is closed with the data directory. The Plane has no goroutine and
// no connection until Start.
func New(ctx context.Context, o Options) (*Plane, error) {
	p := &Plane{
		settings: o.Settings, dir: o.Dir, images: o.Images, prober: o.Prober, users: o.Users, log: o.Logger, fail: o.Fail,
		ended: make(chan struct{}), scrubWanted: make(chan struct{}, 1),
	}
	cfg := o.Settings.Controller
	var err error
	if cfg.FirstUsers, err = security.NewSCRAMCredentials(o.Settings.Security.Users...); err != nil {
		return nil, err
	}
	cfg.Bootstrap = o.Dir.BootstrapRecords() // Read them first, because a log that is replaced takes them along.
	if o.Dir.Findings.LostRecords {
		if err := quorum.KeepCorruptLog(o.Dir.FS, filepath.Join(o.Dir.Path, datadir.MetadataDir), o.Dir.Meta.DirectoryID); err != nil {
			return nil, err
		}
	}
	err = p.openMetadataLog(ctx, o.Peers)
	if lost, ok := errors.AsType[*quorum.UnrecoverableLogError](err); ok {
		if err = o.Dir.ReplaceMetadataLog(p.metadataLog, lost); err == nil {
			err = p.openMetadataLog(ctx, o.Peers)
		}
	}
	if err != nil {
		return nil, err
	}
	cfg.ClusterID, cfg.FirstProducerID, cfg.Supported = o.Dir.Meta.ClusterID, o.FirstProducerID, controller.SupportedFeatures()
	cfg.FirstUsersApplied, cfg.NodeUsers = o.Users.WasApplied, o.Users.NodeUserNames
	cfg.Voters, cfg.KRaftVersion = p.VoterIDs, func() int16 { return p.Quorum.Status().KRaftVersion }

	shardMetrics := coordinator.NewMetrics(o.Metrics, "controller")
	shardMetrics.QueueTime, shardMetrics.ProcessingTime = &p.Stats.QueueTime, &p.Stats.ProcessingTime
	c := &Controller{settings: o.Settings, quorum: p.Quorum, images: o.Images, denials: ratelog.New(o.Logger), moved: make(chan struct{}, 1)}
	cfg.Predecessor = c.predecessor
	c.runtime = coordinator.New(coordinator.Options{
		Name: "controller", Seed: o.Seed, Logger: o.Logger, Metrics: shardMetrics,
		Deliver:  func(_, _ int32, m any) { handleControllerMessage(p, o.Peers, m) },
		NewShard: func(int32) coordinator.Shard { return controller.NewFromSnapshot(cfg, p.seed.Load()) },
	})
	o.Peers.RequestTimeout = forwardTimeout
	c.remote, c.forClients = peer.NewControllerClient(o.Peers, c.remoteEndpoint), peer.NewControllerClient(o.Peers, c.remoteEndpoint)
	c.heartbeats = peer.NewControllerClient(o.Peers, c.remoteEndpoint)
	p.Controller = c
	return p, nil
}

// openMetadataLog opens the metadata log and creates the KRaft node that replicates it.
func (p *Plane) openMetadataLog(ctx context.Context, peers peer.Options) (err error) {
	s := p.settings.Metadata
	if p.metadataLog, err = p.dir.Store.OpenMetadataLog(s.Log); err != nil {
		return err
	}
	peers.RequestTimeout, peers.ClusterID = s.RequestTimeout, "" // Each request of the quorum has the cluster id.
	p.Quorum, err = quorum.Open(quorum.Options{
		Log: p.metadataLog, FS: p.dir.FS, Logger: p.log, ClusterID: p.dir.Meta.ClusterID, Peers: peers,
		Quorum: p.settings.KRaft(p.dir.Meta.DirectoryID), LostRecords: p.dir.Findings.LostRecords,
		OthersHaveLog:  func() bool { return p.prober.anyHasMetadata(ctx) },
		RetentionBytes: s.RetentionBytes, RetentionAge: s.RetentionAge,
	})
	return err
}

// Start lets this node take part in the quorum. The controller listeners must be open, because the
// election uses them.
func (p *Plane) Start() {
	p.running, p.stop = context.WithCancelCause(context.Background())
	for _, run := range []func(context.Context) error{p.Quorum.Run, p.follow} {
		p.loops.Go(func() {
			if err := run(p.running); err != nil {
				p.fail(err)
			}
		})
	}
}

// ErrStopped means that the Plane has failed. It passes the reason to Options.Fail.
var ErrStopped = errors.New("the metadata log cannot be read")

// Join waits until this node has the cluster's metadata and may vote. It then keeps a controller
// registered. Call it once, after Start.
func (p *Plane) Join(ctx context.Context) error {
	stopWarning := p.keepWarningNoQuorum()
	err := p.awaitFirstImage(ctx)
	if err == nil {
		// Do not finish startup until this node has caught up with the metadata log and can vote. A
		// rolling restart stops the next node as soon as this node is ready, and the quorum may then
		// need this node's vote.
		_, err = p.Quorum.WaitForStatus(ctx, func(st quorum.Status) bool { return !st.CatchingUp })
	}
	if err == nil {
		err = p.checkVotersMatchQuorum(ctx) // This waits for the leader, too.
	}
	stopWarning()
	if err == nil && p.settings.Roles.Broker { // Before the broker registers and gets replicas.
		err = datadir.CheckNoTieredTopic(p.images.Newest(), p.settings.Static)
	}
	if errors.Is(err, quorum.ErrStopped) {
		return ErrStopped
	}
	if err == nil && len(p.settings.ControllerListeners) > 0 {
		p.loops.Go(func() { p.keepControllerRegistered(p.running) })
		tasks := &voterTasks{p.settings.KRaft(p.dir.Meta.DirectoryID).VoterEntry(), p.dir.Meta.ClusterID, p.Controller, p.log}
		p.loops.Go(func() { tasks.run(p.running) })
		p.loops.Go(func() { p.watchForSecondCluster(p.running) })
	}
	return err
}

// awaitFirstImage waits until this node has a metadata image. If the active controller is in this
// process, it also waits until the controller accepts requests.
func (p *Plane) awaitFirstImage(ctx context.Context) error {
	for _, moved := p.images.Applied(); p.images.Newest() == nil; _, moved = p.images.Applied() {
		select {
		case <-moved:
		case <-p.ended:
			return ErrStopped
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return p.Controller.runtime.WaitUntilLoaded(ctx)
}

// Close stops a Plane that was started. With handOver, a leader first asks another voter to take over,
// so the controller listeners must still be open.
func (p *Plane) Close(handOver bool) {
	p.Quorum.StopWaitingForSpace()
	for _, client := range p.Controller.clients() {
		client.Close()
	}
	p.Controller.runtime.Close() // Before the quorum stops, because the controller writes to its log.
	if handOver {
		p.stop(nil)
	} else {
		p.stop(quorum.ErrNoHandover)
	}
	p.loops.Wait()
}

// VoterIDs lists the node ids of the controllers that vote.
func (p *Plane) VoterIDs() []int32 {
	var ids []int32
	for _, v := range p.Quorum.Status().Voters {
		ids = append(ids, v.ID)
	}
	return ids
}

// follow builds metadata images from the records that the quorum has committed, and runs
// the active controller while this node leads the quorum. It returns when ctx is done or the
// quorum node stops. It returns an error if this node cannot follow the metadata log.
func (p *Plane) follow(ctx context.Context) error {
	defer close(p.ended)
	reader := p.Quorum.NewCommittedLogReader()
	builder := controller.NewImageBuilder(p.dir.Meta.ClusterID, controller.SupportedFeatures())
	var leads *quorum.LeaderHandle
	defer func() {
		if leads != nil {
			p.Controller.runtime.ResignLeadership(0, leads.Epoch()) // No more records can be committed.
		}
	}()
	last := int64(-1) // Offset of the newest image.
	leader := int32(-1)
	for {
		st, err := reader.Next(ctx,
			builder.Reset,
			func(b batch.Batch) error {
				p.Stats.ObserveAppliedBatch(time.Now(), b.MaxTimestamp())
				_, err := coordinator.ReplayBatch(builder, b)
				return err
			})
		switch {
		case ctx.Err() != nil, errors.Is(err, quorum.ErrStopped):
			return nil
		case err != nil:
			return fmt.Errorf("metadata log %s: %w; the broker cannot continue without it", p.metadataLog.Dir(), err)
		}
		if st.LeaderID != leader {
			leader = st.LeaderID
			p.Controller.onLeaderChange()
		}
		wasLeading := leads != nil && leads == st.Leadership
		if l := st.Leadership; l != leads {
			if leads != nil {
				p.Controller.runtime.ResignLeadership(0, leads.Epoch())
			}
			if leads = l; l != nil {
				p.seed.Store(builder.SnapshotClusterState())
				p.Controller.runtime.BecomeLeader(0, l.Epoch(), l.NewControllerLog(st.Committed))
			}
		}
		if st.Committed <= last || builder.IsEmpty() {
			continue
		}
		if im, ok := builder.Image(st.Committed, st.LeaderID, st.Epoch); ok {
			last = st.Committed
			if before := p.images.Newest(); wasLeading && before != nil {
				logUncleanElections(p.log, p.Stats.CountUncleanElections(before, im))
			}
			p.images.publish(im)
		}
	}
}

// ApplyUserList applies the changes of moldau.users, as soon as this node has the cluster's metadata.
func (p *Plane) ApplyUserList(ctx context.Context) {
	if p.users.IsUnused() {
		return
	}
	// A broker has read the metadata up to its registration, but a controller may have just started.
	for !p.settings.Roles.Broker && !p.hasCurrentMetadata() {
		if retry.Sleep(ctx, 100*time.Millisecond) != nil {
			return
		}
	}
	ctx, cancel := context.WithTimeout(ctx, forwardTimeout)
	defer cancel()
	if p.users.Apply(ctx, p.images.Newest(), p.Controller.Send) {
		p.images.AwaitApplied(ctx, p.Quorum.Status().Committed)
	}
}

func (p *Plane) hasCurrentMetadata() bool {
	committed := p.Quorum.Status().Committed
	applied, _ := p.images.Applied()
	return p.Quorum.HasLiveLeader() && p.images.Newest() != nil && committed > 0 && applied >= committed
}

// logUncleanElections names the partitions for whoever gets the alert about unclean elections.
func logUncleanElections(log *slog.Logger, partitions []string) {
	const maxNamed = 20
	if len(partitions) > 0 {
		log.Warn("unclean leader election: the new leaders may lack acknowledged records, for example after a reboot without a clean shutdown",
			slog.Int("count", len(partitions)), slog.Any("partitions", partitions[:min(len(partitions), maxNamed)]), runbook.RecordsTruncated.Attr())
	}
}
