package migration

import (
	"testing"

	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/testkit/formattest"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

func TestFrozenFormats(t *testing.T) {
	store, id := objectstore.NewMem(), kafkaid.ID{1}
	err := (&Bucket{writes: store}).SaveSettings(t.Context(), id, map[string]*string{"set": new("value"), "unset": nil})
	stored, readErr := objectstore.GetAll(t.Context(), store, settingsKey(id))
	if err != nil || readErr != nil {
		t.Fatal(err, readErr)
	}
	formattest.CheckFrozen(t, "import-settings", 1, append(stored, settingsKey(id)...), nil)
}
