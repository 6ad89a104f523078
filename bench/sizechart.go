package bench

import (
	"fmt"
	"html"
	"slices"
	"strings"
)

// stepCosts has the CPU time of one step for a partition, at each size.
type stepCosts struct {
	step   string
	micros []float64
}

// renderSizeChart draws a panel for each step, with its CPU time for a partition against the number of partitions. A level
// line means that the cost grows in proportion.
func renderSizeChart(sizes []int, costs []stepCosts) string {
	const columns, width, height, top = 4, 230, 170, 50
	const left, plotWidth, plotTop, plotHeight = 20, 180, 24, 110 // Inside a panel.
	var b strings.Builder
	fmt.Fprintf(&b, `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" font-family="Helvetica,Arial,sans-serif" font-size="11">`+"\n",
		columns*width, top+(len(costs)+columns-1)/columns*height)
	b.WriteString(`<rect width="100%" height="100%" fill="#ffffff"/>
<text x="20" y="22" font-size="15" font-weight="bold">CPU of a node for a partition, in µs, against the number of partitions</text>
<text x="20" y="38" fill="#555">the dashed line is the target: 1.5 times the cost at the first size</text>
`)
	for i, c := range costs {
		target := 1.5 * c.micros[0]
		x := func(size int) int { return left + plotWidth*size/slices.Max(sizes) }
		y := func(micros float64) int {
			return plotTop + plotHeight - int(plotHeight*micros/(1.15*max(target, slices.Max(c.micros), 1)))
		}
		fmt.Fprintf(&b, `<g transform="translate(%d,%d)"><text x="%d" y="14" font-weight="bold">%s</text>`, i%columns*width, top+i/columns*height, left, html.EscapeString(c.step))
		fmt.Fprintf(&b, `<path d="M%d %dv%dh%d" fill="none" stroke="#555"/>`, left, plotTop, plotHeight, plotWidth)
		fmt.Fprintf(&b, `<path d="M%d %dh%d" stroke="#e69f00" stroke-dasharray="4"/>`, left, y(target), plotWidth)
		var points strings.Builder
		for j, micros := range c.micros {
			at := x(sizes[j])
			fmt.Fprintf(&points, "%d,%d ", at, y(micros))
			fmt.Fprintf(&b, `<circle cx="%d" cy="%d" r="3" fill="#0072b2"/><text x="%[1]d" y="%[3]d" text-anchor="middle">%.0f</text>`, at, y(micros), y(micros)-6, micros)
			fmt.Fprintf(&b, `<text x="%d" y="%d" text-anchor="middle" fill="#555">%d</text>`, at, plotTop+plotHeight+14, sizes[j])
		}
		fmt.Fprintf(&b, `<polyline points="%s" fill="none" stroke="#0072b2" stroke-width="2"/></g>`+"\n", points.String())
	}
	b.WriteString("</svg>\n")
	return b.String()
}
