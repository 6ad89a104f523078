package api

import (
	"cmp"
	"context"
	"maps"
	"net"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/telemetry/clients"
)

// routesWithoutTelemetry are the routes of a broker that has no receiver for client metrics.
var routesWithoutTelemetry = func() map[int16]route {
	table := maps.Clone(routes)
	delete(table, kmsg.GetTelemetrySubscriptions.Int16())
	delete(table, kmsg.PushTelemetry.Int16())
	return table
}()

// getTelemetrySubscriptions serves GetTelemetrySubscriptions (71), version 0 (KIP-714).
func getTelemetrySubscriptions(_ context.Context, env *Env, call *Call, req *kmsg.GetTelemetrySubscriptionsRequest) (*kmsg.GetTelemetrySubscriptionsResponse, error) {
	return env.Telemetry.HandleGetSubscriptions(call.telemetryClient(req.ClientInstanceID)), nil
}

// pushTelemetry serves PushTelemetry (72), version 0 (KIP-714).
func pushTelemetry(_ context.Context, env *Env, call *Call, req *kmsg.PushTelemetryRequest) (*kmsg.PushTelemetryResponse, error) {
	return env.Telemetry.HandlePushTelemetry(call.telemetryClient(req.ClientInstanceID), req), nil
}

func (c *Call) telemetryClient(id clients.InstanceID) clients.Client {
	client := clients.Client{
		InstanceID: id, ID: c.ClientIDOrEmpty(), Principal: c.Conn.Principal, Address: c.Conn.Host(),
		SoftwareName: cmp.Or(c.Conn.SoftwareName, "unknown"), SoftwareVersion: cmp.Or(c.Conn.SoftwareVersion, "unknown"),
	}
	if tcp, ok := c.Conn.Peer.(*net.TCPAddr); ok {
		client.Port = strconv.Itoa(tcp.Port)
	}
	return client
}
