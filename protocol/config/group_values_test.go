package config_test

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/protocol/config"
)

func TestDynamicGroupValues(t *testing.T) {
	layers := config.LayeredSettings{
		Group:          map[string]string{"share.delivery.count.limit": "9", "share.renew.acknowledge.enable": " FALSE", "share.assignment.interval.ms": "1"},
		ClusterDefault: map[string]string{"group.share.assignment.interval.ms": "2", "group.consumer.assignment.interval.ms": "3"},
		Static:         map[string]string{"group.share.max.delivery.count.limit": "7"},
	}
	want := map[string]string{
		"share.delivery.count.limit": "7", "share.renew.acknowledge.enable": "false",
		"share.assignment.interval.ms": "1", "consumer.assignment.interval.ms": "3",
	}
	if diff := cmp.Diff(want, layers.DynamicGroupSettings()); diff != "" {
		t.Error(diff)
	}
}

func TestValidateGroupSettings(t *testing.T) {
	for name, values := range map[string]struct{ valid, invalid string }{
		"share.partition.max.record.locks":   {"4000", "4001"},
		"streams.num.warmup.replicas":        {"20", "21"},
		"streams.task.offset.interval.ms":    {"15000", "14999"},
		"streams.assignor.name":              {"sticky", "other"},
		"streams.rack.aware.assignment.tags": {"a,b", "a,a"},
		"errors.deadletterqueue.topic.name":  {"_a", "__a"},
		"share.auto.offset.reset":            {"by_duration:P1D", "none"},
	} {
		for _, value := range []string{values.valid, values.invalid} {
			err := config.LayeredSettings{Group: map[string]string{name: value}}.ValidateGroupSettings()
			if (err == nil) != (value == values.valid) {
				t.Errorf("%s=%s: %v", name, value, err)
			}
		}
	}
}

func TestParseOffsetResetDuration(t *testing.T) {
	const invalid = -1
	for text, want := range map[string]time.Duration{
		"P1DT2H3M4.5S": 26*time.Hour + 184500*time.Millisecond, "pt0s": 0, "P999999999D": 1<<63 - 1,
		"": invalid, "P": invalid, "P1DT": invalid, "P1M": invalid, "PT-1S": invalid,
	} {
		if got, err := config.ParseOffsetResetDuration("by_duration:" + text); (err != nil) != (want == invalid) || err == nil && got != want {
			t.Errorf("%q: %v, %v, want %v", text, got, err, want)
		}
	}
}
