package record

import (
	"testing"

	"github.com/moldau-broker/moldau/internal/testkit/formattest"
)

func TestFrozenFormats(t *testing.T) {
	formattest.CheckFrozen(t, "schema-headers", 1, []byte(UserHeader+" "+ForeignHeader), nil)
}
