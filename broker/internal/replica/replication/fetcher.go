package replication

import (
	"context"
	"encoding/binary"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/observe/instrument"
	"github.com/moldau-broker/moldau/broker/internal/peer"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/fetchsession"
	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/internal/tagged"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/compact"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// errNews is the cancellation cause for an in-flight fetch that is out of date: a partition was added
// to the fetcher, or the leader's address changed. Without the cancellation, the affected partitions
// and their producers would have to wait until the old fetch returns.
var errNews = errors.New("more partitions are fetched, or the leader has moved")

var errNoAddress = errors.New("the leader has no listener with the name in inter.broker.listener.name")

// firstBackoff is the initial retry delay after a failed request to the leader.
const firstBackoff = 10 * time.Millisecond

// fetcher replicates some of the partitions that this broker follows and that one other broker leads.
type fetcher struct {
	source

	opt      *FetcherOptions
	stop     context.CancelFunc
	answered instrument.RateMeter // Fetches that got a response.
	progress progress
	wake     chan struct{}

	mu struct {
		sync.Mutex

		at        peer.Endpoint
		news      map[*replica.Partition]partitionNews
		interrupt context.CancelCauseFunc // Cancels the in-flight fetch; nil if there is none.
		// interruptOnArrival is nil unless a new partition must end the in-flight fetch; see arrivals.go.
		interruptOnArrival func()
	}

	// The following fields are used only by the fetcher's goroutine.
	client  *peer.Client
	session *fetchsession.FollowerFetchSession
	parts   map[partitionID]*fetchedPartition
	paused  map[*replica.Partition]time.Time
	resume  time.Time // No paused partition resumes earlier; zero if none is paused.
	arrived time.Time // When the fetcher last got a new partition.
	backoff peer.Backoff
	failing bool
	stalls  stallLog
	newLogs newLogQueue
	syncs   syncWaits
}

// partitionID is a fetchsession.PartitionKey without the name, and half as large.
type partitionID struct {
	topic  kafkaid.ID
	number int32
}

// fetchedPartition is a partition of the session, with what the fetcher asks for.
type fetchedPartition struct {
	replica *replica.Partition
	asked   state.FetchRequest
}

func newFetcher(opt *FetcherOptions, from source, at peer.Endpoint, stop context.CancelFunc) *fetcher {
	f := &fetcher{
		source: from, opt: opt, stop: stop, wake: make(chan struct{}, 1), session: fetchsession.NewFollowerFetchSession(),
		parts: map[partitionID]*fetchedPartition{}, paused: map[*replica.Partition]time.Time{}, syncs: newSyncWaits(),
		backoff: peer.Backoff{Min: min(firstBackoff, opt.Backoff), Max: opt.Backoff},
		stalls:  stallLog{logger: opt.Logger, leader: from.leader, stalls: map[fetchsession.PartitionKey]stall{}},
	}
	f.mu.at, f.mu.news = at, map[*replica.Partition]partitionNews{}
	return f
}

// partitionNews is what a fetcher learns about a partition.
type partitionNews int8

const (
	changes partitionNews = iota // Its fetch state may have changed.
	arrives
	leaves
)

func (f *fetcher) notifyPartitionChanged(p *replica.Partition, news partitionNews) {
	f.mu.Lock()
	if news != changes || f.mu.news[p] != arrives { // A change must not hide an arrival.
		f.mu.news[p] = news
	}
	if interrupt := f.mu.interruptOnArrival; interrupt != nil && news == arrives {
		f.mu.interruptOnArrival = nil
		interrupt()
	}
	f.mu.Unlock()
	f.wakeUp()
}

func (f *fetcher) wakeUp() {
	select {
	case f.wake <- struct{}{}:
	default:
	}
}

// setAddress updates the leader's address and cancels an in-flight fetch to the old address.
func (f *fetcher) setAddress(at peer.Endpoint) {
	f.mu.Lock()
	if interrupt := f.mu.interrupt; interrupt != nil && f.mu.at != at {
		interrupt(errNews) // The old address may never answer.
	}
	f.mu.at = at
	f.mu.Unlock()
	f.wakeUp()
}

// run fetches until ctx ends.
func (f *fetcher) run(ctx context.Context) {
	defer func() {
		if f.client != nil {
			f.client.Close()
		}
	}()
	for ctx.Err() == nil {
		f.updateFetchSession(time.Now())
		if f.awaitSyncs(ctx) {
			continue
		}
		if f.admitNewLogs(time.Now()); len(f.syncs.recent) > 0 {
			continue
		}
		if f.session.Len() == 0 {
			f.progress.settle()
		} else {
			f.progress.begin(time.Now())
		}
		if f.session.Len() == 0 || !f.connect() {
			f.backoff.Reset() // An outage that is over must not delay the next failover to this leader.
			f.waitForWork(ctx, f.resume)
			continue
		}
		if bytes, wait := f.allowance(); bytes > 0 {
			f.fetch(ctx, bytes)
		} else {
			f.waitForWork(ctx, time.Now().Add(wait))
		}
	}
}

// allowance returns the size limit of the next response. If it is 0, the fetcher must wait.
func (f *fetcher) allowance() (bytes int32, wait time.Duration) {
	limit := max(f.opt.MaxBytes, 1)
	if !f.slowed {
		return limit, 0
	}
	allowed, wait := f.opt.Throttle.Allowance(time.Now())
	return min(limit, int32(allowed)), wait
}

// waitForWork waits until there is something to fetch.
func (f *fetcher) waitForWork(ctx context.Context, next time.Time) {
	var due <-chan time.Time
	if !next.IsZero() {
		t := time.NewTimer(time.Until(next))
		defer t.Stop()
		due = t.C
	}
	select {
	case <-f.wake:
	case <-due:
	case <-ctx.Done():
	}
}

// connect ensures that the fetcher has a client for the leader's current address. It returns
// false if the address is unknown.
func (f *fetcher) connect() bool {
	f.mu.Lock()
	at := f.mu.at
	f.mu.Unlock()
	if f.client != nil && f.client.Endpoint() == at {
		return true
	}
	if f.client != nil {
		f.client.Close()
		f.client = nil
	}
	f.session.OnFetchFailed()
	if at.Host == "" {
		f.warnOnce(errNoAddress)
		return false
	}
	f.client = peer.NewClient(f.opt.Peers, at)
	return true
}

// updateFetchSession updates the fetch session for the partitions that have changed or whose
// backoff has ended.
func (f *fetcher) updateFetchSession(now time.Time) {
	f.mu.Lock()
	news := f.mu.news
	f.mu.news = map[*replica.Partition]partitionNews{}
	f.mu.Unlock()
	for p, what := range news {
		delete(f.paused, p)
		if what == arrives {
			f.arrived = now
		}
		if what == leaves {
			f.stalls.forget(f.removeFromSession(p))
			f.newLogs.forget(p)
			f.syncs.forget(p)
		} else {
			f.updateSessionPartition(now, p)
		}
	}
	if len(f.paused) > 0 && now.Before(f.resume) {
		return
	}
	f.resume = time.Time{}
	for p, until := range f.paused {
		if now.Before(until) {
			f.pause(p, until)
			continue
		}
		delete(f.paused, p)
		f.updateSessionPartition(now, p)
	}
}

func (f *fetcher) pause(p *replica.Partition, until time.Time) {
	if f.paused[p] = until; f.resume.IsZero() || until.Before(f.resume) {
		f.resume = until
	}
}

// updateSessionPartition adds the partition to the fetch session or updates its fetch parameters. If the
// partition should not be fetched from this leader now, it removes the partition from the session. A partition that
// waits for a sync is left to awaitSyncs.
func (f *fetcher) updateSessionPartition(now time.Time, p *replica.Partition) {
	key := fetchsession.PartitionKey{TopicID: p.ID().TopicID, Partition: p.Index()}
	want, retry, ok := p.NextFetchRequest(now)
	if !ok && p.AwaitsSync() {
		f.syncs.add(now, p)
		return
	}
	f.syncs.forget(p)
	if !ok || want.Leader != f.leader || f.newLogs.isWaiting(p) {
		f.removeFromSession(p)
		if retry.After(now) {
			f.pause(p, retry)
		}
		return
	}
	id := partitionID{key.TopicID, key.Partition}
	part := f.parts[id]
	if part == nil {
		part = new(fetchedPartition)
		f.parts[id] = part
	}
	*part = fetchedPartition{p, want}
	f.session.SetPartition(key, fetchsession.PartitionFetchParams{
		Offset: want.Offset, LogStart: want.LogStart, MaxBytes: f.opt.PartitionMaxBytes,
		CurrentEpoch: want.CurrentEpoch, LastEpoch: want.LastEpoch,
	})
}

func (f *fetcher) removeFromSession(p *replica.Partition) fetchsession.PartitionKey {
	key := fetchsession.PartitionKey{TopicID: p.ID().TopicID, Partition: p.Index()}
	if id := (partitionID{key.TopicID, key.Partition}); f.parts[id] != nil && f.parts[id].replica == p {
		delete(f.parts, id)
		f.session.RemovePartition(key)
	}
	return key
}

// fetch sends one Fetch request and delivers the response to the partitions.
func (f *fetcher) fetch(ctx context.Context, maxBytes int32) {
	ctx, interrupt := context.WithCancelCause(ctx)
	defer interrupt(nil)
	hurries := f.expectsArrivals(time.Now()) || !f.newLogs.isEmpty() || len(f.syncs.slow) > 0
	f.mu.Lock()
	if len(f.mu.news) > 0 && !hurries || f.mu.at != f.client.Endpoint() {
		f.mu.Unlock()
		return // Partitions or the leader's address just changed; apply that first.
	}
	if f.mu.interrupt = interrupt; !hurries {
		f.mu.interruptOnArrival = delayedInterrupt(interrupt, f.session.Len(), f.opt.MaxWait)
	}
	f.mu.Unlock()
	resp, err := f.client.Do(ctx, f.buildFetchRequest(maxBytes, hurries))
	if err == nil {
		f.answered.Add(time.Now(), 1)
	}
	f.mu.Lock()
	f.mu.interrupt, f.mu.interruptOnArrival = nil, nil
	f.mu.Unlock()
	if err == nil {
		err = kerr.ErrorForCode(resp.(*kmsg.FetchResponse).ErrorCode)
	}
	switch {
	case err == nil:
		if f.failing {
			f.failing = false
			f.backoff.Reset()
			f.opt.Logger.Info("resumed fetching from the leader", slog.Int("leader", int(f.leader)))
		}
		f.session.OnFetchSucceeded(resp.(*kmsg.FetchResponse).SessionID)
		f.deliverResponseToPartitions(ctx, resp.(*kmsg.FetchResponse))
		f.progress.settle()
		return
	case errors.Is(err, errNews), errors.Is(err, kerr.FetchSessionIDNotFound), errors.Is(err, kerr.InvalidFetchSessionEpoch):
		f.session.OnFetchFailed() // The next request begins a new session.
		return
	case ctx.Err() != nil:
		return
	}
	f.session.OnFetchFailed()
	f.warnOnce(err)
	f.waitForBackoff(ctx)
}

// warnOnce logs err, unless a failure was logged since the last successful fetch.
func (f *fetcher) warnOnce(err error) {
	f.progress.failure.Store(&err)
	if !f.failing {
		f.failing = true
		f.opt.Logger.Warn("cannot fetch from the leader; retrying until it responds or a new leader is elected",
			slog.Int("leader", int(f.leader)), slog.Any("err", err))
	}
}

// waitForBackoff sleeps after a failed request, and returns early if the leader's address changes
// or its last partition has left. The first delays are short, because the request may have failed only because a restart of the
// leader broke the old connection.
func (f *fetcher) waitForBackoff(ctx context.Context) {
	t := time.NewTimer(f.backoff.Next())
	defer t.Stop()
	at := f.client.Endpoint()
	for {
		select {
		case <-t.C:
			return
		case <-ctx.Done():
			return
		case <-f.wake:
			f.mu.Lock()
			moved := f.mu.at != at
			f.mu.Unlock()
			if f.updateFetchSession(time.Now()); moved || f.session.Len() == 0 {
				return
			}
		}
	}
}

// maxWait returns how long the leader may delay the next fetch response. If a partition's backoff
// ends before that time, maxWait returns a shorter time. The reason is that the partition cannot be
// fetched until the response has arrived.
func (f *fetcher) maxWait(hurries bool) time.Duration {
	wait := f.opt.MaxWait
	if hurries {
		wait = min(wait, shortWait)
	}
	if f.resume.IsZero() {
		return wait
	}
	return min(wait, max(time.Until(f.resume), 0)+time.Millisecond)
}

func (f *fetcher) buildFetchRequest(maxBytes int32, hurries bool) *kmsg.FetchRequest {
	next := f.session.NextRequest()
	req := kmsg.NewPtrFetchRequest()
	req.Version = peer.ReplicaFetcherAPIVersion(f.opt.Level(), kmsg.Fetch)
	req.ReplicaID = f.opt.NodeID
	req.ReplicaState.ID, req.ReplicaState.Epoch = f.opt.NodeID, f.opt.BrokerEpoch()
	req.MaxWaitMillis, req.MinBytes, req.MaxBytes = int32(f.maxWait(hurries).Milliseconds()), f.opt.MinBytes, maxBytes
	req.SessionID, req.SessionEpoch = next.SessionID, next.Epoch
	topics := map[kafkaid.ID]int{}
	for _, part := range next.Parts {
		i, ok := topics[part.TopicID]
		if !ok {
			i = len(req.Topics)
			topics[part.TopicID] = i
			req.Topics = append(req.Topics, kmsg.FetchRequestTopic{TopicID: part.TopicID})
		}
		rp := kmsg.NewFetchRequestTopicPartition()
		rp.Partition, rp.CurrentLeaderEpoch, rp.FetchOffset = part.Partition, part.CurrentEpoch, part.Offset
		rp.LastFetchedEpoch, rp.LogStartOffset, rp.PartitionMaxBytes = part.LastEpoch, part.LogStart, part.MaxBytes
		rp.HighWatermark = f.parts[partitionID{part.TopicID, part.Partition}].asked.HighWatermark
		req.Topics[i].Partitions = append(req.Topics[i].Partitions, rp)
	}
	clear(topics)
	for _, key := range next.Forgotten {
		i, ok := topics[key.TopicID]
		if !ok {
			i = len(req.ForgottenTopics)
			topics[key.TopicID] = i
			req.ForgottenTopics = append(req.ForgottenTopics, kmsg.FetchRequestForgottenTopic{TopicID: key.TopicID})
		}
		req.ForgottenTopics[i].Partitions = append(req.ForgottenTopics[i].Partitions, key.Partition)
	}
	return req
}

// deliverResponseToPartitions hands each partition its part of a response.
func (f *fetcher) deliverResponseToPartitions(ctx context.Context, resp *kmsg.FetchResponse) {
	now := time.Now()
	var outside []*replica.Partition
	newLogsLeft := newLogsPerFetch
	for i := range resp.Topics {
		t := &resp.Topics[i]
		for j := range t.Partitions {
			rp := &t.Partitions[j]
			key := fetchsession.PartitionKey{TopicID: t.TopicID, Partition: rp.Partition}
			part := f.parts[partitionID{t.TopicID, rp.Partition}]
			if part == nil {
				continue
			}
			p := part.replica
			f.stalls.observe(now, key, p.Topic(), rp)
			if len(rp.RecordBatches) > 0 && !f.newLogs.mayAppend(p, &newLogsLeft) {
				f.removeFromSession(p)
				continue
			}
			if p.OnFetchResponse(now, toFetchResponseEvent(part.asked, rp), rp.RecordBatches, leaderEpochs(rp)...) {
				outside = append(outside, p)
			}
			if rp.ErrorCode == 0 && rp.DivergingEpoch.Epoch >= 0 && p.Condition().LacksRecords() {
				// The replica has ignored this high watermark, and is complete only after it has reached one. If the
				// partition is idle, the leader tells it again only in a new session.
				f.session.OnFetchFailed()
			}
			f.updateSessionPartition(now, p)
		}
	}
	f.stalls.flush()
	if len(outside) > 0 {
		f.listLeaderStartAndEndOffsets(ctx, outside)
	}
}

// toFetchResponseEvent converts one partition of a Fetch response to a state.FetchResponseReceived event.
func toFetchResponseEvent(asked state.FetchRequest, rp *kmsg.FetchResponseTopicPartition) state.FetchResponseReceived {
	out := state.FetchResponseReceived{Request: asked, Failure: classifyFetchError(rp.ErrorCode), HighWatermark: rp.HighWatermark, LogStart: rp.LogStartOffset}
	if d := rp.DivergingEpoch; out.Failure == state.OK && d.Epoch >= 0 {
		out.Diverging = &state.EpochEndOffset{Epoch: d.Epoch, End: d.EndOffset}
	}
	if value := tagged.Bytes(&rp.UnknownTags, tagged.CompactionHorizon); len(value) >= 24 {
		field := func(i int) int64 { return int64(binary.BigEndian.Uint64(value[8*i:])) }
		out.Horizon = compact.Horizon{Values: field(0), Deletions: field(1), Removals: field(2)}
	}
	if value := tagged.Bytes(&rp.UnknownTags, tagged.WriteAge); len(value) >= 8 {
		out.WriteAge = time.Duration(binary.BigEndian.Uint64(value)) * time.Millisecond
	}
	return out
}

// leaderEpochs returns the entries of tagged.LeaderEpochs. Apache Kafka sends none.
func leaderEpochs(rp *kmsg.FetchResponseTopicPartition) (epochs []logstore.EpochEntry) {
	value := tagged.Bytes(&rp.UnknownTags, tagged.LeaderEpochs)
	for ; len(value) >= 12; value = value[12:] {
		epochs = append(epochs, logstore.EpochEntry{Epoch: int32(binary.BigEndian.Uint32(value)), Start: int64(binary.BigEndian.Uint64(value[4:]))})
	}
	return epochs
}

func classifyFetchError(code int16) state.FetchErrorKind {
	switch code {
	case 0:
		return state.OK
	case kerr.OffsetOutOfRange.Code:
		return state.OutOfRange
	case kerr.OffsetMovedToTieredStorage.Code:
		return state.MovedToBucket
	case kerr.FencedLeaderEpoch.Code:
		return state.Fenced
	case kerr.UnknownLeaderEpoch.Code, kerr.NotLeaderForPartition.Code, kerr.UnknownTopicID.Code, kerr.UnknownTopicOrPartition.Code:
		return state.Early
	}
	return state.Later
}
