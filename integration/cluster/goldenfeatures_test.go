package cluster

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/integration"
)

var goldenFeatures = flag.String("golden-features", "", "the zip file into which TestWriteGoldenFeatures writes what the binary under test has stored")

// TestWriteGoldenFeatures is a step of a release (docs/internals/releases.md). It writes the data directory, the bucket and the
// tables of a node that has stopped, and of one that was killed. The files in the folder "served" say what that node has served.
// Package broker/internal/tests/releasetest compares them with what the tree serves.
func TestWriteGoldenFeatures(t *testing.T) {
	if *goldenFeatures == "" {
		t.Skip("needs -golden-features")
	}
	all := t.TempDir()
	writeFeatures(t, filepath.Join(all, "stopped"), false)
	writeFeatures(t, filepath.Join(all, "killed"), true)
	requireSuccess(t, os.WriteFile(filepath.Join(all, "root"), []byte(all), 0o600)) // A table cannot be moved.
	writeArchive(t, *goldenFeatures, all)
}

// featureNode is a single node with all features that its release has.
type featureNode struct {
	*integration.MoldauBroker

	t        *testing.T
	root     string
	registry string // HOST:PORT.
	topics   []string
}

func writeFeatures(t *testing.T, root string, kill bool) {
	n := &featureNode{MoldauBroker: integration.NewMoldauBroker(t, goldenSettings...), t: t, root: root, registry: integration.FindFreeAddr(t)}
	n.DataDir = filepath.Join(root, "data")
	for _, dir := range []string{"bucket", "served"} {
		requireSuccess(t, os.MkdirAll(filepath.Join(root, dir), 0o700))
	}
	hasAll := strings.Contains(n.run("--help"), "mirror") // Release 0.1.0 has no mirrors, tables and encryption.
	bucket := "file://" + filepath.Join(root, "bucket")
	if hasAll && kill {
		n.run("remote", "new-key", filepath.Join(root, "key"))
		bucket += "?key-file=" + filepath.Join(root, "key")
	}
	n.set("moldau.remote.url="+bucket, "moldau.backup.enable=true", "moldau.backup.interval.ms=1000", "moldau.registry.listener="+n.registry,
		"log.retention.check.interval.ms=200", "log.initial.task.delay.ms=100", "remote.log.manager.task.interval.ms=200")
	source := integration.NewMoldauBroker(t, goldenSettings...)
	if hasAll {
		source.DataDir = filepath.Join(root, "source")
		source.Start(t)
		file := filepath.Join(t.TempDir(), "old.properties")
		requireSuccess(t, os.WriteFile(file, []byte("bootstrap.servers="+source.Addr()), 0o600), os.Mkdir(filepath.Join(root, "tables"), 0o700))
		n.set("moldau.mirror.sources=old:"+file, "moldau.tables.url=file://"+filepath.Join(root, "tables"))
	}
	n.Start(t)
	n.fillCorruptTopic()
	n.fillTopics()
	n.fillSettings()
	n.fillRegistry()
	if hasAll {
		n.fillTable()
		n.fillMirror(source.Addr())
		source.Stop(t)
	}
	n.noteRecords()
	n.awaitBackup()
	if kill {
		n.Kill(t)
	} else {
		n.Stop(t)
	}
}

func (n *featureNode) set(settings ...string) {
	for _, s := range settings {
		n.Args = append(n.Args, "--set", s)
	}
}

func (n *featureNode) run(args ...string) string {
	out, err := exec.CommandContext(n.t.Context(), n.Bin, args...).CombinedOutput()
	if err != nil {
		n.t.Fatalf("%v: %v\n%s", args, err, out)
	}
	return string(out)
}

func (n *featureNode) client(opts ...kgo.Opt) *kgo.Client {
	return newGoldenClient(n.t, n.Addr(), append(opts, kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
}

func (n *featureNode) createTopic(cl *kgo.Client, topic string, partitions int32, settings ...string) {
	configs := map[string]*string{}
	for _, s := range settings {
		name, value, _ := strings.Cut(s, "=")
		configs[name] = &value
	}
	_, err := kadm.NewClient(cl).CreateTopic(n.t.Context(), partitions, 1, configs, topic)
	requireSuccess(n.t, err)
	n.topics = append(n.topics, topic)
}

// produce sends each value in a batch of its own.
func (n *featureNode) produce(cl *kgo.Client, topic string, partition int32, values ...string) {
	for _, v := range values {
		r := &kgo.Record{Topic: topic, Partition: partition, Key: []byte(v[:1]), Value: []byte(v), Headers: []kgo.RecordHeader{{Key: "h", Value: []byte(topic)}}}
		requireSuccess(n.t, cl.ProduceSync(n.t.Context(), r).FirstErr())
	}
}

func (n *featureNode) transact(topic string, end kgo.TransactionEndTry, values ...string) {
	cl := n.client(kgo.TransactionalID(topic))
	requireSuccess(n.t, cl.BeginTransaction())
	n.produce(cl, topic, 0, values...)
	requireSuccess(n.t, cl.EndTransaction(n.t.Context(), end))
}

// rollUntil produces until the segment files of partition 0 are as wanted.
func (n *featureNode) rollUntil(topic string, done func(segments []string) bool) {
	cl := n.client()
	Retry(n.t, "the segments of "+topic, func(context.Context) error {
		n.produce(cl, topic, 0, "filler")
		if segments, err := filepath.Glob(filepath.Join(n.DataDir, topic+"-0", "*.log")); err != nil || !done(segments) {
			return fmt.Errorf("they are %v, %w", segments, err)
		}
		return nil
	})
}

const firstSegment = "00000000000000000000.log"

// fillCorruptTopic lets the node give up a batch within an aborted transaction.
func (n *featureNode) fillCorruptTopic() {
	n.createTopic(n.client(), "corrupt", 1, "segment.ms=2000")
	n.transact("corrupt", kgo.TryAbort, "aborted", "harmed", "aborted too")
	n.transact("corrupt", kgo.TryCommit, "committed")
	n.rollUntil("corrupt", func(segments []string) bool { return len(segments) > 1 })
	n.Stop(n.t)
	path := filepath.Join(n.DataDir, "corrupt-0", firstSegment)
	content, err := os.ReadFile(path)
	requireSuccess(n.t, err, os.WriteFile(path, bytes.Replace(content, []byte("harmed"), []byte("HARMED"), 1), 0o600))
	n.Start(n.t)
	n.read("corrupt")
}

func (n *featureNode) fillTopics() {
	cl := n.client()
	n.createTopic(cl, "plain", 2, "retention.ms=-1")
	n.produce(cl, "plain", 0, "deleted", "one", "two")
	n.produce(cl, "plain", 1, "three")
	n.createTopic(cl, "tiered", 1, "remote.storage.enable=true", "local.retention.ms=1", "segment.ms=500")
	n.produce(cl, "tiered", 0, "deleted", "cold")
	n.transact("tiered", kgo.TryAbort, "aborted")
	n.transact("tiered", kgo.TryCommit, "committed")
	n.rollUntil("tiered", func(segments []string) bool {
		return len(segments) > 0 && filepath.Base(segments[0]) > "00000000000000000008.log"
	})
	var before kadm.Offsets
	before.AddOffset("plain", 0, 1, -1)
	before.AddOffset("tiered", 0, 1, -1)
	deleted, err := kadm.NewClient(cl).DeleteRecords(n.t.Context(), before)
	requireSuccess(n.t, err, deleted.Error())
}

// fillSettings stores what releasetest expects by name.
func (n *featureNode) fillSettings() {
	ctx, admin := n.t.Context(), kadm.NewClient(n.client())
	grantAlice(n.t, admin, "plain")
	n.commit(admin, "readers", "plain")
	altered, err := admin.AlterBrokerConfigs(ctx, []kadm.AlterConfig{{Name: "message.max.bytes", Value: new("5000")}})
	requireSuccess(n.t, err)
	requireSuccess(n.t, altered[0].Err)
}

func (n *featureNode) commit(admin *kadm.Client, group, topic string) {
	var offsets kadm.Offsets
	offsets.AddOffset(topic, 0, 2, -1)
	Retry(n.t, "a commit", func(ctx context.Context) error { return admin.CommitAllOffsets(ctx, group, offsets) })
}

func (n *featureNode) callRegistry(method, path, body string) (answer []byte) {
	Retry(n.t, path, func(ctx context.Context) error {
		req, err := http.NewRequestWithContext(ctx, method, "http://"+n.registry+path, strings.NewReader(body))
		requireSuccess(n.t, err)
		req.Header.Set("Content-Type", "application/json")
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if answer, err = io.ReadAll(resp.Body); err == nil && resp.StatusCode != http.StatusOK {
			return fmt.Errorf("%s: %s", resp.Status, answer)
		}
		return err
	})
	return bytes.TrimSpace(answer)
}

func (n *featureNode) fillRegistry() {
	n.callRegistry(http.MethodPut, "/config/avro", `{"compatibility":"NONE"}`)
	for _, s := range [][2]string{
		{"avro", `{"schema":"\"string\""}`},
		{"avro", `{"schema":"{\"type\":\"record\",\"name\":\"R\",\"fields\":[{\"name\":\"a\",\"type\":\"long\"}]}"}`},
		{"proto", `{"schemaType":"PROTOBUF","schema":"syntax = \"proto3\"; message M { string a = 1; }"}`},
		{"json", `{"schemaType":"JSON","schema":"{\"type\":\"object\"}"}`},
		{"deleted", `{"schema":"\"long\""}`},
	} {
		n.callRegistry(http.MethodPost, "/subjects/"+s[0]+"/versions", s[1])
	}
	n.callRegistry(http.MethodDelete, "/subjects/deleted", "")
	var lines []string
	for _, path := range []string{
		"/subjects", "/subjects?deleted=true", "/config/avro", "/subjects/avro/versions/1", "/subjects/avro/versions/2",
		"/subjects/proto/versions/1", "/subjects/json/versions/1",
	} {
		lines = append(lines, fmt.Sprintf("%s %s", path, n.callRegistry(http.MethodGet, path, "")))
	}
	n.note("registry", lines)
}

func (n *featureNode) fillTable() {
	cl := n.client()
	n.createTopic(cl, "rows", 1, "moldau.table=raw", "moldau.table.interval.ms=1000")
	for _, value := range []string{"first", "second"} { // Each gets a snapshot.
		n.produce(cl, "rows", 0, value)
		n.run("tables", "flush", "rows", "-b", n.Addr())
	}
}

func (n *featureNode) fillMirror(source string) {
	cl := newGoldenClient(n.t, source, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	n.createTopic(cl, "copied", 1)
	n.produce(cl, "copied", 0, "one", "two", "three")
	n.commit(kadm.NewClient(cl), "followers", "copied")
	n.run("mirror", "start", "old", "--topics", "copied", "--groups", "followers", "--apply", "-b", n.Addr())
	admin := kadm.NewClient(n.client())
	Retry(n.t, "the mirror", func(ctx context.Context) error {
		offsets, err := admin.FetchOffsets(ctx, "followers")
		ends, endsErr := admin.ListEndOffsets(ctx, "copied")
		if offset, _ := offsets.Lookup("copied", 0); offset.At != 2 || ends["copied"][0].Offset != 3 {
			return errors.Join(errors.New("it is behind"), err, endsErr)
		}
		return nil
	})
}

// read returns a line for each committed record of a topic.
func (n *featureNode) read(topic string) (lines []string) {
	ctx, cancel := context.WithTimeout(n.t.Context(), HealIn)
	defer cancel()
	cl := n.client(kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(100*time.Millisecond))
	defer cl.Close()
	ends, err := kadm.NewClient(cl).ListEndOffsets(ctx, topic)
	requireSuccess(n.t, err, ends.Error())
	for left := ends[topic]; len(left) > 0; {
		fetches := cl.PollFetches(ctx)
		requireSuccess(n.t, ctx.Err())
		for r := range fetches.RecordsAll() {
			lines = append(lines, fmt.Sprintf("%s %d %03d %d %d %s %s %s", topic, r.Partition, r.Offset, r.LeaderEpoch, r.Timestamp.UnixMilli(), r.Key, r.Value, r.Headers))
			if r.Offset+1 == left[r.Partition].Offset {
				delete(left, r.Partition)
			}
		}
	}
	return lines
}

func (n *featureNode) noteRecords() {
	var lines []string
	for _, topic := range n.topics {
		lines = append(lines, n.read(topic)...)
	}
	slices.Sort(lines)
	n.note("records", lines)
}

func (n *featureNode) note(name string, lines []string) {
	requireSuccess(n.t, os.WriteFile(filepath.Join(n.root, "served", name), []byte(strings.Join(lines, "\n")), 0o600))
}

// awaitBackup waits for a consistent restore point that has all earlier changes.
func (n *featureNode) awaitBackup() {
	cl, since := n.client(), "0000-"+time.Now().UTC().Format("20060102T150405.000Z")
	n.createTopic(cl, "ticks", 1)
	Retry(n.t, "a restore point", func(context.Context) error {
		n.produce(cl, "ticks", 0, "tick") // An idle cluster stores none.
		points, err := filepath.Glob(filepath.Join(n.root, "bucket", "backup", "cuts", "*-whole-*"))
		if err != nil || len(points) == 0 || filepath.Base(points[len(points)-1]) < since {
			return errors.Join(errors.New("there is no new one"), err)
		}
		return nil
	})
}
