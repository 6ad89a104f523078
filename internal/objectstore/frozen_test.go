package objectstore

import (
	"fmt"
	"strings"
	"testing"

	"github.com/moldau-broker/moldau/internal/testkit/formattest"
)

func TestFrozenFormats(t *testing.T) {
	formattest.CheckFrozen(t, "store-cluster", storeVersion, fmt.Appendln(clusterObject("id"), ClusterKey, UndoneKey(1)), nil)
}

func TestNewerStoreIsNotCalledCorrupt(t *testing.T) {
	store := NewMem()
	if err := PutBytes(t.Context(), store, ClusterKey, fmt.Appendf(nil, "moldau store %d\nanything\n", storeVersion+1)); err != nil {
		t.Fatal(err)
	}
	if _, err := Owner(t.Context(), store); err == nil || !strings.Contains(err.Error(), "use a newer release") {
		t.Errorf("got %v", err)
	}
}
