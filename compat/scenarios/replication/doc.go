// Package replication contains the scenarios for followers, leader and coordinator changes,
// and broker outages. They apply only to clusters of at least three brokers.
package replication

import (
	"cmp"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// All lists all scenarios of this package.
var All = applyDefaultTimeLimit(slices.Concat(
	placementScenarios,
	followerScenarios,
	moveScenarios,
	coordinatorScenarios,
	outageScenarios,
))

// limit is the default time limit for the scenarios of this package. It is long because they
// wait for many metadata changes, and Kafka's followers may pause for a second after each
// change.
const limit = 90 * time.Second

func applyDefaultTimeLimit(all []scenario.Scenario) []scenario.Scenario {
	for i := range all {
		all[i].Limit = cmp.Or(all[i].Limit, limit)
	}
	return all
}
