package restore_test

import (
	"context"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/broker/internal/backup/catalog"
	"github.com/moldau-broker/moldau/broker/restore"
	"github.com/moldau-broker/moldau/internal/objectstore"
)

// These tests check which store a restore takes over, what that stops, and what an undo says.

const copyURL = "file:///copy"

// withCopyOf puts a copy of a store on the disk of the first node, at copyURL.
func (c *cluster) withCopyOf(store *objectstore.Mem) *cluster {
	must(c.t, c.nodes[0].FS.MkdirAll("/copy", 0o755))
	copied, err := objectstore.Open(copyURL, c.nodes[0].FS)
	must(c.t, err)
	for _, key := range store.Keys() {
		data, err := objectstore.GetAll(c.t.Context(), store, key)
		must(c.t, err)
		must(c.t, objectstore.PutBytes(c.t.Context(), copied, key, data))
	}
	return c
}

func TestRestoreFromACopyNeedsAStoreOfItsOwn(t *testing.T) {
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		startWithChain(t, store)
		newNode := func(own *objectstore.Mem) *cluster { return newCluster(t, own, 1).withCopyOf(store) }
		expectText(t, newNode(store).tryRestore(1, restore.Options{From: copyURL, TakeOver: true}), "would write to the store of moldau.remote.url")
		must(t, newNode(store).tryRestore(1, restore.Options{From: copyURL, ReadOnly: true}))

		down := objectstore.NewMem()
		down.SetFaults(func(objectstore.Call) objectstore.Fault { return objectstore.Fault{Err: io.EOF} })
		_, err := newNode(down).restoreNode(t.Context(), 1, restore.Options{From: copyURL})
		expectText(t, err, "would write to the store of moldau.remote.url")

		empty := objectstore.NewMem()
		c := newNode(empty)
		c.restore(restore.Options{From: copyURL})
		tier(c.start(), "k=2")
		expectCopy(t, empty, restore.Choice{}, "0 1 2")
	})
}

func TestRestoreWaitsForTheIntervalOfTheOldCluster(t *testing.T) {
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		old := newCluster(t, store, 1, "moldau.backup.interval.ms=300000").start()
		old.createTopic("t", 1)
		letPass(310 * time.Second)
		old.kafka.Produce(context.Background(), &kgo.Record{Topic: "t"}, nil)
		expectText(t, newCluster(t, store, 1).tryRestore(1, restore.Options{}), "it has just written the restore point")
	})
}

func TestTakeoverStopsAllUploadsOfTieredRecords(t *testing.T) {
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		old := startWithTieredTopic(t, store) // The restore point has no tiered record, so the restore claims nothing.
		waitForRestorePoint()
		newTieringNode(t, store).restore(restore.Options{TakeOver: true})
		expectOnDiskFrom := func(want int64) {
			t.Helper()
			letPass(2 * time.Minute)
			if local, err := old.admin.ListLocalLogStartOffsets(t.Context(), "t"); err != nil || local["t"][0].Offset != want {
				t.Errorf("the disk begins at %d, want %d: %v", local["t"][0].Offset, want, err)
			}
		}
		tier(old, "k=0")
		expectOnDiskFrom(0)
		must(t, old.undo(1))
		expectOnDiskFrom(1)
	})
}

func previewUndo(t *testing.T, store *objectstore.Mem, generation int32) string {
	var out strings.Builder
	must(t, restore.Undo(t.Context(), store, restore.UndoOptions{Generation: generation}, &out))
	return out.String()
}

func TestUndoNamesTheGenerationThatGetsTheStore(t *testing.T) {
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		old := startWithChain(t, store)
		old.stop(nil)
		for range 2 {
			newCluster(t, store, 1).restore(restore.Options{})
		}
		expectText(t, previewUndo(t, store, 2), "moldau restore undo 1")
		must(t, old.undo(2))
		expectText(t, previewUndo(t, store, 1), "returns to the original cluster")
	})
}

func TestUndoWarnsIfNoRestorePointHasHeldTheOldTieredRecords(t *testing.T) {
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		old := newCluster(t, store, 1, "moldau.backup.daily.retention.ms=604800000").start()
		old.createTopic("t", 1)
		waitForRestorePoint() // Otherwise the first restore point, which is the daily one, may also be the last.
		tier(old, "k=0")
		old.stop(nil)
		newCluster(t, store, 1).restore(restore.Options{})
		const warning = "WARNING: the last restore points of the older cluster"
		if report := previewUndo(t, store, 1); strings.Contains(report, warning) {
			t.Errorf("all restore points are there, and the report is:\n%s", report)
		}
		deleteKeys(t, store, keysBelow(store, catalog.PointsFolder+"0000-")[1:]...) // The first is the daily one.
		expectText(t, previewUndo(t, store, 1), warning)
	})
}
