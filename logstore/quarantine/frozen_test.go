package quarantine

import (
	"testing"

	"github.com/moldau-broker/moldau/internal/testkit/formattest"
)

func TestFrozenFormats(t *testing.T) {
	formattest.CheckFrozenJSON[description](t, "quarantine", 1)
}
