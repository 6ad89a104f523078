package sim

import (
	"context"
	"errors"
	"slices"
	"syscall"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/reads"
	"github.com/moldau-broker/moldau/broker/internal/replica/repair"
	"github.com/moldau-broker/moldau/broker/internal/replica/scrub"
	"github.com/moldau-broker/moldau/logstore"
)

// scrub checks a whole replica.
func (p *process) scrub(k partitionIndex) {
	r := p.replica(k)
	for offset := int64(0); r != nil && r.Err() == nil && offset >= 0; {
		var err error
		offset, err = scrub.Segment(r, offset, nil)
		p.mustUnlessOffline(err)
	}
}

func (p *process) scrubAll() {
	for k := range partCount {
		p.scrub(k)
	}
	p.hasScrubbed = true
}

// checkScrubFindsNothing scrubs a cluster whose replicas have all served all records.
func (w *simulation) checkScrubFindsNothing() {
	for _, n := range w.nodes {
		for k := range partCount {
			if n.hadCorruptIndex[k] { // A changed entry may have been a valid one until later appends contradicted it.
				n.running.scrub(k)
			}
		}
	}
	w.runUntilHealthy()
	for _, n := range w.nodes {
		for k := range partCount {
			if n.running.scrub(k); n.running.replica(k) != nil && n.running.replica(k).NeedsRepair() {
				log := n.running.replica(k).Log()
				failInvariant("sound files", "a scrub finds a fault in %s on node %d, whose local records begin at %d: %v", parts[k], n.id, log.LocalStartOffset(), log.Corruption())
			}
		}
	}
}

// startRepairs does what the caretakers of a replica.Manager do each second.
func (p *process) startRepairs() {
	for k := range partCount {
		r := p.replica(k)
		if r == nil || p.repairing[k] || !r.NeedsRepair() {
			continue
		}
		at, ok := p.image.Partition(parts[k], 0)
		// After a failed attempt it may know that no other replica can read the range either.
		mustHandOver := ok && !p.hasFailedRepair[k] && len(p.unapplied) == 0 && at.Leader == p.id &&
			slices.ContainsFunc(at.ISR, func(id int32) bool { return id != p.id && p.image.IsReplicaDirOnline(at, id) })
		p.repairing[k] = true
		p.runBlocking(func() {
			hasAsked := false
			attempt := p.replicas.NewRepair(r, func(ctx context.Context, r *replica.Partition, req repair.Request) repair.Response {
				if hasAsked = true; mustHandOver {
					failInvariant("repair", "node %d repairs %s before it has handed it over", p.id, parts[k])
				}
				return p.askReplica(ctx, r, req)
			})
			if err := attempt.Run(p.ctx); !errors.Is(err, syscall.ENOSPC) && !p.dead && r == p.replica(k) {
				p.mustUnlessOffline(err)
			}
			p.hasFailedRepair[k] = r.Log().Corruption() != nil && (hasAsked || p.hasFailedRepair[k])
			if attempt.Repaired > 0 {
				p.w.tracef("node %d has made %d repairs in %s", p.id, attempt.Repaired, parts[k])
			}
		}, func() { p.repairing[k] = false })
	}
}

// askReplica blocks until the simulated network has brought the answer.
func (p *process) askReplica(ctx context.Context, r *replica.Partition, req repair.Request) repair.Response {
	k, answer := partitionIndexOf(r), make(chan repair.Response, 1)
	p.postToEventLoop(int(k), func() {
		callNode(p, req.Replica, replicaTraffic, func(at *process, reply func(repair.Response)) {
			source := at.replica(k)
			if source == nil || source.ID().TopicID != r.ID().TopicID {
				reply(repair.Response{})
				return
			}
			res := readReplica(source, reads.Request{
				Offset: req.Offset, LastFetchedEpoch: -1, MaxBytes: 1 << (6 + p.w.rand.IntN(7)), MinOne: true, Repair: true,
			})
			switch {
			case isErrorType[*logstore.CorruptRangeError](res.err):
				reply(repair.Response{Status: repair.Corrupt, State: res.Source})
			case isErrorType[*logstore.OffsetOutOfRangeError](res.err):
				reply(repair.Response{Status: repair.OutOfRange, State: res.Source})
			case res.err != nil:
				reply(repair.Response{})
			default:
				if source.Log().Corruption() != nil {
					p.w.countCoverage(repairedFromCorruptCopy)
				}
				reply(repair.Response{Status: repair.Served, Records: res.records, State: res.Source})
			}
		}, func(a repair.Response) { answer <- a })
	})
	select {
	case a := <-answer:
		return a
	case <-ctx.Done():
		return repair.Response{}
	}
}
