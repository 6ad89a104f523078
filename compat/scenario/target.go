package scenario

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// TargetBroker is the broker that scenarios run against.
type TargetBroker struct {
	addr     string
	dialTCP  DialFunc
	security SecurityConfig
	versions map[int16]kmsg.ApiVersionsResponseApiKey
	answered *apiVersionCoverage
	node     int32
	brokers  []kmsg.MetadataResponseBroker // Sorted by node id.
	barrier  *metadataPropagationWaiter    // Nil unless BecomeSoleCoordinator has found several brokers.
	run      string                        // Id of this run; included in generated topic and group names.
	serial   *atomic.Int64                 // Sequence number of the most recently started scenario.
	restarts *brokerRestartBarrier         // Nil unless SetRestartFunc was called.

	patience  float64 // Multiplies all time limits.
	hasCanary bool    // The broker passed the canary at the start of the run.

	stop    func(ctx context.Context) error // Nil unless SetStopFunc was called.
	stopped bool                            // True during T.RunWhileBrokerStopped.
}

// NewTargetBroker connects to the broker at addr and reads the advertised versions and the node id.
// If dialer is nil, it uses a net.Dialer.
func NewTargetBroker(ctx context.Context, addr string, dialer DialFunc) (*TargetBroker, error) {
	return NewSecuredTargetBroker(ctx, addr, dialer, SecurityConfig{})
}

// NewSecuredTargetBroker is like NewTargetBroker, but it can connect to a listener that uses TLS or
// SASL.
func NewSecuredTargetBroker(ctx context.Context, addr string, dialer DialFunc, security SecurityConfig) (*TargetBroker, error) {
	t := &TargetBroker{
		addr: addr, dialTCP: dialer, security: security, versions: make(map[int16]kmsg.ApiVersionsResponseApiKey),
		answered: new(apiVersionCoverage), run: strings.ToLower(rand.Text()[:8]), serial: new(atomic.Int64),
		patience: 1,
	}
	if t.dialTCP == nil {
		t.dialTCP = new(net.Dialer).DialContext
	}
	ctx, cancel := context.WithTimeout(ctx, DefaultLimit)
	defer cancel()
	c, err := dial(ctx, t.dial, t.addr, "moldau-compat")
	if err != nil {
		return nil, err
	}
	defer func() { _ = c.Close() }()
	c.answered = t.answered
	resp, err := c.RoundTrip(kmsg.NewPtrApiVersionsRequest())
	if err != nil {
		return nil, err
	}
	for _, k := range resp.(*kmsg.ApiVersionsResponse).ApiKeys {
		t.versions[k.ApiKey] = k
	}
	if len(t.versions) == 0 {
		return nil, errors.New("the broker advertises no API")
	}
	md := &kmsg.MetadataRequest{Version: 1, Topics: []kmsg.MetadataRequestTopic{}}
	if resp, err = c.RoundTrip(md); err != nil {
		return nil, err
	}
	t.brokers = resp.(*kmsg.MetadataResponse).Brokers
	SortBrokers(t.brokers)
	if t.node, err = nodeIDForAddress(addr, t.brokers); err != nil {
		return nil, err
	}
	return t, nil
}

// AdvertisedAPIs returns the APIs that the broker advertises, sorted by API key.
func (t *TargetBroker) AdvertisedAPIs() []kmsg.ApiVersionsResponseApiKey {
	return slices.SortedFunc(maps.Values(t.versions), func(a, b kmsg.ApiVersionsResponseApiKey) int { return cmp.Compare(a.ApiKey, b.ApiKey) })
}

// APIVersionResults returns one result for each advertised version of an API. A result says whether
// the broker has responded in that version, and whether the responses were well-formed.
func (t *TargetBroker) APIVersionResults(k kmsg.ApiVersionsResponseApiKey) []APIVersionResult {
	return t.answered.resultsForVersionRange(k.ApiKey, k.MinVersion, k.MaxVersion)
}

// SetRestartFunc sets the function that restarts the broker with the same address and data. If none
// is set, scenarios that restart the broker are skipped.
func (t *TargetBroker) SetRestartFunc(restart func(ctx context.Context) error) {
	t.restarts = newBrokerRestartBarrier(func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, t.scale(restartLimit))
		defer cancel()
		if err := restart(ctx); err != nil {
			return err
		}
		if err := t.WaitUntilResponsive(ctx); err != nil || !t.hasMultipleBrokers() {
			return err
		}
		return t.runAsScenario(ctx, (*T).MoveCoordinatorsToCurrentBroker)
	})
}

// SetStopFunc sets the function that stops the broker. The function passed to SetRestartFunc must
// be able to start the broker again. Scenarios that need a stopped broker run only if both
// functions are set.
func (t *TargetBroker) SetStopFunc(stop func(ctx context.Context) error) { t.stop = stop }

// SetTimeoutMultiplier multiplies the time limits of all scenarios, for a slow broker or machine.
func (t *TargetBroker) SetTimeoutMultiplier(factor float64) { t.patience = factor }

func (t *TargetBroker) scale(limit time.Duration) time.Duration {
	return time.Duration(float64(limit) * t.patience)
}

// Restart calls the function that was passed to SetRestartFunc, and waits until the broker is ready for scenarios.
// No scenario may be running.
func (t *TargetBroker) Restart(ctx context.Context) error { return t.restarts.restart(ctx) }

// WaitUntilResponsive waits until the broker responds after a startup, at most for three minutes.
func (t *TargetBroker) WaitUntilResponsive(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, t.scale(restartLimit))
	defer cancel()
	for {
		_, err := NewSecuredTargetBroker(ctx, t.addr, t.dialTCP, t.security)
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%s does not respond after the restart: %w", t.addr, err)
		case <-time.After(50 * time.Millisecond):
		}
	}
}
