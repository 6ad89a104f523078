// Package cluster contains the scenarios for the requests that admin tools use to inspect the
// cluster.
package cluster

import "slices"

// All lists all scenarios of this package.
var All = slices.Concat(
	describeScenarios,
	partitionsScenarios,
	quorumScenarios,
	logdirsScenarios,
)
