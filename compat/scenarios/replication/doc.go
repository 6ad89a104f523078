// Package replication has the scenarios of the area replication: followers, changes of leaders
// and coordinators, and a stopped broker. They apply only to clusters of three brokers or more.
package replication

import (
	"cmp"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// All has the scenarios of this area.
var All = withLimit(slices.Concat(
	placementScenarios,
	followerScenarios,
	moveScenarios,
	coordinatorScenarios,
	outageScenarios,
))

// limit is the default time limit of this area. Its scenarios wait for many changes of metadata,
// and Kafka's followers may pause for a second after each.
const limit = 90 * time.Second

func withLimit(all []scenario.Scenario) []scenario.Scenario {
	for i := range all {
		all[i].Limit = cmp.Or(all[i].Limit, limit)
	}
	return all
}
