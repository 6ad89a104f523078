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

	"github.com/moldau-broker/moldau/broker/internal/replica/reads"
	"github.com/moldau-broker/moldau/broker/internal/share/inflight"
	"github.com/moldau-broker/moldau/broker/internal/share/stateclient"
	sharestate "github.com/moldau-broker/moldau/coordinator/share"
	"github.com/moldau-broker/moldau/protocol/config"
)

// pendingStateWrite is one write of a partition's delivery state to the share coordinator. Many
// client requests may wait for the same write.
type pendingStateWrite struct {
	done chan struct{}
	err  error
}

func (w *pendingStateWrite) finish(err error) {
	w.err = err
	close(w.done)
}

func (w *pendingStateWrite) wait(ctx context.Context) error {
	select {
	case <-w.done:
		return w.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// queueStateWriteLocked returns the partition's next write to the share coordinator, and creates it if
// necessary. The caller must then call startStateWritesLocked to send it.
func (p *sharePartition) queueStateWriteLocked() *pendingStateWrite {
	if p.nextWrite == nil {
		p.nextWrite = &pendingStateWrite{done: make(chan struct{})}
	}
	return p.nextWrite
}

// startStateWritesLocked sends the queued changes of the partitions to their share coordinators, in the
// background. Each partition has its own call, so that an unavailable coordinator does not delay the
// partitions of other coordinators. If a partition already has a write in progress, its changes are
// sent after that write.
func (g *shareGroup) startStateWritesLocked(partitions ...*sharePartition) {
	for _, p := range partitions {
		if p.nextWrite == nil || p.runningWrite != nil {
			continue
		}
		p.runningWrite, p.nextWrite = p.nextWrite, nil
		req := &kmsg.WriteShareGroupStateRequest{GroupID: g.id}
		p.addStateUpdateToRequestLocked(req, p.window.BeginStateWrite())
		p.needsCheck = false
		g.manager.goroutines.Go(func() { p.runStateWrite(req) })
	}
}

// runStateWrite sends req. If req has no changes, it only checks that the stored state was not replaced.
func (p *sharePartition) runStateWrite(req *kmsg.WriteShareGroupStateRequest) {
	g, update := p.group, req.Topics[0].Partitions[0]
	var err error
	if len(update.StateBatches) > 0 {
		err = g.writePartitionStates(req, []*sharePartition{p})[0]
	} else {
		err = p.checkStoredState(update.LeaderEpoch)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	p.needsCheck = err != nil
	p.finishStateWriteLocked(err)
	g.startStateWritesLocked(p)
}

func (p *sharePartition) reportFailedWrite(err error) {
	p.group.manager.metrics().failedWrites.Inc()
	p.logWarning("the state of a share partition was not stored, so records may be delivered again", err)
}

func sortPartitionsByTopicID(partitions []*sharePartition) {
	slices.SortFunc(partitions, func(a, b *sharePartition) int { return bytes.Compare(a.id.TopicID[:], b.id.TopicID[:]) })
}

func (p *sharePartition) addStateUpdateToRequestLocked(req *kmsg.WriteShareGroupStateRequest, u inflight.StateUpdate) {
	out := kmsg.WriteShareGroupStateRequestTopicPartition{
		Partition: p.id.Partition, StateEpoch: p.loadedFrom.epoch, LeaderEpoch: p.leaderEpoch, StartOffset: u.Start, DeliveryCompleteCount: u.Finished,
	}
	stateclient.InitOffsetField.Put(&out.UnknownTags, p.loadedFrom.initOffset)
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

// writePartitionStates sends req to the share coordinators, and returns one error or nil for each
// partition. The partitions must be in the same order as in req.
func (g *shareGroup) writePartitionStates(req *kmsg.WriteShareGroupStateRequest, partitions []*sharePartition) (errs []error) {
	m := g.manager
	for _, topic := range m.cfg.Store.WriteStates(m.lifetime, req).Topics {
		for _, result := range topic.Partitions {
			err := coordinatorErrorFromCode(result.ErrorCode, result.ErrorMessage)
			if err != nil {
				partitions[len(errs)].reportFailedWrite(err)
			}
			errs = append(errs, err)
		}
	}
	return errs
}

func (p *sharePartition) finishStateWriteLocked(err error) {
	p.runningWrite.finish(err)
	p.runningWrite = nil
	if e, ok := errors.AsType[*coordinatorError](err); ok && e.stale {
		p.evictLocked(err)
	}
	if p.window != nil {
		p.window.FinishStateWrite(err == nil)
		p.onDeliveryStateChangedLocked()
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

func coordinatorErrorFromCode(code int16, message *string) error {
	if code == 0 {
		return nil
	}
	cause := kerr.TypedErrorForCode(code)
	e := &coordinatorError{forClient: kerr.UnknownServerError, message: "the share coordinator responded with " + cause.Message}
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

// startStateLoadLocked reads the state of new partitions from the share coordinator in the
// background. The request carries this broker's leader epoch, so that the coordinator rejects later
// requests from previous leaders of the partition.
func (g *shareGroup) startStateLoadLocked(partitions []*sharePartition) {
	if len(partitions) == 0 {
		return
	}
	sortPartitionsByTopicID(partitions)
	req := &kmsg.ReadShareGroupStateRequest{GroupID: g.id}
	for i, p := range partitions {
		if i == 0 || partitions[i-1].id.TopicID != p.id.TopicID {
			req.Topics = append(req.Topics, kmsg.ReadShareGroupStateRequestTopic{TopicID: p.id.TopicID})
		}
		topic := &req.Topics[len(req.Topics)-1]
		topic.Partitions = append(topic.Partitions, kmsg.ReadShareGroupStateRequestTopicPartition{Partition: p.id.Partition, LeaderEpoch: p.leaderEpoch})
	}
	g.manager.goroutines.Go(func() { g.loadPartitionStates(req, partitions) })
}

func (g *shareGroup) loadPartitionStates(req *kmsg.ReadShareGroupStateRequest, partitions []*sharePartition) {
	if err := g.rewindStatesAfterLoss(req, partitions); err != nil {
		partitions[0].logWarning("a share partition could not be loaded; the next fetch retries", err)
		g.mu.Lock()
		defer g.mu.Unlock()
		for _, p := range partitions {
			p.finishStateLoadLocked(nil, kerr.CoordinatorNotAvailable)
		}
		return
	}
	var states []kmsg.ReadShareGroupStateResponseTopicPartition
	for _, topic := range g.manager.cfg.Store.ReadStates(g.manager.lifetime, req).Topics {
		states = append(states, topic.Partitions...)
	}
	// With share.auto.offset.reset=latest or by_duration, the first start offset depends on the
	// current time. Store that offset before delivering any record. Otherwise the next leader would
	// choose a later offset, and skip records that no member has processed.
	starts, settings := &kmsg.WriteShareGroupStateRequest{GroupID: g.id}, g.settings()
	var unstored []*sharePartition
	var windows []*inflight.Window
	for i, p := range partitions {
		window, err := p.restoreInFlightWindow(states[i], settings)
		if err != nil {
			p.logWarning("a share partition could not be loaded; the next fetch retries", err)
		}
		g.mu.Lock()
		p.loadedFrom = identityOf(states[i])
		if err == nil && states[i].StartOffset < 0 && settings.offsetReset != "earliest" {
			p.addStateUpdateToRequestLocked(starts, window.BeginStateWrite())
			unstored, windows = append(unstored, p), append(windows, window)
		} else {
			p.finishStateLoadLocked(window, err)
		}
		g.mu.Unlock()
	}
	if len(unstored) == 0 {
		return
	}
	errs := g.writePartitionStates(starts, unstored)
	g.mu.Lock()
	defer g.mu.Unlock()
	for i, p := range unstored {
		windows[i].FinishStateWrite(errs[i] == nil)
		p.finishStateLoadLocked(windows[i], errs[i])
	}
}

// rewindStatesAfterLoss takes the offsets that the logs have lost out of the stored states. The partitions must be in
// the same order as in req.
func (g *shareGroup) rewindStatesAfterLoss(req *kmsg.ReadShareGroupStateRequest, partitions []*sharePartition) error {
	for _, topic := range req.Topics {
		for _, asked := range topic.Partitions {
			r := partitions[0].replica
			partitions = partitions[1:]
			if loss := reads.KnownLoss(r); loss != nil {
				key := sharestate.PartitionKey{Group: g.id, TopicID: topic.TopicID, Partition: asked.Partition}
				err := g.manager.cfg.Store.RewindState(g.manager.lifetime, key, asked.LeaderEpoch, sharestate.LogLoss(*loss), r.Log().EndOffsetForEpoch)
				if err != nil {
					return err
				}
			}
		}
	}
	return nil
}

func (p *sharePartition) finishStateLoadLocked(window *inflight.Window, err error) {
	if err != nil {
		p.evictLocked(err)
	}
	if p.evicted == nil {
		p.window = window
		p.wakeAllFetchesLocked()
		p.onDeliveryStateChangedLocked()
	}
}

func (p *sharePartition) restoreInFlightWindow(state kmsg.ReadShareGroupStateResponseTopicPartition, settings *groupSettings) (*inflight.Window, error) {
	err := coordinatorErrorFromCode(state.ErrorCode, state.ErrorMessage)
	if err == nil && state.StartOffset < 0 {
		state.StartOffset, err = p.chooseStartOffset(settings.offsetReset)
	}
	if err != nil {
		return nil, err
	}
	stored := make([]inflight.StateBatch, len(state.StateBatches))
	for i, b := range state.StateBatches {
		stored[i] = inflight.StateBatch{
			First: b.FirstOffset, End: b.LastOffset + 1, State: inflight.RecordState(b.DeliveryState), Deliveries: b.DeliveryCount,
		}
	}
	return inflight.RestoreWindow(state.StartOffset, stored, settings.DeliveryPolicy)
}

// chooseStartOffset returns the offset at which the group starts to read the partition. reset is the
// value of share.auto.offset.reset. With by_duration, the result is the latest offset if all records
// are older than the duration.
func (p *sharePartition) chooseStartOffset(reset string) (int64, error) {
	if reset == "earliest" {
		return p.replica.Log().StartOffset(), nil
	}
	options := reads.ListOffsetOptions{CurrentEpoch: -1, Client: true}
	latest, err := reads.ListOffset(p.replica, reads.Latest, options)
	if err != nil || reset == "latest" {
		return latest.Offset, err
	}
	age, err := config.ParseOffsetResetDuration(reset)
	if err != nil {
		return 0, fmt.Errorf("share.auto.offset.reset is %q: %w", reset, err)
	}
	var found reads.ListOffsetResult
	since := max(0, time.Now().Add(-age).UnixMilli())
	err = reads.AwaitBucket(p.group.manager.lifetime, p.replica, func() (err error) {
		found, err = reads.ListOffset(p.replica, since, options)
		return err
	})
	if found.Offset < 0 {
		return latest.Offset, err
	}
	return found.Offset, err
}
