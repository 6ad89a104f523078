package client

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/moldau-broker/moldau/internal/auth/keystore"
	"github.com/moldau-broker/moldau/protocol/config"
)

// LoginName returns the user that a client with these settings is for the brokers. It returns "" if only the brokers
// know, because they derive the name from a certificate, a ticket or a token.
func LoginName(settings map[string]string) string {
	settings, err := config.ResolveProviderReferences(settings)
	if err != nil {
		return ""
	}
	get := keystore.NewClientSettingLookup(settings)
	usesTLS, usesSASL, _ := ParseSecurityProtocol(get("security.protocol"))
	if !usesSASL {
		if usesTLS && get("ssl.keystore.location")+get("ssl.keystore.key") != "" {
			return ""
		}
		return "ANONYMOUS"
	}
	module, err := readJAASLoginModule(get("sasl.jaas.config"))
	if err != nil || strings.EqualFold(module.Options["tokenauth"], "true") {
		return ""
	}
	return module.Options["username"]
}

// ErrNoSCRAM means that a listener does not let clients log in with SCRAM.
var ErrNoSCRAM = errors.New("the listener has no SCRAM")

// TryPassword reports whether a user can log in with a password. That is the only way to compare a password, because
// brokers tell neither its hash nor its salt. Of the client settings, it uses only those for TLS.
func TryPassword(ctx context.Context, settings map[string]string, user, password string, opts ...kgo.Opt) (bool, error) {
	usesTLS, usesSASL, _ := ParseSecurityProtocol(settings["security.protocol"])
	if !usesSASL {
		return false, ErrNoSCRAM
	}
	settings = maps.Clone(settings)
	if settings["security.protocol"] = "PLAINTEXT"; usesTLS {
		settings["security.protocol"] = "SSL"
	}
	security, err := SecurityOptions(settings, SetupTimeout)
	if err != nil {
		return false, err
	}
	auth, result := scram.Auth{User: user, Pass: password}, ErrNoSCRAM
	// The two mechanisms can have different passwords, after a change by kafka-configs.
	for _, mechanism := range []sasl.Mechanism{auth.AsSha512Mechanism(), auth.AsSha256Mechanism()} {
		cl, err := kgo.NewClient(slices.Concat(opts, security, []kgo.Opt{kgo.SASL(mechanism)})...)
		if err != nil {
			return false, err
		}
		err = cl.Ping(ctx)
		cl.Close()
		switch {
		case err == nil:
			result = nil
		case errors.Is(err, kerr.SaslAuthenticationFailed):
			return false, nil
		case !errors.Is(err, kerr.UnsupportedSaslMechanism):
			return false, err
		}
	}
	return result == nil, result
}
