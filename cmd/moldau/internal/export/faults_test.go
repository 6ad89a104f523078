package export

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/rows/columns"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/plugin/registry"
	"github.com/moldau-broker/moldau/plugin/tables"
	"github.com/moldau-broker/moldau/plugin/tables/command"
	"github.com/moldau-broker/moldau/protocol/config"
)

// A faultCase runs on the topic t, whose leader is node 1 and whose follower is node 2. The export and the table read
// what prepare has written. Then both pause, the returned fault happens, and both read again.
type faultCase struct {
	prepare func(*rig) (fault func())
	want    verdict
}

// verdict is what a reader says after the fault. A fork has no counts.
type verdict struct {
	isFork           bool
	rows, gapOffsets int64
}

var faultCases = map[string]faultCase{
	"a clean election loses nothing": {func(r *rig) func() {
		r.add(0, 1, 2)
		return func() { r.failOver(); r.add(0, 1, 1) }
	}, verdict{rows: 3}},
	"an unclean election loses only unread records": {func(r *rig) func() {
		r.add(0, 1, 2)
		return func() { r.Stop(2); r.add(0, 1, 5); r.failOver(); r.add(0, 1, 1) }
	}, verdict{rows: 3}},
	"an unclean election shortens the log":         {loseRecords(0), verdict{isFork: true}},
	"an unclean election replaces records":         {loseRecords(5), verdict{isFork: true}},
	"retention hides the replaced records":         {hideLoss, verdict{isFork: true}},
	"a lost commit becomes an abort":               {loseMarker(true, false), verdict{isFork: true}},
	"a lost abort becomes a commit":                {loseMarker(false, true), verdict{isFork: true}},
	"a lost commit is written again":               {loseMarker(true, true), verdict{rows: 2}},
	"a lost abort is written again":                {loseMarker(false, false), verdict{rows: 1}},
	"records are deleted before they are read":     {deleteRecords(4), verdict{rows: 3, gapOffsets: 2}},
	"only records that were read are deleted":      {deleteRecords(2), verdict{rows: 5}},
	"all records are deleted before they are read": {deleteRecords(5), verdict{rows: 2, gapOffsets: 3}},
}

// loseRecords loses the offsets 1 and 2, and then writes some new records.
func loseRecords(added int) func(*rig) func() {
	return func(r *rig) func() {
		r.add(0, 1, 1)
		r.Stop(2)
		r.add(0, 1, 2)
		return func() {
			r.failOver()
			for range added {
				r.add(0, 1, 1)
			}
		}
	}
}

// deleteRecords writes the offsets 2 to 4 during the pause, and deletes all offsets below start.
func deleteRecords(start int64) func(*rig) func() {
	return func(r *rig) func() {
		r.add(0, 1, 2)
		return func() {
			r.add(0, 1, 3)
			var first kadm.Offsets
			first.AddOffset("t", 0, start, -1)
			_, err := r.options.Cluster.DeleteRecords(r.t.Context(), first)
			r.must(err)
		}
	}
}

// loseMarker stops the readers at offset 1, where a second transaction is open. Only node 1 gets the first marker of
// the transaction at offset 0, so the leader epochs cannot show its loss. Node 2 later gets the coordinator's outcome.
func loseMarker(wasCommitted, isCommitted bool) func(*rig) func() {
	return func(r *rig) func() {
		first, second := r.beginTransaction("first"), r.beginTransaction("second")
		r.Stop(2)
		r.writeMarker(first, wasCommitted)
		return func() {
			r.must(first.EndTransaction(r.t.Context(), kgo.TransactionEndTry(isCommitted)))
			r.must(second.EndTransaction(r.t.Context(), kgo.TryCommit))
			pass(time.Second)
			r.failOver()
			pass(time.Minute)
		}
	}
}

// hideLoss loses the offsets 1 and 2. The new leader then writes and deletes them, so that no batch and no epoch shows the loss.
func hideLoss(r *rig) func() {
	lose := loseRecords(5)(r)
	return func() {
		lose()
		var first kadm.Offsets
		first.AddOffset("t", 0, 5, -1)
		_, err := r.options.Cluster.DeleteRecords(r.t.Context(), first)
		r.must(err)
	}
}

// hideTruncations makes the brokers answer fetches without their truncations, as Apache Kafka does.
func (r *rig) hideTruncations() {
	r.On(kmsg.Fetch).Handle(func(ctx context.Context, req *brokertest.Request) (kmsg.Response, error) {
		req.Body.(*kmsg.FetchRequest).UnknownTags = kmsg.Tags{}
		return req.Serve(ctx)
	})
}

// beginTransaction writes one record in a new transaction.
func (r *rig) beginTransaction(id string) *kgo.Client {
	cl := r.newClient(kgo.TransactionalID(id), kgo.TransactionTimeout(15*time.Minute)).Raw
	r.must(cl.BeginTransaction())
	r.must(cl.ProduceSync(r.t.Context(), &kgo.Record{Topic: "t", Value: value(1)}).FirstErr())
	return cl
}

// writeMarker ends a transaction on node 1, without its coordinator.
func (r *rig) writeMarker(of *kgo.Client, isCommitted bool) {
	producer, epoch, err := of.ProducerID(r.t.Context())
	r.must(err)
	resp, err := r.DoAt(r.t.Context(), 1, &kmsg.WriteTxnMarkersRequest{Markers: []kmsg.WriteTxnMarkersRequestMarker{{
		ProducerID: producer, ProducerEpoch: epoch, Committed: isCommitted, Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: "t", Partitions: []int32{0}}},
	}}})
	r.must(err)
	r.must(kerr.ErrorForCode(resp.(*kmsg.WriteTxnMarkersResponse).Markers[0].Topics[0].Partitions[0].ErrorCode))
}

// failOver makes node 2 the leader, with the records that it has.
func (r *rig) failOver() {
	r.Stop(1)
	r.Restart(2)
	pass(30 * time.Second)
	r.Restart(1)
}

func (r *rig) setTable(mode string) {
	r.must(r.options.Cluster.ChangeSettings(r.t.Context(), client.SettingChanges{client.TopicResource("t"): {config.Table: &mode}}))
	pass(20 * time.Second)
}

// readAsTable turns the table on until it has caught up.
func (r *rig) readAsTable() verdict {
	r.setTable("raw")
	defer r.setTable(config.TableOff)
	t, err := command.Read(r.t.Context(), r.options.Cluster, "t")
	if r.must(err); t.Cause == "diverged" {
		return verdict{isFork: true}
	} else if t.Trouble != "" {
		r.t.Errorf("the table has the trouble %q", t.Trouble)
	}
	return verdict{rows: t.Rows, gapOffsets: t.GapOffsets}
}

// readAsExport runs the next export of a series, whose earlier exports have the verdict v.
func (r *rig) readAsExport(v verdict) verdict {
	s, err := Run(r.t.Context(), r.options)
	if err != nil && strings.Contains(err.Error(), errForked.Error()) {
		return verdict{isFork: true}
	}
	r.must(err)
	v.rows += s.Rows
	for _, g := range s.Gaps {
		v.gapOffsets += g.End - g.Start
	}
	r.options.After = r.store
	r.moveTo(objectstore.NewMem())
	return v
}

// TestExportAndTableAgreeOnEachFault runs one list of faults against both users of package checkedread.
func TestExportAndTableAgreeOnEachFault(t *testing.T) {
	slow.Test(t)
	for name, c := range faultCases {
		t.Run(name, func(t *testing.T) {
			withRig(t, 1, func(r *rig) {
				r.options.Mode, r.options.AllowGaps = columns.ModeRaw, true
				r.makeUnclean("moldau.table.interval.ms=1000")
				r.readAsTable() // That creates the journal while all nodes run.
				fault := c.prepare(r)
				before := r.readAsExport(verdict{})
				if got := r.readAsTable(); got != before || got.isFork {
					t.Fatalf("before the fault, the export has %+v, and the table %+v", before, got)
				}
				fault()
				if got := r.readAsExport(before); got != c.want {
					t.Errorf("the export has %+v, want %+v", got, c.want)
				}
				if got := r.readAsTable(); got != c.want {
					t.Errorf("the table has %+v, want %+v", got, c.want)
				}
			}, brokertest.Nodes(3), brokertest.Disk(), brokertest.With(registry.Plugin(), tables.Plugin()), brokertest.Config("moldau.tables.url=file://"+t.TempDir(), "auto.leader.rebalance.enable=false"))
		})
	}
}
