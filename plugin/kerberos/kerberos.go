// Package kerberos adds the SASL mechanism GSSAPI to a node, for its clients and between nodes. It is a plug-in because
// the Kerberos library brings a dozen modules with it.
//
// The settings are Kafka's: sasl.enabled.mechanisms, a JAAS login module and sasl.kerberos.*. The setting
// moldau.krb5.file names the krb5.conf. Package internal/auth/kerberos implements the protocol, which the command-line
// tools also need.
package kerberos

import (
	"cmp"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/internal/auth/kerberos"
	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/protocol/config"
)

// Plugin returns Kerberos as a plug-in. It does nothing unless a listener uses the mechanism GSSAPI.
func Plugin() broker.Plugin {
	return host.Plugin{Name: "kerberos", NewGSSAPI: func() host.SASLMechanism { return new(mechanism) }}
}

// mechanism implements host.SASLMechanism.
type mechanism struct{ replays kerberos.ReplayCache }

func newLogin(s host.SASLSettings) (*kerberos.Login, *kerberos.Config, error) {
	c, err := kerberos.LoadConfig(cmp.Or(s.Get(config.KerberosFile), kerberos.DefaultConfigFile))
	if err != nil {
		return nil, nil, fmt.Errorf("GSSAPI needs a krb5.conf (%s): %w", config.KerberosFile, err)
	}
	login, err := kerberos.NewLogin(c, s.JAASOptions)
	return login, c, err
}

func (*mechanism) NewClient(s host.SASLSettings) (sasl.Mechanism, error) {
	login, _, err := newLogin(s)
	if err != nil {
		return nil, err
	}
	return kerberos.NewInitiator(login, s.Get("sasl.kerberos.service.name"))
}

func (m *mechanism) NewServer(s host.SASLSettings) (func() host.SASLExchange, error) {
	login, c, err := newLogin(s)
	if err != nil {
		return nil, err
	}
	const setting = "sasl.kerberos.principal.to.local.rules"
	rules, err := kerberos.ParseRules(config.SplitList(s.Get(setting)), c.DefaultRealm)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", setting, err)
	}
	acceptor, err := kerberos.NewAcceptor(login, &m.replays)
	if err != nil {
		return nil, err
	}
	return func() host.SASLExchange {
		x := acceptor.NewExchange()
		return func(now time.Time, message []byte) ([]byte, *string, error) {
			reply, client, err := x.Step(now, message)
			if client == nil {
				return reply, nil, err
			}
			// As in Kafka, the session outlives the ticket. connections.max.reauth.ms limits it.
			user, err := rules.UserName(*client)
			if err != nil {
				return nil, nil, err
			}
			return nil, &user, nil
		}
	}, nil
}
