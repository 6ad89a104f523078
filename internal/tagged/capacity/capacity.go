// Package capacity lets a broker tell the controller how many replicas it can hold. It uses a tagged field of
// BrokerHeartbeat, which Apache Kafka ignores.
package capacity

import "github.com/moldau-broker/moldau/internal/tagged"

// Limit is the number of replicas that a broker can hold. The zero value is no limit.
type Limit struct {
	Replicas int64 `json:"replicas"`
	// Cause names what sets the limit, such as "its 512 MiB of memory".
	Cause string `json:"cause"`
}

// Field is the Limit in a heartbeat.
const Field = tagged.Field[Limit](tagged.Capacity)
