package txn

import (
	"testing"

	"github.com/moldau-broker/moldau/internal/testkit/formattest"
)

func TestFrozenFormats(t *testing.T) {
	loss := lossRecord()
	formattest.CheckFrozen(t, "transaction-loss", 1, append(loss.Key, loss.Value...), nil)
}
