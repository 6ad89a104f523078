// Package streams contains the scenarios for streams groups (KIP-1071), in which the broker assigns
// the tasks of a Kafka Streams application.
package streams

import "slices"

// All lists all scenarios of this package.
var All = slices.Concat(membershipScenarios, topologyScenarios, assignmentScenarios, offsetsScenarios, adminScenarios)
