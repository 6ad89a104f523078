package telemetry

import (
	"maps"
	"slices"
	"strings"

	dto "github.com/prometheus/client_model/go"

	"github.com/moldau-broker/moldau/broker/internal/observe/telemetry/clients"
)

// These limits bound the broker's memory and the size of a scrape.
const (
	maxSeries         = 50_000
	maxSeriesPerOwner = maxSeries - maxSeries/10 // Nearly all, because clients behind a proxy may look like one.
	maxPointsPerPush  = 2000
	maxAttributes     = 16
	maxPointBytes     = 512 // Name and attributes together. It leaves room for the longest topic name.
	maxIdentityBytes  = 128 // Longer client ids and principals are truncated.
)

// namePrefix separates the metrics of clients from the broker's own.
const namePrefix = "kafka_client_"

// separator joins the parts of a seriesKey. It cannot occur in a metric name or a label, because it
// is not valid UTF-8.
const separator = "\xff"

// seriesKey identifies a Prometheus series. It consists of the metric name and then the name and
// value of each label, sorted by label name. The constant separator joins these parts. Two keys are
// equal if and only if they name the same series.
type seriesKey string

// clientLabels holds the Prometheus labels that the broker adds to identify the client that pushed a
// metric. They include the principal, so that a user cannot replace the series of another user.
type clientLabels struct {
	instanceID, clientID string
	seriesOwner
}

// seriesOwner is the part of a client's identity that the client cannot invent. The address is no label.
type seriesOwner struct{ principal, address string }

func newClientLabels(c clients.ClientInfo) clientLabels {
	truncate := func(s string) string { return strings.Clone(toLabelValue(s[:min(len(s), maxIdentityBytes)])) }
	return clientLabels{c.InstanceID.String(), truncate(c.ID), seriesOwner{truncate(c.Principal), c.Address}}
}

// seriesKeyForDataPoint returns the key of the Prometheus series for a data point. It returns false if the point is
// too large or has too many attributes.
func (s clientLabels) seriesKeyForDataPoint(p metricDataPoint) (seriesKey, bool) {
	size := len(p.name)
	for _, a := range p.attributes {
		size += len(a.key) + len(a.value)
	}
	if size > maxPointBytes || len(p.attributes) > maxAttributes {
		return "", false
	}
	labels := map[string]string{}
	for _, a := range p.attributes {
		name := toPrometheusName(a.key)
		if name == "" || name[0] == '_' || name[0] <= '9' { // Such names are invalid or reserved in Prometheus.
			name = "key_" + name
		}
		labels[name] = toLabelValue(a.value)
	}
	labels["client_instance_id"], labels["client_id"], labels["principal"] = s.instanceID, s.clientID, s.principal
	parts := []string{namePrefix + toPrometheusName(strings.TrimPrefix(p.name, "org.apache.kafka.")) + p.suffix}
	for _, name := range slices.Sorted(maps.Keys(labels)) {
		parts = append(parts, name, labels[name])
	}
	return seriesKey(strings.Join(parts, separator)), true
}

func toLabelValue(s string) string { return strings.ToValidUTF8(s, "?") }

// toPrometheusName replaces all characters except ASCII letters and digits with underscores.
func toPrometheusName(s string) string {
	return strings.Map(func(r rune) rune {
		if 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' {
			return r
		}
		return '_'
	}, s)
}

// toMetricFamilies groups series by name. All are untyped, because two clients may push the same name
// with different types.
func toMetricFamilies(values map[seriesKey]float64) (families []*dto.MetricFamily) {
	var family *dto.MetricFamily
	for _, key := range slices.Sorted(maps.Keys(values)) {
		parts := strings.Split(string(key), separator)
		if family.GetName() != parts[0] {
			family = &dto.MetricFamily{Name: &parts[0], Type: dto.MetricType_UNTYPED.Enum()}
			families = append(families, family)
		}
		metric := &dto.Metric{Untyped: &dto.Untyped{Value: new(values[key])}}
		for label := range slices.Chunk(parts[1:], 2) {
			metric.Label = append(metric.Label, &dto.LabelPair{Name: &label[0], Value: &label[1]})
		}
		family.Metric = append(family.Metric, metric)
	}
	return families
}
