package brokertest_test

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/broker/brokertest"
)

// A test starts a broker, lets the code under test write to it, and looks at what was written.
func ExampleStart() {
	t := new(testing.T) // Stands for the parameter of the test function.

	mb := brokertest.Start(t, brokertest.Topic("orders", 1))
	client, err := kgo.NewClient(kgo.SeedBrokers(mb.Addrs()...))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	if err := client.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte("tea")}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	if got := mb.Records("orders"); len(got) != 1 {
		t.Errorf("got %d records, want 1", len(got))
	}
}
