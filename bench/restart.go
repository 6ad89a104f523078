package bench

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// restart is a row about a broker that is filled, stopped and started again. It measures the
// time until the broker has finished its work after the start.
type restart struct {
	name string
	// done names the end of the measurement.
	done string
	// count is the number of items from which a rate is computed. 0 means no rate.
	count int64
	units string
	want  restartTarget
	limit time.Duration // For each step except start and stop.
	takes func(name string) time.Duration
	fill  func(ctx context.Context, p *peer) (brokerContents, error)
}

// restartTarget is what this broker must reach in a restart. A zero field sets no target.
type restartTarget struct {
	first         time.Duration // From exec to the first answered request.
	done          time.Duration // From exec.
	anonBytes     int64         // The peak until the end of the measurement.
	residentBytes int64         // The same, with file-backed memory.
}

// brokerContents is what a broker was filled with.
type brokerContents struct {
	// await waits until the broker has finished its work.
	await func(ctx context.Context, p *peer) error
	// check checks the result. It is nil if await does that.
	check func(ctx context.Context, p *peer) error
	// remove deletes the contents.
	remove func(ctx context.Context)
}

// restartResult is the result of a restart on one broker.
type restartResult struct {
	filled, stopped time.Duration
	first, done     time.Duration // From exec.
	usage           Usage         // From exec until done.
	err             error
}

// restartRow is a restart with its results.
type restartRow struct {
	restart

	found map[string]restartResult
}

// restarts returns the restarts that follow the workloads. Groups come last, because their
// deleted records stay in the log for a while and would slow down the next start.
func (c comparison) restarts() []restart {
	rows := []restart{compaction(scale(c.scale).count(10_000_000))}
	if c.partitions > 0 {
		rows = append(rows, manyPartitions(c.partitions))
	}
	if c.groups > 0 {
		rows = append(rows, manyGroups(c.groups))
	}
	return slices.DeleteFunc(rows, func(r restart) bool { return !contains(r.name, c.only) })
}

// hasRestarts reports whether a broker runs the restarts. The floor and kfake store nothing,
// and the other settings of this broker change nothing here.
func hasRestarts(name string) bool { return name == nameOurs || name == nameApache }

// playRestart runs a restart on each broker in turn.
func (c comparison) playRestart(ctx context.Context, r restart, peers []*peer) (restartRow, error) {
	out := restartRow{restart: r, found: map[string]restartResult{}}
	for _, p := range peers {
		if !hasRestarts(p.name) {
			continue
		}
		found := c.restartOne(ctx, r, p)
		if ctx.Err() != nil {
			return out, context.Cause(ctx)
		}
		out.found[p.name] = found
		if found.err != nil {
			c.logf("%s: %s failed: %v", r.name, p.name, found.err)
			continue
		}
		c.logf("%s: %s first answer after %s, %s after %s, anonymous %s", r.name, p.name,
			formatDuration(found.first), r.done, formatDuration(found.done), size(found.usage.AnonPeakBytes))
	}
	return out, nil
}

func (c comparison) restartOne(ctx context.Context, r restart, p *peer) (found restartResult) {
	if found.err = c.ensureRunning(ctx, p); found.err != nil {
		return found
	}
	began := time.Now()
	limited, cancel := p.whileRunning(ctx, r.limit)
	given, err := r.fill(limited, p)
	if given.remove != nil {
		defer func() { c.cleanUp(ctx, p, given.remove) }()
	}
	err = causeOf(limited, err)
	cancel()
	if err != nil {
		found.err = fmt.Errorf("before the restart: %w", err)
		return found
	}
	found.filled = time.Since(began)
	began = time.Now()
	if found.err = p.stop(); found.err != nil {
		return found
	}
	found.stopped = time.Since(began)
	found.err = found.measure(ctx, r, p, given)
	return found
}

// measure starts the broker and waits until its work is finished.
func (found *restartResult) measure(ctx context.Context, r restart, p *peer, given brokerContents) error {
	if err := p.launch(); err != nil {
		return err
	}
	m, err := startMeter(p.pid())
	if err != nil {
		return errors.Join(err, p.stop())
	}
	found.first, err = p.awaitFirstResponse(ctx)
	if err == nil {
		limited, cancel := p.whileRunning(ctx, r.limit)
		err = causeOf(limited, given.await(limited, p))
		found.done = time.Since(p.began)
		cancel()
	}
	usage, gone := m.finish()
	if err := errors.Join(err, gone); err != nil {
		return err
	}
	found.usage = *usage
	if given.check == nil {
		return nil
	}
	limited, cancel := p.whileRunning(ctx, r.limit)
	defer cancel()
	return causeOf(limited, given.check(limited, p))
}

// cleanUp removes the contents if the broker runs.
func (c comparison) cleanUp(ctx context.Context, p *peer, remove func(context.Context)) {
	if !p.running() {
		return
	}
	limited, cancel := p.whileRunning(context.WithoutCancel(ctx), removeLimit)
	defer cancel()
	remove(limited)
}

// removeLimit limits the removal of the contents.
const removeLimit = time.Minute

// verdicts compares the result of this broker with its target.
func (r restartRow) verdicts() []verdict {
	found, there := r.found[nameOurs]
	known := there && found.err == nil
	var all []verdict
	add := func(promise, value string, ok bool) {
		if !known {
			value = "not measured"
		}
		all = append(all, verdict{r.name, promise, value, known && ok})
	}
	if limit := r.want.first; limit > 0 {
		add("first answer after a clean stop < "+formatDuration(limit), formatDuration(found.first), found.first < limit)
	}
	if limit := r.want.done; limit > 0 {
		add(r.done+" < "+formatDuration(limit)+" from exec", formatDuration(found.done), found.done < limit)
	}
	if limit := r.want.anonBytes; limit > 0 {
		add("anonymous memory < "+size(limit), size(found.usage.AnonPeakBytes), found.usage.AnonPeakBytes < limit)
	}
	if limit := r.want.residentBytes; limit > 0 {
		bytes := found.usage.AnonPeakBytes + found.usage.FilePeakBytes
		add("resident memory < "+size(limit), size(bytes), bytes < limit)
	}
	return all
}

// rate returns the units per second, without the time until the first response.
func (r restartRow) rate(found restartResult) string {
	if r.count == 0 {
		return "–"
	}
	return fmt.Sprintf("%.0f %s", divide(float64(r.count), (found.done-found.first).Seconds()), r.units)
}
