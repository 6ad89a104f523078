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
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// UploadTimeout is how long a leader waits for the uploads of one request. On a slow link, the packs that have begun
// need much longer than the request's budget. A store or a broker that does not answer fails earlier.
const UploadTimeout = 10 * time.Minute

// maxDiffs limits the restore points between two full ones, because a restore reads them all.
const maxDiffs = 360

// Leader runs the rounds while this broker is the live one with the lowest id. Only one goroutine at a time may call it.
type Leader struct {
	cfg  Config
	term *term // Nil until the leader has read the store, and after it has lost its role.

	whole   time.Time // When the cluster was last as the newest consistent restore point has it; zero if unknown.
	failing time.Time // When the first round began that has not given a consistent restore point yet; zero between good rounds.
	trouble string    // Of the last round.
	lack    string    // See moment.
	warned  time.Time // When a trouble was last logged; zero if all is well.

	// lost is true from when the store has lost objects of the newest restore point until it has a consistent restore point again.
	lost bool
	// metRival is true once another broker's restore point has ended a round, until this broker loses its role.
	metRival bool

	keptIn  map[[16]byte]bool // The topics that leaveOut has warned of.
	sharing map[int32]int64   // The epochs of the brokers that have seen a probe.

	replaced atomic.Pointer[ReplacedError]
	sweeper  sweeper
}

// term is what a leader knows as long as no other broker writes restore points.
type term struct {
	*catalog.Catalog
	// head is the newest name that this leader has seen or tried to store. The next restore point follows it.
	head catalog.Name
	// last is the restore point named head, if this leader has stored it. If it is nil, the next restore point is a full one.
	last *catalog.RestorePoint
	full *catalog.RestorePoint // The full restore point that last builds on.
	// chain has the objects of the restore point that was last stored or read. While they are in the store, no sweep deletes the
	// packs that the catalog names.
	chain    []catalog.Name
	metadata *catalog.Metadata
	offset   int64 // The offset of the image that metadata was last compared with.

	// age was that of the backup at the time aged. noted is the time of this round. Only the monotonic parts count.
	age         catalog.Age
	aged, noted time.Time
}

// ageAt returns the age of the backup at a reading of the monotonic clock.
func (t *term) ageAt(at time.Time) catalog.Age {
	age := t.age
	age.RanMs += at.Sub(t.aged).Milliseconds()
	return age
}

// NewLeader returns a leader that has not read the store yet.
func NewLeader(cfg Config) *Leader {
	return &Leader{cfg: cfg, keptIn: map[[16]byte]bool{}, sharing: map[int32]int64{}}
}

// Run runs a round in each interval, until ctx is done. It waits for the sweep that it may have begun.
func (l *Leader) Run(ctx context.Context) {
	defer l.sweeper.wait()
	for {
		began := time.Now()
		if l.Round(ctx) {
			l.keepUp(ctx, began.Add(l.cfg.Interval/2))
		}
		if retry.Sleep(ctx, max(l.cfg.Interval-time.Since(began), l.cfg.Interval/10)) != nil {
			return
		}
	}
}

// Round takes a restore point if this broker leads the backup, and tells all brokers the result. It reports whether the store has
// all that the catalog has.
func (l *Leader) Round(ctx context.Context) (stored bool) {
	if leaderOf(l.cfg.Cluster.Image()) != l.cfg.NodeID {
		l.term, l.metRival, l.failing = nil, false, time.Time{}
		l.replaced.Store(nil)
		return false
	}
	if l.failing.IsZero() {
		l.failing = time.Now()
	}
	trouble, err := l.point(ctx)
	// Brokers that start together may each take a first restore point, and an earlier leader may end its round late. That must not
	// cost an interval. A rival that comes again is a trouble.
	if errors.Is(err, errRivalPoint) && !l.metRival {
		l.metRival = true
		trouble, err = l.point(ctx)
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

// restore point runs a round. trouble says why its restore point is loose. After an error, no restore point was stored.
func (l *Leader) point(ctx context.Context) (trouble string, err error) {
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
		m = l.observe(ctx, unshared) // A new topic or leader spoils only one try, and a try costs no request to the store.
	}
	if ctx.Err() != nil {
		return "", ctx.Err()
	}
	l.lack, l.term.noted = m.lack, m.at
	l.term.Observe(m.wall, m.expected, m.notes, m.trouble)
	l.term.setMetadata(m.image, l.cfg.Cluster)
	for saved, jobs := time.Now(), l.term.Jobs(); len(jobs) > 0 && ctx.Err() == nil; jobs = l.term.Jobs() {
		// A first upload may take hours. An inconsistent restore point now and then keeps it from beginning anew after a restart.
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

// nextStamp returns the stamp of the next restore point, whose offsets were noted at the given time.
func (t *term) nextStamp(noted time.Time) catalog.Stamp {
	return catalog.Stamp{Generation: t.head.Generation, Ms: max(noted.UnixMilli(), t.head.Ms+1)}
}

// upload has each broker work on its jobs for about the given time, and applies the results.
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

// setMetadata takes a snapshot of an image. It keeps the old one if nothing has changed, so that no restore point repeats it.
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

// load continues the newest restore point of this generation that can be read.
func (l *Leader) load(ctx context.Context) error {
	r := Reader{Store: l.cfg.Store, Tries: 3, Parallel: l.cfg.Parallel}
	listing, err := r.List(ctx, "")
	if err != nil {
		return err
	}
	generation := l.cfg.Cluster.Image().Restored().Generation
	var owner int32 // The marks among the restore points may have been deleted.
	if err := r.Retry(ctx, func() (err error) { owner, err = remote.NewestGeneration(ctx, r.Store); return err }); err != nil {
		return err
	}
	if owner = max(owner, listing.Generation()); owner < generation && len(listing.Points) > 0 {
		return errNotTakenOver
	}
	if err := checkGeneration(owner, generation); err != nil {
		// A cluster on empty disks has the generation 0, too. It must not get the advice to undo the restore.
		if newest, ok := listing.Newest(func(catalog.Name) bool { return true }); ok && l.Replaced() == nil {
			if point, unread := r.Load(ctx, listing, newest); unread == nil && isStranger(point, l.cfg.Cluster.Image()) {
				return errStranger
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
		if err == nil && isStranger(point, l.cfg.Cluster.Image()) {
			return errStranger
		}
		if err == nil {
			var since time.Time
			if whole, ok := listing.Newest(func(n catalog.Name) bool { return n.Consistent && n.Generation == generation && n.Ms <= name.Ms }); ok {
				since = listing.Times(time.Now())[whole]
			}
			if t.Catalog, t.age, t.chain = catalog.New(point), point.Age, listing.Chain(name); since.After(l.whole) && since.Before(time.Now()) {
				l.whole = since
			}
			break
		}
		if !isUnreadable(err) {
			return err
		}
		l.cfg.Logger.Error("a restore point cannot be read, so the backup continues from an older one; run moldau remote verify", slog.Any("err", err), runbook.BackupLate.Attr())
		bound.Ms = listing.Chain(name)[0].Ms - 1
	}
	if older, ok := listing.Newest(func(catalog.Name) bool { return true }); ok && older.Generation < generation {
		t.head.Ms = older.Ms // So the names show if this cluster's clock is behind.
		if t.age, err = inheritAge(ctx, r, older); err != nil {
			return err
		}
	}
	l.term, t.aged = t, time.Now()
	return nil
}

// inheritAge returns the age with which a restored cluster goes on. Without one, the old restore points only stay longer.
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

var errStranger = errors.New("the store has the backup of an earlier cluster with this id, and this cluster started " +
	"with empty disks; stop it, move its directories away and run moldau restore, or give moldau.remote.url another " +
	"prefix")

var errNotTakenOver = errors.New("this cluster was restored from another store, and the store of moldau.remote.url has the backup of an older " +
	"generation, which may still run; name the store from which it was restored, or another prefix")

// isStranger reports whether a restore point has topics, but shares neither a topic nor a disk with the cluster. Nodes that start
// on empty disks after a disaster may derive the old cluster id. Their restore points would let the only copy of the records expire.
func isStranger(point *catalog.RestorePoint, im *controller.Image) bool {
	for id := range point.Partitions {
		if _, ok := im.TopicByID(id.Topic); ok {
			return false
		}
	}
	for _, value := range point.Metadata.Records {
		record, _ := metadata.DecodeRecord(value) // A record that cannot be read proves nothing.
		if then, ok := record.(*metadata.RegisterBrokerRecord); ok {
			if now, ok := im.Broker(then.BrokerID); ok && slices.ContainsFunc(now.Dirs, func(d [16]byte) bool { return slices.Contains(then.LogDirs, d) }) {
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

// Replaced returns why this broker, as the leader of the backup, writes nothing any more, or nil. Any goroutine may call it.
func (l *Leader) Replaced() *ReplacedError { return l.replaced.Load() }

func checkGeneration(newest, ours int32) error {
	if newest > ours {
		return &ReplacedError{ours, newest}
	}
	return nil
}

// save stores the catalog as a restore point, unless the last restore point says the same.
func (l *Leader) save(ctx context.Context) (trouble string, err error) {
	if err := l.checkStore(ctx); err != nil { // Also without a new restore point, because the age says that the last one is there.
		return "", err
	}
	l.leaveDamagedChain()
	t := l.term
	point := t.RestorePoint()
	point.IntervalMs = l.cfg.Interval.Milliseconds()
	point.Metadata, point.Name = t.metadata, catalog.Name{Stamp: t.nextStamp(point.Time), Node: l.cfg.NodeID, Consistent: point.Trouble == ""}
	if ahead := point.Name.Ms - point.Time.UnixMilli(); ahead >= 1000 {
		point.Name.AheadMs = ahead
	}
	if point.Age, point.Retention = t.ageAt(t.noted), l.cfg.retention(); point.Name.Consistent && l.lack == "" {
		point.Name.Keep, point.Age = point.Age.Due(point.Retention, l.cfg.Day.Milliseconds())
	}
	mustBeFull := t.last == nil || point.Name.Keep != "" || !t.full.Covers(point)
	fullIsDue := mustBeFull || point.Age.RanMs-t.full.Age.RanMs > l.cfg.chore().Milliseconds()
	// An idle cluster stores one more full restore point, because the deleted records of the last one would otherwise stay for good.
	if mustBeFull || !point.SameAs(t.last) || point.Name.Consistent && !t.last.Name.Consistent || fullIsDue && t.full.HasMoreThan(point) {
		parent := t.last
		if fullIsDue || len(t.chain) >= maxDiffs {
			parent, point.Name.Full, t.full = nil, true, point
		}
		t.head, t.last = point.Name, nil // A restore point whose upload fails may exist or not, so it cannot be a parent.
		if err := l.cfg.put(ctx, point.Name.Key(), point.Encode(parent)); err != nil {
			return "", err
		}
		if point.Name.Full {
			t.chain = nil
		}
		t.chain = append(t.chain, point.Name)
		t.last, t.age.NextDailyMs, t.age.NextWeeklyMs = point, point.Age.NextDailyMs, point.Age.NextWeeklyMs
	}
	// A restore point that lacks tiered records keeps its name, because its transactions are whole. But nobody may rely on it.
	if point.Name.Consistent && l.lack == "" {
		l.whole, l.lost = t.noted, false
	}
	return cmp.Or(l.lack, point.Trouble), nil
}

var errRivalPoint = errors.New("has also stored a restore point; if this repeats, a copy of this cluster is running from cloned disks")

// checkStore ends the term if somebody else has stored a newer restore point, or has deleted one that the term builds on. The packs
// that the catalog names may then be gone. It makes one request.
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

// onLoss forgets the age of the backup. The deletion may still go on, so the next sweeps come sooner, and look for lost packs.
func (l *Leader) onLoss() {
	l.whole, l.lost, l.sweeper.hurry = time.Time{}, true, l.cfg.Interval
}

// announce tells all brokers the age of the backup, and logs a trouble that has made the backup late. A few failed
// rounds need nobody: a new leader, compaction or retention can overtake any round, and a later one catches up.
func (l *Leader) announce(ctx context.Context, trouble string) {
	s := backupstate.State{Age: time.Since(l.whole), Known: !l.whole.IsZero(), Trouble: trouble}
	isLate := backupstate.State{Age: time.Since(l.failing), Interval: l.cfg.Interval}.IsLate() // A new leader knows no age.
	lasts := isLate || l.Replaced() != nil                                                     // No later round undoes a restore elsewhere.
	switch {
	case trouble != "" && lasts && (l.warned.IsZero() || time.Since(l.warned) > 10*time.Minute):
		l.cfg.Logger.Error("the backup has no new consistent restore point, so the potential data loss is growing", slog.String("reason", trouble), slog.Time("newest", l.whole),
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
