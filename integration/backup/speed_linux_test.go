package backup

import (
	"cmp"
	"crypto/rand"
	"debug/elf"
	"debug/gosym"
	"encoding/binary"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/integration"
)

// These benchmarks measure the table of speed in docs/evidence/bucket.md. Each runs once, so give -benchtime 1x.

var coldMiB = flag.Int64("cold.mib", 512, "the size of the partition that is read from the bucket")

const recordBytes, mib = 16 << 10, 1 << 20

// node is one running broker, whose bucket is a directory.
type node struct {
	integration.Broker
	bucket string
	pid    func() int
}

var frequentRetention = []string{"log.retention.check.interval.ms=1000", "log.initial.task.delay.ms=1000"}

func newMoldau(b *testing.B, settings ...string) *integration.MoldauBroker {
	m := integration.NewMoldauBroker(b)
	for _, s := range append(settings, frequentRetention...) {
		m.Args = append(m.Args, "--set", s)
	}
	return m
}

func startMoldau(b *testing.B, settings ...string) node {
	bucket := b.TempDir()
	m := newMoldau(b, append(settings, "moldau.remote.url=file://"+bucket)...)
	m.Start(b)
	return node{m, bucket, func() int { return m.Process.Pid }}
}

func startApache(b *testing.B) node {
	integration.InstallApacheKafka(b, "")
	bucket, settings := b.TempDir(), filepath.Join(b.TempDir(), "properties")
	must(b, os.WriteFile(settings, []byte(strings.Join(frequentRetention, "\n")+"\n"), 0o600))
	b.Setenv("APACHE_BUCKET", bucket)
	b.Setenv("APACHE_PROPERTIES", settings)
	b.Setenv("APACHE_JVM", "-Xms1g -Xmx1g -XX:+UseG1GC -XX:MaxGCPauseMillis=20 -XX:InitiatingHeapOccupancyPercent=35") // As kafka-server-start.
	a := integration.NewApacheBroker(b)
	a.Start(b)
	_, port, _ := net.SplitHostPort(a.Addr())
	text, err := os.ReadFile(filepath.Join(integration.ApacheHome(), "run-"+port, "pid"))
	must(b, err)
	pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
	must(b, err)
	return node{a, bucket, func() int { return pid }}
}

func connect(b *testing.B, addr string) *kgo.Client {
	cl, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.ProducerLinger(0), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.MaxBufferedBytes(64*mib), kgo.DisableClientMetrics())
	must(b, err)
	b.Cleanup(cl.Close)
	return cl
}

// The settings of topics. A segment fills in a second of BenchmarkTiered's producer.
const (
	keptTopic     = "segment.bytes=8388608"
	untieredTopic = keptTopic + " retention.bytes=8388608"
	tieredTopic   = keptTopic + " remote.storage.enable=true local.retention.bytes=1"
)

func createTopic(b *testing.B, cl *kgo.Client, partitions int32, settings string) string {
	name, set := rand.Text(), map[string]*string{}
	for _, pair := range strings.Fields(settings) {
		key, value, _ := strings.Cut(pair, "=")
		set[key] = &value
	}
	_, err := kadm.NewClient(cl).CreateTopic(b.Context(), partitions, 1, set, name)
	must(b, err)
	return name
}

// fillTopic creates a topic with about sizeMiB of records, and returns its name and their number.
func fillTopic(b *testing.B, cl *kgo.Client, partitions int32, settings string, sizeMiB int64) (topic string, records int64) {
	topic, records = createTopic(b, cl, partitions, settings), sizeMiB*mib/recordBytes
	var failure integration.FirstError
	value := make([]byte, recordBytes)
	for i := range records {
		cl.Produce(b.Context(), &kgo.Record{Topic: topic, Partition: int32(i % int64(partitions)), Value: value}, func(_ *kgo.Record, err error) { failure.Add(err) })
	}
	must(b, cl.Flush(b.Context()))
	must(b, failure.Err())
	return topic, records
}

// fillColdTopic returns a topic whose first records, as many as it returns, are only in the bucket.
func fillColdTopic(b *testing.B, cl *kgo.Client, sizeMiB int64) (topic string, records int64) {
	topic, all := fillTopic(b, cl, 1, tieredTopic, sizeMiB)
	integration.WaitUntil(b, patience, "the records leave the disk", func() bool {
		<-time.After(200 * time.Millisecond)
		local, err := kadm.NewClient(cl).ListLocalLogStartOffsets(b.Context(), topic)
		must(b, err)
		records = local[topic][0].Offset
		return records >= all-8*mib/recordBytes
	})
	return topic, records
}

// fetcher reads partition 0 of topics, and looks only at the headers of batches. A whole client would need more of the
// machine than the broker does, and its garbage would delay the producer in the same process.
type fetcher struct {
	conn net.Conn
	buf  []byte
}

func newFetcher(b *testing.B, addr string) *fetcher {
	conn, err := net.Dial("tcp", addr)
	must(b, err)
	b.Cleanup(func() { conn.Close() })
	return &fetcher{conn, make([]byte, 4*mib)}
}

// fetch sends one request with the defaults of Java's consumer, and returns the offset after its records.
func (f *fetcher) fetch(topic string, offset int64) (int64, error) {
	req, p := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
	req.Version, req.MaxWaitMillis, req.MinBytes, req.MaxBytes, p.FetchOffset, p.PartitionMaxBytes = 11, 500, 1, 50*mib, offset, mib
	req.Topics = []kmsg.FetchRequestTopic{{Topic: topic, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	if err := f.conn.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		return 0, err
	}
	if _, err := f.conn.Write(integration.EncodeRequest(req)); err != nil {
		return 0, err
	}
	if _, err := io.ReadFull(f.conn, f.buf[:4]); err != nil {
		return 0, err
	}
	frame, resp := f.buf[:binary.BigEndian.Uint32(f.buf)], kmsg.FetchResponse{Version: req.Version}
	if _, err := io.ReadFull(f.conn, frame); err != nil {
		return 0, err
	}
	if err := resp.ReadFrom(frame[4:]); err != nil {
		return 0, err
	}
	got := resp.Topics[0].Partitions[0]
	for rest := got.RecordBatches; len(rest) >= 12; {
		size := 12 + int(binary.BigEndian.Uint32(rest[8:]))
		if size > len(rest) { // Apache Kafka ends with a part of a batch.
			break
		}
		offset, rest = int64(binary.BigEndian.Uint64(rest))+int64(binary.BigEndian.Uint32(rest[23:]))+1, rest[size:]
	}
	return offset, kerr.ErrorForCode(got.ErrorCode)
}

// memoryMiB returns a line of /proc/PID/status, such as RssAnon.
func memoryMiB(b *testing.B, pid int, name string) (kib float64) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	must(b, err)
	_, rest, _ := strings.Cut(string(status), name+":")
	_, err = fmt.Sscan(rest, &kib)
	must(b, err)
	return kib / 1024
}

// countFiles counts the files in a bucket, and those of them that have batches.
func countFiles(bucket string) (files, segments int) {
	filepath.WalkDir(bucket, func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			if files++; strings.HasSuffix(path, ".log") {
				segments++
			}
		}
		return nil // Files come and go.
	})
	return files, segments
}

// BenchmarkTiered measures one node of each broker: a cold read, and the latency of a producer beside other work.
func BenchmarkTiered(b *testing.B) {
	for _, name := range []string{"moldau", "apache"} {
		b.Run(name, func(b *testing.B) {
			var n, withBackup node
			if name == "apache" {
				n = startApache(b)
			} else {
				n, withBackup = startMoldau(b), startMoldau(b, "moldau.backup.enable=true", "moldau.backup.interval.ms=1000")
			}
			cold, records := fillColdTopic(b, connect(b, n.Addr()), *coldMiB)
			if name == "moldau" { // The heap has grown for the producer, and would hide what the read needs. Java's is fixed.
				n.Stop(b)
				n.Start(b)
			}
			b.Run("cold read", func(b *testing.B) { measureColdRead(b, n, cold, records) })
			measureLatencies(b, n, withBackup, cold, records)
		})
	}
}

// measureColdRead reads a partition three times, as fast as it can, and reports the best rate.
func measureColdRead(b *testing.B, n node, topic string, records int64) {
	f, before := newFetcher(b, n.Addr()), memoryMiB(b, n.pid(), "RssAnon")
	var firstByte time.Duration
	var peak, rate float64
	for range 3 {
		began := time.Now()
		for offset, fetches := int64(0), 0; offset < records; fetches++ {
			var err error
			offset, err = f.fetch(topic, offset)
			if must(b, err); offset > 0 {
				firstByte = cmp.Or(firstByte, time.Since(began))
			}
			if fetches%8 == 0 {
				peak = max(peak, memoryMiB(b, n.pid(), "RssAnon"))
			}
		}
		rate = max(rate, float64(records*recordBytes)/1e6/time.Since(began).Seconds())
	}
	files, segments := countFiles(n.bucket)
	report(b, map[string]float64{
		"MB/s": rate, "first-byte-ms": firstByte.Seconds() * 1000, "more-heap-MiB": peak - before, "files/segment": float64(files) / float64(segments),
	})
}

func report(b *testing.B, figures map[string]float64) {
	b.ReportMetric(0, "ns/op") // This leaves it out.
	for unit, value := range figures {
		b.ReportMetric(value, unit)
	}
}

// BenchmarkRestore restores 1,000 partitions with 1 GiB, beside 128 MiB that are tiered. The time ends when all
// partitions report their records, and the node has served a tiered one.
func BenchmarkRestore(b *testing.B) {
	old := startMoldau(b, "moldau.backup.enable=true", "moldau.backup.interval.ms=2000")
	cl := connect(b, old.Addr())
	cold, _ := fillColdTopic(b, cl, 128)
	topic, records := fillTopic(b, cl, 1000, "", 1024)
	filled := time.Now()
	integration.WaitUntil(b, patience, "a restore point has all records", func() bool {
		<-time.After(time.Second)
		since := time.Since(filled)
		out, _ := exec.Command(integration.BinaryPath(b), "cluster", "status", "-b", old.Addr()).Output() // It has the age also if it warns.
		_, rest, _ := strings.Cut(string(out), "the newest consistent backup is ")
		text, _, _ := strings.Cut(rest, " ")
		age, err := time.ParseDuration(text)
		return err == nil && age+time.Second < since
	})
	cl.Close()
	old.Kill(b)
	must(b, os.RemoveAll(old.Dir()))

	url := "file://" + old.bucket
	m, began := newMoldau(b, "moldau.remote.url="+url, "moldau.backup.enable=true"), time.Now()
	restore := exec.Command(m.Bin, "restore", "--data-dir", m.DataDir, "--take-over", "--apply") // The wait for the old cluster is not measured.
	restore.Env = append(os.Environ(), "MOLDAU_REMOTE_URL="+url)
	if out, err := restore.CombinedOutput(); err != nil {
		b.Fatalf("%v: %s", err, out)
	}
	restored := time.Since(began)
	m.Start(b)
	admin := kadm.NewClient(connect(b, m.Addr()))
	integration.WaitUntil(b, patience, "all partitions have their records", func() bool {
		ends, _ := admin.ListEndOffsets(b.Context(), topic)
		var sum int64
		ends.Each(func(o kadm.ListedOffset) { sum += o.Offset })
		return sum == records
	})
	f := newFetcher(b, m.Addr())
	integration.WaitUntil(b, patience, "a tiered record", func() bool {
		next, err := f.fetch(cold, 0)
		return err == nil && next > 0
	})
	report(b, map[string]float64{"restore-s": restored.Seconds(), "serving-s": time.Since(began).Seconds()})
}

// bucketCode matches the packages that only the bucket needs.
var bucketCode = regexp.MustCompile(`^(github.com/aws/|filippo.io/|encoding/xml|.*/plugin/s3|` +
	`.*/internal/objectstore|.*/logstore/remote|.*/broker/(restore|internal/backup))`)

// BenchmarkFootprint measures what the bucket costs a node that has none: its machine code, and what its packages
// allocate at the start. It also compares idle nodes.
func BenchmarkFootprint(b *testing.B) {
	figures := map[string]float64{}
	file, err := elf.Open(integration.BinaryPath(b))
	must(b, err)
	defer file.Close()
	lines, err := file.Section(".gopclntab").Data()
	must(b, err)
	table, err := gosym.NewTable(nil, gosym.NewLineTable(lines, file.Section(".text").Addr))
	must(b, err)
	for _, f := range table.Funcs {
		if figures["all-code-MB"] += float64(f.End-f.Entry) / 1e6; bucketCode.MatchString(f.Name) {
			figures["bucket-code-MB"] += float64(f.End-f.Entry) / 1e6
		}
	}

	without := newMoldau(b)
	without.Env = []string{"GODEBUG=inittrace=1"}
	without.Start(b)
	with := startMoldau(b, "moldau.backup.enable=true")
	<-time.After(3 * time.Second)
	for _, m := range regexp.MustCompile(`(?m)^init (\S+) .* (\d+) bytes`).FindAllStringSubmatch(without.LogOutput(), -1) {
		if bytes, _ := strconv.ParseFloat(m[2], 64); bucketCode.MatchString(m[1]) {
			figures["bucket-init-MiB"] += bytes / mib
		}
	}
	figures["idle-heap-MiB"], figures["idle-heap-with-backup-MiB"] = memoryMiB(b, without.Process.Pid, "RssAnon"), memoryMiB(b, with.pid(), "RssAnon")
	report(b, figures)
}
