// Package admin contains the scenarios for leader elections, partition reassignments and
// config resources.
package admin

import "slices"

// All lists all scenarios of this package.
var All = slices.Concat(
	electScenarios,
	reassignScenarios,
	resourcesScenarios,
	refusedScenarios,
)
