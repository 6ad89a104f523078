package releasetest

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/plugin/mirror"
	"github.com/moldau-broker/moldau/plugin/registry"
	"github.com/moldau-broker/moldau/plugin/s3"
	"github.com/moldau-broker/moldau/plugin/tables"
)

// featureNode is a node from TestWriteGoldenFeatures in integration/cluster.
type featureNode struct {
	*world

	cfg          broker.Config
	folder, root string   // In the archive, and on the disk.
	records      []string // Those that the node must serve; see describe.
	hasAll       bool     // Release 0.1.0 has no mirrors and tables.
}

func (w *world) unpackFeatures(folder string) *featureNode {
	n := &featureNode{world: w, folder: folder, root: path.Join(w.text("root"), folder), hasAll: w.has(folder + "/source")}
	n.records = strings.Split(w.text(folder+"/served/records"), "\n")
	disk, files := w.unpack(folder, n.root, folder+"/data/.lock"), w.t.TempDir()
	settings := map[string]string{
		"moldau.remote.url": "file://" + n.root + "/bucket", "moldau.backup.enable": "true", "moldau.registry.listener": "node-1:8081",
		"super.users": "User:ANONYMOUS;User:admin",
	}
	if w.has(folder + "/key") {
		settings["moldau.remote.url"] += "?key-file=" + n.root + "/key"
	}
	if n.hasAll {
		w.start(w.config("source", 1, disk, n.root+"/source", nil))
		w.must(os.WriteFile(filepath.Join(files, "old"), []byte("bootstrap.servers=source:9092"), 0o600))
		settings["moldau.mirror.sources"], settings["moldau.tables.url"] = "old:"+filepath.Join(files, "old"), "file://"+n.root+"/tables"
	}
	n.cfg = w.config("node-1", 1, disk, n.root+"/data", settings)
	n.cfg.Plugins = []broker.Plugin{s3.Plugin(), registry.Plugin(), mirror.Plugin(), tables.Plugin()}
	return n
}

func describe(r *kgo.Record) string {
	return fmt.Sprintf("%s %d %03d %d %d %s %s %s", r.Topic, r.Partition, r.Offset, r.LeaderEpoch, r.Timestamp.UnixMilli(), r.Key, r.Value, r.Headers)
}

func (n *featureNode) expectStoredState() {
	records, err := n.read(kgo.ConsumeTopics("plain", "tiered", "corrupt", "rows", "copied"))
	n.must(err)
	var got []string
	for _, r := range records {
		got = append(got, describe(r))
	}
	n.expect("the records", slices.Sorted(slices.Values(n.records)), slices.Sorted(slices.Values(got)))
	n.expectAlice("plain", "tiered")
	n.expectOffset("readers", "plain", 2)
	large := &kgo.Record{Topic: "plain", Value: make([]byte, 5001)}
	if err := n.client(kgo.ProducerBatchCompression(kgo.NoCompression())).ProduceSync(n.t.Context(), large).FirstErr(); !errors.Is(err, kerr.MessageTooLarge) {
		n.t.Errorf("the stored message.max.bytes has no effect: %v", err)
	}
	n.expectSchemas()
	if n.hasAll {
		n.expectOffset("followers", "copied", 2)
		n.expectTable()
	}
}

func (n *featureNode) expectSchemas() {
	admin := kadm.UpsertSCRAM{User: "admin", Mechanism: kadm.ScramSha512, Iterations: 4096, Password: "a-password"} // For the registry.
	users, err := kadm.NewClient(n.client()).AlterUserSCRAMs(n.t.Context(), nil, []kadm.UpsertSCRAM{admin})
	n.must(err, users.Error())
	web := http.Client{Transport: &http.Transport{DialContext: n.net.Dial, DisableKeepAlives: true}}
	for line := range strings.SplitSeq(n.text(n.folder+"/served/registry"), "\n") {
		path, want, _ := strings.Cut(line, " ")
		resp, err := web.Get("http://admin:a-password@node-1:8081" + path)
		n.must(err)
		got, err := io.ReadAll(resp.Body)
		n.must(err, resp.Body.Close())
		n.expect(path, want, string(bytes.TrimSpace(got)))
	}
}

// writeMore returns when the new records are in the bucket, the backup and the table.
func (n *featureNode) writeMore() {
	for _, topic := range []string{"plain", "tiered", "corrupt", "rows"} {
		if topic != "rows" || n.hasAll {
			n.produce(topic, "more")
			n.expectNewRecord(topic, "more")
		}
	}
	store, err := s3.Open(n.cfg.Settings["moldau.remote.url"], n.cfg.FS)
	n.must(err)
	before := countSegments(n, store)
	time.Sleep(11 * time.Minute)
	if after := countSegments(n, store); after <= before {
		n.t.Errorf("the bucket had %d segments, and has %d", before, after)
	}
}

func countSegments(n *featureNode, store objectstore.Store) int {
	objects, err := store.List(n.t.Context(), "topics/", "", 0)
	n.must(err)
	return len(slices.DeleteFunc(objects, func(o objectstore.Object) bool { return path.Ext(o.Key) != ".log" }))
}

// extendMirror checks that the mirror is still read-only, and copies new records and offsets.
func (n *featureNode) extendMirror() {
	if err := n.client().ProduceSync(n.t.Context(), &kgo.Record{Topic: "copied"}).FirstErr(); !errors.Is(err, kerr.PolicyViolation) {
		n.t.Errorf("a write to the mirror: %v", err)
	}
	source := kgo.SeedBrokers("source:9092")
	n.produce("copied", "four", source)
	admin := kadm.NewClient(n.client(source))
	for _, offset := range []int64{4, 2} {
		var offsets kadm.Offsets
		offsets.AddOffset("copied", 0, offset, -1)
		n.must(admin.CommitAllOffsets(n.t.Context(), "followers", offsets))
		time.Sleep(time.Minute)
		n.expectOffset("followers", "copied", offset)
	}
	n.expectNewRecord("copied", "four")
}

// expectNewRecord checks the last record of partition 0, which the node must serve from now on.
func (n *featureNode) expectNewRecord(topic, value string) {
	records, err := n.read(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().AtEnd().Relative(-1)}}))
	if err != nil || len(records) != 1 || string(records[0].Value) != value {
		n.t.Fatalf("%s ends with %v: %v", topic, records, err)
	}
	n.records = append(n.records, describe(records[0]))
}
