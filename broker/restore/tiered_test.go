package restore_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
	"github.com/moldau-broker/moldau/broker/restore"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/remote"
	"github.com/moldau-broker/moldau/logstore/remote/manifest"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

func newTieringNode(t *testing.T, store *objectstore.Mem) *cluster {
	return newCluster(t, store, 1, "log.retention.check.interval.ms=1000", "log.initial.task.delay.ms=0")
}

func startWithTieredTopic(t *testing.T, store *objectstore.Mem) *cluster {
	c := newTieringNode(t, store).start()
	c.createTopic("t", 1, "remote.storage.enable=true", "remote.log.delete.on.disable=true", "local.retention.ms=1000")
	return c
}

// tier writes records to the topic t, and returns a restore point for which they are only in the store.
func tier(c *cluster, records ...string) restore.Choice {
	c.produce(c.kafka, "t", records...)
	waitForRestorePoint()
	return restore.Choice{At: time.Now().Add(-time.Second)} // A cluster that starts now must have no restore point of that time.
}

// expectCopy checks the values that a restore of the topic t copies.
func expectCopy(t *testing.T, store *objectstore.Mem, at restore.Choice, want string) *restore.Topic {
	t.Helper()
	topic, err := restore.OpenTopic(t.Context(), store, at, "t", io.Discard)
	must(t, err)
	var got []string
	must(t, topic.ForEachRecord(t.Context(), 0, func(_, _ int64, r *batch.Record) error { got = append(got, string(r.Value)); return nil }))
	if strings.Join(got, " ") != want {
		t.Errorf("the copy has %q, want %q", got, want)
	}
	return topic
}

// After a restore to an early time, two clusters have tiered different records at the same offsets.
func TestGenerationsKeepTheirTieredRecords(t *testing.T) {
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		old := startWithTieredTopic(t, store)
		early := tier(old, "k=shared")
		late := tier(old, "k=old")
		const want = "0:k=shared 1:k=old"
		drill, first := newTieringNode(t, store), newTieringNode(t, store)
		drill.restore(restore.Options{Choice: late, ReadOnly: true})
		first.restore(restore.Options{Choice: early})
		other := tier(first.start(), "k=first", "k=more")
		first.stop(nil)

		old.stop(nil)
		old.start().expect("t", want)
		old.stop(nil)
		drill.start().expect("t", want)
		drill.stop(nil)
		expectCopy(t, store, late, "shared old")

		second := newTieringNode(t, store)
		second.restore(restore.Options{Choice: late})
		tier(second.start(), "k=second")
		second.expect("t", want+" 2:k=second")
		expectCopy(t, store, late, "shared old")
		expectCopy(t, store, other, "shared first more")
	})
}

func TestLostTieredRecordsAreNamed(t *testing.T) {
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		old := startWithTieredTopic(t, store)
		at := tier(old, "k=0", "k=1")
		for _, enable := range []string{"false", "true"} {
			old.alter("t", "remote.storage.enable", enable)
			tier(old, "k=later")
			for _, key := range keysBelow(store, "topics/") {
				if strings.Contains(key, "/"+manifest.OffFolder) { // The store loses this segment manifest.
					must(t, store.Delete(t.Context(), key))
				}
			}

			const want = "LOST: the offsets 0 to 1 of t-0"
			report, err := newTieringNode(t, store).restoreNode(t.Context(), 1, restore.Options{Choice: at, ReadOnly: true, Apply: true})
			if must(t, err); strings.Count(report, want) != 1 {
				t.Errorf("the report must say %q once:\n%s", want, report)
			}
			expectText(t, restore.Verify(t.Context(), store, at, io.Discard), "would lack tiered records")
			expectText(t, expectCopy(t, store, at, "").Losses, want)
		}
	})
}

func TestVerifyNamesEachMissingTieredObject(t *testing.T) {
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		c := startWithTieredTopic(t, store)
		tier(c, "k=0")
		at := tier(c, "k=1")
		c.stop(nil)
		must(t, restore.Verify(t.Context(), store, at, io.Discard))
		expectNamed := func(s *objectstore.Mem, want string) {
			var out strings.Builder
			expectText(t, restore.Verify(t.Context(), s, at, &out), "1 objects of tiered records")
			expectText(t, out.String(), want)
		}
		var objects int
		for _, key := range keysBelow(store, "topics/") {
			if strings.Contains(key, manifest.Folder) {
				continue
			}
			objects++
			missing, short := store.Clone(), store.Clone()
			must(t, missing.Delete(t.Context(), key))
			expectNamed(missing, key+" is missing")
			if strings.HasSuffix(key, ".log") {
				must(t, objectstore.PutBytes(t.Context(), short, key, []byte("cut")))
				expectNamed(short, key+" is corrupt")
			}
		}
		if objects != 4 {
			t.Errorf("two segments have %d objects", objects)
		}
	})
}

func TestVerifyGoesOnAfterALostPage(t *testing.T) {
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		c := startWithTieredTopic(t, store)
		tier(c, "k=0")
		at := tier(c, "k=1")
		c.stop(nil)
		prefix := path.Dir(keysBelow(store, "topics/")[0]) + "/"
		folder := remote.Folder{Store: store, Prefix: prefix}
		l, err := folder.NewestManifest(t.Context())
		must(t, err)
		l.Pages, l.Entries = l.Entries[:1], l.Entries[1:]
		must(t, folder.PutManifest(t.Context(), l))
		page, later := prefix+l.Pages[0].PageKey(), prefix+l.Entries[0].LogKey()
		must(t, store.Delete(t.Context(), later))
		for _, state := range []string{"missing", "corrupt"} {
			var out strings.Builder
			expectText(t, restore.Verify(t.Context(), store, at, &out), "2 objects of tiered records")
			expectText(t, out.String(), page+" is "+state+": offsets 0 to 0 of t-0")
			expectText(t, out.String(), later+" is missing")
			must(t, objectstore.PutBytes(t.Context(), store, page, []byte("no page")))
		}
	})
}

func TestTieredRecordsNeedTheStoreOfTheRestore(t *testing.T) {
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		old := startWithTieredTopic(t, store)
		waitForRestorePoint()
		untiered := restore.Choice{At: time.Now()}
		tiered := tier(old, "k=0")
		try := func(at restore.Choice, from string) error {
			return newTieringNode(t, store).withCopyOf(store).tryRestore(1, restore.Options{Choice: at, From: from, ReadOnly: true})
		}
		expectText(t, try(tiered, copyURL), "differs from --from")
		must(t, try(tiered, "s3://test"))
		must(t, try(untiered, copyURL))
	})
}

func TestBackupInAnEmptyBucketSaysWhatItLacks(t *testing.T) {
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		c := startWithTieredTopic(t, store)
		tier(c, "k=0", "k=1")
		c.stop(nil)
		testcluster.Harness(&c.nodes[0]).Remote, c.nodes[0].Settings["moldau.remote.url"] = objectstore.NewMem(), "s3://empty"
		c.start()
		for range 6 {
			waitForRestorePoint()
		}
		s := c.backupState()
		if expectText(t, s.Trouble, "would lack records of t-0: the offsets 0 to 1"); !s.IsLate() {
			t.Errorf("the backup is not late: %v", s)
		}

		var before kadm.Offsets
		before.AddOffset("t", 0, 2, -1)
		_, err := c.admin.DeleteRecords(t.Context(), before)
		must(t, err)
		waitForRestorePoint()
		waitForRestorePoint()
		if s := c.backupState(); s.IsLate() || s.Trouble != "" {
			t.Errorf("the records are given up, and the state is: %v", s)
		}
	})
}

func TestCorruptManifestIsNamedWithItsWayOut(t *testing.T) {
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		c := startWithTieredTopic(t, store)
		at := tier(c, "k=0", "k=1")
		c.stop(nil)
		var corrupt []string
		for _, key := range store.Keys() {
			if data, _ := objectstore.GetAll(t.Context(), store, key); strings.Contains(key, "/ledger/") && len(data) > 0 {
				data, corrupt = slices.Clone(data), append(corrupt, key)
				data[len(data)/2]++
				must(t, objectstore.PutBytes(t.Context(), store, key, data))
			}
		}
		const wayOut = "or delete it"
		c.start()
		for range 6 {
			waitForRestorePoint()
		}
		s := c.backupState()
		if expectText(t, s.Trouble, wayOut); !s.IsLate() {
			t.Errorf("the backup is not late: %v", s)
		}
		c.stop(nil)

		began := time.Now()
		_, err := newTieringNode(t, store).restoreNode(t.Context(), 1, restore.Options{Choice: at, ReadOnly: true, Apply: true})
		if expectText(t, err, wayOut); time.Since(began) > 10*time.Second {
			t.Errorf("the restore has tried for %v", time.Since(began))
		}
		for _, key := range corrupt {
			must(t, store.Delete(t.Context(), key))
		}
		expectText(t, newTieringNode(t, store).restore(restore.Options{Choice: at, ReadOnly: true}), "LOST: the offsets 0 to 1 of t-0")
	})
}

func TestGarbageCollectionListsUnknownTopicsAndKeepsThem(t *testing.T) {
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		tier(startWithTieredTopic(t, store), "k=0")
		unknown, deleted := kafkaid.ID{1}, kafkaid.ID{2}
		for _, id := range []kafkaid.ID{unknown, deleted} {
			must(t, objectstore.PutBytes(t.Context(), store, remote.TopicFolder(id)+"0/x.log", []byte("abc")))
		}
		must(t, remote.MarkDeleted(t.Context(), store, deleted))
		var out strings.Builder
		must(t, restore.CollectGarbage(t.Context(), store, restore.Collection{Keep: time.Minute, Apply: true}, &out))
		expectText(t, out.String(), remote.TopicFolder(unknown)+"  1 object, 3 B")
		if strings.Count(out.String(), remote.TopicsFolder) != 1 {
			t.Errorf("other folders are listed, too:\n%s", out.String())
		}
		_, err := objectstore.GetAll(t.Context(), store, remote.TopicFolder(unknown)+"0/x.log")
		must(t, err)
	})
}

func TestRestoredClusterWithoutARestorePointCountsAsRunIfItHasTieredRecords(t *testing.T) {
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		settings := []string{"log.retention.check.interval.ms=1000", "log.initial.task.delay.ms=0"}
		old := newCluster(t, store, 3, settings...).start()
		old.createTopic("t", 1, "remote.storage.enable=true", "local.retention.ms=1000")
		o := restore.Options{Choice: tier(old, "k=0")}
		old.stop(nil)
		first := newCluster(t, store, 3, append(settings, "moldau.backup.enable=")...)
		expectText(t, first.restore(o), "as generation 1")
		tier(first.start(), "k=first")
		first.stop(nil)

		second := newCluster(t, store, 3, settings...)
		_, err := second.restoreNode(t.Context(), 1, o)
		expectText(t, err, "that cluster has run since")
		o.StartOver = true
		expectText(t, second.restore(o), "as generation 2")
	})
}

func TestRestoreWarnsIfItCannotReadTheOpenTransactions(t *testing.T) {
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		old := startWithTieredTopic(t, store)
		tier(old, "k=0")
		old.stop(nil)
		deleteAuxes(t, store)
		expectText(t, newTieringNode(t, store).restore(restore.Options{}), "cannot tell which transactions of t-0 are open at offset 1")
	})
}

// deleteAuxes returns a function that brings them back.
func deleteAuxes(t *testing.T, store *objectstore.Mem) (undo func()) {
	saved := map[string][]byte{}
	for _, key := range store.Keys() {
		if strings.HasSuffix(key, ".aux") {
			saved[key], _ = objectstore.GetAll(t.Context(), store, key)
			must(t, store.Delete(t.Context(), key))
		}
	}
	return func() {
		for key, data := range saved {
			must(t, objectstore.PutBytes(t.Context(), store, key, data))
		}
	}
}

// loseTieredMarker returns a stopped node that has tiered a transaction as committed, and has then lost its marker and its coordinator's log.
// Each record has its own segment. The plain ones come before the transaction.
func loseTieredMarker(t *testing.T, store *objectstore.Mem, plain []string, records ...string) *cluster {
	c := newTieringNode(t, store).start()
	c.createTopic("t", 1, "remote.storage.enable=true", "local.retention.bytes=1", "internal.segment.bytes=100")
	producer := c.client(kgo.TransactionalID("tx"))
	for _, r := range plain {
		c.produce(c.kafka, "t", r)
	}
	must(t, producer.BeginTransaction())
	for _, r := range records {
		c.produce(producer, "t", r)
	}
	must(t, producer.EndTransaction(t.Context(), true))
	waitForRestorePoint()
	c.stop(nil)
	marker := fmt.Sprintf("t-0/%020d.log", len(plain)+len(records))
	must(t, c.nodes[0].FS.Remove("/data/moldau-journal")) // With the seals, a salvage would write the marker again.
	for _, name := range []string{marker, "__transaction_state-0/00000000000000000000.log", "__transaction_state-1/00000000000000000000.log"} {
		if file, err := c.nodes[0].FS.OpenFile("/data/"+name, os.O_RDWR, 0); !errors.Is(err, os.ErrNotExist) {
			must(t, err)
			must(t, errors.Join(file.Truncate(0), file.Close()))
		}
	}
	return c
}

// abortAfterLoss starts the node of loseTieredMarker, accepts the loss of the coordinator's log, and waits until the transaction is aborted.
func abortAfterLoss(c *cluster) {
	c.start().acceptLosses()
	letPass(20 * time.Minute)
}

func TestEachRestorePointHasItsOwnEndOfATieredTransaction(t *testing.T) {
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		old := loseTieredMarker(t, store, nil, "k=0")
		committed := restore.Choice{At: time.Now()}
		waitForRestorePoint()
		abortAfterLoss(old)
		old.expect("t", "")
		old.stop(nil)
		aborted := restore.Choice{At: time.Now()}
		waitForRestorePoint()
		expectCopy(t, store, committed, "0")
		expectCopy(t, store, aborted, "")
		for at, want := range map[restore.Choice]string{committed: "0:k=0", aborted: ""} {
			for _, lacksAuxes := range []bool{false, true} {
				c, undo := newTieringNode(t, store.Clone()), func() {}
				if lacksAuxes {
					undo = deleteAuxes(t, c.store)
				}
				c.restore(restore.Options{Choice: at})
				undo()
				c.start().expect("t", want)
				tier(c, "k=new")
				c.expect("t", strings.TrimSpace(want+" 2:k=new"))
				c.stop(nil)
			}
		}
	})
}

// segmentKey returns the key of the only tiered segment that begins at an offset.
func segmentKey(t *testing.T, store *objectstore.Mem, base int) string {
	t.Helper()
	keys := slices.DeleteFunc(store.Keys(), func(key string) bool {
		return !strings.HasSuffix(key, ".log") || !strings.HasPrefix(path.Base(key), fmt.Sprintf("%020d", base))
	})
	if len(keys) != 1 {
		t.Fatalf("the segments at offset %d are %q", base, keys)
	}
	return keys[0]
}

// uploadAgain gives a stopped node its segments up to the offset last back, as another replica may have them. The store loses the last.
func uploadAgain(c *cluster, last int) {
	for base := range last + 1 {
		data, err := objectstore.GetAll(c.t.Context(), c.store, segmentKey(c.t, c.store, base))
		must(c.t, err)
		file, err := c.nodes[0].FS.OpenFile(fmt.Sprintf("/data/t-0/%020d.log", base), os.O_RDWR|os.O_CREATE, 0o600)
		must(c.t, err)
		_, err = file.WriteAt(data, 0)
		must(c.t, errors.Join(err, file.Close()))
	}
	must(c.t, errors.Join(c.nodes[0].FS.Remove("/data/log-start-offset-checkpoint"), c.nodes[0].FS.Remove("/data/moldau-journal")))
	must(c.t, c.store.Delete(c.t.Context(), segmentKey(c.t, c.store, last)))
	c.start()
	waitForRestorePoint()
	c.stop(nil)
	segmentKey(c.t, c.store, last)
}

// interruptAt begins a restore, and ends it when it asks for an object.
func interruptAt(c *cluster, at restore.Choice, key string) {
	ctx, cancel := context.WithCancel(c.t.Context())
	defer cancel()
	o := restore.Options{Choice: at}
	o.RestorePoint, o.Apply = c.preview(o), true
	c.store.SetFaults(func(call objectstore.Call) objectstore.Fault {
		if call.Key != key || ctx.Err() != nil {
			return objectstore.Fault{}
		}
		cancel()
		return objectstore.Fault{Err: ctx.Err()}
	})
	_, err := c.restoreNode(ctx, 1, o)
	expectText(c.t, err, "context canceled")
}

func TestRestorePointDecidesATransactionThatWasUploadedAgain(t *testing.T) {
	slow.Test(t)
	for name, tc := range map[string]struct {
		plain              []string
		committed, aborted string
	}{
		"at the log start":    {nil, "0:k=a 1:k=b", ""},
		"after other records": {[]string{"k=p"}, "0:k=p 1:k=a 2:k=b", "0:k=p"},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, store *objectstore.Mem) {
				old, last := loseTieredMarker(t, store, tc.plain, "k=a", "k=b"), len(tc.plain)+1
				committed := restore.Choice{At: time.Now()}
				waitForRestorePoint()
				abortAfterLoss(old)
				old.stop(nil)
				aborted := restore.Choice{At: time.Now()}
				waitForRestorePoint()
				uploadAgain(old, last)
				for at, want := range map[restore.Choice]string{committed: tc.committed, aborted: tc.aborted} {
					drill, c := newTieringNode(t, store.Clone()), newTieringNode(t, store.Clone())
					drill.restore(restore.Options{Choice: at, ReadOnly: true})
					drill.start().expect("t", want)
					drill.stop(nil)

					interruptAt(c, at, segmentKey(t, store, last))
					c.restore(restore.Options{Choice: at})
					c.start().expect("t", want)
					tier(c, "k=new")
					want = strings.TrimSpace(fmt.Sprintf("%s %d:k=new", want, last+2))
					c.expect("t", want)
					c.stop(nil)

					next := newTieringNode(t, c.store)
					next.restore(restore.Options{StartOver: true})
					next.start().expect("t", want)
					next.stop(nil)
					expectCopy(t, c.store, committed, strings.Repeat("p ", len(tc.plain))+"a b")
				}

				// A restore goes on without a segment, and believes the bucket.
				key, c := segmentKey(t, store, last), newTieringNode(t, store)
				data, err := objectstore.GetAll(t.Context(), store, key)
				must(t, errors.Join(err, store.Delete(t.Context(), key)))
				expectText(t, c.restore(restore.Options{Choice: aborted}), "may have aborts from after the restore point")
				must(t, objectstore.PutBytes(t.Context(), store, key, data))
				tier(c.start(), "k=new")
				c.expect("t", strings.TrimSpace(fmt.Sprintf("%s %d:k=new", tc.aborted, last+2)))
			})
		})
	}
}

func TestSizeOfARestoreIncludesTheTieredSegmentsThatItDownloads(t *testing.T) {
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		old := loseTieredMarker(t, store, nil, "k=a", "k=b")
		abortAfterLoss(old)
		old.stop(nil)
		at := restore.Options{Choice: restore.Choice{At: time.Now()}}
		waitForRestorePoint()
		size := func() float64 {
			report, err := newTieringNode(t, store).restoreNode(t.Context(), 1, at)
			must(t, err)
			found := regexp.MustCompile(`will hold .* \(([\d.]+) (B|KiB)\)`).FindStringSubmatch(report)
			if found == nil {
				t.Fatalf("the preview is %s", report)
			}
			n, _ := strconv.ParseFloat(found[1], 64)
			return n * map[string]float64{"B": 1, "KiB": 1024}[found[2]]
		}
		before := size()
		uploadAgain(old, 1)
		var segments int
		for base := range 2 {
			data, err := objectstore.GetAll(t.Context(), store, segmentKey(t, store, base))
			must(t, err)
			segments += len(data)
		}
		if grown := size() - before; grown != float64(segments) {
			t.Errorf("the size has grown by %v bytes, and the segments have %d", grown, segments)
		}
	})
}

// slowUploadConn delays each request of the backup leader for an upload.
type slowUploadConn struct{ net.Conn }

func (c slowUploadConn) Write(p []byte) (int, error) {
	if bytes.Contains(p, []byte(`"Step":"upload"`)) {
		letPass(8 * time.Second)
	}
	return c.Conn.Write(p)
}

// Between each reading of the offsets and its upload, segments leave the disk of broker 2.
func TestBackupReadsWhatHasLeftTheDiskFromTieredStorage(t *testing.T) {
	slow.Test(t)
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		settings := []string{"log.retention.check.interval.ms=1000", "log.initial.task.delay.ms=0"}
		old := newCluster(t, store, 3, settings...)
		old.nodes[0].DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := old.net.Dial(ctx, network, address)
			if err != nil {
				return nil, err
			}
			return slowUploadConn{conn}, nil
		}
		old.start().createTopic("t", 1, "remote.storage.enable=true", "local.retention.ms=1000", "segment.ms=1000")
		var moves kadm.AlterPartitionAssignmentsReq
		moves.Assign("t", 0, []int32{2})
		_, err := old.admin.AlterPartitionAssignments(t.Context(), moves)
		must(t, err)
		waitForRestorePoint()
		var all []string
		for i := range 60 {
			old.produce(old.kafka, "t", fmt.Sprint("k=", i))
			all = append(all, fmt.Sprintf("%d:k=%[1]d", i))
			letPass(time.Second)
		}
		if s := old.backupState(); s.Trouble != "" || s.Age > 30*time.Second {
			t.Errorf("the backup has the state %+v", s)
		}
		old.stop(broker.ErrAbort)
		c := newCluster(t, store, 3, settings...)
		c.restore(restore.Options{TakeOver: true})
		got := strings.Fields(c.start().read("t"))
		if len(got) < 30 || !slices.Equal(got, all[:len(got)]) {
			t.Errorf("the restored topic has %v", got)
		}
	})
}
