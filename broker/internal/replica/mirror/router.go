package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/peer"
	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

const (
	// The router rereads the source's metadata every refreshInterval, because a replaced leader may still answer fetches without an
	// error. If a fetch has had no response for overdueAfter, it rereads the metadata sooner.
	refreshInterval, overdueAfter = 10 * time.Second, 2 * time.Second
	// metadataBrokerLifetime is how long the router asks one source broker for metadata. It then changes brokers, because one may be outdated.
	metadataBrokerLifetime = time.Minute
	metadataTimeout        = 5 * time.Second
	metadataPause          = 10 * time.Millisecond
	// maxRequestBytes limits a request that lists partitions or topics, so that the smallest Moldau node accepts it.
	maxRequestBytes = 128 << 10
	// metadataTopics limits the topics in one Metadata request. A topic takes at most 272 bytes there.
	metadataTopics   = maxRequestBytes / 272
	maxMetadataBytes = 8 << 20
	warnAfter        = 15 * time.Second
)

// A router finds the partition leaders in one source cluster, and assigns each mirror partition to a lane, a connection to that leader.
type router struct {
	// isSilent is true if Metadata requests to all addresses of the source have failed in a row, which a leader election would not explain.
	isSilent atomic.Bool
	f        *Fetchers
	source   string
	buffers  *buffers
	wake     chan struct{}
	// bucketSlots limits how many partitions at a time search their tiered segments for an open transaction; see ownTxnCheck.
	bucketSlots chan struct{}
	running     sync.WaitGroup

	mu struct {
		sync.Mutex

		due map[*partition]time.Time // The partitions without a lane, and when to try them.
	}

	// Only the goroutine that executes router.run uses these fields.
	client       *peer.Client // The connection for Metadata requests, or nil while disconnected.
	connectedAt  time.Time
	brokers      []peer.Endpoint // The brokers in the last Metadata response.
	tries        int
	addresses    int // How many addresses the router rotates through.
	unanswered   int // How many Metadata requests in a row have failed.
	lanes        map[laneKind][]*lane
	failingSince time.Time
	warned       bool
}

// laneKind is what partitions must have in common to share a lane, which is one connection with one fetch session.
type laneKind struct {
	at      peer.Endpoint
	cluster string
	byID    bool // A fetch session uses topic ids either for all topics or for none.
}

func newRouter(f *Fetchers, source string) *router {
	r := &router{
		f: f, source: source, buffers: newBuffers(f.opt.MaxResponseBytes), wake: make(chan struct{}, 1),
		lanes: map[laneKind][]*lane{}, bucketSlots: make(chan struct{}, maxBucketChecks),
	}
	r.mu.due = map[*partition]time.Time{}
	return r
}

// request makes the router look up the partition's leader at the source after a pause. It does not block.
func (r *router) request(p *partition, pause time.Duration) {
	r.mu.Lock()
	r.mu.due[p] = time.Now().Add(pause)
	r.mu.Unlock()
	wakeUp(r.wake)
}

func wakeUp(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// waitUntil blocks until the time t, until wake receives a value, or until ctx ends. A zero t means no time limit.
func waitUntil(ctx context.Context, wake <-chan struct{}, t time.Time) {
	var due <-chan time.Time
	if !t.IsZero() {
		due = time.After(time.Until(t))
	}
	select {
	case <-wake:
	case <-due:
	case <-ctx.Done():
	}
}

func (r *router) run(ctx context.Context) {
	defer r.running.Wait()
	defer r.disconnect()
	for refreshed := time.Now(); ctx.Err() == nil; {
		partitions, next := r.takeDue(time.Now())
		if age := time.Since(refreshed); age >= refreshInterval || age >= overdueAfter && r.hasOverdueLane() {
			refreshed = time.Now()
			partitions = append(partitions, r.stopUnusedLanes()...)
		}
		if len(partitions) > 0 {
			r.findRoutes(ctx, partitions)
			_ = retry.Sleep(ctx, metadataPause) // Let more failed partitions gather, so that they share the next request.
			continue
		}
		if check := time.Now().Add(overdueAfter / 2); len(r.lanes) > 0 && (next.IsZero() || check.Before(next)) {
			next = check
		}
		if next.IsZero() {
			r.disconnect()
		}
		waitUntil(ctx, r.wake, next)
	}
}

func (r *router) takeDue(now time.Time) (due []*partition, next time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for p, at := range r.mu.due {
		switch {
		case p.isRetired.Load():
			delete(r.mu.due, p)
		case !at.After(now):
			delete(r.mu.due, p)
			due = append(due, p)
		case next.IsZero() || at.Before(next):
			next = at
		}
	}
	return due, next
}

func (r *router) hasOverdueLane() bool {
	for _, lanes := range r.lanes {
		if slices.ContainsFunc(lanes, func(l *lane) bool { sent := l.busySince.Load(); return sent != nil && time.Since(*sent) > overdueAfter }) {
			return true
		}
	}
	return false
}

// stopUnusedLanes stops the lanes without partitions, and returns the partitions of the other lanes.
func (r *router) stopUnusedLanes() (routed []*partition) {
	used := map[*lane]bool{}
	for _, p := range r.f.partitionsOf(r.source) {
		if l := p.lane.Load(); l != nil {
			used[l], routed = true, append(routed, p)
		}
	}
	for kind, lanes := range r.lanes {
		r.lanes[kind] = slices.DeleteFunc(lanes, func(l *lane) bool {
			if !used[l] {
				l.stop()
			}
			return !used[l]
		})
		if len(r.lanes[kind]) == 0 {
			delete(r.lanes, kind)
		}
	}
	return routed
}

func (r *router) findRoutes(ctx context.Context, partitions []*partition) {
	byTopic, lifetime := map[string][]*partition{}, metadataBrokerLifetime
	for _, p := range partitions {
		if byTopic[p.key().Topic] = append(byTopic[p.key().Topic], p); p.lane.Load() == nil {
			lifetime = overdueAfter
		}
	}
	if time.Since(r.connectedAt) > lifetime {
		r.disconnect()
	}
	var err error
	for topics := range slices.Chunk(slices.Sorted(maps.Keys(byTopic)), metadataTopics) {
		var m *sourceMetadata
		if err == nil {
			m, err = r.readMetadata(ctx, topics)
		}
		for _, topic := range topics {
			for _, p := range byTopic[topic] {
				r.routePartition(ctx, p, m, err)
			}
		}
	}
	if r.unanswered++; err == nil {
		r.unanswered = 0
	}
	r.isSilent.Store(r.unanswered > r.addresses)
	r.logContact(ctx, err)
}

func (r *router) routePartition(ctx context.Context, p *partition, m *sourceMetadata, unanswered error) {
	if unanswered != nil {
		if p.lane.Load() == nil { // A partition with a lane keeps it, because its leader may still answer.
			p.interrupt(nil, classify(unanswered))
		}
		return
	}
	to, err := m.routeOf(p)
	if err != nil {
		p.interrupt(nil, classify(err))
		return
	}
	p.assign(to, func() *lane { return r.chooseLane(ctx, to.laneKind) })
}

// chooseLane spreads the partitions of one source broker over several connections (lanes), because one cannot saturate a long-distance
// network. It adds further lanes if the requests of the existing ones would become too large.
func (r *router) chooseLane(ctx context.Context, kind laneKind) *lane {
	if lanes := r.lanes[kind]; len(lanes) >= max(2, largeBuffers/max(len(r.brokers), 1)) {
		emptiest := slices.MinFunc(lanes, func(a, b *lane) int { return cmp.Compare(a.requestBytes.Load(), b.requestBytes.Load()) })
		if emptiest.requestBytes.Load() < maxRequestBytes {
			return emptiest
		}
	}
	ctx, stop := context.WithCancel(ctx)
	l := newLane(r, kind, stop)
	r.lanes[kind] = append(r.lanes[kind], l)
	r.running.Go(func() { l.run(ctx) })
	return l
}

func (r *router) logContact(ctx context.Context, err error) {
	switch {
	case ctx.Err() != nil:
	case err == nil:
		if r.warned {
			r.f.opt.Logger.Info("the source of a mirror is responding again", slog.String("source", r.source))
		}
		r.failingSince, r.warned = time.Time{}, false
	case r.failingSince.IsZero():
		r.failingSince = time.Now()
	case !r.warned && time.Since(r.failingSince) > warnAfter:
		r.warned = true
		r.f.opt.Logger.Warn("the source of a mirror is not responding; retrying", slog.String("source", r.source), slog.Any("err", err), runbook.MirrorStopped.Attr())
	}
}

func (r *router) connect(login host.Endpoint, at peer.Endpoint, timeout time.Duration, maxBytes int, buffer func(context.Context, int) ([]byte, error)) *peer.Client {
	return peer.NewClient(peer.Options{
		Dial: login.Dial, ClientID: "moldau-mirror", AnyRelease: true, RequestTimeout: timeout, MaxResponseBytes: maxBytes, Buffer: buffer,
		Credentials: func(peer.Endpoint) (peer.Credentials, error) {
			return peer.Credentials{SASL: login.SASL, OnRejected: func(error) {}}, nil
		},
	}, at)
}

func (r *router) disconnect() {
	if r.client != nil {
		r.client.Close()
		r.client = nil
	}
}

func (r *router) connectToNextBroker() error {
	login, err := r.f.opt.Login(r.source)
	if err != nil {
		return failure{mirrorstate.Denied, err.Error()}
	}
	addresses := slices.Clone(r.brokers)
	for _, address := range login.Bootstrap {
		host, portText, _ := net.SplitHostPort(address) // Dialing reports an invalid address.
		port, _ := strconv.Atoi(portText)
		addresses = append(addresses, peer.Endpoint{Listener: r.source, Host: host, Port: port})
	}
	r.client, r.connectedAt = r.connect(login, addresses[r.tries%len(addresses)], metadataTimeout, maxMetadataBytes, nil), time.Now()
	r.tries, r.addresses = r.tries+1, len(addresses)
	return nil
}

type sourceMetadata struct {
	address    string
	cluster    *string
	brokers    map[int32]peer.Endpoint
	topics     map[string]*kmsg.MetadataResponseTopic
	partitions map[mirrorstate.Key]*kmsg.MetadataResponseTopicPartition // By topic and partition. The field SinceMs of each key is 0.
}

// newMetadataRequest returns a request that must be sent with version 4 or later, because an older one could auto-create the topics.
func newMetadataRequest(topics []string) *kmsg.MetadataRequest {
	req := &kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{}}
	for _, name := range topics {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	return req
}

const minMetadataVersion = 4

func (r *router) readMetadata(ctx context.Context, topics []string) (*sourceMetadata, error) {
	if r.client == nil {
		if err := r.connectToNextBroker(); err != nil {
			return nil, err
		}
	}
	answer, err := r.client.DoWithMinVersion(ctx, newMetadataRequest(topics), minMetadataVersion)
	resp, _ := answer.(*kmsg.MetadataResponse)
	if err == nil && len(resp.Brokers) == 0 { // A ZooKeeper-based broker without metadata reports all topics as unknown.
		err = fmt.Errorf("%s has no metadata yet", r.client.Endpoint())
	}
	if err != nil {
		r.disconnect()
		return nil, err
	}
	m := &sourceMetadata{
		address: r.client.Endpoint().Address(), cluster: resp.ClusterID, brokers: map[int32]peer.Endpoint{},
		topics: map[string]*kmsg.MetadataResponseTopic{}, partitions: map[mirrorstate.Key]*kmsg.MetadataResponseTopicPartition{},
	}
	r.brokers = r.brokers[:0]
	for _, b := range resp.Brokers {
		m.brokers[b.NodeID] = peer.Endpoint{Listener: r.source, Host: b.Host, Port: int(b.Port)}
		r.brokers = append(r.brokers, m.brokers[b.NodeID])
	}
	for i, t := range resp.Topics {
		if t.Topic != nil {
			m.topics[*t.Topic] = &resp.Topics[i]
			for j, p := range t.Partitions {
				m.partitions[mirrorstate.Key{Topic: *t.Topic, Index: p.Partition}] = &t.Partitions[j]
			}
		}
	}
	return m, nil
}

func (m *sourceMetadata) routeOf(p *partition) (to route, _ error) {
	link, key := p.log.Link, p.key()
	if err := checkCluster(m.address, m.cluster, link.Cluster); err != nil {
		return to, err
	}
	t := m.topics[key.Topic]
	switch {
	case t == nil:
		return to, errors.New("the source's metadata does not have the topic")
	case t.ErrorCode == kerr.UnknownTopicOrPartition.Code:
		return to, failure{mirrorstate.Deleted, "the source does not have the topic"}
	case t.ErrorCode != 0:
		return to, kerr.ErrorForCode(t.ErrorCode)
	}
	if to.byID = link.Topic != "" && t.TopicID != (kafkaid.ID{}); to.byID {
		if to.topicID = t.TopicID; kafkaid.ID(t.TopicID).String() != link.Topic {
			return to, failure{mirrorstate.Diverged, "the source has deleted the topic and made it again"}
		}
	}
	found := m.partitions[mirrorstate.Key{Topic: key.Topic, Index: key.Index}]
	if found == nil {
		return to, fmt.Errorf("the source's topic has only %d partitions", len(t.Partitions))
	}
	at, ok := m.brokers[found.Leader]
	if !ok {
		return to, errors.New("the partition has no leader at the source")
	}
	to.at, to.cluster, to.leaderEpoch = at, link.Cluster, found.LeaderEpoch
	return to, nil
}
