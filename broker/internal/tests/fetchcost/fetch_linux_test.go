package fetchcost

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"fmt"
	"io"
	"math"
	"net"
	"runtime"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
	"github.com/moldau-broker/moldau/internal/testkit"
)

// shape is a row of the table in docs/evidence/speed.md.
type shape struct {
	usesTLS    bool
	partitions int32
	kib        int // Of each partition in a response.
}

// BenchmarkFetch reports the node's CPU time for a GiB of responses. One client either repeats one fetch, or advances through the
// logs. Only the second meets pages that the node has not sent just before.
func BenchmarkFetch(b *testing.B) {
	for _, s := range []shape{
		{false, 1, 16},
		{false, 50, 2},
		{false, 50, 16},
		{false, 50, 48},
		{false, 50, 100},
		{false, 50, 1024},
		{true, 1, 16},
		{true, 50, 16},
		{true, 50, 1024},
	} {
		b.Run(fmt.Sprintf("tls=%v/%dx%dKiB", s.usesTLS, s.partitions, s.kib), func(b *testing.B) {
			conn, batches := startNode(b, s)
			b.Run("repeat", func(b *testing.B) { measure(b, conn, s, 1) })
			b.Run("advance", func(b *testing.B) { measure(b, conn, s, batches) })
		})
	}
}

// startNode returns a connection to a node, and the number of batches in each partition. Each has one record.
func startNode(b *testing.B, s shape) (_ net.Conn, batches int) {
	const logKiB = 2 << 10 // More than the windows that stay mapped behind a reader.
	node, err := testcluster.StartBroker(broker.Config{
		Dir: b.TempDir(), Listen: "127.0.0.1:0", Topics: []broker.Topic{{Name: "t", Partitions: s.partitions}},
		Settings: map[string]string{"moldau.tls": fmt.Sprint(s.usesTLS), "message.max.bytes": "2000000"},
	})
	must(b, err)
	b.Cleanup(func() { must(b, node.Stop(nil)) })
	must(b, node.AwaitReady(time.Minute))
	address, roots := node.Addr().String(), x509.NewCertPool()
	roots.AppendCertsFromPEM(node.CACertificate())
	secure := &tls.Config{RootCAs: roots, ServerName: "localhost", MinVersion: tls.VersionTLS13}
	opts := []kgo.Opt{
		kgo.SeedBrokers(address), kgo.DefaultProduceTopic("t"), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerBatchMaxBytes(int32(s.kib<<10 + 100)),
	}
	if s.usesTLS {
		opts = append(opts, kgo.DialTLSConfig(secure))
	}
	producer, err := kgo.NewClient(opts...)
	must(b, err)
	defer producer.Close()
	var records []*kgo.Record
	value := make([]byte, s.kib<<10-100)
	for i := range logKiB / int32(s.kib) * s.partitions {
		records = append(records, &kgo.Record{Partition: i % s.partitions, Value: value})
	}
	must(b, producer.ProduceSync(b.Context(), records...).FirstErr())

	conn, err := net.Dial("tcp", address)
	must(b, err)
	b.Cleanup(func() { conn.Close() })
	if s.usesTLS {
		conn = tls.Client(conn, secure)
	}
	return conn, logKiB / s.kib
}

func measure(b *testing.B, conn net.Conn, s shape, batches int) {
	requests := make([][]byte, batches)
	for offset := range requests {
		req, topic := kmsg.NewPtrFetchRequest(), kmsg.FetchRequestTopic{Topic: "t"}
		for n := range s.partitions {
			p := kmsg.NewFetchRequestTopicPartition()
			p.Partition, p.FetchOffset, p.PartitionMaxBytes = n, int64(offset), int32(s.kib<<10)
			topic.Partitions = append(topic.Partitions, p)
		}
		req.Version, req.MaxBytes, req.Topics = 12, math.MaxInt32, []kmsg.FetchRequestTopic{topic}
		requests[offset] = testkit.EncodeRequest(req, 1)
	}
	runtime.LockOSThread() // The time of this thread is the client's.
	defer runtime.UnlockOSThread()
	in, total, before := bufio.NewReaderSize(conn, 1<<20), 0, timeOfOtherThreads(b)
	for i := 0; b.Loop(); i++ {
		_, err := conn.Write(requests[i%batches])
		must(b, err)
		var size [4]byte
		_, err = io.ReadFull(in, size[:])
		must(b, err)
		n, err := in.Discard(int(binary.BigEndian.Uint32(size[:])))
		if total += n; err != nil || n < int(s.partitions)*(s.kib<<10-100) {
			b.Fatalf("a response has %d bytes: %v", n, err)
		}
	}
	b.ReportMetric((timeOfOtherThreads(b)-before).Seconds()/float64(total)*(1<<30), "cpu-s/GiB")
}

func timeOfOtherThreads(b *testing.B) time.Duration {
	used := func(who int) time.Duration {
		var u syscall.Rusage
		must(b, syscall.Getrusage(who, &u))
		return time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	return used(syscall.RUSAGE_SELF) - used(syscall.RUSAGE_THREAD)
}

func must(b *testing.B, err error) {
	if err != nil {
		b.Helper()
		b.Fatal(err)
	}
}
