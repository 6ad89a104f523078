package environment

import (
	"fmt"
	"strings"
)

// UnsupportedSecurityError means that an environment variable asks for authentication or encryption,
// which this release does not support. The variable is not simply ignored, because the broker
// would then accept every client.
type UnsupportedSecurityError struct{ Variable, Asks string }

func (e *UnsupportedSecurityError) Error() string {
	return fmt.Sprintf("%s asks for %s, which this release does not support. "+
		"Remove the variable and use PLAINTEXT listeners if every client may connect", e.Variable, e.Asks)
}

// credentials lists the Bitnami image's environment variables that configure users and
// certificates. Listeners that need TLS or SASL are not checked here, because package broker
// rejects them.
var credentials = []struct{ name, asks string }{
	{"KAFKA_CLIENT_USERS", "users with passwords (SASL)"},
	{"KAFKA_CLIENT_PASSWORDS", "users with passwords (SASL)"},
	{"KAFKA_INTER_BROKER_USER", "a user between brokers (SASL)"},
	{"KAFKA_INTER_BROKER_PASSWORD", "a user between brokers (SASL)"},
	{"KAFKA_CONTROLLER_USER", "a user of controllers (SASL)"},
	{"KAFKA_CONTROLLER_PASSWORD", "a user of controllers (SASL)"},
	{"KAFKA_TLS_TYPE", "encryption (TLS)"},
	{"KAFKA_TLS_CLIENT_AUTH", "encryption (TLS)"},
	{"KAFKA_CERTIFICATE_PASSWORD", "encryption (TLS)"},
}

// rejectSecurityVariables returns an UnsupportedSecurityError if an environment variable asks for
// authentication or encryption. It checks only the variables that are not broker settings.
func rejectSecurityVariables(env map[string]string) error {
	for _, c := range credentials {
		for _, name := range []string{c.name, c.name + "_FILE"} {
			if env[name] != "" {
				return &UnsupportedSecurityError{name, c.asks}
			}
		}
	}
	if strings.Contains(env["KAFKA_OPTS"], "java.security.auth.login.config") {
		return &UnsupportedSecurityError{"KAFKA_OPTS", "a JAAS file with users and passwords (SASL)"}
	}
	return nil
}
