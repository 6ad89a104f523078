package logreport

import (
	"github.com/moldau-broker/moldau/internal/tagged"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// LeaderTruncation is a field of a partition in an AlterPartition request. It describes the leader's log at the start of the last
// epoch that it began although it may have lacked committed records. The leader sends it together with LossEpoch.
const LeaderTruncation tagged.Field[metadata.Truncation] = tagged.Truncations
