package segment

import (
	"testing"

	"github.com/moldau-broker/moldau/internal/testkit/formattest"
)

func TestFrozenFormats(t *testing.T) {
	formattest.CheckFrozen(t, "sums", 1, appendMark(nil, Mark{}.after([]byte("twenty-one bytes here"), 70, 3)), nil)
}
