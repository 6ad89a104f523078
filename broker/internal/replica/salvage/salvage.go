// Package salvage gives up the corrupt ranges that no replica can repair. A salvage takes these steps:
//
//  1. A refill has failed, and the leader offers to give up the offsets that no replica can read. The status shows the offer.
//  2. An operator accepts it. In a cluster of one node, the broker does. That is possible only if all replicas have
//     answered. A silent replica may have the records, and would serve them again if it were elected. An offer that
//     loses nothing needs no acceptance.
//  3. The controller stores the ranges in the metadata, so that tables, exports and mirrors can tell them from compaction.
//  4. The leader rewrites its segments, with the batches that the others can read. Its followers then refill or rebuild.
//
// Offers are only in memory. After a crash or a change of the leader, the steps begin again.
package salvage

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/repair"
	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/internal/tagged/logreport"
	"github.com/moldau-broker/moldau/internal/tagged/scrubstate"
	"github.com/moldau-broker/moldau/logstore"
)

// Salvager has the offers of all leaders of a broker. Any goroutine may call its methods.
type Salvager struct {
	replicas *replica.Manager
	logger   *slog.Logger
	report   func() // May be nil.

	mu struct {
		sync.Mutex

		offers map[*replica.Partition]offer
	}
}

// New returns a Salvager without offers. It calls report, unless that is nil, when UnstoredLosses has something new.
func New(replicas *replica.Manager, logger *slog.Logger, report func()) *Salvager {
	s := &Salvager{replicas: replicas, logger: logger, report: report}
	s.mu.offers = map[*replica.Partition]offer{}
	return s
}

// offer is about all corrupt ranges of one leader.
type offer struct {
	ranges       []logstore.CorruptRange
	lost         []logstore.CorruptRange // The parts of ranges that no replica can read.
	leaderEpoch  int32
	logStart     int64
	replicas     repair.Result
	deleteBefore int64 // If it is above 0, no salvage is possible; see logstore.UnknownOutcomeError.
	isAccepted   bool
}

// offerOf returns the offer of a replica, unless it is outdated.
func (s *Salvager) offerOf(p *replica.Partition) (offer, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.offerOfLocked(p)
}

func (s *Salvager) offerOfLocked(p *replica.Partition) (offer, bool) {
	o, ok := s.mu.offers[p]
	if !ok || o.leaderEpoch != p.LeaderAndISR().LeaderEpoch || !slices.Equal(o.ranges, p.Log().CorruptRanges()) ||
		o.deleteBefore > 0 && o.logStart != p.Log().StartOffset() {
		return offer{}, false
	}
	return o, true
}

// Withdraw drops the offer of a replica.
func (s *Salvager) Withdraw(p *replica.Partition) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.mu.offers, p)
}

// Offer takes the next step for a leader whose repair has just failed for the given ranges. copies are the parts of them
// that other replicas can read.
func (s *Salvager) Offer(p *replica.Partition, ranges []logstore.CorruptRange, copies []logstore.Copy, replicas repair.Result) error {
	if p.Tiered().AwaitsManifest() { // The bucket may have the records.
		return nil
	}
	if err := p.Log().DropUploadedCorruption(time.Now()); err != nil {
		return err
	}
	lost := logstore.Uncopied(ranges, copies)
	isAutomatic := len(lost) == 0 || s.replicas.IsOnlyBroker() && len(p.LeaderAndISR().Replicas) == 1
	o, isKnown := s.offerOf(p)
	if !isKnown || !slices.Equal(o.lost, lost) {
		o = offer{ranges: ranges, lost: lost, leaderEpoch: p.LeaderAndISR().LeaderEpoch, logStart: p.Log().StartOffset()}
		_, err := p.Log().PlanSalvage(copies...)
		if unknown, ok := errors.AsType[*logstore.UnknownOutcomeError](err); ok {
			o.deleteBefore = unknown.DeleteBefore
		} else if err != nil {
			return err
		}
		if !slices.Equal(ranges, p.Log().CorruptRanges()) {
			return logstore.ErrStale
		}
		if err != nil || !isAutomatic {
			s.logger.LogAttrs(context.Background(), slog.LevelError,
				"no running replica can repair corrupt records, so consumers stop there; start all replicas, or run: moldau cluster salvage",
				p.LogAttrs(slog.Int64("first_offset", lost[0].From), slog.Int64("last_offset", lost[len(lost)-1].To-1), runbook.ReadersStop.Attr())...)
		}
	}
	s.mu.Lock()
	if current, ok := s.offerOfLocked(p); ok && slices.Equal(current.lost, lost) {
		o.isAccepted = current.isAccepted
	}
	o.replicas, o.isAccepted = replicas, o.deleteBefore == 0 && (o.isAccepted || isAutomatic)
	maps.DeleteFunc(s.mu.offers, func(p *replica.Partition, o offer) bool { return o.leaderEpoch != p.LeaderAndISR().LeaderEpoch })
	s.mu.offers[p] = o
	s.mu.Unlock()
	switch {
	case !o.isAccepted, len(replicas.Silent) > 0 && len(lost) > 0:
		return nil
	case len(s.unstored(p, o)) == 0:
		return s.rewrite(p, o, copies)
	case s.report != nil:
		s.report()
	}
	return nil
}

// AcceptLosses lets the leaders give up the given ranges of DescribeRanges. It ignores a partition that has other corrupt
// ranges by now, or a replica that does not answer.
func (s *Salvager) AcceptLosses(accepted []scrubstate.Corruption) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for p, o := range s.mu.offers {
		isLeftOut := func(h logstore.CorruptRange) bool {
			return !slices.ContainsFunc(accepted, func(d scrubstate.Corruption) bool {
				return d.Topic == p.Topic() && d.Partition == p.Index() && d.First <= h.From && h.To-1 <= d.Last
			})
		}
		if o.deleteBefore == 0 && len(o.replicas.Silent) == 0 && !slices.ContainsFunc(o.lost, isLeftOut) {
			o.isAccepted = true
			s.mu.offers[p] = o
		}
	}
}

// UnstoredLosses returns the accepted losses that the metadata does not show yet. The caller repeats them to the
// controller until there are none.
func (s *Salvager) UnstoredLosses() (losses []logreport.PartitionLoss) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for p := range s.mu.offers {
		if o, ok := s.offerOfLocked(p); ok && o.isAccepted && len(o.replicas.Silent) == 0 {
			losses = append(losses, s.unstored(p, o)...)
		}
	}
	slices.SortStableFunc(losses, func(a, b logreport.PartitionLoss) int { return a.Compare(b.PartitionID) })
	return losses
}

func (s *Salvager) unstored(p *replica.Partition, o offer) (losses []logreport.PartitionLoss) {
	for _, h := range o.lost {
		if l := (logreport.Loss{From: h.From, To: h.To, MirrorSinceMs: p.Config().Mirror.SinceMs}); !l.IsCoveredBy(p.StoredLosses()) {
			losses = append(losses, logreport.PartitionLoss{PartitionID: p.ID(), Loss: l})
		}
	}
	return losses
}

// rewrite salvages one segment after the other, for as long as the log has no other ranges than those of the offer.
func (s *Salvager) rewrite(p *replica.Partition, o offer, copies []logstore.Copy) error {
	for {
		job, err := p.Log().PlanSalvage(copies...)
		if job == nil {
			return err
		}
		if slices.ContainsFunc(job.Ranges, func(h logstore.CorruptRange) bool { return !slices.Contains(o.ranges, h) }) {
			return logstore.ErrStale
		}
		active := p.Log().ActiveBaseOffset()
		if err = job.Prepare(); err == nil {
			err = s.install(p, o, job)
		}
		job.Close()
		if hasRolled := errors.Is(err, logstore.ErrStale) && p.Log().ActiveBaseOffset() > active; err != nil && !hasRolled {
			return err
		}
	}
}

func (s *Salvager) install(p *replica.Partition, o offer, job *logstore.Salvage) error {
	err := p.InstallSalvage(o.leaderEpoch, job)
	ranges, lost, isInstalled := job.Left()
	if !isInstalled {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if o.ranges, o.lost = ranges, lost; len(ranges) > 0 {
		s.mu.offers[p] = o
	} else {
		delete(s.mu.offers, p)
	}
	return err
}

// maxListedRanges bounds the corrupt ranges that the status lists for one replica. The last one stands for the rest.
const maxListedRanges = 10

// DescribeRanges returns the corrupt and the lost ranges of a replica. With an offer, it returns only what a salvage would lose.
func (s *Salvager) DescribeRanges(p *replica.Partition) (list []scrubstate.Corruption) {
	ranges := p.Log().CorruptRanges()
	o, isOffered := s.offerOf(p)
	if isOffered = isOffered && len(o.lost) > 0; isOffered {
		ranges = slices.Clone(o.lost)
	}
	if len(ranges) > maxListedRanges {
		ranges[maxListedRanges-1].To = ranges[len(ranges)-1].To
		ranges = ranges[:maxListedRanges]
	}
	for _, h := range ranges {
		d := scrubstate.Corruption{Topic: p.Topic(), Partition: p.Index(), First: h.From, Last: h.To - 1}
		if isOffered {
			d.Salvage = &scrubstate.Salvage{
				Unanswered: o.replicas.Silent, Different: o.replicas.Different, DeleteBefore: o.deleteBefore, IsAccepted: o.isAccepted,
			}
		}
		list = append(list, d)
	}
	for _, h := range s.replicas.LostSinceStartup(p) {
		list = append(list, scrubstate.Corruption{Topic: p.Topic(), Partition: p.Index(), First: h.From, Last: h.To - 1, Lost: true})
	}
	return list
}
