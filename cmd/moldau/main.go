// Command moldau is a Kafka broker in one binary.
//
// `moldau serve` runs the broker. This package reads flags, settings files and signals,
// and sets the exit code. The broker itself is package broker.
//
// The line below repeats one of go.mod, which `go install` with a version ignores.
//
//go:debug x509negativeserial=1
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/moldau-broker/moldau/cmd/moldau/internal/cli"
	"github.com/moldau-broker/moldau/cmd/moldau/internal/environment"
	_ "github.com/moldau-broker/moldau/internal/roots/mozilla" // The container images have no root certificates.
)

func main() {
	os.Exit(run(os.Args))
}

// run runs a command line and returns the exit code. Package cli lists the exit codes. If the program
// was started under the name of a Kafka tool, such as kafka-topics, run runs that tool.
func run(argv []string) int {
	environment.TrimVariables()
	ctx, stop := signal.NotifyContext(context.Background(), stopSignals()...)
	defer stop()
	if name, args, ok := parseKafkaToolInvocation(argv); ok {
		return runKafkaTool(ctx, name, args)
	}
	cmd, args := commandForProgram(argv)
	cmd.SetArgs(args)
	if err := cmd.ExecuteContext(ctx); err != nil {
		if write, ok := errors.AsType[*os.PathError](err); ok && errors.Is(write, syscall.EPIPE) {
			return 128 + int(syscall.SIGPIPE) // As if that signal had ended it, which is usual and silent after `| head`.
		}
		fmt.Fprintln(os.Stderr, "moldau:", err)
		return cli.ExitCode(err)
	}
	return 0
}

// stopSignals returns the signals that stop the program cleanly.
func stopSignals() []os.Signal {
	// A handler for SIGHUP would undo nohup, which starts the program with that signal ignored.
	if signal.Ignored(syscall.SIGHUP) {
		return []os.Signal{os.Interrupt, syscall.SIGTERM}
	}
	return []os.Signal{os.Interrupt, syscall.SIGTERM, syscall.SIGHUP}
}
