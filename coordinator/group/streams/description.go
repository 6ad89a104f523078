package streams

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator/group"
)

const (
	// maxDescriptionBytes limits the encoded size of a topology description. It is enough for a
	// topology of about 10,000 nodes.
	maxDescriptionBytes = 1 << 20
	// The coordinator pauses before it asks again for a topology description. The pause doubles each
	// time, within these limits, which are the same as Kafka's.
	minUploadPause, maxUploadPause = 30 * time.Second, time.Hour
)

// The types of the nodes in the description of a Kafka Streams topology.
const (
	sourceNode    = 1
	processorNode = 2
	sinkNode      = 3
)

// topologyDescriptionState holds a topology description (KIP-1331): the graph of an application's
// processors, for display in admin tools. Kafka defines no log record for the description, so a new
// coordinator asks a member to upload it again.
type topologyDescriptionState struct {
	// upload is the request in which a member sent the topology description, or nil. It is stored in
	// encoded form, because the decoded form can use much more memory.
	upload      []byte
	nextRequest time.Time
	pause       time.Duration
}

// tryStartUploadRequest reports whether to ask a member for the topology description now. After
// returning true it returns false for a while, so that other members do not upload the same
// description.
func (d *topologyDescriptionState) tryStartUploadRequest(now time.Time) bool {
	if d.upload != nil || now.Before(d.nextRequest) {
		return false
	}
	d.pause = min(max(2*d.pause, minUploadPause), maxUploadPause)
	d.nextRequest = now.Add(d.pause)
	return true
}

// decodeDescription returns the description, or nil if no member has uploaded it.
func (d *topologyDescriptionState) decodeDescription() *kmsg.StreamsGroupDescribeResponseGroupTopologyDescription {
	var req kmsg.StreamsGroupTopologyDescriptionUpdateRequest
	if d.upload == nil || req.ReadFrom(d.upload) != nil {
		return nil
	}
	return (*kmsg.StreamsGroupDescribeResponseGroupTopologyDescription)(&req.TopologyDescription)
}

// storeTopologyDescription handles StreamsGroupTopologyDescriptionUpdate (93), version 0.
func (c *Coordinator) storeTopologyDescription(call group.PluginContext, req *kmsg.StreamsGroupTopologyDescriptionUpdateRequest) *group.APIError {
	if !c.getGroupSettings(call, req.Group).canStoreTopologyDescription() {
		return group.NewAPIError(kerr.UnsupportedVersion, "The broker has no streams group topology description plugin configured.")
	}
	if err := validateGroupAndMemberIDs(req.Group, req.MemberID); err != nil {
		return err
	}
	g, err := c.findGroup(call, req.Group)
	if err != nil {
		return err
	}
	if _, err := g.findMember(req.MemberID, nil); err != nil {
		return err
	}
	if req.TopologyEpoch != g.topology.Epoch {
		return group.NewAPIError(kerr.InvalidRequest, "Topology epoch %d does not match the group's current topology epoch %d.", req.TopologyEpoch, g.topology.Epoch)
	}
	if err := validateTopologyNodeTypes(req.TopologyDescription); err != nil {
		return err
	}
	upload := req.AppendTo(nil)
	if size := len(upload); size > maxDescriptionBytes {
		return group.NewAPIError(kerr.StreamsTopologyDescriptionUpdateFailed, "The description has %d bytes, but the broker stores at most %d.", size, maxDescriptionBytes)
	}
	g.description.upload = upload
	return nil
}

func validateTopologyNodeTypes(d kmsg.TopologyDescription) *group.APIError {
	for _, s := range d.Subtopologies {
		for _, node := range s.Nodes {
			if node.NodeType < sourceNode || node.NodeType > sinkNode {
				return group.NewAPIError(kerr.InvalidRequest, "Unknown topology node type: %d", node.NodeType)
			}
		}
	}
	for _, store := range d.GlobalStores {
		if store.Source.NodeType != sourceNode || store.Processor.NodeType != processorNode {
			return group.NewAPIError(kerr.InvalidRequest, "Global store must be composed of a source and a processor node.")
		}
	}
	return nil
}
