// Package corruption corrupts the files of a stopped broker, and checks what the next start does with them.
package corruption

import (
	"bytes"
	"context"
	"flag"
	"fmt"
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

var (
	corruptAll       = flag.Bool("damage", false, "TestCorruptFiles harms every kind of file in every way, and not only a few")
	corruptApache    = flag.Bool("damage.apache", false, "TestCorruptFiles also starts Apache Kafka on copies of the harmed directories")
	corruptFiles     = flag.String("damage.files", "", "TestCorruptFiles harms only the files whose names contain this")
	corruptionReport = flag.String("damage.report", "", "the file to which TestCorruptFiles writes its table")
)

// harmNames lists the kinds of corruption. The map below has the function that causes each kind; a nil
// function means that the file is deleted.
var harmNames = []string{"shortened", "emptied", "longer", "bits flipped", "garbage", "deleted"}

var harms = map[string]func(b []byte) []byte{
	"shortened": func(b []byte) []byte { return b[:max(len(b)-10, 0)] },
	"emptied":   func([]byte) []byte { return nil },
	"longer":    func(b []byte) []byte { return append(b, bytes.Repeat([]byte{0xab}, 100)...) },
	"bits flipped": func(b []byte) []byte {
		if len(b) > 0 {
			b[len(b)/2] ^= 0x10
		}
		return b
	},
	"garbage": func(b []byte) []byte { return bytes.Repeat([]byte{0xab}, max(len(b), 20)) },
	"deleted": nil,
}

// partitionFiles lists the files of a partition that the test corrupts. Each combination of file and
// kind of corruption has its own topic, so that one broker start tests all combinations.
var partitionFiles = []string{
	"newest .log", "older .log", "newest .index", "older .index", "older .timeindex", "older .txnindex",
	"newest .snapshot", "leader-epoch-checkpoint", "partition.metadata",
}

// directoryFiles lists the files that affect the whole broker. Each combination of file and kind of
// corruption needs its own broker start.
var directoryFiles = []string{
	"*-offset-checkpoint", "meta.properties", ".kafka_cleanshutdown", "moldau-journal", ".moldau_metadata_end",
	"__cluster_metadata-0/*.log", "__cluster_metadata-0/*.checkpoint", "__cluster_metadata-0/quorum-state",
}

// filesOfCleanStop lists the directoryFiles that exist only after a clean stop.
var filesOfCleanStop = []string{".kafka_cleanshutdown"}

// Every test topic has three segments. Each segment has corruptBatches batches of committed records.
const (
	corruptBatches  = 10
	corruptRecords  = 5 // Records per batch.
	corruptionTotal = 3 * corruptBatches * corruptRecords
)

// coordinatorTopics lists the internal topics of the group and transaction coordinators. Each kind of
// corruption uses its own partition of these topics. That partition holds the state of coordinatorKeys
// groups or transactional ids.
var coordinatorTopics = []string{"__consumer_offsets", "__transaction_state"}

const coordinatorKeys = 5

// coordinatorKey returns the nth group id or transactional id for a kind of corruption. The id hashes to
// the coordinator partition that gets this kind of corruption.
func coordinatorKey(harm string, n int) string {
	for i := 0; ; i++ {
		key := fmt.Sprintf("key-%d-%d", n, i)
		var hash int32 // Computed like Java's String.hashCode.
		for _, c := range key {
			hash = 31*hash + c
		}
		if hash = max(hash, -hash); int(hash)%50 == slices.Index(harmNames, harm) {
			return key
		}
	}
}

// maxLostRecords returns how many records a partition may lose if the given file suffers the given kind of
// corruption.
func maxLostRecords(file, harm string) int {
	if slices.Contains(coordinatorTopics, file) {
		return map[string]int{"longer": 0, "shortened": 1, "bits flipped": 1}[harm] + map[string]int{"emptied": coordinatorKeys, "garbage": coordinatorKeys, "deleted": coordinatorKeys}[harm]
	}
	if !strings.HasSuffix(file, ".log") || strings.HasPrefix(file, "__cluster_metadata") {
		return 0
	}
	switch harm {
	case "longer":
		return 0
	case "shortened", "bits flipped":
		return corruptRecords
	}
	return corruptBatches * corruptRecords
}

// TestCorruptFiles checks that a broker recovers from corrupt files. It corrupts the files of a
// stopped broker, starts the broker, and counts the readable records. All records outside the corrupt
// bytes must be readable, and a new record must survive kill -9. With -corruption.apache, Moldau must not
// lose more than Apache Kafka does.
func TestCorruptFiles(t *testing.T) {
	brokers := []corruptionTestBroker{{t: t, name: "Moldau"}}
	if *corruptApache {
		integration.ApacheToolPath(t, "kafka-run-class")
		brokers = append(brokers, corruptionTestBroker{t: t, name: "Apache"})
	}
	table := &corruptionTable{}
	for _, stop := range []string{"clean stop", "kill -9"} {
		base := filepath.Join(t.TempDir(), "base")
		fillDataDir(t, base, stop)
		for _, b := range brokers {
			s := corruptionRunner{b, base, stop, table}
			s.corruptPartitionFiles(selectFilesToCorrupt(slices.Concat(coordinatorTopics, partitionFiles)), harmNames)
			s.corruptBrokerFiles(selectFilesToCorrupt(directoryFiles))
		}
	}
	table.checkDataLoss(t)
}

// selectFilesToCorrupt returns the files that -corruption.files selects.
func selectFilesToCorrupt(files []string) []string {
	return slices.DeleteFunc(slices.Clone(files), func(file string) bool { return !strings.Contains(file, *corruptFiles) })
}

// corruptionRunner starts a broker on corrupt copies of the data directory base, and adds the results to a
// table.
type corruptionRunner struct {
	corruptionTestBroker
	base, stop string
	table      *corruptionTable
}

// corruptPartitionFiles applies each kind of corruption to each of the files. Every combination uses its own
// partition, so one broker start tests them all. If that start fails, the method tries each file
// separately, and then each kind of corruption.
func (s corruptionRunner) corruptPartitionFiles(files, harms []string) {
	if len(files) == 0 {
		return
	}
	dir := integration.CopyDir(s.t, s.base)
	var topics []string
	for _, file := range files {
		for _, harm := range harms {
			topics = append(topics, corruptTopicName(file, harm))
			partition, target := corruptTopicName(file, harm)+"-0", file
			if slices.Contains(coordinatorTopics, file) {
				partition, target = fmt.Sprintf("%s-%d", file, slices.Index(harmNames, harm)), "newest .log"
			}
			if !corruptFile(s.t, filepath.Join(dir, partition), target, harm) {
				s.t.Errorf("after %s, %s has no %s to damage", s.stop, partition, target)
			}
		}
	}
	switch got := s.measureRecovery(dir, topics); {
	case !got.started && len(files) > 1:
		for _, file := range files {
			s.corruptPartitionFiles([]string{file}, harms)
		}
	case !got.started && len(harms) > 1:
		for _, harm := range harms {
			s.corruptPartitionFiles(files, []string{harm})
		}
	default:
		for _, file := range files {
			for _, harm := range harms {
				s.table.add(file, harm, s.stop, s.name, got.forTopic(corruptTopicName(file, harm)))
			}
		}
		s.table.writeReport(s.t)
	}
}

// corruptBrokerFiles corrupts the files that affect the whole broker. It starts the broker once for each
// combination of file and kind of corruption. It reads only a sample of six topics.
func (s corruptionRunner) corruptBrokerFiles(files []string) {
	var topics []string
	for _, harm := range harmNames {
		topics = append(topics, corruptTopicName("partition.metadata", harm))
	}
	for _, file := range files {
		if s.name == "Apache" && strings.Contains(file, "moldau") {
			continue // Apache Kafka does not read it.
		}
		for _, harm := range harmNames {
			if !*corruptAll && harm != "shortened" && harm != "garbage" {
				continue
			}
			if dir := integration.CopyDir(s.t, s.base); corruptFile(s.t, dir, file, harm) {
				got := s.measureRecovery(dir, topics).sumOfTopics()
				if !got.started && s.name == "Moldau" && strings.HasPrefix(file, "__cluster_metadata") {
					playMetadataRepair(s.t, dir)
					got = s.measureRecovery(dir, topics).sumOfTopics()
					got.notes = append(got.notes, "only after `repair-metadata`")
				}
				s.table.add(file, harm, s.stop, s.name, got)
				s.table.writeReport(s.t)
			} else if s.stop == "clean stop" || !slices.Contains(filesOfCleanStop, file) {
				s.t.Errorf("after %s, there is no %s to damage", s.stop, file)
			}
		}
	}
}

// playMetadataRepair runs the commands of "The metadata log is corrupt" in docs/guide/runbook.md.
func playMetadataRepair(t *testing.T, dir string) {
	t.Helper()
	for _, step := range []struct {
		args []string
		want string
	}{
		{[]string{"serve", "--listen", "127.0.0.1:0"}, "`moldau repair-metadata --data-dir " + dir + "`"},
		{[]string{"repair-metadata"}, "Nothing was changed"},
		{[]string{"repair-metadata", "--apply"}, "The metadata log was repaired"},
	} {
		ctx, cancel := context.WithTimeout(t.Context(), integration.ReadyIn)
		out, err := exec.CommandContext(ctx, integration.BinaryPath(t), append(step.args, "--data-dir", dir)...).CombinedOutput()
		cancel()
		if !strings.Contains(string(out), step.want) || (err != nil) != (step.args[0] == "serve") {
			t.Fatalf("moldau %v: %v, want %q in:\n%s", step.args, err, step.want, out)
		}
	}
}

// corruptTopicName returns the name of the topic in which the given file gets the given kind of corruption.
func corruptTopicName(file, harm string) string {
	return strings.NewReplacer(" ", "_").Replace("d_" + file + "_" + harm)
}

// fillDataDir fills the data directory dir and then ends its broker in the way that stop names. It
// restarts the broker once while filling, so that checkpoint files exist even after kill -9.
func fillDataDir(t *testing.T, dir, stop string) {
	t.Helper()
	// A write-ahead log would undo the harms, and Apache Kafka would refuse the directory.
	m := integration.NewMoldauBroker(t, "--set", "moldau.log.sync=false")
	m.DataDir = dir
	m.Start(t)
	client, transactional := newCorruptionTestClient(t, m.Address), newCorruptionTestClient(t, m.Address, kgo.TransactionalID("damage"))
	defer client.Close()
	defer transactional.Close()
	var topics []string
	for _, file := range partitionFiles {
		for _, harm := range harmNames {
			topics = append(topics, corruptTopicName(file, harm))
		}
	}
	// With the default interval, the indexes of such small segments would be empty.
	settings := map[string]*string{"segment.ms": new("60000"), "index.interval.bytes": new("100")}
	if _, err := kadm.NewClient(client).CreateTopics(t.Context(), 1, 1, settings, topics...); err != nil {
		t.Fatal(err)
	}
	write := func(client *kgo.Client, at time.Time, records int) {
		t.Helper()
		var list []*kgo.Record
		for _, topic := range topics {
			for i := range records {
				list = append(list, &kgo.Record{Topic: topic, Timestamp: at, Value: fmt.Appendf(nil, "%s %d", topic, i)})
			}
		}
		if err := client.ProduceSync(t.Context(), list...).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	began := time.Now()
	for segment := range 3 {
		at := began.Add(time.Duration(segment) * 20 * time.Minute) // Further apart than segment.ms.
		for i := range corruptBatches {
			write(client, at, corruptRecords)
			if i > 0 {
				continue
			}
			if err := transactional.BeginTransaction(); err != nil {
				t.Fatal(err)
			}
			write(transactional, at, 1)
			if err := transactional.EndTransaction(t.Context(), kgo.TryAbort); err != nil {
				t.Fatal(err)
			}
		}
		if segment == 0 {
			createCoordinatorState(t, client, m.Address, topics[0])
		}
		if segment == 1 {
			m.Stop(t)
			m.Start(t)
		}
	}
	if stop == "clean stop" {
		m.Stop(t)
	} else {
		m.Kill(t)
	}
}

// createCoordinatorState commits an offset for each test group, and gets a producer id for each
// transactional id.
func createCoordinatorState(t *testing.T, client *kgo.Client, addr, topic string) {
	t.Helper()
	var offsets kadm.Offsets
	offsets.AddOffset(topic, 0, 3, -1)
	for _, harm := range harmNames {
		for n := range coordinatorKeys {
			key := coordinatorKey(harm, n)
			if err := kadm.NewClient(client).CommitAllOffsets(t.Context(), key, offsets); err != nil {
				t.Fatal(err)
			}
			producer := newCorruptionTestClient(t, addr, kgo.TransactionalID(key))
			_, _, err := producer.ProducerID(t.Context())
			producer.Close()
			if err != nil {
				t.Fatal(err)
			}
		}
	}
}

// countCoordinatorState counts the groups and transactional ids that a broker still knows, and stores the
// counts in found. It skips a kind of corruption if wanted has no coordinator entry for it.
func countCoordinatorState(t *testing.T, client *kgo.Client, topic string, wanted []string, found map[string]topicRecovery) {
	t.Helper()
	adm := kadm.NewClient(client)
	for _, harm := range harmNames {
		if !slices.ContainsFunc(coordinatorTopics, func(file string) bool { return slices.Contains(wanted, corruptTopicName(file, harm)) }) {
			continue
		}
		groups, ids := topicRecovery{topics: 1, kept: 1, total: coordinatorKeys}, topicRecovery{topics: 1, kept: 1, total: coordinatorKeys}
		for n := range coordinatorKeys {
			ctx, cancel := context.WithTimeout(t.Context(), answerIn)
			key := coordinatorKey(harm, n)
			if got, err := adm.FetchOffsets(ctx, key); err == nil {
				if o, ok := got.Lookup(topic, 0); ok && o.At == 3 {
					groups.records++
				}
			}
			if got, err := adm.DescribeTransactions(ctx, key); err == nil && got[key].Err == nil {
				ids.records++
			}
			cancel()
		}
		found[corruptTopicName(coordinatorTopics[0], harm)], found[corruptTopicName(coordinatorTopics[1], harm)] = groups, ids
	}
}

func newCorruptionTestClient(t testing.TB, addr string, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	client, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(addr), kgo.ProducerLinger(0), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.RetryTimeout(answerIn),
		kgo.MetadataMinAge(50 * time.Millisecond),
	}, opts...)...)
	if err != nil {
		t.Fatal(err)
	}
	return client
}

// corruptFile corrupts a file below dir, and reports whether such a file exists. In file, the prefix
// "newest" or "older" selects the segment.
func corruptFile(t *testing.T, dir, file, harm string) bool {
	t.Helper()
	which, pattern, ok := strings.Cut(file, " ")
	if !ok {
		which, pattern = "newest", file
	} else {
		pattern = "*" + pattern
	}
	found, err := filepath.Glob(filepath.Join(dir, pattern))
	if err != nil {
		t.Fatal(err)
	}
	if len(found) == 0 {
		return false
	}
	switch {
	case which == "older":
		found = found[len(found)/3:][:1]
	case pattern != "*-offset-checkpoint": // All offset checkpoint files are corrupt together.
		found = found[len(found)-1:]
	}
	for _, path := range found {
		change := harms[harm]
		if change == nil {
			err = os.Remove(path)
		} else if before, readErr := os.ReadFile(path); readErr != nil {
			err = readErr
		} else if after := change(bytes.Clone(before)); bytes.Equal(before, after) {
			err = fmt.Errorf("%s is the same after the damage %q", path, harm)
		} else {
			err = os.WriteFile(path, after, 0o600)
		}
		if err != nil {
			t.Error(err)
		}
	}
	return true
}
