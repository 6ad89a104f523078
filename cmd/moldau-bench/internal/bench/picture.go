package bench

import (
	"fmt"
	"html"
	"math"
	"slices"
	"strings"
)

// Dimensions of the chart, in pixels.
const (
	labelWidth = 250
	plotWidth  = 560
	barHeight  = 9
	rowGap     = 10
	topMargin  = 74
	sideMargin = 20
)

// colours maps each broker to its colour in the chart. People with red-green colour blindness can
// distinguish these colours.
var colours = map[string]string{
	nameOurs:   "#0072b2",
	nameHeader: "#56b4e9",
	nameKfake:  "#e69f00",
	nameApache: "#999999",
}

// chartAxis is a logarithmic scale.
type chartAxis struct{ low, high float64 }

// valueToX returns the horizontal position of a value, in pixels from the left edge of the plot.
func (a chartAxis) valueToX(v float64) float64 {
	v = min(max(v, a.low), a.high)
	return plotWidth * math.Log2(v/a.low) / math.Log2(a.high/a.low)
}

// newChartAxis returns a logarithmic axis for the given ratios. Its lower and upper limits are powers
// of two.
func newChartAxis(ratios []float64) chartAxis {
	a := chartAxis{0.5, 4}
	for _, r := range ratios {
		for r > a.high {
			a.high *= 2
		}
		for r < a.low && a.low > 1.0/16 {
			a.low /= 2
		}
	}
	return a
}

// chartBar is one bar of the chart. It shows a broker's cost divided by the cost of MinimalServer,
// the benchmark's reference server.
type chartBar struct {
	name  string
	ratio float64
}

// chartBarsForRow returns the bars of one workload, one per broker. It skips a broker if the ratio of
// its cost to MinimalServer's cost is unknown.
func (f comparisonResults) chartBarsForRow(r workloadReportRow) []chartBar {
	var found []chartBar
	for _, name := range f.peers {
		if x, known := r.ratioToMinimalServer(name); known && name != nameMinimalServer {
			found = append(found, chartBar{name, x})
		}
	}
	return found
}

// renderSVGChart draws a bar chart of each broker's cost relative to MinimalServer. Each bar
// starts at the ratio 1.
func (f comparisonResults) renderSVGChart() string {
	var all []float64
	height := topMargin
	f.rows = slices.DeleteFunc(slices.Clone(f.rows), func(r workloadReportRow) bool { return slices.Contains(r.except, nameMinimalServer) })
	for _, r := range f.rows {
		for _, b := range f.chartBarsForRow(r) {
			all = append(all, b.ratio)
		}
		height += chartRowHeight(len(f.chartBarsForRow(r)))
	}
	a := newChartAxis(all)
	bottom := height
	var b strings.Builder
	fmt.Fprintf(&b, `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" font-family="Helvetica,Arial,sans-serif" font-size="11">`+"\n",
		labelWidth+plotWidth+2*sideMargin+30, bottom+30)
	b.WriteString(`<rect width="100%" height="100%" fill="#ffffff"/>` + "\n")
	fmt.Fprintf(&b, `<text x="%d" y="22" font-size="15" font-weight="bold">CPU for the same work, as a multiple of the floor</text>`+"\n", sideMargin)
	fmt.Fprintf(&b, `<text x="%d" y="38" fill="#555">less is better; end to end: p99 latency; logarithmic; %s</text>`+"\n",
		sideMargin, f.machine.when.Format("2006-01-02"))
	f.drawLegend(&b)
	a.draw(&b, bottom)
	y := topMargin
	for _, r := range f.rows {
		bars, top := f.chartBarsForRow(r), y
		middle := y + len(bars)*barHeight/2 + 4
		fmt.Fprintf(&b, `<text x="%d" y="%d" text-anchor="end">%s</text>`+"\n", sideMargin+labelWidth-8, middle, html.EscapeString(r.name))
		for _, one := range bars {
			a.drawBar(&b, top, one)
			top += barHeight
		}
		y += chartRowHeight(len(bars))
	}
	b.WriteString("</svg>\n")
	return b.String()
}

// chartRowHeight returns the height in pixels of a chart row with the given number of bars. A row is
// always high enough for its label.
func chartRowHeight(bars int) int { return max(bars*barHeight, 12) + rowGap }

func (f comparisonResults) drawLegend(b *strings.Builder) {
	x := sideMargin + labelWidth
	for _, name := range f.peers {
		colour, ok := colours[name]
		if !ok {
			continue
		}
		fmt.Fprintf(b, `<rect x="%d" y="47" width="10" height="10" fill="%s"/><text x="%d" y="56">%s</text>`+"\n",
			x, colour, x+14, html.EscapeString(name))
		x += 30 + 6*len(name)
	}
}

// draw draws the lines of the axis.
func (a chartAxis) draw(b *strings.Builder, bottom int) {
	for v := a.low; v <= a.high; v *= 2 {
		x := sideMargin + labelWidth + a.valueToX(v)
		colour, text := "#dddddd", fmt.Sprintf("%g", v)
		if v == 1 {
			colour, text = "#000000", "floor"
		}
		fmt.Fprintf(b, `<line x1="%.1f" x2="%.1f" y1="%d" y2="%d" stroke="%s"/>`, x, x, topMargin-6, bottom, colour)
		fmt.Fprintf(b, `<text x="%.1f" y="%d" text-anchor="middle" fill="#555">%s</text>`+"\n", x, bottom+14, text)
	}
}

// drawBar draws one horizontal bar. The bar starts at the axis value 1 and ends at the measured
// ratio.
func (a chartAxis) drawBar(b *strings.Builder, y int, one chartBar) {
	from, to := a.valueToX(1), a.valueToX(one.ratio)
	left := sideMargin + labelWidth + min(from, to)
	right := sideMargin + labelWidth + max(from, to)
	fmt.Fprintf(b, `<rect x="%.1f" y="%d" width="%.1f" height="%d" fill="%s"/>`,
		left, y, max(right-left, 1), barHeight-1, colours[one.name])
	fmt.Fprintf(b, `<text x="%.1f" y="%d" font-size="8" fill="#333">%.2f</text>`+"\n", right+3, y+barHeight-2, one.ratio)
}
