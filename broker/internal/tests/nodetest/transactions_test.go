package nodetest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/harness/memnet"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// txnSettings are broker settings with few partitions, which keep the transaction tests small.
var txnSettings = map[string]string{"transaction.state.log.num.partitions": "2", "num.partitions": "2"}

// produceInTxn produces values to a topic in one transaction.
func produceInTxn(t *testing.T, cl *kgo.Client, topic string, commit bool, values ...string) {
	t.Helper()
	mustSucceed(t, cl.BeginTransaction())
	for _, v := range values {
		produceValue(t, cl, topic, v)
	}
	mustSucceed(t, cl.EndTransaction(t.Context(), kgo.TransactionEndTry(commit)))
}

// readCommittedValues reads a topic with read_committed until no record arrives for 10 s. It returns the sorted
// values.
func readCommittedValues(t *testing.T, w *testBroker, topic string) (values []string) {
	t.Helper()
	cl := w.client(kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	defer cl.Close()
	for {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		fs := cl.PollFetches(ctx)
		quiet := ctx.Err() != nil // Check this before cancel sets the error.
		cancel()
		fs.EachRecord(func(r *kgo.Record) { values = append(values, string(r.Value)) })
		if quiet {
			slices.Sort(values)
			return values
		}
	}
}

func wantValues(t *testing.T, got []string, want ...string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("committed are %q, want %q", got, want)
	}
}

func TestTransactions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startBroker(t, vfs.NewMemFS(), txnSettings)
		p := w.client(kgo.TransactionalID("t"))
		produceInTxn(t, p, "lines", true, "a", "b")
		produceInTxn(t, p, "lines", false, "c", "d")
		produceInTxn(t, p, "lines", true, "e")
		wantValues(t, readCommittedValues(t, w, "lines"), "a", "b", "e")
		// A new producer with the same transactional id fences the old producer and aborts its open
		// transaction.
		mustSucceed(t, p.BeginTransaction())
		produceValue(t, p, "lines", "zombie")
		q := w.client(kgo.TransactionalID("t"))
		produceInTxn(t, q, "lines", true, "f")
		if err := p.EndTransaction(t.Context(), kgo.TryCommit); err == nil {
			t.Error("the old producer committed")
		}
		wantValues(t, readCommittedValues(t, w, "lines"), "a", "b", "e", "f")
		p.Close()
		q.Close()
		w.shutdown()
	})
}

// TestTransactionTimesOut checks that an abandoned transaction blocks read_committed consumers only
// until it times out.
func TestTransactionTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startBroker(t, vfs.NewMemFS(), txnSettings)
		p := w.client(kgo.TransactionalID("t"), kgo.TransactionTimeout(20*time.Second))
		mustSucceed(t, p.BeginTransaction())
		produceValue(t, p, "lines", "open")
		q := w.client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
		produce(t, q, "lines", 0, 1)
		q.Close()
		p.Close()
		time.Sleep(31 * time.Second)
		wantValues(t, readCommittedValues(t, w, "lines"), "0")
		w.shutdown()
	})
}

// onBoot gives a file system a boot id, by which a node tells a kill from a power cut.
type onBoot struct {
	*vfs.MemFS

	id string
}

func (b onBoot) BootID() string { return b.id }

// TestTransactionsSurvive checks that committed, aborted and open transactions keep their state after
// a clean stop, a kill and a power failure.
func TestTransactionsSurvive(t *testing.T) {
	for name, tc := range map[string]struct {
		crash vfs.CrashMode
		clean bool
		boot  string
	}{
		"clean stop": {clean: true},
		"kill -9":    {crash: vfs.CrashKeepAll, boot: "first"},
		"power cut":  {crash: vfs.CrashLoseAll},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk := vfs.NewMemFS()
				w := startBroker(t, onBoot{disk, "first"}, txnSettings)
				var network atomic.Pointer[memnet.Network] // The network of the broker that currently runs.
				network.Store(w.net)
				p := w.client(kgo.TransactionalID("t"), kgo.Dialer(func(ctx context.Context, proto, host string) (net.Conn, error) {
					return network.Load().Dial(ctx, proto, host)
				}))
				produceInTxn(t, p, "lines", true, "a")
				produceInTxn(t, p, "lines", false, "not this")
				mustSucceed(t, p.BeginTransaction())
				produceValue(t, p, "lines", "b")
				if !tc.clean {
					disk = disk.SimulateCrash(rand.New(rand.NewPCG(1, 2)), tc.crash)
				}
				w.shutdown()
				w = startBroker(t, onBoot{disk, tc.boot}, txnSettings)
				defer w.shutdown()
				network.Store(w.net)
				if got := listTransactions(t, w); got["t"] != "Ongoing" {
					t.Errorf("transactions are %v", got)
				}
				wantValues(t, readCommittedValues(t, w, "lines"), "a")
				// The same producer continues its open transaction as if the broker had not
				// restarted.
				produceValue(t, p, "lines", "c")
				mustSucceed(t, p.EndTransaction(t.Context(), kgo.TryCommit))
				wantValues(t, readCommittedValues(t, w, "lines"), "a", "b", "c")
				p.Close()
			})
		})
	}
}

func listTransactions(t *testing.T, w *testBroker) map[string]string {
	t.Helper()
	cl := w.client()
	defer cl.Close()
	listed, err := kadm.NewClient(cl).ListTransactions(t.Context(), nil, nil)
	mustSucceed(t, err)
	states := map[string]string{}
	for id, tx := range listed {
		states[id] = tx.State
	}
	return states
}

// TestDeletedTopicInTransaction checks that a transaction can commit after one of its topics is
// deleted, and that the next transaction works. This is case T07 of docs/evidence/cases.md.
func TestDeletedTopicInTransaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startBroker(t, vfs.NewMemFS(), txnSettings)
		p := w.client(kgo.TransactionalID("t"))
		mustSucceed(t, p.BeginTransaction())
		for _, topic := range []string{"kept", "gone"} {
			produceValue(t, p, topic, "x")
		}
		cl := w.client()
		defer cl.Close()
		deleteTopic(t, cl, "gone")
		mustSucceed(t, p.EndTransaction(t.Context(), kgo.TryCommit))
		produceInTxn(t, p, "kept", true, "y")
		wantValues(t, readCommittedValues(t, w, "kept"), "x", "y")
		p.Close()
		w.shutdown()
	})
}

// TestConsumeTransformProduce checks that consumer offsets in a transaction take effect only if it
// commits. After an abort, the next session must read the same records again.
func TestConsumeTransformProduce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startBroker(t, vfs.NewMemFS(), txnSettings)
		in := w.client()
		produce(t, in, "in", 0, 10)
		in.Close()
		for _, commit := range []bool{false, true} {
			s := w.transactSession(t, "t", "g", "in")
			fs := s.PollFetches(t.Context())
			mustSucceed(t, s.Begin())
			for _, r := range fs.Records() {
				s.Produce(t.Context(), &kgo.Record{Topic: "out", Value: fmt.Appendf(nil, "%s commit=%v", r.Value, commit)}, nil)
			}
			if done, err := s.End(t.Context(), kgo.TransactionEndTry(commit)); err != nil || done != commit {
				t.Fatalf("End(%v) = %v, %v", commit, done, err)
			}
			s.Close()
		}
		got := readCommittedValues(t, w, "out")
		if len(got) != 10 || got[0] != "0 commit=true" {
			t.Errorf("out holds %q", got)
		}
		w.shutdown()
	})
}

// transactSession returns a client that consumes a topic as a member of a group and produces in transactions.
func (w *testBroker) transactSession(t *testing.T, id, group, topic string) *kgo.GroupTransactSession {
	t.Helper()
	s, err := kgo.NewGroupTransactSession(
		kgo.SeedBrokers(memAddr), kgo.Dialer(w.net.Dial), kgo.AllowAutoTopicCreation(),
		kgo.TransactionalID(id), kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
	)
	mustSucceed(t, err)
	return s
}

// TestFirstInitProducerID checks that the first transactional producer of a new cluster gets its id
// within a second, although the broker must first create the internal topic and allocate ids. This is
// case T19 of docs/evidence/cases.md.
func TestFirstInitProducerID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startBroker(t, vfs.NewMemFS(), nil)
		began := time.Now()
		cl := w.client(kgo.TransactionalID("t"))
		if _, _, err := cl.ProducerID(t.Context()); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(began); took > time.Second {
			t.Errorf("took %v", took)
		}
		cl.Close()
		w.shutdown()
	})
}

// mustRequest sends a request and returns the response as type R. It fails the test if the request fails.
func mustRequest[R kmsg.Response](t *testing.T, cl kmsg.Requestor, req kmsg.Request) R {
	t.Helper()
	resp, err := cl.Request(t.Context(), req)
	mustSucceed(t, err)
	return resp.(R)
}

// TestAbortHangingTransaction checks that an administrator can abort an open transaction with
// WriteTxnMarkers, without the transaction coordinator.
func TestAbortHangingTransaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startBroker(t, vfs.NewMemFS(), txnSettings)
		p := w.client(kgo.TransactionalID("t"))
		mustSucceed(t, p.BeginTransaction())
		produceValue(t, p, "lines", "a")
		id, epoch, err := p.ProducerID(t.Context())
		mustSucceed(t, err)
		cl := w.client()
		defer cl.Close()
		req := kmsg.NewPtrWriteTxnMarkersRequest()
		m := kmsg.NewWriteTxnMarkersRequestMarker()
		m.ProducerID, m.ProducerEpoch, m.CoordinatorEpoch = id, epoch, -1
		m.Topics = []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: "lines", Partitions: []int32{0, 1}}}
		req.Markers = []kmsg.WriteTxnMarkersRequestMarker{m}
		parts := mustRequest[*kmsg.WriteTxnMarkersResponse](t, cl, req).Markers[0].Topics[0].Partitions
		for _, p := range parts {
			if p.ErrorCode != 0 {
				t.Errorf("marker: %+v", p)
			}
		}
		described, err := kadm.NewClient(cl).DescribeProducers(t.Context(), kadm.TopicsSet{"lines": {0: {}, 1: {}}})
		mustSucceed(t, err)
		described.EachProducer(func(p kadm.DescribedProducer) {
			if p.CurrentTxnStartOffset != -1 {
				t.Errorf("still open: %+v", p)
			}
		})
		p.Close()
		w.shutdown()
	})
}
