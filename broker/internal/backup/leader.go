package backup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"reflect"
	"slices"
	"sync/atomic"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/backup/catalog"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/internal/tagged/backupstate"
	"github.com/moldau-broker/moldau/logstore/remote"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// UploadTimeout is how long the backup leader waits for a broker to answer an upload request. It is far longer than the time that
// the request allows for starting uploads, because the broker finishes each started upload, even on a slow link.
const UploadTimeout = 10 * time.Minute

// maxDiffs limits how many restore points in a row are stored as diffs, which hold only the changes since the previous one. A
// restore must read them all, back to the last full restore point.
const maxDiffs = 360

// Leader takes a restore point in each backup interval while this broker is the live broker with the lowest id. It is not safe for concurrent use.
type Leader struct {
	cfg  Config
	term *term // Nil until this broker has loaded the store as the backup leader.

	consistentAt time.Time // When the newest consistent restore point last matched the cluster; zero if unknown.
	failing      time.Time // When the current series of failed rounds began; zero after a successful round.
	trouble      string    // Why the last round gave no consistent restore point, or empty.
	tieredLoss   string    // Names a partition whose tiered records were missing from the store in the last round.
	warned       time.Time // When the leader last logged that the backup is late; zero if it is not late.

	// lost is set when objects of the newest restore point disappear, and cleared by the next consistent restore point.
	lost bool
	// metRival is true once this leader has found a new restore point of another broker in the store. That is normal the first time,
	// so Round then retries instead of reporting an error. It is reset when this broker stops leading.
	metRival bool

	warnedTiered map[kafkaid.ID]bool // The tiered topics for which leaveOut has logged its warning.
	// probedEpochs has, for each broker, the broker epoch at which it proved that it uses the same store as this leader. A restart
	// changes the epoch, so probeStores then checks the broker again.
	probedEpochs map[int32]int64

	replaced atomic.Pointer[ReplacedError]
	sweeper  sweeper
}

// term is what the backup leader remembers about the object store. The leader discards it when another broker stores a restore point.
type term struct {
	*catalog.Catalog
	// head is the newest restore point that this leader has seen or tried to store. The next one gets a later stamp.
	head catalog.Name
	// last is the previous restore point, against which the next one is stored as a diff. It is nil if this leader has not stored
	// one yet, or cannot rely on it. The next restore point is then stored in full.
	last *catalog.RestorePoint
	full *catalog.RestorePoint // The newest restore point that this leader has stored in full, and not as a diff.
	// chain names the objects that make up the restore point that was last stored or loaded: a full restore point, then its diffs.
	// As long as these objects exist, no cleanup deletes the uploaded batches that Catalog refers to.
	chain    []catalog.Name
	metadata *catalog.Metadata
	offset   int64 // The metadata log offset up to which the field metadata is known to be current.

	// age is the backup's total running time as of the moment aged; ageAt adds the time since. noted is when the brokers read the
	// offsets of the current round. aged and noted come from the monotonic clock.
	age         catalog.Age
	aged, noted time.Time
}

func (t *term) ageAt(at time.Time) catalog.Age {
	age := t.age
	age.RanMs += at.Sub(t.aged).Milliseconds()
	return age
}

// NewLeader returns a leader that has not read the store yet.
func NewLeader(cfg Config) *Leader {
	return &Leader{cfg: cfg, warnedTiered: map[kafkaid.ID]bool{}, probedEpochs: map[int32]int64{}}
}

// Run takes one restore point in each backup interval until ctx is done. It then waits for the background deletion of expired objects.
func (l *Leader) Run(ctx context.Context) {
	defer l.sweeper.done.Wait()
	for {
		began := time.Now()
		if l.Round(ctx) {
			l.runUpkeep(ctx, began.Add(l.cfg.Interval/2))
		}
		if retry.Sleep(ctx, max(l.cfg.Interval-time.Since(began), l.cfg.Interval/10)) != nil {
			return
		}
	}
}

// Round takes a restore point if this broker is the backup leader, and announces the result to all brokers. It
// returns true if it stored a restore point, consistent or not, or if nothing has changed since the last one.
func (l *Leader) Round(ctx context.Context) (stored bool) {
	if leaderOf(l.cfg.Cluster.Image()) != l.cfg.NodeID {
		l.term, l.metRival, l.failing = nil, false, time.Time{}
		l.replaced.Store(nil)
		return false
	}
	if l.failing.IsZero() {
		l.failing = time.Now()
	}
	trouble, err := l.takeRestorePoint(ctx)
	// It is normal at startup and after a change of the backup leader that another broker has stored a restore point. So
	// retry at once the first time. If it happens again, report the error.
	if errors.Is(err, errRivalPoint) && !l.metRival {
		l.metRival = true
		trouble, err = l.takeRestorePoint(ctx)
	}
	if err != nil {
		trouble = err.Error()
	}
	if replaced, ok := errors.AsType[*ReplacedError](err); ok || err == nil {
		l.replaced.Store(replaced)
	}
	if ctx.Err() == nil {
		l.announce(ctx, trouble)
	}
	return err == nil
}

// takeRestorePoint reads the offsets of all partitions, uploads the new records, and stores a restore point. trouble
// says why that restore point is inconsistent, or is empty. An error means that this work did not finish.
func (l *Leader) takeRestorePoint(ctx context.Context) (trouble string, err error) {
	if l.term == nil {
		if err := l.load(ctx); err != nil {
			return "", err
		}
	}
	unshared, err := l.probeStores(ctx)
	if err != nil {
		return "", err
	}
	m := l.observe(ctx, unshared)
	for try := 1; try < 3 && m.trouble != "" && retry.Sleep(ctx, l.cfg.Interval/20) == nil; try++ {
		// Try again at once. A topic creation or a leader change spoils only one attempt, and an attempt makes no call to the store.
		m = l.observe(ctx, unshared)
	}
	if ctx.Err() != nil {
		return "", ctx.Err()
	}
	l.tieredLoss, l.term.noted = m.tieredLoss, m.at
	l.term.Observe(m.wall, m.expected, m.notes, m.trouble)
	l.term.setMetadata(m.image, l.cfg.Cluster)
	for saved, jobs := time.Now(), l.term.Jobs(); len(jobs) > 0 && ctx.Err() == nil; jobs = l.term.Jobs() {
		// The first upload may take hours. Save an inconsistent restore point regularly, so that a restart can resume the upload.
		if time.Since(saved) > 3*l.cfg.Interval {
			if trouble, err = l.save(ctx); err != nil {
				return "", err
			}
			l.announce(ctx, trouble)
			saved = time.Now()
		}
		l.upload(ctx, jobs, l.term.nextStamp(m.wall), l.cfg.Interval)
	}
	return l.save(ctx)
}

// nextStamp returns the generation and time for the name of the next restore point, whose offsets were read at the time noted. The
// result is later than the previous stamp even if the clock was set back.
func (t *term) nextStamp(noted time.Time) catalog.Stamp {
	return catalog.Stamp{Generation: t.head.Generation, Ms: max(noted.UnixMilli(), t.head.Ms+1)}
}

// upload sends each broker its jobs, lets it work for about budget, and adds the results to the catalog. New objects are named with stamp.
func (l *Leader) upload(ctx context.Context, jobs map[int32][]catalog.Job, stamp catalog.Stamp, budget time.Duration) {
	nodes := slices.Sorted(maps.Keys(jobs))
	replies, trouble := l.callAll(ctx, UploadTimeout, nodes, func(node int32) request {
		return request{Step: stepUpload, Jobs: jobs[node], Stamp: stamp, Budget: budget}
	})
	for _, node := range nodes {
		r, answered := replies[node]
		for _, result := range r.Results {
			l.term.Apply(result)
		}
		if !answered || r.Trouble != "" || len(r.Results) == 0 {
			l.term.GiveUp(node, cmp.Or(r.Trouble, trouble, fmt.Sprintf("broker %d uploads nothing", node)))
		}
	}
}

// setMetadata puts a snapshot of im into t.metadata. It keeps the old pointer if nothing changed, so that a diff can omit the metadata.
func (t *term) setMetadata(im *controller.Image, cluster Cluster) {
	voters := cluster.Voters()
	sameVoters := t.metadata != nil && reflect.DeepEqual(voters, t.metadata.Voters)
	if sameVoters && t.offset == im.Offset {
		return
	}
	next := &catalog.Metadata{Offset: im.Offset, Voters: voters}
	for r := range controller.SnapshotRecords(im) {
		next.Records = append(next.Records, r.Value)
	}
	if t.offset = im.Offset; !sameVoters || !slices.EqualFunc(next.Records, t.metadata.Records, bytes.Equal) {
		t.metadata = next
	}
}

// load sets l.term from the store, so that the backup continues from the newest readable restore point that this cluster has stored.
func (l *Leader) load(ctx context.Context) error {
	r := Reader{Store: l.cfg.Store, Tries: 3, Parallel: l.cfg.Parallel}
	listing, err := r.List(ctx, "")
	if err != nil {
		return err
	}
	generation := l.cfg.Cluster.Image().Restored().Generation
	// owner is the generation that the store belongs to. Tiered storage records it too, which helps if somebody has deleted the
	// restore markers in the listing.
	var owner int32
	if err := r.Retry(ctx, func() (err error) { owner, err = remote.NewestGeneration(ctx, r.Store); return err }); err != nil {
		return err
	}
	if owner = max(owner, listing.Generation()); owner < generation && len(listing.Points) > 0 {
		return errNotTakenOver
	}
	if err := checkGeneration(owner, generation); err != nil {
		// err says that a restore has replaced this cluster, and advises undoing the restore. But a new cluster on empty disks also
		// has generation 0, and for it that advice is wrong. So check which of the two this cluster is.
		if newest, ok := listing.Last(); ok && l.Replaced() == nil {
			if point, unread := r.Load(ctx, listing, newest); unread == nil && isOfOtherCluster(point, l.cfg.Cluster.Image()) {
				return errOtherCluster
			}
		}
		return err
	}
	t := &term{Catalog: catalog.New(nil), head: catalog.Name{Stamp: catalog.Stamp{Generation: generation}}}
	if newest, ok := listing.Newest(func(n catalog.Name) bool { return n.Generation == generation }); ok {
		t.head = newest
	}
	for bound := t.head; ; {
		name, ok := listing.Newest(func(n catalog.Name) bool { return n.Generation == generation && n.Ms <= bound.Ms })
		if !ok {
			break
		}
		point, err := r.Load(ctx, listing, name)
		if err == nil && isOfOtherCluster(point, l.cfg.Cluster.Image()) {
			return errOtherCluster
		}
		if err == nil {
			var since time.Time
			if consistent, ok := listing.Newest(func(n catalog.Name) bool { return n.Consistent && n.Generation == generation && n.Ms <= name.Ms }); ok {
				since = listing.Times(time.Now())[consistent]
			}
			if t.Catalog, t.age, t.chain = catalog.New(point), point.Age, listing.Chain(name); since.After(l.consistentAt) && since.Before(time.Now()) {
				l.consistentAt = since
			}
			break
		}
		if !isUnreadable(err) {
			return err
		}
		l.cfg.Logger.Error("a restore point cannot be read, so the backup continues from an older one; run moldau remote verify", slog.Any("err", err), runbook.BackupLate.Attr())
		bound.Ms = listing.Chain(name)[0].Ms - 1
	}
	if older, ok := listing.Last(); ok && older.Generation < generation {
		// Never go below the stamps of the cluster from before the restore. If this cluster's clock is behind them, the names of its
		// restore points then show the difference in Name.AheadMs.
		t.head.Ms = older.Ms
		if t.age, err = inheritAge(ctx, r, older); err != nil {
			return err
		}
	}
	l.term, t.aged = t, time.Now()
	return nil
}

// inheritAge returns how long the backup had run at the named restore point from before a restore. The restored cluster
// counts on from that age. If the restore point is unreadable, the age starts at zero, which only delays expiry.
func inheritAge(ctx context.Context, r Reader, name catalog.Name) (catalog.Age, error) {
	o, err := r.readObject(ctx, name)
	switch {
	case isUnreadable(err):
		return catalog.Age{}, nil
	case err != nil:
		return catalog.Age{}, err
	}
	return catalog.Age{RanMs: o.Age.RanMs}, nil
}

var errOtherCluster = errors.New("the store has the backup of an earlier cluster with this id, and this cluster started " +
	"with empty disks; stop it, move its directories away and run moldau restore, or give moldau.remote.url another " +
	"prefix")

var errNotTakenOver = errors.New("this cluster was restored from another store, and the store of moldau.remote.url has the backup of an older " +
	"generation, which may still run; name the store from which it was restored, or another prefix")

// isOfOtherCluster reports whether a restore point comes from another cluster than the one that im describes. That is so if the
// restore point has topics, but shares no topic id and no log directory id with im.
//
// Comparing cluster ids is not enough, because nodes that start on empty disks after a disaster may be given the old id. Such a
// cluster must not continue the backup, because it would expire the only copy of the old records.
func isOfOtherCluster(point *catalog.RestorePoint, im *controller.Image) bool {
	for id := range point.Partitions {
		if _, ok := im.TopicByID(id.Topic); ok {
			return false
		}
	}
	for _, value := range point.Metadata.Records {
		record, _ := metadata.DecodeRecord(value) // Skip a record that cannot be decoded.
		if then, ok := record.(*metadata.RegisterBrokerRecord); ok {
			if now, ok := im.Broker(then.BrokerID); ok && slices.ContainsFunc(now.Dirs, func(d kafkaid.ID) bool { return slices.Contains(then.LogDirs, d) }) {
				return false
			}
		}
	}
	return len(point.Partitions) > 0
}

// A ReplacedError means that the store belongs to a restored copy of this cluster.
type ReplacedError struct{ Ours, Newest int32 }

func (e *ReplacedError) Error() string {
	return fmt.Sprintf("this cluster has been restored elsewhere, as generation %d, so generation %d no longer writes to the store; "+
		"stop this cluster, or keep it with: moldau restore undo %[1]d", e.Newest, e.Ours)
}

// Replaced returns an error if the backup has stopped because the cluster was restored elsewhere, or else nil. Any goroutine may call it.
func (l *Leader) Replaced() *ReplacedError { return l.replaced.Load() }

func checkGeneration(newest, ours int32) error {
	if newest > ours {
		return &ReplacedError{ours, newest}
	}
	return nil
}

// save stores a restore point that lists everything uploaded so far, unless nothing has changed since the last one. The result
// trouble says why the restore point is inconsistent or lacks tiered records, or is empty.
func (l *Leader) save(ctx context.Context) (trouble string, err error) {
	// Check the store even if there is nothing new to save. The backup is reported as up to date below, which is true only if the
	// last restore point still exists.
	if err := l.checkStore(ctx); err != nil {
		return "", err
	}
	l.abandonCorruptChain()
	t := l.term
	point := t.RestorePoint()
	point.IntervalMs = l.cfg.Interval.Milliseconds()
	point.Metadata, point.Name = t.metadata, catalog.Name{Stamp: t.nextStamp(point.Time), Node: l.cfg.NodeID, Consistent: point.Trouble == ""}
	if ahead := point.Name.Ms - point.Time.UnixMilli(); ahead >= 1000 {
		point.Name.AheadMs = ahead
	}
	if point.Age, point.Retention = t.ageAt(t.noted), l.cfg.retention(); point.Name.Consistent && l.tieredLoss == "" {
		point.Name.Keep, point.Age = point.Age.Due(point.Retention, l.cfg.Day.Milliseconds())
	}
	mustBeFull := t.last == nil || point.Name.Keep != "" || !t.full.Covers(point)
	fullIsDue := mustBeFull || point.Age.RanMs-t.full.Age.RanMs > l.cfg.sweepInterval().Milliseconds()
	// After records were deleted, even an idle cluster stores another full restore point. Otherwise the backup would keep those records forever.
	if mustBeFull || !point.SameAs(t.last) || point.Name.Consistent && !t.last.Name.Consistent || fullIsDue && t.full.HasRecordsMissingFrom(point) {
		parent := t.last
		if fullIsDue || len(t.chain) >= maxDiffs {
			parent, point.Name.Full, t.full = nil, true, point
		}
		// Clear t.last until the upload succeeds, so that the next restore point is not a diff against an object that may not exist.
		t.head, t.last = point.Name, nil
		if err := l.cfg.put(ctx, point.Name.Key(), point.Encode(parent)); err != nil {
			return "", err
		}
		if point.Name.Full {
			t.chain = nil
		}
		t.chain = append(t.chain, point.Name)
		t.last, t.age.NextDailyMs, t.age.NextWeeklyMs = point, point.Age.NextDailyMs, point.Age.NextWeeklyMs
	}
	// If tiered records are missing from the store, a restore would lose them. So do not report the backup as up to date, even if it is consistent.
	if point.Name.Consistent && l.tieredLoss == "" {
		l.consistentAt, l.lost = t.noted, false
	}
	return cmp.Or(l.tieredLoss, point.Trouble), nil
}

var errRivalPoint = errors.New("has also stored a restore point; if this repeats, a copy of this cluster is running from cloned disks")

// checkStore verifies that the store is still as this leader left it. It fails if the cluster was restored elsewhere, if another
// broker has added a restore point, or if an object of this leader's latest restore point is gone. Uploaded batches may then have
// been deleted. So checkStore clears l.term, which makes the next round load the state from the store again.
func (l *Leader) checkStore(ctx context.Context) error {
	t := l.term
	from := t.head
	if len(t.chain) > 0 {
		from = t.chain[0]
	}
	found, err := Reader{Store: l.cfg.Store, Tries: 3}.List(ctx, catalog.PointsFolder+from.Stamp.String())
	if err != nil {
		return err
	}
	rival, hasRival := found.Newest(func(n catalog.Name) bool { return n.Key() > t.head.Key() })
	missing := slices.IndexFunc(t.chain, func(n catalog.Name) bool { _, ok := found.Stored[n]; return !ok })
	switch err = checkGeneration(found.Generation(), t.head.Generation); {
	case err != nil:
	case hasRival:
		err = fmt.Errorf("broker %d %w", rival.Node, errRivalPoint)
	case missing >= 0:
		l.cfg.Logger.Error("the store has lost restore points; the records are being uploaded again. Check that no lifecycle rule or person deletes objects",
			slog.String("first", t.chain[missing].Key()), runbook.BackupLate.Attr())
		l.onLoss()
		err = fmt.Errorf("the store has lost %s", t.chain[missing].Key())
	default:
		return nil
	}
	l.term = nil
	return err
}

// onLoss handles lost or corrupt objects. It marks the backup's age as unknown, and has the store listed more often, to find further losses.
func (l *Leader) onLoss() {
	l.consistentAt, l.lost, l.sweeper.shortInterval = time.Time{}, true, l.cfg.Interval
}

// announce sends the backup's status to all brokers. trouble says why this round gave no consistent restore point, or is empty.
// announce logs it only once the backup is late, because a leader change, compaction or retention can make any single round fail.
func (l *Leader) announce(ctx context.Context, trouble string) {
	s := backupstate.State{Age: time.Since(l.consistentAt), Known: !l.consistentAt.IsZero(), Trouble: trouble}
	// Measure from the first failed round, because a new leader may not know the age of the newest restore point.
	isLate := backupstate.State{Age: time.Since(l.failing), Interval: l.cfg.Interval}.IsLate()
	// Log at once if a restored cluster has taken over the store, because that does not heal by itself.
	lasts := isLate || l.Replaced() != nil
	switch {
	case trouble != "" && lasts && (l.warned.IsZero() || time.Since(l.warned) > 10*time.Minute):
		l.cfg.Logger.Error("the backup has no new consistent restore point, so the potential data loss is growing", slog.String("reason", trouble), slog.Time("newest", l.consistentAt),
			runbook.BackupLate.Attr())
		l.warned = time.Now()
	case trouble == "" && !l.warned.IsZero():
		l.cfg.Logger.Info("the backup has consistent restore points again")
		l.warned = time.Time{}
	}
	if l.trouble = trouble; trouble != "" {
		l.cfg.Metrics.FailedRounds.Inc()
	} else {
		l.failing = time.Time{}
	}
	l.callAll(ctx, stepTimeout, liveBrokers(l.cfg.Cluster.Image()), func(int32) request { return request{Step: stepAnnounce, State: s, Lost: l.lost} })
}
