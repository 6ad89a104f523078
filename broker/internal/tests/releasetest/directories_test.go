package releasetest

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// unpackNodes returns the nodes of an archive from TestWriteGoldenDirectories in integration/cluster: a single one that has
// stopped, or three that were killed.
func (w *world) unpackNodes(variant string) (nodes []broker.Config) {
	if variant == "single" {
		return []broker.Config{w.config("node-1", 1, w.unpack("single", "/data", "single/.lock"), "/data", nil)}
	}
	for id := 1; id <= 3; id++ {
		name, voters := fmt.Sprint("node-", id), map[string]string{"controller.quorum.voters": "1@node-1:9093,2@node-2:9093,3@node-3:9093"}
		nodes = append(nodes, w.config(name, id, w.unpack(name, "/data", name+"/.lock"), "/data", voters))
	}
	return nodes
}

func TestDataDirectories(t *testing.T) {
	slow.Test(t)
	forEachArchive(t, "release", []string{"single", "cluster"}, func(w *world, variant string) {
		nodes := w.unpackNodes(variant)
		stop := w.start(nodes...)
		w.expectStoredState()
		w.expect("the share group", "5 6 7", w.values("jobs", kgo.ShareGroup("workers")))
		w.produce("orders", "3")
		w.expect("up to the open transaction", "0", w.values("orders"))
		w.commitOpenTransaction("seller")
		w.expect("after its commit", "0 2 3", w.values("orders"))
		w.expectNoAlarm()

		stop()
		w.start(nodes...)
		w.expectStoredState()
		w.expect("after a restart", "0 2 3", w.values("orders"))
		w.expectNoAlarm()
	})
}

// Releases before the journal noted in a file that a replica had to be compared with the others.
func TestUnfinishedComparison(t *testing.T) {
	slow.Test(t)
	forEachArchive(t, "release", []string{"single", "cluster"}, func(w *world, variant string) {
		if w.has("single/moldau-journal") {
			return
		}
		nodes := w.unpackNodes(variant)
		w.must(vfs.WriteFileAtomic(nodes[0].FS, "/data/table-0/.moldau_overtaken", nil))
		w.start(nodes...)
		w.expectStoredState()
		w.expect("the replica was copied again", len(nodes) > 1, w.hasLogged("host=node-1", "rebuil", "topic=table"))
		w.expectNoAlarm("table-0", "topic=table")
	})
}

func (w *world) expectStoredState() {
	w.expect("the records", "0 1 2 3 4 5 6 7 8 9", w.values("lines"))
	w.expect("the compacted topic", "28 29 30", w.values("table"))
	w.expectAlice("lines", "orders")
	w.expectOffset("classic", "lines", 4)
	w.expectOffset("consumer", "lines", 4)
}

func (w *world) commitOpenTransaction(id string) {
	cl := w.client()
	open, err := kadm.NewClient(cl).DescribeTransactions(w.t.Context(), id)
	w.must(err)
	commit := &kmsg.EndTxnRequest{TransactionalID: id, ProducerID: open[id].ProducerID, ProducerEpoch: open[id].ProducerEpoch, Commit: true}
	resp, err := commit.RequestWith(w.t.Context(), cl)
	w.must(err)
	w.must(kerr.ErrorForCode(resp.ErrorCode))
}
