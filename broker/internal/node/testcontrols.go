package node

import (
	"context"
	"errors"

	"github.com/moldau-broker/moldau/coordinator/group"
	"github.com/moldau-broker/moldau/internal/host"
)

// ForceRebalance starts a rebalance of a stable classic group that this node coordinates. It is for tests.
func (n *Node) ForceRebalance(ctx context.Context, groupID string) error {
	if !n.isReady() || !n.Settings.Roles.Broker {
		return errors.New("the broker does not serve clients")
	}
	groups := n.broker.coordinators.Groups
	_, err := groups.Runtime.SubmitAndWait(ctx, groups.OffsetsTopicPartition(groupID), group.ForcedRebalance{Group: groupID})
	return err
}

// RecordDecoder returns the schema registry of this node as a decoder, or nil if the node has no registry.
func (n *Node) RecordDecoder() host.RecordDecoder {
	decoder, _ := findService[host.RecordDecoder](n.services)
	return decoder
}
