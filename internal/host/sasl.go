package host

import (
	"time"

	"github.com/twmb/franz-go/pkg/sasl"
)

// SASLMechanism is a SASL mechanism that a plug-in provides. All listeners of a node share one, so it can detect a
// message that is replayed on another listener. Any goroutine may call it.
type SASLMechanism interface {
	// NewServer checks the settings of a listener that accepts the mechanism. The function that it returns begins one
	// authentication.
	NewServer(SASLSettings) (func() SASLExchange, error)
	// NewClient returns the mechanism with which the node authenticates to that listener of other nodes.
	NewClient(SASLSettings) (sasl.Mechanism, error)
}

// SASLSettings are the settings of one mechanism on one listener.
type SASLSettings struct {
	// Get returns a setting or its default. Values with the prefix of the listener or the mechanism take precedence.
	Get func(name string) string
	// JAASOptions are the options of the mechanism's login module.
	JAASOptions map[string]string
}

// SASLExchange is the server's side of one authentication. It takes the client's next message, and returns either a
// reply or, after the last message, the name of the user. It is not called again after a user or an error.
type SASLExchange func(now time.Time, message []byte) (reply []byte, user *string, err error)
