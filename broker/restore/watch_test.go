package restore_test

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/backup/catalog"
	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
	"github.com/moldau-broker/moldau/broker/restore"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

// These tests check that the leader of the backup, also an idle one, notices what others do to the store.

func deleteKeys(t *testing.T, store *objectstore.Mem, keys ...string) {
	if len(keys) == 0 {
		t.Fatal("there is nothing to delete")
	}
	for _, key := range keys {
		must(t, store.With(nil).Delete(t.Context(), key))
	}
}

// startWithChain returns an idle node whose topic t has two records, in a restore point that builds on others.
func startWithChain(t *testing.T, store *objectstore.Mem) *cluster {
	c := newCluster(t, store, 1).start()
	letPass(time.Second) // The first restore point is stored now, so it never has a record.
	c.createTopic("t", 1)
	tier(c, "k=0")
	tier(c, "k=1")
	return c
}

func TestBackupBeginsAgainAfterItsObjectsAreDeleted(t *testing.T) {
	for name, lose := range map[string]func(*cluster){
		"the folder goes while the cluster is idle": func(c *cluster) { deleteKeys(c.t, c.store, keysBelow(c.store, "backup/")...) },
		"the folder goes while the cluster is busy": func(c *cluster) {
			deleteKeys(c.t, c.store, keysBelow(c.store, "backup/")...)
			c.createTopic("other", 1)
		},
		"only the full restore point goes": func(c *cluster) { deleteKeys(c.t, c.store, keysBelow(c.store, catalog.PointsFolder)[0]) },
		"a slow deletion also takes the new packs": func(c *cluster) {
			deleteKeys(c.t, c.store, keysBelow(c.store, catalog.PointsFolder)...)
			letPass(time.Minute)
			deleteKeys(c.t, c.store, keysBelow(c.store, catalog.PacksFolder)...)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, store *objectstore.Mem) {
				c := startWithChain(t, store)
				lose(c)
				letPass(3 * time.Minute)
				must(t, restore.Verify(t.Context(), store, restore.Choice{}, io.Discard))
				expectCopy(t, store, restore.Choice{}, "0 1")
				expectText(t, c.log, "the store has lost restore points")
				if s := c.backupState(); !s.Known || s.IsLate() || s.Trouble != "" {
					t.Errorf("the backup is %+v", s)
				}
			})
		})
	}
}

func TestCorruptRestorePointIsReplaced(t *testing.T) {
	slow.Test(t)
	for name, which := range map[string]int{"the full restore point": 0, "a restore point that builds on it": 1} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, store *objectstore.Mem) {
				c := startWithChain(t, store)
				key := keysBelow(store, catalog.PointsFolder)[which]
				data, err := objectstore.GetAll(t.Context(), store, key)
				must(t, err)
				data[len(data)/2] ^= 1
				must(t, objectstore.PutBytes(t.Context(), store, key, data))
				letPass(62 * time.Minute)
				must(t, restore.Verify(t.Context(), store, restore.Choice{}, io.Discard))
				expectCopy(t, store, restore.Choice{}, "0 1")
				expectText(t, c.log, "a restore point is corrupt")
			})
		})
	}
}

func TestAgeCountsNoRestorePointThatIsGone(t *testing.T) {
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		c := startWithChain(t, store)
		letPass(time.Minute)
		store.SetFaults(func(call objectstore.Call) objectstore.Fault {
			return map[objectstore.Op]objectstore.Fault{objectstore.OpPut: {Err: objectstore.ErrDenied}}[call.Op]
		})
		deleteKeys(t, store, keysBelow(store, "backup/")...)
		if waitForRestorePoint(); c.backupState().Known || !c.backupState().IsLate() {
			t.Errorf("the backup is %+v", c.backupState())
		}
	})
}

func TestIdleClusterNoticesATakeover(t *testing.T) {
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		old := startWithChain(t, store)
		newCluster(t, store, 1).restore(restore.Options{TakeOver: true})
		letPass(30 * time.Second)
		expectText(t, old.backupState().Trouble, "restored elsewhere")
		expectText(t, old.log, "restored elsewhere")

		// Its last restore points expire, and only the first one stays.
		deleteKeys(t, store, append(keysBelow(store, catalog.PointsFolder+"0000-")[1:], keysBelow(store, catalog.PacksFolder)...)...)
		must(t, old.undo(1))
		tier(old, "k=2")
		expectCopy(t, store, restore.Choice{}, "0 1 2")
	})
}

func TestDeletedRestorePointsDoNotEndATakeover(t *testing.T) {
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		old, c := startWithChain(t, store), newCluster(t, store, 1)
		c.restore(restore.Options{TakeOver: true})
		tier(c.start(), "k=new")
		tier(old, "k=old")
		deleteKeys(t, store, keysBelow(store, "backup/")...)
		letPass(time.Minute)
		expectCopy(t, store, restore.Choice{}, "0 1 new")
		if keys := keysBelow(store, catalog.PointsFolder+"0000-"); len(keys) > 0 {
			t.Errorf("the old cluster has stored %q", keys)
		}
	})
}

func TestRestoredClusterLeavesAStoreAloneThatItHasNotTakenOver(t *testing.T) {
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		production := startWithChain(t, store)
		c := newCluster(t, store.Clone(), 1)
		c.restore(restore.Options{})
		testcluster.Harness(&c.nodes[0]).Remote = store
		tier(c.start(), "k=staging")
		tier(production, "k=2")
		expectText(t, c.backupState().Trouble, "was restored from another store")
		expectCopy(t, store, restore.Choice{}, "0 1 2")
		if strings.Contains(production.log.String(), "restored elsewhere") {
			t.Error("production has lost its store")
		}
	})
}
