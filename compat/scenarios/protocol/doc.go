// Package protocol contains the scenarios for ApiVersions, request headers and frames, and
// malformed requests.
package protocol

import "slices"

// All lists all scenarios of this package.
var All = slices.Concat(
	apiversionsScenarios,
	requestsScenarios,
)
