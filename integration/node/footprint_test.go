package node

import (
	"fmt"
	"io"
	"net"
	"os"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/integration"
)

// anonymousMemoryBytes returns the anonymous resident memory (RssAnon) of a process in bytes. This excludes the
// pages of memory-mapped files.
func anonymousMemoryBytes(t testing.TB, pid int) int64 {
	t.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		if value, ok := strings.CutPrefix(line, "RssAnon:"); ok {
			kib, err := strconv.ParseInt(strings.Fields(value)[0], 10, 64)
			if err != nil {
				t.Fatal(err)
			}
			return kib << 10
		}
	}
	t.Fatal("no RssAnon in the status of a process")
	return 0
}

// encodeAPIVersionsRequest returns an encoded ApiVersions request, which is the first request of every client.
func encodeAPIVersionsRequest() []byte {
	req := &kmsg.ApiVersionsRequest{Version: 3, ClientSoftwareName: "footprint", ClientSoftwareVersion: "1"}
	return integration.EncodeRequest(req)
}

// TestConnections checks that 5,000 idle connections use at most 64 MiB in total, and that the broker
// still answers another client. Each connection sends one request before it becomes idle.
func TestConnections(t *testing.T) {
	integration.SkipUnlessMoldau(t)
	if runtime.GOOS != "linux" {
		t.Skip("SKIP footprint: reads /proc")
	}
	const connections, limit = 5000, 64 << 20
	b := integration.NewMoldauBroker(t)
	b.Start(t)
	before := anonymousMemoryBytes(t, b.Process.Pid)

	frame := encodeAPIVersionsRequest()
	answer := make([]byte, 64<<10)
	for n := range connections {
		c, err := net.Dial("tcp", b.Addr())
		if err != nil {
			t.Fatalf("connection %d: %v", n, err)
		}
		defer c.Close()
		if _, err := c.Write(frame); err != nil {
			t.Fatalf("connection %d: %v", n, err)
		}
		size, err := readFrame(c, answer)
		if err != nil {
			t.Fatalf("connection %d: %v", n, err)
		}
		if correlation := (&kbin.Reader{Src: answer[:size]}).Int32(); correlation != 1 {
			t.Fatalf("connection %d: answer to request %d", n, correlation)
		}
	}
	after := anonymousMemoryBytes(t, b.Process.Pid)
	t.Logf("%d connections: %d KiB before, %d KiB after, %d bytes each", connections, before>>10, after>>10, (after-before)/connections)
	if after-before > limit {
		t.Errorf("%d connections took %d MiB, want at most %d", connections, (after-before)>>20, limit>>20)
	}
	if _, err := integration.NewAdminClient(t, b.Addr()).ListTopics(t.Context()); err != nil {
		t.Errorf("another client: %v", err)
	}
}

// TestHangUpsLeaveNothing checks that the broker leaks no file descriptor when 1,000 clients
// disconnect in the middle of a request. This is case O09 in docs/evidence/cases.md.
func TestHangUpsLeaveNothing(t *testing.T) {
	integration.SkipUnlessMoldau(t)
	if runtime.GOOS != "linux" {
		t.Skip("SKIP footprint: reads /proc")
	}
	b := integration.NewMoldauBroker(t)
	b.Start(t)
	if _, err := integration.NewAdminClient(t, b.Addr()).ListTopics(t.Context()); err != nil {
		t.Fatal(err)
	}
	open := func() int {
		files, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", b.Process.Pid))
		if err != nil {
			t.Fatal(err)
		}
		return len(files)
	}
	before := open()
	frame := encodeAPIVersionsRequest()
	for n := range 1000 {
		c, err := net.Dial("tcp", b.Addr())
		if err != nil {
			t.Fatalf("connection %d: %v", n, err)
		}
		if _, err := c.Write(frame[:n%len(frame)]); err != nil {
			t.Fatalf("connection %d: %v", n, err)
		}
		if err := c.Close(); err != nil {
			t.Fatal(err)
		}
	}
	areClosed := integration.Condition("the files of 1000 clients to be closed", func() bool { return open() <= before })
	if err := integration.Poll(10*time.Second, integration.Often, areClosed); err != nil {
		t.Errorf("%d files open before, %d after: %v", before, open(), err)
	}
}

// readFrame reads one response into buf and returns its size.
func readFrame(c net.Conn, buf []byte) (int, error) {
	if _, err := io.ReadFull(c, buf[:4]); err != nil {
		return 0, err
	}
	size := int((&kbin.Reader{Src: buf[:4]}).Int32())
	if size < 4 || size > len(buf) {
		return 0, fmt.Errorf("frame of %d bytes", size)
	}
	return io.ReadFull(c, buf[:size])
}

// BenchmarkProduce measures the throughput of one franz-go producer that sends 1 KiB records with
// acks=all over loopback. The client and the broker share the machine.
func BenchmarkProduce(b *testing.B) {
	m := integration.NewMoldauBroker(b)
	m.Start(b)
	client, err := kgo.NewClient(kgo.SeedBrokers(m.Addr()), kgo.DefaultProduceTopic("bench"), kgo.AllowAutoTopicCreation(),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MaxBufferedRecords(100_000))
	if err != nil {
		b.Fatal(err)
	}
	defer client.Close()
	value := make([]byte, 1024)
	var failed integration.FirstError
	if err := client.ProduceSync(b.Context(), &kgo.Record{Value: value}).FirstErr(); err != nil {
		b.Fatal(err)
	}
	b.SetBytes(int64(len(value)))
	for b.Loop() {
		client.Produce(b.Context(), &kgo.Record{Value: value}, func(_ *kgo.Record, err error) { failed.Add(err) })
	}
	if err := client.Flush(b.Context()); err != nil {
		b.Fatal(err)
	}
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "records/s")
	if err := failed.Err(); err != nil {
		b.Fatal(err)
	}
}
