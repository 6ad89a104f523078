// Package metadata contains the scenarios that check the topics and brokers in Metadata
// responses.
package metadata

import "slices"

// All lists all scenarios of this package.
var All = slices.Concat(
	metadataScenarios,
	idsScenarios,
	operationsScenarios,
)
