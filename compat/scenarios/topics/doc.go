// Package topics holds the compatibility scenarios for creating, changing and deleting topics.
package topics

import "slices"

// All lists all scenarios of this package.
var All = slices.Concat(
	createScenarios,
	refuseScenarios,
	deleteScenarios,
	partitionsScenarios,
	recordsScenarios,
)
