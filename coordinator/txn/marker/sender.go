package marker

import (
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator/txn"
)

// SendMarkersEvent tells the sender to write the markers of a transaction. Partition is the
// coordinator's partition of __transaction_state, and Epoch is the coordinator epoch. The event
// replaces any markers of the same transactional id that are still waiting to be sent.
type SendMarkersEvent struct {
	Partition int32
	Epoch     int32
	Markers   txn.WriteMarkersRequest
}

// CoordinatorResignedEvent tells the sender that this broker no longer leads a partition of
// __transaction_state. The sender drops that partition's pending markers whose coordinator epoch is
// at most Epoch. The new coordinator sends these markers again.
type CoordinatorResignedEvent struct {
	Partition int32
	Epoch     int32
}

// ResponseEvent reports the response to an OutboundRequest. Response is nil if no response arrived.
// In that case it is unknown whether the markers were written.
type ResponseEvent struct {
	Request  uint64
	Response *kmsg.WriteTxnMarkersResponse
}

// LeadersChangedEvent tells the sender that partitions may have new leaders, or may be deleted.
type LeadersChangedEvent struct{}

// TimerEvent tells the sender that the time in SenderActions.Wake has come.
type TimerEvent struct{}

// OutboundRequest is a WriteTxnMarkers request that the caller must send to a broker. The caller reports
// the response with a ResponseEvent.
type OutboundRequest struct {
	ID     uint64
	Broker int32
	Body   *kmsg.WriteTxnMarkersRequest
}

// CompletedTxn reports that all markers of a transaction are written. The caller passes it to the
// transaction coordinator, if this broker still leads the coordinator's partition of
// __transaction_state.
type CompletedTxn struct {
	Partition int32
	Written   txn.MarkersWrittenEvent
}

// SenderActions are the actions that the caller must perform after Sender.Step returns.
type SenderActions struct {
	Requests []OutboundRequest
	Done     []CompletedTxn
	// Wake is the time at which the caller must pass a TimerEvent to Step; zero means never. It
	// replaces the time that the previous Step returned.
	Wake time.Time
}

// Config configures a Sender. Only Leader and LeaderEpoch are required.
type Config struct {
	// Leader returns the broker that leads a partition, or -1 if there is none at the
	// moment. ok is false if the partition does not exist: its topic was deleted, and no
	// marker is needed.
	Leader func(topic string, partition int32) (broker int32, ok bool)
	// LeaderEpoch returns the leader epoch of a partition, or -1 if the partition does not exist.
	LeaderEpoch func(topic string, partition int32) int32
	// Retry is the delay before a failed marker is sent again. A leader change ends the delay
	// early. Default 100 ms. Kafka retries immediately.
	Retry time.Duration
	// RequestPartitions is the maximum number of partitions in one request. Default 5000,
	// which keeps requests far below the size limit.
	RequestPartitions int
	// InFlight is the maximum number of in-flight requests to one broker. Default 5. A limit of 1
	// would add latency: new markers would wait for the replication of the previous request, and then
	// for their own replication.
	InFlight int
	// Logger logs what happens to markers. Default: nothing is logged.
	Logger *slog.Logger
}

// Sender sends the transaction markers for all transaction coordinators of this broker. Only one
// goroutine may use it at a time.
//
// Tests check these invariants after every event (check_test.go):
//
//   - Each outstanding marker is in exactly one place: in a broker's queue, in an in-flight request,
//     or in the retry list.
//   - Markers stay in a broker's queue only if that broker already has Config.InFlight requests in
//     flight.
type Sender struct {
	cfg      Config
	jobs     map[pendingTxnKey]*pendingTxn
	brokers  map[int32]*brokerQueue
	requests map[uint64]*inFlightRequest
	lastID   uint64
	// retries holds the markers that wait for a retry, sorted by time.
	retries []delayedMarkers
	hold    hold
	eff     SenderActions
}

// pendingTxnKey identifies a transaction by its id and its partition of __transaction_state.
type pendingTxnKey struct {
	partition int32
	id        string
}

// pendingTxn is a transaction that waits for its markers.
type pendingTxn struct {
	SendMarkersEvent
	left  map[topicPartition]struct{} // Partitions whose marker is not confirmed.
	since time.Time

	outdated bool // A partition has rejected its marker.
}

type topicPartition struct {
	topic string
	n     int32
}

// queuedMarkers is an entry in a send queue. It lists partitions that still need the marker of one
// transaction. If that marker is no longer needed, the entry stays in the queue but is not sent.
type queuedMarkers struct {
	job        *pendingTxn
	partitions []topicPartition
}

type brokerQueue struct {
	inFlight int
	queue    []queuedMarkers
}

type inFlightRequest struct {
	broker int32
	items  []queuedMarkers
}

type delayedMarkers struct {
	at time.Time
	queuedMarkers
}

// New returns a Sender with an empty queue.
func New(cfg Config) *Sender {
	if cfg.Retry <= 0 {
		cfg.Retry = 100 * time.Millisecond
	}
	if cfg.RequestPartitions <= 0 {
		cfg.RequestPartitions = 5000
	}
	if cfg.InFlight <= 0 {
		cfg.InFlight = 5
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	return &Sender{
		cfg:      cfg,
		jobs:     make(map[pendingTxnKey]*pendingTxn),
		brokers:  make(map[int32]*brokerQueue),
		requests: make(map[uint64]*inFlightRequest),
	}
}

// Step handles one event: SendMarkersEvent, CoordinatorResignedEvent, ResponseEvent,
// LeadersChangedEvent, HoldEvent or TimerEvent.
func (s *Sender) Step(now time.Time, event any) SenderActions {
	s.eff = SenderActions{}
	switch ev := event.(type) {
	case SendMarkersEvent:
		if s.hold.until.IsZero() {
			s.addPendingTxn(now, ev)
		} else {
			s.hold.waiting = append(s.hold.waiting, ev)
		}
	case HoldEvent:
		s.setHold(now, ev)
	case CoordinatorResignedEvent:
		s.hold.waiting = slices.DeleteFunc(s.hold.waiting, func(w SendMarkersEvent) bool { return w.Partition == ev.Partition && w.Epoch <= ev.Epoch })
		maps.DeleteFunc(s.jobs, func(k pendingTxnKey, j *pendingTxn) bool {
			return k.partition == ev.Partition && j.Epoch <= ev.Epoch
		})
	case ResponseEvent:
		s.onResponse(now, ev)
	case LeadersChangedEvent:
		s.resendToNewLeaders(now)
		s.retryDelayedMarkers(now, func(delayedMarkers) bool { return true })
	case TimerEvent:
	default:
		panic(fmt.Sprintf("BUG: marker sender was given a %T", event))
	}
	s.releaseIfDue(now)
	s.retryDelayedMarkers(now, func(d delayedMarkers) bool { return !d.at.After(now) })
	s.buildRequestsFromQueues()
	if s.eff.Wake = s.hold.until; len(s.retries) > 0 && (s.eff.Wake.IsZero() || s.retries[0].at.Before(s.eff.Wake)) {
		s.eff.Wake = s.retries[0].at
	}
	return s.eff
}

// PendingTxnCount returns the number of transactions with outstanding markers.
func (s *Sender) PendingTxnCount() int { return len(s.jobs) }

// addPendingTxn starts sending a transaction's markers, unless the same transactional id has a
// pending transaction from a newer coordinator epoch.
func (s *Sender) addPendingTxn(now time.Time, o SendMarkersEvent) {
	key := pendingTxnKey{o.Partition, o.Markers.TransactionalID}
	if old := s.jobs[key]; old != nil && old.Epoch > o.Epoch {
		return
	}
	j := &pendingTxn{SendMarkersEvent: o, left: make(map[topicPartition]struct{}), since: now}
	all := queuedMarkers{job: j}
	for _, t := range o.Markers.Topics {
		for _, n := range t.Partitions {
			p := topicPartition{t.Name, n}
			j.left[p] = struct{}{}
			all.partitions = append(all.partitions, p)
		}
	}
	s.jobs[key] = j
	s.enqueueMarkersByLeader(now, all)
}

// isTxnStillPending reports whether the pending transaction j was neither replaced nor dropped.
func (s *Sender) isTxnStillPending(j *pendingTxn) bool {
	return s.jobs[pendingTxnKey{j.Partition, j.Markers.TransactionalID}] == j
}

// enqueueMarkersByLeader queues each partition's marker for the leader of that partition. A partition
// without a leader waits for a retry. A deleted partition needs no marker.
func (s *Sender) enqueueMarkersByLeader(now time.Time, it queuedMarkers) {
	if !s.isTxnStillPending(it.job) {
		return
	}
	byLeader := make(map[int32][]topicPartition)
	for _, p := range it.partitions {
		leader, ok := s.cfg.Leader(p.topic, p.n)
		if !ok {
			s.cfg.Logger.Info("transaction marker is not needed because its partition was deleted", slog.String("topic", p.topic),
				slog.Int("partition", int(p.n)), slog.String("transactional_id", it.job.Markers.TransactionalID))
			delete(it.job.left, p)
			continue
		}
		byLeader[leader] = append(byLeader[leader], p)
	}
	for _, leader := range slices.Sorted(maps.Keys(byLeader)) {
		part := queuedMarkers{it.job, byLeader[leader]}
		if leader < 0 {
			s.retries = append(s.retries, delayedMarkers{now.Add(s.cfg.Retry), part})
			continue
		}
		b := s.brokers[leader]
		if b == nil {
			b = new(brokerQueue)
			s.brokers[leader] = b
		}
		b.queue = append(b.queue, part)
	}
	s.completeTxnIfMarkersWritten(it.job)
}

// completeTxnIfMarkersWritten reports a transaction as completed if none of its partitions still needs
// a marker.
func (s *Sender) completeTxnIfMarkersWritten(j *pendingTxn) {
	if len(j.left) > 0 || !s.isTxnStillPending(j) {
		return
	}
	m := &j.Markers
	delete(s.jobs, pendingTxnKey{j.Partition, m.TransactionalID})
	s.eff.Done = append(s.eff.Done, CompletedTxn{
		Partition: j.Partition,
		Written:   txn.MarkersWrittenEvent{TransactionalID: m.TransactionalID, ProducerID: m.ProducerID, Epoch: m.Epoch, Load: m.Load, Outdated: j.outdated},
	})
}

// resendToNewLeaders resends in-flight markers to the new leader if their partition's leader has changed.
// Otherwise an unresponsive old leader would delay the markers until the request times out.
// Only the response to the newest attempt counts, and a late earlier attempt is rejected (attempt.go).
func (s *Sender) resendToNewLeaders(now time.Time) {
	for _, id := range slices.Sorted(maps.Keys(s.requests)) {
		r := s.requests[id]
		for i := range r.items {
			it := &r.items[i]
			if !s.isTxnStillPending(it.job) {
				continue
			}
			var stay, moved []topicPartition
			for _, p := range it.partitions {
				if leader, ok := s.cfg.Leader(p.topic, p.n); ok && leader == r.broker {
					stay = append(stay, p)
				} else {
					moved = append(moved, p)
				}
			}
			if len(moved) > 0 {
				it.partitions = stay
				s.enqueueMarkersByLeader(now, queuedMarkers{it.job, moved})
			}
		}
	}
}

// retryDelayedMarkers moves markers from the retry list to the queues of their partition leaders. It
// takes them in order, and stops at the first entry for which ready returns false.
func (s *Sender) retryDelayedMarkers(now time.Time, ready func(delayedMarkers) bool) {
	n := 0
	for n < len(s.retries) && ready(s.retries[n]) {
		n++
	}
	again := s.retries[:n]
	s.retries = slices.Clone(s.retries[n:])
	for _, d := range again {
		s.enqueueMarkersByLeader(now, d.queuedMarkers)
	}
}

// buildRequestsFromQueues builds requests from each broker's queued markers, up to the limit of in-flight
// requests.
func (s *Sender) buildRequestsFromQueues() {
	for _, id := range slices.Sorted(maps.Keys(s.brokers)) {
		b := s.brokers[id]
		for b.inFlight < s.cfg.InFlight {
			items := s.dequeueMarkersForRequest(b)
			if len(items) == 0 {
				break
			}
			s.lastID++
			b.inFlight++
			s.requests[s.lastID] = &inFlightRequest{id, items}
			s.eff.Requests = append(s.eff.Requests, OutboundRequest{ID: s.lastID, Broker: id, Body: s.buildRequest(s.lastID, items)})
		}
		if b.inFlight == 0 && len(b.queue) == 0 {
			delete(s.brokers, id)
		}
	}
}

// dequeueMarkersForRequest dequeues as many partitions from the broker's queue as fit in one request.
func (s *Sender) dequeueMarkersForRequest(b *brokerQueue) (items []queuedMarkers) {
	room := s.cfg.RequestPartitions
	for room > 0 && len(b.queue) > 0 {
		it := b.queue[0]
		if !s.isTxnStillPending(it.job) {
			b.queue = b.queue[1:]
			continue
		}
		if n := len(it.partitions); n > room {
			b.queue[0].partitions = it.partitions[room:]
			it.partitions = it.partitions[:room]
		} else {
			b.queue = b.queue[1:]
		}
		room -= len(it.partitions)
		items = append(items, it)
	}
	if len(b.queue) == 0 {
		b.queue = nil
	}
	return items
}

// buildRequest builds the WriteTxnMarkers request for the given markers. The connection chooses the
// request version. Request versions 0 and 1 have no field for the transaction version.
func (s *Sender) buildRequest(id uint64, items []queuedMarkers) *kmsg.WriteTxnMarkersRequest {
	req := kmsg.NewPtrWriteTxnMarkersRequest()
	req.Version = 2
	for _, it := range items {
		m := &it.job.Markers
		rm := kmsg.NewWriteTxnMarkersRequestMarker()
		rm.ProducerID, rm.ProducerEpoch, rm.Committed = m.ProducerID, m.Epoch, m.Commit
		rm.CoordinatorEpoch, rm.TransactionVersion = it.job.Epoch, int8(m.Version)
		for _, p := range it.partitions { // Partitions of a topic are adjacent.
			if n := len(rm.Topics); n == 0 || rm.Topics[n-1].Topic != p.topic {
				rm.Topics = append(rm.Topics, kmsg.WriteTxnMarkersRequestMarkerTopic{Topic: p.topic})
			}
			rt := &rm.Topics[len(rm.Topics)-1]
			rt.Partitions = append(rt.Partitions, p.n)
		}
		s.addAttempts(&rm, id)
		req.Markers = append(req.Markers, rm)
	}
	return req
}
