//go:build mixed

package mixed

import (
	"flag"
	"os/exec"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/integration"
)

var scrubTurns = flag.Int("scrub.turns", 0, "how often TestScrubBesideProducer measures with and without a scrub, some 5 s each")

// TestScrubBesideProducer reports what a scrub at its default rate adds to the time of a produce with acks=all.
// Three nodes scrub at once. The two cases take turns, so that other load on the machine hits both.
func TestScrubBesideProducer(t *testing.T) {
	if *scrubTurns == 0 {
		t.Skip("needs -scrub.turns")
	}
	c := newCluster(t, staticVoters, "min.insync.replicas=2",
		&node{product: moldau, roles: combined}, &node{product: moldau, roles: combined}, &node{product: moldau, roles: combined})
	c.formatAndStart()
	c.createTopic("old", 1, 2, 3)
	c.createTopic("new", 1, 2, 3)
	cl := c.newClient(kgo.ProducerBatchCompression(kgo.NoCompression()))
	for range 80 << 20 / (16 << 10) {
		must(t, cl.ProduceSync(c.Context(), &kgo.Record{Topic: "old", Value: make([]byte, 16<<10)}).FirstErr())
	}
	scrub := func(more ...string) error {
		return exec.CommandContext(c.Context(), integration.BinaryPath(c.T), append([]string{"cluster", "scrub", "old", "-b", c.nodes[0].addr}, more...)...).Run()
	}
	must(t, scrub("--rate", "-1")) // This also writes the records to the disk.

	var with, without []time.Duration
	measure := func(into *[]time.Duration, during func() error) {
		done := make(chan error, 1)
		go func() { done <- during() }()
		<-time.After(time.Second) // A scrub begins within this time.
		tick := time.NewTicker(time.Millisecond)
		defer tick.Stop()
		for end := time.Now().Add(4 * time.Second); time.Now().Before(end); <-tick.C {
			began := time.Now()
			must(t, cl.ProduceSync(c.Context(), &kgo.Record{Topic: "new", Value: make([]byte, 1000)}).FirstErr())
			*into = append(*into, time.Since(began))
		}
		must(t, <-done)
	}
	for range *scrubTurns {
		measure(&without, func() error { return nil })
		measure(&with, func() error { return scrub() })
	}
	for _, percent := range []int{50, 99} {
		at := func(times []time.Duration) time.Duration {
			return slices.Sorted(slices.Values(times))[len(times)*percent/100]
		}
		t.Logf("p%d: %v without a scrub, %v with it: %+.1f %%", percent, at(without), at(with), 100*(float64(at(with))/float64(at(without))-1))
	}
}
