package api

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/formation"
)

// ControllerIdentity is what a controller reports about itself in DescribeCluster before it has
// read any metadata. It holds the cluster id. If the data directory is still empty, it holds the
// node id, directory id and address instead.
type ControllerIdentity formation.ClusterIDProbeResponse

// directoryTag is the number of the tagged field that carries a node's directory id in a
// DescribeCluster response. Kafka has no such field, because Kafka nodes cannot run before their
// storage is formatted.
const directoryTag = 10_000

// hasLogTag is the number of a Moldau-specific tagged field in DescribeCluster responses. A node
// whose response lists no controllers sets this field to signal that its metadata log is not empty.
const hasLogTag = 10_001

// Serve answers ApiVersions, SASL requests and DescribeCluster, and closes the connection after other requests.
func (id ControllerIdentity) Serve(ctx context.Context, call *RawRequest) (EncodedResponse, error) {
	env := &HandlerEnv{}
	r := controllerRoutes[call.Key]
	switch {
	case r.early || call.checkAuthenticated() != nil:
		return env.Serve(ctx, call)
	case call.Key != int16(kmsg.DescribeCluster) || call.Version < r.min || call.Version > r.max:
		return EncodedResponse{None: true, Close: true}, nil // This node is not ready yet; the sender will retry.
	}
	resp := kmsg.NewPtrDescribeClusterResponse()
	resp.EndpointType, resp.ClusterID = int8(endpointControllers), id.ClusterID
	if id.HasLog {
		resp.UnknownTags.Set(hasLogTag, []byte{1})
	}
	if id.ClusterID == "" {
		self := kmsg.NewDescribeClusterResponseBroker()
		self.NodeID, self.Host, self.Port = id.Node.ID, id.Node.Host, int32(id.Node.Port)
		self.UnknownTags.Set(directoryTag, id.Node.Directory[:])
		resp.Brokers = append(resp.Brokers, self)
	}
	return env.serializeResponse(call, call.Version, resp), nil
}

// ParseControllerIdentity extracts the ControllerIdentity from the DescribeCluster response of a
// Moldau or Apache Kafka controller. ok is true if the response has a cluster id, or has the
// directory id of a node that is not formatted yet.
func ParseControllerIdentity(resp *kmsg.DescribeClusterResponse) (id ControllerIdentity, ok bool) {
	if resp.ClusterID != "" || len(resp.Brokers) != 1 {
		id = ControllerIdentity{ClusterID: resp.ClusterID, HasLog: len(resp.Brokers) > 0} // A node that lists controllers has read them from its log.
		resp.UnknownTags.Each(func(tag uint32, _ []byte) { id.HasLog = id.HasLog || tag == hasLogTag })
		return id, resp.ClusterID != ""
	}
	self := resp.Brokers[0]
	self.UnknownTags.Each(func(tag uint32, value []byte) {
		if tag == directoryTag && len(value) == len(id.Node.Directory) {
			id.Node, ok = formation.UnformattedController{ID: self.NodeID, Directory: [16]byte(value), Host: self.Host, Port: uint16(self.Port)}, true
		}
	})
	return id, ok
}
