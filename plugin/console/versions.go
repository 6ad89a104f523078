package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"github.com/moldau-broker/moldau/internal/client/schemas"
	"github.com/moldau-broker/moldau/internal/schema"
	"github.com/moldau-broker/moldau/plugin/console/internal/ui"
)

func compareURL(subject string, older, newer int) string {
	return setQueryParams(schemasURL+"/compare", "subject", subject, "old", strconv.Itoa(older), "new", strconv.Itoa(newer))
}

// compareVersionsPage shows the difference between two versions, and whether each can read the other's records.
func compareVersionsPage(v *userRequest) (ui.Page, error) {
	subject := v.formValue("subject")
	var choices []string
	_ = v.withRegistry(func(ctx context.Context, registry *schemas.Client) error { // The next request meets the same error.
		numbers, err := registry.Versions(ctx, subject, false)
		for _, n := range numbers {
			choices = append(choices, strconv.Itoa(n))
		}
		return err
	})
	versionInput := func(label, name string) g.Node { return ui.Select(label, name, v.formValue(name), choices...) }
	page := ui.Page{Title: "Compare versions", Parents: subjectParents(subject), Content: g.Group{
		v.renderToolbar("Compare", ui.HiddenInput("subject", subject), versionInput("Old", "old"), versionInput("New", "new")),
	}}
	var versions [2]schemas.Version
	var parsed [2]*schema.Schema
	for i, field := range []string{"old", "new"} {
		number, err := v.parseIntParam(field, 32)
		if err == nil {
			err = v.withRegistry(func(ctx context.Context, registry *schemas.Client) (err error) {
				if versions[i], err = registry.Version(ctx, subject, int(number)); err != nil {
					return err
				}
				parsed[i], err = registry.Parse(ctx, versions[i])
				v.warnIfLoadFailed(fmt.Sprintf("The fields of version %d", versions[i].Version), err)
				return nil
			})
		}
		if err != nil {
			return page, &fieldError{err, field}
		}
	}
	if parsed[0] != nil && parsed[1] != nil {
		older, newer := versions[0].Version, versions[1].Version
		page.Content = append(page.Content,
			renderVerdict("backward", newer, older, schema.Compare(parsed[0], parsed[1], schema.CompareOptions{Direction: schema.Backward})),
			renderVerdict("forward", older, newer, schema.Compare(parsed[0], parsed[1], schema.CompareOptions{Direction: schema.Forward})))
	}
	page.Content = append(page.Content, ui.Section("Difference", renderSchemaDiff(versions[0], versions[1])))
	return page, nil
}

func renderVerdict(direction string, reader, writer int, problems []schema.Problem) g.Node {
	if len(problems) == 0 {
		return ui.NoticeBox(ui.Good, fmt.Sprintf("They are %s compatible: version %d can read the records of version %d.", direction, reader, writer))
	}
	var reasons []string
	for _, p := range problems {
		reasons = append(reasons, p.String())
	}
	return ui.NoticeWithList(ui.Bad, fmt.Sprintf("They are not %s compatible: version %d may fail to read the records of version %d.", direction, reader, writer), reasons)
}

func formatReferences(references []schema.Reference) string {
	var lines strings.Builder
	for _, r := range references {
		fmt.Fprintf(&lines, "%s=%s@%d\n", r.Name, r.Subject, r.Version)
	}
	return lines.String()
}

func renderSchemaDiff(older, newer schemas.Version) g.Node {
	text := func(s schemas.Version) string { return formatReferences(s.References) + readableSchema(s) }
	return ui.Diff(text(older), text(newer))
}

// newVersionPage has the form for a new schema. If the form is posted to this page, it shows whether the subject
// would accept the schema, and changes nothing.
func newVersionPage(v *userRequest) (ui.Page, error) {
	if v.request.Method == http.MethodPost {
		v.showSchemaForm(v.request.Form)
		err := v.withRegistry(v.checkTypedSchema)
		return v.page, err
	}
	values := url.Values{}
	err := v.withRegistry(func(ctx context.Context, registry *schemas.Client) error {
		if v.formValue("subject") == "" {
			return nil
		}
		newest, err := registry.Version(ctx, v.formValue("subject"), schemas.Latest)
		values = url.Values{
			"subject": {v.formValue("subject")}, "type": {string(newest.Source().Type)}, "schema": {readableSchema(newest)}, "references": {formatReferences(newest.References)},
		}
		return err
	})
	if err == nil {
		v.showSchemaForm(values)
	}
	return v.page, err
}

func (v *userRequest) showSchemaForm(values url.Values) {
	v.fields = g.Group{
		ui.Input("Subject", "subject", "", h.Required(), h.Placeholder("orders-value")), ui.Select("Type", "type", "", schema.Avro, schema.Protobuf, schema.JSON),
		ui.TextArea("Schema", "schema", ""), ui.TextArea("References, one per line", "references", "name=subject@version"),
	}
	ui.Fill(v.fields, values)
	v.page = ui.Page{Title: "New version", Parents: []ui.NavLink{schemasLink}, Content: g.Group{
		ui.PostForm(schemasURL+"/new", h.Class("card stacked"), v.fields, h.Div(h.Class("actions"), h.Button(g.Text("Check")),
			g.If(v.mayChangeSchemas(), h.Button(h.Class("primary"), h.FormAction(formActionURL("register")), g.Text("Register"))))),
	}}
}

func (v *userRequest) parseTypedSchema() (schemas.Version, error) {
	typed := schemas.Version{Type: schema.Type(v.formValue("type")), Schema: strings.ReplaceAll(v.formValue("schema"), "\r\n", "\n")}
	if strings.TrimSpace(typed.Schema) == "" { // A registry takes that for the newest version.
		return typed, newFieldError("schema", "The schema is empty.")
	}
	pairs, err := v.parseNameValueLines("references")
	for _, pair := range pairs {
		at := strings.LastIndex(pair[1], "@")
		version, err := strconv.Atoi(pair[1][at+1:])
		if at < 1 || err != nil {
			return typed, newFieldError("references", "Write %q as subject@version.", pair[1])
		}
		typed.References = append(typed.References, schema.Reference{Name: pair[0], Subject: pair[1][:at], Version: version})
	}
	return typed, err
}

// checkTypedSchema adds the registry's verdict on the form's schema to the page, and the difference to the
// newest version.
func (v *userRequest) checkTypedSchema(ctx context.Context, registry *schemas.Client) error {
	subject := v.formValue("subject")
	typed, err := v.parseTypedSchema()
	if err != nil {
		return err
	}
	// Parse it here too, because a registry calls an invalid schema incompatible.
	typed.Subject = subject
	parsed, err := registry.ParseNew(ctx, typed)
	if _, isNetwork := errors.AsType[*url.Error](err); isNetwork || schemas.StatusOf(err) >= 500 {
		return err
	} else if schemas.StatusOf(err) != 0 {
		return newFieldError("references", "%v", err)
	} else if err != nil {
		return newFieldError("schema", "The schema is not valid: %v", err)
	}
	newest, err := registry.Version(ctx, subject, schemas.Latest)
	if schemas.StatusOf(err) == http.StatusNotFound {
		v.notices = append(v.notices, ui.NoticeBox(ui.Good, "This would be the first version of the subject. Nothing has changed yet."))
		return nil
	} else if err != nil {
		return err
	}
	isCompatible, reasons, err := registry.Check(ctx, subject, 0, typed)
	if err != nil {
		return err
	}
	level, _ := registry.Compatibility(ctx, subject) // The user may lack the right.
	verdict := ui.NoticeBox(ui.Good, "The subject would accept this schema. Nothing has changed yet.")
	if !isCompatible {
		verdict = ui.NoticeWithList(ui.Bad, fmt.Sprintf("This schema is not compatible under %s.", cmp.Or(level, "the level of the subject")), reasons)
	}
	typed.Schema, v.notices = parsed.Text(), append(v.notices, verdict)
	v.page.Content = append(v.page.Content, ui.Section(fmt.Sprintf("Changes from version %d", newest.Version), renderSchemaDiff(newest, typed)))
	return nil
}

func registerSchema(v *userRequest) (string, error) {
	subject := v.formValue("subject")
	v.showSchemaForm(v.request.Form)
	var registered schemas.Version
	err := v.changeSchemas(func(ctx context.Context, registry *schemas.Client) error {
		typed, err := v.parseTypedSchema()
		if err != nil {
			return err
		}
		switch registered, err = registry.Register(ctx, subject, typed, false); schemas.StatusOf(err) {
		case http.StatusConflict:
			_ = v.checkTypedSchema(ctx, registry) // It only adds the reasons.
			return &fieldError{newHTTPError(http.StatusConflict, "The schema was not registered, because it is not compatible."), "schema"}
		case http.StatusUnprocessableEntity:
			return newFieldError("schema", "%v", err)
		}
		return err
	})
	return subjectURL(subject, registered.Version), err
}
