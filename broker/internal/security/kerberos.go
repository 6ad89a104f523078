package security

import (
	"context"
	"fmt"
	"slices"
	"time"

	saslclient "github.com/twmb/franz-go/pkg/sasl"

	"github.com/moldau-broker/moldau/broker/internal/security/sasl"
	"github.com/moldau-broker/moldau/internal/auth/jaas"
	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/scram"
)

// mentionsKerberos reports whether the listener has a Kerberos login module or service name. Such settings
// may rely on Kafka's default mechanism, GSSAPI, and must not get passwords instead.
func (s listenerSettings) mentionsKerberos() bool {
	options, _ := s.withMechanism(gssapiMechanism).jaasOptions() // Each enabled mechanism reports its own errors.
	return options != nil || s.getOrEmpty("sasl.kerberos.service.name") != ""
}

// enabledMechanisms returns the value of sasl.enabled.mechanisms, or its default.
func (s listenerSettings) enabledMechanisms() string {
	if names, ok := s.lookup("sasl.enabled.mechanisms"); ok {
		return names
	}
	if s.mentionsKerberos() {
		return gssapiMechanism
	}
	return defaultMechanisms
}

// defaultNodeMechanism returns the mechanism for other nodes if no setting names one.
func (s listenerSettings) defaultNodeMechanism() string {
	if slices.Contains(config.SplitList(s.enabledMechanisms()), gssapiMechanism) {
		return gssapiMechanism
	}
	return scram.SHA512.String()
}

// gssapiSettings returns what the plug-in needs, or an error if the listener or the program cannot use GSSAPI.
func (n *Manager) gssapiSettings(s listenerSettings, jaasOptions map[string]string) (host.SASLSettings, error) {
	switch {
	case jaasOptions == nil:
		return host.SASLSettings{}, fmt.Errorf("GSSAPI needs the login module %s in %ssasl.jaas.config or in the JAAS file; "+
			"without Kerberos, set sasl.enabled.mechanisms", jaas.KerberosModule, s.mechanismPrefix())
	case n.gssapi == nil:
		return host.SASLSettings{}, host.MissingError("the SASL mechanism GSSAPI", "kerberos")
	}
	return host.SASLSettings{Get: s.getOrDefault, JAASOptions: jaasOptions}, nil
}

func (n *Manager) newGSSAPIClient(s listenerSettings, jaasOptions map[string]string) (saslclient.Mechanism, error) {
	settings, err := n.gssapiSettings(s, jaasOptions)
	if err != nil {
		return nil, err
	}
	return n.gssapi.NewClient(settings)
}

func (n *Manager) newGSSAPIServer(s listenerSettings, jaasOptions map[string]string) (sasl.Mechanism, error) {
	settings, err := n.gssapiSettings(s, jaasOptions)
	if err != nil {
		return sasl.Mechanism{}, err
	}
	newExchange, err := n.gssapi.NewServer(settings)
	return sasl.Mechanism{EndsWithoutReply: true, NewExchange: func() sasl.AuthExchange {
		step := newExchange()
		return func(_ context.Context, now time.Time, message string) (string, *sasl.Identity, error) {
			reply, user, err := step(now, []byte(message))
			if user == nil || err != nil {
				return string(reply), nil, err
			}
			return "", &sasl.Identity{User: *user}, nil
		}
	}}, err
}
