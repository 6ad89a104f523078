package api

import (
	"context"
	"errors"
	"math"
	"slices"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/observe/instrument"
	"github.com/moldau-broker/moldau/broker/internal/observe/recorder"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/fetchsession"
	"github.com/moldau-broker/moldau/broker/internal/replica/reads"
	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/tagged"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// serveFetch serves Fetch (1), versions 4 to 18. It returns records of several partitions, and
// waits if there are fewer than the client wants.
//
// Version 5 adds the log start offset, version 7 fetch sessions (KIP-227), version 9 leader
// epochs, version 12 the offset where logs diverge, and version 16 the current leader
// (KIP-951). From version 11 on, followers can serve consumers (KIP-392). Version 13 has topic
// ids instead of names. Versions 15, 17 and 18 add fields for followers.
func serveFetch(ctx context.Context, env *HandlerEnv, call *rpc.Request) (rpc.Response, error) {
	decoded, err := decodeRequest(call)
	if err != nil {
		return rpc.Response{}, err
	}
	req := decoded.(*kmsg.FetchRequest)
	f := &fetchOperation{partitionLookup: env.newPartitionLookup(call), req: req, fetches: env.Fetches, began: time.Now()}
	f.initFromRequest()
	poll, err := f.fetches.beginFetch(f.began, f.toSessionRequest(), f.watchLevel())
	if err != nil {
		return f.encodeResponse(errorCodeOf(err), fetchsession.NoSession), nil
	}
	f.poll = poll
	if err := f.awaitRecords(ctx); err != nil {
		f.releaseRecords()
		f.fetches.cancelFetch(poll)
		return rpc.Response{}, err
	}
	id, err := f.fetches.finishFetch(time.Now(), poll, f.reads)
	if err != nil {
		f.releaseRecords()
		f.reads = nil
		return f.encodeResponse(errorCodeOf(err), id), nil
	}
	if req.Version < firstVersionWithDivergence && slices.ContainsFunc(f.reads, hasDiverged) {
		// An earlier request of the session had a newer version. As in Kafka, the whole request fails.
		return f.rejectAllPartitions(kerr.UnsupportedVersion.Code), nil
	}
	return f.encodeResponse(0, id), nil
}

// firstVersionWithDivergence is the first Fetch version whose response can say where two logs diverge.
const firstVersionWithDivergence = 12

func hasDiverged(r partitionFetchState) bool { return r.out.diverging != nil }

// rejectAllPartitions discards what the fetch has read. It returns a response that has the error code at the top level
// and for each partition that the request names.
func (f *fetchOperation) rejectAllPartitions(errorCode int16) rpc.Response {
	f.releaseRecords()
	f.reads = nil
	for _, t := range f.req.Topics {
		for _, p := range t.Partitions {
			out := newFetchErrorResult(topicNameOrID{t.Topic, t.TopicID}, p.Partition, errorCode)
			out.aborted = []producer.AbortedTxn{}
			f.reads = append(f.reads, partitionFetchState{out: out, included: true})
		}
	}
	return f.encodeResponse(errorCode, f.req.SessionID)
}

// fetchOperation is the state of one Fetch call.
//
// Consumers and followers use the same code. A call reads every partition that may have changed. If the result
// has fewer bytes than the request's minimum, the call releases the records, waits for a partition to change,
// and reads again (awaitRecords). Records are normally not copied: the response refers to ranges of segment
// files, which the server sends directly.
type fetchOperation struct {
	partitionLookup
	req         *kmsg.FetchRequest
	fetches     *FetchSessions
	poll        fetchSessionContext
	began       time.Time
	isolation   replica.IsolationLevel
	replicaID   int32 // Negative for consumers, otherwise the id of a follower.
	epoch       int64 // The broker epoch of the follower; -1 if the request has none.
	wantsLosses bool  // See tagged.WantLosses.
	maxBytes    int
	minBytes    int
	waited      time.Duration // How long the fetch has waited for new records.
	// hadRefusal is true if this fetch has rejected any partition before reading it, for example
	// because the broker did not know the topic yet.
	hadRefusal bool
	refusals   int  // How many partitions the last read has rejected.
	woken      bool // The fetch has waited at least once.
	overQuota  bool // The client's quota was exhausted at the last read.
	onlyLoads  bool // The last read found no records, but started to load some from tiered storage.
	throttle   leaderThrottle
	copied     int // The bytes of records that the last read has copied; see maxCopiedBytes.

	reads []partitionFetchState
	nodes []brokerAddress // The leaders of partitions that this broker does not lead.
}

// partitionFetchState holds the parameters and the result for one partition of a Fetch request.
type partitionFetchState struct {
	ask       fetchsession.PartitionToRead
	topic     *controller.Topic  // Nil if the topic does not exist.
	partition *replica.Partition // Nil if this broker cannot read the partition.
	out       fetchPartitionResult
	cause     error // Why the read has failed, or nil.
	span      logstore.BatchSpan
	backlog   reads.Backlog
	readAgain bool // The session's next fetch must read the partition, even if it has not changed.
	readLater bool // The session must read the partition again within a few seconds.
	slowed    bool // The leader throttle has limited the read.
	cold      bool // The records are in tiered storage.
	loading   bool // The records are still being loaded from tiered storage.
	refused   bool // Rejected before reading; the fetch still waits for other partitions.
	included  bool
}

// endsWait reports whether this partition requires an immediate response, even if the fetch has fewer than its
// minimum bytes. The conditions match those of Kafka's DelayedFetch and DelayedRemoteFetch.
func (r *partitionFetchState) endsWait() bool {
	switch {
	case r.out.code != 0, r.out.diverging != nil, r.out.preferred >= 0:
		return true
	case r.slowed, r.cold: // Waiting would not enlarge a throttled read or a read from tiered storage.
		return r.out.recordsSize() > 0
	}
	return r.backlog.SpansSegments
}

// availableBytes returns how many bytes this partition contributes toward the fetch's minimum. As in Kafka,
// the number includes batches that do not fit into the response, up to the partition's size limit.
func (r *partitionFetchState) availableBytes() int {
	if r.slowed {
		return r.out.recordsSize()
	}
	return max(r.out.recordsSize(), int(min(r.backlog.Bytes, int64(r.ask.MaxBytes))))
}

// debugReplica is the special replica id that Kafka reserves for debugging tools. With this id,
// ListOffsets also works on followers. Fetch treats the id like that of a normal consumer.
const debugReplica = -2

func (f *fetchOperation) isFromFollower() bool { return f.replicaID >= 0 }

// isRepair reports whether another broker is fetching records to repair or rebuild its own replica.
func (f *fetchOperation) isRepair() bool {
	return f.replicaID == reads.RepairReplicaID && f.env.hasClusterActionPermission(f.call.Conn)
}

func (f *fetchOperation) initFromRequest() {
	_, f.wantsLosses = tagged.Find(&f.req.UnknownTags, tagged.WantLosses)
	f.replicaID, f.epoch = f.req.ReplicaID, -1
	if f.req.Version >= 15 {
		f.replicaID, f.epoch = f.req.ReplicaState.ID, f.req.ReplicaState.Epoch
	}
	switch {
	case f.isFromFollower():
		f.isolation = replica.LogEnd
	case f.req.IsolationLevel == 1:
		f.isolation = replica.Committed
	default:
		f.isolation = replica.Uncommitted
	}
	f.maxBytes = max(0, min(f.env.FetchMaxBytes, int(f.req.MaxBytes)))
	if f.call.Meter != nil && (f.isFromFollower() && f.env.hasClusterActionPermission(f.call.Conn) || f.isRepair()) {
		f.call.Meter = nil
	}
	f.minBytes = min(int(f.req.MinBytes), f.maxBytes)
}

// toSessionRequest converts the Fetch request to the form that the fetch session cache uses.
func (f *fetchOperation) toSessionRequest() fetchsession.FetchRequest {
	s := fetchsession.FetchRequest{
		SessionID: fetchsession.NoSession, Epoch: fetchsession.FinalEpoch,
		UsesIDs: f.req.Version >= 13,
		// Any client can send a replica id, but only a real follower may evict the sessions of consumers.
		Follower: f.isFromFollower() && f.env.hasClusterActionPermission(f.call.Conn),
	}
	if f.req.Version >= 7 {
		s.SessionID, s.Epoch = f.req.SessionID, f.req.SessionEpoch
	}
	if s.Epoch == 0 { // Only a new session needs to know its owner.
		s.Client = f.call.Conn.ClientKey()
	}
	count := 0
	for _, t := range f.req.Topics {
		count += len(t.Partitions)
	}
	s.Parts = slices.Grow(s.Parts, count)
	for _, t := range f.req.Topics {
		for _, p := range t.Partitions {
			s.Parts = append(s.Parts, fetchsession.RequestedPartition{
				PartitionKey: fetchsession.PartitionKey{Topic: t.Topic, TopicID: t.TopicID, Partition: p.Partition},
				PartitionFetchParams: fetchsession.PartitionFetchParams{
					Offset: p.FetchOffset, LogStart: p.LogStartOffset, MaxBytes: p.PartitionMaxBytes, HighWatermark: followerHighWatermark(p.HighWatermark),
					CurrentEpoch: p.CurrentLeaderEpoch, LastEpoch: p.LastFetchedEpoch,
				},
			})
		}
	}
	for _, t := range f.req.ForgottenTopics {
		for _, p := range t.Partitions {
			s.Forgotten = append(s.Forgotten, fetchsession.PartitionKey{Topic: t.Topic, TopicID: t.TopicID, Partition: p})
		}
	}
	return s
}

// awaitRecords reads the partitions until there are enough records or the request's maximum wait time has
// passed.
func (f *fetchOperation) awaitRecords(ctx context.Context) error {
	if f.readPartitions(false, !f.isSessionless()) {
		return nil
	}
	if f.isSessionless() {
		// The first read did not subscribe to new records, because most fetches do not need to wait.
		// This fetch must wait, so subscribe now. Then read again, because records may have arrived
		// since the first read.
		f.releaseRecords()
		if f.readPartitions(true, true) {
			return nil
		}
	}
	wait := time.Duration(f.req.MaxWaitMillis) * time.Millisecond
	// Wait for a load from tiered storage even if the request's wait time is short. That time applies to
	// records that do not exist yet, and the client still expects the existing ones.
	if _, isBound := tagged.Find(&f.req.UnknownTags, tagged.NoColdWait); f.onlyLoads && !isBound {
		wait = max(wait, f.env.brokerSettings().DurationFromMillis("remote.fetch.max.wait.ms"))
	}
	deadline := f.call.Conn.CapAtSASLExpiry(f.began.Add(wait))
	defer func(began time.Time) { f.waited = time.Since(began) }(time.Now())
	timer := time.NewTimer(time.Until(deadline))
	defer timer.Stop()
	changed, passed := f.poll.listener.waiter.WakeupChan(), f.poll.listener.passed
	for {
		if f.hasWatermarkNews() && time.Until(deadline) > watermarkDelay {
			deadline = time.Now().Add(watermarkDelay)
			timer.Reset(watermarkDelay)
		}
		// Release the records, because a waiting request must not keep files open.
		f.releaseRecords()
		last := false
		select {
		case <-changed:
		case <-passed:
		case <-f.throttle.released():
		case <-timer.C:
			last = true
		case <-f.call.Conn.Draining:
			last = true
		case <-f.call.Wanted:
			last = true
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		f.image = f.env.Image()
		f.woken = true
		if f.readPartitions(true, true) || last {
			return nil
		}
	}
}

// isSessionless reports whether the client fetches without a fetch session.
func (f *fetchOperation) isSessionless() bool {
	return f.req.Version < 7 || f.req.SessionEpoch == fetchsession.FinalEpoch
}

// readPartitions reads all partitions that may have changed, and reports whether the response can be sent now.
// again is false for the first read of a request. If watch is true, it subscribes to changes of the partitions
// before reading them, so that no change is missed.
func (f *fetchOperation) readPartitions(again, watch bool) (enough bool) {
	f.reads = f.reads[:0]
	asks, of, ok := f.fetches.partitionsToRead(f.poll, f.topicName)
	if !ok {
		return true // The response will be an error.
	}
	f.reads = slices.Grow(f.reads, len(asks))
	for _, a := range asks {
		f.reads = append(f.reads, f.findAndAuthorizePartition(a))
	}
	if watch {
		f.fetches.watchPartitions(f.poll, f.reads)
	}

	allowed := f.call.Meter.RemainingFetchBytes()
	left, minOne, bytes := min(f.maxBytes, allowed), allowed > 0, 0
	readable := of - len(f.reads) // The session's unchanged partitions also count as readable.
	f.throttle, f.overQuota, f.onlyLoads, f.copied = leaderThrottle{}, allowed == 0, false, 0
	refusedBefore := f.refusals
	f.refusals = 0
	for i := range f.reads {
		r := &f.reads[i]
		if r.refused {
			f.hadRefusal = true
			f.refusals++
			continue
		}
		readable++
		if r.partition != nil {
			f.readPartitionRecords(r, left, f.minBytes-bytes, minOne, again)
		}
		size := r.out.recordsSize()
		minOne = minOne && size == 0
		left = max(0, left-size)
		bytes += r.availableBytes()
		enough = enough || r.endsWait()
		f.onlyLoads = f.onlyLoads || r.loading
	}
	f.onlyLoads = f.onlyLoads && bytes == 0
	enough = enough || f.copied > 0 // A response limited by maxCopiedBytes may never reach the minimum.
	// A partition that was unknown from the start does not end the wait, but one that has just been deleted does.
	enough = enough || again && f.refusals > refusedBefore
	return enough || readable == 0 || !f.onlyLoads && (f.req.MaxWaitMillis <= 0 || bytes >= min(f.minBytes, allowed))
}

// topicName returns the name of the topic with the given id, or "" if the topic is unknown.
func (f *fetchOperation) topicName(id kafkaid.ID) string {
	if t, ok := f.image.TopicByID(id); ok {
		return t.Name
	}
	return ""
}

// findAndAuthorizePartition finds the replica of a partition and checks whether the client may read it.
func (f *fetchOperation) findAndAuthorizePartition(a fetchsession.PartitionToRead) partitionFetchState {
	r := partitionFetchState{ask: a}
	name := a.Topic
	if f.req.Version >= 13 {
		name = a.Name
	}
	ok := false
	r.topic, ok = f.image.Topic(name)
	t := topicNameOrID{a.Topic, a.TopicID}
	refuse := func(errorCode int16) partitionFetchState {
		r.topic, r.refused, r.out = nil, true, newFetchErrorResult(t, a.Partition, errorCode)
		r.out.aborted = []producer.AbortedTxn{} // An empty list and not null, as in Kafka.
		return r
	}
	switch {
	case f.isFromFollower() && !f.env.mayAccessCluster(f.call.Conn, kmsg.ACLOperationClusterAction):
		return refuse(kerr.TopicAuthorizationFailed.Code)
	case f.req.Version >= 13 && name == "":
		return refuse(kerr.UnknownTopicID.Code)
	case !f.isFromFollower() && !f.isRepair() && !f.env.mayAccessTopic(f.call.Conn, kmsg.ACLOperationRead, name):
		return refuse(kerr.TopicAuthorizationFailed.Code)
	case !ok || int(a.Partition) < 0 || int(a.Partition) >= len(r.topic.Partitions):
		return refuse(kerr.UnknownTopicOrPartition.Code)
	}
	r.out = newFetchErrorResult(t, a.Partition, 0)
	if f.req.Version >= 13 && r.topic.ID != a.TopicID { // The topic was deleted and created again.
		r.out.code = kerr.InconsistentTopicID.Code
		return r
	}
	p, err := f.localReplica(r.topic, a.Partition)
	if errors.Is(err, errRecreated) && f.req.Version >= 13 {
		err = kerr.InconsistentTopicID
	}
	if err != nil {
		r.out.code = f.errorCodeForVersion(err)
		return r
	}
	r.partition = p
	return r
}

// maxCopiedBytes limits the records that a response holds in memory. Normally a response holds none, and keeps
// a segment file open for each partition instead. When file descriptors are scarce, it keeps only the first
// partition's file open and copies the records of the others.
const maxCopiedBytes = 4 << 20

func (f *fetchOperation) roomForCopies() int { return max(maxCopiedBytes-f.copied, 0) }

// readPartitionRecords reads records from one partition, up to the number of bytes that still fit
// in the response. If minOne is true, it reads the first batch even if that batch is larger. missing is how many bytes
// the fetch still waits for.
func (f *fetchOperation) readPartitionRecords(r *partitionFetchState, left, missing int, minOne, again bool) {
	q := reads.Request{
		Offset: r.ask.Offset, CurrentEpoch: r.ask.CurrentEpoch, LastFetchedEpoch: r.ask.LastEpoch,
		MaxBytes: max(0, min(int(r.ask.MaxBytes), left)), MinOne: minOne, MinBytes: missing,
		Isolation:  f.isolation,
		AnyReplica: !f.isFromFollower() && f.req.Version >= 11,
		Repair:     f.isRepair() && r.ask.CurrentEpoch < 0,
		Rebuild:    f.isRepair() && r.ask.CurrentEpoch >= 0,
		IsOwn:      f.env.isOwn,
	}
	q.FindFillers = !f.isFromFollower() && f.req.Version <= lastVersionWithoutFillers
	if f.isFromFollower() {
		q.Follower = &reads.Follower{ID: f.replicaID, BrokerEpoch: f.epoch, LogStart: r.ask.LogStart, HighWatermark: r.ask.HighWatermark, Again: again}
		if r.slowed = r.partition.SlowsFollower(time.Now(), f.replicaID, q.Offset); r.slowed {
			f.throttle.limit(f.env.Replicas.Throttles().Leader, &q)
		}
	}
	mustCopy := !minOne && r.partition.Log().AreFilesScarce()
	if mustCopy {
		q.MaxBytes = min(q.MaxBytes, f.roomForCopies())
	}
	preferred, redirected := f.preferredReadReplica(r)
	if redirected { // The read only checks the leader epoch and gets the offsets.
		q.MaxBytes, q.MinOne, q.Isolation = 0, false, replica.Uncommitted
	}
	res, err := reads.Fetch(r.partition, time.Now(), q)
	if errors.Is(err, syscall.EMFILE) && !minOne {
		// The process has too many open files. Each partition that returns records keeps a file open
		// until the response is sent. So return no records for this partition. The client gets them
		// with its next request.
		q.MaxBytes = 0
		res, err = reads.Fetch(r.partition, time.Now(), q)
	}
	var copied []byte
	if err == nil && (res.HasFillers || mustCopy && res.Span.Len() > 0) {
		if res.HasFillers {
			res.Span.Release()
			q.MaxBytes = min(q.MaxBytes, f.roomForCopies())
			res, copied, err = readWithoutFillers(r.partition, q)
		} else {
			copied, err = res.Span.CopyAndRelease()
		}
		res.Span, f.copied = logstore.NewMemorySpan(copied, q.Offset), f.copied+len(copied)
	}
	if _, isAsked := tagged.Find(&f.req.UnknownTags, tagged.Truncations); isAsked {
		// Get them after the read, so that they are at least as new as the records. A new leader notes its own truncation a
		// moment after it has taken the role. Until then the client must try again.
		if v := r.partition.LeaderAndISR(); v.Role == state.Leader && r.partition.Condition().LeadsAfterLoss {
			res.Span.Release()
			err = kerr.NotLeaderForPartition
		}
		r.out.truncations = reads.Truncations(r.partition).Bytes()
		res.Horizon = r.partition.Log().Horizon() // It tells a mirror whether compaction has removed tombstones that the mirror has not read.
	}
	if r.out.source = res.Source; err != nil {
		r.out.code, r.cause = f.errorCodeForVersion(err), err
		if moved, ok := errors.AsType[*replica.MovedToBucketError](err); ok {
			r.out.highWatermark, r.out.logStart = moved.HighWatermark, moved.LogStart
			if moved.Horizon.Values > 0 {
				r.out.horizon = &moved.Horizon
			}
		}
		return
	}
	r.out.highWatermark, r.out.stable, r.out.logStart = res.HighWatermark, res.Stable, res.LogStart
	r.out.aborted, r.out.epochs, r.out.preferred = res.Aborted, res.Epochs, preferred
	r.out.writeAgeMs = res.WriteAge.Milliseconds()
	if res.Horizon.Values > 0 {
		r.out.horizon = new(res.Horizon)
	}
	if f.wantsLosses {
		r.out.losses = reads.Losses(r.partition)
		if end := r.partition.Log().CompactedOffset(); end > 0 {
			r.out.compacted = []logstore.CorruptRange{{To: end}}
		}
	}
	if res.Diverging != nil {
		r.out.diverging = &epochEndOffset{res.Diverging.Epoch, res.Diverging.End}
	}
	// Decide whether the session's next fetch must read this partition even if it has not changed. A
	// follower needs that in two cases: it is not in the ISR and not recorded, or this fetch has rejected a partition.
	// The reason is that the leader records a follower's offset and broker epoch only during the
	// first read of each fetch.
	r.readAgain = res.HasReadableRecords || res.OutOfSync && !res.IsRecorded || f.isFromFollower() && f.hadRefusal
	r.readLater = res.OutOfSync // A late fetch may overwrite what is recorded, and the broker epoch may change.
	r.span, r.backlog, r.cold, r.loading = res.Span, res.Backlog, res.FromBucket, res.Loading
	if r.slowed {
		f.throttle.left -= r.span.Len()
	}
	if copied != nil {
		r.out.records = copiedRecords{r.span, copied}
	} else if r.span.Len() > 0 {
		r.out.records = r.span
	}
}

// errorCodeForVersion returns the Kafka error code for err. Versions up to 5 do not support
// KAFKA_STORAGE_ERROR and get NOT_LEADER_OR_FOLLOWER instead.
func (f *fetchOperation) errorCodeForVersion(err error) int16 {
	if f.isRepair() && isErrorOfType[*logstore.CorruptRangeError](err) {
		return kerr.CorruptMessage.Code // A distinct code tells the requester that the records are corrupt, not just offline.
	}
	c := errorCodeOf(err)
	if c == kerr.KafkaStorageError.Code && f.req.Version <= 5 {
		return kerr.NotLeaderForPartition.Code
	}
	return c
}

// releaseRecords releases the records that were read.
func (f *fetchOperation) releaseRecords() {
	for i := range f.reads {
		f.reads[i].span.Release()
		f.reads[i].span, f.reads[i].out.records = logstore.BatchSpan{}, nil
	}
}

// encodeResponse encodes the response.
func (f *fetchOperation) encodeResponse(errorCode int16, sessionID int32) rpc.Response {
	resp := fetchResponse{version: f.req.Version, code: errorCode, sessionID: sessionID}
	bytes, included := 0, 0
	for i := range f.reads {
		if f.reads[i].included {
			included++
		}
	}
	resp.parts = slices.Grow(resp.parts, included)
	var outcome recorder.Outcome
	isTraced := f.call.Notes().IsTraced()
	for i := range f.reads {
		if r := &f.reads[i]; r.included {
			f.addLeaderHint(r)
			resp.parts = append(resp.parts, r.out)
			bytes += r.out.recordsSize()
			f.env.Requests.CountError(f.call.Key, r.out.code)
			if r.out.code != 0 || isTraced {
				outcome = outcome.Add(r.recordedResult())
			}
			if r.partition != nil {
				r.partition.Traffic().CountFetch(r.span.Len(), f.isFromFollower())
				if f.isFromFollower() {
					r.partition.Throttle().ChargeLeader(time.Now(), r.span.Len(), r.slowed)
				}
			}
		}
	}
	if f.env.Requests.CountError(f.call.Key, errorCode); errorCode != 0 {
		outcome = outcome.Add(recorder.Result{Code: errorCode})
	}
	throttle := f.call.Meter.ChargeFetch(bytes)
	// Report a throttle time even if the quota has recovered since the read. Without one, the client could
	// take the empty response for a gap at the end of the log.
	if f.overQuota {
		throttle = max(throttle, time.Millisecond)
	}
	resp.throttleMs = int32(throttle.Milliseconds())
	if !f.isFromFollower() { // Followers have the addresses in their metadata.
		resp.nodes = f.nodes
	}
	buf := f.env.Buffers.Get(0)
	out := beginResponseFrame(buf.B[:0], f.call, f.req.Version)
	out, cuts := resp.appendTo(out, nil)
	records := 0
	for _, c := range cuts {
		records += c.span.Len()
	}
	endResponseFrame(out, records)
	giveBack := f.env.bufferReleaseFunc(buf)
	timing := instrument.RequestTiming{Waited: f.waited, WaitMeasured: true, FromFollower: f.isFromFollower()}
	return rpc.Response{Parts: insertFileRanges(out, cuts), Throttle: throttle, Timing: timing, Outcome: outcome, Release: func() {
		f.releaseRecords()
		if giveBack != nil {
			giveBack()
		}
	}}
}

// addLeaderHint adds the partition's current leader to the response if this broker is not the
// leader, or if the client has an old leader epoch.
func (f *fetchOperation) addLeaderHint(r *partitionFetchState) {
	if f.req.Version < 16 || r.topic == nil {
		return
	}
	switch r.out.code {
	case kerr.NotLeaderForPartition.Code, kerr.FencedLeaderEpoch.Code:
		r.out.currentLeader, f.nodes = f.findLeader(r.topic.Name, r.ask.Partition, f.nodes)
	}
}

// followerHighWatermark returns the high watermark from a follower's request, or -1 if the follower did not
// set the field.
func followerHighWatermark(field int64) int64 {
	if field == math.MaxInt64 {
		return -1
	}
	return field
}
