package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/broker/internal/replica/tiering"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/parallel"
	"github.com/moldau-broker/moldau/internal/tagged/logreport"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/config"
)

// A partition has one kind of writer at a time: package mirror while its topic has the setting moldau.mirror, and
// otherwise producers. Both look at the setting under the partition's lock.

// ErrTxnAtCorruption means that a mirror cannot append the next marker.
var ErrTxnAtCorruption = errors.New("records here are damaged, and may have ended the transaction")

var (
	errMirrorChanged = errors.New("the partition has changed since the fetch")
	errOwnTxnOpen    = errors.New("a producer of this cluster still has an open transaction in the partition")
)

// mirrorState is the part of a Partition that concerns mirrors. It keeps clients from writing to a mirror, holds its
// cleaner back, restarts its log (restart.go), and aborts the source's transactions after a promotion. Methods that
// end in Locked need Partition.owner, and any goroutine may call the others.
//
// A replica has none unless its topic has been a mirror: it gets one before the setting, with a stored restart, or when
// it finds an open transaction of a source in its log.
type mirrorState struct {
	replica *Partition

	cleanLimit  atomic.Pointer[cleanLimit]
	restart     atomic.Pointer[logreport.Restart] // As of the last image, or nil.
	hasOpenTxns atomic.Bool                       // abortTxnsLocked has failed, or waits. It changes only under Partition.owner.
}

// useMirror returns the replica's mirrorState, and creates it at the first call.
func (p *Partition) useMirror() *mirrorState {
	if p.mirror.Load() == nil {
		p.mirror.CompareAndSwap(nil, &mirrorState{replica: p})
	}
	return p.mirror.Load()
}

// abortSourceTxnsLocked calls abortTxnsLocked if the topic has been a mirror. Only the log may show that, because the
// replica may be younger than the promotion. The next append and Manager.Refresh repeat an abort that fails.
func (p *Partition) abortSourceTxnsLocked(now time.Time) {
	if p.mirror.Load() != nil || len(slices.DeleteFunc(p.log.OpenTransactions(), isOwnTxn)) > 0 {
		_ = p.useMirror().abortTxnsLocked(now)
	}
}

// MirrorLog is a mirror partition in one leader epoch, and with one value of the setting moldau.mirror. Its methods
// change nothing after either has changed. It can be compared with ==.
type MirrorLog struct {
	Partition *Partition
	Epoch     int32
	Link      config.MirrorLink
}

// AsMirror returns false unless the partition is a mirror, and this broker leads it. It takes no lock.
func (p *Partition) AsMirror() (MirrorLog, bool) {
	v, link := p.view.Load(), p.config.Load().Mirror
	return MirrorLog{p, v.LeaderEpoch, link}, v.Role == state.Leader && link.IsSet()
}

// CheckWritable returns the reason why Append would fail now, or nil.
func (m MirrorLog) CheckWritable(now time.Time) error {
	return m.change(func() error { return m.checkMayAppendLocked(now, m.Partition.log.EndOffset(), 1) })
}

// change calls do under the partition's lock, unless m is out of date.
func (m MirrorLog) change(do func() error) error {
	p := m.Partition
	locked := func() error {
		p.owner.Lock()
		defer p.owner.Unlock()
		if current, ok := p.AsMirror(); !ok || current != m {
			return errMirrorChanged
		}
		if err := p.Err(); err != nil {
			return err
		}
		return do()
	}
	if !p.Dir().MayStall() {
		return locked()
	}
	// The caller also serves the partitions of other disks.
	var err error
	if stalled := p.Dir().Await(func() { err = locked() }, func() {}); stalled != nil {
		return stalled
	}
	return err
}

func (m MirrorLog) checkMayAppendLocked(now time.Time, end int64, sizeBytes int) error {
	p := m.Partition
	if err := p.useMirror().restartLocked(now); err != nil {
		return err
	}
	if end != p.log.EndOffset() {
		return errMirrorChanged
	}
	if err := p.owner.state.CheckAppendAllowed(true); err != nil {
		return err
	}
	// Its marker will take the next offset. No marker of the source could end it.
	if len(p.txns.listOpen()) > 0 {
		return errOwnTxnOpen
	}
	if sizeBytes == 0 { // A restart makes room.
		return nil
	}
	return p.admitLocked(now, sizeBytes)
}

// maxMirrorAppendBytes keeps segments near their size, because a log rolls only between appends.
const maxMirrorAppendBytes = 1 << 20

// Append appends whole batches with their offsets if the log ends at the offset end. It sets their leader epoch.
// After an error, the log may have the first of them.
func (m MirrorLog) Append(now time.Time, end int64, batches []byte) error {
	p := m.Partition
	limit := int(min(p.config.Load().Log.SegmentBytes, maxMirrorAppendBytes))
	if p.Dir().MayStall() { // A write that hangs must not use the caller's memory later.
		batches = slices.Clone(batches)
	}
	for len(batches) > 0 {
		first, size, records, next := batch.Batch(batches).BaseOffset(), 0, 0, end
		for size < len(batches) {
			b := batch.Batch(batches[size:])
			if size > 0 && (size+b.Size() > limit || b.LastOffset()-first > batch.MaxSkippingDelta) {
				break
			}
			b.SetLeaderEpoch(m.Epoch)
			size, records, next = size+b.Size(), records+int(b.RecordCount()), b.NextOffset()
		}
		piece, at := batches[:size], end
		if err := m.change(func() error { return m.appendLocked(now, at, piece, records) }); err != nil {
			return err
		}
		batches, end = batches[size:], next
	}
	return nil
}

func (m MirrorLog) appendLocked(now time.Time, end int64, batches []byte, records int) error {
	p := m.Partition
	if err := cmp.Or(m.checkMayAppendLocked(now, end, len(batches)), m.checkMarkersLocked(batches)); err != nil {
		return err
	}
	if err := p.finishLeaderAppendLocked(now, p.log.AppendAsFollower(now, batches)); err != nil {
		return err
	}
	p.traffic.countAppend(len(batches), records)
	return nil
}

// checkMarkersLocked refuses a marker for a transaction that was open at corruption. That may have taken the marker
// of an earlier transaction, whose records this one would end, too. No coordinator here knows the source's producers.
func (m MirrorLog) checkMarkersLocked(batches []byte) error {
	p, lostEnd := m.Partition, int64(-1)
	for b, rest, err := batch.ParseStoredHeader(batches); err == nil; b, rest, err = batch.ParseStoredHeader(rest) {
		if !b.IsControl() {
			continue
		}
		e, isOpen := p.log.OpenTransaction(b.ProducerID())
		if isOpen && lostEnd < 0 {
			lostEnd = 0
			for _, l := range p.StoredLosses() { // Under any link, because a transaction stays open when the source is restored.
				lostEnd = max(lostEnd, l.To)
			}
		}
		if isOpen && (e.TxnFirst < lostEnd || p.log.CorruptionFrom(e.TxnFirst) != nil) {
			return fmt.Errorf("%w from offset %d; unless another replica repairs them, run: moldau mirror recopy %s %s",
				ErrTxnAtCorruption, e.TxnFirst, m.Link.Source, p.topic)
		}
	}
	return nil
}

// AdvanceStart deletes the committed records below an offset.
func (m MirrorLog) AdvanceStart(now time.Time, start int64) error {
	p := m.Partition
	return m.change(func() error { return p.advanceLeaderStartLocked(now, min(start, p.log.HighWatermark())) })
}

// ReplicaStarts returns the lowest log start of the replicas that may be elected, and the highest one of any follower. 0 is unknown.
func (m MirrorLog) ReplicaStarts() (lowest, highest int64) {
	p := m.Partition
	if !p.lockOwnerOrGiveUp() {
		return 0, 0
	}
	defer p.owner.Unlock()
	lowest = p.log.StartOffset()
	for _, f := range p.owner.state.FollowerProgress() {
		if highest = max(highest, f.LogStart); slices.Contains(p.view.Load().ISR, f.ID) || p.owner.state.IsEligible(f.ID) {
			lowest = min(lowest, max(f.LogStart, 0))
		}
	}
	return lowest, highest
}

// CheckNoOwnTxn returns an error while a producer of this cluster has an open transaction from before the mirror.
func (m MirrorLog) CheckNoOwnTxn() error {
	// The stable offset does not show a transaction whose records are deleted, but its marker still comes.
	if p := m.Partition; p.log.FirstUnstableOffset() < p.log.EndOffset() && len(p.txns.listOpen()) > 0 {
		return errOwnTxnOpen
	}
	return nil
}

// MayHaveForgottenOwnTxn reports whether CheckNoForgottenOwnTxn is needed. Other leaders must not wait for the bucket.
func (m MirrorLog) MayHaveForgottenOwnTxn() bool { return m.Partition.log.HasLostProducers() }

// CheckNoForgottenOwnTxn returns ErrTxnAtCorruption if the log has lost the end of a transaction from before the mirror.
// A copy of that end has another producer id, so the tiered part would never get a marker. It may wait for the bucket.
func (m MirrorLog) CheckNoForgottenOwnTxn(ctx context.Context) error {
	err := m.Partition.tiered.RestoreProducers(ctx)
	if torn, ok := errors.AsType[*tiering.TornTxnError](err); ok {
		return fmt.Errorf("%w from offset %d; run: moldau mirror recopy %s %s", ErrTxnAtCorruption, torn.First, m.Link.Source, m.Partition.topic)
	}
	return err
}

func isOwnTxn(e producer.SnapshotEntry) bool { return !batch.IsMirroredProducer(e.ProducerID) }

// HasCorruptRange reports whether corruption has taken records that no replica has brought back so far.
func (m MirrorLog) HasCorruptRange() bool { return m.Partition.CheckNotCorrupt() != nil }

// LostEnd returns the offset after the last record that was given up as corrupt under this link, or 0. A comparison
// decides about earlier losses, because the source may lack the same records.
func (m MirrorLog) LostEnd() (end int64) {
	for _, l := range m.Partition.StoredLosses() {
		if l.MirrorSinceMs == m.Link.SinceMs {
			end = max(end, l.To)
		}
	}
	return end
}

// FlushMirrors syncs the replicas of mirrors and of the coordinators' topics, with their log starts. After a promotion,
// no source replaces what a power cut takes. It leaves out the replicas that are offline, and the followers on disks that hang.
func (m *Manager) FlushMirrors(ctx context.Context) error {
	var replicas []*Partition
	var hangs error
	for p := range m.Partitions() {
		switch {
		case !p.config.Load().Mirror.IsSet() && !config.IsCoordinatorTopic(p.topic), p.Err() != nil:
		case !p.Dir().IsStalled():
			replicas = append(replicas, p)
		case p.view.Load().Role == state.Leader: // It still reports its end, and may be the only replica.
			hangs = fmt.Errorf("%s-%d: the disk of %s hangs", p.topic, p.Index(), p.Dir().Path)
		}
	}
	err := inParallel(replicas, func(p *Partition) error { return p.WaitUntilDurable(ctx, p.log.EndOffset()) })
	return cmp.Or(err, hangs)
}

// CheckMirrorBuckets returns nil if the bucket has the tiered records of those partitions of the sorted topics that this broker leads.
// It also opens the transactions again that only the bucket knows.
func (m *Manager) CheckMirrorBuckets(ctx context.Context, topics []string) error {
	var leaders []*Partition
	for p := range m.Partitions() {
		_, leads := p.AsMirror()
		if _, isChosen := slices.BinarySearch(topics, p.topic); isChosen && leads {
			leaders = append(leaders, p)
		}
	}
	return inParallel(leaders, func(p *Partition) error {
		txnErr := p.tiered.RestoreProducers(ctx) // First, because the listing of all objects may take too long.
		return cmp.Or(p.tiered.CheckBucket(ctx), txnErr)
	})
}

// maxParallel limits the calls that inParallel runs at a time.
const maxParallel = 16

// inParallel returns one of the errors, with the name of its partition.
func inParallel(replicas []*Partition, do func(*Partition) error) error {
	return cmp.Or(parallel.Map(replicas, maxParallel, func(p *Partition) error {
		if err := do(p); err != nil {
			return fmt.Errorf("%s-%d: %w", p.topic, p.Index(), err)
		}
		return nil
	})...)
}

// cleanLimit is a limit with the time at which it came.
type cleanLimit struct {
	mirrorstate.CleanLimit

	at time.Time
}

// SetMirrorCleanLimits lets the cleaner go on in the replicas of mirrors.
func (m *Manager) SetMirrorCleanLimits(now time.Time, limits []mirrorstate.CleanLimit) {
	for _, limit := range limits {
		if p, err := m.Partition(limit.Topic, limit.Index); err == nil {
			p.useMirror().cleanLimit.Store(&cleanLimit{limit, now})
		}
	}
}

func (s *mirrorState) keepsDeletions(now time.Time) bool {
	limit := s.cleanLimit.Load()
	if limit == nil || limit.SinceMs != s.replica.config.Load().Mirror.SinceMs {
		return false
	}
	return limit.KeepsDeletions || limit.KeepsDeletionsAfter > 0 && now.Sub(limit.at) > limit.KeepsDeletionsAfter
}

// cleanEnd returns the offset that the cleaner must not pass. The source may have stopped to compact before it
// took the later records, and its settings come here more slowly than they do, or not at all.
func (s *mirrorState) cleanEnd() int64 {
	switch link, limit := s.replica.config.Load().Mirror, s.cleanLimit.Load(); {
	case !link.IsSet():
		return math.MaxInt64
	case limit != nil && limit.SinceMs == link.SinceMs:
		return limit.Below
	}
	return 0
}

// admitLocked runs before each append of a producer or a coordinator. The append must end with this result if there is
// an error, or if the result is a duplicate.
func (s *mirrorState) admitLocked(now time.Time, b batch.Batch) (none logstore.AppendResult, _ error) {
	p := s.replica
	if err := s.restartLocked(now); err != nil {
		return none, err
	}
	if err := p.config.Load().checkClientsMayWrite(p.topic); err != nil {
		if !b.IsControl() || batch.IsMirroredProducer(b.ProducerID()) {
			return none, err
		}
		if a, skips := s.skipsMarkerLocked(b); skips {
			return a, nil
		}
	}
	if !s.hasOpenTxns.Load() {
		return none, nil
	}
	if err := s.abortTxnsLocked(now); err != nil {
		return none, err
	}
	// Reject a transactional batch while a transaction that was mirrored from the same producer id is
	// still open. If this topic is mirrored in turn, both producers would get one id there, and one marker
	// would end both transactions.
	e, isOpen := p.log.OpenTransaction(b.ProducerID() + batch.MirrorProducerStep)
	if isOpen && b.IsTransactional() && !s.awaitsOwnTxn(e) {
		return none, ErrEarlierTxnOpen
	}
	return none, nil
}

// answerRetry returns the error of a produce, unless a mirror has refused a batch that it has from its time as an ordinary topic.
// Its producer has missed the answer. After a refusal, the application would write the records again at the other side.
func (s *mirrorState) answerRetry(in []byte, refusal error) (AppendResult, error) {
	if s == nil || !isErrorOfType[*PolicyViolationError](refusal) {
		return AppendResult{}, refusal
	}
	p := s.replica
	b, err := batch.ParseSingleBatch(in, true)
	if err != nil || batch.IsMirroredProducer(b.ProducerID()) || !p.lockOwnerOrGiveUp() {
		return AppendResult{}, refusal
	}
	defer p.owner.Unlock()
	if err := p.checkLeaderLocked(AcksLeader, -1); err != nil {
		return AppendResult{}, err
	}
	a, found := p.log.FindDuplicate(b)
	if !found {
		return AppendResult{}, refusal
	}
	return AppendResult{Base: a.Base, Last: a.Last, AppendTimeMs: a.TimestampMs, LogStart: p.log.StartOffset(), Duplicate: true, Resignations: p.resignations.Load()}, nil
}

// updateMirrorLink applies one setting ahead of the others and of the replica's role. One image may have both a new
// leader and a new kind of writer, and the old kind must not write in between.
func (a *metadataImageApplier) updateMirrorLink(p *Partition) {
	a.updateRestart(p)
	link := config.ParseMirrorLink(a.im.ResourceConfig(controller.KindTopic, p.topic)[config.Mirror])
	if link == p.config.Load().Mirror {
		return
	}
	p.owner.Lock()
	defer p.owner.Unlock()
	cfg := p.Config()
	// A power cut must take neither what was copied before a promotion, nor what was produced before the sides changed.
	if cfg.Mirror.IsSet() != link.IsSet() {
		defer p.requestSyncLocked(a.now)
	}
	m := p.useMirror()
	cfg.Mirror = link
	p.config.Store(&cfg)
	p.opt.Mirror(p)
	_ = m.restartLocked(a.now) // The next append and the upkeep try both again.
	_ = m.abortTxnsLocked(a.now)
}

// abortTxnsLocked ends the transactions that were open when a mirror was promoted. Their markers will never come.
// Each leader looks for them in its log, so a crash needs no repair.
func (s *mirrorState) abortTxnsLocked(now time.Time) error {
	p := s.replica
	s.hasOpenTxns.Store(false)
	v := p.view.Load()
	if v.Role != state.Leader || p.config.Load().Mirror.IsSet() || s.isBelowRestart() {
		return nil
	}
	open := slices.DeleteFunc(p.log.OpenTransactions(), isOwnTxn)
	for _, e := range open {
		if p.log.CorruptionFrom(e.TxnFirst) != nil || s.awaitsOwnTxn(e) { // A repair may bring its commit marker back.
			s.hasOpenTxns.Store(true)
			continue
		}
		if p.Condition().LastLoss != nil || p.StoredLosses().reachBeyond(e.TxnFirst) {
			p.txns.logAbortAtLoss(e)
		}
		_, err := p.log.AppendMarker(now, newAbortMarker(e, now), v.LeaderEpoch, 0)
		if err = p.finishLeaderAppendLocked(now, err); err != nil {
			s.hasOpenTxns.Store(true)
			return err
		}
		p.opt.Logger.LogAttrs(context.Background(), slog.LevelInfo, "a transaction of the source was aborted, because the mirror was promoted",
			p.LogAttrs(slog.Int64("producer_id", e.ProducerID), slog.Int64("first_offset", e.TxnFirst))...)
	}
	return nil
}

// awaitsOwnTxn reports whether the abort of a mirrored transaction must wait for the end of a local one. In a mirror of this topic,
// both producers have one id. An earlier leader has let the local one begin if its log started behind the other.
func (s *mirrorState) awaitsOwnTxn(mirrored producer.SnapshotEntry) bool {
	p := s.replica
	_, isOpen := p.log.OpenTransaction(mirrored.ProducerID - batch.MirrorProducerStep)
	return isOpen && mirrored.LastOffset < p.log.StartOffset()
}

func newAbortMarker(e producer.SnapshotEntry, now time.Time) batch.Batch {
	fields := batch.DefaultHeaderFields(0, batch.NoLeaderEpoch)
	fields.ProducerID, fields.ProducerEpoch = e.ProducerID, e.Epoch
	return batch.NewEndTxnMarker(fields, false, max(e.CoordinatorEpoch, 0), now.UnixMilli())
}

// skipsMarkerLocked reports whether a marker of this cluster must succeed without a write. A topic can become a mirror
// while a transaction has no records in it yet, and a coordinator repeats its marker until it succeeds.
func (s *mirrorState) skipsMarkerLocked(b batch.Batch) (logstore.AppendResult, bool) {
	p := s.replica
	_, isOpen := p.log.OpenTransaction(b.ProducerID())
	// During a change of sides, corruption may hide a transaction that the other side has copied.
	if link := p.config.Load().Mirror; link.Paused && link.Adopted && (p.log.Corruption() != nil || len(p.StoredLosses()) > 0) {
		isOpen = true
	}
	last := p.log.EndOffset() - 1 // The caller waits for the commit of an earlier try.
	return logstore.AppendResult{Base: last, Last: last, Duplicate: true}, !isOpen
}
