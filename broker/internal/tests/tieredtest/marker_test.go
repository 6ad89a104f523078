package tieredtest

import (
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

// txnRecords fill two segments and a part of the third.
const txnRecords = 14

// produceInTxn begins a transaction, and writes txnRecords to "t".
func (c *cluster) produceInTxn(cl *kgo.Client) {
	c.t.Helper()
	c.must(cl.BeginTransaction())
	for n := range txnRecords {
		c.must(cl.ProduceSync(c.ctx(), &kgo.Record{Topic: "t", Value: value(n + 1)}).FirstErr())
	}
}

func TestMarkerOfAnUploadedTransactionSurvivesAPowerCut(t *testing.T) {
	run(t, 1, noSync, "local.retention.bytes=-2", func(c *cluster) {
		cl := c.client(kgo.TransactionalID("p"))
		defer cl.Close()
		c.produceInTxn(cl)
		c.wait(2 * time.Second) // The closed segments are synced without the marker.
		c.must(cl.EndTransaction(c.ctx(), kgo.TryCommit))
		c.await("an upload", func() bool { return c.offset(latestTiered) >= 0 })
		c.must(c.Crash(1))
		c.must(c.Restart(1))
		c.wait(2 * time.Minute) // An open transaction would end.
		fromDisk := c.committedFrom("t", 0, c.offset(latest))
		c.must(c.alter("t", "local.retention.bytes=0"))
		c.awaitEmptyDisks("t", 1)
		if fromBucket := c.committedFrom("t", 0, c.offset(latest)); len(fromDisk) != txnRecords || !slices.Equal(fromDisk, fromBucket) {
			t.Errorf("the disk gives %v and the bucket %v, want %d records from both", fromDisk, fromBucket, txnRecords)
		}
	})
}

func TestTransactionThatIsAbortedAfterItsUploadIsHiddenInTheBucket(t *testing.T) {
	const settings = "min.insync.replicas=1 transactional.id.expiration.ms=10000 transaction.remove.expired.transaction.cleanup.interval.ms=1000"
	run(t, 3, settings, "local.retention.bytes=-2 unclean.leader.election.enable=true", func(c *cluster) {
		c.reassign(2)
		c.awaitReplicas(2)
		c.reassign(2, 1)
		c.awaitReplicas(2, 1)
		cl := c.client(kgo.TransactionalID("p"))
		defer cl.Close()
		c.produceInTxn(cl)
		c.must(c.Stop(1))
		c.must(cl.EndTransaction(c.ctx(), kgo.TryCommit))
		c.wait(time.Minute) // The coordinator forgets the producer, and so the outcome.
		c.await("an upload", func() bool { return c.offset(latestTiered) >= 0 })
		c.must(c.Kill(2))
		c.must(c.Restart(1))
		c.await("an unclean election", func() bool {
			id, _ := c.WaitForLeader(c.ctx(), time.Second, "t", 0)
			return id == 1
		})
		c.wait(time.Minute)
		c.expectLog("a hanging transaction was aborted", 1)
		c.must(c.alter("t", "local.retention.bytes=0"))
		c.awaitEmptyDisks("t", 1)
		if got := c.committedFrom("t", 0, c.offset(latest)); len(got) > 0 {
			t.Errorf("the bucket gives %v of the aborted records", got)
		}
		c.expectLog("the transaction at offset 0 had ended when it was uploaded", 1)
	})
}

// The transaction begins in the bucket and ends on the disks. A power cut takes its marker from the next leader, which cannot change the manifest.
func TestReopenedTransactionIsHiddenBeforeTheManifestKnows(t *testing.T) {
	slow.Test(t)
	const settings = "min.insync.replicas=1 transactional.id.expiration.ms=10000 transaction.remove.expired.transaction.cleanup.interval.ms=1000"
	run(t, 3, noSync+settings, "local.retention.bytes=1 unclean.leader.election.enable=true", func(c *cluster) {
		c.reassign(2)
		c.awaitReplicas(2)
		c.reassign(2, 1)
		c.awaitReplicas(2, 1)
		cl := c.client(kgo.TransactionalID("p"))
		defer cl.Close()
		c.produceInTxn(cl)
		c.wait(2 * time.Second) // The closed segments are synced without the marker.
		c.must(cl.EndTransaction(c.ctx(), kgo.TryCommit))
		c.await("the first records leave the follower's disk", func() bool { return c.listAt(1, "t", earliestLocal).Offset > 0 })
		c.must(c.Crash(1))
		c.wait(time.Minute) // The coordinator forgets the producer, and so the outcome.
		c.must(c.Kill(2))
		c.store.SetFaults(func(call objectstore.Call) objectstore.Fault {
			return objectstore.Fault{Err: map[bool]error{true: errDown}[call.Op == objectstore.OpPut]}
		})
		c.must(c.Restart(1))
		var batchBytes int
		for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); c.wait(20 * time.Millisecond) {
			p := c.fetch(1, fetchRequest("t", 0))
			if batchBytes += len(p.RecordBatches); len(p.RecordBatches) > 0 && len(p.AbortedTransactions) == 0 {
				t.Fatalf("the records pass for committed, with the last stable offset %d", p.LastStableOffset)
			}
		}
		if c.expectLog("a hanging transaction was aborted", 1); batchBytes == 0 {
			t.Error("the bucket was not read")
		}
	})
}

// The end of a move lets the replica into the ISR and makes it the leader in one change. It has lost nothing by then, so it
// has no reason to distrust the open transaction of a producer with one epoch.
func TestReplicaThatAMoveElectsAfterItsPowerCutKeepsAnOpenTransaction(t *testing.T) {
	run(t, 3, noSync+"min.insync.replicas=1", "remote.storage.enable=false", func(c *cluster) {
		c.reassign(2)
		c.awaitReplicas(2)
		c.reassign(2, 1)
		c.awaitReplicas(2, 1)
		cl := c.client(kgo.TransactionalID("p"), kgo.MaxVersions(kversion.V3_9_0()), kgo.TransactionTimeout(10*time.Minute))
		defer cl.Close()
		c.produceInTxn(cl)
		c.must(cl.EndTransaction(c.ctx(), kgo.TryCommit))
		c.produceInTxn(cl)
		c.must(c.Crash(1))
		c.wait(20 * time.Second)
		c.reassign(1)
		c.must(c.Restart(1))
		c.awaitReplicas(1)
		c.wait(20 * time.Second)
		c.must(cl.EndTransaction(c.ctx(), kgo.TryCommit))
		c.wait(time.Second)
		if got := c.committedFrom("t", 0, c.offset(latest)); len(got) != 2*txnRecords {
			t.Errorf("%d records are committed, want %d", len(got), 2*txnRecords)
		}
	})
}
