package brokertest

import (
	"bytes"
	"strings"
	"sync"
)

// tailLines is how many lines of the log are kept for a failed test.
const tailLines = 400

// logTail keeps the last lines of a log. It is safe for concurrent use.
type logTail struct {
	mu struct {
		sync.Mutex

		lines   []string // A ring buffer once it is full.
		next    int      // The index of the next line.
		dropped int
	}
}

// Write stores p as one log line, because slog handlers write one line per call.
func (l *logTail) Write(p []byte) (int, error) {
	line := string(bytes.TrimRight(p, "\n"))
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.mu.lines) < tailLines {
		l.mu.lines = append(l.mu.lines, line)
		return len(p), nil
	}
	l.mu.lines[l.mu.next] = line
	l.mu.next = (l.mu.next + 1) % tailLines
	l.mu.dropped++
	return len(p), nil
}

// String returns the kept lines, oldest first.
func (l *logTail) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	var b strings.Builder
	if l.mu.dropped > 0 {
		b.WriteString("(older lines are not kept)\n")
	}
	for i := range l.mu.lines {
		b.WriteString(l.mu.lines[(l.mu.next+i)%len(l.mu.lines)])
		b.WriteByte('\n')
	}
	return b.String()
}
