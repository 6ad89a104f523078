// Package transactions holds the compatibility scenarios for transactions. Most run with both
// versions of the transaction protocol. In version 1 the producer adds partitions to the
// transaction (KIP-98); in version 2 the partition leaders add them (KIP-890).
package transactions

import "slices"

// All lists all scenarios of this package.
var All = slices.Concat(
	initScenarios,
	partitionsScenarios,
	offsetsScenarios,
	endScenarios,
	readersScenarios,
	describeScenarios,
)
