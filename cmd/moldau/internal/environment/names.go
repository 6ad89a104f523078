package environment

import (
	"maps"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/internal/pattern"
	"github.com/moldau-broker/moldau/protocol/config"
)

const (
	prefix        = "KAFKA_"
	bitnamiPrefix = "KAFKA_CFG_"
)

// envVarToSettingName converts an environment variable name to a setting name, as the Apache and
// Confluent images do. It removes every occurrence of KAFKA_. Then one underscore becomes a
// dot, two become an underscore, and three become a dash.
func envVarToSettingName(variable string) string {
	name := strings.ToLower(strings.ReplaceAll(variable, prefix, ""))
	name = strings.ReplaceAll(name, "_", ".")
	name = strings.ReplaceAll(name, "...", "-")
	return strings.ReplaceAll(name, "..", "_")
}

// bitnamiEnvVarToSettingName converts the name of a KAFKA_CFG_ environment variable to a setting name, as
// the Bitnami image does. Each underscore becomes a dot, except in sasl_ssl and sasl_plaintext.
func bitnamiEnvVarToSettingName(variable string) string {
	name := strings.ToLower(strings.ReplaceAll(strings.TrimPrefix(variable, bitnamiPrefix), "_", "."))
	name = strings.ReplaceAll(name, "sasl.ssl", "sasl_ssl")
	return strings.ReplaceAll(name, "sasl.plaintext", "sasl_plaintext")
}

var (
	nameSeparators  = pattern.CompileOnUse(`[._-]+`)
	mechanismPrefix = pattern.CompileOnUse(`^(plain|oauthbearer|gssapi|scram\.sha\.\d+)\.`)
	// mechanismSetting matches the listener settings whose full name must include a SASL mechanism, as
	// in listener.name.LISTENER.MECHANISM.sasl.jaas.config.
	mechanismSetting = pattern.CompileOnUse(`^sasl\.(jaas|login|server\.callback)\.`)
)

// normalizeListenerSettingNames corrects the names of per-listener settings that came from
// environment variables. Converting a variable name can turn the underscores or dashes of a listener
// name or SASL mechanism into dots. Kafka ignores such a setting, even if it is a security setting.
//
// named holds the settings from environment variables, and settings holds all settings. The function
// renames the keys in both maps.
func normalizeListenerSettingNames(named, settings map[string]string) {
	listeners := listenerNames(settings)
	for _, name := range slices.Sorted(maps.Keys(named)) {
		correct := normalizeListenerSettingName(name, listeners)
		if _, exists := named[correct]; !exists {
			named[correct], settings[correct] = named[name], named[name]
			delete(named, name)
			delete(settings, name)
		}
	}
}

// normalizeListenerSettingName corrects the separators in the name of a per-listener setting, for example
// "scram.sha.256" to "scram-sha-256". It returns other names unchanged. The list of listeners must
// be sorted.
func normalizeListenerSettingName(name string, listeners []string) string {
	dotted := nameSeparators().ReplaceAllString(name, ".")
	for _, l := range slices.Backward(listeners) { // Try OUT_SSL before OUT.
		rest, hasPrefix := strings.CutPrefix(dotted, nameSeparators().ReplaceAllString(listenerSettingPrefix(l), "."))
		_, known := config.LookupBrokerSetting(mechanismPrefix().ReplaceAllString(rest, ""))
		if hasPrefix && known && !mechanismSetting().MatchString(rest) {
			return listenerSettingPrefix(l) + strings.Replace(rest, "scram.sha.", "scram-sha-", 1)
		}
	}
	return name
}

// clusterIDs are the environment variables that can set the cluster id, in order of
// precedence. CLUSTER_ID is used by the Apache and Confluent images, the others by the Bitnami
// image.
var clusterIDs = []string{"CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID", "KAFKA_CLUSTER_ID"}

// noSettings lists the KAFKA_ environment variables that are not broker settings. They
// configure the JVM, its logging, or the scripts of the container images.
var noSettings = []string{
	// Variables of the Apache and Confluent images.
	"KAFKA_VERSION", "KAFKA_HEAP_OPTS", "KAFKA_LOG4J_OPTS", "KAFKA_OPTS", "KAFKA_JMX_OPTS",
	"KAFKA_JVM_PERFORMANCE_OPTS", "KAFKA_GC_LOG_OPTS", "KAFKA_LOG4J_ROOT_LOGLEVEL", "KAFKA_LOG4J_LOGGERS",
	"KAFKA_TOOLS_LOG4J_LOGLEVEL", "KAFKA_JMX_HOSTNAME", "KAFKA_JMX_PORT",
	// Variables of the Bitnami image.
	"KAFKA_ENABLE_KRAFT", "KAFKA_KRAFT_CLUSTER_ID", "KAFKA_CLUSTER_ID", "KAFKA_INITIAL_CONTROLLERS",
	"KAFKA_SKIP_KRAFT_STORAGE_INIT", "KAFKA_EXTRA_FLAGS", "KAFKA_NODE_ID_COMMAND", "KAFKA_BASE_DIR",
	"KAFKA_HOME", "KAFKA_VOLUME_DIR", "KAFKA_CONF_FILE", bootstrapUsersVariable,
	// Variables of the wurstmeister/kafka container image.
	"KAFKA_CREATE_TOPICS", "KAFKA_CREATE_TOPICS_SEPARATOR",
}

// isIgnoredVariable reports whether an environment variable is known not to be a broker
// setting. For example, KAFKA_REST_ variables configure the REST proxy in the confluent-local
// image.
func isIgnoredVariable(variable string) bool {
	return slices.Contains(noSettings, variable) || strings.HasPrefix(variable, "KAFKA_REST_")
}

// serviceLink matches the variables that Kubernetes sets in each pod if there is a service
// called kafka or moldau, or one whose name begins with kafka- or moldau-.
var serviceLink = pattern.CompileOnUse(`^(KAFKA|MOLDAU)_([A-Z0-9_]+_)?(SERVICE_(HOST|PORT(_[A-Z0-9_]+)?)|PORT(_[0-9]+_(TCP|UDP)(_(PROTO|PORT|ADDR))?)?)$`)

// isKubernetesServiceVariable reports whether Kubernetes injected an environment variable for a service.
// KAFKA_PORT and KAFKA_ADVERTISED_PORT can also be legacy Kafka settings, so they count as
// injected only if their value is a URL.
func isKubernetesServiceVariable(name, value string) bool {
	if !serviceLink().MatchString(name) {
		return false
	}
	return strings.Contains(name, "_SERVICE_") || strings.Contains(name, "_TCP") || strings.Contains(name, "_UDP") ||
		strings.Contains(value, "://")
}
