package metrics

import (
	"bufio"
	"context"
	"math"
	"net/http"
	"path"
	"strconv"
	"strings"

	dto "github.com/prometheus/client_model/go"
)

// Gather returns the metrics under Moldau's own names: those in the Prometheus registry, and those
// that this package computes during the scrape. Once ctx is done, Gather omits the values that it
// would have to wait for.
func (n *Exporter) Gather(ctx context.Context) ([]*dto.MetricFamily, error) {
	s := newScrapeState(ctx, n)
	families, err := s.registered()
	for _, f := range moldauNamingScheme.listMetricFamilies() {
		gathered := &dto.MetricFamily{Name: &f.name, Help: &f.help, Type: f.metricType().Enum()}
		f.forEachSeries(s, func(value float64, l labelValues) {
			m := new(dto.Metric)
			if gathered.GetType() == dto.MetricType_COUNTER {
				m.Counter = &dto.Counter{Value: &value}
			} else {
				m.Gauge = &dto.Gauge{Value: &value}
			}
			for i := range f.labelNames {
				m.Label = append(m.Label, &dto.LabelPair{Name: &f.labelNames[i], Value: new(l[i])})
			}
			gathered.Metric = append(gathered.Metric, m)
		})
		if len(gathered.Metric) > 0 {
			families = append(families, gathered)
		}
	}
	return families, err
}

// forEachSeries calls emit for each series of the metric. It skips values that could not be
// measured.
func (f *metricFamily) forEachSeries(s *scrapeState, emit emitFunc) {
	if f.from.needsBroker && s.Broker == nil {
		return
	}
	f.from.read(s, func(value float64, l labelValues) {
		if !math.IsNaN(value) {
			emit(value*f.scale, l)
		}
	})
}

// ServeHTTP serves metrics in Prometheus's text format. The last element of the URL path selects the
// naming scheme. ServeHTTP writes the text itself, because the Prometheus client library would
// allocate and sort objects for each of up to 150,000 series.
func (n *Exporter) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	dialects := namingSchemesForEndpoint(path.Base(r.URL.Path))
	if dialects == nil {
		http.Error(w, "no such page; use /metrics, /metrics/kafka-exporter, /metrics/jmx, /metrics/confluent or /metrics/strimzi", http.StatusNotFound)
		return
	}
	w.Header().Set("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
	out := bufio.NewWriterSize(w, 64<<10)
	s := newScrapeState(r.Context(), n)
	for _, d := range dialects {
		for _, f := range d.listMetricFamilies() {
			f.writeText(out, s)
		}
	}
	_ = out.Flush() // An error means that the client is gone.
}

func (f *metricFamily) writeText(out *bufio.Writer, s *scrapeState) {
	// The HELP and TYPE lines are written together with the first series, so a metric without any
	// series produces no output.
	text := []byte("# HELP " + f.name + " " + f.help + "\n# TYPE " + f.name + " " + strings.ToLower(f.metricType().String()) + "\n")
	f.forEachSeries(s, func(value float64, l labelValues) {
		text = append(text, f.name...)
		separator := byte('{')
		if f.withClusterName {
			text, separator = appendLabel(text, separator, "cluster_name", s.image.ClusterID), ','
		}
		for i, name := range f.labelNames {
			text, separator = appendLabel(text, separator, name, l[i]), ','
		}
		if separator == ',' {
			text = append(text, '}')
		}
		text = append(appendSampleValue(append(text, ' '), value), '\n')
		_, _ = out.Write(text) // Flush returns the error.
		text = text[:0]
	})
}

func appendLabel(text []byte, separator byte, name, value string) []byte {
	text = append(append(append(text, separator), name...), '=', '"')
	for i := range len(value) {
		switch c := value[i]; c {
		case '\\', '"':
			text = append(text, '\\', c)
		case '\n':
			text = append(text, '\\', 'n')
		default:
			text = append(text, c)
		}
	}
	return append(text, '"')
}

func appendSampleValue(text []byte, value float64) []byte {
	if math.Abs(value) < 1<<53 && value == math.Trunc(value) {
		return strconv.AppendInt(text, int64(value), 10) // Faster, and offsets get no exponent.
	}
	return strconv.AppendFloat(text, value, 'g', -1, 64)
}
