package nodetest

import (
	"archive/zip"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/moldau-broker/moldau/logstore/vfs"
)

// TestGoldenDirectories starts nodes on the data directories that each release has written, and checks that
// all their state is there. TestWriteGoldenDirectories in integration/cluster makes an archive. Never change that of a
// published release. Write the archive of the next release again if a format changes before it is published.
func TestGoldenDirectories(t *testing.T) {
	archives, err := filepath.Glob("testdata/release-*.zip")
	if err != nil || len(archives) == 0 {
		t.Fatalf("no archives: %v", err)
	}
	for _, path := range archives {
		archive, err := zip.OpenReader(path)
		mustSucceed(t, err)
		defer archive.Close()
		written := slices.MaxFunc(archive.File, func(a, b *zip.File) int { return a.Modified.Compare(b.Modified) }).Modified
		for _, dirs := range [][]string{{"single"}, {"node-1", "node-2", "node-3"}} {
			t.Run(filepath.Base(path)+"/"+dirs[0], func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					// The clock continues where the archive ends, so that nothing has expired whatever the date is.
					time.Sleep(time.Until(written.Add(time.Minute)))
					n := newTestCluster(t)
					maps.Copy(n.extra, map[string]string{
						"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS",
						"offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1", "share.coordinator.state.topic.num.partitions": "1",
						"listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,USERS:SASL_PLAINTEXT",
					})
					if len(dirs) == 1 {
						n.extra["controller.quorum.voters"] = "1@node-1:9093"
					}
					n.faults = map[int]vfs.FS{}
					for i, dir := range dirs {
						n.disks[i+1] = copyToMemory(t, archive, dir)
						boot, err := fs.ReadFile(archive, dir+"/.lock") // The nodes were killed, and had no power cut.
						mustSucceed(t, err)
						n.faults[i+1] = onBoot{n.disks[i+1], string(boot)}
						n.extra["listeners"] = fmt.Sprintf("PLAINTEXT://node-%d:9092,CONTROLLER://node-%[1]d:9093,USERS://node-%[1]d:9094", i+1)
						n.launch(i+1, "broker,controller")
					}
					n.awaitReady(slices.Collect(maps.Keys(n.all))...)
					n.checkGoldenState()
					for id, m := range n.all {
						if strings.Contains(m.log.String(), "level=ERROR") {
							t.Errorf("node %d has logged an error:\n%s", id, m.log)
						}
					}
				})
			})
		}
	}
}

// readUntilQuiet returns the values that a new client reads from a topic, until none arrives for a while.
func (n *testCluster) readUntilQuiet(topic string, opts ...kgo.Opt) (values []string, err error) {
	cl, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers("node-1:9092"), kgo.Dialer(n.net.Dial), kgo.ConsumeTopics(topic)}, opts...)...)
	mustSucceed(n.t, err)
	defer cl.Close()
	for {
		ctx, cancel := context.WithTimeout(n.t.Context(), 15*time.Second)
		fetches := cl.PollFetches(ctx)
		cancel()
		if err := fetches.Err0(); errors.Is(err, context.DeadlineExceeded) {
			return values, nil
		} else if err != nil {
			return values, err
		}
		fetches.EachRecord(func(r *kgo.Record) { values = append(values, string(r.Value)) })
	}
}

func (n *testCluster) checkGoldenState() {
	t, ctx, admin := n.t, n.t.Context(), n.admin(1)
	expect := func(what, want, topic string, opts ...kgo.Opt) {
		t.Helper()
		got, err := n.readUntilQuiet(topic, opts...)
		if got := strings.Join(slices.Compact(got), " "); err != nil || got != want {
			t.Errorf("%s: read %q, %v; want %q", what, got, err, want)
		}
	}
	alice := []kgo.Opt{kgo.SeedBrokers("node-1:9094"), kgo.SASL(scram.Auth{User: "alice", Pass: "golden"}.AsSha512Mechanism())}
	expect("a user with an ACL", "0 1 2 3 4 5 6 7 8 9", "lines", alice...)
	if _, err := n.readUntilQuiet("orders", alice...); !errors.Is(err, kerr.TopicAuthorizationFailed) {
		t.Errorf("a user without an ACL: %v", err)
	}
	expect("the compacted topic", "28 29 30", "table")
	expect("the share group", "5 6 7", "jobs", kgo.ShareGroup("workers"))
	for _, group := range []string{"classic", "consumer"} {
		offsets, err := admin.FetchOffsets(ctx, group)
		if o, _ := offsets.Lookup("lines", 0); err != nil || o.At != 4 {
			t.Errorf("the group %s has the offsets %v, %v", group, offsets, err)
		}
	}

	committed := kgo.FetchIsolationLevel(kgo.ReadCommitted())
	produceValue(t, n.client(1), "orders", "3")
	expect("up to the open transaction", "0", "orders", committed)
	open, err := admin.DescribeTransactions(ctx, "seller")
	mustSucceed(t, err)
	commit := &kmsg.EndTxnRequest{TransactionalID: "seller", ProducerID: open["seller"].ProducerID, ProducerEpoch: open["seller"].ProducerEpoch, Commit: true}
	mustSucceed(t, kerr.ErrorForCode(mustRequest[*kmsg.EndTxnResponse](t, n.client(1), commit).ErrorCode))
	expect("after its commit", "0 2 3", "orders", committed)
}
