package security

import (
	"fmt"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/internal/auth/jaas"
	"github.com/moldau-broker/moldau/internal/textfile"
	"github.com/moldau-broker/moldau/protocol/config"
)

// listenerSettings looks up the settings of one listener. If the mechanism field is set, it also
// looks up the settings that are specific to that SASL mechanism.
type listenerSettings struct {
	Listener
	mechanism       string
	static, dynamic map[string]string
}

// Settings returns a function that looks up a setting of the listener, or its default.
func (l Listener) Settings(static map[string]string) func(name string) string {
	return listenerSettings{Listener: l, static: static}.getOrDefault
}

func (s listenerSettings) withMechanism(name string) listenerSettings {
	s.mechanism = name
	return s
}

func (s listenerSettings) listenerPrefix() string {
	return "listener.name." + strings.ToLower(s.Name) + "."
}

func (s listenerSettings) mechanismPrefix() string {
	return s.listenerPrefix() + strings.ToLower(s.mechanism) + "."
}

// lookup returns the value of a setting for this listener. A value for the SASL mechanism or the
// listener takes precedence over the broker-wide value. ok is false if the setting is not set.
func (s listenerSettings) lookup(name string) (value string, ok bool) {
	if value, ok := s.dynamic[s.listenerPrefix()+name]; ok && config.IsKeystoreSetting(name) {
		return strings.TrimSpace(value), true
	}
	prefixes := []string{s.mechanismPrefix(), s.listenerPrefix(), ""}
	if name == "ssl.client.auth" && s.Protocol.UsesSASL() {
		prefixes = prefixes[:2] // Without a prefix, this setting applies only to SSL listeners (KIP-684).
	}
	for _, prefix := range prefixes {
		if value, ok := s.static[prefix+name]; ok {
			return value, true
		}
	}
	return "", false
}

// getOrDefault returns the value of a setting, or its default.
func (s listenerSettings) getOrDefault(name string) string {
	if value, ok := s.lookup(name); ok {
		return value
	}
	return config.LayeredSettings{}.BrokerSettingGetter()(name)
}

// getOrEmpty returns the value of a setting, or "" if the setting is not set.
func (s listenerSettings) getOrEmpty(name string) string {
	value, _ := s.lookup(name)
	return value
}

// jaasOptions returns the options of the mechanism's JAAS login module, or nil if no module is
// configured. It reads listener.name.LISTENER.MECHANISM.sasl.jaas.config, or else the JAAS file. As
// in Kafka, sasl.jaas.config without that prefix is ignored.
func (s listenerSettings) jaasOptions() (map[string]string, error) {
	class := jaas.SCRAMModule
	switch s.mechanism {
	case plainMechanism:
		class = jaas.PlainModule
	case oauthMechanism:
		class = jaas.OAuthBearerModule
	case gssapiMechanism:
		class = jaas.KerberosModule
	}
	name := s.mechanismPrefix() + "sasl.jaas.config"
	if s.static[name] == "" {
		return s.jaasFileOptions(class)
	}
	m, err := jaas.ParseLoginModule(s.static[name])
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	if !isBuiltInLoginModule(m.Class) {
		return nil, fmt.Errorf("%s names the Java class %s, which Moldau cannot run; use %s", name, m.Class, class)
	}
	return m.Options, nil
}

func isBuiltInLoginModule(class string) bool {
	return class == jaas.PlainModule || class == jaas.SCRAMModule || class == jaas.OAuthBearerModule || class == jaas.KerberosModule
}

// jaasFileOptions returns the options of a login module in the listener's section of the JAAS file.
func (s listenerSettings) jaasFileOptions(class string) (options map[string]string, err error) {
	path := s.static[config.JAASFile]
	if path == "" {
		return nil, nil
	}
	text, err := textfile.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("JAAS file: %w", err)
	}
	sections, err := jaas.ParseFile(string(text))
	if err != nil {
		return nil, fmt.Errorf("JAAS file %s: %w", path, err)
	}
	modules, ok := sections[strings.ToLower(s.Name)+".KafkaServer"]
	if !ok {
		modules = sections["KafkaServer"]
	}
	if len(modules) == 0 {
		return nil, fmt.Errorf("JAAS file %s has no section KafkaServer or %s.KafkaServer", path, strings.ToLower(s.Name))
	}
	for _, m := range slices.Backward(modules) {
		if !isBuiltInLoginModule(m.Class) {
			return nil, fmt.Errorf("JAAS file %s names the Java class %s, which Moldau cannot run; use %s", path, m.Class, class)
		}
		for name, value := range m.Options {
			if strings.Contains(value, "${") { // The reference itself must not become a password.
				return nil, fmt.Errorf("JAAS file %s: option %s refers to a Java system property; write the value itself", path, name)
			}
		}
		if m.Class == class {
			options = m.Options
		}
	}
	return options, nil
}

// checkURLAllowed returns an error if the setting has a URL that the allow list does not name. The
// node sends secrets to a token URL, and sends the content of a file URL to other nodes
// (CVE-2025-27817). As in Kafka, the list is empty by default and the texts must be equal.
func (s listenerSettings) checkURLAllowed(name string) error {
	location := strings.TrimSpace(s.getOrEmpty(name))
	if location == "" || slices.Contains(config.SplitList(s.static[config.AllowedOAuthURLs]), location) {
		return nil
	}
	// The error omits the URL, because a URL may contain a password.
	return fmt.Errorf("the URL in %s is not allowed; add it to %s, or to -Dorg.apache.kafka.sasl.oauthbearer.allowed.urls in KAFKA_OPTS",
		name, config.AllowedOAuthURLs)
}
