package nodetest

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/logstore/vfs"
)

// TestDamagedCoordinatorLogs flips a bit in the logs of the group coordinator and the transaction
// coordinator. It checks that only one group loses its offsets and that all transactional ids still
// work.
func TestDamagedCoordinatorLogs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMemFS()
		settings := map[string]string{"offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1"}
		w := startBroker(t, disk, settings)
		transact := func(id string) {
			t.Helper()
			cl := w.client(kgo.TransactionalID(id))
			defer cl.Close()
			if err := cl.BeginTransaction(); err != nil {
				t.Fatal(err)
			}
			produce(t, cl, "lines", 0, 1)
			if err := cl.EndTransaction(t.Context(), kgo.TryCommit); err != nil {
				t.Fatalf("%s: %v", id, err)
			}
		}
		groups := func(do func(adm *kadm.Client, group string)) {
			cl := w.client()
			defer cl.Close()
			for i := range 9 {
				do(kadm.NewClient(cl), fmt.Sprint("g", i))
			}
		}
		for i := range 9 {
			transact(fmt.Sprint("t", i))
		}
		groups(func(adm *kadm.Client, group string) {
			offsets := make(kadm.Offsets)
			offsets.AddOffset("lines", 0, 1, -1)
			if err := adm.CommitAllOffsets(t.Context(), group, offsets); err != nil {
				t.Fatal(err)
			}
		})
		w.shutdown()
		for _, topic := range []string{offsetsTopic, transactionsTopic} {
			path := filepath.Join("/data", topic+"-0", "00000000000000000000.log")
			log, err := vfs.ReadFile(disk, path)
			if err != nil {
				t.Fatal(err)
			}
			log[len(log)/2] ^= 1
			if err := vfs.WriteFileAtomic(disk, path, log); err != nil {
				t.Fatal(err)
			}
		}
		w = startBroker(t, disk, settings)
		for i := range 9 {
			transact(fmt.Sprint("t", i))
		}
		lost := 0
		groups(func(adm *kadm.Client, group string) {
			got, err := adm.FetchOffsets(t.Context(), group)
			if err != nil {
				t.Fatal(err)
			}
			if _, ok := got.Lookup("lines", 0); !ok {
				lost++
			}
		})
		if lost != 1 {
			t.Errorf("%d of 9 groups lost their offsets, want 1", lost)
		}
		for _, topic := range []string{offsetsTopic, transactionsTopic} {
			if !strings.Contains(w.log.String(), topic+"-0") {
				t.Errorf("the log does not name the damage of %s:\n%s", topic, w.log)
			}
		}
		w.shutdown()
	})
}
