package cli

import (
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

// Readers that share a quota get answers without records, although they wait as they are told.
func TestQuotaIsNotTheEndOfAPartition(t *testing.T) {
	slow.Test(t)
	inCluster(t, 2, []int32{1, 2}, func(c testCluster) {
		t := c.t
		setQuota := func(op kadm.AlterClientQuotaOp) {
			op.Key = "consumer_byte_rate"
			_, err := c.cl.AlterClientQuotas(t.Context(), []kadm.AlterClientQuotaEntry{{Entity: kadm.ClientQuotaEntity{{Type: "client-id"}}, Ops: []kadm.AlterClientQuotaOp{op}}})
			mustNotFail(t, err)
			c.wait(time.Second)
		}
		setQuota(kadm.AlterClientQuotaOp{Value: 30_000})
		run := func(newCommand func(*app) *cobra.Command, arg string) (string, error) {
			var out strings.Builder
			cmd := newCommand(&app{bootstrap: c.Addr(), timeout: time.Hour, dial: c.Dial}) // Longer than any throttle.
			cmd.SetArgs([]string{arg})
			cmd.SetOut(&out)
			cmd.SetErr(io.Discard)
			cmd.SilenceUsage = true
			err := cmd.ExecuteContext(t.Context())
			return out.String(), err
		}
		var readers sync.WaitGroup
		began := time.Now()
		for range 2 {
			readers.Go(func() {
				if out, err := run(consumeCommand, "orders"); err != nil || strings.Count(out, "\n") != orderCount {
					t.Errorf("consume prints %d of %d records: %v", strings.Count(out, "\n"), orderCount, err)
				}
			})
		}
		if out, err := run(clusterCommand, "verify"); err != nil {
			t.Errorf("verify: %v\n%s", err, out)
		}
		if readers.Wait(); time.Since(began) < 5*time.Minute {
			t.Errorf("all was read in %v", time.Since(began))
		}
		setQuota(kadm.AlterClientQuotaOp{Remove: true})
	})
}
