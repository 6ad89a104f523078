package clients

import (
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

func parseSubscriptions(t *testing.T, all ...map[string]string) (parsed []Subscription) {
	t.Helper()
	for _, settings := range all {
		s, err := ParseSubscription(settings)
		if err != nil {
			t.Fatal(err)
		}
		parsed = append(parsed, s)
	}
	return parsed
}

func TestMatchingSubscriptionsAreMerged(t *testing.T) {
	all := parseSubscriptions(t,
		map[string]string{"metrics": "b", "interval.ms": "3600000"},
		map[string]string{"metrics": "b,a", "interval.ms": "1000", "match": "client_id = s|shop"},
		map[string]string{"metrics": "*", "match": "client_id=debug.*"},
		map[string]string{"metrics": "c", "match": "client_id=shop,client_source_port=1"},
	)
	for id, want := range map[string]MergedSubscription{
		"shop":   {Prefixes: []string{"a", "b"}, Interval: time.Second},
		"shops":  {Prefixes: []string{"b"}, Interval: maxInterval},
		"debug1": {Prefixes: []string{"*"}, Interval: maxInterval},
	} {
		if got := mergeMatchingSubscriptions(all, ClientInfo{ID: id}); !slices.Equal(got.Prefixes, want.Prefixes) || got.Interval != want.Interval {
			t.Errorf("%s: got %v, want %v", id, got, want)
		}
	}
}

func TestRequestSequences(t *testing.T) {
	client, all := ClientInfo{InstanceID: kafkaid.ID{7}}, parseSubscriptions(t, map[string]string{"interval.ms": "1000"})
	id, throttled := mergeMatchingSubscriptions(all, client).ID, kerr.ThrottlingQuotaExceeded
	type request = kmsg.PushTelemetryRequest
	var subscribe *request
	push, final := &request{SubscriptionID: id, Metrics: []byte{1}}, &request{SubscriptionID: id, Terminating: true}
	for name, steps := range map[string][]struct {
		millis int64
		req    *request
		want   *kerr.Error
	}{
		"a client subscribes once per interval": {{0, subscribe, nil}, {999, subscribe, throttled}, {1000, subscribe, nil}},
		"only the first push may be early":      {{0, subscribe, nil}, {1, push, nil}, {1000, push, throttled}, {1000, subscribe, throttled}, {1001, push, nil}},
		"the final push is not throttled":       {{0, push, nil}, {1, final, nil}, {60_000, push, kerr.InvalidRequest}},
		"a silent client is forgotten":          {{0, final, nil}, {60_000, push, nil}},
		"a wrong id allows one early request":   {{0, &request{}, kerr.UnknownSubscriptionID}, {1, subscribe, nil}, {2, subscribe, throttled}},
		"an unknown codec allows one too":       {{0, &request{SubscriptionID: id, CompressionType: 5}, kerr.UnsupportedCompressionType}, {1, subscribe, nil}},
		"a push is one byte too large":          {{0, &request{SubscriptionID: id, Metrics: []byte{1, 2}}, kerr.TelemetryTooLarge}},
	} {
		r := NewRegistry(1)
		r.SetSubscriptions(all)
		for i, step := range steps {
			var got *kerr.Error
			if now := time.UnixMilli(step.millis); step.req == subscribe {
				_, got = r.HandleGetSubscriptions(now, client)
			} else {
				_, got = r.AdmitTelemetryPush(now, client, step.req)
			}
			if got != step.want {
				t.Errorf("%s, step %d: got %v, want %v", name, i, got, step.want)
			}
		}
	}
}

func TestLeastRecentlyUsedInstanceIsEvicted(t *testing.T) {
	r := NewRegistry(1)
	isKnown := func(i int) bool {
		_, throttled := r.HandleGetSubscriptions(time.UnixMilli(0), ClientInfo{InstanceID: kafkaid.ID{byte(i), byte(i >> 8)}})
		return throttled != nil
	}
	for i := range maxInstances {
		isKnown(i)
	}
	got, want := []bool{isKnown(0), isKnown(maxInstances), isKnown(0), isKnown(1)}, []bool{true, false, true, false}
	if !slices.Equal(got, want) || len(r.byID) != maxInstances {
		t.Errorf("got %v with %d instances, want %v", got, len(r.byID), want)
	}
}
