// Package stateclient connects a broker with the share coordinators of its cluster (KIP-932).
//
// Client (client.go) sends each request to the coordinator of its share partition, and retries while
// coordinators move. That coordinator may be on this broker. A shard is one partition of
// __share_group_state. Requests for the same shard on another broker are queued and sent in batches
// (remote.go). wire.go converts between share.PartitionStateRequest and Kafka's five share group
// state APIs.
//
// groups.go and offsets.go hold the operations that need both the group coordinator and the share
// coordinator. The callers must check authorization.
package stateclient

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/coordinator/group"
	"github.com/moldau-broker/moldau/coordinator/share"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// LocalCoordinator is the interface to this broker's group coordinator or share coordinator.
type LocalCoordinator interface {
	// FindCoordinator returns the broker that coordinates a key. It creates the internal topic if necessary.
	FindCoordinator(ctx context.Context, key string) (nodeID int32, err error)
	// CallShard sends a request to the local coordinator partition that owns the key, and waits for
	// the reply.
	CallShard(ctx context.Context, key string, in any) (any, error)
}

// Options are the dependencies of a Client. All fields are required.
type Options struct {
	NodeID         int32
	Logger         *slog.Logger
	Shares, Groups LocalCoordinator
	// ErrorCode converts an error from a LocalCoordinator to a Kafka error code.
	ErrorCode func(error) int16
	// Image returns the newest metadata.
	Image func() *controller.Image
	// Send sends a request to another broker, without retries. It must return an error if no response
	// arrives within a time limit, or if this broker stops.
	Send func(ctx context.Context, nodeID int32, req kmsg.Request) (kmsg.Response, error)
	// SendToShard is like Send, but uses a separate connection for each shard (a partition of
	// __share_group_state).
	SendToShard func(ctx context.Context, nodeID, shard int32, req kmsg.Request) (kmsg.Response, error)
	// ShardForKey returns the partition of __share_group_state that stores a key.
	ShardForKey func(key string) int32
	// HighWatermarks asks the leaders of partitions for their high watermarks, and omits those that it does not get.
	HighWatermarks func(context.Context, *controller.Image, []group.TopicPartition) map[group.TopicPartition]int64
}

// Client sends requests to share coordinators. Any goroutine may call it.
type Client struct {
	opts Options

	mu struct {
		sync.Mutex

		// queues holds the unsent requests for each __share_group_state partition on another broker.
		// A key is in the map exactly while a goroutine is sending the requests of that queue.
		queues map[remoteCoordinatorShard][]*pendingRemoteRequest
	}
}

// NewClient returns a Client. The Client runs goroutines only while it has requests to send.
func NewClient(opts Options) *Client {
	c := &Client{opts: opts}
	c.mu.queues = map[remoteCoordinatorShard][]*pendingRemoteRequest{}
	return c
}

const (
	// retryTime is how long the Client retries a request. It is longer than the 9 s that a cluster
	// may need to replace a broker. It is shorter than the 30 s that Kafka clients and the group
	// coordinator wait for a result.
	retryTime                    = 15 * time.Second
	minRetryPause, maxRetryPause = 20 * time.Millisecond, time.Second
	// maxParallelRequests is the maximum number of goroutines that one call uses to send its
	// per-partition requests.
	maxParallelRequests = 128
)

// FindCoordinator returns the broker that stores the state of a share partition.
func (c *Client) FindCoordinator(ctx context.Context, key share.PartitionKey) (nodeID int32, err error) {
	return c.opts.Shares.FindCoordinator(ctx, key.String())
}

// ReadStates reads states from their coordinators. The response has the partitions in the request's order.
func (c *Client) ReadStates(ctx context.Context, req *kmsg.ReadShareGroupStateRequest) *kmsg.ReadShareGroupStateResponse {
	requests := splitRequestByPartition(req)
	read := func() *kmsg.ReadShareGroupStateResponse {
		return mergePartitionResults(req, requests, c.sendAllWithRetries(ctx, requests)).(*kmsg.ReadShareGroupStateResponse)
	}
	if resp := read(); !c.recreateLostStates(ctx, req, resp) {
		return resp
	}
	return read()
}

// WriteStates writes states and waits until they are committed. The response has the partitions in the
// request's order. After an error, a write may still have taken effect.
func (c *Client) WriteStates(ctx context.Context, req *kmsg.WriteShareGroupStateRequest) *kmsg.WriteShareGroupStateResponse {
	requests := splitRequestByPartition(req)
	return mergePartitionResults(req, requests, c.sendAllWithRetries(ctx, requests)).(*kmsg.WriteShareGroupStateResponse)
}

// HandleStateRequest answers an Initialize-, Read-, Write- or DeleteShareGroupState request, or a
// ReadShareGroupStateSummary request, using this broker's share coordinator.
func (c *Client) HandleStateRequest(ctx context.Context, req kmsg.Request) kmsg.Response {
	requests := splitRequestByPartition(req)
	if len(requests) == 0 || requests[0].Group == "" {
		return req.ResponseKind() // Kafka, too, answers with an empty response.
	}
	if requests[0].Operation == share.Read {
		requests = removeRepeatedPartitions(requests) // Each repetition would add a whole state to the response.
	}
	return mergePartitionResults(req, requests, runInParallel(requests, func(r share.PartitionStateRequest) share.PartitionStateResult {
		return c.callLocalShard(ctx, r.String(), r)
	}))
}

func removeRepeatedPartitions(requests []share.PartitionStateRequest) []share.PartitionStateRequest {
	seen := map[share.PartitionKey]bool{}
	return slices.DeleteFunc(requests, func(r share.PartitionStateRequest) bool {
		repeated := seen[r.PartitionKey]
		seen[r.PartitionKey] = true
		return repeated
	})
}

// NewErrorResponse builds the response to a share coordinator request, such as ReadShareGroupState, with the
// same error for all partitions.
func NewErrorResponse(req kmsg.Request, code int16, message string) kmsg.Response {
	requests := splitRequestByPartition(req)
	results := make([]share.PartitionStateResult, len(requests))
	for i := range results {
		results[i] = share.NewErrorResult(code, message)
	}
	return mergePartitionResults(req, requests, results)
}

// runInParallel executes the requests concurrently and returns their results in the same order. It
// starts no goroutine for a single request.
func runInParallel(requests []share.PartitionStateRequest, execute func(share.PartitionStateRequest) share.PartitionStateResult) []share.PartitionStateResult {
	results := make([]share.PartitionStateResult, len(requests))
	work := func(first int) {
		for i := first; i < len(requests); i += maxParallelRequests {
			results[i] = execute(requests[i])
		}
	}
	var workers sync.WaitGroup
	for first := 1; first < min(len(requests), maxParallelRequests); first++ {
		workers.Go(func() { work(first) })
	}
	work(0)
	workers.Wait()
	return results
}

// sendAllWithRetries sends each request to its coordinator, and returns the results in the same order.
func (c *Client) sendAllWithRetries(ctx context.Context, requests []share.PartitionStateRequest) []share.PartitionStateResult {
	deadline := time.Now().Add(retryTime)
	if len(requests) > 1 {
		// FindCoordinator creates the internal topic if it is missing. Call it first, so that the
		// parallel requests do not all try to create it. Its error is ignored because each request
		// reports its own.
		_, _ = c.FindCoordinator(ctx, requests[0].PartitionKey)
	}
	return runInParallel(requests, func(req share.PartitionStateRequest) share.PartitionStateResult {
		for pause := minRetryPause; ; pause = min(2*pause, maxRetryPause) {
			result := c.sendToCoordinator(ctx, req, deadline)
			if !c.isRetriable(req, result.ErrorCode) || time.Until(deadline) < pause {
				return result
			}
			if retry.Sleep(ctx, pause) != nil {
				return result
			}
		}
	})
}

func (c *Client) sendToCoordinator(ctx context.Context, req share.PartitionStateRequest, deadline time.Time) share.PartitionStateResult {
	key := req.String()
	switch nodeID, err := c.opts.Shares.FindCoordinator(ctx, key); {
	case err != nil:
		return c.newErrorResult(err)
	case nodeID == c.opts.NodeID:
		return c.callLocalShard(ctx, key, req)
	default:
		ctx, cancel := context.WithDeadline(ctx, deadline)
		defer cancel()
		return c.callRemoteShard(ctx, remoteCoordinatorShard{nodeID, c.opts.ShardForKey(key)}, req)
	}
}

func (c *Client) isRetriable(req share.PartitionStateRequest, code int16) bool {
	switch code {
	case kerr.CoordinatorNotAvailable.Code, kerr.CoordinatorLoadInProgress.Code, kerr.NotCoordinator.Code:
		return true
	case kerr.UnknownTopicOrPartition.Code: // The coordinator's metadata may be older than this broker's.
		return req.Partition < CountPartitions(c.opts.Image(), req.TopicID)
	}
	return false
}

// CountPartitions returns the number of a topic's partitions, or 0 if the topic does not exist.
func CountPartitions(im *controller.Image, topicID kafkaid.ID) int32 {
	if topic, ok := im.TopicByID(topicID); ok {
		return int32(len(topic.Partitions))
	}
	return 0
}

func (c *Client) callLocalShard(ctx context.Context, key string, req share.PartitionStateRequest) share.PartitionStateResult {
	reply, err := c.opts.Shares.CallShard(ctx, key, req)
	if err != nil {
		return c.newErrorResult(err)
	}
	return reply.(share.PartitionStateResult)
}

func (c *Client) newErrorResult(err error) share.PartitionStateResult {
	return share.NewErrorResult(c.opts.ErrorCode(err), err.Error())
}
