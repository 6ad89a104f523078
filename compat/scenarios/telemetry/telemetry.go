package telemetry

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// All lists all scenarios of this package.
var All = []scenario.Scenario{
	{ID: "telemetry.instance.new-id", Level: scenario.Core, Rule: "The broker gives each new client an instance id, and tells it how to push.", Sources: []string{"KIP-714"}, Since: "3.7", Run: testNewClientGetsUniqueInstanceID},
	{ID: "telemetry.instance.own-id", Level: scenario.Core, Rule: "A client keeps an instance id that the broker has not seen before.", Sources: []string{"KIP-714"}, Since: "3.7", Run: testClientChosenInstanceID},
	{ID: "telemetry.instance.throttled", Level: scenario.Detail, Rule: "A client that asks for its subscription twice within the interval is throttled.", Sources: []string{"KIP-714"}, Since: "3.7", Alone: true, Run: testEarlyGetSubscriptionIsThrottled},
	{ID: "telemetry.push.throttled", Level: scenario.Detail, Rule: "The first push may come at any time, but a second one within the interval is throttled.", Sources: []string{"KIP-714"}, Since: "3.7", Alone: true, Run: testPushTooEarly},
	{ID: "telemetry.push.terminating", Level: scenario.Core, Rule: "The final push of a client is not throttled.", Sources: []string{"KIP-714"}, Since: "3.7", Alone: true, Run: testTerminatingPush},
	{ID: "telemetry.push.no-instance-id", Level: scenario.Detail, Rule: "A push without an instance id is invalid.", Sources: []string{"KIP-714"}, Since: "3.7", Run: testPushWithoutInstanceID},
	{ID: "telemetry.push.unknown-subscription", Level: scenario.Core, Rule: "After a push with a wrong subscription id, the client may ask for its subscription at once.", Sources: []string{"KIP-714"}, Since: "4.0", Alone: true, Run: testPushWithUnknownSubscription},
	{ID: "telemetry.push.compressed", Level: scenario.Core, Rule: "The broker accepts metrics in each compression type that it offers.", Sources: []string{"KIP-714"}, Since: "3.7", Alone: true, Run: testCompressedPush},
	{ID: "telemetry.push.bad-compression", Level: scenario.Detail, Rule: "The broker rejects an unknown compression type, and data that it cannot decompress.", Sources: []string{"KIP-714"}, Since: "3.7", Alone: true, Run: testPushWithBadCompression},
	{ID: "telemetry.push.too-large", Level: scenario.Core, Rule: "A push with more bytes than the announced limit gets TELEMETRY_TOO_LARGE.", Sources: []string{"KIP-714"}, Since: "3.7", Alone: true, Run: testPushExceedsMaxBytes},
	{ID: "telemetry.subscription.match", Level: scenario.Core, Rule: "A subscription applies only to clients whose whole client id matches its pattern.", Sources: []string{"KIP-714"}, Since: "3.7", Alone: true, Run: testSubscriptionMatchesWholeClientID},
	{ID: "telemetry.subscription.union", Level: scenario.Core, Rule: "A client pushes the metrics of all matching subscriptions at the shortest interval, and * replaces all prefixes.", Sources: []string{"KIP-714"}, Since: "3.7", Alone: true, Run: testMatchingSubscriptionsAreMerged},
	{ID: "telemetry.subscription.change", Level: scenario.Core, Rule: "A client learns of a new subscription because its next push gets UNKNOWN_SUBSCRIPTION_ID.", Sources: []string{"KIP-714"}, Since: "4.0", Alone: true, Run: testSubscriptionChanges},
	{ID: "telemetry.subscription.interval", Level: scenario.Core, Rule: "A client can push again after the interval, to any broker.", Sources: []string{"KIP-714"}, Since: "3.7", Alone: true, Run: testPushAfterInterval},
}

// emptyMetrics is a valid OpenTelemetry MetricsData message with one empty resource.
var emptyMetrics = []byte{0x0a, 0}

// clientInstance is a simulated client that has fetched its metrics subscription with
// GetTelemetrySubscriptions.
type clientInstance struct {
	t            *scenario.T
	conn         *scenario.Conn
	subscription *kmsg.GetTelemetrySubscriptionsResponse
}

func getSubscription(t *scenario.T, conn *scenario.Conn, id [16]byte) *kmsg.GetTelemetrySubscriptionsResponse {
	return scenario.RoundTripOnConn[*kmsg.GetTelemetrySubscriptionsResponse](t, conn, 0, &kmsg.GetTelemetrySubscriptionsRequest{ClientInstanceID: id})
}

func newClientInstance(t *scenario.T, conn *scenario.Conn) *clientInstance {
	in := &clientInstance{t, conn, getSubscription(t, conn, [16]byte{})}
	t.RequireNoErrorCode("GetTelemetrySubscriptions", in.subscription.ErrorCode)
	return in
}

func (in *clientInstance) refetchSubscription() *kmsg.GetTelemetrySubscriptionsResponse {
	return getSubscription(in.t, in.conn, in.subscription.ClientInstanceID)
}

// pushMetrics sends metrics and returns the error code.
func (in *clientInstance) pushMetrics(changes ...func(*kmsg.PushTelemetryRequest)) int16 {
	req := &kmsg.PushTelemetryRequest{ClientInstanceID: in.subscription.ClientInstanceID, SubscriptionID: in.subscription.SubscriptionID, Metrics: emptyMetrics}
	for _, change := range changes {
		change(req)
	}
	return scenario.RoundTripOnConn[*kmsg.PushTelemetryResponse](in.t, in.conn, 0, req).ErrorCode
}

// addSubscription creates a subscription for the client ids that match a pattern.
func addSubscription(t *scenario.T, clientIDPattern string, settings ...string) {
	t.NewestAPIVersion(kmsg.PushTelemetry, 0) // This call skips the scenario if the broker has no telemetry.
	t.SetConfigsAndWait(kmsg.ConfigResourceTypeClientMetrics, t.UniqueName("subscription"), append(settings, "match=client_id="+clientIDPattern)...)
}

// waitForRequestedMetrics creates client instances until the broker requests exactly the given
// metric prefixes, and returns the last instance. The prefixes must be sorted.
func waitForRequestedMetrics(t *scenario.T, clientID string, prefixes ...string) (in *clientInstance) {
	conn := t.DialWithClientID(clientID)
	t.WaitUntil(fmt.Sprintf("a subscription to %v", prefixes), func() bool {
		in = newClientInstance(t, conn)
		return slices.Equal(slices.Sorted(slices.Values(in.subscription.RequestedMetrics)), prefixes)
	})
	return in
}

func testNewClientGetsUniqueInstanceID(t *scenario.T) {
	first, second := newClientInstance(t, t.Conn()).subscription, newClientInstance(t, t.Dial()).subscription
	scenario.RequireEqual(t, "two clients have the same id", first.ClientInstanceID == second.ClientInstanceID, false)
	scenario.CheckDetail(t, "delta temporality", first.DeltaTemporality, true)
	t.CheckDetails(func() {
		scenario.RequireEqualLists(t, "compression types", first.AcceptedCompressionTypes, []int8{scenario.CodecZstd, scenario.CodecLz4, scenario.CodecGzip, scenario.CodecSnappy})
	})
}

func testClientChosenInstanceID(t *scenario.T) {
	id := [16]byte([]byte(rand.Text()))
	resp := getSubscription(t, t.Conn(), id)
	t.RequireNoErrorCode("GetTelemetrySubscriptions", resp.ErrorCode)
	scenario.RequireEqual(t, "instance id", resp.ClientInstanceID, id)
}

func testEarlyGetSubscriptionIsThrottled(t *scenario.T) {
	t.RequireErrorCode("the second request", newClientInstance(t, t.Conn()).refetchSubscription().ErrorCode, kerr.ThrottlingQuotaExceeded)
}

func testPushTooEarly(t *scenario.T) {
	in := newClientInstance(t, t.Conn())
	t.RequireNoErrorCode("the first push", in.pushMetrics())
	t.RequireErrorCode("the second push", in.pushMetrics(), kerr.ThrottlingQuotaExceeded)
}

func testTerminatingPush(t *scenario.T) {
	in, terminating := newClientInstance(t, t.Conn()), func(r *kmsg.PushTelemetryRequest) { r.Terminating = true }
	t.RequireNoErrorCode("the first push", in.pushMetrics())
	t.RequireNoErrorCode("the final push", in.pushMetrics(terminating))
	t.CheckDetails(func() { t.RequireErrorCode("another push", in.pushMetrics(terminating), kerr.InvalidRequest) })
}

func testPushWithoutInstanceID(t *scenario.T) {
	t.RequireErrorCode("push", newClientInstance(t, t.Conn()).pushMetrics(func(r *kmsg.PushTelemetryRequest) { r.ClientInstanceID = [16]byte{} }), kerr.InvalidRequest)
}

func testPushWithUnknownSubscription(t *scenario.T) {
	in := newClientInstance(t, t.Conn())
	t.RequireErrorCode("push", in.pushMetrics(func(r *kmsg.PushTelemetryRequest) { r.SubscriptionID++ }), kerr.UnknownSubscriptionID)
	scenario.RequireEqual(t, "subscription id", in.refetchSubscription().SubscriptionID, in.subscription.SubscriptionID)
}

func testCompressedPush(t *scenario.T) {
	for _, codec := range []kgo.CompressionCodec{kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression()} {
		compressor, err := kgo.DefaultCompressor(codec)
		t.RequireNoError("BUG", err)
		data, kind := compressor.Compress(new(bytes.Buffer), bytes.Repeat(emptyMetrics, 100))
		code := newClientInstance(t, t.Dial()).pushMetrics(func(r *kmsg.PushTelemetryRequest) { r.CompressionType, r.Metrics = int8(kind), data })
		t.RequireNoErrorCode(fmt.Sprintf("compression type %d", kind), code)
	}
}

func testPushWithBadCompression(t *scenario.T) {
	for kind, want := range scenario.InOrder(map[int8]*kerr.Error{5: kerr.UnsupportedCompressionType, scenario.CodecGzip: kerr.InvalidRecord}) {
		t.RequireErrorCode("push", newClientInstance(t, t.Dial()).pushMetrics(func(r *kmsg.PushTelemetryRequest) { r.CompressionType = kind }), want)
	}
}

func testPushExceedsMaxBytes(t *scenario.T) {
	in := newClientInstance(t, t.Conn())
	t.RequireErrorCode("push", in.pushMetrics(func(r *kmsg.PushTelemetryRequest) { r.Metrics = make([]byte, in.subscription.TelemetryMaxBytes+1) }), kerr.TelemetryTooLarge)
}

func testSubscriptionMatchesWholeClientID(t *scenario.T) {
	prefix := t.UniqueName("client")
	addSubscription(t, prefix+"-[0-9]", "metrics=a.", "interval.ms=60000")
	scenario.RequireEqual(t, "interval", waitForRequestedMetrics(t, prefix+"-1", "a.").subscription.PushIntervalMillis, 60_000)
	scenario.CheckDetail(t, "interval of another client", waitForRequestedMetrics(t, prefix+"-12").subscription.PushIntervalMillis, 300_000)
}

func testMatchingSubscriptionsAreMerged(t *scenario.T) {
	client := t.UniqueName("client")
	addSubscription(t, client, "metrics=a.,b.", "interval.ms=60000")
	addSubscription(t, client, "metrics=b.,c.", "interval.ms=90000")
	scenario.RequireEqual(t, "interval", waitForRequestedMetrics(t, client, "a.", "b.", "c.").subscription.PushIntervalMillis, 60_000)
	addSubscription(t, client, "metrics=*")
	waitForRequestedMetrics(t, client, "*")
}

func testSubscriptionChanges(t *scenario.T) {
	client := t.UniqueName("client")
	in := waitForRequestedMetrics(t, client)
	addSubscription(t, client, "metrics=a.")
	waitForRequestedMetrics(t, client, "a.")
	t.RequireErrorCode("push", in.pushMetrics(), kerr.UnknownSubscriptionID)
	scenario.RequireEqualLists(t, "metrics", in.refetchSubscription().RequestedMetrics, []string{"a."})
}

func testPushAfterInterval(t *scenario.T) {
	client := t.UniqueName("client")
	addSubscription(t, client, "metrics=a.", "interval.ms=100")
	in := waitForRequestedMetrics(t, client, "a.")
	t.RequireNoErrorCode("the first push", in.pushMetrics())
	t.Sleep(110 * time.Millisecond)
	t.RunOnEachBroker(func() {
		in.conn = waitForRequestedMetrics(t, client, "a.").conn
		t.RequireNoErrorCode("push to broker "+t.CurrentBrokerIDString(), in.pushMetrics())
	})
}
