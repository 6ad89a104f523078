package metrics

import (
	"cmp"
	"maps"
	"math"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/observe/instrument"
	"github.com/moldau-broker/moldau/broker/internal/quota"
	"github.com/moldau-broker/moldau/broker/internal/server"
	"github.com/moldau-broker/moldau/internal/tagged/nodestate"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// labelValues holds the label values of a series. It is an array, so that passing it allocates nothing.
type labelValues [3]string

// emitFunc is a callback that receives the value and the labels of one series. NaN means that the
// value could not be measured.
type emitFunc func(value float64, l labelValues)

// metricSource defines how the series of one metric are read during a scrape.
type metricSource struct {
	labelNames  []string
	read        func(*scrapeState, emitFunc)
	needsBroker bool
}

type number interface {
	~int | ~int32 | ~int64 | ~float64
}

func boolToInt(condition bool) int {
	if condition {
		return 1
	}
	return 0
}

func labeledNodeMetric(read func(*scrapeState, emitFunc), labelNames ...string) metricSource {
	return metricSource{labelNames: labelNames, read: read}
}

func labeledBrokerMetric(read func(*scrapeState, emitFunc), labelNames ...string) metricSource {
	return metricSource{labelNames: labelNames, read: read, needsBroker: true}
}

func unlabeledNodeMetric[N number](value func(*scrapeState) N) metricSource {
	return labeledNodeMetric(func(s *scrapeState, emit emitFunc) { emit(float64(value(s)), labelValues{}) })
}

func unlabeledBrokerMetric[N number](value func(*scrapeState) N) metricSource {
	return labeledBrokerMetric(unlabeledNodeMetric(value).read)
}

// conditionalMetric wraps a metric source so that it reports values only if this node meets the
// condition.
func conditionalMetric(condition func(*scrapeState) bool, src metricSource) metricSource {
	read := src.read
	src.read = func(s *scrapeState, emit emitFunc) {
		if condition(s) {
			read(s, emit)
		}
	}
	return src
}

func isActiveController(s *scrapeState) bool         { return s.status.Leadership != nil }
func shouldExportClusterMetrics(s *scrapeState) bool { return s.reportsCluster }

func activeControllerMetric(value func(*scrapeState) int) metricSource {
	return conditionalMetric(isActiveController, unlabeledNodeMetric(value))
}

// readValueFromRegistry returns the value of a Prometheus counter or gauge, or NaN if it is missing.
// If labelValue is not empty, it reads the series that has a label with this value.
func (s *scrapeState) readValueFromRegistry(name, labelValue string) float64 {
	families, _ := s.registered() // Even after an error, the families that were returned are valid.
	for _, m := range findMetricFamily(families, name).GetMetric() {
		matches := labelValue == ""
		for _, label := range m.GetLabel() {
			matches = matches || label.GetValue() == labelValue
		}
		if matches {
			return m.GetCounter().GetValue() + m.GetGauge().GetValue()
		}
	}
	return math.NaN()
}

func metricFromRegistry(name string) metricSource {
	return unlabeledNodeMetric(func(s *scrapeState) float64 { return s.readValueFromRegistry(name, "") })
}

// metricFromProcFile returns a metric whose value comes from the line "key: number" of a file in
// Linux's /proc/self. The number is multiplied by unitBytes.
func metricFromProcFile(file, key string, unitBytes float64) metricSource {
	return unlabeledNodeMetric(func(*scrapeState) float64 {
		text, _ := os.ReadFile("/proc/self/" + file) // Other systems have no such file, and get no series.
		fields := strings.Fields(string(text))
		if i := slices.Index(fields, key+":"); i >= 0 && i+1 < len(fields) {
			if n, err := strconv.ParseFloat(fields[i+1], 64); err == nil {
				return n * unitBytes
			}
		}
		return math.NaN()
	})
}

func countBrokers(fenced bool) func(*scrapeState) int {
	return func(s *scrapeState) (n int) {
		for b := range s.image.Brokers() {
			n += boolToInt(b.Fenced == fenced)
		}
		return n
	}
}

func emitBrokerAddresses(s *scrapeState, emit emitFunc) {
	for b := range s.image.Brokers() {
		if !b.Fenced && len(b.Endpoints) > 0 {
			at := b.Endpoints[0]
			emit(1, labelValues{instrument.SanitizeLabelValue(net.JoinHostPort(at.Host, strconv.Itoa(int(at.Port)))), strconv.Itoa(int(b.ID))})
		}
	}
}

func emitQuorumRole(s *scrapeState, emit emitFunc) {
	role := s.status.Role.String()
	if role == "follower" && !slices.ContainsFunc(s.status.Voters, func(v metadata.VoterNode) bool { return v.ID == s.ID }) {
		role = "observer"
	}
	emit(1, labelValues{role})
}

// emitQuantiles emits one series for each percentile that Kafka's histograms report. The quantile
// labels are formatted as in jmx_exporter, for example "0.50".
func emitQuantiles(emit emitFunc, h *instrument.DurationHistogram, secondLabel string) {
	for _, q := range []struct {
		label string
		share float64
	}{{"0.50", .5}, {"0.75", .75}, {"0.95", .95}, {"0.98", .98}, {"0.99", .99}, {"0.999", .999}} {
		emit(h.QuantileSeconds(q.share), labelValues{q.label, secondLabel})
	}
}

func durationQuantilesMetric(durations func(*scrapeState) *instrument.RollingHistogram) metricSource {
	return labeledNodeMetric(func(s *scrapeState, emit emitFunc) { emitQuantiles(emit, durations(s).Snapshot(s.now), "") }, "quantile")
}

// kafkaSpelling converts an API name from the spelling of package kmsg to Kafka's spelling, for
// example SASLHandshake to SaslHandshake.
var kafkaSpelling = strings.NewReplacer("ID", "Id", "SASL", "Sasl", "SCRAM", "Scram", "ACL", "Acl", "PartitionAssignments", "PartitionReassignments")

func requestPhaseLatencyMetric(phase instrument.RequestPhase) metricSource {
	return labeledNodeMetric(func(s *scrapeState, emit emitFunc) {
		for _, api := range s.requests() {
			emitQuantiles(emit, api.Recent[phase], kafkaSpelling.Replace(api.Name))
		}
	}, "quantile", "request")
}

func emitRequestCounts(s *scrapeState, emit emitFunc) {
	for _, api := range s.requests() {
		emit(float64(api.Count), labelValues{kafkaSpelling.Replace(api.Name)})
	}
}

func emitResponseErrorCounts(s *scrapeState, emit emitFunc) {
	for e, count := range s.Server.Requests.ErrorCounts() {
		name := strconv.Itoa(int(e.Code))
		switch known := kerr.TypedErrorForCode(e.Code); e.Code {
		case kerr.NotLeaderForPartition.Code:
			name = "NOT_LEADER_OR_FOLLOWER" // Package kerr has the name from before Kafka 2.6.
		case known.Code:
			name = known.Message
		}
		emit(float64(count), labelValues{name, kafkaSpelling.Replace(kmsg.NameForKey(e.Key))})
	}
}

func perListenerMetric[N number](value func(*scrapeState, *server.ListenerStats) N) metricSource {
	return labeledNodeMetric(func(s *scrapeState, emit emitFunc) {
		for name, activity := range s.Server.StatsByListener() {
			emit(float64(value(s, activity)), labelValues{name})
		}
	}, "listener")
}

func countConnections(_ *scrapeState, a *server.ListenerStats) (total int) {
	for _, n := range a.ConnectionsBySoftware() {
		total += n
	}
	return total
}

// maxClientLibraries limits how many client libraries get their own metric series per listener.
// Even unauthenticated clients can send any library name.
const maxClientLibraries = 100

func emitClientSoftwareCounts(s *scrapeState, emit emitFunc) {
	for listener, activity := range s.Server.StatsByListener() {
		counts, series := activity.ConnectionsBySoftware(), map[labelValues]int{}
		mostUsedFirst := slices.SortedFunc(maps.Keys(counts), func(a, b server.ClientSoftware) int {
			return cmp.Or(cmp.Compare(counts[b], counts[a]), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Version, b.Version))
		})
		for rank, software := range mostUsedFirst {
			name, version := cmp.Or(software.Name, "unknown"), cmp.Or(software.Version, "unknown")
			if rank >= maxClientLibraries {
				name, version = "other", "other"
			}
			series[labelValues{instrument.SanitizeLabelValue(name), instrument.SanitizeLabelValue(version), listener}] += counts[software]
		}
		for l, n := range series {
			emit(float64(n), l)
		}
	}
}

func perQuotaEntityMetric(quotaName string, value func(quota.Usage) float64) metricSource {
	return labeledNodeMetric(func(s *scrapeState, emit emitFunc) {
		for account, usage := range s.quotaUsage() {
			if account.Quota == quotaName {
				emit(value(usage), labelValues{account.ID, account.User})
			}
		}
	}, "client_id", "user")
}

func quotaUsageRate(u quota.Usage) float64      { return u.Rate }
func meanThrottleSeconds(u quota.Usage) float64 { return u.MeanThrottleSeconds }

func emitTroubles(s *scrapeState, emit emitFunc) {
	counts := map[nodestate.Kind]float64{}
	for _, t := range s.Troubles() {
		counts[t.Kind]++
	}
	for _, kind := range nodestate.Kinds {
		emit(counts[kind], labelValues{string(kind)})
	}
}
