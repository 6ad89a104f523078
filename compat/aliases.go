package compat

import (
	"context"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// These aliases let a program run scenarios without importing package scenario.
type (
	// Scenario is a test case: a sequence of requests to a broker and the expected results.
	Scenario = scenario.Scenario
	// T is the handle through which a running scenario talks to the broker.
	T = scenario.T
	// Security holds the settings for connecting to a listener that uses TLS or SASL.
	Security = scenario.SecurityConfig
	// Version is the test result for one version of an API. It records whether the broker responded in
	// that version and whether the responses were well-formed.
	Version = scenario.APIVersionResult
	// Conn is a low-level connection to a broker. It sends the caller's requests and raw bytes
	// unchanged.
	Conn = scenario.Conn
	// Exchange is a request with its response.
	Exchange = scenario.RequestResponsePair
	// Pending is a request whose response has not been read.
	Pending = scenario.PendingRequest
)

// Default time limits for scenarios that do not set their own.
const (
	DefaultLimit = scenario.DefaultLimit
	RestartLimit = scenario.RestartLimit
)

// ErrClosed is the error returned when the broker has closed the connection.
var ErrClosed = scenario.ErrClosed

// Dial connects to a broker with the given client ID. The deadline of ctx applies to the whole
// lifetime of the connection.
func Dial(ctx context.Context, addr, clientID string) (*Conn, error) {
	return scenario.Dial(ctx, addr, clientID)
}

// FormatMessage formats a request or response as human-readable text.
func FormatMessage(m any) string { return scenario.FormatMessage(m) }

// IsValidKafkaRelease reports whether the string is a Kafka version number, such as 3.9 or 4.0.1.
func IsValidKafkaRelease(release string) bool { return scenario.IsValidKafkaRelease(release) }
