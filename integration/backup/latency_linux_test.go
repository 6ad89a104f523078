package backup

import (
	"context"
	"flag"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

var latencyRounds = flag.Int("latency.rounds", 9, "how often each phase of the producer's latency runs")

// A phase is not measured until its first segment is being uploaded, and the work of the phase before has ended.
const settleTime, measureTime = 1500 * time.Millisecond, 2500 * time.Millisecond

// phase is a state of the broker in which a producer sends 8 MB/s to a new topic, one record at a time.
type phase struct {
	name     string
	node     node
	settings string
	read     string // A topic from which a consumer takes 32 MB/s meanwhile, or "".
	outage   bool

	offset, records int64     // Of the consumer. It goes on where it has stopped, so that no cache has its records.
	p50, p99        []float64 // Of each round, in microseconds.
	files           int       // Added to the bucket.
}

// measureLatencies runs the phases in turn, so that a change of the machine's speed meets them all. It reports each
// against the first. "nothing again" shows the noise, and "local reads" what any consumer costs.
// A figure is the lower quartile of the rounds: a busy host only adds time, and would decide the p99 of all records together.
func measureLatencies(b *testing.B, n, withBackup node, cold string, coldRecords int64) {
	local, records := fillTopic(b, connect(b, n.Addr()), 1, keptTopic, 128)
	phases := []*phase{
		{name: "nothing", node: n, settings: untieredTopic},
		{name: "uploads", node: n, settings: tieredTopic},
		{name: "local reads", node: n, settings: untieredTopic, read: local, records: records},
		{name: "cold reads", node: n, settings: untieredTopic, read: cold, records: coldRecords},
		{name: "nothing again", node: n, settings: untieredTopic},
		{name: "an outage", node: n, settings: tieredTopic, outage: true},
	}
	if withBackup.Broker != nil { // The setting needs a restart, so it has a node of its own.
		phases = append(phases, &phase{name: "backup", node: withBackup, settings: untieredTopic})
	}
	keepCoresAwake(b)
	(&phase{node: n, settings: untieredTopic}).run(b) // Java compiles this path.
	order := rand.New(rand.NewPCG(1, 1))
	for range *latencyRounds {
		for _, i := range order.Perm(len(phases)) { // No phase always inherits the work of the same other.
			phases[i].run(b)
		}
	}
	for _, p := range phases {
		b.Run("produce beside "+p.name, func(b *testing.B) {
			b.Logf("p99 of the rounds: %v", p.p99)
			report(b, map[string]float64{
				"p50-us": percentile(p.p50, 25), "p99-us": percentile(p.p99, 25), "p99-ratio": percentile(p.p99, 25) / percentile(phases[0].p99, 25),
				"new-objects": float64(p.files),
			})
		})
	}
}

func percentile(values []float64, n int) float64 {
	return slices.Sorted(slices.Values(values))[len(values)*n/100]
}

// keepCoresAwake asks Linux to poll on idle cores until the benchmark ends. A virtual machine gives a sleeping core
// back to its host, and may wait milliseconds to get it again.
func keepCoresAwake(b *testing.B) {
	f, err := os.OpenFile("/dev/cpu_dma_latency", os.O_WRONLY, 0)
	if err != nil {
		b.Logf("idle cores may sleep, which adds noise: %v", err)
		return
	}
	b.Cleanup(func() { f.Close() })
	_, err = f.Write(make([]byte, 4)) // Zero microseconds.
	must(b, err)
}

func (p *phase) run(b *testing.B) {
	cl := connect(b, p.node.Addr())
	defer cl.Close()
	record := kgo.Record{Topic: createTopic(b, cl, 1, p.settings), Value: make([]byte, recordBytes)}
	before, _ := countFiles(p.node.bucket)
	endOutage := func() {}
	if p.outage {
		endOutage = takeBucketAway(b, p.node.bucket)
	}
	ctx, cancel := context.WithTimeout(b.Context(), settleTime+measureTime)
	defer cancel()
	f, read := newFetcher(b, p.node.Addr()), make(chan error, 1)
	go func() { read <- p.consume(ctx, f) }()

	var took []float64
	every := time.NewTicker(2 * time.Millisecond)
	defer every.Stop()
	for began := time.Now(); ctx.Err() == nil; <-every.C {
		sent := time.Now()
		if must(b, cl.ProduceSync(b.Context(), new(record)).FirstErr()); sent.Sub(began) > settleTime {
			took = append(took, float64(time.Since(sent).Microseconds()))
		}
	}
	must(b, <-read)
	p.p50, p.p99 = append(p.p50, percentile(took, 50)), append(p.p99, percentile(took, 99))
	after, _ := countFiles(p.node.bucket)
	p.files += max(after-before, 0)
	_, err := kadm.NewClient(cl).DeleteTopic(b.Context(), record.Topic) // Otherwise its uploads would go on in the next phase.
	must(b, err)
	endOutage()
}

func (p *phase) consume(ctx context.Context, f *fetcher) error {
	const perRecord = 500 * time.Microsecond
	for due := time.Now(); p.read != "" && ctx.Err() == nil; <-time.After(time.Until(due)) {
		next, err := f.fetch(p.read, p.offset)
		if err != nil {
			return err
		}
		if due, p.offset = due.Add(time.Duration(next-p.offset)*perRecord), next; next >= p.records {
			p.offset = 0
		}
	}
	return nil
}

// takeBucketAway leaves a file in the place of the directory, because Apache's plugin would create a missing one.
func takeBucketAway(b *testing.B, bucket string) (bringBack func()) {
	must(b, os.Rename(bucket, bucket+".away"))
	must(b, os.WriteFile(bucket, nil, 0o600))
	return func() {
		must(b, os.Remove(bucket))
		must(b, os.Rename(bucket+".away", bucket))
	}
}
