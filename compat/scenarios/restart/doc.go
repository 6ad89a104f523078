// Package restart contains the scenarios that check the state of a broker after a clean or
// unclean shutdown and a restart.
package restart

import "slices"

// All lists all scenarios of this package.
var All = slices.Concat(
	stateScenarios,
	groupsScenarios,
	clientsScenarios,
)
