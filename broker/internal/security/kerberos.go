package security

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/security/sasl"
	"github.com/moldau-broker/moldau/internal/auth/jaas"
	"github.com/moldau-broker/moldau/internal/auth/kerberos"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/scram"
)

// mentionsKerberos reports whether the listener has a Kerberos login module or service name. Such settings
// may rely on Kafka's default mechanism, GSSAPI, and must not get passwords instead.
func (s listenerSettings) mentionsKerberos() bool {
	options, _ := s.withMechanism(kerberos.Mechanism).jaasOptions() // Each enabled mechanism reports its own errors.
	return options != nil || s.getOrEmpty("sasl.kerberos.service.name") != ""
}

// enabledMechanisms returns the value of sasl.enabled.mechanisms, or its default.
func (s listenerSettings) enabledMechanisms() string {
	if names, ok := s.lookup("sasl.enabled.mechanisms"); ok {
		return names
	}
	if s.mentionsKerberos() {
		return kerberos.Mechanism
	}
	return defaultMechanisms
}

// defaultNodeMechanism returns the mechanism for other nodes if no setting names one.
func (s listenerSettings) defaultNodeMechanism() string {
	if slices.Contains(config.SplitList(s.enabledMechanisms()), kerberos.Mechanism) {
		return kerberos.Mechanism
	}
	return scram.SHA512.String()
}

func (s listenerSettings) kerberosLogin(jaasOptions map[string]string) (*kerberos.Login, *kerberos.Config, error) {
	if jaasOptions == nil {
		return nil, nil, fmt.Errorf("GSSAPI needs the login module %s in %ssasl.jaas.config or in the JAAS file; without Kerberos, set sasl.enabled.mechanisms",
			jaas.KerberosModule, s.mechanismPrefix())
	}
	c, err := kerberos.LoadConfig(cmp.Or(s.static[config.KerberosFile], kerberos.DefaultConfigFile))
	if err != nil {
		return nil, nil, fmt.Errorf("GSSAPI needs a krb5.conf (%s): %w", config.KerberosFile, err)
	}
	login, err := kerberos.NewLogin(c, jaasOptions)
	return login, c, err
}

func (s listenerSettings) newKerberosInitiator(jaasOptions map[string]string) (*kerberos.Initiator, error) {
	login, _, err := s.kerberosLogin(jaasOptions)
	if err != nil {
		return nil, err
	}
	return kerberos.NewInitiator(login, s.getOrEmpty("sasl.kerberos.service.name"))
}

func (n *Manager) newKerberosMechanism(s listenerSettings, jaasOptions map[string]string) (m sasl.Mechanism, err error) {
	login, c, err := s.kerberosLogin(jaasOptions)
	if err != nil {
		return m, err
	}
	const setting = "sasl.kerberos.principal.to.local.rules"
	rules, err := kerberos.ParseRules(config.SplitList(s.getOrDefault(setting)), c.DefaultRealm)
	if err != nil {
		return m, fmt.Errorf("%s: %w", setting, err)
	}
	acceptor, err := kerberos.NewAcceptor(login, &n.replays)
	return sasl.Mechanism{EndsWithoutReply: true, NewExchange: func() sasl.AuthExchange {
		x := acceptor.NewExchange()
		return func(_ context.Context, now time.Time, message string) (string, *sasl.Identity, error) {
			reply, client, err := x.Step(now, []byte(message))
			if client == nil {
				return string(reply), nil, err
			}
			// As in Kafka, the session outlives the ticket. connections.max.reauth.ms limits it.
			user, err := rules.UserName(*client)
			if err != nil {
				return "", nil, err
			}
			return "", &sasl.Identity{User: user}, nil
		}
	}}, err
}
