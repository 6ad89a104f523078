package catalog

import (
	"fmt"
	"testing"

	"github.com/moldau-broker/moldau/internal/testkit/formattest"
)

func TestFrozenFormats(t *testing.T) {
	formattest.CheckFrozenJSON[Object](t, "backup-cut", formatVersion)
	name := Name{Stamp: formattest.Filled[Stamp](), Node: 1, Consistent: true, Full: true, Keep: Weekly, AheadMs: 2000}
	keys := fmt.Appendln(nil, name.Key(), RestoreMarker{2, name, 3}.Key(), PacksFolder+PackName(name.Stamp, 4, 5))
	formattest.CheckFrozen(t, "backup-keys", 1, keys, nil)
	formattest.CheckFrozen(t, "backup-restore-note", 1, formattest.Filled[RestoreNote]().Encode(), nil)
}
