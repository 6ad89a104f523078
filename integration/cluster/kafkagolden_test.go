package cluster

import (
	"archive/zip"
	"context"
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

var goldenKafka = flag.String("golden.kafka", "", "the release of Apache Kafka, such as 3.9.1, whose directory TestWriteDirectoryOfKafka writes into the file of -golden")

// TestWriteDirectoryOfKafka writes the data directory of a stopped node of Apache Kafka. TestDirectoriesOfOlderKafka in
// broker/internal/tests/nodetest expects this content.
func TestWriteDirectoryOfKafka(t *testing.T) {
	if *goldenKafka == "" {
		t.Skip("needs -golden.kafka and -golden")
	}
	extra := filepath.Join(t.TempDir(), "extra.properties")
	requireSuccess(t, os.WriteFile(extra, []byte("offsets.topic.num.partitions=1\ntransaction.state.log.num.partitions=1\nlog.cleaner.enable=false\n"+
		"metadata.log.max.record.bytes.between.snapshots=1500\n"+
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nsuper.users=User:ANONYMOUS\n"), 0o600))
	t.Setenv("APACHE_HOME", integration.InstallApacheKafka(t, *goldenKafka))
	t.Setenv("APACHE_PROPERTIES", extra)
	t.Setenv("APACHE_JVM", "-Xmx256m -XX:+UseSerialGC -XX:TieredStopAtLevel=1")
	b := integration.NewApacheBroker(t)
	b.Start(t)
	fillOlderKafka(t, b.Addr())
	b.Stop(t)

	file, err := os.Create(*goldenArchive)
	requireSuccess(t, err)
	archive := zip.NewWriter(file)
	requireSuccess(t, archive.AddFS(os.DirFS(filepath.Dir(b.Dir()))), archive.Close(), file.Close())
}

func fillOlderKafka(t *testing.T, addr string) {
	ctx, cancel := context.WithTimeout(t.Context(), HealIn)
	defer cancel()
	cl, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.UnknownTopicRetries(-1), kgo.MetadataMinAge(50*time.Millisecond),
		kgo.TransactionalID("seller"), kgo.TransactionTimeout(15*time.Minute))
	requireSuccess(t, err)
	defer cl.Close()
	admin := kadm.NewClient(cl)
	_, err = admin.CreateTopic(ctx, 1, 1, map[string]*string{"retention.ms": new("-1")}, "orders")
	requireSuccess(t, err)
	acls, err := admin.CreateACLs(ctx, kadm.NewACLs().Allow("User:alice").Topics("orders").ResourcePatternType(kadm.ACLPatternLiteral).Operations(kadm.OpRead))
	requireSuccess(t, err)
	requireSuccess(t, acls[0].Err)
	// The first transaction is committed, the second is aborted, and the third stays open.
	for i := range 3 {
		requireSuccess(t, cl.BeginTransaction(), cl.ProduceSync(ctx, &kgo.Record{Topic: "orders", Value: fmt.Append(nil, i)}).FirstErr())
		if i < 2 {
			requireSuccess(t, cl.EndTransaction(ctx, i == 0))
		}
	}
	member, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.ConsumerGroup("classic"), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit())
	requireSuccess(t, err)
	defer member.Close()
	requireSuccess(t, member.PollRecords(ctx, 1).Err(), member.CommitUncommittedOffsets(ctx))
}
