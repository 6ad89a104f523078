package api

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/broker/internal/share"
	"github.com/moldau-broker/moldau/broker/internal/share/inflight"
	"github.com/moldau-broker/moldau/coordinator/controller"
)

// The acquire modes of ShareFetch (KIP-1206).
const (
	acquireWholeBatches = 0
	acquireExactCount   = 1
)

// shareFetchOperation is the state of one ShareFetch or ShareAcknowledge call. It implements share.FetchRequester.
type shareFetchOperation struct {
	partitionLookup
	ctx      context.Context
	deadline time.Time
	session  *share.MemberSession
	acks     []share.PartitionAcks
	fetched  []share.FetchResult
	// readableTopic caches the last topic that the client was allowed to read, so that the check is
	// not repeated for each partition.
	readableTopic *controller.Topic
}

// serveShareFetch serves ShareFetch (78), versions 1 and 2 (KIP-932). It applies the request's
// acknowledgements, and then acquires records for the share consumer. Version 2 adds acquire modes,
// and lets a consumer renew its locks on acquired records.
func serveShareFetch(ctx context.Context, env *HandlerEnv, call *rpc.Request) (rpc.Response, error) {
	decoded, err := decodeRequest(call)
	if err != nil {
		return rpc.Response{}, err
	}
	req := decoded.(*kmsg.ShareFetchRequest)
	c := &shareFetchOperation{partitionLookup: env.newPartitionLookup(call), ctx: ctx}
	fetchRequest := c.toInternalFetchRequest(req)
	refusal := c.findFetchSession(req)
	if errors.Is(refusal, kerr.ShareSessionLimitReached) {
		// The broker has too many share sessions. Delay the error response, so that the client
		// does not retry immediately. A session may end meanwhile.
		if _, err := c.WaitForRecords(nil); err != nil {
			return rpc.Response{}, err
		}
		refusal = c.findFetchSession(req)
	}
	if refusal != nil {
		return env.serializeResponse(call, call.Version, &kmsg.ShareFetchResponse{ErrorCode: errorCodeOf(refusal)})
	}
	c.validateAcknowledgements(req.IsRenewAck)
	fetchRequest.Acks = c.acks
	if req.ShareSessionEpoch == share.ClosingEpoch {
		c.session.Acknowledge(ctx, c.acks)
		c.session.Close(ctx)
		return c.encodeFetchResponse(), nil
	}
	// Kafka fails on an unknown acquire mode only after it has updated the session and applied the acknowledgements.
	hasUnknownMode := !req.IsRenewAck && req.ShareAcquireMode != acquireWholeBatches && req.ShareAcquireMode != acquireExactCount
	if hasUnknownMode {
		fetchRequest.Demand.MaxRecords = 0
	}
	if c.fetched, err = c.session.Fetch(ctx, fetchRequest); err != nil {
		return rpc.Response{}, err
	}
	if hasUnknownMode {
		return env.serializeResponse(call, call.Version, &kmsg.ShareFetchResponse{ErrorCode: kerr.UnknownServerError.Code})
	}
	return c.encodeFetchResponse(), nil
}

// toInternalFetchRequest converts a ShareFetch request to its internal form. It also stores the
// request's acknowledgements and deadline in c.
func (c *shareFetchOperation) toInternalFetchRequest(req *kmsg.ShareFetchRequest) share.FetchRequest {
	out := share.FetchRequest{
		Client: c, MaxWait: time.Duration(req.MaxWaitMillis) * time.Millisecond,
		Demand:   inflight.AcquireRequest{MaxRecords: int64(req.MaxRecords), ChunkRecords: int64(req.BatchSize), Exact: req.ShareAcquireMode == acquireExactCount},
		MaxBytes: min(int(req.MaxBytes), c.env.FetchMaxBytes, c.call.Meter.RemainingFetchBytes()),
	}
	out.MinBytes = min(int(req.MinBytes), out.MaxBytes)
	c.deadline = c.call.Conn.CapAtSASLExpiry(time.Now().Add(out.MaxWait))
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			a := share.PartitionAcks{TopicID: t.TopicID, Partition: p.Partition}
			for _, b := range p.AcknowledgementBatches {
				a.Acks = append(a.Acks, inflight.Acknowledgement{First: b.FirstOffset, Last: b.LastOffset, Types: b.AcknowledgeTypes})
			}
			c.acks, out.Added = append(c.acks, a), append(out.Added, a.PartitionID)
		}
	}
	if !slices.ContainsFunc(c.acks, hasValidAcknowledgements) {
		c.acks = nil
	}
	for _, t := range req.ForgottenTopicsData {
		for _, p := range t.Partitions {
			if req.ShareSessionEpoch != share.OpeningEpoch {
				out.Forgotten = append(out.Forgotten, share.PartitionID{TopicID: t.TopicID, Partition: p})
			}
		}
	}
	return out
}

func hasValidAcknowledgements(a share.PartitionAcks) bool { return a.Err == nil && len(a.Acks) > 0 }

// findFetchSession validates a ShareFetch request, and opens or continues its session.
func (c *shareFetchOperation) findFetchSession(req *kmsg.ShareFetchRequest) error {
	err := c.checkGroupAndMember(req.GroupID, req.MemberID)
	switch {
	case err != nil:
	case req.IsRenewAck && req.MaxBytes|req.MinBytes|req.MaxRecords|req.MaxWaitMillis != 0,
		req.ShareSessionEpoch == share.OpeningEpoch && len(c.acks) > 0:
		err = kerr.InvalidRequest
	case req.ShareSessionEpoch == share.OpeningEpoch:
		c.session, err = c.env.SharePartitions.OpenSession(cmp.Or(c.call.Conn.Lifetime, context.Background()), c.call.Conn.Draining,
			c.call.Conn.ClientKey(), *req.GroupID, *req.MemberID)
	default:
		c.session, err = c.env.SharePartitions.ContinueSession(*req.GroupID, *req.MemberID, req.ShareSessionEpoch)
	}
	return err
}

// serveShareAcknowledge serves ShareAcknowledge (79), versions 1 and 2 (KIP-932). Version 2 lets a
// consumer renew its locks on acquired records.
func serveShareAcknowledge(ctx context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.ShareAcknowledgeRequest) (*kmsg.ShareAcknowledgeResponse, error) {
	c := &shareFetchOperation{partitionLookup: env.newPartitionLookup(call), ctx: ctx}
	err := c.checkGroupAndMember(req.GroupID, req.MemberID)
	if err == nil {
		c.session, err = env.SharePartitions.ContinueSession(*req.GroupID, *req.MemberID, req.ShareSessionEpoch)
	}
	if err != nil {
		return &kmsg.ShareAcknowledgeResponse{ErrorCode: errorCodeOf(err)}, nil
	}
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			a := share.PartitionAcks{TopicID: t.TopicID, Partition: p.Partition}
			for _, b := range p.AcknowledgementBatches {
				a.Acks = append(a.Acks, inflight.Acknowledgement{First: b.FirstOffset, Last: b.LastOffset, Types: b.AcknowledgeTypes})
			}
			c.acks = append(c.acks, a)
		}
	}
	c.validateAcknowledgements(req.IsRenewAck)
	c.session.Acknowledge(ctx, c.acks)
	if req.ShareSessionEpoch == share.ClosingEpoch {
		c.session.Close(ctx)
	}
	return c.buildAcknowledgeResponse(), nil
}

func (c *shareFetchOperation) checkGroupAndMember(group, member *string) error {
	if group == nil {
		return kerr.InvalidRequest
	}
	if err := c.env.checkShareGroupAccess(c.call, kmsg.ACLOperationRead, *group); err != nil {
		return err
	}
	if member == nil || *member == "" || len(*member) > maxShareMemberIDBytes {
		return kerr.InvalidRequest
	}
	return nil
}

// validateAcknowledgements sets Err for each partition in c.acks whose acknowledgements are invalid or
// not authorized.
func (c *shareFetchOperation) validateAcknowledgements(announcesRenewal bool) {
	for i := range c.acks {
		a := &c.acks[i]
		if a.Err = c.CheckPartitionAccess(a.PartitionID); !errors.Is(a.Err, kerr.UnknownTopicID) {
			a.Err = cmp.Or(inflight.ValidateAcknowledgements(a.Acks, announcesRenewal), a.Err)
		}
	}
	if !slices.ContainsFunc(c.acks, hasValidAcknowledgements) { // Like Kafka, respond only with the partitions that have errors.
		c.acks = slices.DeleteFunc(c.acks, func(a share.PartitionAcks) bool { return a.Err == nil })
	}
}

// CheckPartitionAccess implements share.FetchRequester.
func (c *shareFetchOperation) CheckPartitionAccess(id share.PartitionID) error {
	if c.readableTopic == nil || c.readableTopic.ID != id.TopicID {
		topic, ok := c.image.TopicByID(id.TopicID)
		if !ok {
			return kerr.UnknownTopicID
		}
		if !c.env.mayAccessTopic(c.call.Conn, kmsg.ACLOperationRead, topic.Name) {
			return kerr.TopicAuthorizationFailed
		}
		c.readableTopic = topic
	}
	if _, ok := c.readableTopic.Partition(id.Partition); !ok {
		return kerr.UnknownTopicOrPartition
	}
	return nil
}

// FindReplica implements share.FetchRequester.
func (c *shareFetchOperation) FindReplica(id share.PartitionID) (*replica.Partition, error) {
	topic, _ := c.image.TopicByID(id.TopicID)
	return c.localReplica(topic, id.Partition)
}

// WaitForRecords implements share.FetchRequester.
func (c *shareFetchOperation) WaitForRecords(wakeup <-chan struct{}) (mustRespond bool, err error) {
	defer func() { c.image, c.readableTopic = c.env.Image(), nil }()
	timer := time.NewTimer(time.Until(c.deadline))
	defer timer.Stop()
	select {
	case <-wakeup:
		return false, nil
	case <-timer.C:
	case <-c.call.Conn.Draining:
	case <-c.call.Wanted:
	case <-c.ctx.Done():
	}
	return true, context.Cause(c.ctx)
}
