package console

import (
	"errors"
	"net/http"

	"github.com/twmb/franz-go/pkg/kerr"
	g "maragu.dev/gomponents"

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
