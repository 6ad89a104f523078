package api

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/broker/internal/observe/recorder"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/protocol"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/config"
)

// serveProduce serves Produce (0), versions 3 to 13. It appends one batch to each partition. Each
// partition succeeds or fails independently. With acks=all, it responds when the batches are
// committed.
//
// Version 5 adds the log start offset. Version 7 allows zstd. Version 8 adds per-record errors.
// Version 10 names the current leader if the client has asked the wrong broker (KIP-951). From
// version 12 on, transactions follow KIP-890. Version 13 has topic ids instead of names.
//
// Like Kafka, the broker advertises versions 0 to 2, because old releases of librdkafka expect them
// (KAFKA-18659). It closes the connection if a client uses one of these versions.
//
// The broker appends the batches of a large request while it is still receiving the request. If it
// then finds a malformed partition, it rejects that partition and all later ones, but the earlier
// batches stay in the log. Kafka rejects all partitions in this case. Transactional requests are an
// exception: the broker validates the whole request first, so it rejects all partitions too.
func serveProduce(ctx context.Context, env *HandlerEnv, call *rpc.Request) (rpc.Response, error) {
	p := produceOperation{partitionLookup: env.newPartitionLookup(call), q: produceRequests.Get().(*produceRequest)}
	bytes := len(call.Body)
	if call.Stream != nil {
		bytes = call.Stream.RemainingFrameBytes()
	}
	err := p.appendBatches(ctx)
	for _, r := range p.q.unsynced {
		r.RequestSync()
	}
	p.throttle = call.Meter.ChargeProduce(bytes, p.q.acks) // Also after an error, because some batches may be stored.
	if err != nil {
		if errors.Is(err, protocol.ErrFrameEnd) || errors.Is(err, errMalformed) || errors.Is(err, errTooMany) {
			err = &decodeError{Key: call.Key, Version: call.Version, Reason: err.Error()}
		}
		p.q.returnToPool()
		return rpc.Response{}, err
	}
	if call.AllowLater && p.throttle == 0 && !p.allBatchesCommitted() && p.canSkipResultMemoryReservation() {
		return rpc.Response{Later: p.copyForDelayedResponse().waitUntilBatchesCommitted}, nil
	}
	return p.waitUntilBatchesCommitted(ctx), nil
}

var produceRequests = sync.Pool{New: func() any { return new(produceRequest) }}

// returnToPool puts q back into the pool for reuse, unless q holds a lot of memory.
func (q *produceRequest) returnToPool() {
	if cap(q.parts) > 4096 {
		return
	}
	clear(q.topics)
	clear(q.parts)
	clear(q.unsynced)
	*q = produceRequest{topics: q.topics[:0], parts: q.parts[:0], unsynced: q.unsynced[:0]}
	produceRequests.Put(q)
}

// produceOperation is the state of one Produce call.
//
// A call has two phases. appendBatches writes each batch to its leader's log. waitUntilBatchesCommitted then
// waits for the syncs and the replication that its acks ask for, and builds the response.
type produceOperation struct {
	partitionLookup
	q     *produceRequest
	now   time.Time
	nodes []brokerAddress // The leaders of partitions that this broker does not lead.

	whole         bool                                     // True if the whole request was validated before the first append.
	refusal       int16                                    // If not 0, the error code for all remaining partitions.
	because       *string                                  // The error message that goes with refusal, or nil.
	elements      int                                      // Number of topics and partitions read so far; limited to maxElements.
	memory        int                                      // Memory used by results but not reserved yet, in bytes.
	mayTxn        bool                                     // The client may use the transactional id, and there is a transactional batch.
	txnPartitions map[topicPartition]*txnPartitionToVerify // The partitions with transactional batches.
	caughtUp      func() error                             // Waits for current metadata; nil until mayTrustDuplicate first needs it.
	waiting       []uncommittedBatch
	throttle      time.Duration
	outcome       recorder.Outcome
}

// appendBatches appends the request's batches to their partitions. It starts while the request is
// still being received, unless the whole request must be validated first.
func (p *produceOperation) appendBatches(ctx context.Context) error {
	in := p.call.Stream
	if in == nil || p.isTransactional(in) {
		body := inMemoryRequestBody(p.call.Body)
		if in != nil {
			var err error
			if body, err = in.Peek(in.RemainingFrameBytes()); err != nil {
				return err
			}
			in.DiscardPeekedBytes(len(body)) // The body stays buffered; skipping lets the server detect a disconnect.
		}
		if err := p.validateBeforeAppend(body); err != nil {
			return err
		}
		if p.mayTxn {
			if err := p.ensurePartitionsInTxn(ctx, body); err != nil {
				return err
			}
		}
		in = &body
	}
	r := newProduceRequestReader(in, p.call.Version)
	topics := r.readHeader(p.q)
	p.elements = topics
	p.now = time.Now()
	for ; topics > 0 && r.err == nil; topics-- {
		p.appendBatchesOfNextTopic(ctx, &r)
	}
	r.skipTaggedFields()
	return r.err
}

// isTransactional reports whether the request has a transactional id. It ignores read errors,
// because they occur again when the request is parsed.
func (p *produceOperation) isTransactional(in rpc.BodyStream) bool {
	if p.call.Version >= 9 {
		b, _ := in.Peek(1)
		return len(b) == 1 && b[0] != 0
	}
	b, _ := in.Peek(2)
	return len(b) == 2 && b[0] != 0xff
}

// validateBeforeAppend checks the whole request before the first append.
func (p *produceOperation) validateBeforeAppend(body inMemoryRequestBody) error {
	head := body
	r := newProduceRequestReader(&head, p.call.Version)
	r.readHeader(p.q)
	_, _, err := validateProduceEncoding(body, p.call.Version, func(_ int32, records []byte) { p.checkBatchForWholeRequest(records) })
	p.whole = true
	return err
}

// checkBatchForWholeRequest is called with the records of each partition. It runs the checks whose failure rejects all
// remaining partitions, and not only that one.
func (p *produceOperation) checkBatchForWholeRequest(records []byte) {
	p.authorizeTransactionalBatch(records)
	if p.refusal == 0 && batch.EndsInProducerFields(records) {
		p.refusal, p.mayTxn = kerr.UnknownServerError.Code, false
	}
}

// authorizeTransactionalBatch is called with the records of each partition. At the first
// transactional batch, it checks that the client may use the request's transactional id. If the check
// fails, it rejects all remaining partitions.
//
// If it finds malformed records before the first transactional batch, it also rejects all remaining
// partitions, as Kafka does.
func (p *produceOperation) authorizeTransactionalBatch(records []byte) {
	if p.mayTxn || p.refusal != 0 {
		return
	}
	transactional, bad := startsWithTransactionalBatch(records)
	id := p.q.txnID
	switch {
	case bad != nil:
		p.rejectRemainingPartitions(errorCodeOf(bad), "the request has records that cannot be read: "+bad.Reason)
	case !transactional:
	case id == nil || !p.env.IsAuthorized(p.call.Conn, kmsg.ACLOperationWrite, kmsg.ACLResourceTypeTransactionalId, *id):
		p.refusal = kerr.TransactionalIDAuthorizationFailed.Code
	default:
		p.mayTxn = true
	}
}

// rejectRemainingPartitions sets the error code and message for all remaining partitions of the request.
func (p *produceOperation) rejectRemainingPartitions(errorCode int16, because string) {
	p.refusal, p.because = errorCode, &because
}

// startsWithTransactionalBatch reports whether the first batch in records is transactional. It
// returns false if records is shorter than a batch header. It returns an error if the batch's size or
// magic byte is invalid in every message format. It validates nothing else, because Kafka checks only
// these two fields before authorization.
func startsWithTransactionalBatch(records []byte) (transactional bool, bad *batch.CorruptError) {
	b, _, err := batch.ParseFirstBatch(records)
	bad, ok := errors.AsType[*batch.CorruptError](err)
	switch {
	case !ok:
		return err == nil && b.IsTransactional(), nil
	case bad.Legacy:
		return false, nil
	}
	b = batch.Batch(records)
	if b.Size() < minBatchBytes || b.Magic() != batch.Magic {
		return false, bad
	}
	return b.Size() <= len(records) && b.IsTransactional(), nil
}

// minBatchBytes is the size of the smallest batch in any message format. This many bytes are enough
// to read the attributes field of a batch with magic 2.
const minBatchBytes = 26

// appendBatchesOfNextTopic reads the next topic from the request and appends its batches to their partitions.
func (p *produceOperation) appendBatchesOfNextTopic(ctx context.Context, r *produceRequestReader) {
	t := r.readTopic()
	if p.elements += t.parts; p.elements > maxElements {
		r.err = cmp.Or(r.err, errTooMany)
	}
	if err := p.reserveResultMemory(produceTopicMemory + t.parts*producePartMemory); err != nil {
		r.err = cmp.Or(r.err, err)
	}
	topic, refusal := p.lookupTopic(&t)
	use := func(index int32, records []byte) {
		if !p.whole {
			p.checkBatchForWholeRequest(records)
		}
		part := producePartitionResult{index, newProduceErrorResult(cmp.Or(p.refusal, refusal))}
		part.message = p.because
		var cause error
		if part.code == 0 {
			cause = p.appendToPartition(ctx, topic, &part, records)
		}
		if part.code != 0 || p.call.Notes().IsTraced() {
			p.addToOutcome(t.name, &part, len(records), cause)
		}
		p.q.parts = append(p.q.parts, part)
	}
	for i := 0; i < t.parts && r.err == nil; i++ {
		r.readPartition(use)
	}
	p.q.topics = append(p.q.topics, t)
	r.skipTaggedFields()
}

// freeProduceMemory is the number of bytes that a Produce request may use for its per-partition
// results before it must reserve memory from the server's budget. It is enough for a few hundred
// partitions.
const freeProduceMemory = 64 << 10

// reserveResultMemory records that the per-partition results need n more bytes. It adds up these
// amounts. Whenever the sum exceeds freeProduceMemory, it reserves the sum from the server's memory
// budget.
func (p *produceOperation) reserveResultMemory(n int) error {
	if p.memory += n; p.memory <= freeProduceMemory || p.call.Reserve == nil {
		return nil
	}
	n, p.memory = p.memory, 0
	return p.call.Reserve(int64(n))
}

// lookupTopic finds a requested topic in the metadata image and checks that the client may write to it. A
// non-zero error code applies to all partitions of the topic. For a topic name, an authorization error takes
// precedence, so that the response does not reveal whether the topic exists.
func (p *produceOperation) lookupTopic(t *produceRequestTopic) (*controller.Topic, int16) {
	var topic *controller.Topic
	var ok bool
	if p.q.version >= 13 {
		if topic, ok = p.image.TopicByID(t.id); !ok {
			return nil, kerr.UnknownTopicID.Code
		}
		t.name = topic.Name // Needed to find the leader for the response.
	} else {
		topic, ok = p.image.Topic(t.name)
	}
	if !p.env.mayAccessTopic(p.call.Conn, kmsg.ACLOperationWrite, t.name) {
		return nil, kerr.TopicAuthorizationFailed.Code
	}
	if !ok {
		return nil, kerr.UnknownTopicOrPartition.Code
	}
	return topic, 0
}

// appendToPartition appends the batch for one partition and stores the result in part. If the response must wait for
// the batch, it adds the batch to p.waiting. If it rejects the batch, it may return an error that says more than the code in part.
func (p *produceOperation) appendToPartition(ctx context.Context, topic *controller.Topic, part *producePartitionResult, records []byte) (cause error) {
	refuse := func(c int16) { part.produceResult = newProduceErrorResult(c) }
	if part.index < 0 || int(part.index) >= len(topic.Partitions) {
		refuse(kerr.UnknownTopicOrPartition.Code)
		return errNoSuchPartition
	}
	if err := p.q.checkRecords(records); err != nil {
		refuse(errorCodeOf(err))
		return err
	}
	switch {
	case p.q.acks < -1 || p.q.acks > 1:
		refuse(kerr.InvalidRequiredAcks.Code)
		return nil
	case config.IsCoordinatorTopic(topic.Name) && p.call.ClientIDOrEmpty() != adminClient:
		refuse(kerr.InvalidTopicException.Code)
		return errInternalTopic
	// Plug-ins write to their state topics with conditional appends. An ordinary batch probably comes from a
	// misconfigured producer, which no ACL may be there to stop.
	case config.IsJournalTopic(topic.Name) && !hasAppendCondition(records):
		refuse(kerr.InvalidTopicException.Code)
		return errInternalTopic
	}
	r, err := p.localReplica(topic, part.index)
	if err != nil {
		refuse(errorCodeOf(err))
		return err
	}
	var guard producer.VerificationGuard
	if e := p.txnPartitions[topicPartition{topic.Name, part.index}]; e != nil {
		if e.code != 0 {
			part.produceResult = newTxnVerificationErrorResult(e.code, txnVerificationModeForVersion(p.q.version, produceAbortable, produceAdd))
			return nil
		}
		guard = e.guard
	}
	defersSync := p.call.Stream == nil || p.whole // The rest of a streamed request may take long to arrive.
	a, err := r.Produce(p.now, records, replica.ProduceOptions{
		Acks: replica.Acks(p.q.acks), AllowZstd: p.q.allowsZstd(), Guard: guard, Connection: ctx, DefersSync: defersSync,
		// A batch that skips offsets can force a new segment. It therefore requires AlterConfigs, the
		// permission that would also let the client lower segment.bytes.
		AllowSkipping: batch.Batch(records).SkipsOffsets() && !config.IsCoordinatorTopic(topic.Name) &&
			p.env.mayAccessTopic(p.call.Conn, kmsg.ACLOperationAlterConfigs, topic.Name),
	})
	if err != nil {
		part.produceResult = newRejectedBatchProduceResult(err, r)
		return err
	}
	if defersSync && a.IsSyncDue {
		p.q.unsynced = append(p.q.unsynced, r)
	}
	if a.Duplicate && batch.Batch(records).IsTransactional() && !p.mayTrustDuplicate(ctx) {
		refuse(kerr.RequestTimedOut.Code)
		return nil
	}
	part.baseOffset, part.appendTimeMs, part.logStart = a.Base, a.AppendTimeMs, a.LogStart
	switch {
	case p.q.acks == 0 && a.AwaitsSync:
		p.call.Conn.Unsynced.Add(r, a.Last+1)
	case p.q.acks == -1, a.AwaitsSync:
		p.waiting = append(p.waiting, uncommittedBatch{r, len(p.q.parts), a})
	}
	return nil
}

// adminClient is the client id of Kafka's admin clients. Only they may produce to
// internal topics.
const adminClient = "__admin_client"

// newRejectedBatchProduceResult builds the Produce result for a rejected batch. As in Kafka, only some errors
// include the log start offset, and only errors about individual records include a message.
func newRejectedBatchProduceResult(err error, r *replica.Partition) produceResult {
	res := newProduceErrorResult(errorCodeOf(err))
	switch res.code {
	case kerr.InvalidProducerEpoch.Code, kerr.OutOfOrderSequenceNumber.Code, kerr.InvalidTxnState.Code, kerr.NotEnoughReplicas.Code:
		res.logStart = r.Log().StartOffset()
	}
	if isErrorOfType[*replica.SchemasUnavailableError](err) || errors.Is(err, logdir.ErrFull) || errors.Is(err, replica.ErrEarlierTxnOpen) ||
		isErrorOfType[*replica.PolicyViolationError](err) || isErrorOfType[*batch.CompressionError](err) { // For these errors, the code alone does not explain the cause.
		res.message = new(err.Error())
	}
	e, ok := errors.AsType[*batch.InvalidRecordsError](err)
	if !ok {
		return res
	}
	res.logStart = r.Log().StartOffset()
	if len(e.Records) > 0 {
		res.message, res.recordErrors = &e.Message, e.Records
	}
	return res
}

// checkRecords checks that records is one valid batch that the request version allows. Kafka makes
// this check before it checks the transaction, the acks value and the leadership.
func (q *produceRequest) checkRecords(records []byte) error {
	_, err := batch.ParseSingleBatch(records, q.allowsZstd())
	return err
}

func (q *produceRequest) allowsZstd() bool { return q.version >= 7 }

// addLeaderHints adds the current leader to the result of each partition that this broker does
// not lead.
func (p *produceOperation) addLeaderHints() {
	if p.q.version < 10 {
		return
	}
	parts := p.q.parts
	for _, t := range p.q.topics {
		for i := range parts[:t.parts] {
			if parts[i].code == kerr.NotLeaderForPartition.Code {
				parts[i].currentLeader, p.nodes = p.findLeader(t.name, parts[i].index, p.nodes)
			}
		}
		parts = parts[t.parts:]
	}
}

// buildResponse returns the response. With acks=0 no response is sent; if a partition failed, the
// connection is closed instead, so that the client refreshes its metadata.
func (p *produceOperation) buildResponse() rpc.Response {
	if p.q.acks == 0 {
		a := rpc.Response{None: true, Throttle: p.throttle}
		for i := range p.q.parts {
			a.Close = a.Close || p.q.parts[i].code != 0
		}
		return a
	}
	buf := p.env.Buffers.Get(0)
	out := beginResponseFrame(buf.B[:0], p.call, p.call.Version)
	out = p.q.appendResponseBody(out, int32(p.throttle.Milliseconds()), p.nodes)
	endResponseFrame(out, 0)
	return rpc.Response{Parts: []rpc.Part{{Bytes: out}}, Release: p.env.bufferReleaseFunc(buf), Throttle: p.throttle}
}

// ProduceToLocalLeader appends a batch that the broker itself has created, such as dead-letter
// records. This broker must be the partition's leader. The function waits until the batch is
// committed, as with acks=all. A returned error wraps the *kerr.Error that a client would get.
func ProduceToLocalLeader(ctx context.Context, replicas ReplicaFinder, topic string, partition int32, records []byte) error {
	var appended replica.AppendResult
	p, err := replicas.Partition(topic, partition)
	if err == nil {
		appended, err = p.Produce(time.Now(), records, replica.ProduceOptions{Acks: replica.AcksAll, AllowZstd: true})
	}
	if err == nil {
		err = p.WaitUntilCommitted(ctx, appended)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", err, kerr.ErrorForCode(errorCodeOf(err)))
	}
	return nil
}

// hasAppendCondition reports whether b may be appended only at a specific offset. The batch need not be valid.
func hasAppendCondition(b batch.Batch) bool {
	if len(b) < batch.HeaderLen {
		return false
	}
	_, ok := b.AppendCondition()
	return ok
}
