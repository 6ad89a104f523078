package server

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil/promlint"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/observe/instrument"
	"github.com/moldau-broker/moldau/broker/internal/rpc"
)

// metricValue returns the value of a counter or gauge, or the sample count of a histogram, summed over
// all labels.
func metricValue(t *testing.T, reg *prometheus.Registry, name string) (sum float64) {
	t.Helper()
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		if f.GetName() != name {
			continue
		}
		for _, m := range f.GetMetric() {
			sum += m.GetCounter().GetValue() + m.GetGauge().GetValue() + float64(m.GetHistogram().GetSampleCount())
		}
		return sum
	}
	t.Fatalf("no metric is named %s", name)
	return 0
}

func TestMetricsLint(t *testing.T) {
	reg := prometheus.NewRegistry()
	m := NewMetrics(reg)
	m.Connections.WithLabelValues("PLAINTEXT")
	m.Accepted.WithLabelValues("PLAINTEXT")
	m.Refused.WithLabelValues("ip")
	m.BrokenPeers.WithLabelValues("size")
	m.QueuedBytes.WithLabelValues("frames")
	for range 2 {
		m.observeRequestDuration(kmsg.Fetch.Int16(), time.Now(), instrument.RequestTiming{})
	}
	m.observeRequestDuration(-1, time.Now(), instrument.RequestTiming{})
	m.observeRequestDuration(9999, time.Now(), instrument.RequestTiming{})
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	problems, err := promlint.NewWithMetricFamilies(families).Lint()
	if err != nil || len(problems) > 0 {
		t.Errorf("%v, %v", problems, err)
	}
	for _, f := range families {
		if !strings.HasPrefix(f.GetName(), "moldau_server_") {
			t.Errorf("%s is not named after its package", f.GetName())
		}
	}
	if n := metricValue(t, reg, "moldau_server_request_duration_seconds"); n != 2 {
		t.Errorf("%v requests observed", n)
	}
}

// TestRequestDuration checks that the request duration histogram measures what its help text says.
func TestRequestDuration(t *testing.T) {
	handler := func(_ context.Context, call *rpc.Request) (rpc.Response, error) {
		if _, err := readRequestBody(call); err != nil {
			return rpc.Response{}, err
		}
		time.Sleep(time.Second)
		return newResponse(call, make([]byte, 300_000)), nil // Too large for the network's buffer.
	}
	for name, tc := range map[string]struct {
		key  kmsg.Key
		size int
		want time.Duration // The client sends the last byte after 10 s, and reads the response 3 s later.
	}{
		"a request counts once it is there":     {kmsg.Fetch, 1000, 3 * time.Second},
		"a Produce that is small does too":      {kmsg.Produce, streamBytes - 100, 3 * time.Second},
		"a large one counts from its header on": {kmsg.Produce, streamBytes, 13 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				reg := prometheus.NewRegistry()
				r := startServer(t, handler, func(c *Config) { c.Metrics = NewMetrics(reg) })
				c := r.dial()
				frame := requestFrame(tc.key, 1, strings.Repeat("x", tc.size))
				c.send(frame[:len(frame)-1])
				time.Sleep(10 * time.Second)
				c.send(frame[len(frame)-1:])
				time.Sleep(3 * time.Second)
				c.wantResponse(1, string(make([]byte, 300_000)))
				synctest.Wait()
				if got := totalRequestDuration(t, reg); got != tc.want {
					t.Errorf("%v", got)
				}
			})
		})
	}
}

// totalRequestDuration returns the sum of all durations in the request duration histogram.
func totalRequestDuration(t *testing.T, reg *prometheus.Registry) time.Duration {
	t.Helper()
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	sum := 0.0
	for _, f := range families {
		if f.GetName() == "moldau_server_request_duration_seconds" {
			for _, m := range f.GetMetric() {
				sum += m.GetHistogram().GetSampleSum()
			}
		}
	}
	return time.Duration(sum * float64(time.Second)).Round(time.Millisecond)
}
