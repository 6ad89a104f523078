package quota

import (
	"cmp"
	"context"
	"math"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	records "github.com/moldau-broker/moldau/protocol/metadata"
)

// Meter counts one request against the quotas of its client. If the cluster has no
// quotas, the meter is nil, so all methods accept a nil receiver.
//
// Go cannot measure the CPU time of a goroutine, so the meter estimates it for the request_percentage
// quota. It takes the time from the start of the handler until the handler first waits. It then
// subtracts the time spent reading from the client.
type Meter struct {
	quotas     *Manager
	client     ClientIdentity
	began      time.Time
	timeExempt bool // The request does not count for request_percentage.

	reading time.Duration
	// The following fields are atomic, because goroutines other than the handler's may set them.
	firstWait        atomic.Pointer[time.Time]
	mutationThrottle atomic.Int64 // A time.Duration.
}

// StartMeter starts measuring a request of the client, and returns the context for its handler. If
// timeExempt is set, the request does not count for request_percentage.
func (m *Manager) StartMeter(ctx context.Context, client ClientIdentity, timeExempt bool) (context.Context, *Meter) {
	meter := &Meter{quotas: m, client: client, began: time.Now(), timeExempt: timeExempt}
	return waitStartRecordingContext{ctx, meter}, meter
}

// AddReadTime records that the handler has waited for the client's bytes since the given time.
func (m *Meter) AddReadTime(since time.Time) { m.reading += time.Since(since) }

// waitStartRecordingContext detects when a request handler stops working and starts to wait. It treats the
// first call to Done as the start of the wait, and records that time.
type waitStartRecordingContext struct {
	context.Context
	meter *Meter
}

func (c waitStartRecordingContext) Done() <-chan struct{} {
	c.meter.firstWait.CompareAndSwap(nil, new(time.Now()))
	return c.Context.Done()
}

// chargeRequestTime counts the request's processing time against the request_percentage quota. It returns the
// longer of the throttle times for request_percentage and controller_mutation_rate.
func (m *Meter) chargeRequestTime() time.Duration {
	if m == nil {
		return 0
	}
	throttle := time.Duration(m.mutationThrottle.Load())
	if m.timeExempt {
		return throttle
	}
	now := time.Now()
	busy := cmp.Or(m.firstWait.Load(), &now).Sub(m.began) - m.reading
	return max(throttle, m.quotas.RecordRequestTime(now, m.client, max(busy, 0)))
}

// ChargeProduce counts a Produce request against the quotas, and returns the throttle time. As in
// Kafka, a request with acks=0 does not count against request_percentage.
func (m *Meter) ChargeProduce(bytes int, acks int16) time.Duration {
	if m != nil && acks == 0 {
		m.timeExempt = true
	}
	return m.chargeRequestTimeAndBytes(records.QuotaProducerBytes, bytes)
}

// RemainingFetchBytes returns how many bytes of the client's consumer_byte_rate are left.
func (m *Meter) RemainingFetchBytes() int {
	if m == nil {
		return math.MaxInt32
	}
	return m.quotas.RemainingFetchBytes(time.Now(), m.client)
}

// ChargeFetch counts the bytes of a Fetch response against the quotas, and returns the throttle time.
func (m *Meter) ChargeFetch(bytes int) time.Duration {
	return m.chargeRequestTimeAndBytes(records.QuotaConsumerBytes, bytes)
}

// chargeRequestTimeAndBytes charges a finished request to two quotas: its bytes to the given quota, and its
// processing time to request_percentage. It returns the longer throttle time.
func (m *Meter) chargeRequestTimeAndBytes(quotaName string, bytes int) time.Duration {
	if m == nil {
		return 0
	}
	return max(m.chargeRequestTime(), m.quotas.RecordUsage(time.Now(), quotaName, m.client, float64(bytes)))
}

// MutationChecker returns a callback that the controller calls to check the client's
// controller_mutation_rate quota. If strict is false, the callback allows every change and only sets
// a throttle time. Pass false for old clients, which do not know the error THROTTLING_QUOTA_EXCEEDED.
func (m *Meter) MutationChecker(strict bool) func(partitions int) bool {
	if m == nil {
		return nil
	}
	return func(partitions int) bool {
		throttle := m.quotas.RecordPartitionMutations(time.Now(), m.client, partitions, strict)
		if throttle > 0 {
			m.mutationThrottle.Store(int64(throttle))
		}
		return !strict || throttle == 0
	}
}

// AllowAutoCreate reports whether the client's controller_mutation_rate quota allows the
// automatic creation of a topic with this many partitions. As in Kafka, exceeding the quota does not
// add a throttle time to the Metadata response.
func (m *Meter) AllowAutoCreate(partitions int) bool {
	return m == nil || m.quotas.RecordPartitionMutations(time.Now(), m.client, partitions, true) == 0
}

// Throttle writes the throttle time into a response, and returns that time. If the controller
// has already put a longer throttle time into the response, the longer time is kept.
func (m *Meter) Throttle(resp kmsg.Response) time.Duration {
	throttle := m.chargeRequestTime()
	if r, ok := resp.(kmsg.ThrottleResponse); ok {
		ms, _ := r.Throttle()
		throttle = max(throttle, time.Duration(ms)*time.Millisecond)
		resp.(kmsg.SetThrottleResponse).SetThrottle(int32(throttle.Milliseconds()))
	}
	return throttle
}
