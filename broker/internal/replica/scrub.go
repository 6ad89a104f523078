package replica

import (
	"context"
	"encoding/json"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/broker/internal/replica/repair"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/internal/tagged/scrubstate"
	"github.com/moldau-broker/moldau/logstore"
)

// ScrubOptions configure the periodic scrub.
type ScrubOptions struct {
	Period         time.Duration // moldau.scrub.interval.ms; 0 turns it off.
	BytesPerSecond int64         // moldau.scrub.bytes.per.second, for each directory; 0 or less is no limit.
}

const (
	// saveEvery bounds the work that a crash repeats, apart from the segment that was being read.
	saveEvery = 10 * time.Second
	// retryFailedRepair is the pause after an error, because the attempt may have copied gigabytes in vain.
	retryFailedRepair = 20 * time.Second
	// pausePerWastedTime limits the share of the time that a range costs which no replica can refill.
	pausePerWastedTime = 10
	// segmentCostBytes is what a segment counts at least, because opening its files takes seeks.
	segmentCostBytes = 64 << 10
)

// caretaker scrubs and repairs the replicas of one directory. Each of the two has a goroutine only while there is work.
type caretaker struct {
	m       *Manager
	dir     *logdir.Dir
	started time.Time

	scrubbing, repairing atomic.Bool
	mayNeedRepair        atomic.Bool
	repaired             atomic.Int64
	wasSettled           atomic.Bool // See Manager.forgetPowerCutIfSettled.
	needsRefresh         atomic.Bool // A replica must not wait for its turn; see Manager.Refresh.

	isrChecks isrCheckList
	// unrefreshed has the replicas whose turn has not come in this round. Only Manager.Refresh uses it.
	unrefreshed []*Partition

	mu struct {
		sync.Mutex

		loaded   bool // The schedule was read from its file.
		schedule repair.Schedule
		queue    []*Partition // The replicas of the requested scrub that are left; the first one is being read.
		rate     int64        // Of the requested scrub.
		progress scrubstate.Status
	}
}

// Scrub checks the segment with the given offset, and tells the replication state what it has found. See logstore.Log.Scrub.
func (p *Partition) Scrub(offset int64, pace func(bytes int) error) (next int64, err error) {
	next, err = p.log.Scrub(offset, logstore.ScrubOptions{Pace: pace})
	p.reportDamage(time.Now())
	return next, err
}

// StartScrub scrubs the replicas of a topic now, or all replicas if topic is empty. See scrubstate.Request.
func (m *Manager) StartScrub(topic string, bytesPerSecond int64) {
	if bytesPerSecond == 0 {
		bytesPerSecond = m.opt.Scrub.BytesPerSecond
	}
	for d, c := range m.opt.caretakers {
		c.request(slices.DeleteFunc(m.sortedPartitionsIn(d), func(p *Partition) bool { return topic != "" && p.topic != topic }), bytesPerSecond)
	}
}

func (m *Manager) sortedPartitionsIn(d *logdir.Dir) []*Partition {
	return slices.SortedFunc(m.partitionsIn(d), func(a, b *Partition) int { return a.place(0).Compare(b.place(0)) })
}

func (p *Partition) place(offset int64) repair.Place {
	return repair.Place{Topic: p.topic, Partition: p.number, Offset: offset}
}

func (c *caretaker) request(replicas []*Partition, bytesPerSecond int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.mu.queue) == 0 {
		c.mu.progress = scrubstate.Status{}
	}
	waiting := map[*Partition]bool{}
	for _, p := range c.mu.queue[min(len(c.mu.queue), 1):] {
		waiting[p] = true
	}
	for _, p := range replicas {
		if !waiting[p] {
			c.mu.queue = append(c.mu.queue, p)
			c.mu.progress.Replicas++
			c.mu.progress.Bytes += p.log.Size()
		}
	}
	c.mu.rate = bytesPerSecond
}

// ScrubStatus describes the scrub of a directory, and the damage in it.
func (m *Manager) ScrubStatus(d *logdir.Dir) scrubstate.Status {
	c := m.opt.caretakers[d]
	c.mu.Lock()
	s := c.mu.progress
	s.LastPass = c.mu.schedule.Ended
	c.mu.Unlock()
	s.Process = c.started.UnixNano()
	for _, p := range m.sortedPartitionsIn(d) {
		if p.NeedsRepair() {
			s.Waiting++
		}
		if ranges := m.opt.salvager.describe(p); len(s.Damage) < scrubstate.MaxDamage {
			s.Damage = append(s.Damage, ranges...)
		}
	}
	s.Repaired = c.repaired.Load()
	return s
}

// startWork starts what is due. Manager.Run calls it each second, and waits for the group.
func (c *caretaker) startWork(ctx context.Context, now time.Time, group *sync.WaitGroup) {
	run := func(busy *atomic.Bool, work func(context.Context)) {
		busy.Store(true)
		group.Go(func() {
			defer busy.Store(false)
			work(ctx)
		})
	}
	if !c.repairing.Load() && c.m.opt.AskReplica != nil && c.mayNeedRepair.Swap(false) {
		run(&c.repairing, c.repairAll)
	}
	if !c.scrubbing.Load() && c.hasScrubWork(now) {
		run(&c.scrubbing, c.scrub)
	}
}

func (c *caretaker) repairAll(ctx context.Context) {
	for p := range c.m.partitionsIn(c.dir) {
		if ctx.Err() != nil || !p.NeedsRepair() || p.repairing.Swap(true) { // After a move, two caretakers may meet.
			continue
		}
		if p.nextRepair == nil || !time.Now().Before(*p.nextRepair) {
			r := Repair{Replica: p, Ask: c.m.opt.AskReplica}
			err := r.Run(ctx)
			c.repaired.Add(int64(r.Repaired))
			c.m.opt.Metrics.Repairs.Add(float64(r.Repaired))
			pause := min(pausePerWastedTime*r.Wasted, retryFailedRepair)
			if err != nil {
				pause = retryFailedRepair
				c.m.logger.LogAttrs(ctx, slog.LevelWarn, "repair of a log failed, it is tried again", p.logAttrs(slog.Any("err", err))...)
			}
			p.nextRepair = new(time.Now().Add(pause))
		}
		p.repairing.Store(false)
		if p.NeedsRepair() {
			c.mayNeedRepair.Store(true)
		}
	}
}

func (c *caretaker) hasScrubWork(now time.Time) bool {
	c.mu.Lock()
	loaded := c.mu.loaded
	c.mu.Unlock()
	var stored repair.Schedule
	if !loaded && c.m.opt.Scrub.Period > 0 {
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
	return len(c.mu.queue) > 0 || c.mu.schedule.IsDue(now, c.started, c.m.opt.Scrub.Period)
}

// scrub reads the requested replicas, and goes on with the periodic pass while there are none.
func (c *caretaker) scrub(ctx context.Context) {
	for ctx.Err() == nil && c.dir.Err() == nil && c.hasScrubWork(time.Now()) {
		if !c.scrubRequested(ctx) {
			c.scrubPeriodic(ctx)
		}
	}
}

// scrubRequested reads the first replica of the queue, and reports whether there was one.
func (c *caretaker) scrubRequested(ctx context.Context) bool {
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
	for offset, end := int64(0), queue[0].LogEndOffset(); offset >= 0 && offset <= end && ctx.Err() == nil; {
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
func (c *caretaker) scrubPeriodic(ctx context.Context) {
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
		return c.pause(ctx, &pacer, bytes, c.m.opt.Scrub.BytesPerSecond)
	}
	for _, p := range c.m.sortedPartitionsIn(c.dir) {
		offset, end := int64(0), p.LogEndOffset() // A log that grows faster than it is read must not hold the pass up.
		if p.place(from.Offset) == from {
			offset = from.Offset
		}
		for offset >= 0 && offset <= end && p.place(offset).Compare(from) >= 0 {
			c.mu.Lock()
			c.mu.schedule.Advance(p.place(offset))
			c.mu.Unlock()
			if time.Since(saved) >= saveEvery {
				saved = time.Now()
				c.saveSchedule()
			}
			offset, _ = c.scrubSegment(ctx, p, offset, pace)
			if pace(0) != nil || c.pause(ctx, &pacer, segmentCostBytes, c.m.opt.Scrub.BytesPerSecond) != nil || c.dir.Err() != nil {
				return
			}
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.schedule.Finish(time.Now())
	c.m.logger.Info("directory scrubbed", slog.String("dir", c.dir.Path), slog.Int64("took_s", int64(time.Since(c.mu.schedule.Began).Seconds())))
}

// scrubSegment returns the offset of the next segment or -1, and whether it could read this one.
func (c *caretaker) scrubSegment(ctx context.Context, p *Partition, offset int64, pace func(int) error) (next int64, ok bool) {
	if p.Err() != nil {
		return -1, false
	}
	var stopped error
	next, err := p.Scrub(offset, func(bytes int) error {
		c.m.opt.Metrics.ScrubbedBytes.Add(float64(bytes))
		stopped = pace(bytes)
		return stopped
	})
	if err != nil && stopped == nil {
		c.m.logger.LogAttrs(ctx, slog.LevelError, "a segment could not be scrubbed; check the disk", p.logAttrs(slog.Int64("offset", offset), slog.Any("err", err), runbook.DiskFailed.Attr())...)
	}
	if p.NeedsRepair() {
		c.mayNeedRepair.Store(true)
	}
	return next, err == nil
}

func (c *caretaker) pause(ctx context.Context, pacer *repair.Pacer, bytes int, bytesPerSecond int64) error {
	return retry.Sleep(ctx, pacer.Pause(time.Now(), bytes, bytesPerSecond))
}

func (c *caretaker) saveSchedule() {
	c.mu.Lock()
	text, err := json.Marshal(c.mu.schedule)
	c.mu.Unlock()
	if err == nil {
		err = c.dir.Store.SetFact(logstore.ScrubProgress, text)
	}
	if err != nil && c.dir.Err() == nil {
		c.m.logger.Warn("progress of the scrub not stored, a restart repeats some of it", slog.String("dir", c.dir.Path), slog.Any("err", err))
	}
}

// scrubIfUnreadable checks a replica whose files a reader could not read, unless a requested scrub is running.
func (c *caretaker) scrubIfUnreadable(p *Partition) {
	if p.log.TakeUnreadable() {
		p.unreadable.Store(true)
	}
	if !p.unreadable.Load() {
		return
	}
	c.mu.Lock()
	idle := len(c.mu.queue) == 0
	c.mu.Unlock()
	if idle {
		p.unreadable.Store(false)
		c.request([]*Partition{p}, c.m.opt.Scrub.BytesPerSecond)
	}
}
