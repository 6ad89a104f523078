package api

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/formation"
)

// ControllerIdentity describes a controller that has not read any metadata yet. It holds the cluster id
// or, if the data directory is still empty, the node's own ids and address. It is sent in a
// DescribeCluster response.
type ControllerIdentity formation.ProbeResponse

// directoryTag is the number of the tagged field that carries a node's directory id in a
// DescribeCluster response. Kafka has no such field, because Kafka nodes cannot run before their
// storage is formatted.
const directoryTag = 10_000

// hasLogTag is the tagged field that a node sets if it has metadata records but lists no controllers.
const hasLogTag = 10_001

// Serve answers ApiVersions, SASL requests and DescribeCluster, and closes the connection after other requests.
func (id ControllerIdentity) Serve(ctx context.Context, call *Call) (EncodedResponse, error) {
	env := &Env{}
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
// Moldau or Apache Kafka controller. ok is false if the response describes neither a cluster nor a
// node with an empty data directory.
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
