package manifest

import (
	"fmt"
	"testing"

	"github.com/moldau-broker/moldau/internal/testkit/formattest"
)

func TestFrozenFormats(t *testing.T) {
	full := goldenManifest.Clone()
	full.LateAborts = goldenLate.LateAborts
	formattest.CheckFrozen(t, "ledger", manifestVersion, full.Encode(), func(b []byte) error { _, err := Decode(full.Version, b); return err })
	formattest.CheckFrozen(t, "ledger-page", pageVersion, EncodePage(full.Entries), func(b []byte) error { _, err := DecodePage(goldenEntry, b); return err })
	formattest.CheckFrozen(t, "ledger-aux", auxVersion, goldenAux.Encode(), func(b []byte) error { _, err := DecodeAux(goldenEntry, b); return err })
	keys := fmt.Appendln(nil, full.Version.Key(), full.Version.QuarantineKey(TruncatedFolder), full.Version.QuarantineKey(OffFolder), goldenEntry.LogKey(), goldenEntry.AuxKey(), goldenEntry.PageKey())
	formattest.CheckFrozen(t, "ledger-keys", 1, keys, nil)
}
