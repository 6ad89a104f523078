package compat

import (
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/moldau-broker/moldau/compat/scenario"
	"github.com/moldau-broker/moldau/compat/scenarios/admin"
	"github.com/moldau-broker/moldau/compat/scenarios/clients"
	"github.com/moldau-broker/moldau/compat/scenarios/cluster"
	"github.com/moldau-broker/moldau/compat/scenarios/configs"
	"github.com/moldau-broker/moldau/compat/scenarios/fetch"
	"github.com/moldau-broker/moldau/compat/scenarios/groups"
	"github.com/moldau-broker/moldau/compat/scenarios/metadata"
	"github.com/moldau-broker/moldau/compat/scenarios/offsets"
	"github.com/moldau-broker/moldau/compat/scenarios/produce"
	"github.com/moldau-broker/moldau/compat/scenarios/protocol"
	"github.com/moldau-broker/moldau/compat/scenarios/replication"
	"github.com/moldau-broker/moldau/compat/scenarios/restart"
	"github.com/moldau-broker/moldau/compat/scenarios/security"
	"github.com/moldau-broker/moldau/compat/scenarios/share"
	"github.com/moldau-broker/moldau/compat/scenarios/storage"
	"github.com/moldau-broker/moldau/compat/scenarios/streams"
	"github.com/moldau-broker/moldau/compat/scenarios/telemetry"
	"github.com/moldau-broker/moldau/compat/scenarios/tiered"
	"github.com/moldau-broker/moldau/compat/scenarios/topics"
	"github.com/moldau-broker/moldau/compat/scenarios/transactions"
)

// Scenarios returns all scenarios, sorted by id.
func Scenarios() []scenario.Scenario {
	all := slices.Concat(
		admin.All, clients.All, cluster.All, configs.All, fetch.All, groups.All,
		metadata.All, offsets.All, produce.All, protocol.All, replication.All, restart.All, security.All,
		share.All, storage.All, streams.All, telemetry.All, tiered.All, topics.All, transactions.All,
	)
	slices.SortFunc(all, func(a, b scenario.Scenario) int { return strings.Compare(a.ID, b.ID) })
	return all
}

var knownIDs = sync.OnceValue(func() map[string]bool {
	ids := map[string]bool{}
	for _, s := range Scenarios() {
		ids[s.ID] = true
	}
	return ids
})

// Match reports whether a pattern selects the scenario with this id. The id of a scenario selects only that
// scenario. Any other pattern, such as "produce" or "groups.delete.", selects the ids that begin with its
// dot-separated parts.
func Match(pattern, id string) bool {
	return pattern == id || !knownIDs()[pattern] && strings.HasPrefix(id, strings.TrimSuffix(pattern, ".")+".")
}

// Select returns the scenarios that match one of the patterns (see Match). It returns an error if a pattern
// matches none, because that is probably a typing error.
func Select(all []scenario.Scenario, patterns ...string) ([]scenario.Scenario, error) {
	for _, pattern := range patterns {
		if !slices.ContainsFunc(all, func(s scenario.Scenario) bool { return Match(pattern, s.ID) }) {
			return nil, fmt.Errorf("no scenario matches %q", pattern)
		}
	}
	return slices.DeleteFunc(slices.Clone(all), func(s scenario.Scenario) bool {
		return !slices.ContainsFunc(patterns, func(pattern string) bool { return Match(pattern, s.ID) })
	}), nil
}
