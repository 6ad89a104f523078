package replica

import (
	"context"
	"log/slog"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/internal/tagged/logreport"
	"github.com/moldau-broker/moldau/logstore"
)

// Only the log that has given up records knows of them, and not a replica that has copied it. This
// file lets the metadata remember it for all replicas, so that tables, exports and mirrors can name it.

// lossBook is what a broker knows of given-up records, apart from its logs.
type lossBook struct {
	stored atomic.Pointer[map[logreport.PartitionID][]logreport.Loss] // As of the last image.
	mu     struct {
		sync.Mutex

		unstored []logreport.PartitionLoss
	}
}

func (b *lossBook) of(id logreport.PartitionID) []logreport.Loss {
	if stored := b.stored.Load(); stored != nil {
		return (*stored)[id]
	}
	return nil
}

// apply must come before the roles of an image, so that a new leader knows what the old one has lost. d is nil for a full image.
func (b *lossBook) apply(im *controller.Image, d *controller.MetadataDelta) {
	if d == nil || d.ChangesLosses() {
		b.stored.Store(new(im.Losses()))
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.unstored = slices.DeleteFunc(b.mu.unstored, func(l logreport.PartitionLoss) bool {
		_, exists := im.TopicByID(l.TopicID)
		return !exists || l.IsCoveredBy(b.of(l.PartitionID))
	})
}

// UnstoredLosses returns what this broker's replicas have given up, and the metadata does not show yet. The caller
// repeats it to the controller until there is none.
func (m *Manager) UnstoredLosses() []logreport.PartitionLoss {
	b := m.opt.losses
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.mu.unstored)
}

func (p *Partition) partitionID() logreport.PartitionID {
	return logreport.PartitionID{TopicID: p.id, Partition: p.number}
}

// reportLosses is for a log that has given up records.
func (p *Partition) reportLosses() { p.report(p.ownLosses()...) }

// reportEarlierLosses is for a new replica. An earlier run may have ended before it told the controller.
func (p *Partition) reportEarlierLosses() {
	p.log.ForgetLosses(p.opt.losses.of(p.partitionID()))
	for _, l := range p.log.NotedLosses() {
		if l.MirrorSinceMs == logstore.UnknownMirror {
			l.MirrorSinceMs = p.config.Load().Mirror.SinceMs
		}
		p.report(l)
	}
}

// hasLossAfter reports whether records were given up behind an offset.
func (p *Partition) hasLossAfter(offset int64) bool {
	return slices.ContainsFunc(p.knownLosses(), func(l logreport.Loss) bool { return !l.IsGuessedAbort && l.To > offset })
}

// reportGuessedAbort comes before the leader aborts a transaction that was open at a loss. Its first records may be of one that
// was committed there.
func (p *Partition) reportGuessedAbort(first int64) {
	p.opt.Logger.LogAttrs(context.Background(), slog.LevelError, "a transaction is aborted that was open at lost records; it may have lost its commit marker there",
		p.logAttrs(slog.Int64("first_offset", first), runbook.RecordsDamaged.Attr())...)
	p.report(logreport.Loss{From: first, To: p.LogEndOffset(), IsGuessedAbort: true})
}

func (p *Partition) report(own ...logreport.Loss) {
	p.log.NoteLosses(own...)
	b, id := p.opt.losses, p.partitionID()
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, l := range own {
		if loss := (logreport.PartitionLoss{PartitionID: id, Loss: l}); !l.IsCoveredBy(b.of(id)) && !slices.Contains(b.mu.unstored, loss) {
			b.mu.unstored = append(b.mu.unstored, loss)
		}
	}
	if len(b.mu.unstored) > 0 && p.opt.ReportLosses != nil {
		p.opt.ReportLosses()
	}
}

// ownLosses returns those that the log knows.
func (p *Partition) ownLosses() (losses []logreport.Loss) {
	for i, holes := range [...][]logstore.Hole{p.log.Lost(), p.log.GuessedAborts()} {
		for _, h := range holes {
			losses = append(losses, logreport.Loss{From: h.From, To: h.To, IsGuessedAbort: i == 1, MirrorSinceMs: p.config.Load().Mirror.SinceMs})
		}
	}
	return losses
}

// knownLosses returns what any replica has given up, unless the log start offset has passed it.
func (p *Partition) knownLosses() []logreport.Loss {
	b, id, known := p.opt.losses, p.partitionID(), p.ownLosses()
	b.mu.Lock() // First, because apply takes a loss from this list after it has stored it.
	for _, l := range b.mu.unstored {
		if l.PartitionID == id && !slices.Contains(known, l.Loss) {
			known = append(known, l.Loss)
		}
	}
	b.mu.Unlock()
	return slices.DeleteFunc(append(known, b.of(id)...), func(l logreport.Loss) bool { return l.To <= p.LogStartOffset() })
}

// Losses returns the ranges in which compaction does not explain an offset without a batch, and those in which aborted records
// may have been committed. Without compaction the first is all, because the metadata may have missed a loss.
func (p *Partition) Losses() (gaps, guessedAborts []logstore.Hole) {
	for _, l := range p.knownLosses() {
		if h := (logstore.Hole{From: l.From, To: l.To}); l.IsGuessedAbort {
			guessedAborts = append(guessedAborts, h)
		} else {
			gaps = append(gaps, h)
		}
	}
	if !p.log.MayBeCompacted() {
		gaps = append(gaps, logstore.Hole{To: math.MaxInt64})
	}
	return gaps, guessedAborts
}
