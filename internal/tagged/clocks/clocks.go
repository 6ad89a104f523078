// Package clocks lets a broker compare its wall clock with those of the other nodes. It uses a tagged field of
// BrokerHeartbeat, which Apache Kafka ignores.
package clocks

import "github.com/moldau-broker/moldau/internal/tagged"

// The fields. A controller sends OthersField only in response to OwnField.
const (
	// OwnField is the broker's clock, in milliseconds since 1970.
	OwnField    = tagged.Field[int64](tagged.Clocks)
	OthersField = tagged.Field[Others](tagged.Clocks)
)

// Others describes the clocks of the active controller and of the running brokers, without the node that asks.
type Others struct {
	// Count is the number of clocks. LowestMs and HighestMs mean nothing if it is 0.
	Count     int   `json:"count"`
	LowestMs  int64 `json:"lowest_ms"`
	HighestMs int64 `json:"highest_ms"`
	// IsIncomplete is true if a registered broker sends no heartbeats.
	IsIncomplete bool `json:"incomplete,omitzero"`
}

// Add counts a clock.
func (o *Others) Add(ms int64) {
	if o.Count++; o.Count == 1 {
		o.LowestMs, o.HighestMs = ms, ms
	}
	o.LowestMs, o.HighestMs = min(o.LowestMs, ms), max(o.HighestMs, ms)
}
