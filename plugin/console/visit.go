package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/client/schemas"
	"github.com/moldau-broker/moldau/plugin/console/internal/ui"
	"github.com/moldau-broker/moldau/protocol/config"
)

const rowsPerPage = 50

// userRequest is one request of an authenticated user. Only the request's goroutine may use it.
type userRequest struct {
	*server

	ctx     context.Context
	request *http.Request
	user    *session
	kafka   *client.Client
	page    ui.Page       // After an error it may hold a form, so that the user can correct the input.
	notices g.Group       // Shown above the page.
	fields  g.Group       // The fields of the page that an error may name.
	body    *responseBody // Set when the page is being written.
	brokers brokerStates
	schemas *schemas.Client // Set by the first call of registry.
	// offsetsFailed is set after an offset lookup has failed. Later lookups are skipped, because each
	// would wait for the same unavailable broker.
	offsetsFailed bool
}

// formValue returns a query parameter or a form field.
func (v *userRequest) formValue(name string) string { return v.request.Form.Get(name) }

// parseIntParam parses a request parameter as a non-negative integer of the given bit size. It
// returns -1 if the parameter is empty.
func (v *userRequest) parseIntParam(name string, bits int) (int64, error) {
	if v.formValue(name) == "" {
		return -1, nil
	}
	n, err := strconv.ParseInt(v.formValue(name), 10, bits)
	if err != nil || n < 0 {
		return 0, newFieldError(name, "%q is not a valid number for %s.", v.formValue(name), name)
	}
	return n, nil
}

// formatActionParamsForLog returns text for the log that names what a user's action changes. It leaves out
// passwords, records and values of settings.
func (v *userRequest) formatActionParamsForLog() string {
	var parts []string
	for _, name := range []string{"topic", "target", "subject", "id", "user", "setting", "principal", "permission", "operation", "type", "name"} {
		if v.formValue(name) != "" {
			parts = append(parts, fmt.Sprintf("%s=%.300q", name, v.formValue(name)))
		}
	}
	return strings.Join(parts, " ")
}

// warnIfLoadFailed adds a warning to the page if err is not nil. The warning says that the named part
// of the page could not be loaded. Authorization errors cause no warning. Neither do brokers that do not
// answer, because the page already names them.
func (v *userRequest) warnIfLoadFailed(part string, err error) {
	if err != nil && !isAuthorizationError(err) && !errors.Is(err, errSilentBroker) {
		v.notices = append(v.notices, ui.NoticeBox(ui.Warning, fmt.Sprintf("%s could not be loaded: %v", part, err)))
	}
}

// addActionColumnUnlessReadOnly adds a column for buttons, unless the console is read-only.
func (v *userRequest) addActionColumnUnlessReadOnly(columns ...string) []string {
	if v.mayChange {
		return append(columns, "Action")
	}
	return columns
}

// setQueryParams returns the URL address with the given query parameters set. pairs is a list of the
// form name, value, name, value. An empty value removes that parameter.
func setQueryParams(address string, pairs ...string) string {
	path, rawQuery, _ := strings.Cut(address, "?")
	query, _ := url.ParseQuery(rawQuery) // Invalid parameters are dropped.
	for pair := range slices.Chunk(pairs, 2) {
		if query.Del(pair[0]); pair[1] != "" {
			query.Set(pair[0], pair[1])
		}
	}
	return strings.TrimSuffix(path+"?"+query.Encode(), "?")
}

// currentURL returns the URL of the current page with the given query parameters changed. pairs is a
// list of the form name, value, name, value.
func (v *userRequest) currentURL(pairs ...string) string {
	return setQueryParams(v.request.URL.RequestURI(), append(pairs, "done", "")...)
}

func formActionURL(name string, pairs ...string) string {
	return setQueryParams(ui.Root+"actions/"+name, pairs...)
}

func (v *userRequest) renderSearchBar(label string, moreFields ...g.Node) g.Node {
	return ui.Toolbar("Search", ui.Input(label, "search", v.formValue("search"), h.Type("search"), h.Placeholder("Press / to search")), g.Group(moreFields),
		g.If(v.formValue("sort") != "", ui.HiddenInput("sort", v.formValue("sort"))))
}

// addSortLinks lets the user sort a table by its first column, or by one of the others. The parameter "sort" is
// then empty, or the name of that column in lower case.
func (v *userRequest) addSortLinks(table *ui.Table, first string, others ...string) {
	table.SetSortLink(first, v.currentURL("sort", "", "page", ""), v.formValue("sort") == "")
	for _, column := range others {
		name := strings.ToLower(column)
		table.SetSortLink(column, v.currentURL("sort", name, "page", ""), v.formValue("sort") == name)
	}
}

// sortLargestFirst keeps the order of equal items. Items whose number is nil come last.
func sortLargestFirst[T any](items []T, number func(T) *int64) {
	type entry struct {
		item   T
		number int64
	}
	entries := make([]entry, len(items))
	for i, item := range items {
		entries[i] = entry{item, *cmp.Or(number(item), new(int64(-1)))}
	}
	client.SortBy(entries, func(e entry) int64 { return -e.number })
	for i, e := range entries {
		items[i] = e.item
	}
}

// filterAndSortByName returns the items whose name contains the request parameter "search", sorted by name.
// It modifies the items slice in place.
func filterAndSortByName[T any](v *userRequest, items []T, name func(T) string) []T {
	wanted := strings.ToLower(strings.TrimSpace(v.formValue("search")))
	items = slices.DeleteFunc(items, func(item T) bool { return !strings.Contains(strings.ToLower(name(item)), wanted) })
	client.SortBy(items, name)
	return items
}

// paginate returns the items of the requested page, and links to the previous and next pages.
func paginate[T any](v *userRequest, items []T) (shown []T, links g.Node) {
	if len(items) <= rowsPerPage {
		return items, nil
	}
	page, _ := strconv.Atoi(v.formValue("page")) // An invalid number means the first page.
	page = min(max(page, 1), (len(items)-1)/rowsPerPage+1)
	start, end := (page-1)*rowsPerPage, min(page*rowsPerPage, len(items))
	return items[start:end], ui.Footer(fmt.Sprintf("%s–%s of %s", ui.FormatCount(start+1), ui.FormatCount(end), ui.FormatCount(len(items))),
		g.If(start > 0, ui.ButtonLink("Previous", v.currentURL("page", strconv.Itoa(page-1)))),
		g.If(end < len(items), ui.ButtonLink("Next", v.currentURL("page", strconv.Itoa(page+1)))),
	)
}

func (v *userRequest) writePage(w http.ResponseWriter, status int) {
	sections := []ui.NavLink{
		{Label: "Overview", URL: ui.Root, IconPath: "M3 12h4l3-8 4 16 3-8h4"},
		{Label: "Topics", URL: topicsURL, IconPath: "M12 3l9 5-9 5-9-5zM3 12l9 5 9-5M3 16l9 5 9-5"},
		{Label: "Groups", URL: groupsURL, IconPath: "M9 3h6v6H9zM3 16h6v5H3zM15 16h6v5h-6zM12 9v3M6 16v-4h12v4"},
		{Label: "Clients", URL: clientsURL, IconPath: "M4 5h16v11H4zM9 20h6M12 16v4"},
		{Label: "Schemas", URL: schemasURL, IconPath: "M9 4C5 4 8 11 4 12c4 1 1 8 5 8M15 4c4 0 1 7 5 8-4 1-1 8-5 8"},
		{Label: "Tables", URL: ui.Root + "tables", IconPath: "M3 5h18v14H3zM3 10h18M10 10v9"},
		{Label: "Transactions", URL: transactionsURL, IconPath: "M4 8h16l-4-4M20 16H4l4 4"},
		{Label: "Mirrors", URL: ui.Root + "mirrors", IconPath: "M9 9h12v12H9zM15 9V3H3v12h6"},
		{Label: "ACLs", URL: aclsURL, IconPath: "M12 3l8 3v6c0 5-4 8-8 9-4-1-8-4-8-9V6zM9 12l2 2 4-4"},
		{Label: "Users", URL: usersURL, IconPath: "M12 4a4 4 0 1 0 0 8 4 4 0 0 0 0-8M4 21c1-7 15-7 16 0"},
		{Label: "Audit log", URL: auditURL, IconPath: "M6 3h12v18H6zM9 8h6M9 12h6M9 16h3"},
	}
	path := v.request.URL.Path
	if len(v.page.Parents) > 0 { // A refused form has the URL of its action.
		path = v.page.Parents[0].URL
	}
	current := slices.IndexFunc(sections[1:], func(l ui.NavLink) bool { return strings.HasPrefix(path, l.URL) })
	sections[current+1].Current = true
	if v.page.Notices = v.notices; !v.mayChange {
		v.page.Content = append(v.page.Content, ui.MutedText(readOnlyMessage))
	}
	w.Header().Set("X-Accel-Buffering", "no") // Otherwise nginx holds back the progress of a search.
	v.body = beginResponse(w, v.request, status, htmlMediaType)
	defer v.body.finish()
	// An error means that the client is gone.
	_ = ui.HTMLDocument(v.page, sections, g.Group{
		g.If(v.needsLogin(), ui.PostForm(ui.Root+"logout", h.Strong(ui.TruncatedText(v.user.name)), h.Button(h.Class("quiet"), g.Text("Log out")))),
		ui.Badge(ui.Neutral, v.node.Settings(config.ConsoleMode)), h.Small(g.Textf("Moldau %s, node %d", v.version, v.node.ID)),
	}).Render(v.body)
}

// httpError is an error with an HTTP status and a message for the user.
type httpError struct {
	status  int
	message string
}

func (r *httpError) Error() string { return r.message }

func newHTTPError(status int, format string, args ...any) error {
	return &httpError{status, fmt.Sprintf(format, args...)}
}

func isAuthorizationError(err error) bool {
	known, ok := errors.AsType[*kerr.Error](err)
	return ok && strings.HasSuffix(known.Message, "_AUTHORIZATION_FAILED")
}

// convertPartialFailureToWarning handles the error of a request to several brokers. If only some of them failed,
// it adds a warning to the page and returns nil. It returns any other error.
func (v *userRequest) convertPartialFailureToWarning(part string, err error) error {
	shards, ok := errors.AsType[*kadm.ShardErrors](err)
	if !ok {
		return err
	}
	if shards.AllFailed {
		return shards.Errs[0].Err
	}
	for _, shard := range shards.Errs {
		v.warnIfLoadFailed(part, shard.Err)
	}
	return nil
}

// explainError returns the HTTP status and the message for an error.
func explainError(err error) (status int, message string) {
	status, message = http.StatusServiceUnavailable, "The request to the cluster failed: "+err.Error()
	own, isOwn := errors.AsType[*httpError](err)
	fromKafka, isFromKafka := errors.AsType[*kerr.Error](err)
	_, isRegistryFailure := errors.AsType[*registryFailure](err)
	switch {
	case isOwn:
		status, message = own.status, own.message
	case isAuthorizationError(err):
		status, message = http.StatusForbidden, "Your ACLs do not allow this ("+fromKafka.Message+")."
	case errors.Is(err, kerr.UnknownTopicOrPartition):
		status, message = http.StatusNotFound, "This topic or partition does not exist."
	case errors.Is(err, kerr.GroupIDNotFound):
		status, message = http.StatusNotFound, "This group does not exist."
	case errors.Is(err, kerr.NonEmptyGroup), errors.Is(err, kerr.UnknownMemberID):
		status, message = http.StatusConflict, activeGroupMessage
	case isRegistryFailure:
		message = "The schema registry is unavailable: " + err.Error()
	case errors.Is(err, context.DeadlineExceeded):
		message = "The cluster did not respond in time."
	case client.IsTLSError(err):
		message += ". The console has no client certificate. If the listener requires one, name a listener with SASL in " + config.ConsoleListener + "."
	case isFromKafka && !fromKafka.Retriable:
		status, message = http.StatusBadRequest, err.Error()
	}
	return status, message
}
