package operator

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/operator/placement"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/units"
)

const (
	// Few partitions move at a time, so that each ends soon: an interrupt then wastes little, and the old
	// replicas free their disks early.
	maxMovesPerBroker = 16
	maxMoves          = 200
	// The cluster is asked often after a start, because small partitions move in milliseconds.
	minPollPause, maxPollPause = 50 * time.Millisecond, time.Second
)

// Progress says how far the moves of a run are. It includes moves that others have started.
type Progress struct {
	Done, Moves   int   // Partitions.
	Copied, Bytes int64 // Of all new replicas.
}

// mover starts the moves of one run of Apply, a few at a time, and watches them.
type mover struct {
	*Operator

	pending []placement.Move
	// started has the moves that this run has asked for and not seen end. The request may have failed.
	started map[client.TopicPartition]placement.Move
	// stuck has the targets of the moves that wait for a dead broker and cannot be cancelled.
	stuck map[client.TopicPartition][]int32
	// redirected has the stuck moves that this run has given another target. A cancel would leave the dead
	// broker as one more replica, because the controller no longer knows that it was being added.
	redirected map[client.TopicPartition]bool
	finished   Progress
	downSince  map[int32]time.Time
	// offlineSince has the moves whose new replica is offline on a broker that runs.
	offlineSince map[client.TopicPartition]time.Time
	throttle     throttle
	lastRefusal  error // Why the controller has last refused a move.
}

func newMover(o *Operator) *mover {
	return &mover{
		Operator: o, started: map[client.TopicPartition]placement.Move{}, downSince: map[int32]time.Time{},
		redirected: map[client.TopicPartition]bool{},
		throttle:   throttle{cl: o.Client, rate: o.Throttle, keeps: o.KeepRate, written: map[string]bool{}},
	}
}

func partitionOf(m placement.Move) client.TopicPartition {
	return client.TopicPartition{Topic: m.Topic, Partition: m.Partition}
}

// move starts the moves, and returns when no partition of the cluster is moving, except those in m.stuck. It
// skips the moves that no longer fit the cluster, so the caller must plan again.
func (m *mover) move(ctx context.Context, moves []placement.Move) error {
	m.pending = slices.Clone(moves)
	for pause := minPollPause; ; pause = min(pause*3/2, maxPollPause) {
		before, busy := len(m.pending), false
		if err := m.retry(ctx, func() (err error) { busy, err = m.poll(ctx); return err }); err != nil || !busy {
			return err
		}
		if len(m.pending) < before {
			pause = minPollPause
		}
		if err := retry.Sleep(ctx, pause); err != nil {
			return err
		}
	}
}

// view is what one poll knows of the cluster.
type view struct {
	running    []client.Reassignment
	isRunning  map[client.TopicPartition]bool
	partitions map[client.TopicPartition]kmsg.MetadataResponseTopicPartition
	live       []int32
}

func (m *mover) listMoves(ctx context.Context) (v view, err error) {
	v.running, err = m.Client.ListReassignments(ctx)
	v.isRunning = map[client.TopicPartition]bool{}
	for _, r := range v.running {
		v.isRunning[r.TopicPartition()] = true
	}
	return v, err
}

// readPartitions adds the live brokers to a view, and the partitions that move or are about to.
func (m *mover) readPartitions(ctx context.Context, v *view, next []placement.Move) error {
	topics := []string{}
	for _, r := range v.running {
		topics = append(topics, r.Topic)
	}
	for _, move := range next {
		topics = append(topics, move.Topic)
	}
	metadata, err := m.Client.ReadMetadata(ctx, client.AnyBroker, topics)
	if err == nil {
		v.partitions, v.live = partitionsByName(metadata), client.LiveBrokers(metadata)
	}
	return err
}

// poll looks at the cluster once, and starts what it can. It reports whether there is more to wait for.
func (m *mover) poll(ctx context.Context) (busy bool, _ error) {
	v, err := m.listMoves(ctx)
	if err != nil {
		return false, err
	}
	if err := m.finishMoves(ctx, v); err != nil {
		return false, err
	}
	next := m.chooseNext(v)
	if err := m.readPartitions(ctx, &v, next); err != nil {
		return false, err
	}
	if err := m.giveUpOnDeadBrokers(ctx, v, next); err != nil {
		return false, err
	}
	settled := map[client.TopicPartition]bool{}
	next = slices.DeleteFunc(next, func(move placement.Move) bool {
		p := partitionOf(move)
		isOutdated := v.isRunning[p] || !slices.Equal(v.partitions[p].Replicas, move.From) // Somebody else has changed the partition.
		if slices.Equal(m.stuck[p], move.From) {
			isOutdated, m.redirected[p] = false, true
		}
		mustWait := len(placement.Without(move.Added(), v.live...)) > 0
		settled[p] = isOutdated || !mustWait
		return isOutdated || mustWait
	})
	if err := m.throttle.cover(ctx, v.running, next); err != nil {
		return false, err
	}
	if err := m.start(ctx, next); err != nil {
		return false, err
	}
	m.pending = slices.DeleteFunc(m.pending, func(move placement.Move) bool { return settled[partitionOf(move)] })
	m.reportProgress(ctx, v)
	return len(m.pending)+len(next) > 0 || len(v.running) > len(m.stuck), nil
}

// finishMoves lets the preferred leaders of the moves that have ended lead. Otherwise a new broker would lead
// nothing until the controller's next check, which can be five minutes away.
func (m *mover) finishMoves(ctx context.Context, v view) error {
	ended := slices.DeleteFunc(slices.Collect(maps.Keys(m.started)), func(p client.TopicPartition) bool { return v.isRunning[p] })
	if err := m.Client.ElectPreferredLeaders(ctx, ended); err != nil {
		return err
	}
	for _, p := range ended {
		m.finished.Done++
		m.finished.Copied += bytesToCopy(m.started[p])
		delete(m.started, p)
		delete(m.redirected, p)
	}
	return nil
}

func bytesToCopy(m placement.Move) int64 { return m.Bytes * int64(len(m.Added())) }

// chooseNext returns the pending moves for which there is room.
func (m *mover) chooseNext(v view) (next []placement.Move) {
	copying := map[int32]int{}
	active := 0
	for _, r := range v.running {
		if m.stuck[r.TopicPartition()] != nil {
			continue
		}
		active++
		for _, id := range r.Adding {
			copying[id]++
		}
	}
	for _, move := range m.pending {
		if active+len(next) >= maxMoves {
			break
		}
		if added := move.Added(); !slices.ContainsFunc(added, func(id int32) bool { return copying[id] >= maxMovesPerBroker }) {
			for _, id := range added {
				copying[id]++
			}
			next = append(next, move)
		}
	}
	return next
}

func (m *mover) start(ctx context.Context, moves []placement.Move) error {
	// The controller checks that a move keeps the replication factor, unless it is meant to change it. This
	// catches a plan that was made from old metadata.
	for _, resizes := range []bool{false, true} {
		targets := map[client.TopicPartition][]int32{}
		for _, move := range moves {
			if resizes == (len(move.From) != len(move.To)) {
				targets[partitionOf(move)], m.started[partitionOf(move)] = move.To, move
			}
		}
		refused, err := m.Client.Reassign(ctx, targets, resizes)
		if err != nil {
			return err
		}
		for p, err := range refused {
			delete(m.started, p)
			m.lastRefusal = fmt.Errorf("the controller rejected the reassignment of %s: %w", p, err)
		}
	}
	return nil
}

// awaitedBrokers returns the brokers without which a running move does not end.
func (v view) awaitedBrokers(r client.Reassignment) []int32 {
	switch p := v.partitions[r.TopicPartition()]; {
	case !slices.Equal(p.Replicas, r.Replicas): // The move has just begun or ended.
		return r.Adding
	case p.Leader < 0:
		return r.Replicas
	case len(placement.Without(r.Adding, p.ISR...)) == 0: // All is copied, so the controller waits for a replica that stays.
		return r.To()
	}
	return r.Adding
}

// giveUpOnDeadBrokers cancels the moves that wait for a broker that has been down for too long, or notes them in
// m.stuck. They would never end, and the next plan can choose another broker.
func (m *mover) giveUpOnDeadBrokers(ctx context.Context, v view, next []placement.Move) error {
	var needed []int32
	for _, r := range v.running {
		needed = append(needed, v.awaitedBrokers(r)...)
	}
	for _, move := range next {
		needed = append(needed, move.Added()...)
	}
	maps.DeleteFunc(m.downSince, func(id int32, _ time.Time) bool { return slices.Contains(v.live, id) })
	for _, id := range placement.Without(needed, v.live...) {
		if m.downSince[id].IsZero() {
			m.downSince[id] = time.Now()
			m.OnEvent(fmt.Sprintf("broker %d is down; its reassignments will be cancelled in %v", id, m.patience()))
		}
	}
	needsDead := func(ids []int32) bool {
		return slices.ContainsFunc(ids, func(id int32) bool { return !m.downSince[id].IsZero() && time.Since(m.downSince[id]) > m.patience() })
	}
	m.pending = slices.DeleteFunc(m.pending, func(move placement.Move) bool { return needsDead(move.Added()) })
	lostTarget := m.findOfflineTargets(v)
	var err error
	m.stuck, err = m.cancel(ctx, v, func(r client.Reassignment) bool {
		return needsDead(v.awaitedBrokers(r)) || lostTarget[r.TopicPartition()] != nil
	})
	for p, brokers := range lostTarget {
		if m.stuck[p] != nil && err == nil { // A plan replaces only brokers that are down.
			err = fmt.Errorf("the reassignment of %s can neither complete nor be cancelled, because its new replica is offline on broker %d; see `moldau cluster disks`", p, brokers[0])
		}
	}
	return err
}

// findOfflineTargets returns the running brokers whose new replica of a partition has been offline for too long, as after
// the failure of its disk.
func (m *mover) findOfflineTargets(v view) map[client.TopicPartition][]int32 {
	found, since := map[client.TopicPartition][]int32{}, map[client.TopicPartition]time.Time{}
	for _, r := range v.running {
		p := r.TopicPartition()
		offline := slices.DeleteFunc(slices.Clone(r.Adding), func(id int32) bool {
			return !slices.Contains(v.live, id) || !slices.Contains(v.partitions[p].OfflineReplicas, id)
		})
		if len(offline) == 0 {
			continue
		}
		if since[p] = m.offlineSince[p]; since[p].IsZero() {
			since[p] = time.Now()
			m.OnEvent(fmt.Sprintf("the new replica of %s is offline on broker %d; its reassignment will be cancelled in %v", p, offline[0], m.patience()))
		}
		if time.Since(since[p]) > m.patience() {
			found[p] = offline
		}
	}
	m.offlineSince = since
	return found
}

// cancel cancels the chosen moves, and returns the targets of those that go on.
//
// A cancel drops the new replicas. It leaves a move alone if one of them is in sync and an old replica
// is not, because the partition may need it to accept writes, or to keep its records.
func (m *mover) cancel(ctx context.Context, v view, isChosen func(client.Reassignment) bool) (kept map[client.TopicPartition][]int32, _ error) {
	targets, kept := map[client.TopicPartition][]int32{}, map[client.TopicPartition][]int32{}
	for _, r := range v.running {
		isr := v.partitions[r.TopicPartition()].ISR
		oldInSync := len(placement.Without(isr, r.Adding...))
		switch {
		case !isChosen(r):
		case oldInSync == 0 || oldInSync < len(isr) && oldInSync < len(r.From()) || m.redirected[r.TopicPartition()]:
			kept[r.TopicPartition()] = r.To()
		default:
			targets[r.TopicPartition()] = nil
		}
	}
	refused, err := m.Client.Reassign(ctx, targets, true)
	if err != nil {
		return kept, err
	}
	for p := range targets {
		if refused[p] == nil {
			delete(m.started, p)
		}
	}
	if n := len(targets) - len(refused); n > 0 {
		m.OnEvent(fmt.Sprintf("cancelled %s; these partitions keep their old replicas", units.Count(n, "reassignment")))
	}
	return kept, nil
}

func (m *mover) reportProgress(ctx context.Context, v view) {
	if m.OnProgress == nil {
		return
	}
	p := m.finished
	p.Moves, p.Bytes = p.Done, p.Copied
	for _, move := range slices.AppendSeq(slices.Clone(m.pending), maps.Values(m.started)) {
		if !v.isRunning[partitionOf(move)] {
			p.Moves, p.Bytes = p.Moves+1, p.Bytes+bytesToCopy(move)
		}
	}
	for _, r := range m.Client.MeasureMoves(ctx, v.running) {
		p.Moves, p.Bytes, p.Copied = p.Moves+1, p.Bytes+r.Bytes, p.Copied+r.Copied
	}
	m.OnProgress(p)
}

// cleanUp cancels the moves of this run that have not ended, and removes all temporary throttles that no move needs.
func (m *mover) cleanUp(ctx context.Context) error {
	if len(m.started) > 0 { // The run has failed, perhaps at a frozen broker. There is no time to wait for that one again.
		m.Client.PreferConnectedBroker(ctx)
	}
	err := m.retry(ctx, func() error {
		if len(m.started) == 0 || m.KeepMoves {
			return nil
		}
		v, err := m.listMoves(ctx)
		if err != nil {
			return err
		}
		if err := m.readPartitions(ctx, &v, nil); err != nil {
			return err
		}
		kept, err := m.cancel(ctx, v, func(r client.Reassignment) bool { return slices.Equal(m.started[r.TopicPartition()].To, r.To()) })
		if len(kept) > 0 {
			m.OnEvent(fmt.Sprintf("%d reassignments continue, because their partitions lack replicas in sync", len(kept)))
		}
		return err
	})
	if err == nil {
		err = m.retry(ctx, func() error { return m.throttle.remove(ctx) })
	}
	if err != nil {
		return fmt.Errorf("reassignments or their throttle may be left: %w", err)
	}
	return nil
}
