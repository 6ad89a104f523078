package clients

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/integration"
)

var javaShare = flag.Bool("java-share", false, "run the slow test of Java's share consumer")

// TestShareConsumerOfJava checks every acknowledgement type of the Java share consumer in both
// acquire modes, before and after a kill of the broker. The consumers keep running during the kill.
// An accepted or rejected record must not be delivered again.
func TestShareConsumerOfJava(t *testing.T) {
	if !*javaShare {
		t.Skip("make check WHAT=clients/java-share runs this test")
	}
	const topic = "jobs"
	integration.RequireJava(t)
	b := integration.NewBroker(t)
	b.Start(t)
	client, err := kgo.NewClient(kgo.SeedBrokers(b.Addr()), kgo.DefaultProduceTopic(topic))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	outputs := map[string]chan string{"batch_optimized": make(chan string, 1000), "record_limit": make(chan string, 1000)}
	for mode := range outputs {
		integration.ConfigureShareGroup(t, client, mode, 30*time.Second, 3)
	}
	integration.CreateTopic(t, integration.NewAdminClient(t, b.Addr()), topic, 1)
	for mode, output := range outputs {
		defer integration.StartJava(t, func(line string) { output <- line }, "ShareWorker", b.Addr(), topic, mode, mode).CloseStdinAndWait(t)
	}
	produceAndCheck := func(first int) {
		if err := client.ProduceSync(t.Context(), kgo.StringRecord("ACCEPT"), kgo.StringRecord("RELEASE"), kgo.StringRecord("REJECT"), kgo.StringRecord("RENEW")).FirstErr(); err != nil {
			t.Fatal(err)
		}
		want := strings.Split(fmt.Sprintf("%d 1 ACCEPT,%d 1 RELEASE,%[2]d 2 RELEASE,%[2]d 3 RELEASE,%d 1 REJECT,%d 1 ACCEPT,%[4]d 1 RENEW", first, first+1, first+2, first+3), ",")
		for mode, output := range outputs {
			var got []string
			for range want {
				select {
				case line := <-output:
					got = append(got, line)
				case <-time.After(integration.ProgramEndsIn):
					t.Fatalf("%s: got only %q, want %q", mode, got, want)
				}
			}
			if slices.Sort(got); !slices.Equal(got, want) {
				t.Fatalf("%s: got %q, want %q", mode, got, want)
			}
		}
	}
	produceAndCheck(0)
	b.Kill(t)
	b.Start(t)
	produceAndCheck(4)
}
