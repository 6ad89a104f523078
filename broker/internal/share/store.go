package share

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/share/inflight"
	"github.com/moldau-broker/moldau/protocol/config"
)

// stateWrite is one update of a partition at the share coordinator. Many requests may wait for it.
type stateWrite struct {
	done chan struct{}
	err  error
}

func (w *stateWrite) finish(err error) {
	w.err = err
	close(w.done)
}

func (w *stateWrite) wait(ctx context.Context) error {
	select {
	case <-w.done:
		return w.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// queueWriteLocked returns the partition's next write to the share coordinator, and creates it if
// necessary. The caller must then call startWritesLocked to send it.
func (p *partition) queueWriteLocked() *stateWrite {
	if p.nextWrite == nil {
		p.nextWrite = &stateWrite{done: make(chan struct{})}
	}
	return p.nextWrite
}

// startWritesLocked sends the queued changes of the partitions to their share coordinators, in the
// background. Each partition has its own call, so that an unavailable coordinator does not delay the
// partitions of other coordinators. If a partition already has a write in progress, its changes are
// sent after that write.
func (g *group) startWritesLocked(partitions ...*partition) {
	for _, p := range partitions {
		if p.nextWrite == nil || p.runningWrite != nil {
			continue
		}
		p.runningWrite, p.nextWrite = p.nextWrite, nil
		req := &kmsg.WriteShareGroupStateRequest{GroupID: g.id}
		p.appendUpdateLocked(req, p.window.BeginWrite())
		g.manager.goroutines.Go(func() {
			errs := g.writeStates(req, []*partition{p})
			g.mu.Lock()
			defer g.mu.Unlock()
			p.finishWriteLocked(errs[0])
			g.startWritesLocked(p)
		})
	}
}

func sortByTopic(partitions []*partition) {
	slices.SortFunc(partitions, func(a, b *partition) int { return bytes.Compare(a.id.TopicID[:], b.id.TopicID[:]) })
}

func (p *partition) appendUpdateLocked(req *kmsg.WriteShareGroupStateRequest, u inflight.Update) {
	out := kmsg.WriteShareGroupStateRequestTopicPartition{
		Partition: p.id.Partition, StateEpoch: p.stateEpoch, LeaderEpoch: p.leaderEpoch, StartOffset: u.Start, DeliveryCompleteCount: u.Finished,
	}
	for _, r := range u.Ranges {
		out.StateBatches = append(out.StateBatches, kmsg.WriteShareGroupStateRequestTopicPartitionStateBatch{
			FirstOffset: r.First, LastOffset: r.End - 1, DeliveryState: int8(r.State), DeliveryCount: r.Deliveries,
		})
	}
	if n := len(req.Topics); n == 0 || req.Topics[n-1].TopicID != p.id.TopicID {
		req.Topics = append(req.Topics, kmsg.WriteShareGroupStateRequestTopic{TopicID: p.id.TopicID})
	}
	topic := &req.Topics[len(req.Topics)-1]
	topic.Partitions = append(topic.Partitions, out)
}

// writeStates sends a request for the given partitions, and returns the result of each.
func (g *group) writeStates(req *kmsg.WriteShareGroupStateRequest, partitions []*partition) (errs []error) {
	m := g.manager
	for _, topic := range m.cfg.Store.Write(m.lifetime, req).Topics {
		for _, result := range topic.Partitions {
			err := convertCoordinatorError(result.ErrorCode, result.ErrorMessage)
			if err != nil {
				m.metrics().failedWrites.Inc()
				partitions[len(errs)].warn("the state of a share partition was not stored, so records may be delivered again", err)
			}
			errs = append(errs, err)
		}
	}
	return errs
}

func (p *partition) finishWriteLocked(err error) {
	p.runningWrite.finish(err)
	p.runningWrite = nil
	if e, ok := errors.AsType[*coordinatorError](err); ok && e.stale {
		p.evictLocked(err)
	}
	if p.window != nil {
		p.window.FinishWrite(err == nil)
		p.onWindowChangedLocked()
	}
}

// coordinatorError is an error of the share coordinator. It unwraps to the error that clients get.
type coordinatorError struct {
	forClient error
	message   string
	stale     bool // The stored state was replaced or deleted, or belongs to a newer leader.
}

func (e *coordinatorError) Error() string { return e.message }
func (e *coordinatorError) Unwrap() error { return e.forClient }

func convertCoordinatorError(code int16, message *string) error {
	if code == 0 {
		return nil
	}
	cause := kerr.TypedErrorForCode(code)
	e := &coordinatorError{forClient: kerr.UnknownServerError, message: "the share coordinator answered " + cause.Message}
	if message != nil {
		e.message += ": " + *message
	}
	switch code {
	case kerr.FencedLeaderEpoch.Code, kerr.FencedStateEpoch.Code:
		e.forClient, e.stale = errNotLeader, true
	case kerr.GroupIDNotFound.Code, kerr.UnknownTopicOrPartition.Code:
		e.forClient, e.stale = cause, true
	case kerr.InvalidRequest.Code: // The group has no state for the partition.
		e.stale = true
	default:
		if cause.Retriable {
			e.forClient = kerr.CoordinatorNotAvailable
		}
	}
	return e
}

// startLoadingLocked reads the state of new partitions from the share coordinator in the
// background. The request carries the leader epoch, so the coordinator then rejects earlier
// leaders.
func (g *group) startLoadingLocked(partitions []*partition) {
	if len(partitions) == 0 {
		return
	}
	sortByTopic(partitions)
	req := &kmsg.ReadShareGroupStateRequest{GroupID: g.id}
	for i, p := range partitions {
		if i == 0 || partitions[i-1].id.TopicID != p.id.TopicID {
			req.Topics = append(req.Topics, kmsg.ReadShareGroupStateRequestTopic{TopicID: p.id.TopicID})
		}
		topic := &req.Topics[len(req.Topics)-1]
		topic.Partitions = append(topic.Partitions, kmsg.ReadShareGroupStateRequestTopicPartition{Partition: p.id.Partition, LeaderEpoch: p.leaderEpoch})
	}
	g.manager.goroutines.Go(func() { g.loadPartitions(req, partitions) })
}

func (g *group) loadPartitions(req *kmsg.ReadShareGroupStateRequest, partitions []*partition) {
	var states []kmsg.ReadShareGroupStateResponseTopicPartition
	for _, topic := range g.manager.cfg.Store.Read(g.manager.lifetime, req).Topics {
		states = append(states, topic.Partitions...)
	}
	// A start offset that depends on the current time is stored before the first delivery. Otherwise the
	// next leader would choose a later offset, and skip records that no member has processed.
	starts, settings := &kmsg.WriteShareGroupStateRequest{GroupID: g.id}, g.settings()
	var unstored []*partition
	var windows []*inflight.Window
	for i, p := range partitions {
		window, err := p.restoreWindow(states[i], settings)
		if err != nil {
			p.warn("a share partition was not loaded, the next fetch tries again", err)
		}
		g.mu.Lock()
		p.stateEpoch = states[i].StateEpoch
		if err == nil && states[i].StartOffset < 0 && settings.offsetReset != "earliest" {
			p.appendUpdateLocked(starts, window.BeginWrite())
			unstored, windows = append(unstored, p), append(windows, window)
		} else {
			p.finishLoadingLocked(window, err)
		}
		g.mu.Unlock()
	}
	if len(unstored) == 0 {
		return
	}
	errs := g.writeStates(starts, unstored)
	g.mu.Lock()
	defer g.mu.Unlock()
	for i, p := range unstored {
		windows[i].FinishWrite(errs[i] == nil)
		p.finishLoadingLocked(windows[i], errs[i])
	}
}

func (p *partition) finishLoadingLocked(window *inflight.Window, err error) {
	if err != nil {
		p.evictLocked(err)
	}
	if p.evicted == nil {
		p.window = window
		p.wakeAllFetchesLocked()
		p.onWindowChangedLocked()
	}
}

func (p *partition) restoreWindow(state kmsg.ReadShareGroupStateResponseTopicPartition, settings *groupSettings) (*inflight.Window, error) {
	err := convertCoordinatorError(state.ErrorCode, state.ErrorMessage)
	if err == nil && state.StartOffset < 0 {
		state.StartOffset, err = p.chooseStartOffset(settings.offsetReset)
	}
	if err != nil {
		return nil, err
	}
	stored := make([]inflight.StoredRange, len(state.StateBatches))
	for i, b := range state.StateBatches {
		stored[i] = inflight.StoredRange{
			Range: inflight.Range{First: b.FirstOffset, End: b.LastOffset + 1}, State: inflight.State(b.DeliveryState), Deliveries: b.DeliveryCount,
		}
	}
	return inflight.Restore(state.StartOffset, stored, settings.Rules)
}

// chooseStartOffset applies share.auto.offset.reset. If no record is young enough for by_duration,
// the group starts at the end.
func (p *partition) chooseStartOffset(reset string) (int64, error) {
	if reset == "earliest" {
		return p.replica.LogStartOffset(), nil
	}
	options := replica.ListOffsetOptions{CurrentEpoch: -1, Client: true}
	latest, err := p.replica.ListOffset(replica.Latest, options)
	if err != nil || reset == "latest" {
		return latest.Offset, err
	}
	age, err := config.ParseOffsetResetDuration(reset)
	if err != nil {
		return 0, fmt.Errorf("share.auto.offset.reset is %q: %w", reset, err)
	}
	found, err := p.replica.ListOffset(max(0, time.Now().Add(-age).UnixMilli()), options)
	if found.Offset < 0 {
		return latest.Offset, err
	}
	return found.Offset, err
}
