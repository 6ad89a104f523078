package clients

import (
	"bytes"
	"fmt"
	"io"
	"strconv"
	"sync"
)

// appendTestRecordValue appends line number n of the generated test data to dst, without a newline. Each
// line begins with its number, so it is unique and never empty. The lines vary in length. They are
// valid UTF-8, because Apache's console tools decode them as text.
func appendTestRecordValue(dst []byte, n int) []byte {
	const words = "the river Moldau springs in the Šumava, meets the Otava, passes under Prague's bridges\tand ends in the Elbe – "
	dst = fmt.Appendf(dst, "%07d ", n)
	x := uint64(n)*0x9e3779b97f4a7c15 + 1 // Mixes the bits so that neighbouring lines differ.
	x ^= x >> 29
	from := int(x % 40)
	for from > 0 && words[from]&0xc0 == 0x80 {
		from-- // Do not start in the middle of a character.
	}
	for range (x >> 8) % 3 {
		dst = append(dst, words[from:]...)
	}
	return strconv.AppendUint(dst, x, 36)
}

// testLineGenerator is an io.Reader that generates the first n lines of the test data, each with its
// newline.
type testLineGenerator struct {
	n, next int
	rest    []byte

	// gate is the line number at which Read blocks. Read continues when the channel "until" is closed.
	// If that channel is nil, Read never blocks.
	gate  int
	until <-chan struct{}
}

// Read implements io.Reader.
func (r *testLineGenerator) Read(p []byte) (int, error) {
	if len(r.rest) == 0 {
		if r.next == r.n {
			return 0, io.EOF
		}
		if r.until != nil && r.next == r.gate {
			<-r.until
		}
		r.rest = append(appendTestRecordValue(r.rest[:0], r.next), '\n')
		r.next++
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}

// recordDeliveryChecker compares the lines that were read with those that were written. It is safe for
// concurrent use.
type recordDeliveryChecker struct {
	want    int
	ordered bool // Lines must arrive in order, as from a single partition.

	mu struct {
		sync.Mutex
		seen    []bool
		count   int
		scratch []byte
	}
	full chan struct{} // Closed when all lines have arrived.
}

func newRecordDeliveryChecker(want int, ordered bool) *recordDeliveryChecker {
	c := &recordDeliveryChecker{want: want, ordered: ordered, full: make(chan struct{})}
	c.mu.seen = make([]bool, want)
	return c
}

// checkRecord checks a line that a consumer has read, and marks it as received. The line must not
// include its newline. checkRecord returns an error if the line was never written, was read before,
// or is out of order.
func (c *recordDeliveryChecker) checkRecord(line []byte) error {
	head, _, _ := bytes.Cut(line, []byte(" "))
	n, err := strconv.Atoi(string(head))
	if err != nil || n < 0 || n >= c.want {
		return fmt.Errorf("line %q never went in", line)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.scratch = appendTestRecordValue(c.mu.scratch[:0], n)
	switch {
	case !bytes.Equal(line, c.mu.scratch):
		return fmt.Errorf("line %d came out as %q, went in as %q", n, line, c.mu.scratch)
	case c.mu.seen[n]:
		return fmt.Errorf("line %d came out twice", n)
	case c.ordered && n != c.mu.count:
		return fmt.Errorf("line %d came out where line %d belongs", n, c.mu.count)
	}
	c.mu.seen[n] = true
	c.mu.count++
	if c.mu.count == c.want {
		close(c.full)
	}
	return nil
}

// receivedCount returns how many lines have arrived.
func (c *recordDeliveryChecker) receivedCount() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.count
}

// missingRecordsError returns an error that names the missing lines, or nil.
func (c *recordDeliveryChecker) missingRecordsError() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.count == c.want {
		return nil
	}
	var first []int
	for n, seen := range c.mu.seen {
		if !seen && len(first) < 5 {
			first = append(first, n)
		}
	}
	return fmt.Errorf("%d of %d lines lost, the first of them %v", c.want-c.mu.count, c.want, first)
}

// lineSplittingWriter splits the output of a program into lines and passes them to a recordDeliveryChecker. It
// keeps the first error.
type lineSplittingWriter struct {
	to   *recordDeliveryChecker
	rest []byte
	err  error
}

// Write implements io.Writer.
func (w *lineSplittingWriter) Write(p []byte) (int, error) {
	w.rest = append(w.rest, p...)
	for w.err == nil {
		line, rest, ok := bytes.Cut(w.rest, []byte("\n"))
		if !ok {
			break
		}
		w.err = w.to.checkRecord(line)
		w.rest = rest
	}
	return len(p), w.err
}
