// Package scrub reads the logs of a directory from the disk, periodically or on request, so that corruption is found
// before a reader needs the records. It repairs nothing. Package repair has the schedule.
package scrub

import (
	"cmp"
	"context"
	"encoding/json"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/repair"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/internal/tagged/scrubstate"
	"github.com/moldau-broker/moldau/logstore"
)

// Options configure the periodic scrub.
type Options struct {
	Period         time.Duration // moldau.scrub.interval.ms; 0 turns it off.
	BytesPerSecond int64         // moldau.scrub.bytes.per.second, for each directory; 0 or less is no limit.
}

const (
	// saveEvery bounds the work that a crash repeats, apart from the segment that was being read.
	saveEvery = 10 * time.Second
	// segmentCostBytes is what a segment counts at least, because opening its files takes seeks.
	segmentCostBytes = 64 << 10
)

// Scrubber scrubs the replicas of one directory. Any goroutine may call its methods.
type Scrubber struct {
	opt           Options
	replicas      *replica.Manager
	dir           *logdir.Dir
	logger        *slog.Logger
	scrubbedBytes prometheus.Counter
	started       time.Time

	mu struct {
		sync.Mutex

		loaded   bool // The schedule was read from its file.
		schedule repair.Schedule
		queue    []*replica.Partition // The replicas of the requested scrub that are left; the first one is being read.
		rate     int64                // Of the requested scrub.
		progress scrubstate.Status
	}
}

// New returns the Scrubber of a directory.
func New(replicas *replica.Manager, dir *logdir.Dir, o Options, logger *slog.Logger, scrubbedBytes prometheus.Counter) *Scrubber {
	return &Scrubber{opt: o, replicas: replicas, dir: dir, logger: logger, scrubbedBytes: scrubbedBytes, started: time.Now()}
}

// Segment checks the segment with the given offset, and tells the replica what it has found. See logstore.Log.Scrub.
func Segment(p *replica.Partition, offset int64, pace func(bytes int) error) (next int64, err error) {
	next, err = p.Log().Scrub(offset, logstore.ScrubOptions{Pace: pace})
	p.ReportCorruption(time.Now())
	p.RequestRepair()
	return next, err
}

// Request asks for a scrub of the replicas of a topic, or of all replicas if topic is empty. See scrubstate.Request.
func (c *Scrubber) Request(topic string, bytesPerSecond int64) {
	isOther := func(p *replica.Partition) bool { return topic != "" && p.Topic() != topic }
	c.request(slices.DeleteFunc(c.Replicas(), isOther), cmp.Or(bytesPerSecond, c.opt.BytesPerSecond))
}

// RequestIfIdle asks for a scrub of one replica, and returns false if a requested scrub is running.
func (c *Scrubber) RequestIfIdle(p *replica.Partition) bool {
	c.mu.Lock()
	idle := len(c.mu.queue) == 0
	c.mu.Unlock()
	if idle {
		c.request([]*replica.Partition{p}, c.opt.BytesPerSecond)
	}
	return idle
}

// Progress returns the part of the status that is about the scrub itself.
func (c *Scrubber) Progress() scrubstate.Status {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.mu.progress
	s.LastPass, s.Process = c.mu.schedule.Ended, c.started.UnixNano()
	return s
}

func placeOf(p *replica.Partition, offset int64) repair.Place {
	return repair.Place{Topic: p.Topic(), Partition: p.Index(), Offset: offset}
}

// Replicas returns the replicas of the directory in the order of a pass.
func (c *Scrubber) Replicas() []*replica.Partition {
	return slices.SortedFunc(c.replicas.PartitionsIn(c.dir), func(a, b *replica.Partition) int { return placeOf(a, 0).Compare(placeOf(b, 0)) })
}

func (c *Scrubber) request(replicas []*replica.Partition, bytesPerSecond int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.mu.queue) == 0 {
		c.mu.progress = scrubstate.Status{}
	}
	waiting := map[*replica.Partition]bool{}
	for _, p := range c.mu.queue[min(len(c.mu.queue), 1):] {
		waiting[p] = true
	}
	for _, p := range replicas {
		if !waiting[p] {
			c.mu.queue = append(c.mu.queue, p)
			c.mu.progress.Replicas++
			c.mu.progress.Bytes += p.Log().Size()
		}
	}
	c.mu.rate = bytesPerSecond
}

// HasWork reports whether a scrub is requested or due.
func (c *Scrubber) HasWork(now time.Time) bool {
	c.mu.Lock()
	loaded := c.mu.loaded
	c.mu.Unlock()
	var stored repair.Schedule
	if !loaded && c.opt.Period > 0 {
		text, _ := c.dir.Store.Fact(logstore.ScrubProgress)
		if json.Unmarshal(text, &stored) != nil {
			stored = repair.Schedule{} // Without it, the first pass comes soon.
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !loaded {
		c.mu.loaded, c.mu.schedule = true, stored
	}
	return len(c.mu.queue) > 0 || c.mu.schedule.IsDue(now, c.started, c.opt.Period)
}

// Run reads the requested replicas, and goes on with the periodic pass while there are none. It returns when
// HasWork is false. Calls must not overlap.
func (c *Scrubber) Run(ctx context.Context) {
	for ctx.Err() == nil && c.dir.Err() == nil && c.HasWork(time.Now()) {
		if !c.scrubRequested(ctx) {
			c.scrubPeriodic(ctx)
		}
	}
}

// scrubRequested reads the first replica of the queue, and reports whether there was one.
func (c *Scrubber) scrubRequested(ctx context.Context) bool {
	c.mu.Lock()
	queue := c.mu.queue
	c.mu.Unlock()
	if len(queue) == 0 {
		return false
	}
	var pacer repair.Pacer
	pace := func(bytes int) error {
		c.mu.Lock()
		c.mu.progress.DoneBytes = min(c.mu.progress.DoneBytes+int64(bytes), c.mu.progress.Bytes)
		rate := c.mu.rate
		c.mu.Unlock()
		return c.pause(ctx, &pacer, bytes, rate)
	}
	complete := queue[0].Err() == nil
	for offset, end := int64(0), queue[0].Log().EndOffset(); offset >= 0 && offset <= end && ctx.Err() == nil; {
		var ok bool
		offset, ok = c.scrubSegment(ctx, queue[0], offset, pace)
		complete = complete && ok
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.queue = c.mu.queue[1:]
	if c.mu.progress.DoneReplicas++; !complete {
		c.mu.progress.Unread++
	}
	return true
}

// scrubPeriodic goes on with the pass until it ends or a scrub is requested.
func (c *Scrubber) scrubPeriodic(ctx context.Context) {
	c.mu.Lock()
	from := c.mu.schedule.Resume(time.Now())
	c.mu.Unlock()
	defer c.saveSchedule()
	var pacer repair.Pacer
	saved := time.Now()
	pace := func(bytes int) error {
		c.mu.Lock()
		requested := len(c.mu.queue) > 0
		c.mu.Unlock()
		if requested {
			return context.Canceled
		}
		return c.pause(ctx, &pacer, bytes, c.opt.BytesPerSecond)
	}
	for _, p := range c.Replicas() {
		offset, end := int64(0), p.Log().EndOffset() // A log that grows faster than it is read must not hold the pass up.
		if placeOf(p, from.Offset) == from {
			offset = from.Offset
		}
		for offset >= 0 && offset <= end && placeOf(p, offset).Compare(from) >= 0 {
			c.mu.Lock()
			c.mu.schedule.Advance(placeOf(p, offset))
			c.mu.Unlock()
			if time.Since(saved) >= saveEvery {
				saved = time.Now()
				c.saveSchedule()
			}
			offset, _ = c.scrubSegment(ctx, p, offset, pace)
			if pace(0) != nil || c.pause(ctx, &pacer, segmentCostBytes, c.opt.BytesPerSecond) != nil || c.dir.Err() != nil {
				return
			}
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.schedule.Finish(time.Now())
	c.logger.Info("directory scrubbed", slog.String("dir", c.dir.Path), slog.Int64("took_s", int64(time.Since(c.mu.schedule.Began).Seconds())))
}

// scrubSegment returns the offset of the next segment or -1, and whether it could read this one.
func (c *Scrubber) scrubSegment(ctx context.Context, p *replica.Partition, offset int64, pace func(int) error) (next int64, ok bool) {
	if p.Err() != nil {
		return -1, false
	}
	var stopped error
	next, err := Segment(p, offset, func(bytes int) error {
		c.scrubbedBytes.Add(float64(bytes))
		stopped = pace(bytes)
		return stopped
	})
	if err != nil && stopped == nil {
		c.logger.LogAttrs(ctx, slog.LevelError, "a segment could not be scrubbed; check the disk", p.LogAttrs(slog.Int64("offset", offset), slog.Any("err", err), runbook.DiskFailed.Attr())...)
	}
	return next, err == nil
}

func (c *Scrubber) pause(ctx context.Context, pacer *repair.Pacer, bytes int, bytesPerSecond int64) error {
	return retry.Sleep(ctx, pacer.Pause(time.Now(), bytes, bytesPerSecond))
}

func (c *Scrubber) saveSchedule() {
	c.mu.Lock()
	text, err := json.Marshal(c.mu.schedule)
	c.mu.Unlock()
	if err == nil {
		err = c.dir.Store.SetFact(logstore.ScrubProgress, text)
	}
	if err != nil && c.dir.Err() == nil {
		c.logger.Warn("progress of the scrub not stored, a restart repeats some of it", slog.String("dir", c.dir.Path), slog.Any("err", err))
	}
}
