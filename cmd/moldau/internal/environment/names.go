package environment

import (
	"regexp"
	"slices"
	"strings"
)

const (
	prefix        = "KAFKA_"
	bitnamiPrefix = "KAFKA_CFG_"
)

// settingName returns the setting for a variable of the images of apache and confluentinc.
// It removes KAFKA_ at every position. Then one underscore becomes a dot, two become an
// underscore, and three become a dash.
func settingName(variable string) string {
	name := strings.ToLower(strings.ReplaceAll(variable, prefix, ""))
	name = strings.ReplaceAll(name, "_", ".")
	name = strings.ReplaceAll(name, "...", "-")
	return strings.ReplaceAll(name, "..", "_")
}

// bitnamiName returns the setting for a KAFKA_CFG_ variable of bitnami's image. Each
// underscore becomes a dot, except in sasl_ssl and sasl_plaintext.
func bitnamiName(variable string) string {
	name := strings.ToLower(strings.ReplaceAll(strings.TrimPrefix(variable, bitnamiPrefix), "_", "."))
	name = strings.ReplaceAll(name, "sasl.ssl", "sasl_ssl")
	return strings.ReplaceAll(name, "sasl.plaintext", "sasl_plaintext")
}

// clusterIDs are the variables for the cluster id; the first one that is set counts. The
// first is for apache's and confluentinc's images, the others for bitnami's.
var clusterIDs = []string{"CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID", "KAFKA_CLUSTER_ID"}

// noSettings are variables of the images that name no broker setting. They are for the
// JVM, its logging, or the scripts of the images.
var noSettings = []string{
	// apache and confluentinc.
	"KAFKA_VERSION", "KAFKA_HEAP_OPTS", "KAFKA_LOG4J_OPTS", "KAFKA_OPTS", "KAFKA_JMX_OPTS",
	"KAFKA_JVM_PERFORMANCE_OPTS", "KAFKA_GC_LOG_OPTS", "KAFKA_LOG4J_ROOT_LOGLEVEL", "KAFKA_LOG4J_LOGGERS",
	"KAFKA_TOOLS_LOG4J_LOGLEVEL", "KAFKA_JMX_HOSTNAME", "KAFKA_JMX_PORT",
	// bitnami.
	"KAFKA_ENABLE_KRAFT", "KAFKA_KRAFT_CLUSTER_ID", "KAFKA_CLUSTER_ID", "KAFKA_INITIAL_CONTROLLERS",
	"KAFKA_SKIP_KRAFT_STORAGE_INIT", "KAFKA_EXTRA_FLAGS", "KAFKA_NODE_ID_COMMAND", "KAFKA_BASE_DIR",
	"KAFKA_HOME", "KAFKA_VOLUME_DIR", "KAFKA_CONF_FILE",
	// wurstmeister.
	"KAFKA_CREATE_TOPICS", "KAFKA_CREATE_TOPICS_SEPARATOR",
}

// isIgnoredVariable reports whether a variable names no setting. KAFKA_REST_ variables are for the
// REST proxy in confluent-local's image.
func isIgnoredVariable(variable string) bool {
	return slices.Contains(noSettings, variable) || strings.HasPrefix(variable, "KAFKA_REST_")
}

// serviceLink matches the variables that Kubernetes sets in each pod if there is a service
// called kafka or kafka-something.
var serviceLink = regexp.MustCompile(`^KAFKA_([A-Z0-9_]+_)?(SERVICE_(HOST|PORT(_[A-Z0-9_]+)?)|PORT(_[0-9]+_(TCP|UDP)(_(PROTO|PORT|ADDR))?)?)$`)

// isServiceLink reports whether a variable comes from Kubernetes. KAFKA_PORT and
// KAFKA_ADVERTISED_PORT may also be old settings, so their values decide.
func isServiceLink(name, value string) bool {
	if !serviceLink.MatchString(name) {
		return false
	}
	return strings.Contains(name, "_SERVICE_") || strings.Contains(name, "_TCP") || strings.Contains(name, "_UDP") ||
		strings.Contains(value, "://")
}
