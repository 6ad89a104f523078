package stateclient

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/group"
	"github.com/moldau-broker/moldau/coordinator/group/sharegroup"
	"github.com/moldau-broker/moldau/coordinator/share"
	"github.com/moldau-broker/moldau/internal/tagged/offsetcopy"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// sendAndCollectTopicErrors sends the requests to their share coordinators. It returns an error code
// for each topic that has a failed partition. The harmless codes count as success.
func (c *Client) sendAndCollectTopicErrors(ctx context.Context, requests []share.PartitionStateRequest, harmless ...int16) map[kafkaid.ID]int16 {
	codes := map[kafkaid.ID]int16{}
	for i, result := range c.sendAllWithRetries(ctx, requests) {
		if result.ErrorCode != 0 && !slices.Contains(harmless, result.ErrorCode) {
			c.noteTopicError(ctx, codes, requests[i], result)
		}
	}
	return codes
}

// noteTopicError adds a failure to codes, and logs the first one.
func (c *Client) noteTopicError(ctx context.Context, codes map[kafkaid.ID]int16, req share.PartitionStateRequest, result share.PartitionStateResult) {
	if len(codes) == 0 && ctx.Err() == nil {
		c.opts.Logger.Warn("share group state was not initialized or deleted", slog.String("share_partition", req.String()),
			slog.String("err", *cmp.Or(result.ErrorMessage, errorMessageForCode(result.ErrorCode))))
	}
	codes[req.TopicID] = result.ErrorCode
}

// InitializeStates creates a group's partition states at the share coordinators, and then reports the
// result to the group coordinator. It returns an error code for each topic that failed. The error
// is non-nil if the group coordinator did not accept the report.
func (c *Client) InitializeStates(ctx context.Context, in sharegroup.InitializeShareStateRequest) (map[kafkaid.ID]int16, error) {
	requests, codes := c.dropStartedPartitions(ctx, newInitializeRequests(in))
	// If the group's log has lost records, its epoch can be below that of a state. The group goes on with that state.
	maps.Copy(codes, c.sendAndCollectTopicErrors(ctx, requests, kerr.FencedStateEpoch.Code))
	return codes, c.reportInitialization(ctx, in, codes)
}

func newInitializeRequests(in sharegroup.InitializeShareStateRequest) (requests []share.PartitionStateRequest) {
	for topicID, offsets := range in.StartOffsets {
		for partition, offset := range offsets {
			requests = append(requests, share.PartitionStateRequest{
				Operation: share.Initialize, PartitionKey: share.PartitionKey{Group: in.Group, TopicID: topicID, Partition: partition},
				PartitionState: share.PartitionState{StateEpoch: in.StateEpoch, StartOffset: offset},
			})
		}
	}
	return requests
}

func (c *Client) reportInitialization(ctx context.Context, in sharegroup.InitializeShareStateRequest, codes map[kafkaid.ID]int16) error {
	current, err := c.opts.Groups.CallShard(ctx, in.Group, sharegroup.InitializeShareStateResult{InitializeShareStateRequest: in, Errors: codes})
	if err == nil && !current.(bool) {
		return coordinator.ErrUnavailable
	}
	return err
}

// deleteStates deletes a share group's state for the given topics, and reports the outcome to the
// group coordinator. It returns an error code for each topic that failed.
func (c *Client) deleteStates(ctx context.Context, in sharegroup.DeleteShareStateRequest) (codes map[kafkaid.ID]int16, err error) {
	if len(in.Topics) == 0 {
		return codes, nil
	}
	var requests []share.PartitionStateRequest
	for _, topicID := range in.Topics {
		for partition := range CountPartitions(c.opts.Image(), topicID) {
			requests = append(requests, share.PartitionStateRequest{Operation: share.Delete, PartitionKey: share.PartitionKey{Group: in.Group, TopicID: topicID, Partition: partition}})
		}
	}
	codes = c.sendAndCollectTopicErrors(ctx, requests)
	_, err = c.opts.Groups.CallShard(ctx, in.Group, sharegroup.DeleteShareStateResult{DeleteShareStateRequest: in, Errors: codes})
	return codes, err
}

func errorMessageForCode(code int16) *string { return new(kerr.TypedErrorForCode(code).Description) }

// AlterOffsets executes an AlterShareGroupOffsets request. It returns an error only if a call to
// the group coordinator fails. Other failures are error codes in the response.
func (c *Client) AlterOffsets(ctx context.Context, groupID string, req group.ClientRequest) (*kmsg.AlterShareGroupOffsetsResponse, error) {
	if code := c.checkConditions(ctx, req.Body.(*kmsg.AlterShareGroupOffsetsRequest)); code != 0 {
		return &kmsg.AlterShareGroupOffsetsResponse{ErrorCode: code}, nil
	}
	reply, err := c.opts.Groups.CallShard(ctx, groupID, req)
	if err != nil {
		return nil, err
	}
	alteration := reply.(sharegroup.AlterOffsetsPlan)
	if len(alteration.StartOffsets) == 0 {
		return alteration.Response, nil
	}
	requests := newInitializeRequests(alteration.InitializeShareStateRequest)
	codes := c.sendAndCollectTopicErrors(ctx, requests)
	c.markLeaderEpochs(ctx, requests, codes)
	for _, topic := range alteration.Response.Topics {
		for i := range topic.Partitions {
			if p, code := &topic.Partitions[i], codes[topic.TopicID]; code != 0 && p.ErrorCode == 0 {
				p.ErrorCode, p.ErrorMessage = code, errorMessageForCode(code)
			}
		}
	}
	return alteration.Response, c.reportInitialization(ctx, alteration.InitializeShareStateRequest, codes)
}

// checkConditions returns an error code unless each partition with offsetcopy.IfOffset has that start offset. It may also
// have the new one, because a client repeats a request whose answer it has not got.
func (c *Client) checkConditions(ctx context.Context, req *kmsg.AlterShareGroupOffsetsRequest) int16 {
	var reads []share.PartitionStateRequest
	var allowed [][]int64
	for _, t := range req.Topics {
		topic, exists := c.opts.Image().Topic(t.Topic)
		for _, p := range t.Partitions {
			if was, has := offsetcopy.IfOffset.Get(&p.UnknownTags); has && exists {
				key := share.PartitionKey{Group: req.GroupID, TopicID: topic.ID, Partition: p.Partition}
				reads, allowed = append(reads, share.PartitionStateRequest{Operation: share.ReadSummary, PartitionKey: key}), append(allowed, []int64{was, p.StartOffset})
			}
		}
	}
	for i, state := range c.sendAllWithRetries(ctx, reads) {
		if state.ErrorCode != 0 || !slices.Contains(allowed[i], state.StartOffset) {
			return cmp.Or(state.ErrorCode, kerr.OffsetOutOfRange.Code)
		}
	}
	return 0
}

// DeleteOffsets executes a DeleteShareGroupOffsets request. It returns an error only if a call to
// the group coordinator fails. Errors of single topics are in the response.
func (c *Client) DeleteOffsets(ctx context.Context, groupID string, req group.ClientRequest) (*kmsg.DeleteShareGroupOffsetsResponse, error) {
	reply, err := c.opts.Groups.CallShard(ctx, groupID, req)
	if err != nil {
		return nil, err
	}
	deletion := reply.(sharegroup.DeleteOffsetsPlan)
	codes, err := c.deleteStates(ctx, deletion.DeleteShareStateRequest)
	for i := range deletion.Response.Topics {
		topic := &deletion.Response.Topics[i]
		if code := codes[topic.TopicID]; code != 0 {
			topic.ErrorCode, topic.ErrorMessage = code, errorMessageForCode(code)
		}
	}
	return deletion.Response, err
}

// DeleteGroupStates deletes the stored state of every partition of an empty share group. It does
// nothing for any other group. If it returns an error code, the group must not be deleted.
func (c *Client) DeleteGroupStates(ctx context.Context, groupID string) int16 {
	reply, err := c.opts.Groups.CallShard(ctx, groupID, sharegroup.BeginGroupDeletionRequest{Group: groupID})
	if err != nil {
		return c.opts.ErrorCode(err)
	}
	deletion := reply.(sharegroup.DeleteShareStateRequest)
	codes, err := c.deleteStates(ctx, deletion)
	for _, code := range codes {
		return code
	}
	return cmp.Or(deletion.ErrorCode, c.opts.ErrorCode(err))
}
