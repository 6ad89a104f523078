package recordtext

import (
	"bufio"
	"context"
	"errors"
	"io"
	"os/signal"
	"syscall"
	"time"
)

// interruptPatience is how long an interrupted tool waits for its output to take a write.
const interruptPatience = time.Second

// outputBufferBytes is large, because each write starts a goroutine and wakes a thread.
const outputBufferBytes = 256 << 10

var errOutputStalled = errors.New("the output takes no more records")

// NewGroupOutput returns the buffered output of a group's member, which must live to commit and to leave its group.
// So a closed pipe is an error, and does not end the process. And once ctx is done, a write that blocks fails.
// A record counts as written only after a Flush has succeeded.
func NewGroupOutput(ctx context.Context, w io.Writer) *bufio.Writer {
	signal.Ignore(syscall.SIGPIPE)
	return NewOutput(ctx, w)
}

// NewOutput returns a buffered output. Once ctx is done, a write that blocks fails.
func NewOutput(ctx context.Context, w io.Writer) *bufio.Writer {
	return bufio.NewWriterSize(writerFunc(func(p []byte) (int, error) {
		var n int
		done := make(chan error, 1)
		go func() {
			var err error
			n, err = w.Write(p)
			done <- err
		}()
		select {
		case err := <-done:
			return n, err
		case <-ctx.Done():
		}
		select {
		case err := <-done:
			return n, err
		case <-time.After(interruptPatience):
			return 0, errOutputStalled // After an error, a bufio.Writer leaves its buffer alone.
		}
	}), outputBufferBytes)
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }
