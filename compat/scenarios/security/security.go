package security

import (
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// All lists the scenarios of the area.
var All = withLongerTimeLimit(slices.Concat(tlsScenarios, skipWithoutSASL(slices.Concat(
	handshakeScenarios, mechanismScenarios, sessionScenarios, userScenarios,
	aclScenarios, authorizationScenarios, tokenScenarios, quotaScenarios,
))))

// withLongerTimeLimit raises the time limit, because TLS handshakes and logins are slow on a busy machine.
func withLongerTimeLimit(scenarios []scenario.Scenario) []scenario.Scenario {
	for i := range scenarios {
		scenarios[i].Limit = time.Minute
	}
	return scenarios
}

// skipWithoutSASL makes the scenarios end before their first request if no user was given.
func skipWithoutSASL(scenarios []scenario.Scenario) []scenario.Scenario {
	for i, s := range scenarios {
		scenarios[i].Run = func(t *scenario.T) {
			t.AdminLogin()
			s.Run(t)
		}
	}
	return scenarios
}

// roundTrip sends a request in the newest version that the broker and kmsg both have.
func roundTrip[R kmsg.Response](t *scenario.T, c *scenario.Conn, req kmsg.Request) R {
	return scenario.RoundTripOnConn[R](t, c, t.NewestAPIVersion(kmsg.Key(req.Key()), req.MaxVersion()), req)
}

// requireError fails the scenario unless got matches want, which may be nil.
func requireError(t *scenario.T, what string, got, want error) {
	if !errors.Is(got, want) {
		t.Fatalf("%s: got error %v, want %v", what, got, want)
	}
}
