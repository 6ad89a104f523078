package config

import (
	"slices"
	"strconv"
	"strings"
)

// A temporary throttle belongs to the moves of `moldau cluster`, and may be deleted when they have ended.
// Kafka stores no owner with a setting, so the values themselves carry a mark that has no effect. This
// also works with Apache's brokers, and needs no second write that a crash could prevent.
// See docs/internals/adr/0010-moves-without-stored-state.md.
const (
	// temporaryRateDigits ends a temporary rate. No round number ends like this, decimal or binary.
	temporaryRateDigits = 1207
	temporaryRateUnit   = 10_000
	// temporaryReplica is in each temporary list of replicas. It names a broker that does not exist.
	temporaryReplica = "0:2147483647"
)

// The names of the settings that throttle replication (KIP-73). The rates are broker settings, and the
// lists are topic settings. The leader's setting is first.
var (
	ThrottleRates = []string{LeaderThrottledRate, FollowerThrottledRate}
	ThrottleLists = []string{LeaderThrottledReplicas, FollowerThrottledReplicas}
)

// TemporaryRate returns the value for a temporary throttle rate. It differs from bytesPerSecond by less
// than 10,000.
func TemporaryRate(bytesPerSecond int64) string {
	return strconv.FormatInt(bytesPerSecond/temporaryRateUnit*temporaryRateUnit+temporaryRateDigits, 10)
}

// TemporaryReplicas returns the value for a temporary list of throttled replicas, each PARTITION:BROKER.
func TemporaryReplicas(replicas []string) string {
	return strings.Join(append(slices.Compact(slices.Sorted(slices.Values(replicas))), temporaryReplica), ",")
}

// IsTemporaryThrottle reports whether a setting has a value from TemporaryRate or TemporaryReplicas.
func IsTemporaryThrottle(name, value string) bool {
	if slices.Contains(ThrottleRates, name) {
		rate, err := strconv.ParseInt(value, 10, 64)
		return err == nil && rate%temporaryRateUnit == temporaryRateDigits
	}
	return slices.Contains(ThrottleLists, name) && strings.HasSuffix(value, ","+temporaryReplica)
}
