// Package share contains the scenarios for share groups (KIP-932), which use topics as queues. Start
// reading at the helper types groupFixture and member.
//
// The scenarios describe acquired records in a short text form. "0-2#1 5#2" means that the offsets 0
// to 2 are delivered for the first time, and offset 5 for the second time.
package share

import "slices"

// All lists all scenarios of this package.
var All = slices.Concat(
	groupScenarios,
	stateScenarios,
	offsetScenarios,
	sessionScenarios,
	acquireScenarios,
	acknowledgeScenarios,
	lockScenarios,
	logScenarios,
	deadLetterScenarios,
	recoveryScenarios,
)
