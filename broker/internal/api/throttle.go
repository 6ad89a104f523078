package api

import (
	"cmp"
	"context"
	"math"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/quota"
	records "github.com/moldau-broker/moldau/protocol/metadata"
)

// requestMeter charges one request to the quotas of its client. A request has none if the cluster
// has no quotas, so all methods accept nil.
//
// Go has no CPU time per goroutine. For request_percentage, the meter counts the time until the
// handler first waits, without the time spent reading from the client.
type requestMeter struct {
	quotas     *quota.Manager
	client     quota.Client
	began      time.Time
	timeExempt bool // The request does not count for request_percentage.

	reading time.Duration
	// Other goroutines may set the following fields.
	firstWait        atomic.Pointer[time.Time]
	mutationThrottle atomic.Int64 // A time.Duration.
}

// startMeter sets call.meter, and returns the context for the handler. Requests between nodes are
// never throttled.
func (e *Env) startMeter(ctx context.Context, call *Call, r route) context.Context {
	betweenBrokers := r.need == clusterAction || call.Conn.Controller && !call.forwarded ||
		call.Key == int16(kmsg.OffsetForLeaderEpoch) || call.Key == int16(kmsg.AddPartitionsToTxn) && call.Version >= 4
	if r.early || betweenBrokers && e.isClusterNode(call.Conn) {
		return ctx
	}
	_, user, _ := strings.Cut(call.Conn.Principal, ":")
	call.meter = &requestMeter{
		quotas: e.Quotas, client: quota.Client{User: user, ID: call.ClientIDOrEmpty()}, began: time.Now(), timeExempt: call.Conn.Controller,
	}
	if call.Stream != nil {
		call.Stream = meteredStream{call.Stream, call.meter}
	}
	return meteredContext{ctx, call.meter}
}

// meteredContext records when the handler first waits.
type meteredContext struct {
	context.Context
	meter *requestMeter
}

func (c meteredContext) Done() <-chan struct{} {
	c.meter.firstWait.CompareAndSwap(nil, new(time.Now()))
	return c.Context.Done()
}

// meteredStream measures how long the handler waits for the bytes of its request.
type meteredStream struct {
	RequestBodyStream
	meter *requestMeter
}

func (s meteredStream) Peek(n int) ([]byte, error) {
	defer func(began time.Time) { s.meter.reading += time.Since(began) }(time.Now())
	return s.RequestBodyStream.Peek(n)
}

// finish charges the request's time, and returns the throttle time for that and for mutations.
func (m *requestMeter) finish() time.Duration {
	if m == nil {
		return 0
	}
	throttle := time.Duration(m.mutationThrottle.Load())
	if m.timeExempt {
		return throttle
	}
	now := time.Now()
	busy := cmp.Or(m.firstWait.Load(), &now).Sub(m.began) - m.reading
	return max(throttle, m.quotas.ChargeRequestTime(now, m.client, max(busy, 0)))
}

// finishProduce charges a Produce request. As in Kafka, the time of a request with acks=0 is free.
func (m *requestMeter) finishProduce(bytes int, acks int16) time.Duration {
	if m != nil && acks == 0 {
		m.timeExempt = true
	}
	return m.finishWithBytes(records.QuotaProducerBytes, bytes)
}

// fetchableBytes returns how many bytes of the client's consumer_byte_rate are left.
func (m *requestMeter) fetchableBytes() int {
	if m == nil {
		return math.MaxInt32
	}
	return m.quotas.FetchableBytes(time.Now(), m.client)
}

func (m *requestMeter) finishFetch(bytes int) time.Duration {
	return m.finishWithBytes(records.QuotaConsumerBytes, bytes)
}

// finishWithBytes is like finish, and also charges bytes to the named quota.
func (m *requestMeter) finishWithBytes(quotaName string, bytes int) time.Duration {
	if m == nil {
		return 0
	}
	return max(m.finish(), m.quotas.Charge(time.Now(), quotaName, m.client, float64(bytes)))
}

// mutationCheck returns the function for controller.Request.AllowMutations. Unless strict is set, it
// allows everything and only throttles, because old clients do not know THROTTLING_QUOTA_EXCEEDED.
func (m *requestMeter) mutationCheck(strict bool) func(partitions int) bool {
	if m == nil {
		return nil
	}
	return func(partitions int) bool {
		throttle := m.quotas.ChargeMutations(time.Now(), m.client, partitions, strict)
		if throttle > 0 {
			m.mutationThrottle.Store(int64(throttle))
		}
		return !strict || throttle == 0
	}
}

// applyThrottle writes the throttle time into a response, and returns it. A response of the
// controller may have a throttle time already; the longer one counts.
func (m *requestMeter) applyThrottle(resp kmsg.Response) time.Duration {
	throttle := m.finish()
	if r, ok := resp.(kmsg.ThrottleResponse); ok {
		ms, _ := r.Throttle()
		throttle = max(throttle, time.Duration(ms)*time.Millisecond)
		resp.(kmsg.SetThrottleResponse).SetThrottle(int32(throttle.Milliseconds()))
	}
	return throttle
}
