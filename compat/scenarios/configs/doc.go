// Package configs contains the scenarios that describe and alter topic, broker and group
// configs, and that check the effect of the changes.
package configs

import "slices"

// All lists all scenarios of this package.
var All = slices.Concat(
	describeScenarios,
	alterScenarios,
	incrementalScenarios,
	effectScenarios,
)
