package api

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/control/formation"
	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/tagged"
	"github.com/moldau-broker/moldau/protocol"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// ControllerIdentity is the DescribeCluster answer of a controller that has not loaded any metadata
// yet. Normally the answer holds the cluster id. If the controller's data directory is still empty,
// the answer holds the node id, directory id and address instead.
type ControllerIdentity formation.ClusterIDProbeResponse

// directoryTag is the number of the tagged field that carries a node's directory id in a
// DescribeCluster response. Kafka has no such field, because Kafka nodes cannot run before their
// storage is formatted.
const directoryTag = tagged.NodeDirectory

// hasLogTag is the number of a Moldau-specific tagged field in DescribeCluster responses. The field
// says that the node's metadata log is not empty. A node needs it only while it cannot list the
// controllers yet, because such a list also shows that the log has records.
const hasLogTag = tagged.HasMetadataLog

// envWithoutMetadata has all that the handlers of ApiVersions and SASL need.
var envWithoutMetadata = &HandlerEnv{Buffers: new(protocol.BufferPool), Metadata: noMetadata{}}

type noMetadata struct{}

func (noMetadata) Image() *controller.Image { return nil }
func (noMetadata) Features() Features       { return Features{Epoch: -1} }

// Serve handles a request on a controller that has not loaded any metadata yet. It answers only
// ApiVersions, the SASL requests and DescribeCluster. Any other request closes the connection.
func (id ControllerIdentity) Serve(ctx context.Context, call *rpc.Request) (rpc.Response, error) {
	r := controllerRoutes[call.Key]
	switch {
	case r.early || checkAuthenticated(call) != nil:
		return envWithoutMetadata.Serve(ctx, call)
	case call.Key != int16(kmsg.DescribeCluster) || call.Version < r.min || call.Version > r.max:
		return rpc.Response{None: true, Close: true}, nil // This node is not ready yet; the sender will retry.
	}
	resp := kmsg.NewPtrDescribeClusterResponse()
	resp.EndpointType, resp.ClusterID = int8(endpointControllers), id.ClusterID
	if id.HasLog {
		resp.UnknownTags.Set(hasLogTag, []byte{1})
	}
	if id.ClusterID == "" {
		self := kmsg.DescribeClusterResponseBroker{NodeID: id.Node.ID, Host: id.Node.Host, Port: int32(id.Node.Port)}
		self.UnknownTags.Set(directoryTag, id.Node.Directory[:])
		resp.Brokers = append(resp.Brokers, self)
	}
	return envWithoutMetadata.serializeResponse(call, call.Version, resp)
}

// ParseControllerIdentity extracts the ControllerIdentity from the DescribeCluster response of a
// Moldau or Apache Kafka controller. ok is true if the response has a cluster id, or has the
// directory id of a node that is not formatted yet.
func ParseControllerIdentity(resp *kmsg.DescribeClusterResponse) (id ControllerIdentity, ok bool) {
	if resp.ClusterID != "" || len(resp.Brokers) != 1 {
		id = ControllerIdentity{ClusterID: resp.ClusterID, HasLog: len(resp.Brokers) > 0} // A node that lists controllers has read them from its log.
		resp.UnknownTags.Each(func(tag uint32, _ []byte) { id.HasLog = id.HasLog || tag == hasLogTag })
		if id.HasLog && resp.ControllerID >= 0 {
			id.Leader, id.HasLeader = resp.ControllerID, true
		}
		return id, resp.ClusterID != ""
	}
	self := resp.Brokers[0]
	self.UnknownTags.Each(func(tag uint32, value []byte) {
		if tag == directoryTag && len(value) == len(id.Node.Directory) {
			id.Node, ok = formation.UnformattedController{ID: self.NodeID, Directory: kafkaid.ID(value), Host: self.Host, Port: uint16(self.Port)}, true
		}
	})
	return id, ok
}
