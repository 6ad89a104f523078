// Package groups contains the scenarios for classic groups, consumer groups and their
// committed offsets. They leave out version 0 of OffsetCommit and OffsetFetch, which used ZooKeeper.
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
