// Package hiddentopics lets a client ask how much a Metadata response for all topics leaves out, because the client may not describe it.
// It uses a tagged field, which Apache Kafka ignores. The client needs the permission Describe on the cluster.
package hiddentopics

import "github.com/moldau-broker/moldau/internal/tagged"

// The fields.
const (
	Ask    tagged.Field[struct{}] = tagged.HiddenTopics // In the request.
	Answer tagged.Field[Counts]   = tagged.HiddenTopics // In the response.
)

// Counts describes what was left out.
type Counts struct {
	Topics int `json:"topics"`
	// Unhealthy counts the partitions without a leader, or with a replica out of sync that no move is adding.
	Unhealthy int `json:"unhealthy"`
}
