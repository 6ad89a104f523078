// Package stoppermit lets a client take, read and release the cluster's permission to stop. It uses tagged fields of
// AlterPartitionReassignments and ListPartitionReassignments without topics, which Apache Kafka ignores. So a change
// needs the permission Alter on the cluster, and a question needs Describe.
package stoppermit

import (
	"time"

	"github.com/moldau-broker/moldau/internal/tagged"
)

// The fields.
const (
	Change tagged.Field[Request]  = tagged.StopPermit // In an AlterPartitionReassignments request.
	Ask    tagged.Field[struct{}] = tagged.StopPermit // In a ListPartitionReassignments request.
	Answer tagged.Field[Permit]   = tagged.StopPermit // In both responses. It is the permit after the request.
)

// MaxDuration is the longest time for which a permit is given.
const MaxDuration = 24 * time.Hour

// Request takes or renews the permit for some nodes, unless other nodes have it.
type Request struct {
	Nodes []int32 `json:"nodes"`
	// Millis is the time after which the permit runs out. 0 releases the permit of these nodes.
	Millis int64 `json:"ms"`
}

// Permit says which nodes may stop. It has no nodes while it is free.
type Permit struct {
	Nodes      []int32 `json:"nodes"` // Sorted.
	LeftMillis int64   `json:"left_ms"`
	// Awaits says what must happen before the permit ends. It is a clause for a person.
	Awaits string `json:"awaits"`
}
