// Package clients decides which metrics each client pushes, and which of its telemetry requests the
// broker accepts (KIP-714). The package does no I/O and reads no clock: the caller passes in the
// time. It does not decode the pushed metrics. Begin with Registry.
package clients

import (
	"container/list"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/protocol/codec"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// maxInstances is the maximum number of client instances in a Registry, as in Kafka. A full Registry
// evicts the least recently used client. That client is registered again by its next request.
const maxInstances = 16384

// Registry holds the telemetry state of recently active client instances. Its memory use is bounded,
// because it limits the number of clients and stores no strings that clients send. Only one goroutine
// at a time may use it.
type Registry struct {
	maxPushBytes  int
	subscriptions []Subscription
	byID          map[kafkaid.ID]*list.Element
	byUse         list.List // Holds *clientInstance, the least recently used first.
}

type clientInstance struct {
	id                          kafkaid.ID
	assignment                  MergedSubscription
	expires                     time.Time
	nextSubscribe, nextPush     time.Time // Earlier requests are throttled.
	mustResubscribe, terminated bool
}

// NewRegistry returns a registry without subscriptions. maxPushBytes is Kafka's telemetry.max.bytes.
func NewRegistry(maxPushBytes int) *Registry {
	return &Registry{maxPushBytes: maxPushBytes, byID: map[kafkaid.ID]*list.Element{}}
}

// SetSubscriptions replaces all subscriptions. As in Kafka, this resets the state of every client.
func (r *Registry) SetSubscriptions(all []Subscription) {
	r.subscriptions = all
	clear(r.byID)
	r.byUse.Init()
}

// HandleGetSubscriptions accepts or rejects a GetTelemetrySubscriptions request.
func (r *Registry) HandleGetSubscriptions(now time.Time, c ClientInfo) (MergedSubscription, *kerr.Error) {
	in := r.findOrRegisterClient(now, c)
	if !now.Before(in.nextSubscribe) {
		// Allow the first push at any time, because clients send it after a random delay.
		in.nextSubscribe, in.nextPush = now.Add(in.assignment.Interval), time.Time{}
	} else if !in.mustResubscribe {
		return MergedSubscription{}, kerr.ThrottlingQuotaExceeded
	}
	in.mustResubscribe = false
	return in.assignment, nil
}

// AdmitTelemetryPush accepts or rejects a PushTelemetry request. It runs its checks in the same order as Kafka.
func (r *Registry) AdmitTelemetryPush(now time.Time, c ClientInfo, req *kmsg.PushTelemetryRequest) (MergedSubscription, *kerr.Error) {
	if c.InstanceID == (kafkaid.ID{}) || c.InstanceID == (kafkaid.ID{15: 1}) { // Kafka reserves these ids.
		return MergedSubscription{}, kerr.InvalidRequest
	}
	in := r.findOrRegisterClient(now, c)
	wasTerminated := in.terminated
	in.terminated, in.mustResubscribe = req.Terminating, false
	switch {
	case wasTerminated:
		return MergedSubscription{}, kerr.InvalidRequest
	case !now.Before(in.nextPush):
		in.nextPush = now.Add(in.assignment.Interval)
		in.nextSubscribe = in.nextPush
	case !req.Terminating:
		return MergedSubscription{}, kerr.ThrottlingQuotaExceeded
	}
	switch {
	case req.SubscriptionID != in.assignment.ID:
		in.mustResubscribe = true
		return MergedSubscription{}, kerr.UnknownSubscriptionID
	case !codec.Codec(req.CompressionType).IsKnown():
		in.mustResubscribe = true
		return MergedSubscription{}, kerr.UnsupportedCompressionType
	case len(req.Metrics) > r.maxPushBytes:
		return MergedSubscription{}, kerr.TelemetryTooLarge
	}
	return in.assignment, nil
}

// findOrRegisterClient returns the state of a client, and creates the state if it is missing or has
// expired. It also restarts the client's idle timeout.
func (r *Registry) findOrRegisterClient(now time.Time, c ClientInfo) *clientInstance {
	element, ok := r.byID[c.InstanceID]
	if !ok {
		if len(r.byID) == maxInstances {
			delete(r.byID, r.byUse.Remove(r.byUse.Front()).(*clientInstance).id)
		}
		element = r.byUse.PushBack(new(clientInstance))
		r.byID[c.InstanceID] = element
	}
	r.byUse.MoveToBack(element)
	in := element.Value.(*clientInstance)
	if !ok || !now.Before(in.expires) {
		*in = clientInstance{id: c.InstanceID, assignment: mergeMatchingSubscriptions(r.subscriptions, c)}
	}
	in.expires = now.Add(in.assignment.ClientIdleTimeout())
	return in
}
