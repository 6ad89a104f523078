package api

import (
	"cmp"
	"context"
	"maps"
	"net"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/observe/telemetry/clients"
)

// routesWithoutTelemetry are the routes of a broker that has no receiver for client metrics.
var routesWithoutTelemetry = func() map[int16]route {
	table := maps.Clone(routes)
	delete(table, kmsg.GetTelemetrySubscriptions.Int16())
	delete(table, kmsg.PushTelemetry.Int16())
	return table
}()

// serveGetTelemetrySubscriptions serves GetTelemetrySubscriptions (71), version 0 (KIP-714).
func serveGetTelemetrySubscriptions(_ context.Context, env *HandlerEnv, call *RawRequest, req *kmsg.GetTelemetrySubscriptionsRequest) (*kmsg.GetTelemetrySubscriptionsResponse, error) {
	return env.Telemetry.HandleGetSubscriptions(call.telemetryClientInfo(req.ClientInstanceID)), nil
}

// servePushTelemetry serves PushTelemetry (72), version 0 (KIP-714).
func servePushTelemetry(_ context.Context, env *HandlerEnv, call *RawRequest, req *kmsg.PushTelemetryRequest) (*kmsg.PushTelemetryResponse, error) {
	return env.Telemetry.HandlePushTelemetry(call.telemetryClientInfo(req.ClientInstanceID), req), nil
}

func (c *RawRequest) telemetryClientInfo(id clients.InstanceID) clients.ClientInfo {
	client := clients.ClientInfo{
		InstanceID: id, ID: c.ClientIDOrEmpty(), Principal: c.Conn.Principal, Address: c.Conn.Host(),
		SoftwareName: cmp.Or(c.Conn.SoftwareName, "unknown"), SoftwareVersion: cmp.Or(c.Conn.SoftwareVersion, "unknown"),
	}
	if tcp, ok := c.Conn.Peer.(*net.TCPAddr); ok {
		client.Port = strconv.Itoa(tcp.Port)
	}
	return client
}
