package api

import (
	"context"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/observe/instrument"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/rpc"
)

// uncommittedBatch is a batch that is appended and waits to be committed. With acks=1 it waits only for the leader's sync.
type uncommittedBatch struct {
	replica *replica.Partition
	part    int // Index of the partition in produceRequest.parts.
	batch   replica.AppendResult
}

// allBatchesCommitted reports whether the response need not wait for any batch.
func (p *produceOperation) allBatchesCommitted() bool {
	return !slices.ContainsFunc(p.waiting, func(w uncommittedBatch) bool {
		log := w.replica.Log()
		return w.batch.AwaitsSync && log.DurableOffset() <= w.batch.Last || p.q.acks == -1 && log.HighWatermark() <= w.batch.Last
	})
}

// canSkipResultMemoryReservation reports whether the per-partition results of a Produce request are too
// small to count towards the server's memory limit. It always returns false if a batch was rejected,
// because the result of a rejected batch may hold a long error message or topic name.
func (p *produceOperation) canSkipResultMemoryReservation() bool {
	bytes := len(p.q.parts) * producePartMemory
	for _, t := range p.q.topics {
		bytes += produceTopicMemory + len(t.name)
	}
	return len(p.waiting) == len(p.q.parts) && bytes <= freeProduceMemory
}

// copyForDelayedResponse copies the state that is needed to answer the Produce request later. The
// copy is needed because the connection reuses p.call for its next request.
func (p *produceOperation) copyForDelayedResponse() *produceOperation {
	call := &rpc.Request{Key: p.call.Key, Version: p.call.Version, Correlation: p.call.Correlation, Conn: p.call.Conn}
	return &produceOperation{partitionLookup: p.env.newPartitionLookup(call), q: p.q, waiting: p.waiting, outcome: p.outcome}
}

// waitUntilBatchesCommitted waits until all batches are committed, or until the timeout of the request, and
// returns the response. Batches that are not committed by then stay in the log, and the
// client gets REQUEST_TIMED_OUT.
func (p *produceOperation) waitUntilBatchesCommitted(ctx context.Context) rpc.Response {
	defer p.q.returnToPool()
	var waitBegan time.Time
	if !p.allBatchesCommitted() {
		waitBegan = time.Now()
	}
	// As in Kafka, the timeout is only for the replication. So a request with a timeout of 0 succeeds on an only replica.
	p.waiting = slices.DeleteFunc(p.waiting, func(w uncommittedBatch) bool {
		hasFailed := w.batch.AwaitsSync && p.failIf(w, w.replica.WaitUntilDurable(ctx, w.batch.Last+1))
		return hasFailed || p.q.acks != -1
	})
	if !p.allBatchesCommitted() { // Partitions without followers need no timer.
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Duration(max(p.q.timeoutMs, 0))*time.Millisecond)
		defer cancel()
	}
	for _, w := range p.waiting {
		p.failIf(w, w.replica.WaitUntilCommitted(ctx, w.batch))
	}
	timing := instrument.RequestTiming{WaitMeasured: true}
	if !waitBegan.IsZero() {
		timing.Waited = time.Since(waitBegan)
	}
	for i := range p.q.parts {
		p.env.Requests.CountError(p.call.Key, p.q.parts[i].code)
	}
	p.addLeaderHints()
	response := p.buildResponse()
	response.Timing, response.Outcome = timing, p.outcome
	return response
}

// failIf makes err the result of a batch, unless it is nil. It reports whether it has done so.
func (p *produceOperation) failIf(w uncommittedBatch, err error) bool {
	if err != nil {
		p.q.parts[w.part].code = errorCodeOf(err)
		p.addToOutcome(w.replica.Topic(), &p.q.parts[w.part], 0, err)
		p.image = p.env.Image() // Refresh the metadata, because the leader may have changed during the wait.
	}
	return err != nil
}
