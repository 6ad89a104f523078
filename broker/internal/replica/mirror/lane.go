package mirror

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/peer"
	"github.com/moldau-broker/moldau/broker/internal/replica/fetchsession"
	"github.com/moldau-broker/moldau/broker/internal/replica/mirror/follow"
	"github.com/moldau-broker/moldau/internal/tagged"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
)

const (
	// maxWait is the max wait of a fetch. It is short because a newly assigned partition must wait for the running fetch to end.
	maxWait = 250 * time.Millisecond
	// fetchTimeout must be long enough for the largest batch on a slow network.
	fetchTimeout = time.Minute
	// anchorBytes limits a fetch of the log's last batch, made to compare it with the source's, because a stopped partition keeps repeating it.
	anchorBytes = 1<<20 + 1<<10
	// maxFetchesAlone limits how many partitions that got no records in a fetch are then fetched one by one, before the next regular fetch.
	maxFetchesAlone = 8
	// blockedEndsInterval is how often the source's high watermark is read for the partitions whose local logs accept no writes.
	blockedEndsInterval = 5 * time.Second
)

var errReconnected = errors.New("the connection to the source was renewed")

var errNoOffsets = failure{mirrorstate.Waiting, "the source's leader has not reported its offsets yet"}

// A lane is a goroutine that fetches some partitions from one broker of a source, with one connection and one fetch session.
type lane struct {
	laneKind

	router *router
	stop   context.CancelFunc
	wake   chan struct{}
	// quietAt is when the last fully processed fetch of the session was sent. Idle partitions were up to date at that time.
	quietAt   atomic.Pointer[time.Time]
	busySince atomic.Pointer[time.Time] // When the request was sent that now waits for its response, or nil.
	// requestBytes estimates the size of a request that lists all partitions of the lane.
	requestBytes atomic.Int64

	mu struct {
		sync.Mutex

		news map[*partition]struct{}
	}

	// Only the goroutine that executes lane.run uses these fields.
	client    *peer.Client // Nil while the lane is disconnected.
	memory    lease
	version   int16 // The version of the Fetch requests.
	session   *fetchsession.FollowerFetchSession
	members   map[*partition]*member
	asked     map[fetchsession.PartitionKey]*member // The members that are in the fetch session.
	expecting map[*member]struct{}                  // The members in the fetch session that have not caught up with the source.
	paused    map[*partition]time.Time
	fetches   uint64
	size      fetchSize
	fetchGaps fetchGaps

	nextBlockedEnds time.Time // When to read the source's high watermarks again for the partitions that cannot be written.
}

type member struct {
	*partition
	fetchPosition

	sessionKey   fetchsession.PartitionKey
	servedIn     uint64               // The number of the last fetch that had records for the partition, or asked only for it.
	seenAt       time.Time            // The send time of the last fetch whose response included the partition.
	isWatched    bool                 // The partition has been in the fetch session without a break since seenAt.
	endToldIn    uint64               // The partition's ticket when the source's leader last answered ListOffsets, or 0.
	sourceReport *follow.SourceReport // What a Moldau source has said in its last response, or nil.
}

func newLane(r *router, kind laneKind, stop context.CancelFunc) *lane {
	l := &lane{
		laneKind: kind, router: r, stop: stop, wake: make(chan struct{}, 1), memory: lease{from: r.buffers}, size: newFetchSize(r.buffers),
		members: map[*partition]*member{}, asked: map[fetchsession.PartitionKey]*member{}, expecting: map[*member]struct{}{}, paused: map[*partition]time.Time{},
	}
	l.mu.news = map[*partition]struct{}{}
	return l
}

// notify makes the lane's goroutine look again at whether and from which offset to fetch p. It does not block, and l may be nil.
func (l *lane) notify(p *partition) {
	if l != nil {
		l.mu.Lock()
		l.mu.news[p] = struct{}{}
		l.mu.Unlock()
		wakeUp(l.wake)
	}
}

func (l *lane) run(ctx context.Context) {
	defer l.disconnect()
	for ctx.Err() == nil {
		if err := l.work(ctx); err != nil && ctx.Err() == nil {
			l.disconnect()
			l.takeNews()
			for p := range l.members {
				p.interrupt(l, classify(err))
			}
		}
	}
}

func (l *lane) disconnect() {
	if l.memory.release(); l.client != nil {
		l.client.Close()
	}
	l.client, l.session, l.fetchGaps = nil, nil, fetchGaps{}
	clear(l.asked)
	clear(l.expecting)
}

// work sends one fetch of the session, and any follow-up requests. After an error, the caller must close the connection.
func (l *lane) work(ctx context.Context) error {
	resume := l.takeNews()
	if len(l.members) > 0 && l.client == nil {
		return l.connect(ctx)
	}
	if err := l.listBlockedEnds(ctx); err != nil {
		return err
	}
	if len(l.asked) == 0 {
		waitUntil(ctx, l.wake, resume)
		return nil
	}
	allowed, pause := l.router.f.limiter.Allowance(time.Now())
	if allowed == 0 {
		waitUntil(ctx, l.wake, time.Now().Add(pause))
		return nil
	}
	wait, maxBytes := maxWait, min(allowed, l.size.bytes)
	if !resume.IsZero() {
		wait = min(wait, max(time.Until(resume), time.Millisecond))
	}
	next, sent := l.session.NextRequest(), time.Now()
	resp, err := l.fetch(ctx, next, wait, maxBytes)
	took := time.Since(sent)
	switch {
	case errors.Is(err, kerr.FetchSessionIDNotFound), errors.Is(err, kerr.InvalidFetchSessionEpoch):
		if l.session.OnFetchFailed(); next.Epoch != 0 {
			return nil
		}
		return err
	case err != nil:
		l.size.onFailed(took)
		return err
	}
	l.session.OnFetchSucceeded(resp.SessionID)
	sizeBytes, err := l.deliver(ctx, resp, sent, false)
	l.size.onAnswered(took, sizeBytes)
	if resp.ThrottleMillis > 0 { // A throttled response may omit partitions that have records, so it confirms nothing.
		waitUntil(ctx, nil, sent.Add(min(time.Duration(resp.ThrottleMillis)*time.Millisecond, fetchTimeout)))
		return err
	}
	if err != nil {
		return err
	}
	l.noteFetch(sent, sent.Add(took))           // Start any needed comparisons before quietAt marks the idle partitions as up to date.
	if l.quietAt.Store(&sent); sizeBytes == 0 { // Avoid a busy loop if the source answers empty fetches at once.
		waitUntil(ctx, nil, sent.Add(min(wait, 5*time.Millisecond)))
	}
	if sizeBytes < maxBytes/2 {
		return l.fetchStarved(ctx, maxBytes)
	}
	return nil
}

// connect opens the connection, and checks that the broker belongs to the expected cluster.
func (l *lane) connect(ctx context.Context) error {
	login, err := l.router.f.opt.Login(l.router.source)
	if err != nil {
		return failure{mirrorstate.Denied, err.Error()}
	}
	l.client = l.router.connect(login, l.at, fetchTimeout, l.router.f.opt.MaxResponseBytes, l.memory.take)
	l.session, l.version = fetchsession.NewFollowerFetchSession(), lastFetchVersionWithNames
	resp, err := l.ask(ctx, newMetadataRequest(nil), minMetadataVersion)
	if err != nil {
		return err
	}
	if l.memory.release(); l.byID {
		l.version = min(maxFetchVersion, l.client.MaxVersion(kmsg.Fetch))
	}
	for p := range l.members {
		l.update(p)
	}
	return checkCluster(l.at.Address(), resp.(*kmsg.MetadataResponse).ClusterID, l.cluster)
}

func (l *lane) ask(ctx context.Context, req kmsg.Request, minVersion int16) (kmsg.Response, error) {
	l.busySince.Store(new(time.Now()))
	defer l.busySince.Store(nil)
	resp, err := l.client.DoWithMinVersion(ctx, req, minVersion)
	if err == nil && l.client.Connections() > 1 { // The client has reconnected by itself, so another broker may have answered.
		return nil, errReconnected
	}
	return resp, err
}

// takeNews updates the fetch session for the partitions passed to notify, and those whose pause is over. It returns when the next pause ends.
func (l *lane) takeNews() (resume time.Time) {
	l.mu.Lock()
	news := slices.Collect(maps.Keys(l.mu.news))
	clear(l.mu.news)
	l.mu.Unlock()
	now := time.Now()
	for p, until := range l.paused {
		if !now.Before(until) {
			news = append(news, p)
		}
	}
	for _, p := range news {
		l.update(p)
	}
	for _, until := range l.paused {
		if resume.IsZero() || until.Before(resume) {
			resume = until
		}
	}
	return resume
}

// update adds a partition to the fetch session with its current offset, or removes it if it is paused or has left the lane.
func (l *lane) update(p *partition) {
	m := l.members[p]
	if m == nil {
		m = &member{partition: p}
		l.members[p] = m
	}
	delete(l.paused, p)
	delete(l.expecting, m)
	wasAsked := l.asked[m.sessionKey] == m
	if wasAsked {
		delete(l.asked, m.sessionKey)
		defer func(old fetchsession.PartitionKey) {
			if l.asked[old] == nil {
				l.session.RemovePartition(old)
			}
		}(m.sessionKey)
	}
	at, isIdle, retry, ok := p.nextFetch(l, time.Now())
	switch {
	case !retry.IsZero():
		l.paused[p] = retry
	case !ok:
		delete(l.members, p)
	case l.session != nil:
		m.fetchPosition, m.sessionKey = at, fetchsession.PartitionKey{Topic: p.key().Topic, Partition: p.key().Index}
		if l.version > lastFetchVersionWithNames {
			m.sessionKey.Topic, m.sessionKey.TopicID = "", at.topicID
		}
		l.asked[m.sessionKey], m.isWatched = m, m.isWatched && wasAsked
		if l.session.SetPartition(m.sessionKey, l.paramsOf(m)); !isIdle {
			l.expecting[m] = struct{}{}
		}
	}
}

func (l *lane) paramsOf(m *member) fetchsession.PartitionFetchParams {
	maxBytes := l.router.buffers.fetchBytes
	if m.isAnchor {
		maxBytes = min(maxBytes, anchorBytes)
	}
	return fetchsession.PartitionFetchParams{Offset: m.offset, MaxBytes: int32(maxBytes), CurrentEpoch: m.leaderEpoch}
}

func (l *lane) fetch(ctx context.Context, next fetchsession.FetchRequest, wait time.Duration, maxBytes int) (*fetchResponse, error) {
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.ReplicaID, req.SessionID, req.SessionEpoch = l.version, -1, next.SessionID, next.Epoch
	req.MaxWaitMillis, req.MinBytes, req.MaxBytes = int32(wait.Milliseconds()), 1, int32(maxBytes)
	for _, part := range next.Parts {
		if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != part.Topic || req.Topics[n-1].TopicID != part.TopicID {
			req.Topics = append(req.Topics, kmsg.FetchRequestTopic{Topic: part.Topic, TopicID: part.TopicID})
		}
		rp, t := kmsg.NewFetchRequestTopicPartition(), &req.Topics[len(req.Topics)-1]
		rp.Partition, rp.CurrentLeaderEpoch, rp.FetchOffset, rp.PartitionMaxBytes = part.Partition, part.CurrentEpoch, part.Offset, part.MaxBytes
		t.Partitions = append(t.Partitions, rp)
	}
	for _, key := range next.Forgotten {
		req.ForgottenTopics = append(req.ForgottenTopics, kmsg.FetchRequestForgottenTopic{Topic: key.Topic, TopicID: key.TopicID, Partitions: []int32{key.Partition}})
	}
	req.UnknownTags.Set(tagged.Truncations, nil)
	if l.fetches++; l.hasAnchor() {
		req.UnknownTags.Set(tagged.WantLosses, nil)
	}
	answer, err := l.ask(ctx, fetchRequest{req}, minFetchVersion)
	if err != nil {
		return nil, err
	}
	resp := answer.(*fetchResponse)
	return resp, kerr.ErrorForCode(resp.ErrorCode)
}

func (l *lane) hasAnchor() bool {
	for m := range l.expecting {
		if m.isAnchor {
			return true
		}
	}
	return false
}

// deliver passes each partition's part of a response to that partition's follow.Partition, and returns the total size of the records.
func (l *lane) deliver(ctx context.Context, resp *fetchResponse, sent time.Time, alone bool) (sizeBytes int, _ error) {
	var outOfRange, unconfirmed []*member
	var checks []epochCheck
	answered := map[*member]bool{}
	now := time.Now()
	_ = resp.forEachPartition(func(part fetchedPartition) { // ReadFrom has already validated the response.
		m := l.asked[part.PartitionKey]
		if m == nil || answered[m] {
			return
		}
		if answered[m] = true; len(part.records) > 0 {
			m.servedIn, sizeBytes = l.fetches, sizeBytes+len(part.records)
		}
		switch m.sourceReport = part.report(); part.errorCode {
		case 0:
			if part.isRedirected {
				m.interrupt(l, errRedirected)
				break
			}
			r := follow.Response{Sent: sent, HighWatermark: part.highWatermark, LogStart: part.logStart, Records: part.records, Alone: alone && resp.ThrottleMillis == 0}
			r.Unobserved, r.IsHeldBack, r.Report = l.unobservedTime(m, now), resp.isHeldBack, m.sourceReport
			m.seenAt, m.isWatched = sent, true
			r.IsOffsetLost, r.IsEndUnconfirmed = part.hasLost(m.offset), m.endToldIn != m.ticket
			m.step(ctx, m.fetchPosition, func(now time.Time, log follow.Log) follow.Effects {
				if r.LogStart > log.Start {
					log.OpenTxns = m.openTxns()
				}
				eff := m.mu.state.OnResponse(now, log, r)
				if r.Unobserved > 0 && eff.Pause == 0 { // Count the bytes that were fetched only for comparison toward the rate limit, because they can be most of the traffic.
					m.f.limiter.Charge(now, max(len(r.Records)-len(eff.Append), 0))
				}
				if epoch, isDue := m.mu.state.EpochToCheck(log); isDue {
					checks = append(checks, epochCheck{m.partition, m.fetchPosition, epoch})
				}
				if m.mu.state.NeedsEndConfirmed() {
					unconfirmed = append(unconfirmed, m)
				}
				return eff
			})
		case kerr.OffsetOutOfRange.Code:
			outOfRange = append(outOfRange, m)
			return
		default:
			m.interrupt(l, classify(kerr.ErrorForCode(part.errorCode)))
		}
		l.update(m.partition)
	})
	l.memory.release()
	if err := l.confirmEnds(ctx, unconfirmed); err != nil {
		return sizeBytes, err
	}
	if err := l.askEpochEnds(ctx, checks); err != nil || len(outOfRange) == 0 {
		return sizeBytes, err
	}
	return sizeBytes, l.askBounds(ctx, outOfRange)
}

func (l *lane) fetchAlone(ctx context.Context, m *member, params fetchsession.PartitionFetchParams, maxBytes int) (*fetchResponse, error) {
	const noSession = -1
	return l.fetch(ctx, fetchsession.FetchRequest{Epoch: noSession, Parts: []fetchsession.RequestedPartition{{PartitionKey: m.sessionKey, PartitionFetchParams: params}}}, 0, maxBytes)
}

// probeLastOffset tests whether compaction explains the empty fetch response resp. It fetches the source's last offset, and sets
// resp.isHeldBack if a batch is there. For example, Confluent answers empty while it loads tiered records of a compacted topic.
func (l *lane) probeLastOffset(ctx context.Context, m *member, resp *fetchResponse) error {
	end, isEmpty := resp.emptyUpTo()
	if !isEmpty || end-1 <= m.offset {
		return nil
	}
	resp.topics = slices.Clone(resp.topics) // Copy the bytes, because the next response reuses the buffer.
	last, err := l.fetchAlone(ctx, m, fetchsession.PartitionFetchParams{Offset: end - 1, MaxBytes: 1, CurrentEpoch: m.leaderEpoch}, 1)
	if err != nil {
		return err
	}
	m.f.limiter.Charge(time.Now(), len(last.topics))
	_, isEmpty = last.emptyUpTo()
	resp.isHeldBack = !isEmpty
	return nil
}

// fetchStarved sends a separate fetch for each partition that expected records and got none, although the response had room. That happens
// because a fetch session omits a partition whose answer is unchanged, and because a broker loads only one tiered partition per fetch.
func (l *lane) fetchStarved(ctx context.Context, maxBytes int) error {
	current := l.fetches
	expecting := slices.DeleteFunc(slices.Collect(maps.Keys(l.expecting)), func(m *member) bool { return m.servedIn == current })
	slices.SortFunc(expecting, func(a, b *member) int { return int(a.servedIn - b.servedIn) })
	for _, m := range expecting[:min(len(expecting), maxFetchesAlone)] {
		sent := time.Now()
		if allowed, _ := l.router.f.limiter.Allowance(sent); allowed == 0 {
			break
		}
		resp, err := l.fetchAlone(ctx, m, l.paramsOf(m), maxBytes)
		if err == nil && m.suspectsGap() {
			err = l.probeLastOffset(ctx, m, resp)
		}
		if m.servedIn = l.fetches; err == nil {
			_, err = l.deliver(ctx, resp, sent, true)
		}
		if err != nil || time.Since(*l.quietAt.Load()) > slowFetch {
			return err
		}
	}
	return nil
}

// The timestamps with which ListOffsets asks for the bounds of a log.
const earliest, latest = -2, -1

// confirmEnds sends ListOffsets to learn whether the source's high watermarks are reliable: a new leader rejects that request until
// they are. See follow.Response.IsEndUnconfirmed. A partition that gets an error asks again after its next fetch.
func (l *lane) confirmEnds(ctx context.Context, members []*member) error {
	ends, err := l.listOffsets(ctx, members, latest)
	for m := range ends {
		m.endToldIn = m.ticket
	}
	return err
}

// listBlockedEnds reads the source's high watermark for the partitions that are not fetched because their local logs accept no writes,
// for example on a full disk or without enough in-sync replicas. That keeps their reported lag current.
func (l *lane) listBlockedEnds(ctx context.Context) error {
	if len(l.paused) == 0 || time.Now().Before(l.nextBlockedEnds) {
		return nil
	}
	l.nextBlockedEnds = time.Now().Add(blockedEndsInterval)
	var blocked []*member
	for p := range l.paused {
		// Do not reuse the entry in l.members, because it lacks the source's leader epoch until the partition's first fetch.
		if to, isBlocked := p.blockedRoute(l); isBlocked {
			blocked = append(blocked, &member{partition: p, route: to})
		}
	}
	ends, err := l.listOffsets(ctx, blocked, latest)
	for _, m := range blocked {
		if end, ok := ends[m]; ok {
			m.setListedEnd(l, end)
		} else if err == nil { // Reroute it, because no fetch would notice a new leader at the source.
			m.interrupt(l, errNoOffsets)
		}
	}
	return err
}

// askBounds reads the source's log start and high watermark for partitions that got OFFSET_OUT_OF_RANGE, and passes them to OnOutOfRange.
func (l *lane) askBounds(ctx context.Context, members []*member) error {
	sent := time.Now()
	starts, err := l.listOffsets(ctx, members, earliest)
	if err != nil {
		return err
	}
	ends, err := l.listOffsets(ctx, members, latest)
	if err != nil {
		return err
	}
	for _, m := range members {
		start, hasStart := starts[m]
		if end, hasEnd := ends[m]; hasStart && hasEnd {
			m.step(ctx, m.fetchPosition, func(now time.Time, log follow.Log) follow.Effects {
				return m.mu.state.OnOutOfRange(log, sent, l.unobservedTime(m, now), start, end, m.sourceReport)
			})
		} else {
			m.interrupt(l, errNoOffsets)
		}
		l.update(m.partition)
	}
	return nil
}

// listOffsets returns the earliest or latest offset of each member, and omits those with an error.
func (l *lane) listOffsets(ctx context.Context, members []*member, which int64) (map[*member]int64, error) {
	if len(members) == 0 {
		return nil, nil
	}
	req, byKey := &kmsg.ListOffsetsRequest{Version: 7, ReplicaID: -1}, map[mirrorstate.Key]*member{}
	for _, m := range members {
		key := mirrorstate.Key{Topic: m.key().Topic, Index: m.key().Index}
		byKey[key] = m
		req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: key.Topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{
			{Partition: key.Index, CurrentLeaderEpoch: m.leaderEpoch, Timestamp: which},
		}})
	}
	defer l.memory.release()
	resp, err := l.ask(ctx, req, 1)
	if err != nil {
		return nil, err
	}
	offsets := map[*member]int64{}
	for _, t := range resp.(*kmsg.ListOffsetsResponse).Topics {
		for _, p := range t.Partitions {
			if m := byKey[mirrorstate.Key{Topic: t.Topic, Index: p.Partition}]; m != nil && p.ErrorCode == 0 && p.Offset >= 0 {
				offsets[m] = p.Offset
			}
		}
	}
	return offsets, nil
}
