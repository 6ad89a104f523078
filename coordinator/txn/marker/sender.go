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

// Owed tells the sender to write Markers for the coordinator of a partition of
// __transaction_state, which was elected in the given epoch. It replaces earlier markers
// of the same transactional id.
type Owed struct {
	Partition int32
	Epoch     int32
	Markers   txn.Markers
}

// Resigned tells the sender that this broker no longer leads the partition of
// __transaction_state as of Epoch. The new coordinator sends the outstanding markers.
type Resigned struct {
	Partition int32
	Epoch     int32
}

// Answered is the response to a Request. A nil Response means that there is none, and
// that the markers may or may not be written.
type Answered struct {
	Request  uint64
	Response *kmsg.WriteTxnMarkersResponse
}

// Moved tells the sender that partitions may have new leaders, or may be deleted.
type Moved struct{}

// Due tells the sender that the time in Effects.Wake has come.
type Due struct{}

// Request is a request to a broker. The caller reports the response as Answered.
type Request struct {
	ID     uint64
	Broker int32
	Body   *kmsg.WriteTxnMarkersRequest
}

// Done tells the coordinator of a partition that all markers of a transaction are
// written, if the partition is still led here.
type Done struct {
	Partition int32
	Written   txn.Written
}

// Effects are the results of a step.
type Effects struct {
	Requests []Request
	Done     []Done
	// Wake is the time at which the caller must send Due; zero is never. It replaces the
	// time from the step before.
	Wake time.Time
}

// Config configures a Sender. Only Leader is required.
type Config struct {
	// Leader returns the broker that leads a partition, or -1 if there is none at the
	// moment. ok is false if the partition does not exist: its topic was deleted, and no
	// marker is needed.
	Leader func(topic string, partition int32) (broker int32, ok bool)
	// Retry is how long a failed marker waits, unless leaders change before. Default 100
	// ms. Kafka retries at once.
	Retry time.Duration
	// RequestPartitions is the most partitions in one request. Default 5000, which stays
	// far below the largest request.
	RequestPartitions int
	// InFlight is the most open requests to one broker. Default 5. Each request waits for
	// replication, and with only one, new markers would wait twice.
	InFlight int
	// Logger logs what happens to markers. Default: nothing is logged.
	Logger *slog.Logger
}

// Sender sends the markers of the coordinators on one broker. Only one goroutine may use
// it at a time.
//
// Tests check these invariants after every step (check):
//
//	each partition that a transaction waits for is in one queue, in one request,
//	or waits for its retry
//	a broker with a queue has as many open requests as it may have
type Sender struct {
	cfg      Config
	jobs     map[jobKey]*job
	brokers  map[int32]*broker
	requests map[uint64]*openRequest
	lastID   uint64
	// retries holds the markers that wait for a retry, sorted by time.
	retries []delayedItem
	eff     Effects
}

// jobKey identifies a transaction by its id and its partition of __transaction_state.
type jobKey struct {
	partition int32
	id        string
}

// job is a transaction that waits for its markers.
type job struct {
	Owed
	left map[partition]struct{} // Partitions whose marker is not confirmed.
}

type partition struct {
	topic string
	n     int32
}

// item holds some partitions of a job. Items of a job that was replaced or dropped stay
// in their queues and are skipped there.
type item struct {
	job        *job
	partitions []partition
}

type broker struct {
	inFlight int
	queue    []item
}

type openRequest struct {
	broker int32
	items  []item
}

type delayedItem struct {
	at time.Time
	item
}

// New returns a Sender without markers.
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
		jobs:     make(map[jobKey]*job),
		brokers:  make(map[int32]*broker),
		requests: make(map[uint64]*openRequest),
	}
}

// Step handles one event: Owed, Resigned, Answered, Moved or Due.
func (s *Sender) Step(now time.Time, event any) Effects {
	s.eff = Effects{}
	switch ev := event.(type) {
	case Owed:
		s.addJob(now, ev)
	case Resigned:
		maps.DeleteFunc(s.jobs, func(k jobKey, j *job) bool {
			return k.partition == ev.Partition && j.Epoch <= ev.Epoch
		})
	case Answered:
		s.onResponse(now, ev)
	case Moved:
		s.reroute(now)
		s.retry(now, func(delayedItem) bool { return true })
	case Due:
	default:
		panic(fmt.Sprintf("BUG: marker sender was given a %T", event))
	}
	s.retry(now, func(d delayedItem) bool { return !d.at.After(now) })
	s.makeRequests()
	if len(s.retries) > 0 {
		s.eff.Wake = s.retries[0].at
	}
	return s.eff
}

// Waiting returns the number of transactions with outstanding markers.
func (s *Sender) Waiting() int { return len(s.jobs) }

// addJob adds a job. It ignores markers of an earlier election.
func (s *Sender) addJob(now time.Time, o Owed) {
	key := jobKey{o.Partition, o.Markers.TransactionalID}
	if old := s.jobs[key]; old != nil && old.Epoch > o.Epoch {
		return
	}
	j := &job{Owed: o, left: make(map[partition]struct{})}
	all := item{job: j}
	for _, t := range o.Markers.Topics {
		for _, n := range t.Partitions {
			p := partition{t.Name, n}
			j.left[p] = struct{}{}
			all.partitions = append(all.partitions, p)
		}
	}
	s.jobs[key] = j
	s.route(now, all)
}

// isCurrent reports whether the job was neither replaced nor dropped.
func (s *Sender) isCurrent(j *job) bool {
	return s.jobs[jobKey{j.Partition, j.Markers.TransactionalID}] == j
}

// route adds an item's partitions to the queues of their leaders. Partitions without a
// leader wait for a retry, and deleted ones need no marker.
func (s *Sender) route(now time.Time, it item) {
	if !s.isCurrent(it.job) {
		return
	}
	byLeader := make(map[int32][]partition)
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
		part := item{it.job, byLeader[leader]}
		if leader < 0 {
			s.retries = append(s.retries, delayedItem{now.Add(s.cfg.Retry), part})
			continue
		}
		b := s.brokers[leader]
		if b == nil {
			b = new(broker)
			s.brokers[leader] = b
		}
		b.queue = append(b.queue, part)
	}
	s.finish(it.job)
}

// finish reports a job as done if no partition is left.
func (s *Sender) finish(j *job) {
	if len(j.left) > 0 || !s.isCurrent(j) {
		return
	}
	m := &j.Markers
	delete(s.jobs, jobKey{j.Partition, m.TransactionalID})
	s.eff.Done = append(s.eff.Done, Done{
		Partition: j.Partition,
		Written:   txn.Written{TransactionalID: m.TransactionalID, ProducerID: m.ProducerID, Epoch: m.Epoch},
	})
}

// reroute takes markers out of open requests to brokers that no longer lead the partitions, and
// sends them to the new leaders. A broker that hangs would delay them until the request's time
// limit. Writing a marker twice does no harm.
func (s *Sender) reroute(now time.Time) {
	for _, id := range slices.Sorted(maps.Keys(s.requests)) {
		r := s.requests[id]
		for i := range r.items {
			it := &r.items[i]
			if !s.isCurrent(it.job) {
				continue
			}
			var stay, moved []partition
			for _, p := range it.partitions {
				if leader, ok := s.cfg.Leader(p.topic, p.n); ok && leader == r.broker {
					stay = append(stay, p)
				} else {
					moved = append(moved, p)
				}
			}
			if len(moved) > 0 {
				it.partitions = stay
				s.route(now, item{it.job, moved})
			}
		}
	}
}

// retry routes the waiting items for which ready returns true.
func (s *Sender) retry(now time.Time, ready func(delayedItem) bool) {
	n := 0
	for n < len(s.retries) && ready(s.retries[n]) {
		n++
	}
	again := s.retries[:n]
	s.retries = slices.Clone(s.retries[n:])
	for _, d := range again {
		s.route(now, d.item)
	}
}

// makeRequests turns queues into requests, up to the limit of open requests.
func (s *Sender) makeRequests() {
	for _, id := range slices.Sorted(maps.Keys(s.brokers)) {
		b := s.brokers[id]
		for b.inFlight < s.cfg.InFlight {
			items := s.takePartitions(b)
			if len(items) == 0 {
				break
			}
			s.lastID++
			b.inFlight++
			s.requests[s.lastID] = &openRequest{id, items}
			s.eff.Requests = append(s.eff.Requests, Request{ID: s.lastID, Broker: id, Body: body(items)})
		}
		if b.inFlight == 0 && len(b.queue) == 0 {
			delete(s.brokers, id)
		}
	}
}

// takePartitions removes the partitions of one request from a queue.
func (s *Sender) takePartitions(b *broker) (items []item) {
	room := s.cfg.RequestPartitions
	for room > 0 && len(b.queue) > 0 {
		it := b.queue[0]
		if !s.isCurrent(it.job) {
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

// body returns the request for some items. The connection chooses the version. Versions
// below 2 have no field for the version of transactions.
func body(items []item) *kmsg.WriteTxnMarkersRequest {
	req := kmsg.NewPtrWriteTxnMarkersRequest()
	req.Version = 2
	for _, it := range items {
		m := &it.job.Markers
		rm := kmsg.NewWriteTxnMarkersRequestMarker()
		rm.ProducerID, rm.ProducerEpoch, rm.Committed = m.ProducerID, m.Epoch, m.Commit
		rm.CoordinatorEpoch, rm.TransactionVersion = it.job.Epoch, int8(m.Version)
		for _, p := range it.partitions { // Partitions of a topic are adjacent.
			if n := len(rm.Topics); n == 0 || rm.Topics[n-1].Topic != p.topic {
				rt := kmsg.NewWriteTxnMarkersRequestMarkerTopic()
				rt.Topic = p.topic
				rm.Topics = append(rm.Topics, rt)
			}
			rt := &rm.Topics[len(rm.Topics)-1]
			rt.Partitions = append(rt.Partitions, p.n)
		}
		req.Markers = append(req.Markers, rm)
	}
	return req
}
