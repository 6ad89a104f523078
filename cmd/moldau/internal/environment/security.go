package environment

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/internal/textfile"
	"github.com/moldau-broker/moldau/protocol/config"
)

const (
	// secretsDir is where the Apache and Confluent images expect keystores and their passwords.
	secretsDir = "/etc/kafka/secrets/"
	// defaultAdminPort is the default port of the HTTP admin server. If the broker generates
	// its own TLS certificate, clients can download the CA certificate there as /ca.pem.
	defaultAdminPort = "9464"
)

// secretFileVariables maps environment variables to broker settings. Each variable names a file in
// secretsDir. For a _FILENAME variable, the setting gets the file's path. For a _CREDENTIALS
// variable, it gets the file's content.
var secretFileVariables = map[string]string{
	"KAFKA_SSL_KEYSTORE_FILENAME":      "ssl.keystore.location",
	"KAFKA_SSL_KEYSTORE_CREDENTIALS":   "ssl.keystore.password",
	"KAFKA_SSL_KEY_CREDENTIALS":        "ssl.key.password",
	"KAFKA_SSL_TRUSTSTORE_FILENAME":    "ssl.truststore.location",
	"KAFKA_SSL_TRUSTSTORE_CREDENTIALS": "ssl.truststore.password",
}

// securityEnvConverter converts the special variables of Kafka's images for TLS and SASL to broker settings.
type securityEnvConverter struct {
	src      ConfigSources
	env      map[string]string
	named    map[string]string // The settings that an environment variable sets directly.
	settings map[string]string // All settings. The converter adds to them.
	used     map[string]bool   // The variables of Bitnami's image that had an effect.
}

// addSecuritySettings adds Moldau's own settings, and those for users, keystores and the JAAS file. They
// override the mounted server.properties. They do not override a setting that the user has set directly
// with its own environment variable.
func (src ConfigSources) addSecuritySettings(env, named, settings map[string]string) (warnings []string, err error) {
	c := securityEnvConverter{src: src, env: env, named: named, settings: settings, used: map[string]bool{}}
	own, err := src.settingsFromOwnVariables(env)
	if err != nil {
		return nil, err
	}
	maps.Copy(settings, own)
	maps.Copy(named, own)
	if _, ok := settings[config.AdminListener]; !ok && strings.EqualFold(strings.TrimSpace(settings[config.GenerateTLS]), "true") {
		settings[config.AdminListener] = src.defaultHost(settings) + ":" + defaultAdminPort
		settings[config.AdminMetrics] = cmp.Or(settings[config.AdminMetrics], "false") // They have the names of topics and users.
	}
	for _, step := range []func() error{c.convertJVMOptions, c.convertSecretFileVariables, c.convertBitnamiVariables} {
		if err := step(); err != nil {
			return nil, err
		}
	}
	return unusedJAASFileWarnings(settings), nil
}

func unusedJAASFileWarnings(settings map[string]string) []string {
	if path := settings[config.JAASFile]; path != "" && settings[config.FirstUsers] == "" && len(saslListeners(settings)) == 0 {
		return []string{"the JAAS file " + path + " has no effect, because no listener uses SASL; see listener.security.protocol.map"}
	}
	return nil
}

// setUnlessConfiguredByEnv changes a broker setting. It does nothing if the value is empty, or if an environment
// variable already configures this setting directly.
func (c securityEnvConverter) setUnlessConfiguredByEnv(name, value string) {
	if value != "" && c.named[name] == "" {
		c.settings[name] = value
	}
}

func (c securityEnvConverter) convertJVMOptions() error {
	settings, err := settingsFromJVMOptions(c.env)
	for name, value := range settings {
		c.setUnlessConfiguredByEnv(name, value)
	}
	return err
}

func (c securityEnvConverter) convertSecretFileVariables() (err error) {
	for _, variable := range slices.Sorted(maps.Keys(secretFileVariables)) {
		name, value := secretFileVariables[variable], secretsDir+c.env[variable]
		if c.env[variable] == "" || c.named[name] != "" {
			continue
		}
		if strings.HasSuffix(variable, "_CREDENTIALS") {
			if value, err = c.src.readSecret(value); err != nil {
				return fmt.Errorf("%s must name a readable file in %s: %w", variable, secretsDir, err)
			}
		}
		c.setUnlessConfiguredByEnv(name, value)
	}
	return nil
}

// loadSecretEnvVarsFromFiles handles security variables with the suffix _FILE. For example, if env
// contains KAFKA_OPTS_FILE, it sets KAFKA_OPTS to the content of that file and removes KAFKA_OPTS_FILE.
func (src ConfigSources) loadSecretEnvVarsFromFiles(env map[string]string) (err error) {
	for _, name := range append([]string{"KAFKA_OPTS", "KAFKA_CFG_SASL_ENABLED_MECHANISMS"}, bitnamiSecurityVariables...) {
		if path := env[name+"_FILE"]; path != "" {
			if env[name], err = src.readSecretVariable(name+"_FILE", path); err != nil {
				return err
			}
		}
		delete(env, name+"_FILE")
	}
	return nil
}

// readSecretVariable returns the text of the file that a variable names. The file must not be empty.
func (src ConfigSources) readSecretVariable(variable, path string) (string, error) {
	text, err := src.readSecret(path)
	if err != nil {
		return "", fmt.Errorf("%s must name a readable file: %w", variable, err)
	}
	if text == "" {
		return "", fmt.Errorf("%s names an empty file; fill the file or remove the variable", variable)
	}
	return text, nil
}

// readSecret returns the text of a file without blank lines around it. If the file cannot be opened, the error omits the
// path, because the path may be a secret: users sometimes set a variable to the password instead of
// to the name of the password file.
func (src ConfigSources) readSecret(path string) (string, error) {
	text, err := src.ReadFile(path)
	if withPath, ok := errors.AsType[*fs.PathError](err); ok {
		err = withPath.Err
	}
	return textfile.TrimBlankEdges(string(text)), err
}
