package node

import (
	"context"
	"errors"

	"github.com/moldau-broker/moldau/coordinator/group"
	"github.com/moldau-broker/moldau/internal/host"
)

// ForceRebalance starts a rebalance of a stable classic group that the node coordinates. It is for tests.
func ForceRebalance(ctx context.Context, n *Node, groupID string) error {
	if !n.isReady() || !n.Settings.Roles.Broker {
		return errors.New("the broker does not serve clients")
	}
	groups := n.broker.coordinators.Groups
	_, err := groups.Runtime.SubmitAndWait(ctx, groups.OffsetsTopicPartition(groupID), group.ForcedRebalance{Group: groupID})
	return err
}

// RecordDecoder returns the schema registry of the node as a decoder, or nil if the node has no registry.
func RecordDecoder(n *Node) host.RecordDecoder {
	decoder, _ := findService[host.RecordDecoder](n.services)
	return decoder
}
