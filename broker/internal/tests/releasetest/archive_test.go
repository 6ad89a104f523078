package releasetest

import (
	"archive/zip"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/internal/harness/memnet"
	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
	"github.com/moldau-broker/moldau/internal/testkit"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// world runs nodes on the files of an archive, with the network and the disks in memory.
type world struct {
	t       *testing.T
	archive fs.FS
	net     *memnet.Network
	log     *testkit.LogBuffer
}

// forEachArchive runs play for each archive of a kind and each variant, in a synctest bubble.
func forEachArchive(t *testing.T, kind string, variants []string, play func(w *world, variant string)) {
	paths, err := filepath.Glob("testdata/" + kind + "-*.zip")
	if err != nil || len(paths) == 0 {
		t.Fatalf("no archives: %v", err)
	}
	for _, path := range paths {
		archive, err := zip.OpenReader(path)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { archive.Close() })
		written := slices.MaxFunc(archive.File, func(a, b *zip.File) int { return a.Modified.Compare(b.Modified) }).Modified
		for _, variant := range variants {
			t.Run(filepath.Base(path)+"/"+variant, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					// The clock continues where the archive ends, so that nothing has expired whatever the date is.
					time.Sleep(time.Until(written.Add(time.Minute)))
					w := &world{t, archive, memnet.New(), new(testkit.LogBuffer)}
					t.Cleanup(func() {
						if t.Failed() {
							t.Log(w.log)
						}
					})
					play(w, variant)
				})
			})
		}
	}
}

func (w *world) must(errs ...error) {
	w.t.Helper()
	if err := errors.Join(errs...); err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) expect(what string, want, got any) {
	w.t.Helper()
	if diff := cmp.Diff(want, got); diff != "" {
		w.t.Errorf("%s (-want +got):\n%s", what, diff)
	}
}

func (w *world) has(name string) bool {
	_, err := fs.Stat(w.archive, name)
	return err == nil
}

func (w *world) text(name string) string {
	content, err := fs.ReadFile(w.archive, name)
	w.must(err)
	return string(content)
}

// sameBoot is a disk whose machine has not restarted, so a kill is not taken for a power failure.
type sameBoot struct {
	*vfs.MemFS

	id string
}

func (d sameBoot) BootID() string { return d.id }

// unpack copies a folder of the archive to a new disk. lock is the file with the boot id.
func (w *world) unpack(from, to, lock string) sameBoot {
	disk := vfs.NewMemFS()
	w.must(fs.WalkDir(w.archive, from, func(name string, entry fs.DirEntry, err error) error {
		target := path.Join(to, strings.TrimPrefix(name, from))
		if err != nil || entry.IsDir() {
			return errors.Join(err, disk.MkdirAll(target, 0o700))
		}
		return vfs.WriteFileAtomic(disk, target, []byte(w.text(name)))
	}))
	return sameBoot{disk, w.text(lock)}
}

// config returns the configuration of a node with the settings of the release's own, and with new addresses.
func (w *world) config(host string, id int, disk vfs.FS, dir string, settings map[string]string) broker.Config {
	all := map[string]string{
		"node.id": fmt.Sprint(id), "process.roles": "broker,controller", "controller.quorum.voters": "1@" + host + ":9093",
		"listeners":                      fmt.Sprintf("PLAINTEXT://%s:9092,CONTROLLER://%[1]s:9093,USERS://%[1]s:9094", host),
		"listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,USERS:SASL_PLAINTEXT",
		"authorizer.class.name":          "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS",
		"offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1", "share.coordinator.state.topic.num.partitions": "1",
	}
	maps.Copy(all, settings)
	logger := slog.New(slog.NewTextHandler(w.log, nil)).With(slog.String("host", host))
	return broker.Config{Dir: dir, FS: disk, Settings: all, ListenFunc: w.net.Listen, DialFunc: w.net.Dial, Logger: logger}
}

// start returns when all nodes serve. The end of the test stops them, unless the result has done that.
func (w *world) start(configs ...broker.Config) (stop func()) {
	var nodes []*testcluster.Broker
	stop = func() {
		for _, n := range nodes {
			n.Cancel(nil)
		}
		for _, n := range nodes {
			w.must(n.Wait())
		}
	}
	w.t.Cleanup(stop)
	for _, c := range configs {
		n, err := testcluster.StartBroker(c)
		w.must(err)
		nodes = append(nodes, n)
	}
	for _, n := range nodes {
		w.must(n.AwaitReady(time.Minute))
	}
	return stop
}

// expectNoAlarm fails for each error in the log, and each warning about the files, unless its line has an expected word.
func (w *world) expectNoAlarm(expected ...string) {
	for line := range strings.Lines(w.log.String()) {
		has := func(word string) bool { return strings.Contains(line, word) }
		isAlarm := has("level=ERROR") || has("level=WARN") && slices.ContainsFunc([]string{"journal", "corrupt", "damaged", "copied again"}, has)
		if isAlarm && !slices.ContainsFunc(expected, has) {
			w.t.Errorf("a false alarm: %s", line)
		}
	}
}

func (w *world) client(opts ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers("node-1:9092"), kgo.Dialer(w.net.Dial), kgo.RecordPartitioner(kgo.ManualPartitioner())}, opts...)...)
	w.must(err)
	w.t.Cleanup(cl.Close)
	return cl
}

// read returns the committed records that a new client gets, until none arrives for a while.
func (w *world) read(opts ...kgo.Opt) (records []*kgo.Record, _ error) {
	cl := w.client(append(opts, kgo.FetchIsolationLevel(kgo.ReadCommitted()))...)
	defer cl.Close()
	for {
		ctx, cancel := context.WithTimeout(w.t.Context(), 15*time.Second)
		fetches := cl.PollFetches(ctx)
		cancel()
		if err := fetches.Err0(); errors.Is(err, context.DeadlineExceeded) {
			return records, nil
		} else if err != nil {
			return records, err
		}
		records = append(records, fetches.Records()...)
	}
}

// values returns the values of a topic with blanks between them. A repeated value counts once.
func (w *world) values(topic string, opts ...kgo.Opt) string {
	records, err := w.read(append(opts, kgo.ConsumeTopics(topic))...)
	w.must(err)
	var values []string
	for _, r := range records {
		values = append(values, string(r.Value))
	}
	return strings.Join(slices.Compact(values), " ")
}

func (w *world) produce(topic, value string, opts ...kgo.Opt) {
	cl := w.client(opts...)
	defer cl.Close()
	w.must(cl.ProduceSync(w.t.Context(), &kgo.Record{Topic: topic, Key: []byte("new"), Value: []byte(value)}).FirstErr())
}

// expectAlice checks the password of that user, and that she may read only the first topic.
func (w *world) expectAlice(allowed, denied string) {
	login := []kgo.Opt{kgo.SeedBrokers("node-1:9094"), kgo.SASL(scram.Auth{User: "alice", Pass: "golden"}.AsSha512Mechanism())}
	if records, err := w.read(append(login, kgo.ConsumeTopics(allowed))...); err != nil || len(records) == 0 {
		w.t.Errorf("a user with an ACL has read %d records: %v", len(records), err)
	}
	if _, err := w.read(append(login, kgo.ConsumeTopics(denied))...); !errors.Is(err, kerr.TopicAuthorizationFailed) {
		w.t.Errorf("a user without an ACL: %v", err)
	}
}

func (w *world) expectOffset(group, topic string, want int64) {
	offsets, err := kadm.NewClient(w.client()).FetchOffsets(w.t.Context(), group)
	if o, _ := offsets.Lookup(topic, 0); err != nil || o.At != want {
		w.t.Errorf("the group %s has the offsets %v, %v; want %d", group, offsets, err, want)
	}
}

// hasLogged reports whether one line of the log has all the words.
func (w *world) hasLogged(words ...string) bool {
	return slices.ContainsFunc(strings.Split(w.log.String(), "\n"), func(line string) bool {
		return !slices.ContainsFunc(words, func(word string) bool { return !strings.Contains(line, word) })
	})
}
