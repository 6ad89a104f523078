// Package telemetry receives the metrics that clients push (KIP-714), and converts them to
// Prometheus series. Begin with Receiver. The rules of the protocol are in package clients.
// See docs/guide/telemetry.md.
package telemetry

import (
	"crypto/rand"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	dto "github.com/prometheus/client_model/go"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/observe/telemetry/clients"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/protocol/codec"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// maxConcurrentDecodes is how many PushTelemetry requests the broker decodes at the same time. It
// limits memory and CPU use, because even a small request can be large after decompression.
const maxConcurrentDecodes = 2

// Config configures a Receiver.
type Config struct {
	// MaxBytes is Kafka's telemetry.max.bytes. It limits the size of the metrics in one push, both
	// before and after decompression.
	MaxBytes int
	// Image returns the newest metadata, which holds the subscriptions.
	Image      func() *controller.Image
	Logger     *slog.Logger
	Registerer prometheus.Registerer // For the receiver's own metrics. It may be nil.
}

// Receiver answers the telemetry requests of one broker. Any goroutine may use it.
type Receiver struct {
	cfg           Config
	decodeSlots   chan struct{}
	pushes        *prometheus.CounterVec
	droppedPoints prometheus.Counter

	mu struct {
		sync.Mutex
		image    *controller.Image            // The source of settings.
		settings map[string]map[string]string // By the name of the subscription.
		registry *clients.Registry
	}
	// series holds the metrics that clients have pushed. It has its own lock, so that a Prometheus
	// scrape never waits behind many client requests. Few pushes compete for this lock, because a
	// push must first get one of the decodeSlots.
	series struct {
		sync.Mutex
		store clientMetricsStore
	}
}

// NewReceiver returns a receiver. It starts no goroutine.
func NewReceiver(cfg Config) *Receiver {
	r := &Receiver{cfg: cfg, decodeSlots: make(chan struct{}, maxConcurrentDecodes)}
	r.pushes = promauto.With(cfg.Registerer).NewCounterVec(prometheus.CounterOpts{
		Name: "moldau_telemetry_pushes_total", Help: "PushTelemetry requests, by the error in the response.",
	}, []string{"error"})
	r.droppedPoints = promauto.With(cfg.Registerer).NewCounter(prometheus.CounterOpts{
		Name: "moldau_telemetry_dropped_points_total", Help: "Pushed data points that were duplicates or exceeded a limit.",
	})
	r.mu.registry, r.series.store.pushes = clients.NewRegistry(cfg.MaxBytes), map[clientLabels]storedClientMetrics{}
	return r
}

// HandleGetSubscriptions tells a client what to push. It gives the client an instance id if it has none.
func (r *Receiver) HandleGetSubscriptions(c clients.ClientInfo) *kmsg.GetTelemetrySubscriptionsResponse {
	if c.InstanceID == (kafkaid.ID{}) {
		_, _ = rand.Read(c.InstanceID[:]) // It never fails.
	}
	r.refreshSubscriptions()
	r.mu.Lock()
	assignment, rejection := r.mu.registry.HandleGetSubscriptions(time.Now(), c)
	r.mu.Unlock()
	if rejection != nil {
		return &kmsg.GetTelemetrySubscriptionsResponse{ErrorCode: rejection.Code}
	}
	return &kmsg.GetTelemetrySubscriptionsResponse{
		ClientInstanceID: c.InstanceID, SubscriptionID: assignment.ID, RequestedMetrics: assignment.Prefixes,
		PushIntervalMillis: int32(assignment.Interval.Milliseconds()), TelemetryMaxBytes: int32(r.cfg.MaxBytes), DeltaTemporality: true,
		AcceptedCompressionTypes: []int8{int8(codec.Zstd), int8(codec.LZ4), int8(codec.Gzip), int8(codec.Snappy)},
	}
}

// HandlePushTelemetry stores the metrics of a request. It stores nothing if the response has an error.
func (r *Receiver) HandlePushTelemetry(c clients.ClientInfo, req *kmsg.PushTelemetryRequest) *kmsg.PushTelemetryResponse {
	r.refreshSubscriptions()
	r.mu.Lock()
	assignment, rejection := r.mu.registry.AdmitTelemetryPush(time.Now(), c, req)
	r.mu.Unlock()
	if rejection == nil && len(req.Metrics) > 0 {
		if err := r.decodeAndStoreMetrics(newClientLabels(c), assignment, req); err != nil {
			r.cfg.Logger.Debug("a client pushed invalid metrics", slog.String("instance", c.InstanceID.String()), slog.Any("err", err))
			rejection = kerr.InvalidRecord
		}
	}
	if rejection != nil {
		r.pushes.WithLabelValues(rejection.Message).Inc()
		return &kmsg.PushTelemetryResponse{ErrorCode: rejection.Code}
	}
	r.pushes.WithLabelValues("NONE").Inc()
	return &kmsg.PushTelemetryResponse{}
}

func (r *Receiver) decodeAndStoreMetrics(from clientLabels, assignment clients.MergedSubscription, req *kmsg.PushTelemetryRequest) error {
	r.decodeSlots <- struct{}{}
	defer func() { <-r.decodeSlots }()
	data, err := r.decompress(req)
	if err != nil {
		return err
	}
	var samples []metricSample
	points := 0
	err = decodeOTLP(data, assignment.IncludesMetric, func(p metricDataPoint) {
		if points++; points > maxPointsPerPush {
			return
		}
		if key, ok := from.seriesKeyForDataPoint(p); ok {
			samples = append(samples, metricSample{key, p.value, p.delta})
		}
	})
	if err != nil {
		return err
	}
	lifetime := assignment.ClientIdleTimeout()
	if req.Terminating {
		lifetime = clients.MinLifetime // The final values only have to last until the next scrape.
	}
	r.series.Lock()
	defer r.series.Unlock()
	stored := len(samples) - r.series.store.replaceClientSeries(time.Now(), from, samples, lifetime)
	r.droppedPoints.Add(float64(points - stored))
	return nil
}

func (r *Receiver) decompress(req *kmsg.PushTelemetryRequest) ([]byte, error) {
	reader, err := codec.NewReader(codec.Codec(req.CompressionType), req.Metrics)
	if err != nil {
		return nil, err
	}
	defer func() { _ = reader.Close() }() // Close only returns the decoder to its pool.
	data, err := io.ReadAll(io.LimitReader(reader, int64(r.cfg.MaxBytes)+1))
	if len(data) > r.cfg.MaxBytes {
		return nil, fmt.Errorf("the decompressed metrics exceed telemetry.max.bytes=%d", r.cfg.MaxBytes)
	}
	return data, err
}

// refreshSubscriptions passes changed subscriptions to the registry.
func (r *Receiver) refreshSubscriptions() {
	r.mu.Lock()
	invalid := r.refreshSubscriptionsLocked()
	r.mu.Unlock()
	for name, err := range invalid { // A controller of Apache Kafka accepts patterns that only Java can compile.
		r.cfg.Logger.Error("a client metrics subscription was ignored; change it with kafka-client-metrics", slog.String("name", name), slog.Any("err", err),
			runbook.WrongSetting.Attr())
	}
}

func (r *Receiver) refreshSubscriptionsLocked() (invalid map[string]error) {
	image := r.cfg.Image()
	if image == r.mu.image {
		return nil
	}
	previous := r.mu.settings
	r.mu.image, r.mu.settings = image, map[string]map[string]string{}
	for resource := range image.ConfigResources() {
		if resource.Kind == controller.KindClientMetrics {
			r.mu.settings[resource.Name] = image.ResourceConfig(resource.Kind, resource.Name)
		}
	}
	if maps.EqualFunc(previous, r.mu.settings, maps.Equal) {
		return nil
	}
	var valid []clients.Subscription
	invalid = map[string]error{}
	for name, settings := range r.mu.settings {
		if s, err := clients.ParseSubscription(settings); err != nil {
			invalid[name] = err
		} else {
			valid = append(valid, s)
		}
	}
	r.mu.registry.SetSubscriptions(valid)
	return invalid
}

// NewCombinedGatherer returns a Prometheus gatherer that reports the broker's metrics and then the clients'
// metrics. The clients' metrics do not go through a Prometheus registry. A registry fails the whole
// scrape if two series have the same xxHash, and a client could cause such a collision on purpose.
func (r *Receiver) NewCombinedGatherer(broker prometheus.Gatherer) prometheus.Gatherer {
	return prometheus.GathererFunc(func() ([]*dto.MetricFamily, error) {
		r.series.Lock()
		values := r.series.store.snapshot(time.Now())
		r.series.Unlock()
		families, err := broker.Gather()
		return append(families, toMetricFamilies(values)...), err
	})
}
