package api

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/formation"
)

// Identity is what a controller can tell about itself before it has read any metadata: its cluster,
// or its own ids and address if its directory is still empty. It travels in a DescribeCluster
// response.
type Identity formation.Answer

// directoryTag is the tagged field with the directory id. Kafka has no such field, because its
// nodes do not run before they are formatted.
const directoryTag = 10_000

// hasLogTag is the tagged field of a node that has metadata records, but has not applied them yet.
const hasLogTag = 10_001

// Serve answers ApiVersions and DescribeCluster, and closes the connection after other requests.
func (id Identity) Serve(ctx context.Context, call *Call) (Answer, error) {
	env := &Env{}
	r := controllerRoutes[call.Key]
	switch {
	case call.Key == int16(kmsg.ApiVersions):
		return env.Serve(ctx, call)
	case call.Key != int16(kmsg.DescribeCluster) || call.Version < r.min || call.Version > r.max:
		return Answer{None: true, Close: true}, nil // The sender is early, and tries again.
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
	return env.encode(call, call.Version, resp), nil
}

// ReadIdentity reads the response of any controller, also of Apache Kafka; false if it names
// neither a cluster nor an empty node.
func ReadIdentity(resp *kmsg.DescribeClusterResponse) (id Identity, ok bool) {
	if resp.ClusterID != "" || len(resp.Brokers) != 1 {
		id = Identity{ClusterID: resp.ClusterID, HasLog: len(resp.Brokers) > 0} // Registered controllers come from the log.
		resp.UnknownTags.Each(func(tag uint32, _ []byte) { id.HasLog = id.HasLog || tag == hasLogTag })
		return id, resp.ClusterID != ""
	}
	self := resp.Brokers[0]
	self.UnknownTags.Each(func(tag uint32, value []byte) {
		if tag == directoryTag && len(value) == len(id.Node.Directory) {
			id.Node, ok = formation.Node{ID: self.NodeID, Directory: [16]byte(value), Host: self.Host, Port: uint16(self.Port)}, true
		}
	})
	return id, ok
}
