package replica

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica/repair"
	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/internal/tagged/logreport"
	"github.com/moldau-broker/moldau/internal/tagged/scrubstate"
	"github.com/moldau-broker/moldau/logstore"
)

// salvager gives up the corrupt ranges that no replica can repair, for all leaders of a broker. A salvage takes these steps:
//
//  1. A repair has failed, and the leader offers a salvage. The status shows the offer.
//  2. An operator accepts it. In a cluster of one node, the broker does.
//  3. The controller stores the ranges in the metadata, so that tables, exports and mirrors can tell them from compaction.
//  4. The leader rewrites its segments. Its followers then find other bytes there, and rebuild.
//
// Offers are only in memory. After a crash or a change of the leader, the steps begin again. Any goroutine may call
// the methods.
type salvager struct {
	stored     atomic.Pointer[map[logreport.PartitionID][]logreport.Loss] // As of the last image.
	isOnlyNode atomic.Bool

	mu struct {
		sync.Mutex

		offers map[*Partition]salvageOffer
		// lost has the ranges that were given up since the broker has started, for the status and the alert.
		lost map[logreport.PartitionID][]logstore.Hole
	}
}

// salvageOffer is about all corrupt ranges of one leader.
type salvageOffer struct {
	ranges       []logstore.Hole
	leaderEpoch  int32
	logStart     int64
	replicas     repair.Result
	deleteBefore int64 // If it is above 0, no salvage is possible; see logstore.UnknownOutcomeError.
	isAccepted   bool
}

func newSalvager() *salvager {
	s := new(salvager)
	s.stored.Store(new(map[logreport.PartitionID][]logreport.Loss))
	s.mu.offers, s.mu.lost = map[*Partition]salvageOffer{}, map[logreport.PartitionID][]logstore.Hole{}
	return s
}

// apply must come before the roles of an image, so that a new leader knows what the old one has lost. d is nil for a full image.
func (s *salvager) apply(im *controller.Image, d *controller.MetadataDelta) {
	if d == nil || d.ChangesLosses() {
		s.stored.Store(new(im.Losses()))
	}
	brokers := 0
	for range im.Brokers() {
		if brokers++; brokers > 1 {
			break
		}
	}
	s.isOnlyNode.Store(brokers == 1)
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.mu.offers, func(p *Partition, _ salvageOffer) bool {
		want, exists := im.Partition(p.topic, p.number)
		return !exists || want.Leader != p.opt.NodeID
	})
}

// offerOf returns the offer of a replica, unless it is outdated.
func (s *salvager) offerOf(p *Partition) (salvageOffer, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.offerOfLocked(p)
}

func (s *salvager) offerOfLocked(p *Partition) (salvageOffer, bool) {
	o, ok := s.mu.offers[p]
	if !ok || o.leaderEpoch != p.view.Load().LeaderEpoch || !slices.Equal(o.ranges, p.log.Holes()) ||
		o.deleteBefore > 0 && o.logStart != p.LogStartOffset() {
		return salvageOffer{}, false
	}
	return o, true
}

func (s *salvager) withdraw(p *Partition) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.mu.offers, p)
}

// offer takes the next step for a leader whose repair has just failed for the given ranges.
func (s *salvager) offer(p *Partition, ranges []logstore.Hole, replicas repair.Result) error {
	if p.tiered.AwaitsLedger() { // The bucket may have the records.
		return nil
	}
	if err := p.log.DropUploadedDamage(time.Now()); err != nil {
		return err
	}
	isAutomatic := s.isOnlyNode.Load() && len(p.view.Load().Replicas) == 1
	o, isKnown := s.offerOf(p)
	if !isKnown {
		o = salvageOffer{ranges: ranges, leaderEpoch: p.view.Load().LeaderEpoch, logStart: p.LogStartOffset()}
		_, err := p.log.PlanSalvage()
		if unknown, ok := errors.AsType[*logstore.UnknownOutcomeError](err); ok {
			o.deleteBefore = unknown.DeleteBefore
		} else if err != nil {
			return err
		}
		if !slices.Equal(ranges, p.log.Holes()) {
			return logstore.ErrStale
		}
		if err != nil || !isAutomatic {
			p.opt.Logger.LogAttrs(context.Background(), slog.LevelError,
				"no running replica can repair corrupt records, so consumers stop there; start all replicas, or run: moldau cluster salvage",
				p.logAttrs(slog.Int64("first_offset", ranges[0].From), slog.Int64("last_offset", ranges[len(ranges)-1].To-1), runbook.ReadersStop.Attr())...)
		}
	}
	s.mu.Lock()
	if current, ok := s.offerOfLocked(p); ok {
		o.isAccepted = current.isAccepted
	}
	o.replicas, o.isAccepted = replicas, o.deleteBefore == 0 && (o.isAccepted || isAutomatic)
	s.mu.offers[p] = o
	s.mu.Unlock()
	switch {
	case !o.isAccepted:
		return nil
	case len(s.unstored(p, o)) == 0:
		return s.rewrite(p, o)
	case p.opt.ReportLosses != nil:
		p.opt.ReportLosses()
	}
	return nil
}

// AcceptLosses lets the leaders give up the given ranges of ScrubStatus. It ignores a partition that has other corrupt
// ranges by now.
func (m *Manager) AcceptLosses(accepted []scrubstate.Damage) {
	s := m.opt.salvager
	s.mu.Lock()
	defer s.mu.Unlock()
	for p, o := range s.mu.offers {
		isLeftOut := func(h logstore.Hole) bool {
			return !slices.ContainsFunc(accepted, func(d scrubstate.Damage) bool {
				return d.Topic == p.topic && d.Partition == p.number && d.First <= h.From && h.To-1 <= d.Last
			})
		}
		if o.deleteBefore == 0 && !slices.ContainsFunc(o.ranges, isLeftOut) {
			o.isAccepted = true
			s.mu.offers[p] = o
		}
	}
}

// UnstoredLosses returns the accepted losses that the metadata does not show yet. The caller repeats them to the
// controller until there are none.
func (m *Manager) UnstoredLosses() (losses []logreport.PartitionLoss) {
	s := m.opt.salvager
	s.mu.Lock()
	defer s.mu.Unlock()
	for p := range s.mu.offers {
		if o, ok := s.offerOfLocked(p); ok && o.isAccepted {
			losses = append(losses, s.unstored(p, o)...)
		}
	}
	slices.SortStableFunc(losses, func(a, b logreport.PartitionLoss) int { return a.Compare(b.PartitionID) })
	return losses
}

func (s *salvager) unstored(p *Partition, o salvageOffer) (losses []logreport.PartitionLoss) {
	for _, h := range o.ranges {
		if l := (logreport.Loss{From: h.From, To: h.To, MirrorSinceMs: p.config.Load().Mirror.SinceMs}); !l.IsCoveredBy(p.StoredLosses()) {
			losses = append(losses, logreport.PartitionLoss{PartitionID: p.partitionID(), Loss: l})
		}
	}
	return losses
}

// rewrite salvages one segment after the other, for as long as the log has no other ranges than those of the offer.
func (s *salvager) rewrite(p *Partition, o salvageOffer) error {
	for {
		job, err := p.log.PlanSalvage()
		if job == nil {
			return err
		}
		if slices.ContainsFunc(job.Ranges, func(h logstore.Hole) bool { return !slices.Contains(o.ranges, h) }) {
			return logstore.ErrStale
		}
		active := p.log.ActiveBaseOffset()
		if err = job.Prepare(); err == nil {
			err = s.install(p, o, job)
		}
		job.Close()
		if hasRolled := errors.Is(err, logstore.ErrStale) && p.log.ActiveBaseOffset() > active; err != nil && !hasRolled {
			return err
		}
	}
}

func (s *salvager) install(p *Partition, o salvageOffer, job *logstore.Salvage) error {
	p.owner.Lock()
	defer p.owner.Unlock()
	if v := p.view.Load(); p.owner.closed || v.Role != state.Leader || v.LeaderEpoch != o.leaderEpoch {
		return logstore.ErrStale
	}
	wasOpen := p.txns.listOpen()
	lost, err := job.Install()
	if len(lost) == 0 {
		return err
	}
	for _, h := range lost {
		p.opt.Logger.LogAttrs(context.Background(), slog.LevelError,
			"records lost: no replica could repair them, and readers now skip them; moldau cluster quarantine has their bytes",
			p.logAttrs(slog.Int64("first_offset", h.From), slog.Int64("last_offset", h.To-1), runbook.RecordsDamaged.Attr())...)
	}
	s.mu.Lock()
	s.mu.lost[p.partitionID()] = append(s.mu.lost[p.partitionID()], lost...)
	if o.ranges = job.Ranges[:len(job.Ranges)-len(lost)]; len(o.ranges) > 0 {
		s.mu.offers[p] = o
	} else {
		delete(s.mu.offers, p)
	}
	s.mu.Unlock()
	now := time.Now()
	p.txns.doubtSalvagedLocked(wasOpen, lost[len(lost)-1].To)
	if p.internal { // Its coordinator never sees the lost records.
		p.stepStateMachineLocked(now, state.LossNoticed{End: p.LogEndOffset()})
	}
	p.stepStateMachineLocked(now, state.DamageChanged{Damaged: p.log.Damage() != nil})
	p.abortSourceTxnsLocked(now)
	return err
}

// lostSinceStartup returns the ranges that a replica has given up in this process, unless the log start offset has passed them.
func (s *salvager) lostSinceStartup(p *Partition) []logstore.Hole {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(s.mu.lost[p.partitionID()]), func(h logstore.Hole) bool { return h.To <= p.LogStartOffset() })
}

// maxListedRanges bounds the corrupt ranges that the status lists for one replica. The last one stands for the rest.
const maxListedRanges = 10

// describe returns the corrupt and the lost ranges of a replica.
func (s *salvager) describe(p *Partition) (list []scrubstate.Damage) {
	holes := p.log.Holes()
	if len(holes) > maxListedRanges {
		holes[maxListedRanges-1].To = holes[len(holes)-1].To
		holes = holes[:maxListedRanges]
	}
	for _, h := range holes {
		d := scrubstate.Damage{Topic: p.topic, Partition: p.number, First: h.From, Last: h.To - 1}
		if o, ok := s.offerOf(p); ok {
			d.Salvage = &scrubstate.Salvage{
				Unanswered: o.replicas.Silent, Different: o.replicas.Different, DeleteBefore: o.deleteBefore, IsAccepted: o.isAccepted,
			}
		}
		list = append(list, d)
	}
	for _, h := range s.lostSinceStartup(p) {
		list = append(list, scrubstate.Damage{Topic: p.topic, Partition: p.number, First: h.From, Last: h.To - 1, Lost: true})
	}
	return list
}

func (p *Partition) partitionID() logreport.PartitionID {
	return logreport.PartitionID{TopicID: p.id, Partition: p.number}
}
