package nodetest

import (
	"bytes"
	"context"
	"net"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/broker/internal/harness/memnet"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// TestCorruptionBesideAnOpenTransaction corrupts bytes that may have been a marker, on the only replica. The
// transaction that is open there must be delivered as a whole if its commit succeeds, and not at all otherwise.
func TestCorruptionBesideAnOpenTransaction(t *testing.T) {
	zeroOther := func(log []byte) []byte { clear(batchWith(log, "other")); return log }
	for name, c := range map[string]struct {
		clean bool
		harm  func([]byte) []byte
	}{
		"zeros at the end":            {harm: func(log []byte) []byte { return append(log, make([]byte, 78)...) }},
		"a hole after a kill":         {harm: zeroOther},
		"a hole after a clean stop":   {harm: zeroOther, clean: true},
		"the end is cut after a stop": {harm: func(log []byte) []byte { return log[:bytes.Index(log, []byte("later"))-batch.HeaderLen] }, clean: true},
	} {
		for _, goesOn := range []string{"commits at once", "commits later", "produces"} {
			t.Run(name+"/"+goesOn, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					settings := withoutSync(map[string]string{"transaction.state.log.num.partitions": "1"}) // A replay would repair the hole.
					disk := vfs.NewMemFS()
					w := startBroker(t, onBoot{disk, "first"}, settings)
					var network atomic.Pointer[memnet.Network]
					network.Store(w.net)
					p := w.client(kgo.TransactionalID("t"), kgo.Dialer(func(ctx context.Context, proto, host string) (net.Conn, error) {
						return network.Load().Dial(ctx, proto, host)
					}))
					defer p.Close()
					mustSucceed(t, p.BeginTransaction())
					produceValue(t, p, "lines", "txn 1")
					plain := w.client(kgo.ProducerBatchCompression(kgo.NoCompression()))
					produceValue(t, plain, "lines", strings.Repeat("x", 70<<10)) // It ends the chunk, so that no harm takes the record before it.
					produceValue(t, plain, "lines", "other")
					produceValue(t, plain, "lines", "later")
					plain.Close()
					if !c.clean {
						disk = disk.SimulateCrash(nil, vfs.CrashKeepAll)
					}
					w.shutdown()
					mustSucceed(t, editFile(disk, "/data/lines-0/00000000000000000000.log", c.harm))
					w = startBroker(t, onBoot{disk, "first"}, settings)
					defer w.shutdown()
					network.Store(w.net)

					var err error
					want := []string{"txn 1"}
					switch goesOn {
					case "commits later":
						time.Sleep(10 * time.Second)
					case "produces":
						want = append(want, "txn 2")
						err = p.ProduceSync(t.Context(), &kgo.Record{Topic: "lines", Value: []byte("txn 2")}).FirstErr()
					}
					if err != nil || p.EndTransaction(t.Context(), kgo.TryCommit) != nil {
						want = nil
					}
					plain = w.client()
					produceValue(t, plain, "lines", "z")
					plain.Close()
					got := readCommittedValues(t, w, "lines")
					if !slices.Contains(got, "z") || !regexp.MustCompile("a segment is damaged|log truncated").MatchString(w.log.String()) {
						t.Fatalf("readers stop after %.10q, or the broker has seen no damage:\n%s", got, w.log)
					}
					wantValues(t, slices.DeleteFunc(got, func(v string) bool { return !strings.HasPrefix(v, "txn") }), want...)
				})
			})
		}
	}
}
