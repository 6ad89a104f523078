package console

import (
	"cmp"
	"errors"
	"net/http"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"github.com/moldau-broker/moldau/plugin/console/internal/ui"
)

// fieldError is an error that one field of a form has caused.
type fieldError struct {
	error

	field string
}

func (e *fieldError) Unwrap() error { return e.error }

func newFieldError(field, format string, args ...any) error {
	return &fieldError{newHTTPError(http.StatusBadRequest, format, args...), field}
}

// blameField returns err as a fieldError if it is one of the given errors of a broker.
func blameField(err error, field string, causes ...*kerr.Error) error {
	for _, cause := range causes {
		if errors.Is(err, cause) {
			return &fieldError{err, field}
		}
	}
	return err
}

// keepFormOnError makes an action show its form again if it fails, with what the user has typed.
func (v *userRequest) keepFormOnError(form ui.Form, parents ...ui.NavLink) {
	ui.Fill(form.Fields, v.request.Form)
	v.page, v.fields = form.AsPage(parents...), form.Fields
}

// renderToolbar returns a ui.Toolbar, in which the error of the page may mark a field.
func (v *userRequest) renderToolbar(submitLabel string, fields ...g.Node) g.Node {
	v.fields = fields
	return ui.Toolbar(submitLabel, fields...)
}

// renderFormUnlessReadOnly returns a form as a dialog, or nil if the console is read-only.
func (v *userRequest) renderFormUnlessReadOnly(form ui.Form) g.Node {
	return g.Iff(v.mayChange, form.AsDialog)
}

// showError puts an error at its field, or above the page. It returns the HTTP status.
func (v *userRequest) showError(err error) (status int) {
	status, message := explainError(err)
	if e, ok := errors.AsType[*fieldError](err); !ok || !ui.Mark(v.fields, e.field, message) {
		v.notices = append(v.notices, ui.NoticeBox(ui.Bad, message))
	}
	return status
}

// newErrorPage returns the page for an error that has no form to show. It leads back to what the request was about.
func (v *userRequest) newErrorPage() ui.Page {
	path, back := v.request.URL.Path, []ui.NavLink{{Label: "Overview", URL: ui.Root}}
	topic := cmp.Or(v.request.PathValue("topic"), v.formValue("topic"))
	isOwnPage := func(url string) bool { return path == strings.Split(url, "?")[0] }
	switch {
	case strings.Contains(path, "group") && !strings.HasPrefix(path, topicsURL), strings.HasSuffix(path, "actions/reset-offsets"):
		back = []ui.NavLink{{Label: "Groups", URL: groupsURL}, {Label: v.formValue("id"), URL: groupURL(v.formValue("id"))}}
	case topic != "" && path != auditURL:
		back = topicParents(topic, "")
	case strings.HasPrefix(path, schemasURL) || v.formValue("subject") != "":
		back = subjectParents(v.formValue("subject"))
	case strings.HasSuffix(path, "-acl"):
		back = []ui.NavLink{{Label: "ACLs", URL: aclsURL}}
	case strings.HasSuffix(path, "-user"):
		back = []ui.NavLink{{Label: "Users", URL: usersURL}}
	}
	back = slices.DeleteFunc(back, func(l ui.NavLink) bool { return l.Label == "" || isOwnPage(l.URL) })
	page := ui.Page{Title: "This page cannot be shown", Parents: back}
	if v.request.Method == http.MethodPost {
		page.Title = "The action did not succeed"
	}
	last := ui.NavLink{Label: "Overview", URL: ui.Root}
	if len(back) > 0 {
		last = back[len(back)-1]
	}
	page.Content = g.Group{h.P(ui.Link("Back to "+last.Label, last.URL))}
	return page
}
