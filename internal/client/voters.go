package client

import (
	"cmp"
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// Voter is a controller in the metadata quorum (KIP-853).
type Voter struct {
	ID int32
	// DirectoryID is directory.id in the meta.properties of the node's metadata log. DescribeMetadataQuorum
	// reports it for voters and observers.
	DirectoryID kafkaid.ID
	// Listeners are the node's controller listeners, in the order of controller.listener.names.
	Listeners []kmsg.AddRaftVoterRequestListener
}

// AddVoter makes a running controller a voter, and returns when the change is committed. The error wraps
//
//   - kerr.DuplicateVoter if the node id is a voter already, even with another directory id;
//   - kerr.UnsupportedVersion if kraft.version is 0 (see AllowVoterChanges);
//   - kerr.RequestTimedOut if the node has not caught up, or if another change is not committed yet.
//
// After a timeout, a network error or a change of the controller, the change may still happen.
func (cl *Client) AddVoter(ctx context.Context, v Voter) error {
	req := kmsg.NewPtrAddRaftVoterRequest()
	req.VoterID, req.VoterDirectoryID, req.Listeners = v.ID, v.DirectoryID, v.Listeners
	req.TimeoutMillis = int32(cl.Timeout.Milliseconds())
	resp, err := sendToAnyBroker[*kmsg.AddRaftVoterResponse](ctx, cl, req)
	if err != nil {
		return err
	}
	return ErrorFromCode(resp.ErrorCode, resp.ErrorMessage)
}

// RemoveVoter makes a voter an observer, and returns when the change is committed. The leader can be
// removed too. The error wraps kerr.VoterNotFound if the node is no voter with this directory id, or if it is
// the only voter. It wraps kerr.RequestTimedOut if the other voters that run would be no majority, or if
// another change is not committed yet.
func (cl *Client) RemoveVoter(ctx context.Context, id int32, directoryID kafkaid.ID) error {
	req := &kmsg.RemoveRaftVoterRequest{VoterID: id, VoterDirectoryID: directoryID}
	resp, err := sendToAnyBroker[*kmsg.RemoveRaftVoterResponse](ctx, cl, req)
	if err != nil {
		return err
	}
	return ErrorFromCode(resp.ErrorCode, resp.ErrorMessage)
}

// UnregisterController removes the registration of a controller that has left for good (KIP-1312). Brokers
// before Kafka 4.4 lack the request: see IsUnsupportedAPIError.
func (cl *Client) UnregisterController(ctx context.Context, id int32) error {
	resp, err := sendToAnyBroker[*kmsg.UnregisterControllerResponse](ctx, cl, &kmsg.UnregisterControllerRequest{ControllerID: id})
	if err != nil {
		return err
	}
	return ErrorFromCode(resp.ErrorCode, resp.ErrorMessage)
}

// AllowVoterChanges raises kraft.version to 1, which turns the voters of controller.quorum.voters into a
// quorum whose voters can change. It succeeds if the level is 1 already. The level cannot be lowered again.
// With validateOnly, it changes nothing.
//
// The error wraps kerr.InvalidUpdateVersion if a voter has not reported to the current leader yet, for
// example because it is down.
func (cl *Client) AllowVoterChanges(ctx context.Context, validateOnly bool) error {
	const upgrade = 1
	return cl.SendFeatureUpdates(ctx, validateOnly, kmsg.UpdateFeaturesRequestFeatureUpdate{Feature: "kraft.version", MaxVersionLevel: 1, UpgradeType: upgrade})
}

// SendFeatureUpdates changes the levels of features. It returns the first error that the controller reports.
func (cl *Client) SendFeatureUpdates(ctx context.Context, validateOnly bool, updates ...kmsg.UpdateFeaturesRequestFeatureUpdate) error {
	req := kmsg.NewPtrUpdateFeaturesRequest()
	req.ValidateOnly, req.FeatureUpdates = validateOnly, updates
	resp, err := SendRequest[*kmsg.UpdateFeaturesResponse](ctx, cl, req)
	if err != nil {
		return err
	}
	err = ErrorFromCode(resp.ErrorCode, resp.ErrorMessage)
	for _, r := range resp.Results { // Only Kafka before 4.0 reports errors here.
		err = cmp.Or(err, ErrorFromCode(r.ErrorCode, r.ErrorMessage))
	}
	return err
}

// HasStaticVoters reports whether the quorum of DescribeMetadataQuorum has kraft.version 0, so that
// AddVoter and RemoveVoter need AllowVoterChanges first. Only such a quorum has voters without a directory id.
func HasStaticVoters(q *kmsg.DescribeQuorumResponseTopicPartition) bool {
	return len(q.CurrentVoters) > 0 && q.CurrentVoters[0].ReplicaDirectoryID == (kafkaid.ID{})
}
