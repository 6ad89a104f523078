package client

import (
	"regexp"

	"github.com/moldau-broker/moldau/protocol/config"
)

// Hidden is the text that commands print instead of a secret value. Kafka prints the same text.
const Hidden = "[hidden]"

var secretName = regexp.MustCompile(`(?i)password|secret|credential|jaas|^SCRAM-`)

// IsSecretSetting reports whether a setting's value is a secret, which commands must not print. A
// setting that Moldau does not know counts as a secret if its name contains a word such as
// "password".
func IsSecretSetting(name string) bool {
	if d, ok := config.LookupBrokerSetting(name); ok {
		return d.IsSensitive()
	}
	return secretName.MatchString(name)
}
