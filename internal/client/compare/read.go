package compare

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/parallel"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

const (
	maxParallel = 4 // How many partitions are read at a time.
	fetchBytes  = 1 << 20
	// A follower learns of a commit with its next fetch, so it gets some time before it counts as behind.
	retryPause, retries = 250 * time.Millisecond, 20
	anyReplica          = -2 // The replica id with which a follower answers ListOffsets.
)

// ErrNoTopic means that a named topic does not exist.
var ErrNoTopic = errors.New("no such topic")

// Partition is a partition to compare.
type Partition struct {
	kadm.PartitionDetail

	IsCompacted bool // If false, any missing record is a finding.
	topicID     kafkaid.ID
	sizeBytes   int64 // The total size of all replicas, or 0 if unknown.
}

// ListPartitions returns the partitions of the topics, or of all, that have more than one replica.
func ListPartitions(ctx context.Context, cl *client.Client, topics ...string) (list []Partition, err error) {
	details, err := cl.ListTopicsWithInternal(ctx, topics...)
	if err != nil {
		return nil, err
	}
	if err = details.Error(); errors.Is(err, kerr.UnknownTopicOrPartition) {
		return nil, ErrNoTopic
	}
	if err != nil {
		return nil, err
	}
	var resources []client.Resource
	for _, name := range details.Names() {
		resources = append(resources, client.TopicResource(name))
	}
	settings, err := cl.ReadSettings(ctx, client.AnyBroker, resources, "cleanup.policy")
	if err != nil {
		return nil, err
	}
	sizes := map[client.TopicPartition]int64{}
	dirs, _ := cl.DescribeAllLogDirs(ctx, details.TopicsSet()) // Ignore errors, because the sizes only serve the progress bar.
	dirs.Each(func(d kadm.DescribedLogDir) {
		d.Topics.Each(func(p kadm.DescribedLogDirPartition) {
			sizes[client.TopicPartition{Topic: p.Topic, Partition: p.Partition}] += p.Size
		})
	})
	for _, t := range details.Sorted() {
		compacted := strings.Contains(settings[client.TopicResource(t.Topic)]["cleanup.policy"].Value, "compact")
		for _, p := range t.Partitions.Sorted() {
			if len(p.Replicas) > 1 {
				list = append(list, Partition{p, compacted, kafkaid.ID(t.ID), sizes[client.TopicPartition{Topic: p.Topic, Partition: p.Partition}]})
			}
		}
	}
	return list, nil
}

// Progress says how much Replicas has read. Bytes is an estimate.
type Progress struct {
	DonePartitions   int
	Bytes, DoneBytes int64
}

// Replicas compares the replicas of each partition, up to its high watermark. It does not call progress concurrently.
// The error is that of ctx.
func Replicas(ctx context.Context, cl *client.Client, partitions []Partition, progress func(Progress)) ([]Finding, error) {
	m := &meter{report: progress}
	for _, p := range partitions {
		m.total.Bytes += p.sizeBytes
	}
	var silent sync.Map
	return compareEach(ctx, partitions, func(p Partition) []Finding {
		var read int64
		r := reader{cl: cl, Partition: p, silent: &silent, onRead: func(bytes int) { read += int64(bytes); m.add(Progress{DoneBytes: int64(bytes)}) }}
		defer func() { m.add(Progress{DonePartitions: 1, Bytes: read - p.sizeBytes}) }()
		return inPasses(r.IsCompacted, maxLackingKeys, func(c *comparison) []Finding { return r.compare(ctx, c) })
	})
}

// meter adds up the progress of concurrent comparisons, and reports each new total.
type meter struct {
	mu     sync.Mutex
	total  Progress
	report func(Progress)
}

func (m *meter) add(p Progress) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.total = Progress{m.total.DonePartitions + p.DonePartitions, m.total.Bytes + p.Bytes, m.total.DoneBytes + p.DoneBytes}
	m.report(m.total)
}

// compareEach compares a few partitions at a time, and returns all findings. It starts no comparison once ctx is done.
func compareEach[P any](ctx context.Context, partitions []P, compare func(P) []Finding) ([]Finding, error) {
	found := parallel.Map(partitions, maxParallel, func(p P) []Finding {
		if ctx.Err() != nil {
			return nil
		}
		return compare(p)
	})
	return slices.Concat(found...), ctx.Err()
}

// reader reads the replicas of one partition.
type reader struct {
	Partition

	cl     *client.Client
	silent *sync.Map // The errors of brokers that did not answer, so that other partitions do not wait for them.
	onRead func(bytes int)
}

// cursor is the position in one replica.
type cursor struct {
	broker int32
	next   int64         // The next offset to fetch.
	start  int64         // The start of the replica's log.
	ready  []batch.Batch // Fetched, and not yet compared.
	failed bool
}

func (r *reader) compare(ctx context.Context, c *comparison) []Finding {
	var cursors []*cursor
	end, err := r.highWatermark(ctx)
	if err != nil {
		c.report(Finding{Brokers: r.Replicas, Text: "the end of the partition is unknown: " + err.Error(), Unchecked: true})
	}
	for _, id := range r.Replicas {
		cursors = append(cursors, &cursor{broker: id, start: -1})
	}
	r.compareUpTo(ctx, c, cursors, end)
	if len(c.lacking) > 0 { // Read on, because newer records may explain why compaction has removed these.
		later, _ := r.highWatermark(ctx)
		r.compareUpTo(ctx, c, cursors, later)
	}
	for _, cur := range cursors {
		if cur.failed {
			continue
		}
		if err := c.checkTombstones(cur.broker, r.reread(ctx, cur.broker)); err != nil {
			c.report(Finding{Brokers: []int32{cur.broker}, To: end, Text: err.Error(), Unchecked: true})
		}
	}
	findings := c.finish(end)
	for i := range findings {
		findings[i].Topic, findings[i].Partition = r.Topic, r.PartitionDetail.Partition
	}
	return findings
}

func (r *reader) reread(ctx context.Context, broker int32) readFunc {
	return func(end int64, visit func(batch.Batch)) error {
		for cur := (&cursor{broker: broker, start: -1}); cur.next < end; cur.ready = nil {
			if err := r.fill(ctx, cur, end); err != nil {
				return err
			}
			for _, b := range cur.ready {
				visit(b)
			}
		}
		return nil
	}
}

func (r *reader) highWatermark(ctx context.Context) (int64, error) {
	resp, err := client.SendRequest[*kmsg.ListOffsetsResponse](ctx, r.cl, newListOffsets(r.Topic, r.PartitionDetail.Partition, -1, -1))
	if err != nil {
		return 0, err
	}
	return listedOffset(resp)
}

func (r *reader) compareUpTo(ctx context.Context, c *comparison, cursors []*cursor, end int64) {
	for ctx.Err() == nil {
		for _, cur := range cursors {
			if err := r.fill(ctx, cur, end); err != nil {
				cur.failed = true
				c.report(Finding{Brokers: []int32{cur.broker}, From: cur.next, To: end, Text: err.Error(), Unchecked: !errors.Is(err, errGarbled)})
			}
		}
		at, versions := c.takeLowest(cursors, end)
		if at >= end {
			return
		}
		c.compare(versions)
	}
}

// takeLowest returns the offset of the lowest unread batch. If that is below end, it also takes each cursor's version of the batch.
func (c *comparison) takeLowest(cursors []*cursor, end int64) (at int64, versions []version) {
	at = math.MaxInt64
	var next int64 // The offset after that batch. A log may start within it.
	for _, cur := range cursors {
		if len(cur.ready) > 0 && cur.ready[0].BaseOffset() < at {
			at, next = cur.ready[0].BaseOffset(), cur.ready[0].NextOffset()
		}
	}
	if at >= end {
		return at, nil
	}
	for _, cur := range cursors {
		switch {
		case len(cur.ready) > 0 && (cur.ready[0].BaseOffset() == at || c.compacted && cur.ready[0].BaseOffset() < min(next, c.oldEnd)):
			versions, cur.ready = append(versions, version{cur.broker, cur.ready[0]}), cur.ready[1:]
		case !cur.failed && next > cur.start:
			versions = append(versions, version{cur.broker, nil})
		}
	}
	return at, versions
}

var (
	errBehind  = errors.New("the replica is behind")
	errGarbled = errors.New("the replica has bytes that are no records")
)

// fill fetches until the cursor has a batch, or has reached the offset end.
func (r *reader) fill(ctx context.Context, cur *cursor, end int64) error {
	for tries := 0; len(cur.ready) == 0 && cur.next < end && !cur.failed; {
		err := r.fetch(ctx, cur, end)
		if errors.Is(err, kerr.OffsetOutOfRange) { // Retention may have deleted the records at the cursor.
			cur.start, err = -1, errBehind
		}
		if err == nil {
			continue
		}
		passing := kerr.IsRetriable(err) && !errors.Is(err, errGarbled) || errors.Is(err, errBehind)
		if tries++; !passing || tries > retries || tries > 1 && !slices.Contains(r.ISR, cur.broker) {
			return err
		}
		if err := retry.Sleep(ctx, retryPause); err != nil {
			return err
		}
	}
	return nil
}

func (r *reader) fetch(ctx context.Context, cur *cursor, end int64) error {
	if cur.start < 0 {
		start, err := r.firstOffsetOnDisk(ctx, cur.broker)
		if err == nil {
			cur.start, cur.next = start, max(cur.next, start)
		}
		return err
	}
	req, asked := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
	asked.Partition, asked.FetchOffset, asked.PartitionMaxBytes = r.PartitionDetail.Partition, cur.next, fetchBytes
	req.MaxBytes, req.Topics = fetchBytes, []kmsg.FetchRequestTopic{{Topic: r.Topic, TopicID: r.topicID, Partitions: []kmsg.FetchRequestTopicPartition{asked}}}
	answer, err := r.ask(ctx, cur.broker, req)
	if err != nil {
		return err
	}
	resp := answer.(*kmsg.FetchResponse)
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 { // A throttled response has no partitions.
		return errors.Join(errBehind, kerr.ErrorForCode(resp.ErrorCode))
	}
	p := &resp.Topics[0].Partitions[0]
	switch err := kerr.ErrorForCode(p.ErrorCode); {
	case errors.Is(err, kerr.CorruptMessage):
		return errGarbled
	case err != nil:
		return err
	case len(p.RecordBatches) > 0:
		r.onRead(len(p.RecordBatches))
		return cur.add(p.RecordBatches)
	case p.PreferredReadReplica >= 0:
		return client.ErrRedirected
	case p.HighWatermark < end:
		return errBehind
	case resp.ThrottleMillis > 0: // The response was throttled. The client waits before its next request.
		return nil
	}
	start, err := r.firstOffsetOnDisk(ctx, cur.broker)
	if err == nil && start > cur.next { // The records have moved to tiered storage meanwhile, so skip them.
		cur.start, cur.next = start, start
	} else if err == nil {
		cur.next = end // Compaction has removed all batches up to end.
	}
	return err
}

// firstOffsetOnDisk returns a replica's local log start. Tiered records are not compared, because all replicas share them.
func (r *reader) firstOffsetOnDisk(ctx context.Context, broker int32) (start int64, err error) {
	const earliestLocal, earliest = -4, -2 // Kafka before 3.5 does not support earliestLocal.
	for _, which := range []int64{earliestLocal, earliest} {
		var resp kmsg.Response
		if resp, err = r.ask(ctx, broker, newListOffsets(r.Topic, r.PartitionDetail.Partition, anyReplica, which)); err != nil {
			return 0, err
		}
		if start, err = listedOffset(resp.(*kmsg.ListOffsetsResponse)); !errors.Is(err, kerr.UnsupportedVersion) {
			break
		}
	}
	return start, err
}

// add queues the whole batches of a response.
func (cur *cursor) add(records []byte) error {
	for before := cur.next; len(records) > 0; {
		b, rest, err := batch.ParseFirstBatch(records)
		if err != nil || b.NextOffset() <= cur.next {
			if len(cur.ready) > 0 || cur.next > before { // A broker may truncate the last batch. The next fetch begins with it.
				return nil
			}
			return errGarbled
		}
		if records = rest; !b.IsFiller() || b.CheckCRC() != nil { // Skip a mirror's empty batches, which a cleaner may drop at any time.
			cur.ready = append(cur.ready, b)
		}
		if cur.next = b.NextOffset(); b.CheckCRC() != nil { // A corrupt batch may have a wrong last offset, so trust the next batch.
			if following, _, err := batch.ParseFirstBatch(rest); err == nil && following.BaseOffset() > b.BaseOffset() {
				cur.next = following.BaseOffset()
			}
		}
	}
	return nil
}

func (r *reader) ask(ctx context.Context, broker int32, req kmsg.Request) (kmsg.Response, error) {
	if err, ok := r.silent.Load(broker); ok {
		return nil, err.(error)
	}
	ctx, cancel := context.WithTimeout(ctx, r.cl.Timeout)
	defer cancel()
	resp, err := r.cl.Raw.Broker(int(broker)).RetriableRequest(ctx, req)
	if err != nil {
		err = fmt.Errorf("the broker does not respond: %w", err)
		r.silent.Store(broker, err)
	}
	return resp, err
}

func newListOffsets(topic string, partition, replica int32, timestamp int64) *kmsg.ListOffsetsRequest {
	req, p := kmsg.NewPtrListOffsetsRequest(), kmsg.NewListOffsetsRequestTopicPartition()
	p.Partition, p.Timestamp = partition, timestamp
	req.ReplicaID, req.Topics = replica, []kmsg.ListOffsetsRequestTopic{{Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{p}}}
	return req
}

func listedOffset(resp *kmsg.ListOffsetsResponse) (int64, error) {
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return 0, errors.New("the response has no offset")
	}
	p := resp.Topics[0].Partitions[0]
	return max(p.Offset, 0), kerr.ErrorForCode(p.ErrorCode)
}
