package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/internal/units"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/config"
)

const (
	// MaxRecordBytes limits one record. It is the default of socket.request.max.bytes.
	MaxRecordBytes = 100 << 20
	// defaultRoundBytes fits the default of max.message.bytes.
	defaultRoundBytes = 1_000_000
	// defaultMaxMessageBytes is the default of max.message.bytes.
	defaultMaxMessageBytes = 1<<20 + 12
	// cautiousRoundBytes is the default of batch.size in Kafka's producer.
	cautiousRoundBytes = 16 << 10
	// fieldOverheadBytes bounds the varints around a record, or around a header.
	fieldOverheadBytes = 24
)

// ProducerOptions returns the options that the client of a Producer needs.
func ProducerOptions() []kgo.Opt {
	// franz-go has one limit for a batch and for a record. So it gets the highest, and the Producer bounds the batches.
	return []kgo.Opt{kgo.ManualFlushing(), kgo.ProducerBatchMaxBytes(MaxRecordBytes), kgo.MaxBufferedRecords(defaultRoundBytes), kgo.WithLogger(new(retryWatch))}
}

// Outgoing is a record, and its place in the input: a line, or an old offset.
type Outgoing struct {
	*kgo.Record

	Place int64
}

func (o Outgoing) maxEncodedSize() int {
	size := fieldOverheadBytes + len(o.Key) + len(o.Value)
	for _, h := range o.Headers {
		size += fieldOverheadBytes + len(h.Key) + len(h.Value)
	}
	return size
}

// batchSize returns the size of an uncompressed batch with only this record.
func (o Outgoing) batchSize() int {
	var headers []batch.RecordHeader
	for _, h := range o.Headers {
		headers = append(headers, batch.RecordHeader{Key: []byte(h.Key), Value: h.Value})
	}
	b := batch.NewBuilder(batch.DefaultHeaderFields(0, -1))
	b.Append(0, o.Key, o.Value, headers...)
	return len(b.Build())
}

// RejectedError says why a topic does not take one record. Other records may still be allowed.
type RejectedError struct {
	Code   *kerr.Error
	Reason string
}

func (e *RejectedError) Error() string { return e.Reason }

// Unwrap returns the error code.
func (e *RejectedError) Unwrap() error { return e.Code }

// Producer writes a stream of records to one topic, and stores each record that the topic allows.
//
// It sends the records in rounds, and reads the next round while it waits for one. A round has one batch for each
// partition. A broker rejects a batch as a whole, so the Producer sends rejected records again in halves, until a
// record is rejected alone. That keeps the order of each partition, and needs no right to read the topic's settings.
//
// Only one goroutine may use a Producer.
type Producer struct {
	Client *Client // Made with ProducerOptions.
	Topic  string
	// Timeout limits the wait for one round. OnStored may change it.
	Timeout time.Duration
	// BatchBytes bounds a batch of several records. 0 means 1 MB, and 1 sends each record alone.
	BatchBytes int
	// OnStored is called for each acknowledged record. It may be nil.
	OnStored func(Outgoing)
	// OnRejected is called for each record that the topic does not allow. An error ends Run.
	OnRejected func(Outgoing, *RejectedError) error
	// OnWarning is called if a record was stored with a suspicious timestamp, once for each reason. It may be nil.
	OnWarning func(text string)

	// Sent, Stored and Rejected count records. Sent is set when Run returns, and includes those that wait for their round.
	Sent, Stored, Rejected int64

	reasons map[*kerr.Error]*RejectedError
	ages    ageWatch
	// unackedLimit is the largest batch that is sent with acks=0. It is 0 with other acks.
	unackedLimit int
}

// ErrRejected is the error of a Run that has stored all records but those that it has passed to OnRejected.
var ErrRejected = errors.New("rejected")

// Run sends all records. It returns nil only if each was acknowledged. If records yields an error, Run first sends the
// records before it. Run reads records on another goroutine, and does not wait for a read that blocks.
func (p *Producer) Run(ctx context.Context, records iter.Seq2[Outgoing, error]) error {
	p.BatchBytes, p.reasons = min(cmp.Or(p.BatchBytes, defaultRoundBytes), defaultRoundBytes), map[*kerr.Error]*RejectedError{}
	q := newRecordQueue()
	defer func() { p.Sent = q.close(context.Canceled) }()
	defer context.AfterFunc(ctx, func() { q.close(ctx.Err()) })()
	go q.fill(records)
	for {
		round, err := q.take()
		switch {
		case errors.Is(err, errEndOfInput) && p.Rejected > 0:
			return fmt.Errorf("the topic %s has %w %s, and has stored the other %d", p.Topic, ErrRejected, units.Count(p.Rejected, "record"), p.Stored)
		case errors.Is(err, errEndOfInput):
			return nil
		case err != nil:
			return err
		}
		// The first record goes alone. Until the client knows the partitions, it may send a batch before the round is whole.
		if p.Stored+p.Rejected == 0 {
			p.limitUnackedBatches(ctx)
			err, round = p.send(ctx, round[:1]), round[1:]
			p.limitUnackedBatches(ctx) // The first record may have created the topic.
		}
		if err == nil {
			err = p.send(ctx, round)
		}
		if err != nil {
			return err
		}
	}
}

// limitUnackedBatches reads the topic's limit if acks is 0. A broker then answers a batch that is too large by closing the
// connection, which also loses the batches behind it.
func (p *Producer) limitUnackedBatches(ctx context.Context) {
	if p.Client.Raw.OptValue(kgo.RequiredAcks) != kgo.NoAck() {
		return
	}
	limit, _ := p.Client.readBatchLimit(ctx, p.Topic)
	p.BatchBytes, p.unackedLimit = min(p.BatchBytes, cmp.Or(limit, cautiousRoundBytes)), cmp.Or(limit, defaultMaxMessageBytes)
}

// send sends records in rounds of at most BatchBytes.
func (p *Producer) send(ctx context.Context, records []Outgoing) error {
	for len(records) > 0 {
		n, size := 1, batch.HeaderLen+records[0].maxEncodedSize()
		for ; n < len(records) && size+records[n].maxEncodedSize() <= p.BatchBytes; n++ {
			size += records[n].maxEncodedSize()
		}
		if err := p.sendRound(ctx, records[:n]); err != nil {
			return err
		}
		records = records[n:]
	}
	return nil
}

func (p *Producer) sendRound(ctx context.Context, round []Outgoing) (failure error) {
	if p.unackedLimit > 0 && len(round) == 1 && round[0].batchSize() > p.unackedLimit {
		p.Rejected++
		return p.OnRejected(round[0], &RejectedError{kerr.MessageTooLarge, fmt.Sprintf(
			"the record was not sent, because it is larger than %s=%d; with acks=1, the broker decides after compression", config.MaxMessageBytes, p.unackedLimit)})
	}
	failed, err := p.exchange(ctx, round)
	if err != nil {
		return err
	}
	var again []Outgoing
	var code *kerr.Error
	againBytes, largest, now := 0, 0, time.Now()
	for _, o := range round {
		if err := failed[o.Record]; err == nil {
			if p.Stored++; p.OnStored != nil {
				p.OnStored(o)
			}
			p.warnOfAge(ctx, o, now)
		} else if rejection := asRejection(err); rejection != nil {
			again, code = append(again, o), rejection
			againBytes, largest = againBytes+o.maxEncodedSize(), max(largest, o.maxEncodedSize())
		} else {
			failure = cmp.Or(failure, err)
		}
	}
	switch {
	case failure != nil || len(again) == 0:
		return failure
	case len(round) == 1:
		p.Rejected++
		return p.OnRejected(round[0], p.explain(ctx, round[0], code))
	case isTooLarge(code) && largest <= againBytes/2: // Otherwise one record may be the cause, and the batches may be fine.
		p.BatchBytes = min(p.BatchBytes, batch.HeaderLen+againBytes/2)
	}
	if err := p.send(ctx, again[:len(again)/2]); err != nil {
		return err
	}
	return p.send(ctx, again[len(again)/2:])
}

// exchange returns the errors of the records that have failed. After an error of its own, it is not known which records are stored.
func (p *Producer) exchange(ctx context.Context, round []Outgoing) (map[*kgo.Record]error, error) {
	ctx, cancel := context.WithTimeout(ctx, p.Timeout)
	defer cancel()
	retries, _ := p.Client.Raw.OptValue(kgo.WithLogger).(*retryWatch)
	retries.first.Store(nil)
	failed := map[*kgo.Record]error{}
	var waiting sync.WaitGroup
	waiting.Add(len(round))
	promise := func(r *kgo.Record, err error) { // franz-go calls promises one at a time.
		if err != nil {
			failed[r] = err
		}
		waiting.Done()
	}
	now := time.Now() // franz-go would read the clock for each record.
	for _, o := range round {
		if o.Topic = p.Topic; o.Timestamp.IsZero() {
			o.Timestamp = now
		}
		p.Client.Raw.Produce(ctx, o.Record, promise)
	}
	if err := p.Client.Raw.Flush(ctx); err != nil {
		if cause := retries.first.Load(); cause != nil && errors.Is(err, context.DeadlineExceeded) {
			return nil, fmt.Errorf("a record was not acknowledged within %v, after the broker answered %s", p.Timeout, *cause)
		}
		return nil, err
	}
	waiting.Wait() // Flush does not wait for a record that has failed before it was buffered.
	return failed, nil
}

// retryWatch keeps the first error for which franz-go has sent a batch again. franz-go tells it only to its logger.
type retryWatch struct{ first atomic.Pointer[string] }

var retriedError = regexp.MustCompile(`retrying@[^(]*\((.*?)\)}`)

func (*retryWatch) Level() kgo.LogLevel { return kgo.LogLevelDebug }

func (w *retryWatch) Log(_ kgo.LogLevel, message string, fields ...any) {
	if message != "produced" {
		return
	}
	if m := retriedError.FindStringSubmatch(logField[string](fields, "to")); m != nil {
		w.first.CompareAndSwap(nil, &m[1])
	}
}

// asRejection returns the code of an error that one record, or the size of its batch, can cause. Otherwise it returns nil.
func asRejection(err error) *kerr.Error {
	if !isTooLarge(err) && !errors.Is(err, kerr.InvalidRecord) && !errors.Is(err, kerr.InvalidTimestamp) {
		return nil
	}
	code, _ := errors.AsType[*kerr.Error](err)
	return code
}

func isTooLarge(err error) bool {
	return errors.Is(err, kerr.MessageTooLarge) || errors.Is(err, kerr.RecordListTooLarge)
}

func (p *Producer) explain(ctx context.Context, o Outgoing, code *kerr.Error) *RejectedError {
	if o.maxEncodedSize() > MaxRecordBytes-1<<10 { // The request has some bytes of its own.
		return &RejectedError{code, "the record was not sent, because this tool sends records of less than " + units.FormatBytes(MaxRecordBytes)}
	}
	if p.reasons[code] == nil {
		ctx, cancel := context.WithTimeout(ctx, p.Timeout)
		defer cancel()
		p.reasons[code] = &RejectedError{code, fmt.Sprintf("the broker rejected a record (%s): %s", code.Message, p.Client.ExplainRejectedRecord(ctx, p.Topic, code))}
	}
	return p.reasons[code]
}

// readBatchLimit returns the size of the largest batch that a topic takes, and the setting that says so. The size is 0 if
// the client may not read it.
func (cl *Client) readBatchLimit(ctx context.Context, topic string) (limit int, setting string) {
	names := []string{config.MaxMessageBytes, config.SegmentBytes}
	found, _ := cl.ReadSettings(ctx, AnyBroker, []Resource{TopicResource(topic)}, names...)
	for _, name := range names {
		if n, err := strconv.Atoi(found[TopicResource(topic)][name].Value); err == nil && (setting == "" || n < limit) {
			limit, setting = n, name
		}
	}
	return limit, setting
}

var errEndOfInput = errors.New("the input has ended")

// recordQueue hands records from the goroutine that reads them to the one that sends them. It holds about one round.
type recordQueue struct {
	changed sync.Cond

	mu struct {
		sync.Mutex

		records []Outgoing
		bytes   int
		total   int64 // All records that were put.
		end     error // Why no more records come.
	}
}

func newRecordQueue() *recordQueue {
	q := new(recordQueue)
	q.changed.L = &q.mu
	return q
}

func (q *recordQueue) fill(records iter.Seq2[Outgoing, error]) {
	for o, err := range records {
		if err != nil {
			q.close(err)
		}
		if err != nil || !q.put(o) {
			break
		}
	}
	q.close(errEndOfInput)
}

func (q *recordQueue) put(o Outgoing) (isOpen bool) {
	size := o.maxEncodedSize()
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.mu.records) > 0 && batch.HeaderLen+q.mu.bytes+size > defaultRoundBytes && q.mu.end == nil {
		q.changed.Wait()
	}
	if q.mu.end != nil {
		return false
	}
	q.mu.records, q.mu.bytes, q.mu.total = append(q.mu.records, o), q.mu.bytes+size, q.mu.total+1
	q.changed.Signal()
	return true
}

// take waits for records, and returns all that there are. After the last ones, it returns the error of close.
func (q *recordQueue) take() ([]Outgoing, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.mu.records) == 0 && q.mu.end == nil {
		q.changed.Wait()
	}
	records := q.mu.records
	if len(records) == 0 {
		return nil, q.mu.end
	}
	q.mu.records, q.mu.bytes = slices.Grow([]Outgoing(nil), len(records)), 0
	q.changed.Signal()
	return records, nil
}

func (q *recordQueue) close(why error) (total int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.mu.end = cmp.Or(q.mu.end, why)
	q.changed.Broadcast()
	return q.mu.total
}
