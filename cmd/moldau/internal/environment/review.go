package environment

import (
	"maps"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/internal/pattern"
	"github.com/moldau-broker/moldau/protocol/config"
)

// ownVariables lists the MOLDAU_ variables that are not settings; ownSettings has the others. Some are for
// other commands or for compose files, and are listed because a broker often runs in the same shell.
var ownVariables = []string{
	"MOLDAU_LOG_FORMAT", "MOLDAU_IN_CONTAINER",
	"MOLDAU_TEST_API", "MOLDAU_TEST_API_ALLOW_REMOTE", "MOLDAU_TEST_API_TOKEN", "MOLDAU_TEST_KEEP_DATA", "MOLDAU_TEST_NODES", "MOLDAU_TEST_SEED",
	"MOLDAU_ADMIN", "MOLDAU_PASSWORD", "MOLDAU_FROM_PASSWORD", "MOLDAU_REGISTRY_PASSWORD", "MOLDAU_IMAGE",
	"MOLDAU_BINARY",
}

// isOwnVariable reports whether Moldau reads a variable with this name.
func isOwnVariable(name string) bool {
	if strings.HasPrefix(name, "MOLDAU_CLI_") { // The client commands read these, and no setting begins so.
		return true
	}
	own := ownSettings()
	secret := own[strings.TrimSuffix(name, "_FILE")]
	return slices.Contains(ownVariables, name) || own[name] != nil || secret != nil && secret.IsSensitive()
}

// commandPlaceholder matches what wurstmeister's image replaces with the output of a command.
var commandPlaceholder = pattern.CompileOnUse(`_\{[A-Z_]+_COMMAND\}`)

const noNodeIDCommand = "no command runs, and node.id is 1 unless it is set"

// scriptVariables classifies the variables that change what the scripts of another image do. A variable
// is silent if it is empty or has the value same.
var scriptVariables = map[string]struct {
	severity      config.Severity
	instead, same string
}{
	"KAFKA_JMX_PORT":                {instead: noJMX},
	"JMX_PORT":                      {instead: noJMX},
	"BROKER_ID_COMMAND":             {instead: noNodeIDCommand},
	"HOSTNAME_COMMAND":              {instead: "no command runs, and only advertised.listeners gives the host name"},
	"RACK_COMMAND":                  {instead: "no command runs, and only broker.rack gives the rack"},
	"CUSTOM_INIT_SCRIPT":            {instead: "no script runs"},
	"KAFKA_LOG4J_LOGGERS":           {instead: oneLogger},
	"KAFKA_INITIAL_CONTROLLERS":     {instead: "the controllers in controller.quorum.bootstrap.servers form the quorum"},
	"KAFKA_SKIP_KRAFT_STORAGE_INIT": {instead: "an empty data directory is always formatted", same: "false"},
	"KAFKA_EXTRA_FLAGS":             {severity: config.Unsafe, instead: "only variables and the mounted server.properties give settings"},
	"KAFKA_NODE_ID_COMMAND":         {severity: config.Unsafe, instead: noNodeIDCommand},
	"KAFKA_CONF_FILE": {
		severity: config.Unsafe, instead: "the settings file is " + bitnamiFile + " or " + apacheFile,
		same: "/opt/bitnami/kafka/config/server.properties",
	},
}

// ReviewVariables returns warnings for the environment variables and JVM options that have no effect on a
// broker with the given final settings. It returns an error if ignoring one of them is unsafe and the
// settings do not accept that. fromEnvironment tells whether BuildStartupConfig has read the variables.
func ReviewVariables(src ConfigSources, fromEnvironment bool, settings map[string]string) (warnings []string, err error) {
	env := parseEnviron(src.Environ)
	if path := env["KAFKA_OPTS_FILE"]; path != "" && fromEnvironment {
		if env["KAFKA_OPTS"], err = src.readSecret(path); err != nil {
			return nil, err
		}
	}
	findings := reviewJVMOptions(env, settings)
	for _, name := range slices.Sorted(maps.Keys(env)) {
		if f := reviewVariable(name, env[name], fromEnvironment, settings); f.Instead != "" {
			findings = append(findings, f)
		}
	}
	if !fromEnvironment {
		warnings = unusedJAASFileWarnings(settings)
	}
	for _, f := range findings {
		warnings = append(warnings, f.String())
	}
	return warnings, config.RefuseUnsafe(findings, settings[config.AcceptUnsupported])
}

// reviewVariable returns the finding for one variable, or the zero value if there is none.
func reviewVariable(name, value string, fromEnvironment bool, settings map[string]string) config.Finding {
	switch script, isScript := scriptVariables[name]; {
	case isKubernetesServiceVariable(name, value):
	case strings.HasPrefix(strings.TrimPrefix(name, prefix), "MOLDAU_"):
		// A misspelled MOLDAU_USERS would leave the broker open.
		if !isOwnVariable(name) && ownSettings()[strings.TrimPrefix(name, prefix)] == nil {
			return config.Finding{Name: name, Severity: config.Unsafe, Instead: "there is no such variable; docs/reference/all-settings.md lists them"}
		}
	case fromEnvironment && strings.HasPrefix(name, prefix) && commandPlaceholder().MatchString(value):
		// Clients would be told the placeholder as an address.
		return config.Finding{Name: name, Severity: config.Unsafe, Instead: commandPlaceholder().FindString(value) +
			" stays in its value; only the start scripts of the image with a shell replace it, if HOSTNAME_COMMAND or PORT_COMMAND is set"}
	case isScript && value != "" && value != script.same && (fromEnvironment || script.severity != config.Unsafe):
		return config.Finding{Name: name, Severity: script.severity, Instead: script.instead}
	case !fromEnvironment && strings.HasPrefix(name, prefix):
		setting := envVarToSettingName(strings.Replace(name, bitnamiPrefix, prefix, 1))
		if _, known := config.LookupBrokerSetting(setting); known && settings[setting] != value || name == "KAFKA_LOG4J_ROOT_LOGLEVEL" || name == "KAFKA_CREATE_TOPICS" {
			return config.Finding{Name: name, Instead: "only `moldau serve --from-environment` reads it"}
		}
	}
	return config.Finding{}
}
