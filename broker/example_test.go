package broker_test

import (
	"context"
	"fmt"
	"os"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/broker"
)

// A program runs a broker, writes a record, and stops the broker.
func Example() {
	dir, err := os.MkdirTemp("", "moldau")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	b, err := broker.New(broker.Config{Dir: dir, Listen: "127.0.0.1:0", Topics: []broker.Topic{{Name: "orders"}}})
	if err != nil {
		panic(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	done := make(chan error)
	go func() { done <- b.Run(ctx) }()
	select {
	case <-b.Ready():
	case err := <-done:
		panic(err)
	}

	client, err := kgo.NewClient(kgo.SeedBrokers(b.Addr().String()))
	if err != nil {
		panic(err)
	}
	record, err := client.ProduceSync(ctx, &kgo.Record{Topic: "orders", Value: []byte("tea")}).First()
	fmt.Println("offset:", record.Offset, "error:", err)
	client.Close()

	stop()
	fmt.Println("stopped, error:", <-done)
	// Output:
	// offset: 0 error: <nil>
	// stopped, error: <nil>
}
