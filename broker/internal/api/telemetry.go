package api

import (
	"cmp"
	"context"
	"net"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/observe/telemetry/clients"
	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// serveGetTelemetrySubscriptions serves GetTelemetrySubscriptions (71), version 0 (KIP-714).
func serveGetTelemetrySubscriptions(_ context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.GetTelemetrySubscriptionsRequest) (*kmsg.GetTelemetrySubscriptionsResponse, error) {
	return env.Telemetry.HandleGetSubscriptions(telemetryClientInfo(call, req.ClientInstanceID)), nil
}

// servePushTelemetry serves PushTelemetry (72), version 0 (KIP-714).
func servePushTelemetry(_ context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.PushTelemetryRequest) (*kmsg.PushTelemetryResponse, error) {
	return env.Telemetry.HandlePushTelemetry(telemetryClientInfo(call, req.ClientInstanceID), req), nil
}

func telemetryClientInfo(c *rpc.Request, id kafkaid.ID) clients.ClientInfo {
	client := clients.ClientInfo{
		InstanceID: id, ID: c.ClientIDOrEmpty(), Principal: c.Conn.Principal, Address: c.Conn.Host(),
		SoftwareName: cmp.Or(c.Conn.SoftwareName, "unknown"), SoftwareVersion: cmp.Or(c.Conn.SoftwareVersion, "unknown"),
	}
	if tcp, ok := c.Conn.Peer.(*net.TCPAddr); ok {
		client.Port = strconv.Itoa(tcp.Port)
	}
	return client
}
