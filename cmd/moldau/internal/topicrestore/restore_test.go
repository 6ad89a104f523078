package topicrestore

import (
	"context"
	"errors"
	"io"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/broker/restore"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/plugin/s3"
)

func connect(t *testing.T, c *brokertest.Cluster, timeout time.Duration) *client.Client {
	t.Helper()
	cl, err := client.NewClient(timeout, append(ClientOptions(), kgo.SeedBrokers(c.Addr()), kgo.Dialer(c.Dial), kgo.RequestRetries(3))...)
	if err != nil {
		t.Fatal(err)
	}
	return cl
}

// The topic has deleted records, markers, an aborted transaction, and a start beyond what one batch can skip.
func TestCopyKeepsOffsets(t *testing.T) {
	url := "file://" + filepath.ToSlash(t.TempDir())
	synctest.Test(t, func(t *testing.T) {
		check := func(err error) {
			if t.Helper(); err != nil {
				t.Fatal(err)
			}
		}
		c := brokertest.Start(t, brokertest.Disk(), brokertest.Topic("orders", 2), brokertest.Config("moldau.remote.url="+url, "moldau.backup.enable=true"))
		cl, err := kgo.NewClient(kgo.SeedBrokers(c.Addr()), kgo.Dialer(c.Dial), kgo.TransactionalID("tx"), kgo.RecordPartitioner(kgo.ManualPartitioner()))
		check(err)
		defer cl.Close()
		skipper := (&Restore{Name: "orders", Client: connect(t, c, time.Minute), printed: time.Now()}).newOffsetWriter(0, 0)
		defer skipper.Client.Close()
		check(skipper.skipTo(t.Context(), 5<<30))
		for i, commit := range []bool{true, true, false, true, true, true} {
			check(cl.BeginTransaction())
			check(cl.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte(strings.Repeat("x", 600_000+i))}).FirstErr())
			check(cl.EndTransaction(t.Context(), kgo.TransactionEndTry(commit)))
			if i == 3 {
				<-time.After(time.Second) // For the marker.
				skipper.sent = 5<<30 + 8
				check(skipper.skipTo(t.Context(), 8<<30))
			}
		}
		admin := kadm.NewClient(cl)
		_, err = admin.DeleteRecords(t.Context(), kadm.Offsets{"orders": {0: {Topic: "orders", At: 5<<30 + 1}}})
		check(err)
		<-time.After(30 * time.Second)
		store, err := s3.Open(url, vfs.OS)
		check(err)
		topic, err := restore.OpenTopic(t.Context(), store, restore.Choice{}, "orders", io.Discard)
		check(err)
		var out strings.Builder
		run := func(resume bool) error {
			r := &Restore{Topic: topic, Name: "copy", Resume: resume, Client: connect(t, c, time.Second), Log: &out}
			defer r.Client.Close()
			return r.Copy(t.Context())
		}

		refusal := c.On(kmsg.Produce).Skip(9).Fail(kerr.NotEnoughReplicas.Code)
		if err := run(false); !errors.Is(err, ErrStalled) || len(c.Records("copy")) != 2 {
			t.Fatalf("the first run has copied %d records: %v", len(c.Records("copy")), err)
		}
		refusal.Remove()
		lost := c.On(kmsg.Produce).Times(2).LoseResponse()
		check(run(true))
		if got := c.Records("copy"); len(got) != 4 || lost.Count() != 2 || !cmp.Equal(c.CommittedRecords("orders"), got, cmp.Comparer(isSameRecord)) {
			t.Errorf("after %d lost answers, the copy has %d records, or other ones:\n%s", lost.Count(), len(got), &out)
		}
		for _, list := range []func(context.Context, ...string) (kadm.ListedOffsets, error){admin.ListStartOffsets, admin.ListEndOffsets} {
			offsets, err := list(t.Context(), "orders", "copy")
			if check(err); offsets["copy"][0].Offset != offsets["orders"][0].Offset {
				t.Errorf("the offsets differ: %v", offsets)
			}
		}
	})
}

func isSameRecord(a, b brokertest.Record) bool {
	return a.Offset == b.Offset && a.Time.Equal(b.Time) && string(a.Value) == string(b.Value)
}

func TestCopyCountsABrokerThatIsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := brokertest.Start(t, brokertest.Nodes(3), brokertest.MemoryNetwork())
		c.Kill(3)
		<-time.After(30 * time.Second)
		cl := connect(t, c, time.Minute)
		defer cl.Close()
		for name, original := range map[string]int16{"one": 1, "three": 3, "five": 5} {
			r := &Restore{Topic: &restore.Topic{Partitions: 1, Replicas: original}, Name: name, Client: cl}
			if _, err := r.createOrResume(t.Context()); err != nil {
				t.Fatal(err)
			}
			<-time.After(time.Second)
			topics, err := cl.ListTopics(t.Context(), name)
			if got := topics[name].Partitions[0].Replicas; err != nil || len(got) != 3 {
				t.Errorf("a topic that had %s replicas has %v: %v", name, got, err)
			}
		}
	})
}
