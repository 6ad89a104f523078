package testapi

import (
	"log/slog"
	"slices"
	"strings"
	"sync"
)

// maxLogLines is enough for the report of a failed test.
const maxLogLines = 50

// logTail keeps the last lines of a cluster's log, so that a test need not read the output of the process. It is
// safe for concurrent use.
type logTail struct {
	mu struct {
		sync.Mutex

		lines []string // Oldest first.
	}
}

// tee returns a logger that writes to log, and from the level INFO on also to the tail.
func (t *logTail) tee(log *slog.Logger) *slog.Logger {
	return slog.New(slog.NewMultiHandler(log.Handler(), slog.NewTextHandler(t, nil)))
}

// Write implements io.Writer. slog calls it once for each line.
func (t *logTail) Write(line []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.mu.lines) == maxLogLines {
		t.mu.lines = slices.Delete(t.mu.lines, 0, 1)
	}
	t.mu.lines = append(t.mu.lines, strings.TrimSuffix(string(line), "\n"))
	return len(line), nil
}

type logOutput struct {
	Lines []string `json:"lines" doc:"The last 50 lines, oldest first. Their text can change in any release."`
}

func (c operationContext) readLog(emptyPayload) (logOutput, error) {
	t := c.cluster.log
	t.mu.Lock()
	defer t.mu.Unlock()
	return logOutput{append([]string{}, t.mu.lines...)}, nil
}
