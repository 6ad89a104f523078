//go:build unix

package registry_test

import (
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/plugin/registry"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/codec"
)

const manySchemas = 100_000

var quiet = brokertest.Logger(slog.New(slog.DiscardHandler))

func cpuTime() time.Duration {
	var usage syscall.Rusage
	syscall.Getrusage(syscall.RUSAGE_SELF, &usage)
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

func liveHeapMiB() float64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return float64(m.HeapAlloc) / (1 << 20)
}

// fillTopic writes 100,000 different schemas of about 450 bytes, ten to a subject.
func fillTopic(c *brokertest.Cluster) {
	fields := strings.Repeat(`,{"name":"some_field","type":["null","string"]}`, 8)
	for first := 0; first < manySchemas; first += 1000 {
		var records []brokertest.Record
		for n := first; n < first+1000; n++ {
			text := fmt.Sprintf(`{"type":"record","name":"R%d","namespace":"com.example","fields":[%s]}`, n, fields[1:])
			records = append(records, storedSchema(fmt.Sprintf("topic-%d-value", n/10), n%10+1, n+1, text))
		}
		c.Produce("_schemas", records...)
	}
}

func awaitAllSchemas(a api) {
	request := fmt.Sprint("GET /schemas/ids/", manySchemas)
	for range 10 { // On a busy machine, the time of a request may end first.
		if status, _, _ := a.do(request, ""); status == http.StatusOK {
			return
		}
	}
	a.want(request, "", http.StatusOK)
}

// BenchmarkLoad reads 100,000 schemas. The targets are 2 s and 100 MiB.
func BenchmarkLoad(b *testing.B) {
	c := brokertest.Start(b, quiet, brokertest.Disk(), schemasTopic)
	fillTopic(c)
	heap, cpu := liveHeapMiB(), cpuTime()
	for b.Loop() {
		a, _ := startAlone(b, c, nil)
		awaitAllSchemas(a)
	}
	b.ReportMetric(float64((cpuTime()-cpu).Milliseconds())/float64(b.N), "cpu-ms/op")
	b.ReportMetric((liveHeapMiB()-heap)/float64(b.N), "live-MiB/op")
}

// BenchmarkLookUp gets schemas by id over TCP, one at a time, among 100,000. The target is 1 ms at p99.
func BenchmarkLookUp(b *testing.B) {
	c := brokertest.Start(b, quiet, brokertest.Disk(), brokertest.With(registry.Plugin()), schemasTopic)
	fillTopic(c)
	awaitAllSchemas(connect(b, c, 1))
	client, random := &http.Client{Transport: &http.Transport{}}, rand.New(rand.NewPCG(1, 2))
	var took []time.Duration
	cpu := cpuTime()
	for b.Loop() {
		began := time.Now()
		resp, err := client.Get(fmt.Sprint(c.RegistryURL(), "/schemas/ids/", 1+random.IntN(manySchemas)))
		if err != nil || resp.StatusCode != http.StatusOK {
			b.Fatal(resp, err)
		}
		io.Copy(io.Discard, resp.Body)
		resp.Body.Close()
		took = append(took, time.Since(began))
	}
	slices.Sort(took)
	b.ReportMetric(float64((cpuTime()-cpu).Microseconds())/float64(b.N), "cpu-µs/op")
	b.ReportMetric(float64(took[len(took)/2].Microseconds()), "p50-µs")
	b.ReportMetric(float64(took[len(took)*99/100].Microseconds()), "p99-µs")
}

// BenchmarkCheckOfIDs sends the same batch of 16 KiB over TCP to a topic with the check and to one without, in
// turns. It reports how much more CPU time the process needs with the check. The target is 10 %. The client's
// time is included, but the client only sends bytes that are ready.
func BenchmarkCheckOfIDs(b *testing.B) {
	for _, shape := range []struct {
		codec      codec.Codec
		valueBytes int
	}{{codec.None, 100}, {codec.None, 1000}, {codec.LZ4, 100}} {
		b.Run(fmt.Sprint(shape.codec, "/", shape.valueBytes, "B"), func(b *testing.B) {
			c := brokertest.Start(b, quiet, brokertest.Disk(), brokertest.With(registry.Plugin()),
				brokertest.Topic("free", 1), brokertest.Topic("checked", 1, "confluent.value.schema.validation=true"))
			connect(b, c, 1).register("checked-value", bodyOf(`"bytes"`), 1)
			var records []brokertest.Record
			for n := range 16 << 10 / shape.valueBytes {
				value := fmt.Appendf(withID(1), "%d%s", n*n*n*7919, strings.Repeat(fmt.Sprint(n), shape.valueBytes))
				records = append(records, brokertest.Record{Value: value[:shape.valueBytes]})
			}
			header := batch.DefaultHeaderFields(0, -1)
			header.Codec = shape.codec
			cl, err := kgo.NewClient(kgo.SeedBrokers(c.Addrs()...))
			if err != nil {
				b.Fatal(err)
			}
			defer cl.Close()
			cpu := map[string]time.Duration{}
			const turn = 20
			topics, requests := []string{"free", "checked"}, map[string]*kmsg.ProduceRequest{}
			for _, topic := range topics {
				requests[topic] = produceRequest(c, topic, newBatch(header, records...))
			}
			for b.Loop() {
				slices.Reverse(topics) // The second one finds warmer caches.
				for _, topic := range topics {
					req, began := requests[topic], cpuTime()
					for range turn {
						if resp, err := req.RequestWith(b.Context(), cl.SeedBrokers()[0]); err != nil || resp.Topics[0].Partitions[0].ErrorCode != 0 {
							b.Fatal(resp, err)
						}
					}
					cpu[topic] += cpuTime() - began
				}
			}
			b.ReportMetric(float64(cpu["free"].Microseconds())/float64(b.N*turn), "cpu-µs/produce")
			b.ReportMetric(100*float64(cpu["checked"]-cpu["free"])/float64(cpu["free"]), "more-cpu-%")
		})
	}
}
