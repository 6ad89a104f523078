package ui

import (
	"crypto/rand"
	"fmt"
	"hash/crc32"
	"io"
	"net/url"
	"strconv"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"
)

// field is a control of a form, with its label. Fill and Mark change it before it is rendered.
type field struct {
	label, name, value string
	control            func(value string) g.Node // Returns the element, which has the field's attributes.
	isSecret           bool
	problem            string
}

func (f *field) attributes() g.Node {
	return g.Group{h.Name(f.name), g.If(f.problem != "", g.Group{h.Aria("invalid", "true"), h.Aria("describedby", "problem"), h.AutoFocus()})}
}

// Render implements gomponents.Node.
func (f *field) Render(w io.Writer) error {
	return g.Group{
		h.Label(h.Span(g.Text(f.label)), f.control(f.value)),
		g.If(f.problem != "", h.P(h.ID("problem"), h.Role("alert"), TruncatedText(f.problem))),
	}.Render(w)
}

func eachField(nodes []g.Node, visit func(*field)) {
	for _, node := range nodes {
		switch node := node.(type) {
		case *field:
			visit(node)
		case g.Group:
			eachField(node, visit)
		}
	}
}

// Fill gives fields the values that the user has sent, except for passwords.
func Fill(fields []g.Node, values url.Values) {
	eachField(fields, func(f *field) {
		if values.Has(f.name) && !f.isSecret {
			f.value = values.Get(f.name)
		}
	})
}

// Mark shows a problem at the field with this name, and gives it the focus. It returns false if there is no
// such field. A page may have one mark.
func Mark(fields []g.Node, name, problem string) (found bool) {
	eachField(fields, func(f *field) {
		if f.name == name {
			f.problem, found = problem, true
		}
	})
	return found
}

// Input is a labeled text field.
func Input(label, name, value string, attributes ...g.Node) g.Node {
	f := &field{label: label, name: name, value: value, isSecret: name == "password"}
	f.control = func(value string) g.Node {
		return h.Input(f.attributes(), h.Value(value), g.Attr("spellcheck", "false"), g.Attr("autocapitalize", "off"), g.Group(attributes))
	}
	return f
}

// TextArea is a labeled field for several lines.
func TextArea(label, name, placeholder string) g.Node {
	f := &field{label: label, name: name}
	f.control = func(value string) g.Node {
		rows := min(max(strings.Count(value, "\n")+1, 4), 20)
		// Browsers drop a line break at the beginning. So this one keeps the value whole.
		return h.Textarea(f.attributes(), h.Rows(strconv.Itoa(rows)), h.Placeholder(placeholder), g.Attr("spellcheck", "false"), g.Text("\n"+value))
	}
	return f
}

// Select renders a drop-down list with a label. The value of each option is also its visible text.
func Select[T ~string](label, name string, selected T, options ...T) g.Node {
	f := &field{label: label, name: name, value: string(selected)}
	f.control = func(value string) g.Node {
		return h.Select(f.attributes(), g.Map(options, func(option T) g.Node {
			return h.Option(g.If(string(option) == value, h.Selected()), g.Text(string(option)))
		}))
	}
	return f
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
	return h.Form(h.Method("post"), h.Action(url), g.Group(content), HiddenInput(FormID, rand.Text()))
}

// FormID is the name of a field that differs in each rendering of a form. The console recognizes a repeated submission by it.
const FormID = "form-id"

// SubmitButton is the main button of a form.
func SubmitButton(label string) g.Node { return h.Button(h.Class("primary"), g.Text(label)) }

// Form is a form that changes something. It is shown as a dialog. If its input is refused, it is shown on a
// page of its own.
type Form struct {
	Tone       StatusColor // Bad for a destructive action.
	Label, URL string
	Fields     g.Group
}

// AsDialog renders a button that opens the form in a modal dialog, which takes the focus and keeps it. It needs no
// JavaScript. Each dialog on a page must have a different URL, because the dialog's HTML id is derived from it.
func (f Form) AsDialog() g.Node {
	id := fmt.Sprintf("dialog-%x", crc32.ChecksumIEEE([]byte(f.URL)))
	command := func(name string) g.Node {
		return g.Group{h.Type("button"), g.Attr("commandfor", id), g.Attr("command", name)}
	}
	return g.Group{
		h.Button(command("show-modal"), g.If(f.Tone == Bad, h.Class("danger")), g.Text(f.Label)),
		h.Dialog(h.ID(id), h.Aria("label", f.Label), g.If(f.Tone == Bad, h.Class("destructive")),
			PostForm(f.URL, h.Class("stacked"), h.H2(g.Text(f.Label)), f.Fields,
				h.Div(h.Class("actions"), h.Button(command("close"), g.Text("Cancel")), SubmitButton(f.Label))),
		),
	}
}

// AsPage returns a page with only the form. Cancel leads to the last of the parents.
func (f Form) AsPage(parents ...NavLink) Page {
	class := "card stacked"
	if f.Tone == Bad {
		class += " destructive"
	}
	return Page{Title: f.Label, Parents: parents, Content: g.Group{
		PostForm(f.URL, h.Class(class), f.Fields, h.Div(h.Class("actions"), ButtonLink("Cancel", parents[len(parents)-1].URL), SubmitButton(f.Label))),
	}}
}

// CopyButton copies the text at a URL to the clipboard.
func CopyButton(label, url string) g.Node {
	return h.Button(h.Type("button"), h.Class("needs-script"), h.Data("copy", url), g.Text(label))
}
