// Package move moves replicas between the directories of this broker (AlterReplicaLogDirs, KIP-113).
//
// A move copies the log until it has caught up, then has the metadata name the new directory, and only
// then switches. In the other order, a start without the new disk would find the old one empty.
package move

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/throttle"
	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/logstore"
)

// Mover holds the moves of a broker. Any goroutine may use it.
type Mover struct {
	replicas *replica.Manager
	logger   *slog.Logger
	news     chan struct{} // There may be work for RunMoves.

	mu struct {
		sync.Mutex

		moves  []*move                               // In the order of their requests.
		wishes map[logstore.PartitionDir]*logdir.Dir // For replicas that do not exist yet.
	}
}

// move is the move of one replica.
type move struct {
	p        *replica.Partition
	to       *logdir.Dir
	files    *logstore.Move // Only StepMoves changes them.
	canceled bool           // Guarded by Mover.mu.

	// Only StepMoves uses these.
	announced bool      // The metadata may name the directory "to".
	stopped   time.Time // When the move was given up; zero before.
}

// maxWishes bounds the memory of requests for replicas that never come.
const maxWishes = 100_000

// Init prepares the zero Mover. It comes after replica.New, which needs the Mover's address.
func (m *Mover) Init(replicas *replica.Manager, logger *slog.Logger) {
	m.replicas, m.logger, m.news = replicas, logger, make(chan struct{}, 1)
	m.mu.wishes = map[logstore.PartitionDir]*logdir.Dir{}
}

// Resume implements replica.Mover.
func (m *Mover) Resume(p *replica.Partition, to *logdir.Dir, earlier logstore.Future) {
	m.request(p, to, &earlier)
}

// Replace implements replica.Mover.
func (m *Mover) Replace(old, next *replica.Partition) {
	for _, mv := range m.Moves() {
		if mv.Replica == old {
			m.request(next, mv.To, nil)
		}
	}
}

// TakeWish implements replica.Mover.
func (m *Mover) TakeWish(key logstore.PartitionDir) *logdir.Dir {
	m.mu.Lock()
	defer m.mu.Unlock()
	defer delete(m.mu.wishes, key)
	return m.mu.wishes[key]
}

// MoveReplica begins to move a replica to a directory, and cancels its move to another one. If this broker has
// no such replica, it returns an *UnknownPartitionError, and creates the replica there if it gets one later.
// Other errors are *OfflineError and logdir.ErrFull if the replica does not fit.
func (m *Mover) MoveReplica(topic string, n int32, to *logdir.Dir) error {
	p, err := m.replicas.Partition(topic, n)
	if err == nil {
		err = p.Err()
	}
	if err == nil && to != p.Dir() {
		err = m.checkMoveFits(p, to)
	}
	if err == nil {
		m.request(p, to, nil)
	}
	if _, isUnknown := errors.AsType[*replica.UnknownPartitionError](err); isUnknown {
		m.mu.Lock()
		defer m.mu.Unlock()
		if len(m.mu.wishes) >= maxWishes {
			clear(m.mu.wishes)
		}
		m.mu.wishes[logstore.PartitionDir{Topic: topic, Partition: n}] = to
	}
	return err
}

// checkMoveFits refuses a move that would fill its disk, because the producers of all replicas there would pay for
// that. The response has only an error code, so the log says why.
func (m *Mover) checkMoveFits(p *replica.Partition, to *logdir.Dir) error {
	needed := p.Log().Size()
	for _, mv := range m.Moves() {
		if mv.To == to {
			needed -= mv.SizeBytes
			if mv.Replica != p {
				needed += mv.Replica.Log().Size()
			}
		}
	}
	u := to.Usage()
	if !u.Full && (u.UsableBytes < 0 || needed <= u.UsableBytes-u.ReserveBytes) {
		return nil
	}
	m.logger.LogAttrs(context.Background(), slog.LevelWarn, "move to another log directory refused, because it does not fit there with the other moves",
		p.LogAttrs(slog.String("to", to.Path), slog.Int64("needed_bytes", needed), slog.Int64("room_bytes", max(u.UsableBytes-u.ReserveBytes, 0)))...)
	return logdir.ErrFull
}

func (m *Mover) request(p *replica.Partition, to *logdir.Dir, earlier *logstore.Future) {
	m.mu.Lock()
	defer m.mu.Unlock()
	known, others := false, false
	for _, mv := range m.mu.moves {
		if mv.p == p && !mv.canceled {
			mv.canceled = mv.to != to
			known, others = known || !mv.canceled, true
		}
	}
	// A move that is canceled now may end all the same, so the way back must be in the list.
	if !known && (others || to != p.Dir()) {
		m.mu.moves = append(m.mu.moves, &move{p: p, to: to, files: logstore.NewMove(p.Log(), to.Store, earlier)})
	}
	select {
	case m.news <- struct{}{}:
	default:
	}
}

// Progress describes a replica that is being copied to another directory.
type Progress struct {
	Replica *replica.Partition
	To      *logdir.Dir
	// SizeBytes is the size of the copy. OffsetLag estimates how many offsets it lacks.
	SizeBytes, OffsetLag int64
}

// Moves lists the moves that are not finished.
func (m *Mover) Moves() (list []Progress) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, mv := range m.mu.moves {
		if !mv.canceled && mv.to != mv.p.Dir() {
			size, lag := mv.files.Progress()
			list = append(list, Progress{mv.p, mv.to, size, lag})
		}
	}
	return list
}

// movePoll is how often a move that has caught up looks whether the metadata names its directory. A throttled
// copy also takes its steps at this interval.
const movePoll = 100 * time.Millisecond

// maxMoveStepBytes bounds a step, so that a request to cancel or a new throttle soon takes effect.
const maxMoveStepBytes = 8 << 20

// RunMoves does the moves, one after the other, until ctx ends. rate returns how many bytes a second they may
// copy (replica.alter.log.dirs.io.max.bytes.per.second).
func (m *Mover) RunMoves(ctx context.Context, rate func() int64) {
	limiter := throttle.NewLimiter(time.Second)
	for ctx.Err() == nil {
		limiter.SetRate(time.Now(), rate())
		allowed, wait := limiter.Allowance(time.Now())
		copied, pending := m.StepMoves(int64(min(allowed, maxMoveStepBytes)))
		if copied > 0 {
			limiter.Charge(time.Now(), int(copied))
			continue
		}
		var due <-chan time.Time
		if pending {
			due = time.After(max(wait, movePoll))
		}
		select {
		case <-due:
		case <-m.news:
		case <-ctx.Done():
		}
	}
}

// StepMoves copies at most maxBytes for the oldest moves, and ends those that are done or canceled. It returns
// the bytes that it has copied, and whether moves are left. Only one goroutine may call it.
func (m *Mover) StepMoves(maxBytes int64) (copied int64, pending bool) {
	m.mu.Lock()
	list := slices.Clone(m.mu.moves)
	var canceled []*move
	for _, mv := range list {
		if mv.canceled {
			canceled = append(canceled, mv)
		}
	}
	m.mu.Unlock()
	for _, mv := range list {
		if mv.stopped.IsZero() {
			ended, err := slices.Contains(canceled, mv) || mv.to == mv.p.Dir(), error(nil)
			if !ended {
				var n int64
				n, ended, err = m.stepMove(mv, maxBytes-copied)
				copied += n
			}
			if ended || err != nil {
				m.stopMove(mv, err)
			}
		}
		pending = mv.stopped.IsZero() || !m.removeMove(mv) || pending
	}
	return copied, pending
}

func (m *Mover) stepMove(mv *move, maxBytes int64) (n int64, done bool, err error) {
	if err := errors.Join(mv.p.Err(), mv.p.Dir().Err(), mv.to.Err()); err != nil {
		return 0, false, err
	}
	if maxBytes <= 0 { // Earlier moves have used up this step.
		return 0, false, mv.files.Reserve()
	}
	n, caughtUp, err := mv.files.Copy(maxBytes)
	if err == nil && n > 0 {
		err = mv.to.Admit(int(n))
	}
	if err != nil || !caughtUp {
		return n, false, err
	}
	if mv.announced = true; !mv.p.AnnounceDir(mv.to) {
		return n, false, nil
	}
	done, err = mv.files.Finish()
	return n, done, err
}

// stopMove ends the work on a move that is done, canceled or has failed.
func (m *Mover) stopMove(mv *move, err error) {
	p := mv.p
	mv.stopped = time.Now()
	mv.files.Stop()
	m.mu.Lock()
	mv.canceled = true
	m.mu.Unlock()
	p.EndMove()
	if _, isClosed := errors.AsType[*logstore.ClosedError](err); err != nil && !isClosed { // Otherwise the replica was removed.
		m.logger.LogAttrs(context.Background(), slog.LevelError, "move to another log directory failed; correct the cause and ask for it again",
			p.LogAttrs(slog.String("to", mv.to.Path), slog.Any("err", err), runbook.DiskFailed.Attr())...)
	}
}

// announceTime is how long a request that has announced a move may still reach the metadata.
const announceTime = 10 * time.Second

// removeMove deletes what is left of a stopped move. It returns false while the metadata may name the new
// directory. Only the future directory then tells a start without the old disk that the replica is not empty.
func (m *Mover) removeMove(mv *move) bool {
	p := mv.p
	dir, isClosed := p.NamedDir()
	named := !isClosed && (dir == mv.to || mv.announced && time.Since(mv.stopped) < announceTime)
	if named && p.Dir() != mv.to {
		return false
	}
	if err := mv.files.Cancel(); err != nil && mv.to.Err() == nil {
		m.logger.Warn("directory of a stopped move not deleted, so the next start begins it again", slog.String("dir", mv.to.Path), slog.Any("err", err))
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mu.moves = slices.DeleteFunc(m.mu.moves, func(other *move) bool { return other == mv })
	return true
}

// Suspend leaves the moves so that the next start, also one of Apache Kafka, begins them again.
func (m *Mover) Suspend() {
	for _, mv := range m.mu.moves {
		dir, _ := mv.p.NamedDir()
		suspend, named := mv.files.Empty, dir == mv.to
		if named && mv.announced && mv.stopped.IsZero() {
			_, _ = mv.files.Finish() // If this fails, the log is where it was, or the shutdown is not clean.
		}
		// Apache Kafka replaces the log by a future directory that the metadata names, whatever that lacks.
		if mv.canceled || mv.announced || named {
			suspend = mv.files.Cancel
		}
		var err error
		// Without the future directory, a start that lacks the old disk would take the replica for empty.
		if (mv.announced || named) && mv.p.Log().Store() != mv.to.Store {
			err = mv.to.Store.SetFact(logstore.AwaitsLogs, nil)
		}
		if err == nil {
			err = suspend()
		}
		if err != nil {
			mv.to.Fail(err) // So that the shutdown does not count as clean.
		}
	}
}
