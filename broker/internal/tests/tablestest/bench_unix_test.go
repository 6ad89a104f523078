//go:build unix

package tablestest

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"net/http"
	"runtime"
	"runtime/metrics"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/tagged/tablestate"
	"github.com/moldau-broker/moldau/plugin/registry"
	"github.com/moldau-broker/moldau/plugin/tables"
)

// benchNode is one node on a disk, with its tables in a directory.
type benchNode struct {
	*testcluster.Cluster
	b     *testing.B
	admin *client.Client
}

func startBenchNode(b *testing.B) benchNode {
	c, err := testcluster.Start(testcluster.Config{
		Nodes: 1, Disk: true, Plugins: []broker.Plugin{registry.Plugin(), tables.Plugin()}, Settings: parse("moldau.registry.listener=127.0.0.1:0 moldau.tables.url=file://" + b.TempDir()),
	})
	n := benchNode{Cluster: c, b: b}
	n.must(err)
	b.Cleanup(func() { c.Close() })
	n.admin, err = client.NewClient(time.Minute, kgo.SeedBrokers(c.Addrs()...))
	n.must(err)
	b.Cleanup(n.admin.Close)
	return n
}

func (n benchNode) must(err error) {
	if err != nil {
		n.b.Fatal(err)
	}
}

// fill creates topics with batches of 500 records. It returns the bytes of all values.
func (n benchNode) fill(topics, batches int, value func() []byte) (bytes int) {
	for i := range topics {
		_, err := n.CreateTopic(n.b.Context(), broker.Topic{Name: fmt.Sprint("t", i), Partitions: 1})
		n.must(err)
		for range batches {
			records := make([]testcluster.Record, 500)
			for i := range records {
				records[i].Value = value()
				bytes += len(records[i].Value)
			}
			n.must(n.Produce(n.b.Context(), fmt.Sprint("t", i), records))
		}
	}
	return bytes
}

// catchUp turns the tables on, and waits for their rows.
func (n benchNode) catchUp(mode string, topics int, rows int64) {
	changes := client.SettingChanges{}
	for i := range topics {
		changes.Add(client.TopicResource(fmt.Sprint("t", i)), "moldau.table", &mode)
	}
	n.must(n.admin.ChangeSettings(n.b.Context(), changes))
	for got := int64(0); got < rows; {
		retry.Sleep(n.b.Context(), time.Second)
		r, _ := n.admin.AskTables(n.b.Context(), 1, tablestate.Request{Action: tablestate.Status})
		got = 0
		for _, t := range r.Tables {
			if got += t.Rows; t.ErrorRows > 0 || t.Trouble != "" {
				n.b.Fatalf("%+v", t)
			}
		}
	}
}

func cpuTime() time.Duration {
	var u syscall.Rusage
	syscall.Getrusage(syscall.RUSAGE_SELF, &u)
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

const orderSchema = `{"type":"record","name":"Order","fields":[{"name":"id","type":"long"},{"name":"at","type":"long"},{"name":"amount","type":"long"},
	{"name":"customer","type":"string"},{"name":"country","type":"string"},{"name":"note","type":"string"},{"name":"street","type":"string"},
	{"name":"items","type":{"type":"array","items":"string"}}]}`

// orders returns a function that draws an order of about 200 bytes, with ids that do not repeat.
func orders() func() []byte {
	random, id := rand.New(rand.NewPCG(1, 2)), int64(1e6)
	return func() []byte {
		id++
		v := binary.AppendVarint(binary.AppendVarint(binary.AppendVarint([]byte{0, 0, 0, 0, 1}, id), 1.7e12+id), random.Int64N(1e5))
		text := func(format string, args ...any) {
			s := fmt.Sprintf(format, args...)
			v = append(binary.AppendVarint(v, int64(len(s))), s...)
		}
		text("%016x", random.Uint64())
		text("%s", []string{"CZ", "DE", "AT"}[random.IntN(3)])
		text("leave it at the door, or ring twice, and call %09d before the delivery, thank you very much", random.IntN(1e9))
		text("Celetna %d, 110 00 Prague", random.IntN(200))
		v = append(v, 6)
		for range 3 {
			text("sku-%06d-red", random.IntN(1e5))
		}
		return append(v, 0)
	}
}

// BenchmarkFromLogToStore counts the bytes of the values, and the CPU time of the whole process. Use -benchtime 1x.
func BenchmarkFromLogToStore(b *testing.B) {
	order := orders()
	for _, c := range []struct {
		name, mode string
		batches    int
		value      func() []byte
	}{
		{"avro", "schema", 2000, order},
		{"raw", "raw", 400, func() (v []byte) {
			for len(v) < 1024 {
				v = append(v, order()...)
			}
			return v[:1024]
		}},
	} {
		b.Run(c.name, func(b *testing.B) {
			n := startBenchNode(b)
			resp, err := http.Post(n.RegistryURLs()[0]+"/subjects/t0-value/versions", "application/json", strings.NewReader(fmt.Sprintf(`{"schema":%q}`, orderSchema)))
			n.must(err)
			resp.Body.Close()
			bytes, before := n.fill(1, c.batches, c.value), cpuTime()
			peak := watchHeap(b.Context())
			n.catchUp(c.mode, 1, int64(500*c.batches))
			b.ReportMetric(float64(bytes)/(1<<20)/(cpuTime()-before).Seconds(), "MiB/CPU-s")
			b.ReportMetric(peak(), "more-heap-MiB")
		})
	}
}

// watchHeap returns a function that gives the most that the heap has grown, in MiB. That includes its garbage.
func watchHeap(ctx context.Context) func() float64 {
	read := func() float64 {
		sample := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}}
		metrics.Read(sample)
		return float64(sample[0].Value.Uint64()) / (1 << 20)
	}
	runtime.GC()
	runtime.GC() // It empties the pools.
	ctx, stop := context.WithCancel(ctx)
	before, result := read(), make(chan float64)
	go func() {
		most := before
		for retry.Sleep(ctx, 10*time.Millisecond) == nil {
			most = max(most, read())
		}
		result <- most - before
	}()
	return func() float64 {
		stop()
		return <-result
	}
}

// BenchmarkThousandTables turns 1,000 tables on at once, each with 500 kB to read. It fails above moldau.tables.memory.bytes.
func BenchmarkThousandTables(b *testing.B) {
	n := startBenchNode(b)
	n.fill(1000, 5, orders())
	peak, before := watchHeap(b.Context()), cpuTime()
	n.catchUp("raw", 1000, 1000*5*500)
	b.ReportMetric((cpuTime() - before).Seconds(), "CPU-s")
	most := peak()
	if b.ReportMetric(most, "more-heap-MiB"); most > 128 {
		b.Errorf("the heap has grown by %.0f MiB", most)
	}
	before = cpuTime()
	retry.Sleep(b.Context(), time.Minute)
	b.ReportMetric(float64((cpuTime() - before).Milliseconds()), "idle-CPU-ms/min")
}
