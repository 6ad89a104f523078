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

// TestCorruptCoordinatorLogs flips a bit in the logs of the group coordinator and the transaction
// coordinator. It checks that only one group loses its offsets and that all transactional ids still
// work.
func TestCorruptCoordinatorLogs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMemFS()
		settings := map[string]string{"offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1"}
		w := startBroker(t, disk, settings)
		transact := func(id string) {
			t.Helper()
			cl := w.client(kgo.TransactionalID(id))
			defer cl.Close()
			produceInTxn(t, cl, "lines", true, "0")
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
			mustSucceed(t, adm.CommitAllOffsets(t.Context(), group, offsetAt("lines", 1)))
		})
		w.shutdown()
		for _, topic := range []string{offsetsTopic, transactionsTopic} {
			path := filepath.Join("/data", topic+"-0", "00000000000000000000.log")
			mustSucceed(t, editFile(disk, path, func(log []byte) []byte { log[len(log)/2] ^= 1; return log }))
		}
		w = startBroker(t, disk, settings)
		for i := range 9 {
			transact(fmt.Sprint("t", i))
		}
		lost := 0
		groups(func(adm *kadm.Client, group string) {
			got, err := adm.FetchOffsets(t.Context(), group)
			mustSucceed(t, err)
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
