package api

import (
	"context"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/quota"
	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/protocol"
)

// startQuotaMeter starts measuring a request's usage of the client's quotas, and returns the
// context for the handler. It skips requests between cluster nodes, which are never throttled.
func (e *HandlerEnv) startQuotaMeter(ctx context.Context, call *rpc.Request, r route) context.Context {
	betweenBrokers := r.need == clusterAction || call.Conn.Controller && !call.Forwarded ||
		call.Conn.Listener == e.InterBrokerListener && strings.HasPrefix(call.ClientIDOrEmpty(), protocol.NodeClientPrefix) ||
		call.Key == int16(kmsg.OffsetForLeaderEpoch) || call.Key == int16(kmsg.AddPartitionsToTxn) && call.Version >= 4
	if r.early || betweenBrokers && e.hasClusterActionPermission(call.Conn) {
		return ctx
	}
	_, user, _ := strings.Cut(call.Conn.Principal, ":")
	ctx, call.Meter = e.Quotas.StartMeter(ctx, quota.ClientIdentity{User: user, ID: call.ClientIDOrEmpty()}, call.Conn.Controller)
	if call.Stream != nil {
		call.Stream = quotaMeteredBodyStream{call.Stream, call.Meter}
	}
	return ctx
}

// quotaMeteredBodyStream measures how long the handler waits for the bytes of its request.
type quotaMeteredBodyStream struct {
	rpc.BodyStream
	meter *quota.Meter
}

func (s quotaMeteredBodyStream) Peek(n int) ([]byte, error) {
	defer s.meter.AddReadTime(time.Now())
	return s.BodyStream.Peek(n)
}
