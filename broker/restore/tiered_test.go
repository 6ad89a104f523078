package restore_test

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/moldau-broker/moldau/broker/restore"
	"github.com/moldau-broker/moldau/logstore/objectstore"
	"github.com/moldau-broker/moldau/protocol/batch"
)

func newTieringNode(t *testing.T, store *objectstore.Mem) *cluster {
	return newCluster(t, store, 1, "log.retention.check.interval.ms=1000", "log.initial.task.delay.ms=0")
}

func startWithTieredTopic(t *testing.T, store *objectstore.Mem) *cluster {
	c := newTieringNode(t, store).start()
	c.createTopic("t", 1, "remote.storage.enable=true", "remote.log.delete.on.disable=true", "local.retention.ms=1000")
	return c
}

// tier writes records to the topic t, and returns a cut for which they are only in the store.
func tier(c *cluster, records ...string) restore.Choice {
	c.produce(c.kafka, "t", records...)
	waitForCut()
	return restore.Choice{At: time.Now().Add(-time.Second)} // A cluster that starts now must have no cut of that time.
}

// expectCopy checks the values that a restore of the topic t copies.
func expectCopy(t *testing.T, store *objectstore.Mem, at restore.Choice, want string) *restore.Topic {
	t.Helper()
	topic, err := restore.OpenTopic(t.Context(), store, at, "t", io.Discard)
	must(t, err)
	var got []string
	must(t, topic.ForEachRecord(t.Context(), 0, func(_ int64, r *batch.Record) error { got = append(got, string(r.Value)); return nil }))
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
			results, err := old.admin.AlterTopicConfigs(t.Context(), []kadm.AlterConfig{{Name: "remote.storage.enable", Value: &enable}}, "t")
			must(t, err)
			must(t, results[0].Err)
			tier(old, "k=later")

			const want = "LOST: the offsets 0 to 1 of t-0"
			preview, err := newTieringNode(t, store).restoreNode(t.Context(), 1, restore.Options{Choice: at})
			must(t, err)
			expectText(t, preview, want)
			expectText(t, restore.Verify(t.Context(), store, at, io.Discard), "would lack tiered records")
			expectText(t, expectCopy(t, store, at, "").Losses, want)
		}
	})
}
