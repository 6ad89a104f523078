package keeper

import (
	"context"
	"syscall"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/plugin/tables/plan"
)

func TestFilesOfKilledUploadsAreDeleted(t *testing.T) {
	for name, c := range map[string]struct {
		age     time.Duration
		dropped *plan.Drop
		want    int
	}{
		"the upload may still run": {time.Second, nil, 1},
		"it is old":                {time.Hour, nil, 0},
		"the table is dropped":     {time.Second, new(plan.Drop), 0},
	} {
		written, mem := time.Unix(1e9, 0), vfs.NewMemFS()
		mem.SetClock(func() time.Time { return written })
		disk := vfs.NewFaultFS(mem)
		disk.AddRule(vfs.FaultRule{Op: vfs.OpRename, Err: syscall.EIO})
		disk.AddRule(vfs.FaultRule{Op: vfs.OpRemove, Err: syscall.EIO})
		k := &Keeper{
			Store: objectstore.NewDir(disk, "/"), Rules: plan.Rules{Grace: time.Minute.Milliseconds()},
			Now: func() time.Time { return written.Add(c.age) }, MayDelete: func(context.Context) error { return nil },
		}
		h := &plan.Head{ID: "00000000-0000-0000-0000-000000000000", Name: "t", Dropped: c.dropped}
		if err := objectstore.PutBytes(t.Context(), k.Store, h.Folder()+"/data/a", []byte("rows")); err == nil {
			t.Fatal("the upload has not failed")
		}
		err := k.deleteIf(t.Context(), h, h.Owns, new(Tidied))
		if left, _ := mem.ReadDir("/" + h.Folder() + "/data"); err != nil || len(left) != c.want {
			t.Errorf("%s: %v is left: %v", name, left, err)
		}
	}
}
