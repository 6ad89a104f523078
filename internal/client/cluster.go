// Package client connects to a Kafka cluster and queries it. Moldau's own commands (package
// cli) and Kafka's tools (package kafkatools) share this package, because they send the same
// requests and differ only in flags and output.
//
// Start reading at groups.go. Client embeds kadm.Client, and uses it for all requests that
// kadm already implements.
package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/retry"
)

// Client is a connection to a cluster. Close closes it.
type Client struct {
	*kadm.Client

	Raw *kgo.Client
	// Timeout limits each request that SendRequest sends.
	Timeout time.Duration
	// QuorumTimeout is how long Health waits for the active controller, and for a broker. 0 means 5 seconds.
	QuorumTimeout time.Duration

	preferred atomic.Pointer[int32] // See PreferConnectedBroker.
	connects  *connectCounter
}

// NewClient returns a client. It connects when the first request is sent.
func NewClient(timeout time.Duration, opts ...kgo.Opt) (*Client, error) {
	dial := retry.Redial((&net.Dialer{Timeout: 10 * time.Second}).DialContext) // The timeout is that of franz-go's own dialer.
	connects := new(connectCounter)
	raw, err := kgo.NewClient(append([]kgo.Opt{kgo.RetryTimeout(timeout), kgo.Dialer(dial), kgo.WithHooks(connects)}, opts...)...)
	if err != nil {
		return nil, err
	}
	cl := Wrap(raw, timeout)
	cl.connects = connects
	return cl, nil
}

// Wrap returns a client that uses the connections of raw. Its Connects stays 0.
func Wrap(raw *kgo.Client, timeout time.Duration) *Client {
	return &Client{Client: kadm.NewClient(raw), Raw: raw, Timeout: timeout, connects: new(connectCounter)}
}

type connectCounter struct{ atomic.Int64 }

// OnBrokerConnect implements kgo.HookBrokerConnect.
func (c *connectCounter) OnBrokerConnect(kgo.BrokerMetadata, time.Duration, net.Conn, error) {
	c.Add(1)
}

// Connects returns how often the client has tried to connect. While that stays the same, no answer comes from a broker
// that has restarted.
func (cl *Client) Connects() int64 { return cl.connects.Load() }

// SendRequest sends one request and returns the response. franz-go chooses the broker: it uses the
// partition leader, coordinator or controller if the request needs one, and otherwise any broker.
func SendRequest[R kmsg.Response](ctx context.Context, cl *Client, req kmsg.Request) (R, error) {
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	var zero R
	resp, err := cl.Raw.Request(ctx, req)
	if err != nil {
		return zero, err
	}
	return resp.(R), nil
}

// IsUnsupportedAPIError reports whether a request failed because the brokers do not support its API key
// or its version.
func IsUnsupportedAPIError(err error) bool {
	// franz-go does not export these errors.
	return err != nil && (strings.Contains(err.Error(), "request key is unknown") || strings.Contains(err.Error(), "broker is too old"))
}

// BrokerError is an error code from a broker, with the broker's message.
type BrokerError struct {
	Err     *kerr.Error
	Message string // Empty if the broker sent none.
}

func (e *BrokerError) Error() string {
	if e.Message == "" {
		return e.Err.Error()
	}
	return fmt.Sprintf("%s: %s", e.Err.Message, e.Message)
}

func (e *BrokerError) Unwrap() error { return e.Err }

// WithMessage adds the broker's message to an error code of kadm's results. Other errors, and nil, stay.
func WithMessage(err error, message string) error {
	if known, ok := errors.AsType[*kerr.Error](err); ok {
		return &BrokerError{known, message}
	}
	return err
}

// ErrorFromCode returns the *BrokerError for an error code and an optional message, or nil
// if the code is 0.
func ErrorFromCode(code int16, message *string) error {
	return WithMessage(kerr.ErrorForCode(code), stringOrEmpty(message))
}
