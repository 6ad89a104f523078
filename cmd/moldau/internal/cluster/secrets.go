package cluster

import (
	"regexp"

	"github.com/moldau-broker/moldau/protocol/config"
)

// Hidden replaces a secret in the output of a command. Kafka uses the same text.
const Hidden = "[hidden]"

var secretName = regexp.MustCompile(`(?i)password|secret|credential|jaas|^SCRAM-`)

// IsSecretSetting reports whether commands must not print the value of a setting. It judges an
// unknown setting by its name.
func IsSecretSetting(name string) bool {
	if d, ok := config.LookupBrokerSetting(name); ok {
		return d.IsSensitive()
	}
	return secretName.MatchString(name)
}
