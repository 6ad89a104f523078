package ui

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"
)

// Sparkline renders a small line chart. values must be ordered oldest first, and they are spaced
// evenly along the horizontal axis. The vertical axis begins at zero. Sparkline returns nil if there
// are fewer than two values.
func Sparkline(values []float64, period string, format func(float64) FormattedNumber) g.Node {
	if len(values) < 2 {
		return nil
	}
	peak := slices.Max(values)
	var points strings.Builder
	for i, v := range values {
		fmt.Fprintf(&points, "%.1f,%.1f ", 100*float64(i)/float64(len(values)-1), 98-90*v/max(peak, 1e-9))
	}
	return g.Group{
		h.SVG(h.Class("sparkline"), g.Attr("viewBox", "0 0 100 100"), g.Attr("preserveAspectRatio", "none"), h.Aria("hidden", "true"),
			g.El("polygon", g.Attr("points", points.String()+"100,100 0,100")),
			g.El("polyline", g.Attr("points", points.String())),
		),
		h.Small(MutedText(period), MutedText("peak "+string(format(peak)))),
	}
}

// InlineBarChart renders a count next to a horizontal bar. The length of the bar shows value as a
// fraction of largest, which is the largest count in the table column.
func InlineBarChart(value, largest int64) g.Node {
	return h.Span(h.Class("bar"),
		h.Progress(h.Value(strconv.FormatInt(value, 10)), h.Max(strconv.FormatInt(max(largest, 1), 10)), h.Aria("hidden", "true")),
		g.Text(string(FormatCount(value))),
	)
}
