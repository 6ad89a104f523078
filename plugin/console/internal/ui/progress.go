package ui

import (
	"fmt"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"
)

// Progress is the state of work that goes on while the browser loads the page.
type Progress struct {
	Done        float64 // From 0 to 1.
	Text        string
	ContinueURL string // Where the work goes on from this state. Empty if nothing is left.
	IsFinal     bool
}

// ProgressBar shows the newest ProgressUpdate of the page, and a button that stops the loading. A page may have
// one. It needs the script, so the page must also end with its result as plain text.
func ProgressBar() g.Node {
	return h.Div(h.ID("progress"), h.Class("card needs-script"),
		h.Progress(h.Max("1"), h.Value("0"), h.Aria("label", "Progress")), h.Span(),
		h.Button(h.ID("stop"), g.Text("Stop")), h.A(h.Class("button"), g.Attr("hidden"), g.Text("Continue")))
}

// ProgressUpdate is invisible, and may stand between the rows of a table. It has only attributes, because the
// script may see an element before its content has arrived.
func ProgressUpdate(p Progress) g.Node {
	return h.Template(h.Data("done", fmt.Sprintf("%.3f", p.Done)), h.Data("text", p.Text), h.Data("next", p.ContinueURL), g.If(p.IsFinal, h.Data("final", "true")))
}
