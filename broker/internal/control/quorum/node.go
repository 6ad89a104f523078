package quorum

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/control/lease"
	"github.com/moldau-broker/moldau/broker/internal/control/quorum/kraft"
	"github.com/moldau-broker/moldau/broker/internal/peer"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// Options configures a Node: its log, its identity, and its connections to other nodes.
type Options struct {
	Log       *logstore.Log
	FS        vfs.FS
	Logger    *slog.Logger
	ClusterID string
	// Quorum configures this node's identity and the metadata quorum. A zero duration selects Kafka's
	// default.
	Quorum kraft.Config
	// Peers configures the connections to other nodes. Its RequestTimeout is Kafka's
	// controller.quorum.request.timeout.ms.
	Peers peer.Options
	// OthersHaveLog reports whether any other controller has metadata records. Open calls it
	// if this controller's log is empty. It may be nil.
	OthersHaveLog func() bool
	// LostRecords is true if the log was found to be corrupt before it was opened (see ScanLog).
	LostRecords bool
	// RetentionBytes and RetentionAge limit the size and age of the retained log and
	// snapshots. The newest snapshot is always kept. A negative value means no limit. They are
	// Kafka's metadata.max.retention.bytes and metadata.max.retention.ms.
	RetentionBytes int64
	RetentionAge   time.Duration
}

func (o Options) withDefaults() Options {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	for _, d := range []struct {
		value *time.Duration
		kafka time.Duration
	}{
		{&o.Quorum.ElectionTimeout, time.Second},
		{&o.Quorum.FetchTimeout, 2 * time.Second},
		{&o.Quorum.ElectionBackoff, time.Second},
		{&o.Quorum.RetryBackoff, 20 * time.Millisecond},
		{&o.Peers.RequestTimeout, 2 * time.Second},
	} {
		if *d.value == 0 {
			*d.value = d.kafka
		}
	}
	if o.Quorum.FirstElectionTimeout == 0 {
		o.Quorum.FirstElectionTimeout = o.Quorum.ElectionTimeout / 10
	}
	if o.Quorum.ElectionStagger == 0 {
		o.Quorum.ElectionStagger = o.Quorum.ElectionTimeout / 10
	}
	return o
}

// Node maintains the metadata log of this process, either as a voter of the quorum or as an
// observer that copies the log. Run is its event loop. Once Run has started, all other methods
// are safe for concurrent use.
//
// Node does the I/O for kraft.StateMachine, which makes all Raft decisions. The event loop turns requests,
// responses, timers and finished disk syncs into events, and applyEffects carries out the result of each.
// Other goroutines reach the state machine only through runOnEventLoop and postToEventLoop, or read the
// published Status.
type Node struct {
	opts Options
	wire kraft.MessageCodec
	log  *logstore.Log

	work     chan func() // Functions for the event loop to run, one at a time.
	stopped  chan struct{}
	activity RaftMetrics
	synced   *syncedEnd

	awaitsSpace       context.Context // Canceled at shutdown, so that writes stop waiting for disk space.
	stopAwaitingSpace context.CancelFunc
	waitingWrites     atomic.Int32 // How many writes wait for disk space.

	corrupt         atomic.Bool  // See NeedsRepair.
	emptied         atomic.Int64 // How many times corruption has emptied the log; incremented after Status is updated.
	corruptionFound chan struct{}
	keptForRepair   bool // Only Repair uses it.

	hasComparedLogs atomic.Bool // See compareLogs.

	// Only the event loop (Run) accesses these fields.
	state      *kraft.StateMachine
	begin      kraft.Effects // The initial effects returned by kraft.New.
	rand       *rand.Rand
	leadership *LeaderHandle // Nil while this node does not lead.
	links      map[int32]*peerConnection
	tickets    map[kraft.RequestID]chan kraft.OutboundResponse
	// foreign holds the controllers that reported a different cluster id, with that id if it is known.
	foreign    map[kraft.Endpoint]string
	hasMetOwn  bool // A controller of this cluster has responded.
	lastTicket kraft.RequestID
	download   *snapshotDownload // Nil while no snapshot is being fetched.
	failed     error             // The first error from applying effects; it stops the event loop.
	hadRecords bool              // See Status.HasHadRecords.
	repairing  bool              // The node is catching up after losing records, rather than because it is new.
	restoring  bool              // A goroutine is fetching lost records from other nodes.
	running    context.Context   // Canceled when the event loop exits.
	splitEpoch int32             // The last epoch for which a second leader was logged.
	background sync.WaitGroup
	// refusedSnapshot is the last downloaded snapshot that was logged as corrupt.
	refusedSnapshot kraft.SnapshotID

	mu struct {
		sync.Mutex

		status  Status
		changed chan struct{} // Closed and renewed when status changes.
		// fetchedAt is the time at which a leader last answered a fetch of this node without an error.
		fetchedAt time.Time
		// ledUntil is the time of this node's last step as the leader.
		ledUntil time.Time
		// See Evidence for these two.
		fetched   lease.Evidence
		refusedAt map[kraft.Endpoint]time.Time
	}
}

// Status is the state of the quorum, as far as this node knows.
type Status struct {
	LeaderID int32 // -1 if unknown.
	Leader   kraft.Endpoint
	Epoch    int32
	Role     kraft.Role
	VotedFor int32 // In this epoch; -1 if this node has not voted.
	// Committed is the high watermark: the offset after the last committed record; -1 if
	// it is not known yet.
	Committed int64
	End       int64
	Voters    []metadata.VoterNode
	// KRaftVersion is 0 if the voters are configured statically, and 1 if they are stored in
	// the metadata log.
	KRaftVersion int16
	// CatchingUp is true if this node may have lost records, and must copy them from a leader before it can
	// fully participate in elections again (see kraft.ElectionState).
	CatchingUp bool
	// HasHadRecords is true if the log has records, or has lost them.
	HasHadRecords bool
	// VoterTask is the change to the voter set that this node must request from the leader, if any.
	VoterTask kraft.VoterTask
	// Leadership lets this node append to the metadata log. It is set only while this node is the
	// leader and has committed a record in its epoch. Otherwise it is nil.
	Leadership *LeaderHandle
}

// ErrStopped means that the node's event loop has exited. Run returns the reason.
var ErrStopped = errors.New("the metadata quorum has stopped")

// LogOwnerMismatchError means that the metadata log seems to belong to another node. That node is the
// only voter in the log, and this node knows no controller address to contact.
type LogOwnerMismatchError struct {
	Dir    string
	NodeID int32
}

func (e *LogOwnerMismatchError) Error() string {
	return fmt.Sprintf("node %d with the directory id of %s is not a voter of the metadata quorum, and no other controller is known: "+
		"the data directory belongs to another node, directory.id in its meta.properties was changed, "+
		"or controller.quorum.bootstrap.servers is missing", e.NodeID, e.Dir)
}

// Open reads the metadata log and returns a Node. It ignores corrupt files if it can recover from the
// remaining files. Otherwise it returns an *UnrecoverableLogError. The node does not vote until Run is called.
func Open(opts Options) (*Node, error) {
	opts = opts.withDefaults()
	if err := checkNoFatalErrorMarker(opts.FS, opts.Log.Dir()); err != nil {
		return nil, err
	}
	storedEnd := opts.Log.EndOffset()
	log, err := recoverLogState(opts.Log, opts.FS, opts.Logger)
	if err != nil {
		return nil, err
	}
	if opts.Quorum.Controller && log.End > 0 && len(log.VoterSets) == 0 {
		if err := checkAtMostOneVoterChanged(opts.FS, opts.Log.Dir(), opts.Quorum.StaticVoters); err != nil {
			return nil, err
		}
	}
	if len(latestVoterSet(log, opts.Quorum)) == 0 && len(opts.Quorum.Bootstrap) == 0 {
		return nil, &UnrecoverableLogError{opts.Log.Dir(), "neither its records nor a snapshot name the voters"}
	}
	stored, err := readElectionState(opts.FS, opts.Log.Dir())
	if corrupt, ok := errors.AsType[*corruptFileError](err); ok {
		if opts.Quorum.Controller && len(latestVoterSet(log, opts.Quorum)) > 1 {
			return nil, fmt.Errorf("%w; this controller may have voted in an election that still runs: "+
				"delete the file once the other controllers have a leader, then start again", corrupt)
		}
		opts.Logger.Warn("corrupt quorum state ignored, the epoch is read from the metadata log",
			slog.String("path", corrupt.path), slog.Any("reason", corrupt.err))
		stored, err = kraft.NoElection, nil
	}
	if err != nil {
		return nil, err
	}
	// A node that has voted in the first election, and has never synced a record since, has lost nothing. It must go on
	// voting. The winner may have the only record, and would then refuse its pre-vote to every empty node.
	had, _ := readSyncedEnd(opts.FS, opts.Log.Dir()) // The next call reports an error.
	hasKeptDisk := had == kraft.EpochEndOffset{} && stored.Voted.ID >= 0 && !stored.CatchingUp && !opts.LostRecords
	log, synced, err := recordLossAtStart(opts, storedEnd, log, &stored)
	if err != nil {
		return nil, err
	}
	// After a single node is restored from a backup, its snapshot has no voter address, and a power failure
	// may have lost the later record that adds one. Fall back to the configured address.
	if voters, static := latestVoterSet(log, opts.Quorum), opts.Quorum.StaticVoters; !opts.Quorum.Controller &&
		len(voters) == 1 && len(static) == 1 && voters[0].ID == static[0].ID && len(voters[0].Endpoints) == 0 {
		voters[0].Endpoints = static[0].Endpoints
	}
	hadRecords := synced.mu.at.End > 0
	// An empty log can mean a new node or a node that has lost its disk. The two cannot be
	// told apart, so the node must catch up before it votes.
	if opts.Quorum.Controller && log.End == 0 && stored.Lost.End == 0 && !hasKeptDisk && (hadRecords || len(latestVoterSet(log, opts.Quorum)) != 1) {
		stored.CatchingUp = true
		// A node that once had records must not help to bootstrap a new, empty log, because the cluster would
		// then start without its ACLs.
		opts.Quorum.OthersHaveLog = hadRecords || opts.OthersHaveLog != nil && opts.OthersHaveLog()
	}
	n := &Node{
		opts: opts, log: opts.Log, wire: kraft.MessageCodec{ClusterID: opts.ClusterID, Listener: opts.Quorum.Listener},
		work: make(chan func()), stopped: make(chan struct{}),
		rand:  rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64())),
		links: map[int32]*peerConnection{}, tickets: map[kraft.RequestID]chan kraft.OutboundResponse{},
		foreign: map[kraft.Endpoint]string{}, synced: synced, hadRecords: hadRecords, corruptionFound: make(chan struct{}, 1),
	}
	n.awaitsSpace, n.stopAwaitingSpace = context.WithCancel(context.Background())
	n.repairing = hadRecords && stored.LacksRecords()
	n.opts.Peers.Traffic = &n.activity.Traffic
	n.state, n.begin = kraft.New(time.Now(), n.rand, opts.Quorum, kraft.PersistedState{Election: stored, Log: log, Committed: findCommittedOffset(opts.Log, log)})
	// In epoch 0, these flags are persisted with the next epoch change.
	n.begin.Persist = n.begin.Persist || stored.Epoch > 0 && (stored.CatchingUp || !peekElectionState(opts.FS, opts.Log.Dir()).StoresSyncedEnd)
	// If this node is the only voter, it is already the leader. Otherwise it needs the address
	// of another node, or it would wait for a leader forever.
	if n.state.Role() != kraft.Leader && n.countKnownPeers() == 0 && !n.repairing {
		return nil, &LogOwnerMismatchError{opts.Log.Dir(), opts.Quorum.Replica.ID}
	}
	n.mu.changed, n.mu.refusedAt = make(chan struct{}), map[kraft.Endpoint]time.Time{}
	n.mu.status = n.buildStatus()
	return n, nil
}

// countKnownPeers returns how many nodes this node can contact to find the leader. It counts the
// bootstrap servers or, if there are none, the other voters that have an address.
func (n *Node) countKnownPeers() int {
	count := len(n.opts.Quorum.Bootstrap)
	if count > 0 {
		return count
	}
	for _, v := range n.state.Voters().Voters {
		if v.ID != n.opts.Quorum.Replica.ID && len(v.Endpoints) > 0 {
			count++
		}
	}
	return count
}

// stopTimeout is how long the leader waits during shutdown for another voter to take over.
const stopTimeout = 2 * time.Second

// tellTimeout is how long the leader waits before it resigns at shutdown, so that the voters learn of its last
// commit.
const tellTimeout = 100 * time.Millisecond

// ErrNoHandover makes Run return at once, without handing leadership over to another voter. To use
// it, cancel the context of Run with ErrNoHandover as the cause.
var ErrNoHandover = errors.New("the node stops without handing over its leadership")

// Run runs the node's event loop until ctx is done or the log fails. An error is fatal for the
// process, because a node cannot serve without its metadata log. When ctx is done, a leader
// first hands leadership over to another voter.
//
// In a single-voter quorum no timers are needed, so an idle node never wakes up.
func (n *Node) Run(ctx context.Context) error {
	running, cancel := context.WithCancel(context.Background())
	n.running = running
	defer context.AfterFunc(ctx, n.stopAwaitingSpace)()
	defer func() {
		cancel()
		n.stopAwaitingSpace()
		close(n.stopped)
		for _, l := range n.links {
			l.close()
		}
		n.background.Wait()
		n.abortSnapshotDownload()
		if n.failed == nil && !errors.Is(context.Cause(ctx), ErrNoHandover) {
			_ = n.synced.syncLog() // An observer has not synced yet. Closing the log reports an error.
		}
	}()
	n.failed = n.applyEffects(n.begin, fetchResponsePayload{})
	tick := time.NewTimer(0)
	defer tick.Stop()
	stop := ctx.Done()
	var giveUp <-chan time.Time
	for n.failed == nil {
		tick.Stop()
		if due := n.state.NextDeadline(); !due.IsZero() {
			tick.Reset(time.Until(due))
		}
		select {
		case <-stop:
			if errors.Is(context.Cause(ctx), ErrNoHandover) {
				return nil
			}
			n.awaitNewsTold()
			stop, giveUp = nil, time.After(stopTimeout)
			n.stepStateMachine(kraft.StopRequested{}, fetchResponsePayload{})
		case <-giveUp:
			return nil
		case f := <-n.work:
			f()
		case <-tick.C:
			n.stepStateMachine(kraft.Tick{}, fetchResponsePayload{})
		}
		if stop == nil && n.state.CanFinishShutdown() && n.failed == nil {
			return nil
		}
	}
	if foreign, ok := errors.AsType[*ClusterIDMismatchError](n.failed); ok {
		return foreign
	}
	return fmt.Errorf("metadata log %s: %w; the broker cannot continue without it", n.log.Dir(), n.failed)
}

// awaitNewsTold serves requests until a majority of the voters knows the leader's last commit, or until
// tellTimeout expires. Otherwise the resignation could arrive first, and a voter that is left without a
// majority would never learn that this node has shut down.
func (n *Node) awaitNewsTold() {
	giveUp := time.After(tellTimeout)
	for n.failed == nil && n.state.HasUntoldNews() {
		select {
		case f := <-n.work:
			f()
		case <-giveUp:
			return
		}
	}
}

// runOnEventLoop runs f on the node's event loop and waits until f returns.
func (n *Node) runOnEventLoop(ctx context.Context, f func()) error {
	done := make(chan struct{})
	select {
	case n.work <- func() { f(); close(done) }:
	case <-n.stopped:
		return ErrStopped
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	<-done
	return nil
}

// postToEventLoop hands f to the node's event loop without waiting for the result. It drops f if
// the loop has exited.
func (n *Node) postToEventLoop(f func()) {
	select {
	case n.work <- f:
	case <-n.stopped:
	}
}

// fetchResponsePayload holds the records or the snapshot chunk from a leader's response. The KRaft state
// machine does not read these bytes.
type fetchResponsePayload struct {
	records  []byte // The complete batches from a FetchResponse.
	snapshot []byte // The snapshot chunk from a FetchSnapshotResponse.
	position int64  // The byte position of the chunk within the snapshot.
}

// stepStateMachine passes an event to the KRaft state machine and applies the resulting effects. It runs
// on the event loop.
func (n *Node) stepStateMachine(ev kraft.Event, in fetchResponsePayload) {
	if n.failed == nil {
		n.failed = n.applyEffects(n.state.Step(time.Now(), n.rand, ev), in)
	}
}

// applyEffects performs the actions that the KRaft state machine requested. It processes the fields
// of kraft.Effects from first to last.
func (n *Node) applyEffects(eff kraft.Effects, in fetchResponsePayload) error {
	// Persist the epoch and the vote before sending any message. Otherwise a restarted node could vote twice
	// in one epoch (Raft paper, figure 2).
	if eff.Persist {
		if err := n.writeWhenSpaceIsFree(n.persistElectionState); err != nil {
			return err
		}
	}
	if eff.Truncate != nil {
		if err := n.truncateLog(*eff.Truncate); err != nil {
			return err
		}
	}
	if eff.EmptyLog {
		if err := n.writeWhenSpaceIsFree(func() error { return n.synced.emptyLog(n.state.Log().Newest) }); err != nil {
			return err
		}
	}
	if err := n.applyWriteEffects(eff, in); err != nil {
		return err
	}
	n.restoreIfLost()
	if eff.Sync {
		n.startLogSync()
	}
	for _, s := range eff.Send {
		n.sendRaftRequest(s)
	}
	for _, a := range eff.Answer {
		if reply, ok := n.tickets[a.Ticket]; ok {
			delete(n.tickets, a.Ticket)
			reply <- a
		}
	}
	if eff.Committed {
		n.log.SetHighWatermark(n.state.HighWatermark())
	}
	n.publishStatus()
	if eff.SecondLeader != nil {
		n.logSecondLeader(*eff.SecondLeader)
	}
	if eff.Fatal != nil {
		return writeFatalErrorMarker(n.opts.FS, n.log.Dir(), eff.Fatal)
	}
	if eff.InstallSnapshot == nil {
		return nil
	}
	installed, err := n.installSnapshot(*eff.InstallSnapshot)
	if err != nil {
		return err
	}
	return n.applyEffects(n.state.Step(time.Now(), n.rand, installed), fetchResponsePayload{})
}

// truncateLog removes the records from an offset on. If corruption hides where they begin, it drops the whole log.
func (n *Node) truncateLog(offset int64) error {
	to := kraft.EpochEndOffset{Epoch: n.epochBefore(offset), End: offset}
	truncate := func() error { return n.log.Truncate(offset) }
	err := n.writeWhenSpaceIsFree(func() error { return n.synced.truncateTo(to, truncate) })
	if _, fromLog := errors.AsType[*logstore.StorageError](err); !fromLog || n.log.Err() != nil || n.isDiskFull(err) || !isCorruption(err) {
		return err
	}
	// The state machine's log already ends at the offset, so the node does not wait for the removed records to return.
	n.dropLog(err)
	return n.failed
}

func (n *Node) persistElectionState() error {
	return writeElectionState(n.opts.FS, n.log.Dir(), n.state.ElectionState(), n.state.Voters().KRaftVersion, n.opts.Quorum.StaticVoters...)
}

// applyWriteEffects performs the writes that the KRaft state machine has requested. It appends
// records to the log, or a chunk to the snapshot that is being downloaded.
func (n *Node) applyWriteEffects(eff kraft.Effects, in fetchResponsePayload) error {
	if eff.AppendControl != nil {
		base, epoch := n.log.EndOffset(), n.state.Epoch()
		n.leadership = &LeaderHandle{node: n, epoch: epoch, begin: base, begunAt: time.Now(), predecessor: n.state.LastLeader()}
		if err := n.appendBatches(buildControlBatch(time.Now().UnixMilli(), base, epoch, eff.AppendControl...)); err != nil {
			return err
		}
	}
	if eff.AppendFound > 0 {
		size := 0
		for range eff.AppendFound {
			size += batch.Batch(in.records[size:]).Size()
		}
		in.records = in.records[:size]
	}
	if eff.AppendFetched || eff.AppendFound > 0 {
		if err := n.appendBatches(in.records); err != nil {
			return err
		}
	}
	if eff.WriteSnapshot {
		return n.writeWhenSpaceIsFree(func() error { return n.writeSnapshotChunk(in.position, in.snapshot) })
	}
	return nil
}

func (n *Node) appendBatches(batches []byte) error {
	return n.writeWhenSpaceIsFree(func() error { return n.log.AppendAsFollower(time.Now(), batches) })
}

// startLogSync syncs the log to disk in a background goroutine. Appends continue in the meantime, and
// the next sync covers them all.
func (n *Node) startLogSync() {
	n.background.Go(func() {
		err := n.writeWhenSpaceIsFree(n.synced.syncLog)
		n.postToEventLoop(func() {
			if err != nil && n.failed == nil {
				n.failed = err
			}
			n.stepStateMachine(kraft.LogSynced{}, fetchResponsePayload{})
		})
	})
}

// buildStatus builds the current Status from the KRaft state machine. It runs on the event loop.
func (n *Node) buildStatus() Status {
	if l := n.leadership; l != nil && (n.state.Role() != kraft.Leader || n.state.Epoch() != l.epoch) {
		n.leadership = nil
	}
	leader := n.state.Leader()
	st := Status{
		LeaderID: leader.ID, Leader: leader.Endpoint, Epoch: n.state.Epoch(),
		Role: n.state.Role(), VotedFor: n.state.ElectionState().Voted.ID,
		Committed: n.state.HighWatermark(), End: n.state.LogEndOffset(), Voters: n.state.Voters().Voters,
		KRaftVersion: n.state.Voters().KRaftVersion, CatchingUp: n.state.ElectionState().LacksRecords(), VoterTask: n.state.VoterTask(),
	}
	n.hadRecords = n.hadRecords || st.End > 0
	st.HasHadRecords = n.hadRecords
	// The controller may start only when this epoch has a commit. Before that, the high watermark may
	// be lower than what earlier leaders have committed.
	if l := n.leadership; l != nil && st.Committed > l.begin {
		st.Leadership = l
	}
	return st
}

// publishStatus stores the new status and wakes the goroutines that wait for it.
func (n *Node) publishStatus() {
	next := n.buildStatus()
	n.mu.Lock()
	last := n.mu.status
	n.mu.status = next
	if next.Role == kraft.Leader {
		n.mu.ledUntil = time.Now()
	}
	if next.Leadership != nil { // Under the lock, so that the controller never sees a commit that Status lacks.
		next.Leadership.committed.Store(next.Committed)
	}
	if next.Committed != last.Committed || next.Epoch != last.Epoch || next.LeaderID != last.LeaderID ||
		next.Role != last.Role || next.Leadership != last.Leadership || next.CatchingUp != last.CatchingUp || next.VoterTask != last.VoterTask {
		close(n.mu.changed)
		n.mu.changed = make(chan struct{})
	}
	var watch func()
	if n.leadership != nil {
		watch = n.leadership.watch
	}
	n.mu.Unlock()
	n.activity.observeStatusChange(time.Now(), last, next)
	if next.LeaderID >= 0 && (next.LeaderID != last.LeaderID || next.Epoch != last.Epoch) && len(next.Voters) > 1 {
		n.opts.Logger.Info("metadata quorum elected a leader", slog.Int("leader", int(next.LeaderID)), slog.Int("epoch", int(next.Epoch)))
	}
	if last.CatchingUp && !next.CatchingUp && n.repairing {
		n.repairing = false
		n.activity.Repairs.Add(1)
		n.opts.Logger.Info("metadata log repaired", slog.String("dir", n.log.Dir()))
	}
	if watch != nil && next.Committed != last.Committed {
		watch()
	}
}

// Status returns the state of the quorum, as far as this node knows.
func (n *Node) Status() Status {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.mu.status
}

// HasLiveLeader reports whether this node is the leader, or has recently fetched from the leader
// successfully. Checking Status.LeaderID is not enough, because a node keeps the id of an unreachable
// leader until a majority begins a new epoch.
func (n *Node) HasLiveLeader() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	// Allow two fetch timeouts: one until an election begins, and one for the election to finish.
	return n.mu.status.Role == kraft.Leader || time.Since(n.mu.fetchedAt) < 2*n.opts.Quorum.FetchTimeout
}

// IsCutOff reports whether this node has had no contact with a working quorum for two fetch timeouts. It
// differs from the negation of HasLiveLeader in two cases:
//   - A leader that has just resigned gets time to find its successor, although its last fetch may be days
//     old.
//   - A leader whose disk hangs is cut off, because its event loop is blocked and cannot learn of a new
//     leader.
func (n *Node) IsCutOff() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if st := &n.mu.status; st.Role == kraft.Leader && len(st.Voters) == 1 {
		return false
	}
	return min(time.Since(n.mu.fetchedAt), time.Since(n.mu.ledUntil)) >= 2*n.opts.Quorum.FetchTimeout
}

// DescribeQuorum returns the quorum status and the replication progress of voters and observers (see
// kraft.StateMachine.DescribeQuorum).
func (n *Node) DescribeQuorum(ctx context.Context) (st Status, voters, observers []kraft.ReplicaProgress, err error) {
	err = n.runOnEventLoop(ctx, func() {
		st = n.buildStatus()
		voters, observers = n.state.DescribeQuorum(time.Now())
	})
	return st, voters, observers, err
}

// WaitForStatus waits until the quorum status satisfies the given condition, and returns that
// status.
func (n *Node) WaitForStatus(ctx context.Context, wanted func(Status) bool) (Status, error) {
	for {
		n.mu.Lock()
		st, changed := n.mu.status, n.mu.changed
		n.mu.Unlock()
		if wanted(st) {
			return st, nil
		}
		select {
		case <-changed:
		case <-n.stopped:
			return st, ErrStopped
		case <-ctx.Done():
			return st, context.Cause(ctx)
		}
	}
}
