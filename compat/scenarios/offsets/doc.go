// Package offsets contains the scenarios for ListOffsets and OffsetForLeaderEpoch.
package offsets

import "slices"

// All lists all scenarios of this package.
var All = slices.Concat(
	listScenarios,
	epochsScenarios,
)
