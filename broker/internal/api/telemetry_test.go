package api

import (
	"log/slog"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/observe/telemetry"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	record "github.com/moldau-broker/moldau/protocol/metadata"
)

// rightsOfTelemetry has the authorization cases of the telemetry APIs. As in Kafka, they need no ACL.
var rightsOfTelemetry = []authzCase{
	{
		name: "GetTelemetrySubscriptions", req: fixedRequest(&kmsg.GetTelemetrySubscriptionsRequest{ClientInstanceID: kafkaid.ID{7}}),
		served: `{ClientInstanceID:id7 SubscriptionID:-741909538 AcceptedCompressionTypes:[4 3 1 2] PushIntervalMillis:300000 TelemetryMaxBytes:100 DeltaTemporality:true}`,
	},
	{name: "PushTelemetry", req: fixedRequest(&kmsg.PushTelemetryRequest{ClientInstanceID: kafkaid.ID{7}}), served: `{UNKNOWN_SUBSCRIPTION_ID}`},
}

func TestTelemetryIsAdvertisedOnlyWithAReceiver(t *testing.T) {
	for want, env := range map[bool]*HandlerEnv{false: newEnv(), true: newStubbedEnv(t)} {
		for _, key := range []kmsg.Key{kmsg.GetTelemetrySubscriptions, kmsg.PushTelemetry} {
			got := slices.ContainsFunc(askAPIVersions(t, env, 3).ApiKeys, func(k kmsg.ApiVersionsResponseApiKey) bool { return k.ApiKey == key.Int16() })
			if got != want {
				t.Errorf("%s is advertised: %v, want %v", key.Name(), got, want)
			}
		}
	}
}

func TestTelemetryFollowsSubscriptions(t *testing.T) {
	n := newNode(t, 1)
	n.Telemetry = telemetry.NewReceiver(telemetry.Config{Image: n.Image, Logger: slog.New(slog.DiscardHandler)})
	set := func(key string, value *string) {
		n.commitMetadata(&record.ConfigRecord{ResourceType: int8(kmsg.ConfigResourceTypeClientMetrics), ResourceName: "s", Name: key, Value: value})
	}
	expect := func(code int16, metrics ...string) {
		t.Helper()
		call := rawRequestOf(&kmsg.GetTelemetrySubscriptionsRequest{ClientInstanceID: kafkaid.ID{7}})
		if got := serveAndDecode(t, n.HandlerEnv, call).(*kmsg.GetTelemetrySubscriptionsResponse); got.ErrorCode != code || !slices.Equal(got.RequestedMetrics, metrics) {
			t.Errorf("got %+v, want error %d and %q", got, code, metrics)
		}
	}
	expect(0)
	set("metrics", new("a"))
	expect(0, "a")
	n.createTopic("unrelated", 1, 1)
	expect(kerr.ThrottlingQuotaExceeded.Code)
	set("match", new("client_id=(?!only Java compiles this).*"))
	expect(0)
	set("match", nil)
	expect(0, "a")
	set("metrics", nil)
	expect(0)
}
