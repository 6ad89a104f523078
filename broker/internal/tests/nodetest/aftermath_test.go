package nodetest

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

func TestStatusNamesAGroupThatIsAheadAndLeavesALongTransaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startBroker(t, vfs.NewMemFS(), txnSettings)
		defer w.shutdown()
		p := w.client(kgo.TransactionalID("t"), kgo.TransactionTimeout(10*time.Minute), kgo.RecordPartitioner(kgo.ManualPartitioner()))
		defer p.Close()
		mustSucceed(t, p.BeginTransaction())
		produceValue(t, p, "lines", "open")
		cl, err := client.NewClient(30*time.Second, kgo.SeedBrokers(p.OptValue(kgo.SeedBrokers).([]string)...), kgo.Dialer(w.net.Dial))
		mustSucceed(t, err)
		defer cl.Close()
		time.Sleep(time.Minute)
		for offset, want := range map[int64]string{1: "", 5: "warning: group billing is ahead of 1 partition: it is at offset 5 of lines-0, which ends at 1"} {
			var offsets kadm.Offsets
			offsets.AddOffset("lines", 0, offset, -1)
			mustSucceed(t, cl.CommitAllOffsets(t.Context(), "billing", offsets))
			judge{t, cl}.expect(want)
		}
	})
}
