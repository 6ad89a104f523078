package config

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/internal/textfile"
)

// providerReference matches ${PROVIDER:KEY} and ${PROVIDER:PATH:KEY}.
var providerReference = regexp.MustCompile(`\$\{([^}:]+):(?:([^}:]*):)?([^}]*)\}`)

// providerSetting matches the settings of providers that this file reads.
var providerSetting = regexp.MustCompile(`^config\.providers\..+\.(class|param\.allowed\.paths|param\.allowlist\.pattern)$`)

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
	maps.DeleteFunc(out, func(name, _ string) bool { return providerSetting.MatchString(name) })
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
			value, err := readFromProvider(settings, "config.providers."+m[1], m[2], m[3])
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

// readFromProvider returns the value of one reference. The settings of the provider begin with prefix.
func readFromProvider(settings map[string]string, prefix, path, key string) (string, error) {
	class := settings[prefix+".class"]
	var value string
	var found bool
	switch strings.TrimPrefix(strings.TrimSpace(class), "org.apache.kafka.common.config.provider.") {
	case "EnvVarConfigProvider":
		if err := checkVariableAllowed(settings, prefix+".param.allowlist.pattern", key); err != nil {
			return "", err
		}
		value, found = os.LookupEnv(key)
	case "DirectoryConfigProvider":
		text, err := readAllowedFile(settings, prefix+".param.allowed.paths", filepath.Join(path, key))
		return textfile.TrimBlankEdges(string(text)), err
	case "FileConfigProvider":
		text, err := readAllowedFile(settings, prefix+".param.allowed.paths", path)
		if err != nil {
			return "", err
		}
		values, _, err := ParseProperties(path, text)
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

// checkVariableAllowed returns an error if the setting limit has a pattern that does not match the
// whole name of the variable.
func checkVariableAllowed(settings map[string]string, limit, variable string) error {
	pattern, limited := settings[limit]
	if !limited {
		return nil
	}
	switch allowed, err := regexp.MatchString("^(?:"+pattern+")$", variable); {
	case err != nil:
		return fmt.Errorf("%s: %w", limit, err)
	case !allowed:
		return fmt.Errorf("%s does not allow the variable %s", limit, variable)
	}
	return nil
}

// readAllowedFile reads a file, unless the setting limit lists paths and the file is under none of
// them. It compares real paths, because ".." or a symbolic link could lead out of an allowed directory.
func readAllowedFile(settings map[string]string, limit, path string) ([]byte, error) {
	if settings[limit] == "" {
		return textfile.ReadFile(path)
	}
	path, err := realPath(path)
	if err != nil {
		return nil, err
	}
	for _, item := range SplitList(settings[limit]) {
		allowed, err := realPath(item)
		if err != nil || !filepath.IsAbs(item) {
			return nil, fmt.Errorf("%s has %q, which is not an absolute path that exists", limit, item)
		}
		if below, err := filepath.Rel(allowed, path); err == nil && filepath.IsLocal(below) {
			return textfile.ReadFile(path)
		}
	}
	return nil, fmt.Errorf("%s does not allow the file %s", limit, path)
}

func realPath(path string) (string, error) {
	absolute, err := filepath.Abs(path)
	if err != nil {
		return "", err
	}
	return filepath.EvalSymlinks(absolute)
}
