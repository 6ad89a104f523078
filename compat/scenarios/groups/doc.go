// Package groups contains the scenarios for classic groups, consumer groups and their
// committed offsets.
package groups

import "slices"

// All lists all scenarios of this package.
var All = slices.Concat(
	coordinatorScenarios,
	joinScenarios,
	syncScenarios,
	membersScenarios,
	describeScenarios,
	deleteScenarios,
	commitScenarios,
	offsetsScenarios,
	consumerScenarios,
)
