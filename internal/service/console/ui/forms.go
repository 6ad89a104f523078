package ui

import (
	"fmt"
	"hash/crc32"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"
)

// Input is a labeled text field.
func Input(label, name, value string, attributes ...g.Node) g.Node {
	return h.Label(h.Span(g.Text(label)), h.Input(h.Name(name), h.Value(value), g.Attr("spellcheck", "false"), g.Attr("autocapitalize", "off"), g.Group(attributes)))
}

// TextArea is a labeled field for several lines.
func TextArea(label, name, placeholder string) g.Node {
	return h.Label(h.Span(g.Text(label)), h.Textarea(h.Name(name), h.Rows("4"), h.Placeholder(placeholder), g.Attr("spellcheck", "false")))
}

// Select renders a drop-down list with a label. The value of each option is also its visible text.
func Select[T ~string](label, name string, selected T, options ...T) g.Node {
	return h.Label(h.Span(g.Text(label)), h.Select(h.Name(name), g.Map(options, func(option T) g.Node {
		return h.Option(g.If(option == selected, h.Selected()), g.Text(string(option)))
	})))
}

// HiddenInput is a field that the user does not see.
func HiddenInput(name, value string) g.Node {
	return h.Input(h.Type("hidden"), h.Name(name), h.Value(value))
}

// Toolbar is a form that reloads the page with other query parameters.
func Toolbar(submitLabel string, fields ...g.Node) g.Node {
	return h.Form(h.Class("toolbar"), g.Group(fields), h.Button(g.Text(submitLabel)))
}

// PostForm renders a form that is submitted to url with HTTP POST. Use it for actions that change
// state.
func PostForm(url string, content ...g.Node) g.Node {
	return h.Form(h.Method("post"), h.Action(url), g.Group(content))
}

// SubmitButton is the main button of a form.
func SubmitButton(label string) g.Node { return h.Button(h.Class("primary"), g.Text(label)) }

// Dialog renders a button that opens a form in a pop-up, without JavaScript. Pass the color Bad for a
// destructive action. Each dialog on a page must have a different url, because the dialog's HTML id
// is derived from it.
func Dialog(tone StatusColor, label, url string, fields ...g.Node) g.Node {
	id := fmt.Sprintf("dialog-%x", crc32.ChecksumIEEE([]byte(url)))
	toggle := g.Group{h.Type("button"), g.Attr("popovertarget", id)}
	return g.Group{
		h.Button(toggle, g.If(tone == Bad, h.Class("danger")), g.Text(label)),
		h.Div(h.ID(id), g.Attr("popover"), h.Role("dialog"), h.Aria("label", label), g.If(tone == Bad, h.Class("destructive")),
			PostForm(url, h.Class("stacked"), h.H2(g.Text(label)), g.Group(fields), h.Div(h.Class("actions"), h.Button(toggle, g.Text("Cancel")), SubmitButton(label))),
		),
	}
}
