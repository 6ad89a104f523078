package plan

import (
	"testing"

	"github.com/moldau-broker/moldau/internal/testkit/formattest"
)

func TestFrozenFormats(t *testing.T) {
	// Both samples have the format 1, because each release can read and rewrite both.
	formattest.CheckFrozenJSON[Head](t, "table-head", 2, "aborted_span", "txn_span", "knows_earlier", "follows_gap", "old_end")
	formattest.CheckFrozenJSON[Starts](t, "table-starts", 1)
}
