package mirror

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/plugin/mirror/internal/plan"
	"github.com/moldau-broker/moldau/protocol/config"
)

const (
	// confirmTime is how long an idle leader needs to finish one fetch and send another. Group offsets are committed only after such a new fetch.
	confirmTime = 600 * time.Millisecond
	pollTimeout = time.Minute
	// lossPatience is how long `promote --source-is-lost` waits for a running planned promotion or recopy before it cancels that command.
	lossPatience = 15 * time.Second
)

// The kinds of records in __moldau_mirrors. The kind is the first part of a record's key.
const (
	specKind, topicKind, groupKind, shareCopiesKind = "source", "topic", "group", "share-copies"
	aclsKind, adoptedKind, ownIDsKind               = "made-acls", "adopted-acls", "own-ids"
	warningsKind, lossMarkKind                      = "doubts", "loss-mark"
)

// A runner does the mirror coordinator's work for one source cluster.
type runner struct {
	*term

	name    string
	log     *slog.Logger
	summary atomic.Pointer[mirrorstate.Source] // The source's status without its partitions. Goroutines that do not hold turn read it.
	// confirmed has the high watermarks that the source last confirmed, for goroutines that do not hold turn.
	confirmed atomic.Pointer[plan.Confirmed]
	// endPoll cancels the running step of the periodic work, so that a command does not wait behind a request to a source that is gone.
	endPoll atomic.Pointer[context.CancelFunc]
	// endCommand cancels the latest long-running command, which is a planned promotion or a recopy.
	endCommand atomic.Pointer[context.CancelCauseFunc]
	waiting    atomic.Int32  // The number of commands that wait for turn.
	turn       chan struct{} // Holds a value while a command or the periodic work runs. It guards the fields below.

	// These fields are stored in __moldau_mirrors.
	spec      plan.Spec
	isStarted bool
	topics    map[string]*plan.Topic
	groups    *plan.Groups
	warnings  plan.FailoverWarnings
	acls      []client.ACL // The local ACLs that the mirror has created.
	adopted   []client.ACL // The local ACLs that this cluster shared with the new primary at a failover; see plan.AdoptACLs.
	ownIDs    []string     // All ids that this cluster has had. Each restore gives it a new one.
	// lossMark is the last value of host.Metadata.LossMark for __moldau_mirrors that the coordinator has handled. A higher value
	// means that the topic has lost records since, so the stored state may be outdated.
	lossMark int64

	source         *client.Client // The client of the source, or nil while disconnected.
	seen           map[string]plan.SourceTopic
	leftBehind     []string // The source's topics that appeared after the mirror had ended.
	unwatched      error    // Why the last check of the source for writes to promoted topics has failed.
	rounds         plan.Rounds
	roundNumber    int
	storedRound    time.Time
	storedWarnings []plan.FailoverWarning
	areEpochsDue   bool              // The next poll must call findBeyondEpoch.
	areOrphansDue  bool              // The next poll must call findOrphans.
	listed         map[string]string // The state of each group at the source that --groups matches.
	// settings has, by topic, the source's settings that the mirror copies. A value is nil if the source does not reveal that topic's settings.
	settings       map[string]map[string]string
	reverseMirrors map[string]bool // The source's topics that mirror this cluster.
	// unclearReverseMirrors has the source's topics that seem to mirror this cluster, but may have records that this cluster lacks.
	// Either this cluster was restored since, or a failed failover has left it without the original topic. Such a topic is reported
	// as not mirrored until the operator decides what to do.
	unclearReverseMirrors map[string]bool
	setsRetention         map[string]bool // The source's topics that had their own retention.ms at the last poll.
	chained               map[string]bool // The source's topics that are themselves mirrors of a third cluster, or of this one before its restore.
	slowAt                time.Time
	heldBy                string
	heldFor               time.Duration
	behindCleaner         []string             // The groups whose offsets lie in compacted records; see plan.Groups.BehindCompaction.
	problems              map[string]string    // The present problem of each kind of work, such as "topics" or "acls".
	failingSince          map[string]time.Time // When each entry of problems first appeared.
	warned                string
}

func newRunner(t *term, name string) *runner {
	r := &runner{
		term: t, name: name, log: t.node.Logger.With(slog.String("source", name)), turn: make(chan struct{}, 1),
		topics: map[string]*plan.Topic{}, groups: plan.NewGroups(time.Duration(t.node.Settings.Int("offsets.retention.minutes")) * time.Minute), settings: map[string]map[string]string{}, problems: map[string]string{},
		reverseMirrors: map[string]bool{}, unclearReverseMirrors: map[string]bool{}, chained: map[string]bool{}, setsRetention: map[string]bool{},
		failingSince: map[string]time.Time{},
	}
	r.summary.Store(&mirrorstate.Source{Name: name})
	r.confirmed.Store(new(plan.Confirmed))
	return r
}

func (r *runner) key(kind, name string) string { return kind + "/" + r.name + "/" + name }

// load applies one record of __moldau_mirrors to the runner's state. It ignores unknown kinds, which a later release may have written.
func (r *runner) load(kind, name string, value []byte) error {
	switch kind {
	case specKind:
		r.isStarted = true
		err := json.Unmarshal(value, &r.spec)
		if r.spec.Lacking != "" {
			r.problems["records"] = r.spec.Lacking
		}
		return err
	case topicKind:
		r.topics[name] = new(plan.Topic)
		return json.Unmarshal(value, r.topics[name])
	case groupKind:
		group := plan.Group{}
		r.groups.ByName[name] = group
		return json.Unmarshal(value, &group)
	case shareCopiesKind:
		group := plan.Group{}
		r.groups.ShareCopies.ByName[name] = group
		return json.Unmarshal(value, &group)
	case warningsKind:
		err := json.Unmarshal(value, &r.storedWarnings)
		r.warnings = plan.LoadFailoverWarnings(r.storedWarnings)
		return err
	case aclsKind:
		return loadACLs(&r.acls, value)
	case adoptedKind:
		return loadACLs(&r.adopted, value)
	case ownIDsKind:
		return json.Unmarshal(value, &r.ownIDs)
	case lossMarkKind:
		return json.Unmarshal(value, &r.lossMark)
	}
	return nil
}

func (r *runner) storeSpec(spec plan.Spec) error {
	r.spec, r.isStarted, r.storedRound = spec, true, spec.LastRound
	return r.store(map[string]any{r.key(specKind, ""): spec})
}

func (r *runner) storeTopics(names []string) error {
	values := map[string]any{}
	for _, name := range names {
		if values[r.key(topicKind, name)] = nil; r.topics[name] != nil {
			values[r.key(topicKind, name)] = r.topics[name]
		}
	}
	return r.store(values)
}

// storeGroups stores the groups that have changed. It stores the copies of share groups first, because they replace dropped positions.
func (r *runner) storeGroups() error {
	store := func(kind string, groups map[string]plan.Group, changed map[string]bool) error {
		values := map[string]any{}
		for name := range changed {
			if values[r.key(kind, name)] = nil; groups[name] != nil {
				values[r.key(kind, name)] = groups[name]
			}
		}
		clear(changed)
		return r.store(values)
	}
	if err := store(shareCopiesKind, r.groups.ShareCopies.ByName, r.groups.ShareCopies.Changed); err != nil {
		return err
	}
	return store(groupKind, r.groups.ByName, r.groups.Changed)
}

func (r *runner) storeFailoverWarnings() error {
	now := r.warnings.Stored()
	if slices.Equal(now, r.storedWarnings) {
		return nil
	}
	r.storedWarnings = now
	return r.store(map[string]any{r.key(warningsKind, ""): now})
}

func (r *runner) localTopics() map[string]plan.LocalTopic {
	local := map[string]plan.LocalTopic{}
	for t := range r.node.Metadata().Topics() {
		local[t.Name] = plan.LocalTopic{ID: t.ID, Partitions: t.Partitions, Replicas: t.Replicas, Link: config.ParseMirrorLink(t.Overrides[config.Mirror]), Settings: t.Overrides}
	}
	return local
}

// world returns the topics of this cluster as they are now, and the source's topics as they were last seen.
func (r *runner) world() plan.World {
	return plan.World{Name: r.name, Spec: r.spec, Source: r.seen, Local: r.localTopics(), Topics: r.topics, ReverseMirrors: r.reverseMirrors}
}

func (r *runner) connect() (err error) {
	if r.source == nil {
		r.source, err = r.connectToSource(r.name)
	}
	return err
}

// disconnect closes the client of the source. The next poll connects again, and rereads the source's properties file.
func (r *runner) disconnect() {
	if r.source != nil {
		r.source.Close()
		r.source = nil
	}
}

func (r *runner) run() {
	// Collect the local leaders' reports before the first poll of the source, which may hang. After a power cut, only the leaders
	// know that records were lost, and they would forget it in a restart.
	r.work(r.finish, "cluster")
	for r.life.Err() == nil {
		began := time.Now()
		r.work(r.pollIfNeeded, "source")
		_ = retry.Sleep(r.life, min(confirmTime, r.interval/2))
		r.work(r.finish, "cluster")
		_ = retry.Sleep(r.life, max(r.interval-time.Since(began), r.interval/4))
	}
}

// work runs one step of the periodic work, and records its error under subject. It skips the step if a command is waiting.
func (r *runner) work(do func(context.Context) error, subject string) {
	select {
	case r.turn <- struct{}{}:
		defer func() { <-r.turn }()
	case <-r.life.Done():
		return
	}
	ctx, cancel := context.WithCancel(r.life)
	defer cancel()
	if r.endPoll.Store(&cancel); r.waiting.Load() > 0 || !r.isStarted {
		return
	}
	limited, stop := context.WithTimeout(ctx, pollTimeout)
	defer stop()
	err := do(limited)
	if ctx.Err() != nil {
		return
	}
	if subject == "cluster" && client.IsLoginError(err) { // Restart the coordinator, so that it logs in with the node's new password.
		r.end(err)
	}
	r.setProblem(subject, err)
	r.publish()
}

// setProblem sets or clears the error that the status shows for a subject, such as "topics" or "acls". It logs an error once if it persists.
func (r *runner) setProblem(subject string, err error) {
	was, had := r.problems[subject]
	switch {
	case err == nil:
		delete(r.problems, subject)
		delete(r.failingSince, subject)
	case errors.Is(err, errTermEnded):
	default:
		if !had && subject != "records" { // The status shows missing records as a problem at once, because waiting does not fix them.
			r.failingSince[subject] = time.Now()
		}
		if r.problems[subject] = err.Error(); was == err.Error() && r.warned != was && r.hasOutlastedFailover(subject) {
			r.warned = was
			r.log.Warn("a mirror task failed; retrying", slog.Any("err", err), runbook.MirrorStopped.Attr())
		}
	}
}

// hasOutlastedFailover reports whether a problem has lasted longer than a leader election in either cluster would explain.
func (r *runner) hasOutlastedFailover(subject string) bool {
	return time.Since(r.failingSince[subject]) >= mirrorstate.FailoverTime
}

// takeTurn gives the caller exclusive use of the runner. It cancels the periodic work, and waits for earlier commands.
func (r *runner) takeTurn(ctx context.Context) (release func(), _ error) {
	r.waiting.Add(1)
	defer r.waiting.Add(-1)
	if cancel := r.endPoll.Load(); cancel != nil {
		(*cancel)()
	}
	select {
	case r.turn <- struct{}{}:
		return func() { r.publish(); <-r.turn }, nil
	case <-ctx.Done():
		return nil, errors.New("another command is still running")
	}
}

var errGaveWay = errors.New("this command was stopped, because promote --source-is-lost has waited for it; see: moldau mirror status")

// takeTurnAfterLoss is takeTurn for `promote --source-is-lost`. With --apply, it cancels a long-running command after lossPatience,
// because that command may be waiting for the lost source.
func (r *runner) takeTurnAfterLoss(ctx context.Context, applies bool) (release func(), err error) {
	for {
		waiting, stop := context.WithTimeout(ctx, lossPatience)
		release, err = r.takeTurn(waiting)
		if stop(); err == nil || ctx.Err() != nil {
			return release, err
		}
		if !applies {
			return nil, fmt.Errorf("%w; wait for it, or add --apply, which stops a planned promotion or a recopy", err)
		}
		if cancel := r.endCommand.Load(); cancel != nil {
			(*cancel)(errGaveWay)
		}
	}
}
