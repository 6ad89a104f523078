package broker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/control/quorum"
	"github.com/moldau-broker/moldau/broker/internal/datadir"
	"github.com/moldau-broker/moldau/broker/internal/observe/metrics"
	"github.com/moldau-broker/moldau/broker/internal/peer"
	"github.com/moldau-broker/moldau/broker/internal/quota"
	"github.com/moldau-broker/moldau/broker/internal/security"
	"github.com/moldau-broker/moldau/broker/internal/security/userlist"
	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// controlPlane connects this process to the controllers of the cluster. It holds this process's KRaft
// node, the metadata log and the newest metadata image. While this node leads the quorum,
// controlPlane also runs the active controller. Its methods may be called concurrently unless noted
// otherwise.
type controlPlane struct {
	log         *slog.Logger
	clusterID   string
	metadataLog *logstore.Log
	node        *quorum.Node
	runtime     *coordinator.Runtime
	remote      *peer.ControllerClient // The active controller in another process.
	forClients  *peer.ControllerClient // Like remote, but for requests that clients cause. They must not delay heartbeats.
	listener    string                 // The name of the controllers' listener.
	findings    datadir.Findings
	image       atomic.Pointer[controller.Image]
	peers       peer.Options   // For connections to controllers.
	quotas      *quota.Manager // Has the quotas of the newest image.
	deletions   recentTopicDeletions
	activity    metrics.MetadataStats
	// othersHaveLog asks the other controllers whether they have metadata records.
	othersHaveLog func() bool
	// published is signaled when a new metadata image is available.
	published chan struct{}
	ended     chan struct{} // Closed when followMetadataLog has returned: there will be no more images.
	// seed is a copy of the cluster metadata, taken when this node last became the quorum leader. The
	// active controller starts from this copy.
	seed atomic.Pointer[controller.ClusterStateSnapshot]

	// snapshotted describes the last metadata snapshot: its offset, the size of the metadata log at
	// that point, and the time. Only the goroutine of metadataSnapshotLoop uses it, so it needs no
	// lock.
	snapshotted struct {
		offset int64
		bytes  int64
		at     time.Time
	}

	mu struct {
		sync.Mutex

		// queue holds the published metadata images that are not applied yet, oldest first. It is
		// unbounded, because no image may be skipped and the controller must not wait. Images share their
		// unchanged parts, so they need little memory.
		queue   []*controller.Image
		applied int64         // Offset of the newest applied image.
		serves  bool          // Set once images are also applied to partitions.
		moved   chan struct{} // Closed and replaced when applied changes.
	}
}

// appliedWait limits how long an admin request waits for this broker to apply the committed change.
// Because of this wait, a client can use a topic right after creating it.
const appliedWait = time.Second

func newControlPlane(s *settings, store *logstore.Store, meta logstore.MetaProperties, cfg Config, users *userlist.List, peers peer.Options, found datadir.Findings, othersHaveLog func() bool) (*controlPlane, error) {
	c := &controlPlane{
		log: cfg.Logger, clusterID: meta.ClusterID, findings: found,
		listener: s.controllerListener(), othersHaveLog: othersHaveLog, peers: peers, quotas: s.newQuotaManager(),
		published: make(chan struct{}, 1), ended: make(chan struct{}),
	}
	c.mu.moved = make(chan struct{})
	c.mu.applied = -1
	firstUsers, err := security.NewSCRAMCredentials(s.users...)
	if err != nil {
		return nil, err
	}
	bootstrap := readBootstrapRecords(cfg, s)
	err = c.openMetadataLog(s, store, meta, cfg)
	if lost, ok := errors.AsType[*quorum.UnrecoverableLogError](err); ok {
		err = c.replaceUnusableMetadataLog(lost, s, store, meta, cfg)
	}
	if err != nil {
		return nil, err
	}
	peers.RequestTimeout = forwardTimeout
	c.remote = peer.NewControllerClient(peers, c.remoteControllerEndpoint)
	c.forClients = peer.NewControllerClient(peers, c.remoteControllerEndpoint)
	shardMetrics := coordinator.NewMetrics(cfg.Metrics, "controller")
	shardMetrics.QueueTime, shardMetrics.ProcessingTime = &c.activity.QueueTime, &c.activity.ProcessingTime
	c.runtime = coordinator.New(coordinator.Options{
		Name:    "controller",
		Seed:    cfg.Harness.Seed,
		Logger:  cfg.Logger,
		Metrics: shardMetrics,
		NewShard: func(int32) coordinator.Shard {
			return controller.NewFromSnapshot(controller.Config{
				NodeID:            s.nodeID,
				ClusterID:         meta.ClusterID,
				FirstProducerID:   cfg.Harness.FirstProducerID,
				Schema:            controller.KafkaConfigSchema{Static: s.static},
				NumPartitions:     int32(s.values.Int("num.partitions")),
				ReplicationFactor: int16(s.values.Int("default.replication.factor")),
				MinInsyncReplicas: int(s.values.Int("min.insync.replicas")),
				NoTopicDeletion:   !s.values.Bool("delete.topic.enable"),
				SessionTimeout:    s.values.DurationFromMillis("broker.session.timeout.ms"),
				Bootstrap:         bootstrap,
				FirstUsers:        firstUsers,
				FirstUsersApplied: users.WasApplied,
				NodeUsers:         users.NodeUsers,
				Tokens:            s.delegationTokenConfig(),
				Supported:         controller.SupportedFeatures(),
				Voters:            c.voterIDs,
				KRaftVersion:      func() int16 { return c.node.Status().KRaftVersion },
				BalanceInterval:   s.leaderRebalanceInterval(),
				UncleanInterval:   s.values.DurationFromMillis("unclean.leader.election.interval.ms"),
			}, c.seed.Load())
		},
	})
	return c, nil
}

// openMetadataLog opens the metadata log and creates the KRaft node that replicates it.
func (c *controlPlane) openMetadataLog(s *settings, store *logstore.Store, meta logstore.MetaProperties, cfg Config) error {
	var err error
	c.metadataLog, err = store.OpenMetadataLog(logstore.Config{
		SegmentBytes:   s.values.Int("metadata.log.segment.bytes"),
		SegmentAge:     s.values.DurationFromMillis("metadata.log.segment.ms"),
		RetentionBytes: -1, RetentionAge: -1, // Records are deleted only after a snapshot.
	})
	if err != nil {
		return err
	}
	peers := c.peers
	peers.RequestTimeout = s.values.DurationFromMillis("controller.quorum.request.timeout.ms")
	c.node, err = quorum.Open(quorum.Options{
		Log: c.metadataLog, FS: cfg.FS, Logger: cfg.Logger, ClusterID: meta.ClusterID,
		Quorum: s.kraftConfig(meta), OthersHaveLog: c.othersHaveLog, LostRecords: c.findings.LostRecords,
		Peers:          peers,
		RetentionBytes: s.values.Int("metadata.max.retention.bytes"),
		RetentionAge:   s.values.DurationFromMillis("metadata.max.retention.ms"),
	})
	return err
}

// replaceUnusableMetadataLog moves an unusable metadata log aside, without deleting its files, and
// starts a new log. This node then fetches the records from the other controllers. The only voter gets
// a new log only if it never had one, as after kafka-storage format of Apache Kafka.
func (c *controlPlane) replaceUnusableMetadataLog(lost *quorum.UnrecoverableLogError, s *settings, store *logstore.Store, meta logstore.MetaProperties, cfg Config) error {
	if c.findings.OnlyVoter && c.findings.HasRecords {
		return &datadir.DamagedError{Dir: s.dir, Reason: lost.Reason}
	}
	if err := store.MarkLogAsStray(c.metadataLog); err != nil {
		return err
	}
	kept := c.metadataLog.Dir()
	if c.findings.HasRecords {
		c.log.Error("metadata log lost, copying it from the other controllers",
			slog.String("reason", lost.Reason), slog.String("dir", lost.Dir), slog.String("kept_files", kept))
	}
	if err := writeInitialMetadataSnapshot(cfg, s, meta, storageFormatConfig{}); err != nil {
		return err
	}
	if err := quorum.CopyElectionStateFile(cfg.FS, kept, lost.Dir); err != nil {
		return err
	}
	return c.openMetadataLog(s, store, meta, cfg)
}

// voterIDs lists the node ids of the controllers that vote.
func (c *controlPlane) voterIDs() []int32 {
	var ids []int32
	for _, v := range c.node.Status().Voters {
		ids = append(ids, v.ID)
	}
	return ids
}

// followMetadataLog builds metadata images from the records that the quorum has committed, and runs
// the active controller while this node leads the quorum. It returns when ctx is done or the
// quorum node stops. It returns an error if this node cannot follow the metadata log.
func (c *controlPlane) followMetadataLog(ctx context.Context) error {
	defer close(c.ended)
	reader := c.node.NewCommittedLogReader()
	replica := controller.NewImageBuilder(c.clusterID, controller.SupportedFeatures())
	var leads *quorum.LeaderHandle
	defer func() {
		if leads != nil {
			c.runtime.ResignLeadership(0, leads.Epoch()) // No more records can be committed.
		}
	}()
	last := int64(-1) // Offset of the newest image.
	for {
		st, err := reader.Next(ctx,
			replica.Reset,
			func(b batch.Batch) error {
				c.activity.ObserveAppliedBatch(time.Now(), b.MaxTimestamp())
				_, err := coordinator.ReplayBatch(replica, b)
				return err
			})
		switch {
		case ctx.Err() != nil, errors.Is(err, quorum.ErrStopped):
			return nil
		case err != nil:
			return fmt.Errorf("metadata log %s: %w; the broker cannot go on without it", c.metadataLog.Dir(), err)
		}
		if l := st.Leadership; l != leads {
			if leads != nil {
				c.runtime.ResignLeadership(0, leads.Epoch())
			}
			if leads = l; l != nil {
				c.seed.Store(replica.SnapshotClusterState())
				c.runtime.BecomeLeader(0, l.Epoch(), l.NewControllerLog(st.Committed))
			}
		}
		if st.Committed <= last || replica.IsEmpty() {
			continue
		}
		if im, ok := replica.Image(st.Committed, st.LeaderID, st.Epoch); ok {
			last = st.Committed
			if leads != nil {
				c.activity.CountUncleanElections(c.image.Load(), im)
			}
			c.publishMetadataImage(im)
		}
	}
}

// publishMetadataImage makes im the current metadata image and queues it to be applied. It does not block.
func (c *controlPlane) publishMetadataImage(im *controller.Image) {
	// Record deletions before storing the image, so that a request that finds a topic missing
	// also sees that it was just deleted.
	c.deletions.add(im.DeltaFromPreviousImage().Deleted, time.Now())
	if d := im.DeltaFromPreviousImage(); d.Full || d.Quotas {
		c.quotas.SetQuotas(im.Quotas())
	}
	c.mu.Lock()
	c.image.Store(im)
	if !c.mu.serves {
		// The partitions are not loaded yet, so drop the older metadata images. The broker will load the
		// partitions from the newest image. Applying an older image after that would give partitions
		// outdated roles and delete the logs of newer topics.
		c.mu.queue = nil
		c.setAppliedOffsetLocked(im.Offset)
	}
	c.mu.queue = append(c.mu.queue, im)
	c.mu.Unlock()
	select {
	case c.published <- struct{}{}:
	default:
	}
}

// takePendingMetadataImages returns the images that were published since the last call.
func (c *controlPlane) takePendingMetadataImages() []*controller.Image {
	c.mu.Lock()
	defer c.mu.Unlock()
	out := c.mu.queue
	c.mu.queue = nil
	return out
}

// errNoMetadata means that followMetadataLog returned before it built the metadata image that the
// caller was waiting for.
var errNoMetadata = errors.New("the metadata log cannot be read")

// awaitMetadataOffset waits until the metadata image has reached offset. If the active controller is in this
// process, it also waits until the controller accepts requests.
func (c *controlPlane) awaitMetadataOffset(ctx context.Context, offset int64) error {
	for im := c.image.Load(); im == nil || im.Offset < offset; im = c.image.Load() {
		select {
		case <-c.published:
		case <-c.ended:
			return errNoMetadata
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	select {
	case c.published <- struct{}{}: // Pass the signal on to applyMetadataImagesLoop.
	default:
	}
	return c.runtime.WaitUntilLoaded(ctx)
}

// isActiveController reports whether the active controller is in this process.
func (c *controlPlane) isActiveController() bool { return c.node.Status().Leadership != nil }

// remoteControllerEndpoint returns the address of the active controller, if that controller runs in another
// process.
func (c *controlPlane) remoteControllerEndpoint() (peer.Endpoint, bool) {
	st := c.node.Status()
	return peer.Endpoint{Listener: c.listener, Host: st.Leader.Host, Port: int(st.Leader.Port)}, st.Leader.Host != "" && st.Leadership == nil
}

// sendToController sends a request from this broker to the active controller, local or remote.
// While there is no active controller or it is changing, it retries until ctx is done.
func (c *controlPlane) sendToController(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	backoff := peer.Backoff{Min: 10 * time.Millisecond, Max: 500 * time.Millisecond}
	for {
		resp, err := c.trySendToController(ctx, req)
		if err == nil || ctx.Err() != nil || !errors.Is(err, errMoved) {
			return resp, err
		}
		select {
		case <-time.After(backoff.Next()):
		case <-ctx.Done():
			return nil, fmt.Errorf("%w: %w", context.Cause(ctx), err)
		}
	}
}

// errMoved says that a request did not reach the active controller and may be sent again.
var errMoved = errors.New("the active controller was not reached")

func (c *controlPlane) trySendToController(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	if c.isActiveController() {
		resp, err := c.CallLocalController(ctx, controller.ClientRequest{Body: req, Local: true})
		if errors.Is(err, coordinator.ErrNotCoordinator) || errors.Is(err, coordinator.ErrLoading) || errors.Is(err, coordinator.ErrUnavailable) {
			err = fmt.Errorf("%w: %w", errMoved, err)
		}
		return resp, err
	}
	client := c.remote
	if req.Key() == int16(kmsg.CreateTopics) {
		client = c.forClients
	}
	resp, err := client.DoWithoutRetry(ctx, req)
	if _, ok := errors.AsType[*peer.UnsupportedVersionError](err); err != nil && !ok && !errors.Is(err, peer.ErrClosed) {
		err = fmt.Errorf("%w: %w", errMoved, err)
	}
	return resp, err
}

// forwardTimeout is how long the broker tries to forward a client's admin request to the active
// controller. The request's own timeout field is handled by the controller.
const forwardTimeout = 30 * time.Second

// forwardToController sends a client's request to the active controller in another process.
func (c *controlPlane) forwardToController(ctx context.Context, req *kmsg.EnvelopeRequest) (*kmsg.EnvelopeResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, forwardTimeout)
	defer cancel()
	backoff := peer.Backoff{Min: 10 * time.Millisecond, Max: 500 * time.Millisecond}
	for !c.isActiveController() {
		resp, err := c.forClients.DoWithoutRetry(ctx, req)
		if err == nil {
			return resp.(*kmsg.EnvelopeResponse), nil
		}
		if _, ok := errors.AsType[*peer.UnsupportedVersionError](err); ok || errors.Is(err, peer.ErrClosed) {
			return nil, err
		}
		select {
		case <-time.After(backoff.Next()):
		case <-ctx.Done():
			return nil, fmt.Errorf("%w: %w", context.Cause(ctx), err)
		}
	}
	return nil, kerr.NotController // This node is now the active controller and handles the request.
}

// CallLocalController sends a request to the controller in this process and returns its response.
func (c *controlPlane) CallLocalController(ctx context.Context, req controller.ClientRequest) (kmsg.Response, error) {
	out, err := c.runtime.SubmitAndWait(ctx, 0, req)
	if err != nil {
		return nil, err
	}
	return out.(kmsg.Response), nil
}

// callLocalControllerWithRetry sends a request to the controller in this process. If this node leads
// the quorum but its controller is still loading, it retries for up to forwardTimeout. It retries
// here because some clients would not retry such an error: Apache Kafka never reports a loading
// controller to clients.
func (c *controlPlane) callLocalControllerWithRetry(ctx context.Context, req controller.ClientRequest) (kmsg.Response, error) {
	backoff := peer.Backoff{Min: time.Millisecond, Max: 100 * time.Millisecond}
	for until := time.Now().Add(forwardTimeout); ; {
		resp, err := c.CallLocalController(ctx, req)
		early := errors.Is(err, coordinator.ErrNotCoordinator) || errors.Is(err, coordinator.ErrLoading)
		if !early || !c.isActiveController() || time.Now().After(until) {
			return resp, err
		}
		select {
		case <-time.After(backoff.Next()):
		case <-ctx.Done():
			return nil, err
		}
	}
}

// CallControllerAndAwaitApply sends a request to the controller and waits until this broker has
// applied the result. It stops waiting after the timeout appliedWait.
func (c *controlPlane) CallControllerAndAwaitApply(ctx context.Context, req controller.ClientRequest) (kmsg.Response, error) {
	resp, err := c.callLocalControllerWithRetry(ctx, req)
	if err != nil {
		return nil, err
	}
	wait, cancel := context.WithTimeout(ctx, appliedWait)
	defer cancel()
	c.awaitAppliedOffset(wait, c.node.Status().Committed)
	return resp, nil
}

// awaitAppliedOffset waits until this broker has applied the metadata up to offset, or until ctx is
// done.
func (c *controlPlane) awaitAppliedOffset(ctx context.Context, offset int64) {
	for {
		c.mu.Lock()
		applied, moved := c.mu.applied, c.mu.moved
		c.mu.Unlock()
		if applied >= offset {
			return
		}
		select {
		case <-moved:
		case <-ctx.Done():
			return
		}
	}
}

// appliedOffset returns the metadata log offset up to which this node has applied the cluster
// metadata. The channel is closed when the node applies newer metadata.
func (c *controlPlane) appliedOffset() (applied int64, moved <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.applied, c.mu.moved
}

// startTrackingAppliedOffset makes the caller responsible for reporting applied metadata with
// setAppliedOffset. Before this call, metadata counts as applied as soon as it is published.
//
// It returns the oldest queued metadata image. At least one image must have been published.
func (c *controlPlane) startTrackingAppliedOffset() *controller.Image {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.serves = true
	return c.mu.queue[0]
}

// setAppliedOffset records that this broker has applied the metadata up to offset.
func (c *controlPlane) setAppliedOffset(offset int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.setAppliedOffsetLocked(offset)
}

func (c *controlPlane) setAppliedOffsetLocked(offset int64) {
	c.mu.applied = offset
	close(c.mu.moved)
	c.mu.moved = make(chan struct{})
}

// snapshotThresholds holds the size and time limits that trigger a metadata snapshot. They come
// from metadata.log.max.record.bytes.between.snapshots and metadata.log.max.snapshot.interval.ms.
type snapshotThresholds struct {
	bytes int64
	age   time.Duration
}

// writeSnapshotIfDue writes a snapshot of the newest image if one is due. After a failure the
// next call tries again.
func (c *controlPlane) writeSnapshotIfDue(ctx context.Context, now time.Time, every snapshotThresholds) error {
	last := &c.snapshotted
	if last.at.IsZero() {
		if err := c.loadLastSnapshotInfo(); err != nil {
			return err
		}
	}
	logBytes := c.metadataLogSize()
	im := c.image.Load()
	old := every.age > 0 && now.Sub(last.at) >= every.age && im.Offset > last.offset
	if logBytes-last.bytes < every.bytes && !old {
		return nil
	}
	records := func(yield func([]byte) bool) {
		for r := range controller.SnapshotRecords(im) {
			if !yield(r.Value) {
				return
			}
		}
	}
	if err := c.node.TakeSnapshot(ctx, im.Offset, now, records); err != nil {
		return fmt.Errorf("metadata snapshot: %w", err)
	}
	// Read the log size again, because taking a snapshot may delete old log segments.
	last.at, last.bytes, last.offset = now, c.metadataLogSize(), im.Offset
	return nil
}

// loadLastSnapshotInfo initializes c.snapshotted from disk. It reads when the last metadata snapshot
// was written, and how many bytes were appended to the log since then. If these values were reset at
// each start, frequent restarts would keep postponing the next snapshot.
func (c *controlPlane) loadLastSnapshotInfo() error {
	offset, at, err := c.node.LastSnapshot()
	if err != nil {
		return fmt.Errorf("last metadata snapshot: %w", err)
	}
	before := c.metadataLogSize()
	for b, err := range c.metadataLog.Batches(offset, c.metadataLog.EndPosition().Offset) {
		if err != nil {
			return err
		}
		before -= int64(len(b))
	}
	c.snapshotted.offset, c.snapshotted.bytes, c.snapshotted.at = offset, before, at
	return nil
}

// metadataLogSize returns the size of the metadata log.
func (c *controlPlane) metadataLogSize() int64 { return c.metadataLog.Size() }

// close stops the controller. The quorum node is stopped separately, by canceling its context.
func (c *controlPlane) close() {
	c.remote.Close()
	c.forClients.Close()
	c.runtime.Close()
}
