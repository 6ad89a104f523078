package objectstore_test

import (
	"testing"

	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/objectstore/storetest"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

func TestContract(t *testing.T) {
	memFS := vfs.NewMemFS()
	memFS.MkdirAll("/store", 0o755)
	for name, s := range map[string]objectstore.Store{
		"memory":                objectstore.NewMem(),
		"a directory":           objectstore.NewDir(vfs.OS, t.TempDir()),
		"a directory in memory": objectstore.NewDir(memFS, "/store"),
	} {
		t.Run(name, func(t *testing.T) { storetest.Run(t, s) })
	}
}
