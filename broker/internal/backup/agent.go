package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/backup/catalog"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/broker/internal/replica/tiering"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/coordinator/txn/marker"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/tagged/backupstate"
	"github.com/moldau-broker/moldau/logstore/remote"
	"github.com/moldau-broker/moldau/logstore/remote/ledger"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// Config is what an Agent and a Leader need. All fields are required, unless they say otherwise.
type Config struct {
	NodeID              int32
	Store               objectstore.Store
	Interval, Retention time.Duration // moldau.backup.interval.ms and moldau.backup.retention.ms.
	// DailyRetention and WeeklyRetention are 0 without such restore points. Day is the time between two daily ones.
	DailyRetention, WeeklyRetention, Day time.Duration
	// IsLeftOut reports whether the settings exclude a topic. It may be nil.
	IsLeftOut func(topic string) bool
	// WallClock gives the times in the names of the restore points. Nothing else depends on it.
	WallClock func() time.Time
	Limits    catalog.Limits
	// Parallel is how many calls to the store run at once. A broker needs memory for one more pack than that.
	Parallel int
	Logger   *slog.Logger
	Metrics  *Metrics
	Random   func() uint64 // For the names of packs. Any goroutine may call it.

	Replicas     *replica.Manager
	Transactions Transactions
	Cluster      Cluster
}

// Transactions is the transaction coordinator of a broker; see shards.Transactions.
type Transactions interface {
	AwaitShard(ctx context.Context, partition int32) error
	HoldMarkers(until time.Time)
	HoldState() marker.HoldState
}

// Cluster is what a broker knows of the others.
type Cluster interface {
	// Image returns the newest metadata.
	Image() *controller.Image
	// HasController reports whether this broker has heard from an active controller lately.
	HasController() bool
	// Voters returns the voters that the metadata log has; nil if the settings name them.
	Voters() []metadata.VoterNode
	// Call passes a request to Agent.ServeStep of a broker, which may be this one.
	Call(ctx context.Context, node int32, request []byte) (reply []byte, err error)
}

// TransactionsTopic is not copied. A restore ends all transactions and fences their producers, so it needs no coordinator's state.
const TransactionsTopic = "__transaction_state"

// holdLimit ends a hold whose round has got stuck. A hold usually lasts a few milliseconds.
const holdLimit = time.Second

// step is what a leader asks of an agent. The package comment explains the first five.
type step string

const (
	stepBegin    step = "begin"
	stepHold     step = "hold"
	stepGroups   step = "groups"
	stepRecords  step = "records"
	stepFinish   step = "finish"
	stepProbe    step = "probe"
	stepUpload   step = "upload"
	stepAnnounce step = "announce"
)

// stepOf returns the step that notes the high watermarks of a topic. What refers to something else comes before it.
func stepOf(topic string) step {
	switch topic {
	case "__consumer_offsets", "__share_group_state", config.TablesTopic:
		return stepGroups
	case "_schemas":
		return stepFinish
	}
	return stepRecords
}

// request and reply travel as JSON.
type request struct {
	Step  step
	Round uint64 `json:",omitzero"`

	Key string `json:",omitzero"` // Of the probe.

	Jobs   []catalog.Job `json:",omitempty"`
	Stamp  catalog.Stamp `json:",omitzero"` // For the names of the packs.
	Budget time.Duration `json:",omitzero"` // After this time, the agent begins no more packs.

	State backupstate.State `json:",omitzero"` // To announce.
	Lost  bool              `json:",omitzero"` // The store has lost the restore point that was announced before.
}

type reply struct {
	Trouble string `json:",omitzero"`

	Notes          []*catalog.Note `json:",omitempty"`
	MetadataOffset int64           `json:",omitzero"`
	Lack           string          `json:",omitzero"` // Names a partition whose tiered records the store lacks.

	Results []catalog.Result `json:",omitempty"`
}

// Agent is a broker's part of the backup. Any goroutine may call it. It has no goroutine of its own.
type Agent struct {
	cfg     Config
	started time.Time

	// round has the one round that is under way. The lock is held during a step, to keep the steps in order.
	round struct {
		sync.Mutex
		id    uint64
		notes []noting
		quiet bool // The hold has drained.
	}
	mu struct {
		sync.Mutex
		whole     time.Time // When the cluster was last as the newest consistent restore point has it, or the start.
		known     bool
		trouble   string
		announced time.Time
	}
}

// noting is a note that is being taken.
type noting struct {
	*catalog.Note
	replica *replica.Partition
}

// NewAgent returns an agent that waits for a leader.
func NewAgent(cfg Config) *Agent {
	a := &Agent{cfg: cfg, started: time.Now()}
	a.mu.whole, a.mu.announced = a.started, a.started
	return a
}

// ServeStep runs the request of a Leader, and returns the reply.
func (a *Agent) ServeStep(ctx context.Context, message []byte) []byte {
	var q request
	var r reply
	err := json.Unmarshal(message, &q)
	switch {
	case err != nil:
	case q.Step == stepProbe:
		err = a.findProbe(ctx, q.Key)
	case q.Step == stepUpload:
		r.Results, err = a.upload(ctx, q)
	case q.Step == stepAnnounce:
		a.setState(q.State, q.Lost)
	default:
		r, err = a.note(ctx, q)
	}
	if err != nil {
		r.Trouble = fmt.Sprintf("broker %d: %v", a.cfg.NodeID, err)
	}
	return encode(r)
}

func encode(message any) []byte {
	data, err := json.Marshal(message)
	if err != nil {
		panic(fmt.Sprintf("BUG: %T cannot be encoded: %v", message, err))
	}
	return data
}

// note runs a step of a round. After an error the round may go on, but its restore point is not whole.
func (a *Agent) note(ctx context.Context, q request) (r reply, err error) {
	if !a.round.TryLock() { // Only a rival leader sends a step before the last one has ended.
		return r, errRival
	}
	defer a.round.Unlock()
	if q.Step != stepBegin && q.Round != a.round.id {
		return r, errRival
	}
	switch q.Step {
	case stepBegin:
		a.round.id, a.round.quiet = q.Round, false
		return r, a.begin(ctx)
	case stepHold:
		return r, a.hold(ctx)
	case stepGroups, stepRecords:
		a.noteEnds(q.Step)
		return r, nil
	case stepFinish:
		a.noteEnds(q.Step)
		return a.finish()
	}
	return r, fmt.Errorf("this release does not know the step %q", q.Step)
}

var errRival = errors.New("it has restarted, or another broker has started a backup cycle")

func (a *Agent) begin(ctx context.Context) error {
	a.round.notes = nil
	for p := range a.cfg.Replicas.Partitions() {
		if v := p.LeaderAndISR(); v.Role == state.Leader {
			a.round.notes = append(a.round.notes, noting{newNote(p, v.LeaderEpoch), p})
		}
	}
	slices.SortFunc(a.round.notes, func(a, b noting) int { return a.ID.Compare(b.ID) })
	ctx, cancel := context.WithTimeout(ctx, holdLimit)
	defer cancel()
	for _, n := range a.round.notes {
		// A new coordinator may find transactions that have only some of their markers. It must have begun to
		// send the others before the hold, or the hold would keep them back.
		if n.replica.Topic() == TransactionsTopic {
			if err := a.cfg.Transactions.AwaitShard(ctx, n.ID.Index); err != nil {
				return fmt.Errorf("the coordinator of %s-%d is not ready: %w", TransactionsTopic, n.ID.Index, err)
			}
		}
	}
	return nil
}

// newNote notes all but the end. The start comes before the groups' offsets, because a client may delete records as
// soon as it has committed them.
func newNote(p *replica.Partition, epoch int32) *catalog.Note {
	log := p.Log()
	n := &catalog.Note{ID: catalog.ID{Topic: p.TopicID(), Index: p.Index()}, LeaderEpoch: epoch, End: -1}
	for _, e := range log.LocalEpochs() { // Before the start, so that they reach back to it.
		n.Epochs = append(n.Epochs, catalog.EpochStart{Epoch: e.Epoch, Start: e.Start})
	}
	n.LogStart, n.Start = log.StartOffsets() // Together, or a deletion in between would look like tiered records.
	n.Tiered = log.Config().Tiered || n.LogStart < n.Start
	if n.LogStart < n.Start && (len(n.Epochs) == 0 || n.Epochs[0].Start >= n.Start) {
		before := catalog.EpochStart{Epoch: ledger.EpochAt(remote.EpochsForLedger(log.Epochs()), n.Start-1), Start: n.Start - 1}
		n.Epochs = slices.Insert(n.Epochs, 0, before)
	}
	if c, ok := cleaningOf(p); ok {
		n.Compaction = &catalog.Compaction{Cleaning: c, SizeBytes: log.Size()}
	}
	return n
}

// cleaningOf returns false if the replica is not compacted, and never was.
func cleaningOf(p *replica.Partition) (c catalog.Cleaning, ok bool) {
	c.Count, c.Below, ok = p.Log().Cleaning()
	horizon := p.Log().Horizon()
	c.Removals, c.RemovedBelow = horizon.Removals, horizon.Deletions
	return c, ok
}

func (a *Agent) hold(ctx context.Context) error {
	txns := a.cfg.Transactions
	txns.HoldMarkers(time.Now().Add(holdLimit))
	for pause := 250 * time.Microsecond; txns.HoldState() == marker.Draining; pause = min(2*pause, 10*time.Millisecond) {
		if err := retry.Sleep(ctx, pause); err != nil {
			return err
		}
	}
	if a.round.quiet = txns.HoldState() == marker.Quiet; !a.round.quiet {
		return fmt.Errorf("a transaction has waited for its markers for %v; a partition may lack a leader or in-sync replicas", holdLimit)
	}
	return nil
}

// noteEnds notes the high watermarks that belong to a step.
func (a *Agent) noteEnds(s step) {
	for _, n := range a.round.notes {
		if stepOf(n.replica.Topic()) == s {
			stable := n.replica.LastStableOffset() // Before the end, because it only rises.
			if end, err := n.replica.CommittedEnd(n.LeaderEpoch); err == nil {
				n.Stable, n.End = stable, end
			}
		}
	}
}

func (a *Agent) finish() (r reply, err error) {
	if !a.round.quiet || a.cfg.Transactions.HoldState() != marker.Quiet {
		err = fmt.Errorf("the backup cycle took longer than %v", holdLimit)
	}
	a.cfg.Transactions.HoldMarkers(time.Time{})
	for _, n := range a.round.notes {
		if s := n.replica.Tiered().Status(); s.Stall == tiering.StallMissing || errors.Is(s.Err, ledger.ErrDamaged) {
			r.Lack = fmt.Sprintf("a restore would lack records of %s-%d: %v", n.replica.Topic(), n.ID.Index, s.Err)
		}
		if n.End < 0 {
			continue
		}
		if n.replica.Topic() == TransactionsTopic {
			n.Note = &catalog.Note{ID: n.ID, LeaderEpoch: n.LeaderEpoch}
		}
		r.Notes = append(r.Notes, n.Note)
	}
	// The leader compares the notes' epochs with metadata that is at least this new. So it learns of every other
	// leader that may have acted during the round, also of one that this broker has taken over from.
	r.MetadataOffset = a.cfg.Cluster.Image().Offset
	if !a.cfg.Cluster.HasController() {
		err = errors.New("it has no active controller, so it may not know the current leaders")
	}
	a.round.id, a.round.notes = 0, nil
	return r, err
}

func (a *Agent) setState(s backupstate.State, lost bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if lost {
		a.mu.whole, a.mu.known = a.started, false
	}
	if whole := time.Now().Add(-max(s.Age, 0)); s.Known && (!a.mu.known || whole.After(a.mu.whole)) {
		a.mu.whole, a.mu.known = whole, true
	}
	a.mu.trouble, a.mu.announced = s.Trouble, time.Now()
}

// State returns what the leader has last announced.
func (a *Agent) State() backupstate.State {
	a.mu.Lock()
	defer a.mu.Unlock()
	s := backupstate.State{Age: time.Since(a.mu.whole), Known: a.mu.known, Interval: a.cfg.Interval, Trouble: a.mu.trouble}
	if s.Trouble == "" && time.Since(a.mu.announced) > max(3*a.cfg.Interval, 2*objectstore.StallTimeout) {
		s.Trouble = fmt.Sprintf("broker %d should lead the backup, but is not responding; check its log and its moldau.backup.enable", leaderOf(a.cfg.Cluster.Image()))
	}
	return s
}
