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
	"github.com/moldau-broker/moldau/broker/internal/replica/reads"
	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/broker/internal/replica/tiering"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/coordinator/txn/marker"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/tagged/backupstate"
	"github.com/moldau-broker/moldau/logstore/remote"
	"github.com/moldau-broker/moldau/logstore/remote/manifest"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// Config holds the settings and dependencies of an Agent and a Leader. Each field is required, unless its comment says otherwise.
type Config struct {
	NodeID              int32
	Store               objectstore.Store
	Interval, Retention time.Duration // moldau.backup.interval.ms and moldau.backup.retention.ms.
	// DailyRetention and WeeklyRetention say how long daily and weekly restore points are kept; 0 disables that kind. Day is the
	// time between two daily restore points.
	DailyRetention, WeeklyRetention, Day time.Duration
	// IsLeftOut reports whether the settings exclude a topic from the backup. It may be nil.
	IsLeftOut func(topic string) bool
	// WallClock supplies the times that restore points show to users. Expiry does not depend on it.
	WallClock func() time.Time
	Limits    catalog.Limits
	// Parallel limits the concurrent calls to the store. A broker holds up to Parallel+1 packs (objects with record batches) in memory.
	Parallel int
	Logger   *slog.Logger
	Metrics  *Metrics
	// Random supplies the ids of backup rounds, and makes the names of uploaded objects unique. It must be safe for concurrent use.
	Random func() uint64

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

// Cluster gives the backup access to the cluster metadata and to the other brokers.
type Cluster interface {
	// Image returns the newest metadata.
	Image() *controller.Image
	// HasController reports whether this broker has heard from an active controller lately.
	HasController() bool
	// Voters returns the voters of a dynamic quorum, or nil if controller.quorum.voters lists them.
	Voters() []metadata.VoterNode
	// Call sends a request to the given broker, which may be this one, and returns the result of that broker's Agent.ServeStep.
	Call(ctx context.Context, node int32, request []byte) (reply []byte, err error)
}

// TransactionsTopic holds the state of the transaction coordinators. The backup skips its records, because a restore ends all
// transactions and fences their producers.
const TransactionsTopic = "__transaction_state"

// holdLimit is the longest time that the backup may delay transaction markers while it reads offsets. It usually needs a few milliseconds.
const holdLimit = time.Second

// A step is the kind of a request from the backup leader to a broker. The first five read the offsets for a restore point; see doc.go.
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

// stepOf returns the step of a backup round in which brokers read a topic's high watermarks. They read the topics with group offsets first,
// then ordinary topics, then _schemas. So a restore point has the records for each committed offset, and the schema for each record.
func stepOf(topic string) step {
	switch topic {
	case "__consumer_offsets", "__share_group_state", config.TablesTopic:
		return stepGroups
	case "_schemas":
		return stepFinish
	}
	return stepRecords
}

// A request carries one step from the backup leader to an agent. Requests and replies are encoded as JSON.
type request struct {
	Step  step
	Round uint64 `json:",omitzero"`

	Key string `json:",omitzero"` // For stepProbe: the key of a test object, which the broker must find in its own store.

	Jobs   []catalog.Job `json:",omitempty"`
	Stamp  catalog.Stamp `json:",omitzero"` // For stepUpload: the prefix for the names of the uploaded objects.
	Budget time.Duration `json:",omitzero"` // For stepUpload: how long the broker may keep starting uploads.

	State backupstate.State `json:",omitzero"` // The status of the backup, for stepAnnounce.
	Lost  bool              `json:",omitzero"` // For stepAnnounce: the store has lost objects, so forget the last reported age.
}

type reply struct {
	Trouble string `json:",omitzero"`

	Notes          []*catalog.Note `json:",omitempty"`
	MetadataOffset int64           `json:",omitzero"`
	Lack           string          `json:",omitzero"` // Names a partition whose tiered records are missing from the store.

	Results []catalog.Result `json:",omitempty"`
}

// An Agent runs the backup leader's requests on one broker. It is safe for concurrent use, and starts no goroutine that
// outlives a request.
type Agent struct {
	cfg     Config
	started time.Time

	// round is this broker's state for the restore point that is being taken. Each step locks it, so that steps cannot overlap.
	round struct {
		sync.Mutex
		id    uint64
		notes []pendingNote
		quiet bool // True once every transaction that ended before stepHold has written all its markers.
	}
	mu struct {
		sync.Mutex
		consistentAt time.Time // When the newest consistent restore point last matched the cluster. The startup time if known is false.
		known        bool
		trouble      string
		announced    time.Time
	}
}

// pendingNote holds the offsets that the current backup round has read so far from a replica that this broker leads.
type pendingNote struct {
	*catalog.Note
	replica *replica.Partition
}

// NewAgent returns an idle agent.
func NewAgent(cfg Config) *Agent {
	a := &Agent{cfg: cfg, started: time.Now()}
	a.mu.consistentAt, a.mu.announced = a.started, a.started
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

// note runs one of the five steps, stepBegin to stepFinish, in which this broker reads the offsets for a restore point. After an
// error the backup leader may continue with the next step, but the restore point is inconsistent.
func (a *Agent) note(ctx context.Context, q request) (r reply, err error) {
	if !a.round.TryLock() { // Steps overlap only if two brokers act as the backup leader.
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
			a.round.notes = append(a.round.notes, pendingNote{newNote(p, v.LeaderEpoch), p})
		}
	}
	slices.SortFunc(a.round.notes, func(a, b pendingNote) int { return a.ID.Compare(b.ID) })
	ctx, cancel := context.WithTimeout(ctx, holdLimit)
	defer cancel()
	for _, n := range a.round.notes {
		// A transaction coordinator that is still loading may find transactions with only some of their markers. Wait until it
		// has begun to send the missing markers, because the next step (stepHold) delays all markers that are not under way yet.
		if n.replica.Topic() == TransactionsTopic {
			if err := a.cfg.Transactions.AwaitShard(ctx, n.ID.Index); err != nil {
				return fmt.Errorf("the coordinator of %s-%d is not ready: %w", TransactionsTopic, n.ID.Index, err)
			}
		}
	}
	return nil
}

// newNote reads a partition's state for a restore point, except for its end offset. The start offset must be read now,
// before the groups' committed offsets, because a client may delete records as soon as it has committed their offsets.
func newNote(p *replica.Partition, epoch int32) *catalog.Note {
	log := p.Log()
	n := &catalog.Note{ID: catalog.ID{Topic: p.ID().TopicID, Index: p.Index()}, LeaderEpoch: epoch, End: -1}
	// Read the epochs before the start offset. Otherwise a deletion in between could remove the epoch of that offset.
	for _, e := range log.LocalEpochs() {
		n.Epochs = append(n.Epochs, catalog.EpochStart{Epoch: e.Epoch, Start: e.Start})
	}
	// Read both offsets in one call. Otherwise a deletion in between could leave LogStart below Start, as in a tiered log.
	n.LogStart, n.Start = log.StartOffsets()
	n.Tiered = log.Config().Tiered || n.LogStart < n.Start
	if n.LogStart < n.Start && (len(n.Epochs) == 0 || n.Epochs[0].Start >= n.Start) {
		before := catalog.EpochStart{Epoch: manifest.EpochAt(remote.EpochsForManifest(log.Epochs()), n.Start-1), Start: n.Start - 1}
		n.Epochs = slices.Insert(n.Epochs, 0, before)
	}
	for _, txn := range log.OpenTransactions() {
		n.OpenTxns = append(n.OpenTxns, catalog.OpenTxn{ProducerID: txn.ProducerID, Epoch: txn.Epoch, First: txn.TxnFirst})
	}
	if c, ok := cleaningOf(p); ok {
		n.Compaction = &catalog.Compaction{Cleaning: c, SizeBytes: log.Size()}
	}
	return n
}

// cleaningOf returns the log cleaner's progress on a replica. ok is false if the log is not compacted and never was.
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

func (a *Agent) noteEnds(s step) {
	for _, n := range a.round.notes {
		if stepOf(n.replica.Topic()) == s {
			// Read the last stable offset before the high watermark, so that it cannot be the higher of the two.
			stable := reads.LastStableOffset(n.replica)
			if end, err := reads.CommittedEnd(n.replica, n.LeaderEpoch); err == nil {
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
		if s := n.replica.Tiered().Status(); s.Stall == tiering.StallMissing || errors.Is(s.Err, manifest.ErrCorrupt) {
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
	// The backup leader waits until its own metadata reaches this offset, and then compares the leader epochs in r.Notes
	// with that metadata. So it detects every partition whose leader changed while the brokers read the offsets.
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
		a.mu.consistentAt, a.mu.known = a.started, false
	}
	if consistent := time.Now().Add(-max(s.Age, 0)); s.Known && (!a.mu.known || consistent.After(a.mu.consistentAt)) {
		a.mu.consistentAt, a.mu.known = consistent, true
	}
	a.mu.trouble, a.mu.announced = s.Trouble, time.Now()
}

// State returns the status that the backup leader last announced, or says that the leader has stopped responding.
func (a *Agent) State() backupstate.State {
	a.mu.Lock()
	defer a.mu.Unlock()
	s := backupstate.State{Age: time.Since(a.mu.consistentAt), Known: a.mu.known, Interval: a.cfg.Interval, Trouble: a.mu.trouble}
	if s.Trouble == "" && time.Since(a.mu.announced) > max(3*a.cfg.Interval, 2*objectstore.StallTimeout) {
		s.Trouble = fmt.Sprintf("broker %d should lead the backup, but is not responding; check its log and its moldau.backup.enable", leaderOf(a.cfg.Cluster.Image()))
	}
	return s
}
