// Package fetch contains the scenarios for Fetch requests: returned records, size limits,
// leader epochs and fetch sessions.
package fetch

import "slices"

// All lists all scenarios of this package.
var All = slices.Concat(
	fetchScenarios,
	limitsScenarios,
	epochsScenarios,
	sessionScenarios,
	unusualScenarios,
)
