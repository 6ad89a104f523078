package clock

import (
	"testing"

	"github.com/moldau-broker/moldau/internal/testkit/formattest"
)

func TestFrozenFormats(t *testing.T) {
	formattest.CheckFrozenJSON[storedJumps](t, "journal-clock-jumps", formatVersion)
}
