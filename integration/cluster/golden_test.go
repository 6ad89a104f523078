package cluster

import (
	"archive/zip"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/integration"
)

var goldenArchive = flag.String("golden", "", "the zip file into which TestWriteGoldenDirectories writes the data directories of the binary under test")

var goldenSettings = []string{
	"--set", "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "--set", "super.users=User:ANONYMOUS",
	"--set", "offsets.topic.num.partitions=1", "--set", "transaction.state.log.num.partitions=1", "--set", "share.coordinator.state.topic.num.partitions=1",
	"--set", "log.cleaner.backoff.ms=100", "--set", "group.initial.rebalance.delay.ms=0", "--set", "metadata.log.max.record.bytes.between.snapshots=2048",
}

// TestWriteGoldenDirectories is a step of a release (docs/internals/releases.md). It writes the directories of a
// single node that has stopped, and of three nodes that were killed. TestDataDirectories in
// broker/internal/tests/releasetest expects what fillGoldenCluster has written.
func TestWriteGoldenDirectories(t *testing.T) {
	if *goldenArchive == "" || *goldenKafka != "" {
		t.Skip("needs -golden")
	}
	all := t.TempDir()
	single := integration.NewMoldauBroker(t, goldenSettings...)
	single.DataDir = filepath.Join(all, "single")
	single.Start(t)
	fillGoldenCluster(t, single.Addr(), 1)
	single.Stop(t)

	free := func() []string {
		return []string{integration.FindFreeAddr(t), integration.FindFreeAddr(t), integration.FindFreeAddr(t)}
	}
	c := NewStopped(t, free(), free())
	for i, n := range c.Nodes {
		n.DataDir, n.Args = filepath.Join(all, fmt.Sprint("node-", i+1)), append(n.Args, goldenSettings...)
	}
	c.Start(t)
	fillGoldenCluster(t, c.Addrs()[0], 3)
	c.AwaitFullISR(t)
	for _, n := range c.Nodes {
		n.Kill(t)
	}
	writeArchive(t, *goldenArchive, all)
}

func writeArchive(t *testing.T, path, dir string) {
	file, err := os.Create(path)
	requireSuccess(t, err)
	archive := zip.NewWriter(file)
	requireSuccess(t, archive.AddFS(os.DirFS(dir)), archive.Close(), file.Close())
}

func requireSuccess(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func newGoldenClient(t *testing.T, addr string, opts ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(addr), kgo.UnknownTopicRetries(-1), kgo.MetadataMinAge(50*time.Millisecond))...)
	requireSuccess(t, err)
	t.Cleanup(cl.Close)
	return cl
}

// grantAlice creates a user who may read one topic.
func grantAlice(t *testing.T, admin *kadm.Client, topic string) {
	users, err := admin.AlterUserSCRAMs(t.Context(), nil, []kadm.UpsertSCRAM{{User: "alice", Mechanism: kadm.ScramSha512, Iterations: 4096, Password: "golden"}})
	requireSuccess(t, err, users.Error())
	acls, err := admin.CreateACLs(t.Context(), kadm.NewACLs().Allow("User:alice").Topics(topic).ResourcePatternType(kadm.ACLPatternLiteral).Operations(kadm.OpRead))
	requireSuccess(t, err)
	requireSuccess(t, acls[0].Err)
}

func fillGoldenCluster(t *testing.T, addr string, replicas int16) {
	ctx, cancel := context.WithTimeout(t.Context(), HealIn)
	defer cancel()
	newClient := func(opts ...kgo.Opt) *kgo.Client { return newGoldenClient(t, addr, opts...) }
	produce := func(cl *kgo.Client, topic string, from, to int) {
		for i := from; i < to; i++ {
			requireSuccess(t, cl.ProduceSync(ctx, &kgo.Record{Topic: topic, Key: fmt.Append(nil, i%3), Value: fmt.Append(nil, i)}).FirstErr())
		}
	}
	consume := func(cl *kgo.Client, n int) {
		for n > 0 {
			fetches := cl.PollRecords(ctx, n)
			requireSuccess(t, fetches.Err())
			n -= fetches.NumRecords()
		}
	}
	plain := newClient()
	admin := kadm.NewClient(plain)
	created, err := admin.CreateTopics(ctx, 1, replicas, nil, "lines", "orders", "jobs")
	requireSuccess(t, err, created.Error())
	_, err = admin.CreateTopic(ctx, 1, replicas, map[string]*string{
		"cleanup.policy": new("compact"), "segment.ms": new("100"), "min.cleanable.dirty.ratio": new("0.01"),
	}, "table")
	requireSuccess(t, err)

	grantAlice(t, admin, "lines")

	produce(plain, "lines", 0, 10)
	for group, opts := range map[string][]kgo.Opt{"classic": nil, "consumer": {kgo.ServerSideBalancer()}} {
		member := newClient(append(opts, kgo.ConsumerGroup(group), kgo.ConsumeTopics("lines"), kgo.DisableAutoCommit())...)
		consume(member, 4)
		requireSuccess(t, member.CommitUncommittedOffsets(ctx)) // The member stays in its group.
	}

	integration.ConfigureShareGroup(t, plain, "workers", 30*time.Second, 5)
	produce(plain, "jobs", 0, 5)
	worker := newClient(kgo.ShareGroup("workers"), kgo.ConsumeTopics("jobs"))
	consume(worker, 5)
	worker.MarkAcks(kgo.AckAccept)
	requireSuccess(t, worker.FlushAcks(ctx))
	worker.Close()
	produce(plain, "jobs", 5, 8)

	produce(plain, "table", 0, 30)
	Retry(t, "compaction", func(context.Context) error {
		produce(plain, "table", 30, 31) // It rolls the segment.
		reader := newClient(kgo.ConsumeTopics("table"))
		defer reader.Close()
		if first := reader.PollRecords(ctx, 1).Records(); len(first) == 0 || first[0].Offset < 28 {
			return errors.New("overwritten records are still there")
		}
		return nil
	})

	// The first transaction is committed, the second is aborted, and the third stays open.
	seller := newClient(kgo.TransactionalID("seller"), kgo.TransactionTimeout(15*time.Minute))
	for i := range 3 {
		requireSuccess(t, seller.BeginTransaction())
		produce(seller, "orders", i, i+1)
		if i < 2 {
			requireSuccess(t, seller.EndTransaction(ctx, i == 0))
		}
	}
}
