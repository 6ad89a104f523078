// Package produce contains the scenarios for Produce requests: accepted batches, rejected
// batches and the state of idempotent producers.
package produce

import "slices"

// All lists all scenarios of this package.
var All = slices.Concat(
	produceScenarios,
	refuseScenarios,
	malformedScenarios,
	idempotentScenarios,
	answersScenarios,
)
