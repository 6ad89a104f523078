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
	"io"
	"os"
	"os/signal"
	"sync/atomic"
	"syscall"

	"github.com/moldau-broker/moldau/cmd/moldau/internal/cli"
	"github.com/moldau-broker/moldau/cmd/moldau/internal/environment"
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
	out := &checkedOutput{file: os.Stdout}
	code := runWithOutput(ctx, argv, out)
	if err := out.failure.Load(); err != nil && code == 0 {
		fmt.Fprintln(os.Stderr, "moldau: the output is incomplete:", *err)
		return cli.ExitFailed
	}
	return code
}

// checkedOutput remembers the first write that has failed, so that a command need not check each one. Any goroutine may use it.
type checkedOutput struct {
	file    *os.File
	failure atomic.Pointer[error]
}

func (o *checkedOutput) Write(p []byte) (int, error) {
	n, err := o.file.Write(p)
	if err != nil {
		o.failure.CompareAndSwap(nil, new(err))
	}
	return n, err
}

// Stat lets commands recognize a terminal.
func (o *checkedOutput) Stat() (os.FileInfo, error) { return o.file.Stat() }

func runWithOutput(ctx context.Context, argv []string, out io.Writer) int {
	if name, args, ok := parseKafkaToolInvocation(argv); ok {
		return runKafkaTool(ctx, name, args, out)
	}
	cmd, args := commandForProgram(argv)
	cmd.SetArgs(args)
	cmd.SetOut(out)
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
