package nodetest

import (
	"cmp"
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/logstore/vfs"
)

// TestDeletedShardTopics checks that a coordinator works again after its internal topic is deleted.
// The topic is created again, and its leader epochs restart at 0.
func TestDeletedShardTopics(t *testing.T) {
	for topic, use := range map[string]func(*testing.T, *testBroker) error{
		transactionsTopic: func(t *testing.T, w *testBroker) error {
			cl := w.client(kgo.TransactionalID("t"))
			defer cl.Close()
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			defer cancel()
			_, _, err := cl.ProducerID(ctx)
			return err
		},
		offsetsTopic: func(t *testing.T, w *testBroker) error {
			cl := w.client()
			defer cl.Close()
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			defer cancel()
			return kadm.NewClient(cl).CommitAllOffsets(ctx, "g", offsetAt("lines", 7))
		},
	} {
		t.Run(topic, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := startBroker(t, vfs.NewMemFS(), txnSettings)
				cl := w.client()
				defer cl.Close()
				produce(t, cl, "lines", 0, 1)
				for i := range 3 {
					if err := use(t, w); err != nil {
						t.Fatalf("after %d deletions: %v", i, err)
					}
					deleteTopic(t, cl, topic)
				}
				w.shutdown()
			})
		})
	}
}

// TestMorePartitionsOfShardTopics checks that groups and transactional ids keep their state if the
// coordinator's topic gets more partitions. The partitions are added after a restart, before any
// request has used the coordinator.
func TestMorePartitionsOfShardTopics(t *testing.T) {
	const keys = 12
	for topic, check := range map[string]func(*testing.T, *testBroker){
		transactionsTopic: func(t *testing.T, w *testBroker) {
			for i := range keys {
				if epoch := producerEpoch(t, w, fmt.Sprint("t", i)); epoch == 0 {
					t.Errorf("transactional id t%d begins anew", i)
				}
			}
		},
		offsetsTopic: func(t *testing.T, w *testBroker) {
			cl := w.client()
			defer cl.Close()
			for i := range keys {
				got, err := kadm.NewClient(cl).FetchOffsets(t.Context(), fmt.Sprint("g", i))
				mustSucceed(t, err)
				if o, ok := got.Lookup("lines", 0); !ok || o.At != 7 {
					t.Errorf("group g%d has committed %v", i, got)
				}
			}
		},
	} {
		t.Run(topic, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk := vfs.NewMemFS()
				w := startBroker(t, disk, txnSettings)
				cl := w.client()
				produce(t, cl, "lines", 0, 1)
				for i := range keys {
					mustSucceed(t, kadm.NewClient(cl).CommitAllOffsets(t.Context(), fmt.Sprint("g", i), offsetAt("lines", 7)))
					producerEpoch(t, w, fmt.Sprint("t", i))
				}
				cl.Close()
				w.shutdown()
				w = startBroker(t, disk, txnSettings)
				cl = w.client()
				defer cl.Close()
				added, err := kadm.NewClient(cl).UpdatePartitions(t.Context(), 11, topic)
				mustSucceed(t, cmp.Or(err, added.Error()))
				check(t, w)
				w.shutdown()
			})
		})
	}
}

// producerEpoch initializes a new producer with the given transactional id and returns its epoch.
func producerEpoch(t *testing.T, w *testBroker, id string) int16 {
	t.Helper()
	cl := w.client(kgo.TransactionalID(id))
	defer cl.Close()
	_, epoch, err := cl.ProducerID(t.Context())
	mustSucceed(t, err)
	return epoch
}
