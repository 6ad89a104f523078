package sim

import (
	"context"
	"encoding/binary"
	"maps"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	backupcore "github.com/moldau-broker/moldau/broker/internal/backup"
	"github.com/moldau-broker/moldau/broker/internal/control/lifecycle"
	"github.com/moldau-broker/moldau/broker/internal/control/quorum/kraft"
	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/maintenance"
	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/coordinator/txn/marker"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// Nodes 1 to nodeCount are brokers. The first voters are nodes 1 to 3, or three further nodes that are only controllers. See
// also isController.
const (
	voterCount = 3
	nodeCount  = 4
	clusterID  = "c2ltdWxhdGVkLWNsdXN0ZQ"
)

// These intervals and timeouts are short compared with Kafka's defaults, so that more happens in a
// run.
const (
	heartbeatInterval = 500 * time.Millisecond
	sessionTimeout    = 2500 * time.Millisecond
	lagTime           = 1500 * time.Millisecond
	fetchWait         = 500 * time.Millisecond
	retryPause        = 150 * time.Millisecond

	// For a broker without controller.FeatureShortSession.
	kafkaHeartbeatInterval = 3 * time.Second
	kafkaSessionTimeout    = 9 * time.Second
)

// partitionIndex identifies one of the simulated partitions. It is an index into the array parts.
type partitionIndex int

const (
	dataParts                  = 2 // Partitions 0 and 1 hold the clients' records.
	offsetsPart partitionIndex = 2
	txnPart     partitionIndex = 3
	// sparePart gets records only now and then. Its topic is the one that the operator deletes and
	// creates again.
	sparePart partitionIndex = 4
	partCount partitionIndex = 5
	minISR                   = 2
)

// parts holds the topic name of each simulated partition. Each topic has only one partition.
var parts = [partCount]string{"a", "b", "__consumer_offsets", "__transaction_state", "spare"}

func partitionIndexOf(r *replica.Partition) partitionIndex {
	return partitionIndex(slices.Index(parts[:], r.Topic()))
}

func (w *simulation) topicConfig(topic string) replica.TopicConfig {
	segmentBytes := int64(3000)
	// The coordinators write little. In some runs their segments are smaller, so that a power cut comes
	// soon after a roll.
	if strings.HasPrefix(topic, "__") && w.seed%3 == 0 {
		segmentBytes = 700
	}
	if w.hasLargeSegments(topic) {
		segmentBytes = 150_000
	}
	c := replica.TopicConfig{
		MinISR: minISR,
		Log: logstore.Config{
			SegmentBytes: segmentBytes, IndexIntervalBytes: 300, RetentionBytes: -1, RetentionAge: -1,
			Compact: strings.HasPrefix(topic, "__"), // Also if no cleaner runs, recovery differs.
		},
		Rules: batch.ValidationRules{BeforeMaxMs: math.MaxInt64, AfterMaxMs: math.MaxInt64, MaxBytes: 1 << 20},
	}
	if w.isFlushed(topic) {
		c.Log.FlushMessages = 1
	}
	w.makeTiered(topic, &c)
	w.makeCleaned(topic, &c)
	return c
}

// node is a simulated machine. It holds the state that survives a restart of the broker process.
type node struct {
	id       int32
	disk     *vfs.MemFS
	second   secondDisk
	election kraft.ElectionState // The content of the file quorum-state.
	boots    int                 // How often the machine has lost its power.
	running  *process            // Nil while the node is down.

	lastConnection *heartbeatConnection // That of the process that has ended last, or nil.

	powerless      bool          // The machine answers no packet until the next start.
	diesAtStart    bool          // The next process is killed before it has loaded its logs.
	busyUntil      time.Duration // Until then, syncs of the metadata log take seconds.
	slowSyncsUntil time.Duration // Until then, no sync of a partition ends.
	firewallUntil  time.Duration // Until then, the broker's port refuses connections.

	bucketFaults bucketFaults
	clock        wrongClock
	snapshot     metadataSnapshot

	// The operator uses these fields.
	disks     byte             // How often the disk was replaced.
	backup    *backup          // The disk before the last start; nil if there is none.
	whileDown func(clean bool) // Runs once, when the process has ended; may be nil.

	wantsToStop bool // It asks for the permission to stop.

	// Only the invariant checks and fault actions use these fields.
	syncedMetadata      int64
	metadataEpoch       int32    // The last epoch of the metadata log.
	lostMetadata        int64    // How much metadata the node had synced when it lost its disk.
	corruptFilePaths    []string // Empty again when the node has scrubbed its logs, and takes them for whole.
	hadCorruptIndex     [partCount]bool
	hadTruncatedSegment [partCount]bool
	removedEnd          [partCount]int64 // See noteRemovedLog.
}

// process is a broker process on a node, from its start to its stop or crash. It is a simplified
// replacement for package node.
type process struct {
	*node

	w           *simulation
	ctx         context.Context
	cancel      context.CancelFunc
	dead        bool
	pausedUntil time.Duration
	downtime    time.Duration // From the end of this process to the start of the next.

	// resets has, by sender, a function that fails the last request of the quorum to this process.
	resets     [nodeCount + voterCount]func()
	dirs       *logdir.Set
	faults     *vfs.FaultFS // Nil with one disk.
	diskFailed time.Time    // When the process noticed that; zero before.
	fullUntil  map[string]time.Duration
	hasRound   [2]bool // A round of this directory is scheduled.
	moving     bool    // A step of the moves is scheduled.
	onEnd      func()  // Runs when the process has ended; may be nil.

	store  *logstore.Store // Of the first disk.
	quorum quorumNode
	shards coordinators

	life          *lifecycle.StateMachine
	lifeAlarm     *event
	connection    *heartbeatConnection // Nil if there is none.
	image         *controller.Image    // The newest metadata image, or nil if there is none yet.
	unapplied     []*controller.Image  // Images that the replicas have not seen yet.
	noImagesUntil time.Duration        // The next image has all changes up to this time.

	replicas        *maintenance.Replicas // Nil until the logs are loaded.
	fetching        [partCount]*state.FetchRequest
	repairing       [partCount]bool
	hasFailedRepair [partCount]bool
	rebuilding      [partCount]bool
	parked          []*waitingFetch
	confirmed       bool // The broker has asked to be unfenced.
	appended        []appendedBatch
	reportAlarm     *event // The next report of logs.
	assigning       bool   // The broker is sending AssignReplicasToDirs requests.

	throttleAlarms [partCount]*event // The next fetches of slowed followers.

	strandedUntil time.Duration // Until then, the markers for brokers with an odd id are lost.

	backupNode *backupNode                      // Nil without a backup, and until the logs are loaded.
	needs      *backupcore.Needs                // Nil unless the run has a backup and tiered topics.
	shownImage atomic.Pointer[controller.Image] // The field image, for the goroutines of the backup.

	checked         [partCount]verifyCursor
	checkedMetadata verifyCursor
	noted           [partCount]batchKey // See noteAppends.
	validAtStart    []batch.Batch       // See checkStartKeeps.
	wasUnverified   [partCount]bool     // Before the last image.
	hasScrubbed     bool                // It has scrubbed all logs.
}

// startProcess starts a process on a node that is down.
func (w *simulation) startProcess(n *node) {
	w.tracef("node %d starts", n.id)
	before := &backup{vfs.CloneMemFileSystems(n.disk)[0], n.election, n.corruptFilePaths}
	p := &process{node: n, w: w}
	p.openDirs()
	if _, ok := p.store.LastStart(); ok {
		n.backup = before
	}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	p.startCoordinators()
	n.running, n.powerless = p, false
	interval := heartbeatInterval
	if w.isLikeKafka(n) {
		interval = kafkaHeartbeatInterval
	}
	p.life = lifecycle.New(lifecycle.Config{
		Registration: p.registrationRequest(), PreviousEpoch: p.dirs.CleanEpoch(),
		HeartbeatInterval: interval, ShutdownTimeout: 2 * time.Second,
	})
	p.startQuorum()
	if n.diesAtStart {
		n.diesAtStart = false
		p.after(0, func() { p.stopAndScheduleRestart(false) })
	}
}

func (n *node) isBroker() bool { return n.id <= nodeCount }

func (n *node) directoryID() kafkaid.ID { return kafkaid.ID{1, byte(n.id), n.disks} }

func (p *process) registrationRequest() *kmsg.BrokerRegistrationRequest {
	req := &kmsg.BrokerRegistrationRequest{
		Version: 4, BrokerID: p.id, ClusterID: clusterID, LogDirs: kafkaid.ToWire(p.dirs.IDs(true)),
		Listeners: []kmsg.BrokerRegistrationRequestListener{{Name: "PLAINTEXT", Host: "node", Port: uint16(p.id)}},
	}
	binary.BigEndian.PutUint64(req.IncarnationID[:], p.w.rand.Uint64())
	req.IncarnationID = p.dirs.MarkIncarnation(req.IncarnationID)
	features := maps.Clone(controller.SupportedFeatures())
	features[controller.FeatureLogReports] = controller.FeatureLevelRange{Max: 1}
	if !p.w.isLikeKafka(p.node) {
		features[controller.FeatureShortSession] = controller.FeatureLevelRange{Max: 1}
	}
	for _, name := range slices.Sorted(maps.Keys(features)) {
		req.Features = append(req.Features, kmsg.BrokerRegistrationRequestFeature{
			Name: name, MinSupportedVersion: features[name].Min, MaxSupportedVersion: features[name].Max,
		})
	}
	return req
}

func (p *process) stepLifecycle(ev lifecycle.Event) {
	if !p.isBroker() {
		if _, stops := ev.(lifecycle.StopRequested); stops {
			p.stopQuorumAndEnd()
		}
		return
	}
	before := p.life.State()
	eff := p.life.Step(time.Now(), ev)
	must(eff.Failure)
	p.setAlarm(&p.lifeAlarm, eff.Wake, func() { p.stepLifecycle(lifecycle.Tick{}) })
	if eff.Request != nil {
		p.sendLifecycleRequest(eff.Request, func(resp kmsg.Response) {
			if resp == nil {
				p.stepLifecycle(lifecycle.RequestFailed{})
				return
			}
			p.stepLifecycle(lifecycle.ResponseReceived{Response: resp})
		})
	}
	switch now := p.life.State(); {
	case now == before:
	case now == lifecycle.Recovery:
		p.loadReplicas()
	case now == lifecycle.Left:
		p.stopQuorumAndEnd()
	}
}

func (p *process) stopQuorumAndEnd() {
	p.stepQuorum(kraft.StopRequested{}, nil)
	p.after(20*time.Millisecond, func() { p.stopAndScheduleRestart(true) })
}

// publishImage makes im the current metadata image of the process. The replica manager receives the image
// after a short random delay.
func (p *process) publishImage(im *controller.Image) {
	p.image = im
	p.shownImage.Store(im)
	p.unapplied = append(p.unapplied, im)
	if p.replicas == nil {
		p.stepLifecycle(lifecycle.MetadataApplied{Offset: im.Offset - 1})
		return
	}
	p.after(p.w.randomDuration(30*time.Millisecond), p.applyImage)
}

func (p *process) loadReplicas() {
	p.w.tracef("node %d loads its logs in broker epoch %d", p.id, p.life.BrokerEpoch())
	p.replicas = maintenance.New(replica.Options{
		Dirs: p.dirs, Logger: p.logger(), NodeID: p.id, Timing: replica.ReplicationTimeouts{LagTime: lagTime, Backoff: retryPause, CompactionHold: p.w.compactionHold()},
		Fetch: func(r *replica.Partition) {
			p.postToEventLoop(int(partitionIndexOf(r)), func() { p.sendFollowerFetch(partitionIndexOf(r)) })
		},
		Propose: func(r *replica.Partition, change state.ISRProposal) {
			p.postToEventLoop(int(partitionIndexOf(r)), func() { p.proposeISR(r, change) })
		},
		AssignDirectory: func() { p.postToEventLoop(int(partCount), p.assignDirectories) },
		ReportLogs:      func() { p.postToEventLoop(int(partCount), p.reportLogs) },
		Leadership:      p.onLeadershipChange,
		Throttles:       replica.NewThrottles(time.Second),
		Tiering:         p.newTiering(),
	}, maintenance.Options{})
	if p.isCorrupted() {
		p.validAtStart = p.validBatches()
	}
	must(p.replicas.LoadLogs(p.ctx, p.image, p.w.topicConfig))
	p.unapplied = p.unapplied[len(p.unapplied)-1:]
	for len(p.unapplied) > 0 {
		p.applyImage()
	}
	p.checkNotMadeAgain()
}

func (p *process) applyImage() {
	im := p.unapplied[0]
	p.unapplied = p.unapplied[1:]
	p.noteAppends()
	p.noteIncompleteLeaders(im)
	for k := range partCount {
		p.wasUnverified[k] = p.replica(k) != nil && p.replica(k).Condition().IsUnverified
	}
	p.mustUnlessOffline(p.replicas.ApplyMetadataImage(im, p.applyThrottles(im)))
	p.checkStartKeeps()
	p.stepMarkerSender(marker.LeadersChangedEvent{})
	p.stepLifecycle(lifecycle.MetadataApplied{Offset: im.Offset - 1})
	if !p.confirmed && p.replicas.ConfirmStart() {
		p.confirmed = true
		p.stepLifecycle(lifecycle.LogsLoaded{})
		p.runMaintenance()
		p.checkSyncsPeriodically()
		p.endHangingTxns()
		if p.w.backup != nil {
			p.startBackup()
		}
		if len(p.replicas.Moves()) > 0 {
			p.w.countCoverage(moveResumed)
			p.stepMoves()
		}
	}
}

// noticeFailedDisk does what a node does when a directory goes offline.
func (p *process) noticeFailedDisk() {
	if ids := p.dirs.IDs(false); len(ids) > 0 && p.diskFailed.IsZero() {
		p.w.tracef("node %d has a failed disk", p.id)
		p.w.countCoverage(diskFailed)
		p.diskFailed = time.Now()
		p.after(0, func() {
			p.stepLifecycle(lifecycle.DirsFailed{IDs: ids})
			if p.replicas != nil {
				p.replicas.TakeReplicasOffline(p.dirs.Dirs[1])
			}
		})
	}
}

func (p *process) runMaintenance() {
	p.checkLateWaits()
	for _, d := range p.dirs.Online() {
		p.mustUnlessOffline(d.Store.RunMaintenance(time.Now()))
		if hasTwoDisks(p.w.seed) {
			d.Measure(time.Now())
			p.replicas.Refresh(time.Now(), d)
		}
	}
	p.replicas.ShrinkISRsIfLagging(time.Now())
	p.attendToCorruption()
	p.startRepairs()
	p.startRebuilds()
	p.runCleaner()
	p.runTiering()
	p.after(lagTime/2, p.runMaintenance)
}

// replica returns this process's copy of a partition, or nil. p may be nil.
func (p *process) replica(k partitionIndex) *replica.Partition {
	if p == nil || p.replicas == nil {
		return nil
	}
	r, _ := p.replicas.Partition(parts[k], 0)
	return r
}

// leaderOf returns the leader of a partition in this process's image, or -1. p may be nil.
func (p *process) leaderOf(k partitionIndex) int32 {
	if p != nil && p.image != nil {
		if at, ok := p.image.Partition(parts[k], 0); ok {
			return at.Leader
		}
	}
	return -1
}

// stopGoroutines marks the process as dead and stops its goroutines.
func (p *process) stopGoroutines() {
	p.dead, p.running = true, nil
	p.cancel()
	p.shards.close()
	synctest.Wait()
}

// stopAndScheduleRestart stops the process, cleanly or as a crash, and schedules the restart of its node.
func (p *process) stopAndScheduleRestart(clean bool) {
	p.w.tracef("node %d ends, clean: %v", p.id, clean)
	p.noteAppends()
	p.stopGoroutines()
	if p.faults != nil {
		p.faults.ClearRules() // Logs are closed in no fixed order.
	}
	p.closeConnections()
	p.w.history.diedAt = p.w.now()
	if clean && p.replicas != nil {
		must(p.replicas.Close(p.life.BrokerEpoch()))
	} else {
		must(p.dirs.CloseWithoutFlush())
	}
	if clean && p.confirmed && !p.hasOfflineDisk() {
		// Discard all unsynced writes, to check that the clean shutdown has synced everything. It cannot sync a disk that is away.
		p.disk = p.disk.SimulateCrash(p.w.rand, vfs.CrashLoseAll)
	}
	if change := p.whileDown; change != nil {
		p.whileDown = nil
		change(clean && p.confirmed)
	}
	if p.onEnd != nil {
		p.onEnd()
	}
	p.w.schedule(nil, p.downtime, func() { p.w.startProcess(p.node) })
}
