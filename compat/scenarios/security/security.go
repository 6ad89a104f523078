package security

import (
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// All lists all scenarios of this package.
var All = raiseScenarioTimeLimits(slices.Concat(tlsScenarios, makeScenariosRequireSASL(slices.Concat(
	handshakeScenarios, mechanismScenarios, sessionScenarios, userScenarios,
	aclScenarios, authorizationScenarios, tokenScenarios, quotaScenarios,
))))

// raiseScenarioTimeLimits raises the time limit, because TLS handshakes and logins are slow on a busy machine.
func raiseScenarioTimeLimits(scenarios []scenario.Scenario) []scenario.Scenario {
	for i := range scenarios {
		scenarios[i].Limit = time.Minute
	}
	return scenarios
}

// makeScenariosRequireSASL wraps the scenarios so that they are skipped if the test run has no SASL
// credentials for a super user.
func makeScenariosRequireSASL(scenarios []scenario.Scenario) []scenario.Scenario {
	for i, s := range scenarios {
		scenarios[i].Run = func(t *scenario.T) {
			t.AdminLogin()
			s.Run(t)
		}
	}
	return scenarios
}

// roundTrip sends a request and returns the response. It uses the newest API version that both the
// broker and franz-go's kmsg package support.
func roundTrip[R kmsg.Response](t *scenario.T, c *scenario.Conn, req kmsg.Request) R {
	return scenario.RoundTripOnConn[R](t, c, t.NewestAPIVersion(kmsg.Key(req.Key()), req.MaxVersion()), req)
}

// requireErrorIs fails the scenario unless got matches want, which may be nil.
func requireErrorIs(t *scenario.T, what string, got, want error) {
	if !errors.Is(got, want) {
		t.Fatalf("%s: got error %v, want %v", what, got, want)
	}
}
