package metrics

import (
	"cmp"
	"slices"
	"strings"
)

// metricFamily is a metric as one HTTP endpoint exports it: the metric's definition, together with
// the name, label names and unit of that endpoint's naming scheme.
type metricFamily struct {
	*metricDefinition
	name       string
	labelNames []string
	scale      float64 // Converts the measured value to the unit of the name.
	// withClusterName adds kafka-lag-exporter's label cluster_name.
	withClusterName bool
}

// namingScheme holds the rules by which one monitoring tool, such as Strimzi, names Kafka's metrics
// and their labels.
type namingScheme struct {
	column func(*metricDefinition) string // Returns the metric's name, or "" to omit the metric.
	// nameRules replaces substrings of metric names, and labelRules replaces whole label names. Each
	// list has the form old, new, old, new, and so on.
	nameRules, labelRules []string
	baseUnits             bool // Report durations in seconds instead of Kafka's unit.
	withClusterName       bool
}

func jmxMetricName(m *metricDefinition) string { return m.jmx }

// strimziLabelRules maps lower-case label names to the camel-case names that Strimzi uses.
var strimziLabelRules = []string{
	"clientid", "clientId", "client_software_name", "clientSoftwareName", "client_software_version", "clientSoftwareVersion",
}

var moldauNamingScheme = namingScheme{column: func(m *metricDefinition) string { return m.own }, baseUnits: true}

// namingSchemesForEndpoint returns the naming schemes of the HTTP endpoint /metrics/<name>, or nil if
// there is no such endpoint.
func namingSchemesForEndpoint(name string) []namingScheme {
	switch name {
	case "jmx": // Prometheus's jmx_exporter with Strimzi's rules.
		return []namingScheme{{column: jmxMetricName, labelRules: strimziLabelRules, nameRules: []string{
			"persec", "_total", "raft_metrics", "raftmetrics", "raft_channel_metrics", "raftchannelmetrics",
			"_connections", "_connections_software", "blockedpercent", "blockedpercent_count",
		}}}
	case "confluent": // jmx_exporter with Confluent's rules, which Grafana's mixin also uses.
		return []namingScheme{{column: jmxMetricName, nameRules: []string{"socket_server_metrics", "socketservermetrics"}}}
	case "strimzi": // Strimzi's metrics reporter.
		return []namingScheme{{column: jmxMetricName, labelRules: strimziLabelRules, nameRules: []string{
			"persec", "persec_total", "blockedpercent", "blockedpercent_total", "current_state", "current_state_info",
			"_byte_total", "_byte", "_request_total", "_request", "_response_total", "_response",
		}}}
	case "kafka-exporter":
		return []namingScheme{
			{column: func(m *metricDefinition) string { return m.exporter }, labelRules: []string{"group", "consumergroup"}},
			{column: func(m *metricDefinition) string { return m.lagExporter }, baseUnits: true, withClusterName: true},
		}
	}
	return nil
}

// listMetricFamilies returns a metric family for each metric that has a name in this naming scheme.
func (d namingScheme) listMetricFamilies() (families []metricFamily) {
	renamer := strings.NewReplacer(d.nameRules...)
	for _, m := range table() {
		if d.column(m) == "" {
			continue
		}
		f := metricFamily{m, renamer.Replace(d.column(m)), slices.Clone(m.from.labelNames), 1, d.withClusterName}
		if !d.baseUnits {
			f.scale = cmp.Or(m.kafkaUnit, 1)
		}
		for rule := range slices.Chunk(d.labelRules, 2) {
			if i := slices.Index(f.labelNames, rule[0]); i >= 0 {
				f.labelNames[i] = rule[1]
			}
		}
		families = append(families, f)
	}
	return families
}
