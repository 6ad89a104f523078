// Package clients contains end-to-end scenarios that use real client libraries. They check the
// results that an application sees after many requests and retries.
package clients

import "slices"

// All lists all scenarios of this package.
var All = slices.Concat(
	franzgoScenarios,
	franzgoGroupsScenarios,
	saramaScenarios,
)
