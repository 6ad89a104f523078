package environment

import (
	"fmt"
	"maps"

	"github.com/moldau-broker/moldau/protocol/config"
)

// ownSettings maps a variable to each of the settings that only Moldau has: MOLDAU_ADMIN_LISTENER to
// moldau.admin.listener. Every start reads these variables, in a container or not.
func ownSettings() map[string]*config.SettingDefinition {
	own := map[string]*config.SettingDefinition{}
	for _, d := range config.AllSettings()["broker"] {
		if variable := d.Variable(); variable != "" {
			own[variable] = d
		}
	}
	return own
}

// settingsFromOwnVariables returns the settings that MOLDAU_ variables give. A variable may also have
// Kafka's prefix before its name. A secret may be in the file that NAME_FILE names.
func (src ConfigSources) settingsFromOwnVariables(env map[string]string) (_ map[string]string, err error) {
	settings := map[string]string{}
	for variable, d := range ownSettings() {
		protects := d.IsSensitive() || d.Name == config.GenerateTLS
		for _, long := range []string{prefix + variable, bitnamiPrefix + variable} {
			if a, b := env[long], env[variable]; protects && a != "" && b != "" && a != b {
				return nil, fmt.Errorf("%s and %s differ; remove one of the two", long, variable)
			}
		}
		for _, name := range []string{prefix + variable, variable, variable + "_FILE"} { // The last one wins.
			value, set := env[name]
			inFile := name == variable+"_FILE"
			if !set || inFile && !d.IsSensitive() {
				continue
			}
			// Docker Compose passes an empty value if a variable is not set on the host. That must not
			// turn off a protection in silence.
			if value == "" && protects {
				return nil, fmt.Errorf("%s is empty; give it a value or remove it", name)
			}
			if inFile {
				if value, err = src.readSecretVariable(name, value); err != nil {
					return nil, err
				}
			}
			settings[d.Name] = value
		}
	}
	return settings, nil
}

// ApplyVariables changes settings by the variables that a start outside of a container reads. MOLDAU_
// variables replace a setting. Options for the JVM, such as the JAAS file in KAFKA_OPTS, only add one.
func ApplyVariables(src ConfigSources, settings map[string]string) error {
	env := parseEnviron(src.Environ)
	fromOptions, err := settingsFromJVMOptions(env)
	if err != nil {
		return err
	}
	for name, value := range fromOptions {
		if _, set := settings[name]; !set {
			settings[name] = value
		}
	}
	own, err := src.settingsFromOwnVariables(env)
	maps.Copy(settings, own)
	return err
}
