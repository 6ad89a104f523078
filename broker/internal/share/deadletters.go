package share

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/peer"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/reads"
	"github.com/moldau-broker/moldau/broker/internal/share/inflight"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/config"
)

const (
	// maxDeadLetterWrites limits how many batches are built and written to dead-letter topics at the
	// same time. This bounds their memory.
	maxDeadLetterWrites = 8
	// deadLetterBatchBytes is the size at which a batch for the dead-letter topic is full.
	deadLetterBatchBytes = 1 << 20
)

// writePendingDeadLetters writes a dead letter (KIP-1191) for each record in the state Archiving,
// until no such record is left. It marks a record as archived only after the dead letter is committed
// in the dead-letter topic. So a crash can duplicate a dead letter, but cannot lose it. Unlike Kafka, it
// also waits for a topic that is missing or misconfigured.
func (p *sharePartition) writePendingDeadLetters() {
	g, m := p.group, p.group.manager
	defer m.blocked.Delete(p)
	backoff := peer.Backoff{Min: 100 * time.Millisecond, Max: 5 * time.Second}
	for letters := p.takePendingDeadLetters(); len(letters) > 0; letters = p.takePendingDeadLetters() {
		end, err := p.writeDeadLetterBatch(letters)
		if isMisconfiguration(err) {
			m.blocked.Store(p, BlockedDeadLetters{Group: g.id, Err: err})
		} else {
			m.blocked.Delete(p)
		}
		if err != nil {
			p.logWarning("dead letters were not written and stay pending", err)
			select {
			case <-time.After(backoff.Next()):
				continue
			case <-m.lifetime.Done():
				return
			}
		}
		backoff.Reset()
		g.mu.Lock()
		if p.window != nil {
			p.window.ArchiveDeadLetters(letters, end)
			p.queueStateWriteLocked()
			g.startStateWritesLocked(p)
		}
		g.mu.Unlock()
	}
}

// BlockedDeadLetters says why the dead letters of a share group wait for an operator.
type BlockedDeadLetters struct {
	Group string
	Err   error
}

// BlockedDeadLetters returns one entry for each group whose dead-letter topic is missing or misconfigured, sorted by group.
func (m *Manager) BlockedDeadLetters() (all []BlockedDeadLetters) {
	for _, blocked := range m.blocked.Range {
		all = append(all, blocked.(BlockedDeadLetters))
	}
	slices.SortFunc(all, func(a, b BlockedDeadLetters) int { return strings.Compare(a.Group, b.Group) })
	return slices.CompactFunc(all, func(a, b BlockedDeadLetters) bool { return a.Group == b.Group })
}

// isMisconfiguration reports whether err is a non-retriable Kafka error other than
// UNKNOWN_SERVER_ERROR and a mirror's POLICY_VIOLATION, which ends with its promotion.
func isMisconfiguration(err error) bool {
	refusal, ok := errors.AsType[*kerr.Error](err)
	return ok && !refusal.Retriable && refusal.Code != kerr.UnknownServerError.Code && refusal.Code != kerr.PolicyViolation.Code
}

// takePendingDeadLetters returns the records that wait to be written to the dead-letter topic. If there
// are none, it clears p.writingDeadLetters, and the calling goroutine must exit.
func (p *sharePartition) takePendingDeadLetters() (letters []inflight.DeadLetter) {
	p.group.mu.Lock()
	defer p.group.mu.Unlock()
	if p.window != nil {
		letters = p.window.PendingDeadLetters()
	}
	p.writingDeadLetters = len(letters) > 0
	return letters
}

// writeDeadLetterBatch writes as many dead letters as fit into one batch to the dead-letter topic. It
// returns the offset after the last source record that it handled.
func (p *sharePartition) writeDeadLetterBatch(letters []inflight.DeadLetter) (end int64, err error) {
	m := p.group.manager
	m.deadLetterSlots <- struct{}{}
	defer func() { <-m.deadLetterSlots }()
	settings := p.group.settings()
	if settings.deadLetterTopic == "" { // The group wants no dead letters any more.
		for _, l := range letters {
			m.metrics().droppedDeadLetters.Add(float64(l.End - l.First))
		}
		return letters[len(letters)-1].End, nil
	}
	topic, rules, err := m.findOrCreateDeadLetterTopic(settings.deadLetterTopic)
	if err != nil {
		return 0, err
	}
	records, end, err := p.buildDeadLetterBatch(letters, settings.copyDeadLetters, rules)
	if err != nil {
		return 0, err
	}
	if err := m.cfg.Produce(m.lifetime, topic, p.id.Partition%int32(len(topic.Partitions)), records); err != nil {
		if rules.Compacted && errors.Is(err, kerr.InvalidRecord) {
			return 0, fmt.Errorf("the topic %s needs cleanup.policy=delete, because a dead letter has no key: %w", topic.Name, err)
		}
		return 0, fmt.Errorf("writing to the topic %s: %w", topic.Name, err)
	}
	m.metrics().deadLetters.Add(float64(records.RecordCount()))
	return end, nil
}

// findOrCreateDeadLetterTopic returns the named dead-letter topic and its rules for validating
// batches. It creates a missing topic if the broker's settings allow that. It returns an error if the
// topic may not receive dead letters.
func (m *Manager) findOrCreateDeadLetterTopic(name string) (*controller.Topic, *batch.ValidationRules, error) {
	im := m.cfg.Image()
	layers := m.cfg.Layers(im)
	if prefix := layers.BrokerSettingGetter()("errors.deadletterqueue.topic.name.prefix"); strings.HasPrefix(name, "__") || !strings.HasPrefix(name, prefix) {
		return nil, nil, fmt.Errorf("the name %q must begin with errors.deadletterqueue.topic.name.prefix, which is %q: %w", name, prefix, kerr.InvalidConfig)
	}
	if _, ok := im.Topic(name); !ok {
		if !layers.BrokerSettingGetter().Bool("errors.deadletterqueue.auto.create.topics.enable") {
			return nil, nil, fmt.Errorf("the topic %s does not exist: %w", name, kerr.InvalidConfig)
		}
		err := m.cfg.CreateTopic(m.lifetime, kmsg.CreateTopicsRequestTopic{
			Topic: name, NumPartitions: -1, ReplicationFactor: -1,
			Configs: []kmsg.CreateTopicsRequestTopicConfig{{Name: config.DeadLetterOptIn, Value: new("true")}, {Name: "message.timestamp.type", Value: new("CreateTime")}},
		})
		if err != nil {
			return nil, nil, err
		}
		im = m.cfg.Image()
	}
	topic, ok := im.Topic(name)
	if !ok || len(topic.Partitions) == 0 {
		return nil, nil, fmt.Errorf("this broker does not know the new topic %s yet", name)
	}
	layers.Topic = im.ResourceConfig(controller.KindTopic, name)
	if !layers.TopicSettingGetter().Bool(config.DeadLetterOptIn) {
		return nil, nil, fmt.Errorf("the topic %s needs %s=true: %w", name, config.DeadLetterOptIn, kerr.InvalidConfig)
	}
	cfg := replica.NewTopicConfig(layers.TopicSettingGetter())
	cfg.Rules.MaxBytes = int(min(int64(cfg.Rules.MaxBytes), cfg.Log.SegmentBytes)) // A log refuses a batch that is larger than a segment.
	return topic, &cfg.Rules, nil
}

// buildDeadLetterBatch puts as many dead letters as fit into one batch. It also returns the offset
// after the last source record that the batch covers. If copyRecords is set, a dead letter has the
// key and value of its source record, unless that record was deleted or is too large for the
// dead-letter topic.
func (p *sharePartition) buildDeadLetterBatch(letters []inflight.DeadLetter, copyRecords bool, rules *batch.ValidationRules) (records batch.Batch, end int64, err error) {
	builder, nowMs := batch.NewBuilder(batch.DefaultHeaderFields(0, batch.NoLeaderEpoch)), time.Now().UnixMilli()
	originals := logRecordReader{lifetime: p.group.manager.lifetime, replica: p.replica, maxRecordBytes: int64(max(rules.MaxBytes, p.replica.Config().Rules.MaxBytes))}
	defer originals.close()
	for _, l := range letters {
		for end = l.First; end < l.End; end++ {
			var key, value []byte
			if copyRecords {
				if key, value, err = originals.readRecordAt(end); err != nil {
					return nil, 0, err
				}
			}
			headers, overheadBytes := p.deadLetterHeaders(l, end)
			if batch.HeaderLen+overheadBytes+len(key)+len(value) > rules.MaxBytes {
				key, value = nil, nil
			}
			isFull := builder.UncompressedSize()+overheadBytes+len(key)+len(value) > min(rules.MaxBytes, deadLetterBatchBytes)
			if builder.RecordCount() > 0 && isFull {
				return builder.Build(), end, nil
			}
			builder.Append(nowMs, key, value, headers...)
		}
	}
	return builder.Build(), end, nil
}

// deadLetterHeaders returns the headers that Kafka gives a dead letter, and an upper bound for the
// size of the record without its key and value.
func (p *sharePartition) deadLetterHeaders(l inflight.DeadLetter, offset int64) (headers []batch.RecordHeader, overheadBytes int) {
	reason := "Offset delivery count exceeded the threshold."
	if l.Rejected {
		reason = "Offset rejected by client."
	}
	overheadBytes = 3 + 4*binary.MaxVarintLen32 // The other fields of a record.
	for _, h := range [...]struct{ key, value string }{
		{"__dlq.errors.topic", p.replica.Topic()},
		{"__dlq.errors.partition", strconv.Itoa(int(p.id.Partition))},
		{"__dlq.errors.offset", strconv.FormatInt(offset, 10)},
		{"__dlq.errors.group", p.group.id},
		{"__dlq.errors.delivery.count", strconv.Itoa(int(l.Deliveries))},
		{"__dlq.errors.message", reason},
	} {
		headers = append(headers, batch.RecordHeader{Key: []byte(h.key), Value: []byte(h.value)})
		overheadBytes += 1 + len(h.key) + binary.MaxVarintLen16 + len(h.value)
	}
	return headers, overheadBytes
}

// logRecordReader reads single records from a partition's log, in ascending offset order. It holds one
// batch in memory.
type logRecordReader struct {
	lifetime       context.Context // Ends the wait for the bucket.
	replica        *replica.Partition
	maxRecordBytes int64

	batchEnd  int64
	records   *batch.RecordIterator
	hasRecord bool // The iterator is at a record.
}

// readRecordAt returns the key and value at an offset, which are valid until the next call. They are nil
// if the log has no readable record there.
func (f *logRecordReader) readRecordAt(offset int64) (key, value []byte, err error) {
	if offset >= f.batchEnd {
		if err := f.loadBatch(offset); err != nil {
			return nil, nil, err
		}
	}
	for f.hasRecord && f.records.Offset() < offset {
		f.hasRecord = f.records.Next()
	}
	if !f.hasRecord || f.records.Offset() != offset {
		return nil, nil, nil
	}
	return f.records.Record().Key, f.records.Record().Value, nil
}

func (f *logRecordReader) loadBatch(offset int64) error {
	f.close()
	// Read up to the log end, because the high watermark of a new leader may still be below a record
	// that was already delivered.
	var span logstore.BatchSpan
	var headers []reads.BatchInfo
	err := reads.AwaitBucket(f.lifetime, f.replica, func() (err error) {
		span, headers, err = reads.Batches(f.replica, reads.BatchRequest{Offset: offset, OffsetCount: 1, MinOne: true, Isolation: replica.LogEnd})
		return err
	})
	if _, deleted := errors.AsType[*replica.OffsetError](err); deleted {
		return nil
	}
	if len(headers) == 0 {
		return err
	}
	defer span.Release()
	stored := make([]byte, span.Len())
	if err := span.CopyTo(stored); err != nil {
		return err
	}
	f.batchEnd = headers[0].End
	if b, _, err := batch.ParseStored(stored); err == nil && !b.IsControl() && b.CheckCRC() == nil {
		f.records = b.Records(f.maxRecordBytes)
		f.records.PassOversizedRecords()
		f.records.LimitHeaders(0)
		f.hasRecord = f.records.Next()
	}
	return nil
}

func (f *logRecordReader) close() {
	if f.records != nil {
		f.records.Close()
	}
	f.records, f.hasRecord = nil, false
}
