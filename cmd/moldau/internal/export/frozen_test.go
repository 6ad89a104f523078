package export

import (
	"testing"

	"github.com/moldau-broker/moldau/internal/testkit/formattest"
)

func TestFrozenFormats(t *testing.T) {
	formattest.CheckFrozenJSON[State](t, "export-state", stateVersion)
}
