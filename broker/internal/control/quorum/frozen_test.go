package quorum

import (
	"testing"

	"github.com/moldau-broker/moldau/broker/internal/control/quorum/kraft"
	"github.com/moldau-broker/moldau/internal/testkit/formattest"
)

func TestFrozenFormats(t *testing.T) {
	formattest.CheckFrozenJSON[electionStateJSON](t, "quorum-state", 1)
	formattest.CheckFrozen(t, "metadata-end", 1, encodeSyncedEnd(kraft.EpochEndOffset{Epoch: 7, End: 42}), nil)
}
