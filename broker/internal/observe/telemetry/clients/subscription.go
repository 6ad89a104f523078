package clients

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/internal/pattern"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

const (
	// maxInterval is the default push interval (interval.ms). As in Kafka, a subscription can shorten
	// the interval but cannot lengthen it.
	maxInterval = 5 * time.Minute
	allMetrics  = "*"
	// maxPropertyBytes is the length of the longest client property that is matched against a pattern.
	// The limit keeps matching fast, and still allows the longest possible client id.
	maxPropertyBytes = math.MaxInt16
)

// ClientInfo describes the sender of a request.
type ClientInfo struct {
	InstanceID                    kafkaid.ID
	ID, Principal                 string
	SoftwareName, SoftwareVersion string
	Address, Port                 string
}

// matchSelectorValues returns the values that the setting "match" can refer to.
func (c ClientInfo) matchSelectorValues() map[string]string {
	return map[string]string{
		"client_instance_id": c.InstanceID.String(), "client_id": c.ID,
		"client_software_name": c.SoftwareName, "client_software_version": c.SoftwareVersion,
		"client_source_address": c.Address, "client_source_port": c.Port,
	}
}

// Subscription is one config resource of the type CLIENT_METRICS.
type Subscription struct {
	prefixes []string
	interval time.Duration
	patterns map[string]*regexp.Regexp // By the name of the property.
}

// ParseSubscription parses the settings of a subscription.
func ParseSubscription(settings map[string]string) (Subscription, error) {
	s := Subscription{prefixes: config.SplitList(settings["metrics"]), interval: maxInterval, patterns: map[string]*regexp.Regexp{}}
	if text, ok := settings["interval.ms"]; ok {
		millis, err := strconv.Atoi(strings.TrimSpace(text))
		if err != nil {
			return Subscription{}, fmt.Errorf("interval.ms: %w", err)
		}
		s.interval = time.Duration(millis) * time.Millisecond
	}
	for _, entry := range config.SplitList(settings["match"]) {
		property, expression, _ := strings.Cut(entry, "=")
		compiled, err := pattern.CompileFullMatchRegexp(strings.TrimSpace(expression))
		if err != nil {
			return Subscription{}, fmt.Errorf("match: %w", err)
		}
		s.patterns[strings.TrimSpace(property)] = compiled
	}
	return s, nil
}

// matches reports whether the subscription applies to a client. Each pattern of the subscription
// must match the whole value of the corresponding client property, such as the client id.
func (s Subscription) matches(properties map[string]string) bool {
	for property, compiled := range s.patterns {
		value := properties[property]
		if len(value) > maxPropertyBytes || !compiled.MatchString(value) {
			return false
		}
	}
	return true
}

// MergedSubscription is the union of all subscriptions that match one client. It is immutable.
type MergedSubscription struct {
	// ID is the subscription id of the protocol. Every broker computes the same value, so a
	// client can push to any of them.
	ID       int32
	Prefixes []string // Prefixes of metric names, sorted, or only "*" for all metrics.
	Interval time.Duration
}

func mergeMatchingSubscriptions(subscriptions []Subscription, c ClientInfo) MergedSubscription {
	a, properties := MergedSubscription{Interval: maxInterval}, c.matchSelectorValues()
	for _, s := range subscriptions {
		if s.matches(properties) {
			a.Prefixes, a.Interval = append(a.Prefixes, s.prefixes...), min(a.Interval, s.interval)
		}
	}
	slices.Sort(a.Prefixes)
	if a.Prefixes = slices.Compact(a.Prefixes); slices.Contains(a.Prefixes, allMetrics) {
		a.Prefixes = []string{allMetrics}
	}
	text := fmt.Appendf(nil, "[%s]%d", strings.Join(a.Prefixes, ", "), a.Interval.Milliseconds())
	id := crc32.Checksum(text, crc32.MakeTable(crc32.Castagnoli))
	for word := range slices.Chunk(c.InstanceID[:], 4) {
		id ^= binary.BigEndian.Uint32(word)
	}
	a.ID = int32(id)
	return a
}

// IncludesMetric reports whether the subscription asks the client to push the metric with this name.
func (a MergedSubscription) IncludesMetric(metric string) bool {
	return slices.ContainsFunc(a.Prefixes, func(prefix string) bool { return prefix == allMetrics || strings.HasPrefix(metric, prefix) })
}

// MinLifetime is the shortest time for which the broker remembers a silent client, as in Kafka.
const MinLifetime = time.Minute

// ClientIdleTimeout returns how long the broker remembers the client after its last request.
func (a MergedSubscription) ClientIdleTimeout() time.Duration { return max(MinLifetime, 3*a.Interval) }
