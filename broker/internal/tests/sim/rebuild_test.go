package sim

import (
	"bytes"
	"context"
	"errors"
	"syscall"

	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/reads"
	"github.com/moldau-broker/moldau/broker/internal/replica/rebuild"
	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// startRebuilds does what the rebuilder of a replica.Manager does.
func (p *process) startRebuilds() {
	for k := range partCount {
		if r := p.replica(k); r != nil && !p.rebuilding[k] && r.NeedsRebuild() {
			p.rebuilding[k] = true
			p.stepRebuild(k, r, p.replicas.Rebuilder.NewRebuild(r, p.fetchCopy))
		}
	}
}

func (p *process) stepRebuild(k partitionIndex, old *replica.Partition, rebuild *rebuild.Rebuild) {
	if !old.NeedsRebuild() {
		rebuild.Close()
		p.rebuilding[k] = false
		return
	}
	progress := false
	salvaged, corruptFiles := p.salvagedBatches(k, &p.w.history.parts[k]), len(p.corruptFilePaths)
	p.runBlocking(func() {
		var err error
		progress, err = rebuild.Step(p.ctx)
		if !p.dead && old == p.replica(k) && !errors.Is(err, syscall.ENOSPC) && !errors.Is(err, logdir.ErrFull) {
			p.mustUnlessOffline(err)
		}
		if now := p.replica(k); progress && now != old && now != nil {
			p.onRebuilt(k, old, now)
			if len(p.corruptFilePaths) <= corruptFiles { // No fault has come during this step.
				p.checkQuarantined(k, salvaged, func(_ *logstore.Log, b batch.Batch) bool { return bytes.Contains(p.storedBytes(k), b) })
			}
		}
	}, func() {
		if progress {
			p.stepRebuild(k, old, rebuild)
		} else {
			p.after(retryPause, func() { p.stepRebuild(k, old, rebuild) })
		}
	})
}

func (p *process) onRebuilt(k partitionIndex, old, now *replica.Partition) {
	p.w.tracef("node %d has rebuilt %s, which ends at %d", p.id, parts[k], now.Log().EndOffset())
	p.w.countCoverage(logRebuilt)
	if now.Log().EndOffset() < old.Log().EndOffset() {
		failInvariant("rebuild", "node %d has replaced %s, which ended at %d, with a shorter copy", p.id, parts[k], old.Log().EndOffset())
	}
	if now.Log().Horizon().Deletions > old.Log().EndOffset() {
		p.w.countCoverage(revivalAverted)
	}
}

// fetchCopy blocks until the simulated network has brought the response.
func (p *process) fetchCopy(ctx context.Context, r *replica.Partition, f state.FetchRequest) rebuild.CopyResponse {
	k, response := partitionIndexOf(r), make(chan *readResult, 1)
	p.postToEventLoop(int(k), func() {
		callNode(p, f.Leader, replicaTraffic, func(at *process, reply func(*readResult)) {
			if leader := at.replica(k); leader == nil || leader.ID().TopicID != r.ID().TopicID {
				reply(nil)
				return
			}
			at.serveFetch(k, reads.Request{
				Offset: f.Offset, CurrentEpoch: f.CurrentEpoch, LastFetchedEpoch: f.LastEpoch,
				MaxBytes: 1 << (6 + p.w.rand.IntN(7)), MinOne: true, Rebuild: true,
			}, reply)
		}, func(res *readResult) { response <- res })
	})
	select {
	case res := <-response:
		if res != nil {
			return rebuild.CopyResponse{Event: res.toEvent(f), Records: res.records, Epochs: res.Epochs}
		}
	case <-ctx.Done():
	}
	return rebuild.CopyResponse{Event: state.FetchResponseReceived{Request: f, Failure: state.Later}}
}

// noteIncompleteLeaders runs before a process applies an image. A replica that ends below its compaction horizon lacks
// committed records, so only an unclean election can make it the leader.
func (p *process) noteIncompleteLeaders(im *controller.Image) {
	for k := range partCount {
		log, hasLog := p.log(k)
		if at, ok := im.Partition(parts[k], 0); !ok || !hasLog || at.Leader != p.id {
			continue
		}
		if log.LocalStartOffset() < log.EndOffset() && log.EndOffset() < log.Horizon().Values {
			p.w.history.parts[k].hadIncompleteLeader = true
		}
	}
}
