package export

import (
	"testing"

	"github.com/moldau-broker/moldau/internal/testkit/formattest"
)

func TestFrozenFormats(t *testing.T) {
	formattest.CheckFrozenJSON[State](t, "export-state", 2, "knows_earlier") // Both samples have stateVersion 1, because each release can read both.
}
