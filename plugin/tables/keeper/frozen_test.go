package keeper

import (
	"testing"

	"github.com/moldau-broker/moldau/internal/testkit/formattest"
)

func TestFrozenFormats(t *testing.T) {
	formattest.CheckFrozen(t, "table-owner", 1, []byte(ownerText("backup")), nil)
}
