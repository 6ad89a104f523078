// Command moldau-bench measures a Kafka broker's CPU usage, memory usage, throughput and
// latency. It works with any broker that speaks the Kafka protocol.
//
// The exit code is 0 if everything was measured, else 1.
package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/moldau-broker/moldau/cmd/moldau-bench/internal/bench"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := bench.NewRootCommand().ExecuteContext(ctx)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "moldau-bench:", err)
		os.Exit(1)
	}
}
