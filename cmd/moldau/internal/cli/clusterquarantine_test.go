package cli

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/tagged/quarantinestate"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// createOnTwoNodes creates a topic that node 1 leads and node 2 follows.
func createOnTwoNodes(t *testing.T, mb *brokertest.Cluster, topic string) {
	t.Helper()
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = []kmsg.CreateTopicsRequestTopic{{
		Topic: topic, NumPartitions: -1, ReplicationFactor: -1, ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{1, 2}}},
		Configs: []kmsg.CreateTopicsRequestTopicConfig{{Name: "min.insync.replicas", Value: new("1")}, {Name: "unclean.leader.election.enable", Value: new("true")}},
	}}
	if _, err := mb.Do(t.Context(), req); err != nil {
		t.Fatal(err)
	}
	mb.WaitForTopic(topic)
}

// cutOff lets node 1 alone commit what write writes to the topic orders, and then elects node 2. The checkpoint of node 1 is
// too old for its high watermark to cover these records, and the election is long over when it returns.
func cutOff(t *testing.T, write func(*brokertest.Cluster), options ...brokertest.Option) *brokertest.Cluster {
	t.Helper()
	mb := brokertest.Start(t, append(options, brokertest.Nodes(3), brokertest.Config("replica.high.watermark.checkpoint.interval.ms=3600000"))...)
	createOnTwoNodes(t, mb, "orders")
	mb.Produce("orders", brokertest.Record{Value: []byte("both")})
	mb.Stop(2)
	write(mb)
	mb.Kill(1)
	mb.Restart(2)
	time.Sleep(6 * time.Minute)
	mb.Produce("orders", brokertest.Record{Value: []byte("new")})
	mb.Restart(1)
	mb.Settle()
	return mb
}

func runClusterCommand(t *testing.T, mb *brokertest.Cluster, args ...string) (string, error) {
	var out strings.Builder
	cmd := clusterCommand(&app{bootstrap: mb.Addrs()[2], timeout: 30 * time.Second, dial: mb.Dial})
	cmd.SetArgs(args)
	cmd.SetOut(&out)
	cmd.SetErr(&out)
	err := cmd.ExecuteContext(t.Context())
	return out.String(), err
}

func TestRecordsThatAnUncleanElectionTruncatesAreReadBack(t *testing.T) {
	slow.Test(t)
	synctest.Test(t, func(t *testing.T) {
		var lost []brokertest.Record
		mb := cutOff(t, func(mb *brokertest.Cluster) {
			at := time.Now().Add(-time.Hour)
			mb.Produce("orders",
				brokertest.Record{Key: []byte("k"), Value: []byte("v"), Time: at, Headers: []brokertest.Header{{Key: "h", Value: []byte("1")}, {Key: "null"}}},
				brokertest.Record{Key: []byte("tombstone"), Time: at.Add(time.Second)}, brokertest.Record{Value: []byte{}})
			for range 5 { // More than one response, and more than one batch of the copy.
				mb.Produce("orders", brokertest.Record{Key: []byte("large"), Value: make([]byte, 600<<10)})
			}
			lost = mb.Records("orders")[1:]
		}, brokertest.Config("moldau.quarantine.retention.ms=86400000"))
		want := func(pattern string, args ...string) []string {
			t.Helper()
			out, err := runClusterCommand(t, mb, args...)
			found := regexp.MustCompile(pattern).FindStringSubmatch(out)
			if found == nil {
				t.Fatalf("%q: %v, and no %q in:\n%.2000s", args, err, pattern, out)
			}
			return found
		}
		want(`warning: node 1 has truncated .* offsets 1 to 8 of orders-0`, "status")
		id := want(`(\w+) +orders +0 +1 +1 +8 +[01] +\d+ +2000-01-01\S+ +2000-01-02`, "quarantine")[1]
		want(`^1 k\n2 tombstone\n3 \n4 large\n`, "quarantine", "print", id, "--output", `%o %k\n`)
		want(`^7\n8\n$`, "quarantine", "print", id, "--output", `%o\n`, "--from", "7")

		mb.CreateTopic("saved", 1)
		want(`no partition 1`, "quarantine", "copy", id, "--to", "saved", "-p", "1")
		want(`wrote 8 records`, "quarantine", "copy", id, "--to", "saved")
		for i := range lost {
			lost[i].Offset--
		}
		if got := mb.Records("saved"); !cmp.Equal(got, lost) {
			t.Errorf("the copy differs: %.2000s", cmp.Diff(lost, got))
		}
		mb.CreateTopic("small", 1, "max.message.bytes=1000", "compression.type=uncompressed")
		want(`(?s)wrote 3 records.*--from 4`, "quarantine", "copy", id, "--to", "small")
		want(`receives them twice`, "quarantine", "copy", id, "--to", "orders", "--from", "8")

		mb.DeleteTopic("orders")
		mb.CreateTopic("orders", 1)
		mb.Restart(1)
		mb.Settle() // The command asks node 3, which must have heard that node 1 is back.
		want(id+`.*the topic was deleted`, "quarantine")
		want(`discarded`, "quarantine", "discard", id, "--apply")
		want(`no records are in quarantine`, "quarantine")
	})
}

func TestStatusNamesRecordsThatCouldNotBeKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mb := cutOff(t, func(mb *brokertest.Cluster) { mb.Produce("orders", brokertest.Record{}) }, brokertest.Config("moldau.quarantine.bytes=0"))
		if out, _ := runClusterCommand(t, mb, "status"); !strings.Contains(out, "1 offsets could not be quarantined") {
			t.Error(out)
		}
	})
}

// TestCleanElectionQuarantinesNothing kills a leader that has a record which was never committed.
func TestCleanElectionQuarantinesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mb := brokertest.Start(t, brokertest.Nodes(3))
		createOnTwoNodes(t, mb, "orders")
		mb.Produce("orders", brokertest.Record{Value: []byte("both")})
		cl, err := kgo.NewClient(kgo.SeedBrokers(mb.Addrs()[0]), kgo.Dialer(mb.Dial), kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite())
		if err != nil {
			t.Fatal(err)
		}
		defer cl.Close()
		mb.Isolate(1)
		if err := cl.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr(); err != nil {
			t.Fatal(err)
		}
		mb.Kill(1)
		mb.Heal()
		time.Sleep(time.Minute)
		mb.Restart(1)
		mb.Settle()
		if out, err := runClusterCommand(t, mb, "quarantine"); len(mb.Records("orders")) != 1 || !strings.Contains(out, "no records") {
			t.Errorf("%v: the topic has %d records, and:\n%s", err, len(mb.Records("orders")), out)
		}
	})
}

func TestRightsForQuarantinedRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mb := cutOff(t, func(mb *brokertest.Cluster) { mb.Produce("orders", brokertest.Record{}) },
			brokertest.Users(map[string]string{"admin": "secret", "ann": "secret"}), brokertest.ACLs("admin"))
		logIn := func(user string) *client.Client {
			cl, err := client.NewClient(time.Minute, kgo.SeedBrokers(mb.Addrs()...), kgo.Dialer(mb.Dial), kgo.SASL(scram.Auth{User: user, Pass: "secret"}.AsSha512Mechanism()))
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(cl.Close)
			return cl
		}
		admin, ann := logIn("admin"), logIn("ann")
		allow := func(acl *kadm.ACLBuilder, op kadm.ACLOperation) {
			if _, err := admin.CreateACLs(t.Context(), acl.Allow("User:ann").Operations(op).ResourcePatternType(kadm.ACLPatternLiteral)); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
		}
		if tails, _, _ := ann.Tails(t.Context(), quarantinestate.Request{}); len(tails) > 0 {
			t.Error("a user without rights gets the list")
		}
		allow(kadm.NewACLs().Clusters(), kadm.OpDescribe)
		tails, _, err := ann.Tails(t.Context(), quarantinestate.Request{})
		if len(tails) != 1 {
			t.Fatal(tails, err)
		}
		read := func() error { _, err := ann.ReadTail(t.Context(), tails[0], quarantinestate.Position{}); return err }
		if !errors.Is(read(), kerr.ClusterAuthorizationFailed) || !errors.Is(ann.DiscardTail(t.Context(), tails[0]), kerr.ClusterAuthorizationFailed) {
			t.Error("DESCRIBE is enough to read or to discard")
		}
		if allow(kadm.NewACLs().Clusters(), kadm.OpAlter); !errors.Is(read(), kerr.TopicAuthorizationFailed) {
			t.Errorf("without READ on the topic: %v", read())
		}
		if allow(kadm.NewACLs().Topics("orders"), kadm.OpRead); read() != nil {
			t.Error(read())
		}
	})
}

// TestTransactionsInATail writes a tail as words: p is a plain record, 1 and 2 are records of two producers, c1 and a1
// their markers, and | is a gap. Each word takes one offset.
func TestTransactionsInATail(t *testing.T) {
	for name, tc := range map[string]struct {
		tail                     string
		committed, aborted, open []int64
	}{
		"two producers take turns":            {"1 2 p 1 a2 c1", []int64{0, 2, 3}, []int64{1}, nil},
		"one producer aborts, then commits":   {"1 a1 1 c1 1", []int64{2}, []int64{0}, []int64{4}},
		"the tail begins with a marker":       {"a1 1 c1", []int64{1}, nil, nil},
		"a gap may have had the abort marker": {"1 p | 1 c1", []int64{1, 3}, nil, []int64{0}},
	} {
		chunks := []quarantinestate.Result{{}}
		for i, word := range strings.Fields(tc.tail) {
			last, header := &chunks[len(chunks)-1], batch.DefaultHeaderFields(int64(i), 0)
			if word != "p" {
				header.ProducerID, header.Transactional = int64(word[len(word)-1]), true
			}
			switch b := batch.NewBuilder(header); {
			case word == "|":
				last.GapFollows, last.Next.Piece = true, len(chunks)
				chunks = append(chunks, quarantinestate.Result{})
			case len(word) == 2:
				last.Batches = append(last.Batches, batch.NewEndTxnMarker(header, word[0] == 'c', 0, 0)...)
			default:
				b.Append(0, nil, fmt.Append(nil, i))
				last.Batches = append(last.Batches, b.Build()...)
			}
		}
		chunks[len(chunks)-1].IsLast = true
		for also, more := range map[txnOutcome][]int64{txnCommitted: nil, txnAborted: tc.aborted, txnOpen: tc.open} {
			r := tailReader{include: map[txnOutcome]bool{also: true}, fetch: func(at quarantinestate.Position) (quarantinestate.Result, error) { return chunks[at.Piece], nil }}
			var got []int64
			err := r.forEachRecord(func(r *kgo.Record) error { got = append(got, r.Offset); return nil })
			if want := slices.Sorted(slices.Values(slices.Concat(tc.committed, more))); err != nil || !slices.Equal(got, want) {
				t.Errorf("%s, with %s records: got %v and %v, want %v", name, also, got, err, want)
			}
		}
	}
}
