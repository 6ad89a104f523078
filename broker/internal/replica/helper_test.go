package replica_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/maintenance"
	"github.com/moldau-broker/moldau/broker/internal/replica/reads"
	"github.com/moldau-broker/moldau/broker/internal/replica/repair"
	"github.com/moldau-broker/moldau/broker/internal/replica/scrub"
	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

var (
	id1 = kafkaid.ID{1}
	id2 = kafkaid.ID{2}
)

// cluster simulates a Kafka cluster. It holds the controller's metadata log and the brokers that
// apply that log.
type cluster struct {
	t      testing.TB
	offset int64
	log    []coordinator.Record
	homes  []*testBroker
	// failing is true if the test expects ApplyMetadataImage to fail.
	failing bool
}

// testBroker is one broker of a test cluster, with its in-memory disk and its replica manager.
type testBroker struct {
	c          *cluster
	node       int32
	mem        *vfs.MemFS
	fault      *vfs.FaultFS // Wraps mem.
	store      *logstore.Store
	m          *maintenance.Replicas
	images     *controller.ImageBuilder
	cfg        map[string]replica.TopicConfig
	scrub      scrub.Options // For the next start.
	log        bytes.Buffer
	led        []string // The calls of the Leadership callback.
	asked      []state.ISRProposal
	cannotLead error // Why the broker would stop.
}

// newCluster returns a cluster of n registered and unfenced brokers. Their ids begin at 1.
func newCluster(t testing.TB, n int) *cluster {
	c := &cluster{t: t}
	for i := range n {
		h := &testBroker{c: c, node: int32(i + 1), mem: vfs.NewMemFS(), cfg: map[string]replica.TopicConfig{}}
		h.fault = vfs.NewFaultFS(h.mem)
		h.start()
		c.homes = append(c.homes, h)
	}
	c.commitMetadata(&metadata.FeatureLevelRecord{Name: metadata.FeatureMetadataVersion, FeatureLevel: int16(metadata.Level42IV1)})
	for i := range n {
		c.commitMetadata(&metadata.RegisterBrokerRecord{BrokerID: int32(i + 1), BrokerEpoch: int64(10 + i), LogDirs: []kafkaid.ID{{byte(i + 1)}}})
	}
	t.Cleanup(func() {
		for _, h := range c.homes {
			if err := h.m.CloseUncleanly(); err != nil {
				t.Error("closing:", err)
			}
		}
	})
	return c
}

func newSingleBroker(t testing.TB) *testBroker { return newCluster(t, 1).homes[0] }

// start opens the broker's log store and applies the controller's metadata log. It then waits until
// the logs of the new leaders are synced.
func (h *testBroker) start() {
	h.c.t.Helper()
	h.openLogs()
	if err := h.m.WaitForSyncs(context.Background()); err != nil {
		h.c.t.Fatal(err)
	}
}

func (h *testBroker) openLogs() {
	h.c.t.Helper()
	if err := h.tryOpenLogs(); err != nil {
		h.c.t.Fatal(err)
	}
}

// tryOpenLogs opens the broker's log store and applies the controller's metadata log. It returns the
// errors of partitions that cannot be opened.
func (h *testBroker) tryOpenLogs() error {
	t := h.c.t
	t.Helper()
	var err error
	h.store, err = logstore.Open(logstore.Options{Dir: "/data", FS: h.fault, Rand: rand.New(rand.NewPCG(1, 2))})
	if err != nil {
		t.Fatal(err)
	}
	logger := slog.New(slog.NewTextHandler(&h.log, nil))
	dirs := logdir.New(logdir.Options{
		FS: h.fault, Paths: []string{"/data"}, MetadataPath: "/data", Logger: logger, Fatal: func(err error) { h.cannotLead = err },
	})
	dirs.Metadata.Attach(h.store)
	h.m = maintenance.New(replica.Options{
		Dirs: dirs, NodeID: h.node, Logger: logger,
		Propose: func(_ *replica.Partition, p state.ISRProposal) { h.asked = append(h.asked, p) },
		Leadership: func(l replica.LeadershipChange) {
			gone := ""
			if l.Gone {
				gone = " gone"
			}
			h.led = append(h.led, fmt.Sprintf("%s-%d epoch %d leads %v%s", l.Partition.Topic(), l.Partition.Index(), l.Epoch, l.Leads, gone))
		},
	}, maintenance.Options{
		Scrub: h.scrub, AskReplica: func(context.Context, *replica.Partition, repair.Request) repair.Response { return repair.Response{} },
	})
	h.images = controller.NewImageBuilder("cluster", nil)
	for i, rec := range h.c.log {
		if err := h.images.Replay(coordinator.RecordMetadata{Offset: int64(i)}, rec); err != nil {
			t.Fatal(err)
		}
	}
	im := h.buildImage()
	if err := h.m.LoadLogs(context.Background(), im, h.topicConfig); err != nil {
		t.Fatal(err)
	}
	return h.m.ApplyMetadataImage(im, h.topicConfig)
}

func (h *testBroker) buildImage() *controller.Image {
	im, ok := h.images.Image(int64(len(h.c.log)), 1, 1)
	if !ok {
		h.c.t.Fatal("no image")
	}
	return im
}

// commitMetadata appends records to the metadata log, and applies the new image on every broker.
func (c *cluster) commitMetadata(recs ...metadata.Record) { c.commitMetadataTo(c.homes, recs...) }

// commitMetadataTo appends records to the metadata log, but applies the new image only on the given brokers.
func (c *cluster) commitMetadataTo(homes []*testBroker, recs ...metadata.Record) {
	c.t.Helper()
	for _, r := range recs {
		rec := coordinator.Record{Value: metadata.EncodeRecord(r, metadata.Level42IV1.RecordVersion(r))}
		for _, h := range c.homes {
			if err := h.images.Replay(coordinator.RecordMetadata{Offset: int64(len(c.log))}, rec); err != nil {
				c.t.Fatal(err)
			}
		}
		c.log = append(c.log, rec)
	}
	for _, h := range homes {
		if err := h.m.ApplyMetadataImage(h.buildImage(), h.topicConfig); (err != nil) != c.failing {
			c.t.Fatal(err)
		}
	}
}

func defaultTopicConfig() replica.TopicConfig {
	return replica.TopicConfig{
		Log:   logstore.Config{Delete: true},
		Rules: batch.ValidationRules{BeforeMaxMs: math.MaxInt64, AfterMaxMs: 3_600_000, MaxBytes: 1 << 20},
	}
}

func (h *testBroker) topicConfig(topic string) replica.TopicConfig {
	if cfg, ok := h.cfg[topic]; ok {
		return cfg
	}
	return defaultTopicConfig()
}

// topicRecords returns the metadata records that create a topic with one partition. The first member of isr
// is the leader.
func topicRecords(name string, id kafkaid.ID, replicas, isr []int32) []metadata.Record {
	return []metadata.Record{
		&metadata.TopicRecord{Name: name, TopicID: id},
		partitionRecord(id, 0, replicas, isr, 0),
	}
}

func partitionRecord(id kafkaid.ID, n int32, replicas, isr []int32, epoch int32) *metadata.PartitionRecord {
	return &metadata.PartitionRecord{
		TopicID: id, PartitionID: n, Replicas: replicas, ISR: isr, Leader: isr[0],
		LeaderEpoch: epoch, PartitionEpoch: epoch, Directories: make([]kafkaid.ID, len(replicas)),
	}
}

// createTopic creates the topic "t" with one partition. Every broker has a replica, and the first broker
// is the leader.
func (c *cluster) createTopic() {
	var all []int32
	for _, h := range c.homes {
		all = append(all, h.node)
	}
	c.commitMetadata(topicRecords("t", id1, all, all)...)
}

func (h *testBroker) partition() *replica.Partition {
	h.c.t.Helper()
	p, err := h.m.Partition("t", 0)
	if err != nil {
		h.c.t.Fatal(err)
	}
	return p
}

// batchOf returns a batch with one record for each value.
func batchOf(vs ...string) batch.Batch { return batchAtTime(time.Now(), vs...) }

func batchAtTime(at time.Time, vs ...string) batch.Batch {
	b := batch.NewBuilder(batch.DefaultHeaderFields(0, -1))
	for _, v := range vs {
		b.Append(at.UnixMilli(), []byte("k"), []byte(v))
	}
	return b.Build()
}

// produceAndSync appends a batch with acks=1, and waits for the sync if the topic asks for one.
func produceAndSync(p *replica.Partition, vs ...string) (replica.AppendResult, error) {
	a, err := p.Produce(time.Now(), batchOf(vs...), replica.ProduceOptions{Acks: replica.AcksLeader})
	if err == nil && a.AwaitsSync {
		err = p.WaitUntilDurable(context.Background(), a.Last+1)
	}
	return a, err
}

func mustProduce(t testing.TB, p *replica.Partition, vs ...string) replica.AppendResult {
	t.Helper()
	a, err := produceAndSync(p, vs...)
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// readValues returns the record values that a consumer reads when it starts at the given offset. The
// values are separated by spaces.
func readValues(t testing.TB, p *replica.Partition, from int64, iso replica.IsolationLevel) string {
	t.Helper()
	r, err := reads.Fetch(p, time.Now(), reads.Request{Offset: from, CurrentEpoch: -1, LastFetchedEpoch: -1, MaxBytes: 1 << 20, Isolation: iso, AnyReplica: true})
	if err != nil {
		t.Fatal(err)
	}
	return joinRecordValues(t, takeRecordBytes(t, r))
}

// takeRecordBytes returns a copy of the record bytes in r, and releases r.Span.
func takeRecordBytes(t testing.TB, r reads.Result) []byte {
	t.Helper()
	buf := make([]byte, r.Span.Len())
	if err := r.Span.CopyTo(buf); err != nil {
		t.Fatal(err)
	}
	r.Span.Release()
	return buf
}

func parseBatches(t testing.TB, in []byte) (all []batch.Batch) {
	t.Helper()
	for len(in) > 0 {
		b, rest, err := batch.ParseFirstBatch(in)
		if err != nil {
			t.Fatal(err)
		}
		all, in = append(all, b), rest
	}
	return all
}

func joinRecordValues(t testing.TB, in []byte) string {
	t.Helper()
	var out []string
	for len(in) > 0 {
		b, rest, err := batch.ParseFirstBatch(in)
		if err != nil {
			t.Fatal(err)
		}
		it := b.Records(1 << 20)
		for it.Next() && !b.IsControl() {
			out = append(out, string(it.Record().Value))
		}
		if err := it.Err(); err != nil {
			t.Fatal(err)
		}
		it.Close()
		in = rest
	}
	return strings.Join(out, " ")
}

// replicateOnce makes the follower on broker f send one fetch to the leader on broker l, and handle the
// response. It does nothing if the follower is not ready to fetch.
func replicateOnce(t testing.TB, l, f *testBroker) {
	t.Helper()
	follower := f.partition()
	awaitSync := func() {
		if follower.AwaitsSync() {
			_ = follower.WaitUntilDurable(context.Background(), follower.Log().EndOffset()) // The test may have broken the disk.
		}
	}
	awaitSync()
	defer awaitSync()
	now := time.Now()
	ask, _, ok := follower.NextFetchRequest(now)
	if !ok {
		return
	}
	r, err := reads.Fetch(l.partition(), now, reads.Request{
		Offset: ask.Offset, CurrentEpoch: ask.CurrentEpoch, LastFetchedEpoch: ask.LastEpoch,
		MaxBytes: 1 << 20, MinOne: true, Isolation: replica.LogEnd,
		Follower: &reads.Follower{ID: f.node, BrokerEpoch: int64(9 + f.node), LogStart: ask.LogStart, HighWatermark: ask.HighWatermark},
	})
	got := state.FetchResponseReceived{Request: ask}
	if err != nil {
		got.Failure = state.Later
		if _, ok := errors.AsType[*replica.OffsetError](err); ok {
			got.Failure = state.OutOfRange
		}
		if follower.OnFetchResponse(now, got, nil) {
			follower.OnLeaderOffsetsReceived(now, state.LeaderOffsetsReceived{
				CurrentEpoch: ask.CurrentEpoch, Start: l.partition().Log().StartOffset(), End: l.partition().Log().EndOffset(),
			})
		}
		return
	}
	got.Diverging, got.HighWatermark, got.LogStart, got.Horizon = r.Diverging, r.HighWatermark, r.LogStart, r.Horizon
	follower.OnFetchResponse(now, got, takeRecordBytes(t, r), r.Epochs...)
}

// okFetchResponse returns the event for a successful fetch response that contains records. hw is the
// leader's high watermark.
func okFetchResponse(ask state.FetchRequest, hw int64) state.FetchResponseReceived {
	return state.FetchResponseReceived{Request: ask, HighWatermark: hw, Records: true}
}

// txnBatch returns a transactional batch with the given producer id and base sequence.
func txnBatch(pid int64, seq int32, vs ...string) batch.Batch {
	meta := batch.DefaultHeaderFields(0, -1)
	meta.ProducerID, meta.ProducerEpoch, meta.BaseSequence, meta.Transactional = pid, 0, seq, true
	b := batch.NewBuilder(meta)
	for _, v := range vs {
		b.Append(time.Now().UnixMilli(), nil, []byte(v))
	}
	return b.Build()
}

func endTxn(t testing.TB, p *replica.Partition, pid int64, commit bool) {
	t.Helper()
	meta := batch.DefaultHeaderFields(0, -1)
	meta.ProducerID, meta.ProducerEpoch, meta.Transactional = pid, 0, true
	_, err := p.Append(time.Now(), batch.NewEndTxnMarker(meta, commit, 0, time.Now().UnixMilli()), replica.AppendOptions{Acks: replica.AcksAll, Origin: producer.Coordinator})
	if err != nil {
		t.Fatal(err)
	}
}

func isErrorOfType[E error](err error) bool {
	_, ok := errors.AsType[E](err)
	return ok
}
