package config

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// providerReference matches ${PROVIDER:KEY} and ${PROVIDER:PATH:KEY}.
var providerReference = regexp.MustCompile(`\$\{([^}:]+):(?:([^}:]*):)?([^}]*)\}`)

// ResolveProviderReferences returns a copy of the settings in which references such as
// ${env:PASSWORD} are replaced by their values (KIP-421). It supports Kafka's providers for files,
// directories and environment variables. config.providers must declare each provider.
//
// If a referenced value does not exist, the function fails, because the literal text of the reference
// could otherwise become a password.
//
// The function reads local files and environment variables, so never call it with settings that came
// from the network.
func ResolveProviderReferences(settings map[string]string) (map[string]string, error) {
	declared := SplitList(settings["config.providers"])
	out := maps.Clone(settings)
	maps.DeleteFunc(out, func(name, _ string) bool { return strings.HasPrefix(name, "config.providers.") })
	for _, name := range sortedKeys(out) {
		var failure error
		out[name] = providerReference.ReplaceAllStringFunc(out[name], func(reference string) string {
			m := providerReference.FindStringSubmatch(reference)
			if !slices.Contains(declared, m[1]) {
				if d, ok := LookupBrokerSetting(name); ok && d.IsSensitive() {
					failure = fmt.Errorf("setting %s has a reference ${...} to a provider that is not in config.providers", name)
				}
				return reference
			}
			value, err := readFromProvider(settings["config.providers."+m[1]+".class"], m[2], m[3])
			if err != nil {
				failure = fmt.Errorf("setting %s: %s: %w", name, reference, err)
			}
			return value
		})
		if failure != nil {
			return nil, failure
		}
	}
	return out, nil
}

func readFromProvider(class, path, key string) (string, error) {
	var value string
	var found bool
	switch strings.TrimPrefix(strings.TrimSpace(class), "org.apache.kafka.common.config.provider.") {
	case "EnvVarConfigProvider":
		value, found = os.LookupEnv(key)
	case "DirectoryConfigProvider":
		text, err := os.ReadFile(filepath.Join(path, key))
		return string(text), err
	case "FileConfigProvider":
		text, err := os.ReadFile(path)
		if err != nil {
			return "", err
		}
		values, err := ParseProperties(path, text)
		if err != nil {
			return "", err
		}
		value, found = values[key]
	default:
		return "", fmt.Errorf("the provider is the Java class %q, which Moldau cannot run; use Kafka's provider for files, directories or variables", class)
	}
	if !found {
		return "", fmt.Errorf("%s is not set", key)
	}
	return value, nil
}
