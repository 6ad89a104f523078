// Package environment turns the environment variables of Kafka's container images into
// broker settings. So Moldau's image can replace apache/kafka, confluentinc/cp-kafka,
// confluentinc/confluent-local, bitnami/kafka and wurstmeister/kafka.
//
// Begin with Read, which is a pure function of a Source. names.go maps names of variables
// to names of settings. mounted.go reads the Source of the current container.
//
// Not here: the meaning and the checks of the settings (package broker).
package environment

import (
	"maps"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/broker"
)

// Source is the configuration that a container has received.
type Source struct {
	// Environ holds the variables, as os.Environ returns them. If a name occurs twice, the
	// later value counts.
	Environ []string
	// File holds the settings of a mounted server.properties; nil if there is none.
	File map[string]string
	// FileAlone ignores the variables that name settings, as bitnami's images do if File
	// is mounted at their path.
	FileAlone bool
	// Mounts are the mount points of the container.
	Mounts []string
}

// Start is the configuration of the broker that results from a Source.
type Start struct {
	// Settings are broker settings by Kafka's names.
	Settings map[string]string
	// ClusterID is the id to format an empty directory with; empty for a random one.
	ClusterID string
	// Topics must exist before the broker accepts clients.
	Topics []broker.Topic
	// LogLevel is a level of slog, or empty if no variable sets it.
	LogLevel string
	// Warnings are sentences about variables and settings without effect.
	Warnings []string
}

// Read merges a Source as apache/kafka's image does: variables override the mounted file.
// The defaults of the image count only if neither sets anything. An error names the
// variable and says how to correct it.
func Read(src Source) (Start, error) {
	env := variables(src.Environ)
	if err := refuseSecurity(env); err != nil {
		return Start{}, err
	}
	topics, err := parseTopics(env["KAFKA_CREATE_TOPICS"], env["KAFKA_CREATE_TOPICS_SEPARATOR"])
	if err != nil {
		return Start{}, err
	}
	start := Start{ClusterID: clusterID(env), Topics: topics}
	start.LogLevel, start.Warnings = logLevel(env["KAFKA_LOG4J_ROOT_LOGLEVEL"])

	var named map[string]string
	if !src.FileAlone {
		var warnings []string
		named, warnings = settings(env)
		start.Warnings = append(start.Warnings, warnings...)
	}
	switch {
	case src.File != nil:
		start.Settings = maps.Clone(src.File)
	case len(named) == 0:
		start.Settings = imageDefaults()
	default:
		start.Settings = map[string]string{}
	}
	maps.Copy(start.Settings, named)
	addListeners(start.Settings)
	start.Warnings = append(start.Warnings, boundToLoopback(src.listenersName(env), start.Settings)...)
	if start.Settings["log.dirs"] == "" && start.Settings["log.dir"] == "" {
		start.Settings["log.dirs"] = dataDir(src.Mounts)
	}
	return start, nil
}

// Defaults returns the settings of a broker without configuration. They are those of
// the server.properties that Kafka ships, as far as they differ from Kafka's documented
// defaults, without its listeners and directories. The rebalance delay is from the
// broker.properties beside it, so that the first consumer reads at once.
func Defaults() map[string]string {
	return map[string]string{
		"group.initial.rebalance.delay.ms":                 "0",
		"offsets.topic.replication.factor":                 "1",
		"transaction.state.log.replication.factor":         "1",
		"transaction.state.log.min.isr":                    "1",
		"share.coordinator.state.topic.replication.factor": "1",
		"share.coordinator.state.topic.min.isr":            "1",
	}
}

// ClusterDefaults is like Defaults for a node that names its controllers. Internal topics keep
// their three replicas, so that groups and transactions survive the loss of a node.
func ClusterDefaults() map[string]string {
	return map[string]string{"group.initial.rebalance.delay.ms": "0"}
}

// imageDefaults are the settings of a container that was given none. Clients are told the
// address that they used, because there is no advertised.listeners.
func imageDefaults() map[string]string {
	settings := Defaults()
	settings["listeners"] = "PLAINTEXT://:9092"
	return settings
}

// variables splits NAME=VALUE.
func variables(environ []string) map[string]string {
	env := map[string]string{}
	for _, pair := range environ {
		if name, value, ok := strings.Cut(pair, "="); ok {
			env[name] = value
		}
	}
	return env
}

// settings returns the settings that the variables name, and warnings. Bitnami's
// KAFKA_CFG_ variables override the others.
func settings(env map[string]string) (map[string]string, []string) {
	out := map[string]string{}
	var warnings, links []string
	names := slices.Sorted(maps.Keys(env))
	for _, name := range names {
		switch {
		case !strings.HasPrefix(name, prefix), strings.HasPrefix(name, bitnamiPrefix), isIgnoredVariable(name):
		case isServiceLink(name, env[name]):
			links = append(links, name)
		default:
			if key := settingName(name); key != "" {
				out[key] = env[name]
			}
		}
	}
	for _, name := range names {
		if strings.HasPrefix(name, bitnamiPrefix) && !isIgnoredVariable(name) {
			out[bitnamiName(name)] = env[name]
		}
	}
	if len(links) > 0 {
		warnings = append(warnings, "Kubernetes sets "+strings.Join(links, ", ")+
			" for a service called kafka. They are not settings and are ignored; enableServiceLinks: false in the pod removes them")
	}
	return out, warnings
}

// clusterID returns the cluster id from the first variable that sets it.
func clusterID(env map[string]string) string {
	for _, name := range clusterIDs {
		if id := strings.TrimSpace(env[name]); id != "" {
			return id
		}
	}
	return ""
}

// logLevel translates a level of log4j to slog. It returns a warning for an unknown one.
func logLevel(level string) (string, []string) {
	switch strings.ToUpper(strings.TrimSpace(level)) {
	case "":
		return "", nil
	case "TRACE", "DEBUG", "ALL":
		return "debug", nil
	case "INFO":
		return "info", nil
	case "WARN":
		return "warn", nil
	case "ERROR", "FATAL", "OFF":
		return "error", nil
	}
	return "", []string{"KAFKA_LOG4J_ROOT_LOGLEVEL=" + level + " is unknown, so the level is INFO; use TRACE, DEBUG, INFO, WARN, ERROR, FATAL or OFF"}
}
