// Package rebuild copies the whole log of a follower again, beside the old one, and then has the replica replaced.
// state/rebuild.go decides when that is needed and when the copy is complete. Begin with Rebuild.Step. rebuilder.go
// runs the rebuilds of a broker.
package rebuild

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// FetchCopy sends a request of a rebuild to the leader, and waits for the response. The leader reads it with
// reads.Request.Rebuild.
type FetchCopy func(ctx context.Context, p *replica.Partition, f state.FetchRequest) CopyResponse

// CopyResponse is the leader's response to a FetchCopy.
type CopyResponse struct {
	Event   state.FetchResponseReceived
	Records []byte
	Epochs  []logstore.EpochEntry // The leader's reads.Result.Epochs.
}

const (
	// rebuildSyncBytes is how much a rebuild writes between two syncs. One long sync would delay the disk's other writers.
	rebuildSyncBytes = 16 << 20
	// rebuildProgressInterval is the time between two log lines about the progress of a rebuild.
	rebuildProgressInterval = 30 * time.Second
)

// A Rebuild copies the leader's log beside a follower's own, and then replaces the follower's Partition with one that has
// the copy. state/rebuild.go makes its decisions. Only one goroutine at a time may call its methods.
type Rebuild struct {
	b     *Rebuilder
	p     *replica.Partition
	fetch FetchCopy

	files *logstore.Rebuild // Nil while there is no copy, and so is copy.
	copy  *state.Copy

	unsyncedBytes int
	hasFilledDisk bool // The last copy did not fit.
	lastReport    time.Time
}

// NewRebuild returns a rebuild that has not begun. The caller calls Step while p.NeedsRebuild is true, and then Close.
func (b *Rebuilder) NewRebuild(p *replica.Partition, fetch FetchCopy) *Rebuild {
	return &Rebuild{b: b, p: p, fetch: fetch}
}

// Step sends one request to the leader, and handles the response. It holds no lock while it waits. If progress is false,
// the caller should pause before the next step. An error that wraps logdir.ErrFull means that the disk has no room for
// a second copy.
func (r *Rebuild) Step(ctx context.Context) (progress bool, err error) {
	progress, err = r.step(ctx)
	if err == nil {
		return progress, nil
	}
	r.hasFilledDisk = r.files != nil && (errors.Is(err, logdir.ErrFull) || vfs.IsNoSpace(err))
	r.Close()
	if r.hasFilledDisk || errors.Is(err, logstore.ErrStale) {
		return false, nil
	}
	return false, err
}

func (r *Rebuild) step(ctx context.Context) (progress bool, err error) {
	p := r.p
	isTiered := p.Config().Log.Tiered || p.Log().StartOffset() < p.Log().LocalStartOffset()
	var noRoom error
	if r.files == nil && !isTiered {
		noRoom = r.checkRoom()
	}
	plan := p.PlanCopy(r.copy)
	if !plan.HasRequest {
		return false, nil
	}
	if noRoom != nil && !plan.MayDropLog {
		return false, noRoom
	}
	res := r.fetch(ctx, p, plan.Request)
	if ctx.Err() != nil {
		return false, nil
	}
	res.Event.Records = len(res.Records) > 0
	action, start := p.OnCopyEvent(time.Now(), state.CopyResponseReceived{FetchResponseReceived: res.Event, Copy: r.copy})
	reason := p.Condition().Rebuild

	switch action {
	case state.PauseCopy:
		return false, nil
	case state.DiscardCopy:
		r.log(slog.LevelInfo, "rebuild of a replica begins again, because the leader's log has changed")
		r.Close()
		return false, nil
	case state.BeginCopy:
		if isTiered || noRoom != nil {
			if err := r.quarantineSalvaged(); err != nil {
				return false, err
			}
			r.log(slog.LevelWarn, "replica is truncated and copied again, because no second copy can be made beside it",
				slog.String("reason", reason.String()), slog.Bool("tiered", isTiered), slog.Any("err", noRoom))
			p.OnCopyEvent(time.Now(), state.CopyImpossible{IsTiered: isTiered})
			return false, nil
		}
		err = r.begin(start, reason)
	case state.AppendToCopy:
		err = r.append(res)
	case state.ContinueCopy:
	}
	if err != nil {
		return false, err
	}
	log := r.files.Log()
	r.copy.Start, r.copy.End, r.copy.LastEpoch = log.LocalStartOffset(), log.EndOffset(), log.LastEpoch()
	return true, r.finishIfComplete()
}

// checkRoom assumes that the copy will be as large as the old log.
func (r *Rebuild) checkRoom() error {
	dir, needed := r.p.Dir(), r.p.Log().Size()
	u := dir.Usage()
	if !r.hasFilledDisk && !u.Full && (u.UsableBytes < 0 || needed <= u.UsableBytes-u.ReserveBytes) {
		return nil
	}
	return fmt.Errorf("%w: log directory %s has no room for a second copy of at least %d bytes", logdir.ErrFull, dir.Path, needed)
}

func (r *Rebuild) begin(start int64, reason state.RebuildReason) (err error) {
	if r.files, err = logstore.NewRebuild(r.p.Log(), start); err != nil {
		return err
	}
	r.copy, r.lastReport = new(state.Copy), time.Now()
	r.log(slog.LevelInfo, "rebuild of a replica started; the old log stays until the copy is complete", slog.String("reason", reason.String()))
	return nil
}

func (r *Rebuild) append(res CopyResponse) error {
	log, now := r.files.Log(), time.Now()
	if err := r.p.Dir().Admit(len(res.Records)); err != nil {
		return err
	}
	if err := log.InheritHorizon(res.Event.Horizon); err != nil {
		return err
	}
	if err := log.AppendAsFollower(now, res.Records, res.Epochs...); err != nil {
		return err
	}
	log.Backdate(now, res.Event.WriteAge)
	log.SetHighWatermark(res.Event.HighWatermark)
	r.p.Traffic().Add(replica.ReplicationBytesIn, len(res.Records))
	if now.Sub(r.lastReport) >= rebuildProgressInterval {
		r.lastReport = now
		r.log(slog.LevelInfo, "rebuild of a replica continues", slog.Int64("offset", log.EndOffset()), slog.Int64("bytes", log.Size()))
	}
	if r.unsyncedBytes += len(res.Records); r.unsyncedBytes < rebuildSyncBytes {
		return nil
	}
	r.unsyncedBytes = 0
	return log.Flush()
}

// finishIfComplete replaces the replica if the copy is complete.
func (r *Rebuild) finishIfComplete() error {
	p, log := r.p, r.files.Log()
	if !p.PlanCopy(r.copy).IsComplete {
		return nil
	}
	log.SetHighWatermark(max(log.HighWatermark(), p.Log().HighWatermark()))
	if err := r.files.Sync(); err != nil { // Before the locks, which the switch then needs only for a moment.
		return err
	}
	if err := r.quarantineSalvaged(); err != nil {
		return err
	}
	if ok, err := r.b.Replicas.ReplaceLog(p, r.files, r.copy); !ok {
		return err
	}
	if p.Condition().IsCorrupt {
		r.b.OnRepaired(p)
	}
	r.log(slog.LevelInfo, "replica rebuilt", slog.Int64("bytes", log.Size()))
	r.Close()
	return nil
}

// quarantineSalvaged must run before the old log goes. That log may have records which a leader has given up: this replica was
// away, or compaction had left it with other bytes, so that it could not refill the leader.
func (r *Rebuild) quarantineSalvaged() error {
	for _, loss := range r.p.StoredLosses() {
		if err := r.p.Log().CopyToQuarantine(loss.From, loss.To); err != nil {
			return err
		}
	}
	return nil
}

// Close deletes an unfinished copy.
func (r *Rebuild) Close() {
	if r.files == nil {
		return
	}
	if err := r.files.Close(); err != nil && r.p.Dir().Err() == nil {
		r.log(slog.LevelWarn, "unfinished copy of a replica not deleted; the next startup deletes it", slog.Any("err", err))
	}
	r.files, r.copy, r.unsyncedBytes = nil, nil, 0
}

func (r *Rebuild) log(level slog.Level, message string, attrs ...slog.Attr) {
	r.b.Logger.LogAttrs(context.Background(), level, message, r.p.LogAttrs(attrs...)...) //nolint:sloglint // The callers' messages are literals.
}
