package cli

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/internal/operator"
	"github.com/moldau-broker/moldau/internal/units"
)

const (
	barWidth = 24
	// logInterval is the time between two bars in a file or a pipe, where each takes a new line.
	logInterval = 10 * time.Second
	// stallTime is how long the bytes that remain may fail to shrink before the user is told.
	stallTime = time.Minute
)

// progressBar shows the progress of moves. On a terminal, it redraws its line.
type progressBar struct {
	w          io.Writer
	isTerminal bool
	line       string // The newest bar. It is empty if a newer text stands below it.
	printed    string
	printedAt  time.Time

	leastLeft int64 // The fewest bytes that were left so far.
	shrankAt  time.Time
}

func newProgressBar(w io.Writer) *progressBar {
	return &progressBar{w: w, isTerminal: isTerminal(w)}
}

func (b *progressBar) update(p operator.Progress) {
	if left := p.Bytes - p.Copied; b.shrankAt.IsZero() || left < b.leastLeft {
		b.leastLeft, b.shrankAt = left, time.Now()
	} else if time.Since(b.shrankAt) > stallTime {
		b.shrankAt = time.Time{}
		b.printLine("the reassignments have made no progress for a minute; if producers write faster than --throttle, raise it")
	}
	b.draw(p, "partitions")
}

// draw shows the bar. unit names what p.Moves counts.
func (b *progressBar) draw(p operator.Progress, unit string) {
	// Each partition counts as a mebibyte more, so that the bar also moves for empty ones.
	part := float64(p.Copied+int64(p.Done)<<20) / float64(max(p.Bytes+int64(p.Moves)<<20, 1))
	b.show(part, fmt.Sprintf("%d of %d %s, %s of %s", p.Done, p.Moves, unit, units.FormatBytes(p.Copied), units.FormatBytes(p.Bytes)))
}

// show shows a bar of which a part, from 0 to 1, is full, and a text beside it.
func (b *progressBar) show(part float64, text string) {
	full := int(part * barWidth)
	b.line = fmt.Sprintf("[%s%s] %3.0f%%  %s", strings.Repeat("#", full), strings.Repeat(".", barWidth-full), 100*part, text)
	if b.isTerminal {
		fmt.Fprintf(b.w, "\r%-*s", len(b.printed), b.line)
		b.printed = b.line
	} else if time.Since(b.printedAt) >= logInterval {
		fmt.Fprintln(b.w, b.line)
		b.printed, b.printedAt = b.line, time.Now()
	}
}

// printLine prints a text below the bar.
func (b *progressBar) printLine(text string) {
	b.close()
	fmt.Fprintln(b.w, text)
}

// close leaves the newest bar on a line of its own.
func (b *progressBar) close() {
	switch {
	case b.line == "":
	case b.isTerminal:
		fmt.Fprintln(b.w)
	case b.line != b.printed:
		fmt.Fprintln(b.w, b.line)
	}
	b.line = ""
}
