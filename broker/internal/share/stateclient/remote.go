package stateclient

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/coordinator/share"
)

const (
	// maxBatchedRequests is the maximum number of per-partition requests in one message to another
	// broker.
	maxBatchedRequests = 256
	// sendTimeout limits the wait for a response from another broker. It is twice as long as a share
	// coordinator waits for a commit by default.
	sendTimeout = 10 * time.Second
)

var errMissingResult = errors.New("the share coordinator's response lacks the partition")

// remoteCoordinatorShard identifies one partition of __share_group_state on another broker. Each remoteCoordinatorShard has
// its own queue and connection, because a broker answers the requests of a connection in order. On a
// shared connection, a partition that cannot commit would delay the requests for other partitions.
type remoteCoordinatorShard struct{ nodeID, partition int32 }

// pendingRemoteRequest is a request to the share coordinator on another broker, with a channel for the
// result.
type pendingRemoteRequest struct {
	request share.PartitionStateRequest
	result  chan share.PartitionStateResult // Has room for the result.
}

// callRemoteShard queues a request for another broker and waits for the result. The queue is bounded
// because it holds only requests whose callers still wait.
func (c *Client) callRemoteShard(ctx context.Context, shard remoteCoordinatorShard, req share.PartitionStateRequest) share.PartitionStateResult {
	if err := ctx.Err(); err != nil {
		return c.newErrorResult(err)
	}
	call := &pendingRemoteRequest{req, make(chan share.PartitionStateResult, 1)}
	c.mu.Lock()
	queue, sending := c.mu.queues[shard]
	c.mu.queues[shard] = append(queue, call)
	c.mu.Unlock()
	if !sending {
		go c.sendQueuedRequests(context.WithoutCancel(ctx), shard)
	}
	select {
	case result := <-call.result:
		return result
	case <-ctx.Done():
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if i := slices.Index(c.mu.queues[shard], call); i >= 0 {
		c.mu.queues[shard] = slices.Delete(c.mu.queues[shard], i, i+1)
	}
	return c.newErrorResult(ctx.Err())
}

// sendQueuedRequests sends the queued calls for a shard in batches, one batch at a time. It returns when
// the queue is empty.
func (c *Client) sendQueuedRequests(ctx context.Context, shard remoteCoordinatorShard) {
	for calls := c.dequeueRequestBatch(shard); len(calls) > 0; calls = c.dequeueRequestBatch(shard) {
		requests := make([]share.PartitionStateRequest, len(calls))
		for i, call := range calls {
			requests[i] = call.request
		}
		sendCtx, cancel := context.WithTimeout(ctx, sendTimeout)
		resp, err := c.opts.SendToShard(sendCtx, shard.nodeID, shard.partition, mergePartitionRequests(requests))
		cancel()
		var results map[share.PartitionKey]share.PartitionStateResult
		if err == nil {
			results, err = splitResponseByPartition(requests[0].Group, resp), errMissingResult
		}
		for _, call := range calls {
			result, ok := results[call.request.PartitionKey]
			if !ok {
				result = c.newErrorResult(err)
			}
			call.result <- result
		}
	}
}

// dequeueRequestBatch removes calls from a shard's queue and returns them. It takes the oldest call, and
// all later calls that can go into the same Kafka request. Such calls must have the same operation
// and group, and different partitions.
func (c *Client) dequeueRequestBatch(shard remoteCoordinatorShard) (batch []*pendingRemoteRequest) {
	c.mu.Lock()
	defer c.mu.Unlock()
	queue := c.mu.queues[shard]
	if len(queue) == 0 {
		delete(c.mu.queues, shard)
		return nil
	}
	var rest []*pendingRemoteRequest
	first, seen := queue[0].request, map[share.PartitionKey]bool{}
	for _, call := range queue {
		r := call.request
		if r.Operation == first.Operation && r.Group == first.Group && !seen[r.PartitionKey] && len(batch) < maxBatchedRequests {
			batch = append(batch, call)
		} else {
			rest = append(rest, call)
		}
		seen[r.PartitionKey] = true
	}
	c.mu.queues[shard] = rest
	return batch
}
