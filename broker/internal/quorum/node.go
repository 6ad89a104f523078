package quorum

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/peer"
	"github.com/moldau-broker/moldau/broker/internal/quorum/kraft"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// Options configures a Node: its log, its identity, and its connections to other nodes.
type Options struct {
	Log       *logstore.Log
	FS        vfs.FS
	Logger    *slog.Logger
	ClusterID string
	// Quorum describes this node and its quorum. Zero durations are Kafka's defaults.
	Quorum kraft.Config
	// Peers opens the connections to other nodes. Its RequestTimeout is Kafka's
	// controller.quorum.request.timeout.ms.
	Peers peer.Options
	// OthersHaveLog asks whether another controller has records. Open calls it if this controller has
	// none. It may be nil.
	OthersHaveLog func() bool
	// RetentionBytes and RetentionAge bound what log and snapshots keep beside the
	// newest snapshot; below zero is no bound. Kafka's metadata.max.retention.bytes
	// and .ms.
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
	return o
}

// Node keeps the metadata log of this process: as a voter of the quorum, or as an
// observer that copies the log. Run is its loop; every other method may be called from
// any goroutine once Run runs.
type Node struct {
	opts Options
	wire kraft.Wire
	log  *logstore.Log

	work    chan func() // Run on the loop, one at a time.
	stopped chan struct{}

	// Only the loop uses these fields.
	state      *kraft.State
	begin      kraft.Effects // What the state asks for before its first step.
	rand       *rand.Rand
	leadership *Leadership // Nil while this node does not lead.
	links      map[int32]*link
	tickets    map[kraft.Ticket]chan kraft.Answer
	// foreign are the controllers that belong to another cluster; nil once one was found that
	// does not.
	foreign    map[kraft.Endpoint]bool
	lastTicket kraft.Ticket
	download   *download // Nil while no snapshot is being fetched.
	failed     error     // The first effect that failed. It ends the loop.
	background sync.WaitGroup

	mu struct {
		sync.Mutex

		status  Status
		changed chan struct{} // Closed and renewed when status changes.
	}
}

// Status is the state of the quorum, as far as this node knows.
type Status struct {
	LeaderID int32 // -1 unknown.
	Leader   kraft.Endpoint
	Epoch    int32
	// Committed is the high watermark: the offset after the last committed record; -1 if
	// it is not known yet.
	Committed int64
	End       int64
	Voters    []metadata.VoterNode
	// KRaftVersion is 0 if the settings name the voters, and 1 if the log does.
	KRaftVersion int16
	// CatchingUp says that this node does not vote yet; see kraft.Election.
	CatchingUp bool
	// Leadership lets this node append to the metadata log. It is nil while this node
	// does not lead, or has not committed a record of its epoch yet.
	Leadership *Leadership
}

// ErrStopped says that the loop has ended. Run returns the reason.
var ErrStopped = errors.New("the metadata quorum has stopped")

// A ForeignLogError says that the only voter of a quorum is another node, and that this
// one has no address to ask.
type ForeignLogError struct {
	Dir    string
	NodeID int32
}

func (e *ForeignLogError) Error() string {
	return fmt.Sprintf("node %d with the directory id of %s is not a voter of the metadata quorum, and no other controller is known: "+
		"the data directory belongs to another node, directory.id in its meta.properties was changed, "+
		"or controller.quorum.bootstrap.servers is missing", e.NodeID, e.Dir)
}

// Open reads the log of a node. It ignores damaged files that the others can replace. If they
// do not suffice, the error is a *LostError. The node does not vote before Run.
func Open(opts Options) (*Node, error) {
	opts = opts.withDefaults()
	if err := checkNoConflict(opts.FS, opts.Log.Dir()); err != nil {
		return nil, err
	}
	log, err := readLog(opts.Log, opts.FS, opts.Logger)
	if err != nil {
		return nil, err
	}
	if opts.Quorum.Controller && log.End > 0 && len(log.VoterSets) == 0 {
		if err := checkStoredVoters(opts.FS, opts.Log.Dir(), opts.Quorum.StaticVoters); err != nil {
			return nil, err
		}
	}
	if len(newestVoters(log, opts.Quorum)) == 0 && len(opts.Quorum.Bootstrap) == 0 {
		return nil, &LostError{opts.Log.Dir(), "neither its records nor a snapshot name the voters"}
	}
	stored, err := readState(opts.FS, opts.Log.Dir())
	if damaged, ok := errors.AsType[*damagedError](err); ok {
		if opts.Quorum.Controller && len(newestVoters(log, opts.Quorum)) > 1 {
			return nil, fmt.Errorf("%w; this controller may have voted in an election that still runs: "+
				"delete the file once the other controllers have a leader, then start again", damaged)
		}
		opts.Logger.Warn("damaged quorum state ignored, the epoch is read from the metadata log",
			slog.String("path", damaged.path), slog.Any("reason", damaged.err))
		stored, err = kraft.NoElection, nil
	}
	if err != nil {
		return nil, err
	}
	// A new node looks the same as one that has lost its disk.
	if opts.Quorum.Controller && log.End == 0 && len(newestVoters(log, opts.Quorum)) != 1 {
		stored.CatchingUp = true
		opts.Quorum.OthersHaveLog = opts.OthersHaveLog != nil && opts.OthersHaveLog()
	}
	n := &Node{
		opts: opts, log: opts.Log, wire: kraft.Wire{ClusterID: opts.ClusterID, Listener: opts.Quorum.Listener},
		work: make(chan func()), stopped: make(chan struct{}),
		rand:  rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64())),
		links: map[int32]*link{}, tickets: map[kraft.Ticket]chan kraft.Answer{},
		foreign: map[kraft.Endpoint]bool{},
	}
	n.state, n.begin = kraft.New(time.Now(), n.rand, opts.Quorum, kraft.Stored{Election: stored, Log: log})
	n.begin.Persist = n.begin.Persist || stored.CatchingUp && stored.Epoch > 0 // A new epoch is stored in any case.
	// The only voter leads by now. Any other node would wait for a leader that it cannot ask.
	if n.state.Role() != kraft.Leader && n.countOtherNodes() == 0 {
		return nil, &ForeignLogError{opts.Log.Dir(), opts.Quorum.Replica.ID}
	}
	n.mu.changed = make(chan struct{})
	n.mu.status = n.statusNow()
	return n, nil
}

// countOtherNodes counts the addresses at which this node can ask for the leader.
func (n *Node) countOtherNodes() int {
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

// stopTimeout is how long a leader that stops waits for another node to take over.
const stopTimeout = 2 * time.Second

// Run runs the node until ctx ends or the log fails. Without its log a node cannot serve
// any further: the error is the process's end. When ctx ends, a leader first hands over to
// another voter.
//
// The only voter of a quorum needs no clock, so an idle one does nothing at all.
func (n *Node) Run(ctx context.Context) error {
	defer func() {
		close(n.stopped)
		for _, l := range n.links {
			l.close()
		}
		n.background.Wait()
		n.dropDownload()
	}()
	n.failed = n.applyEffects(n.begin, eventPayload{})
	tick := time.NewTimer(0)
	defer tick.Stop()
	stop := ctx.Done()
	var giveUp <-chan time.Time
	for n.failed == nil {
		tick.Stop()
		if due := n.state.Due(); !due.IsZero() {
			tick.Reset(time.Until(due))
		}
		select {
		case <-stop:
			stop, giveUp = nil, time.After(stopTimeout)
			n.step(kraft.Stop{}, eventPayload{})
		case <-giveUp:
			return nil
		case f := <-n.work:
			f()
		case <-tick.C:
			n.step(kraft.Tick{}, eventPayload{})
		}
		if stop == nil && n.state.Stopped() && n.failed == nil {
			return nil
		}
	}
	if foreign, ok := errors.AsType[*ForeignClusterError](n.failed); ok {
		return foreign
	}
	return fmt.Errorf("metadata log %s: %w; the broker cannot go on without it", n.log.Dir(), n.failed)
}

// runOnLoop runs f on the loop and waits for it.
func (n *Node) runOnLoop(ctx context.Context, f func()) error {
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

// postToLoop runs f on the loop, unless the loop has ended.
func (n *Node) postToLoop(f func()) {
	select {
	case n.work <- f:
	case <-n.stopped:
	}
}

// eventPayload holds the bytes that arrived with an event. The state machine does not read them.
type eventPayload struct {
	records  []byte // Whole batches, of a FetchResponse.
	snapshot []byte // Bytes of a FetchSnapshotResponse,
	position int64  // and where in the snapshot they begin.
}

// step passes an event to the state and carries out what it asks for. It runs on the loop.
func (n *Node) step(ev kraft.Event, in eventPayload) {
	if n.failed == nil {
		n.failed = n.applyEffects(n.state.Step(time.Now(), n.rand, ev), in)
	}
}

// applyEffects does what the state asks for, in the order that it asks for.
func (n *Node) applyEffects(eff kraft.Effects, in eventPayload) error {
	if eff.Persist {
		if err := writeState(n.opts.FS, n.log.Dir(), n.state.Election(), n.state.Voters().KRaftVersion, n.opts.Quorum.StaticVoters...); err != nil {
			return err
		}
	}
	if eff.Truncate != nil {
		if err := n.log.Truncate(*eff.Truncate); err != nil {
			return err
		}
	}
	if err := n.write(eff, in); err != nil {
		return err
	}
	if eff.Sync {
		n.sync()
	}
	for _, s := range eff.Send {
		n.send(s)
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
	n.publish()
	if eff.Fatal != nil {
		return markConflict(n.opts.FS, n.log.Dir(), eff.Fatal)
	}
	if eff.InstallSnapshot == nil {
		return nil
	}
	installed, err := n.installSnapshot(*eff.InstallSnapshot)
	if err != nil {
		return err
	}
	return n.applyEffects(n.state.Step(time.Now(), n.rand, installed), eventPayload{})
}

// write appends to the log, or to the snapshot that is being fetched.
func (n *Node) write(eff kraft.Effects, in eventPayload) error {
	if eff.AppendControl != nil {
		base, epoch := n.log.End().Offset, n.state.Epoch()
		n.leadership = &Leadership{node: n, epoch: epoch, begin: base}
		if err := n.log.AppendReplica(time.Now(), controlBatch(time.Now().UnixMilli(), base, epoch, eff.AppendControl...)); err != nil {
			return err
		}
	}
	if eff.AppendFetched {
		if err := n.log.AppendReplica(time.Now(), in.records); err != nil {
			return err
		}
	}
	if eff.WriteSnapshot {
		return n.writeDownload(in.position, in.snapshot)
	}
	return nil
}

// sync makes the log durable beside the loop. Appends go on meanwhile, and share the next
// sync.
func (n *Node) sync() {
	n.background.Go(func() {
		err := n.log.Flush()
		n.postToLoop(func() {
			if err != nil && n.failed == nil {
				n.failed = err
			}
			n.step(kraft.Synced{}, eventPayload{})
		})
	})
}

// statusNow is the status as the state has it. It runs on the loop.
func (n *Node) statusNow() Status {
	if l := n.leadership; l != nil && (n.state.Role() != kraft.Leader || n.state.Epoch() != l.epoch) {
		n.leadership = nil
	}
	leader := n.state.Leader()
	st := Status{
		LeaderID: leader.ID, Leader: leader.Endpoint, Epoch: n.state.Epoch(),
		Committed: n.state.HighWatermark(), End: n.state.End(), Voters: n.state.Voters().Voters,
		KRaftVersion: n.state.Voters().KRaftVersion, CatchingUp: n.state.Election().CatchingUp,
	}
	if l := n.leadership; l != nil && st.Committed > l.begin {
		st.Leadership = l
		l.committed.Store(st.Committed)
	}
	return st
}

// publish stores the new status and wakes the goroutines that wait for it.
func (n *Node) publish() {
	next := n.statusNow()
	n.mu.Lock()
	last := n.mu.status
	n.mu.status = next
	if next.Committed != last.Committed || next.Epoch != last.Epoch || next.LeaderID != last.LeaderID || next.Leadership != last.Leadership {
		close(n.mu.changed)
		n.mu.changed = make(chan struct{})
	}
	var watch func()
	if n.leadership != nil {
		watch = n.leadership.watch
	}
	n.mu.Unlock()
	if next.LeaderID >= 0 && (next.LeaderID != last.LeaderID || next.Epoch != last.Epoch) && len(next.Voters) > 1 {
		n.opts.Logger.Info("metadata quorum elected a leader", slog.Int("leader", int(next.LeaderID)), slog.Int("epoch", int(next.Epoch)))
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

// Describe returns the status, and what State.Describe knows of the replicas.
func (n *Node) Describe(ctx context.Context) (st Status, voters, observers []kraft.Progress, err error) {
	err = n.runOnLoop(ctx, func() {
		st = n.statusNow()
		voters, observers = n.state.Describe(time.Now())
	})
	return st, voters, observers, err
}

// Await waits until the status is as wanted, and returns it.
func (n *Node) Await(ctx context.Context, wanted func(Status) bool) (Status, error) {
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

// Lead waits until this node leads and has committed a record of its epoch.
func (n *Node) Lead(ctx context.Context) (*Leadership, error) {
	st, err := n.Await(ctx, func(st Status) bool { return st.Leadership != nil })
	return st.Leadership, err
}
