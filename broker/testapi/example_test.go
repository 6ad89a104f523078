package testapi_test

import (
	"context"
	"fmt"
	"net/http"
	"strings"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/testapi"
)

// A program serves a test cluster, and a test in any language creates a topic in it over HTTP.
func ExampleStart() {
	server, err := testapi.Start(testapi.Config{Broker: broker.Config{
		Listen: "127.0.0.1:0", Settings: map[string]string{"moldau.admin.listener": "127.0.0.1:0"},
	}})
	if err != nil {
		panic(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	done := make(chan error)
	go func() { done <- server.Serve(ctx) }()

	url := "http://" + server.Addr().String() + testapi.BasePath + "/topics"
	resp, err := http.Post(url, "application/json", strings.NewReader(`{"name": "orders", "records": [{"value": "tea"}]}`))
	if err != nil {
		panic(err)
	}
	resp.Body.Close()
	fmt.Println(resp.Status) // Kafka clients find the topic at server.BrokerAddrs().

	stop()
	fmt.Println("stopped, error:", <-done)
	// Output:
	// 200 OK
	// stopped, error: <nil>
}
