package backup

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/backup/catalog"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// keepDeletionsFor is how long the log cleaner keeps tombstones after an unfinished upload, so that a later request can resume the upload.
const keepDeletionsFor = 5 * time.Minute

// packer collects the batches of several upload jobs in shared objects (packs), and uploads each pack as soon as it is full.
type packer struct {
	cfg   *Config
	ctx   context.Context
	stamp catalog.Stamp
	until time.Time

	name string // The name of the pack that is being filled.
	data []byte

	slots   chan struct{}
	puts    sync.WaitGroup
	stored  sync.Map // The names of the packs that the store has.
	failure atomic.Pointer[error]
}

// upload runs the jobs of q until q.Budget is used up. If a write to the store fails, the results still list the extents that were stored.
func (a *Agent) upload(ctx context.Context, q request) ([]catalog.Result, error) {
	p := &packer{cfg: &a.cfg, ctx: ctx, stamp: q.Stamp, until: time.Now().Add(q.Budget), slots: make(chan struct{}, a.cfg.Parallel)}
	var results []catalog.Result
	for _, job := range q.Jobs {
		if results = append(results, p.run(job)); p.shouldStop() {
			break
		}
	}
	p.closePack()
	p.puts.Wait()
	isMissing := func(e catalog.Extent) bool { _, ok := p.stored.Load(e.Pack); return !ok && e.Size > 0 }
	for i, r := range results {
		if n := slices.IndexFunc(r.Extents, isMissing); n >= 0 {
			results[i].Extents = r.Extents[:n]
		}
	}
	if err := p.failure.Load(); err != nil {
		return results, *err
	}
	return results, ctx.Err()
}

func (p *packer) shouldStop() bool {
	return p.failure.Load() != nil || p.ctx.Err() != nil || time.Now().After(p.until)
}

func (p *packer) run(job catalog.Job) catalog.Result {
	r := catalog.Result{Job: job}
	replica, err := p.cfg.Replicas.Partition(job.Topic, job.ID.Index)
	if err != nil || replica.ID().TopicID != job.ID.Topic {
		r.Failure = "its replica is gone"
		return r
	}
	open, stopped := catalog.Extent{Base: job.From, End: job.From}, false
	closeExtent := func() {
		if open.Size > 0 {
			open.Pack, open.Position = p.name, int64(len(p.data))-open.Size
			open.CRC = catalog.Checksum(p.data[open.Position:])
		}
		if open.End > open.Base {
			r.Extents = append(r.Extents, open)
		}
		open = catalog.Extent{Base: open.End, End: open.End}
	}
	// Keep the log cleaner from removing tombstones, because a removal would force an upload that spans several jobs to start again.
	kept := replica.Deletions().KeepUntil(p.until.Add(keepDeletionsFor + 2*p.cfg.Interval))
	ok, err := forEachBatch(p.ctx, replica, job, func(b batch.Batch) bool {
		if b.NextOffset() > job.To {
			r.Failure, stopped = fmt.Sprintf("its high watermark %d is inside a batch", job.To), true
			return false
		}
		r.Overlaps = r.Overlaps || b.BaseOffset() < job.From
		p.add(b)
		open.NewestMs = max(open.NewestMs, b.MaxTimestamp())
		r.HasGaps = r.HasGaps || b.BaseOffset() > open.End || b.RecordCount() <= b.LastOffsetDelta()
		if open.End, open.Size = b.NextOffset(), open.Size+int64(len(b)); int64(len(p.data)) >= p.cfg.Limits.PackBytes {
			closeExtent()
			p.closePack()
			stopped = job.Kind != catalog.Merge && p.shouldStop()
		}
		return !stopped
	})
	if err == nil && !stopped {
		r.HasGaps, open.End = r.HasGaps || open.End < job.To, job.To // Compaction may have removed the last batches.
		replica.Deletions().KeepUntil(kept)
	}
	closeExtent()
	if err != nil {
		r.Failure = err.Error()
	}
	if !ok {
		r.Extents = nil
	}
	r.Cleaning, _ = cleaningOf(replica) // Read this last, so that it reflects all compaction during the job.
	return r
}

func (p *packer) add(data []byte) {
	if p.name == "" {
		p.name = catalog.PackName(p.stamp, p.cfg.NodeID, p.cfg.Random())
	}
	if need := len(p.data) + len(data); need > cap(p.data) { // Grow in large steps, because append would copy the pack many times.
		p.data = slices.Grow(p.data, max(need, min(4*need, int(p.cfg.Limits.PackBytes)+len(data)))-len(p.data))
	}
	p.data = append(p.data, data...)
}

func (p *packer) closePack() {
	name, data := p.name, p.data
	if p.name, p.data = "", nil; len(data) == 0 {
		return
	}
	p.slots <- struct{}{}
	p.puts.Go(func() {
		defer func() { <-p.slots }()
		if err := p.cfg.put(p.ctx, catalog.PacksFolder+name, data); err != nil {
			p.failure.CompareAndSwap(nil, &err)
			return
		}
		p.stored.Store(name, nil)
	})
}

// put stores an object with up to three attempts. More are not needed, because the backup repeats failed work in its next interval.
func (c *Config) put(ctx context.Context, key string, data []byte) error {
	err := storeCalls(3).Do(ctx, func() error { return objectstore.PutBytes(ctx, c.Store, key, data) })
	if err == nil {
		c.Metrics.UploadedBytes.Add(float64(len(data)))
	}
	return err
}

func storeCalls(tries int) retry.Policy {
	policy := objectstore.Retries(tries)
	policy.IsFinal = isFinal
	return policy
}
