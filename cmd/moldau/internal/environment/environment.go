// Package environment turns the environment variables of Kafka's container images into
// broker settings. So Moldau's image can replace apache/kafka, confluentinc/cp-kafka,
// confluentinc/confluent-local, bitnami/kafka and wurstmeister/kafka.
//
// Start reading at BuildStartupConfig, which converts a ConfigSources into broker settings. names.go
// maps environment variable names to setting names. security.go and bitnami.go convert the variables
// for users and certificates. mounted.go builds the ConfigSources for the current container.
// own.go reads the MOLDAU_ variables, also outside of containers.
// review.go and jvm.go find the variables and JVM options that have no effect.
//
// This package does not interpret or validate the settings; package broker does that.
package environment

import (
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/broker"
)

// ConfigSources holds the inputs that configure a container: environment variables, a settings file
// and mount points.
type ConfigSources struct {
	// Environ holds the environment variables in the format of os.Environ. If a name occurs
	// twice, the later value wins.
	Environ []string
	// File holds the settings of a mounted server.properties; nil if there is none.
	File map[string]string
	// FileWarnings are the warnings about the text of File.
	FileWarnings []string
	// FilePath is the path of File if it was found at one of the images' places.
	FilePath string
	// FileAlone means that broker settings come only from File, not from environment
	// variables. Bitnami's images behave this way if the file is mounted at Bitnami's config
	// path.
	FileAlone bool
	// OutsideContainer means that the process shows no sign of a container, so it shares the machine's network.
	OutsideContainer bool
	// Mounts are the mount points of the container.
	Mounts []string
	// ReadFile reads settings, passwords and certificates, like textfile.ReadFile.
	ReadFile func(path string) ([]byte, error)
	// Resolve is like listen.Resolve. It may be nil.
	Resolve func(name string) []netip.Addr
}

// StartupConfig is the broker's startup configuration, derived from a container's environment
// variables and mounted files.
type StartupConfig struct {
	// Settings are the broker settings, keyed by their Kafka names.
	Settings map[string]string
	// ClusterID is the cluster ID used to format an empty data directory. If it is "", the broker
	// generates a random ID.
	ClusterID string
	// Topics lists the topics that must exist before the broker accepts clients.
	Topics []broker.Topic
	// LogLevel is the name of a log/slog level. It is empty if no environment variable sets the log
	// level.
	LogLevel string
	// Warnings are messages for the user about environment variables and settings that have no
	// effect.
	Warnings []string
}

// BuildStartupConfig builds the broker's configuration from src as the apache/kafka image does: environment
// variables override the mounted file. The image's defaults apply only if neither the
// variables nor the file contain any setting. A returned error names the invalid variable and
// says how to correct it.
func BuildStartupConfig(src ConfigSources) (StartupConfig, error) {
	env := parseEnviron(src.Environ)
	if err := src.loadSecretEnvVarsFromFiles(env); err != nil {
		return StartupConfig{}, err
	}
	topics, err := parseTopicsToCreate(env["KAFKA_CREATE_TOPICS"], env["KAFKA_CREATE_TOPICS_SEPARATOR"])
	if err != nil {
		return StartupConfig{}, err
	}
	start := StartupConfig{ClusterID: clusterIDFromEnv(env), Topics: topics}
	start.LogLevel, start.Warnings = log4jToSlogLevel(env["KAFKA_LOG4J_ROOT_LOGLEVEL"])

	named, warnings := settingsFromEnv(env)
	if src.FileAlone && len(named) > 0 {
		warnings = []string{"the variables for " + strings.Join(slices.Sorted(maps.Keys(named)), ", ") + " have no effect, because " + src.FilePath + " disables them"}
		named = map[string]string{}
	}
	start.Warnings = slices.Concat(start.Warnings, src.FileWarnings, warnings)
	switch {
	case src.File != nil:
		start.Settings = maps.Clone(src.File)
	case len(named) == 0:
		start.Settings = QuickStartDefaults()
	default:
		start.Settings = map[string]string{}
	}
	maps.Copy(start.Settings, named)
	switch host, isDefault := src.addDefaultListeners(start.Settings); {
	case !isDefault || !src.OutsideContainer:
	case host == "":
		start.Warnings = append(start.Warnings, "all interfaces are served, because the settings name another machine and have no listeners; set "+
			prefix+"LISTENERS and see docs/guide/security.md")
	default:
		start.Warnings = append(start.Warnings, "only this machine can connect, because this is no container; to serve other machines, set "+
			prefix+"LISTENERS="+SetListenerHostsToWildcard(start.Settings["listeners"]))
	}
	normalizeListenerSettingNames(named, start.Settings)
	warnings, err = src.addSecuritySettings(env, named, start.Settings)
	if err != nil {
		return StartupConfig{}, err
	}
	start.Warnings = append(start.Warnings, warnings...)
	if !src.OutsideContainer {
		start.Warnings = append(start.Warnings, loopbackListenerWarnings(src.listenersEnvVarName(env), start.Settings)...)
	}
	if start.Settings["log.dirs"] == "" && start.Settings["log.dir"] == "" {
		start.Settings["log.dirs"], warnings = chooseDataDir(src.Mounts, env["HOSTNAME"])
		start.Warnings = append(start.Warnings, warnings...)
	}
	return start, nil
}

// QuickStartDefaults returns the settings for a node that was given no settings file. It sets the initial rebalance
// delays and the assignment intervals to 0, so that a new consumer can start reading immediately.
func QuickStartDefaults() map[string]string {
	return map[string]string{
		"group.initial.rebalance.delay.ms":         "0",
		"group.streams.initial.rebalance.delay.ms": "0",
		"group.consumer.assignment.interval.ms":    "0",
		"group.share.assignment.interval.ms":       "0",
		"group.streams.assignment.interval.ms":     "0",
	}
}

// parseEnviron parses NAME=VALUE pairs into a map.
func parseEnviron(environ []string) map[string]string {
	env := map[string]string{}
	for _, pair := range environ {
		if name, value, ok := strings.Cut(pair, "="); ok {
			env[name] = value
		}
	}
	return env
}

// settingsFromEnv converts environment variables to broker settings, and also returns warnings.
// If KAFKA_X and KAFKA_CFG_X differ, the variable of the image for which the file was written wins.
func settingsFromEnv(env map[string]string) (map[string]string, []string) {
	out, sources := map[string]string{}, map[string]string{}
	var warnings, links []string
	names := slices.Sorted(maps.Keys(env))
	for _, name := range names {
		switch {
		case !strings.HasPrefix(name, prefix), strings.HasPrefix(name, bitnamiPrefix), isIgnoredVariable(name):
		case secretFileVariables[name] != "", isBitnamiSecurityVariable(name), strings.HasPrefix(name, prefix+"MOLDAU_"): // See addSecuritySettings.
		case isKubernetesServiceVariable(name, env[name]):
			links = append(links, name)
		default:
			if key := envVarToSettingName(name); key != "" {
				out[key], sources[key] = env[name], name
			}
		}
	}
	for _, name := range names {
		if !strings.HasPrefix(name, bitnamiPrefix) {
			continue
		}
		key, winner := bitnamiEnvVarToSettingName(name), name
		if loser := sources[key]; loser != "" && env[loser] != env[name] {
			if !isWrittenForBitnami(env) {
				winner, loser = loser, winner
			}
			warnings = append(warnings, loser+" has no effect, because "+winner+" sets "+key+", too; remove one of the two")
		}
		out[key] = env[winner]
	}
	if len(links) > 0 {
		warnings = append(warnings, "Kubernetes sets "+strings.Join(links, ", ")+
			" for a service called kafka. They are not settings and are ignored; enableServiceLinks: false in the pod removes them")
	}
	return out, warnings
}

// isWrittenForBitnami reports whether the variables that no broker can do without have Bitnami's names. Files for other
// images often have leftover KAFKA_CFG_ variables, which those images ignore.
func isWrittenForBitnami(env map[string]string) bool {
	return env["ALLOW_PLAINTEXT_LISTENER"] != "" || env[bitnamiPrefix+"PROCESS_ROLES"] != "" || env[bitnamiPrefix+"ZOOKEEPER_CONNECT"] != "" ||
		env[prefix+"PROCESS_ROLES"] == "" && env[prefix+"ZOOKEEPER_CONNECT"] == ""
}

// clusterIDFromEnv returns the cluster ID from the environment. If several variables set it, the first one
// in clusterIDs wins.
func clusterIDFromEnv(env map[string]string) string {
	for _, name := range clusterIDs {
		if id := strings.TrimSpace(env[name]); id != "" {
			return id
		}
	}
	return ""
}

// log4jToSlogLevel converts a log4j level name to a log/slog level name. It returns a warning if the level
// is unknown.
func log4jToSlogLevel(level string) (string, []string) {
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
