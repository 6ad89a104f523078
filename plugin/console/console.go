// Package console is the web console that a broker serves at the path /console of its HTTP admin
// listener. docs/guide/console.md describes it for users.
//
// The console is a Kafka client. It sends ordinary Kafka requests to a client listener, with the
// credentials of the logged-in user. Therefore ACLs and quotas apply, and the console of any node
// shows the whole cluster. Its requests to the node's schema registry carry the same credentials.
//
// An HTTP request is handled in these steps:
//
//  1. ServeHTTP rejects requests from other machines, unless remote access is configured (access.go).
//     It also rejects forms that other web sites submit.
//  2. runAsAuthenticatedUser finds the session, waits until the concurrency limit admits the request,
//     and gets a Kafka client (session.go) that avoids the brokers that do not answer (outage.go).
//  3. A page function or a form action does the work; newRouter registers both kinds. A page function
//     only reads, and returns a ui.Page. A form action changes the cluster, and returns the URL to
//     show next. If an action fails, its form is shown again (forms.go). A form takes effect once (once.go).
//  4. writePage renders and compresses the HTML document. A search goes on while it does (search.go).
//
// The console does no work before the first HTTP request, and it closes each Kafka client soon after
// its last use. Package records reads topics, and package ui has the HTML components.
package console

import (
	"bufio"
	"cmp"
	"compress/gzip"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"log/slog"
	"mime"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	g "maragu.dev/gomponents"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/internal/httpserver"
	"github.com/moldau-broker/moldau/internal/slots"
	"github.com/moldau-broker/moldau/internal/tagged/auditlog"
	"github.com/moldau-broker/moldau/plugin/console/internal/ui"
	"github.com/moldau-broker/moldau/protocol/config"
)

const (
	// These constants limit the CPU time and memory that the console uses in the broker's process.
	// Downloads and searches have a separate concurrency limit, because they can run for a long
	// time. One user gets half of each limit.
	maxConcurrentPages, maxConcurrentDownloads = 6, 4
	pageTimeout, downloadTimeout               = 30 * time.Second, 10 * time.Minute
	maxFormBytes                               = 4 << 20

	contentSecurityPolicy = "default-src 'none'; style-src 'self'; script-src 'self'; img-src 'self'; connect-src 'self'; " +
		"form-action 'self'; base-uri 'none'; frame-ancestors 'none'"
)

// server is the console of one node. Any goroutine may call it.
type server struct {
	node                    host.Node
	mayChange, showsRecords bool
	password, version       string
	mechanisms              []string // The SASL mechanisms with which users log in.
	router                  func() http.Handler
	pages, downloads        *slots.Pool
	logins                  *httpserver.Logins
	anonymous               session // Used if there is no login.
	sessions                sessionStore
	submissions             submissions
	secret                  string // Signs the receipts of actions.
}

// Plugin returns the web console as a plug-in. It needs moldau.admin.listener, and moldau.console=off turns it off. The
// pages show version as the release of the node.
func Plugin(version string) broker.Plugin {
	return host.Plugin{Name: "console", NewService: func(node host.Node) (host.Service, error) {
		if node.Settings(config.ConsoleMode) == "off" {
			return nil, nil
		}
		return newServer(node, version), nil
	}}
}

// Start implements host.Service.
func (s *server) Start() error {
	s.mechanisms = s.node.SASLMechanisms()
	return nil
}

// Stop implements host.Service. The admin listener waits for running requests, and idle Kafka clients close themselves.
func (s *server) Stop() {}

// Pages implements host.WebPages.
func (s *server) Pages() http.Handler { return s }

// newServer returns the handler for /console and all paths below it.
func newServer(node host.Node, version string) *server {
	s := &server{
		node: node, version: version, secret: rand.Text(), password: node.Settings(config.ConsolePassword),
		mayChange: node.Settings(config.ConsoleMode) == "read-write", showsRecords: node.Settings.Bool(config.ConsoleRecords),
		pages: slots.NewPool(maxConcurrentPages), downloads: slots.NewPool(maxConcurrentDownloads), logins: httpserver.NewLogins("console", node.Logger),
	}
	s.router = sync.OnceValue(s.newRouter)
	return s
}

func (s *server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Security-Policy", contentSecurityPolicy)
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Cross-Origin-Resource-Policy", "same-origin")
	w.Header().Set("Referrer-Policy", "strict-origin")
	w.Header().Set("Cache-Control", "no-store")
	if err := s.checkRemoteAccess(r); err != nil {
		http.Error(w, err.Error(), http.StatusForbidden)
		return
	}
	r.Body = http.MaxBytesReader(w, r.Body, maxFormBytes)
	s.router().ServeHTTP(w, r)
}

// formAction is a console operation that changes the cluster. Its HTML form is posted to
// /console/actions/NAME.
type formAction struct {
	run         func(*userRequest) (nextURL string, err error)
	kind        auditlog.Kind
	doneMessage string
}

func formActionsByName() map[string]formAction {
	return map[string]formAction{
		"create-topic":   {createTopic, auditlog.Change, "The topic was created."},
		"delete-topic":   {deleteTopic, auditlog.Deletion, "The topic was deleted."},
		"add-partitions": {addPartitions, auditlog.Change, "The partitions were added."},
		"set-config":     {setTopicConfig, auditlog.Change, "The setting was changed."},
		"produce":        {produceRecord, auditlog.Change, "The record was written."},
		"send-again":     {sendRecordAgain, auditlog.Change, "The record was written."},
		"clear-topic":    {clearTopic, auditlog.Deletion, "The records were deleted."},
		"register":       {registerSchema, auditlog.Change, "The schema is registered under this subject."},
		"set-level":      {setCompatibilityLevel, auditlog.Change, "The compatibility level was set."},
		"delete-subject": {deleteSubject, auditlog.Deletion, "The subject was deleted."},
		"reset-offsets":  {resetOffsets, auditlog.Change, "The offsets were reset."},
		"delete-group":   {deleteGroup, auditlog.Deletion, "The group was deleted."},
		"create-acl":     {createACL, auditlog.Change, "The ACL was created."},
		"delete-acl":     {deleteACL, auditlog.Change, "The ACL was deleted."},
		"set-user":       {setUserPassword, auditlog.Change, "The password was set."},
		"delete-user":    {deleteUser, auditlog.Deletion, "The user was deleted."},
	}
}

func (s *server) newRouter() http.Handler {
	mux := http.NewServeMux()
	for path, build := range map[string]func(*userRequest) (ui.Page, error){
		"{$}":                          overviewPage,
		"nodes/{node}":                 nodePage,
		"topics":                       topicsPage,
		"topics/{topic}":               recordListPage,
		"topics/{topic}/record":        recordDetailPage,
		"topics/{topic}/partitions":    partitionsPage,
		"topics/{topic}/consumers":     topicConsumersPage,
		"topics/{topic}/configuration": topicConfigPage,
		"groups":                       groupsPage,
		"groups/details":               groupPage, // The id is a query parameter, because it may be "..".
		"groups/reset":                 resetOffsetsPage,
		"topics/{topic}/example":       exampleRecordPage,
		"topics/{topic}/edit":          editRecordPage,
		"schemas":                      subjectsPage,
		"schemas/subject":              subjectPage, // The name is a query parameter, like the id of a group.
		"schemas/compare":              compareVersionsPage,
		"schemas/new":                  newVersionPage,
		"schemas/id":                   schemaByIDPage,
		"tables":                       tablesPage,
		"transactions":                 transactionsPage,
		"clients":                      clientsPage,
		"mirrors":                      mirrorsPage,
		"acls":                         aclsPage,
		"users":                        usersPage,
		"audit":                        auditPage,
		"": func(*userRequest) (ui.Page, error) {
			return ui.Page{}, newHTTPError(http.StatusNotFound, "This page does not exist.")
		},
	} {
		mux.Handle("GET "+ui.Root+path, s.servePage(build))
	}
	for name, a := range formActionsByName() {
		mux.Handle("POST "+formActionURL(name), s.formActionHandler(name, a))
	}
	mux.Handle("POST /console/schemas/new", s.servePage(newVersionPage)) // It changes nothing, but a schema is too long for a URL.
	mux.Handle("GET /console", s.servePage(overviewPage))
	mux.Handle("GET /console/topics/{topic}/export", s.serveDownload(exportRecords))
	mux.Handle("GET /console/topics/{topic}/download", s.serveDownload(downloadRecordPart))
	mux.HandleFunc("GET /console/assets/{name}", serveAsset)
	mux.HandleFunc("POST /console/login", s.serveLogin)
	mux.HandleFunc("POST /console/logout", s.serveLogout)
	return http.NewCrossOriginProtection().Handler(mux)
}

// runAsAuthenticatedUser authenticates an HTTP request and then calls work with a Kafka client for
// that user. If authentication or work fails, it writes the login page or an error page and returns
// nil.
func (s *server) runAsAuthenticatedUser(w http.ResponseWriter, r *http.Request, limit *slots.Pool, timeout time.Duration, work func(*userRequest) error) *userRequest {
	ctx, cancel := context.WithTimeout(r.Context(), timeout)
	defer cancel()
	user, err := s.authenticate(ctx, r)
	if err != nil {
		s.writeLoginPage(w, r, r.URL.RequestURI(), err)
		return nil
	}
	v := &userRequest{server: s, ctx: ctx, request: r, user: user}
	err = runInSlot(ctx, limit, cmp.Or(user.name, slots.ClientOf(r.RemoteAddr)), func() error {
		if err := parseForm(r); err != nil {
			return err
		}
		return v.runWithKafka(limit == s.pages, func() error { return work(v) })
	})
	switch {
	case err == nil:
		return v
	case s.usesSASL() && client.IsLoginError(err): // The password has changed since the login.
		s.sessions.remove(s.sessionToken(r))
		s.writeLoginPage(w, r, r.URL.RequestURI(), errNotLoggedIn)
	default:
		status := v.showError(err)
		if v.page.Title == "" {
			v.page = v.newErrorPage()
		}
		v.writePage(w, status)
	}
	return nil
}

func (s *server) servePage(build func(*userRequest) (ui.Page, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		v := s.runAsAuthenticatedUser(w, r, s.pages, pageTimeout, func(v *userRequest) (err error) {
			if a, ok := formActionsByName()[s.actionOfReceipt(v.formValue("done"), time.Now())]; ok {
				v.notices = append(v.notices, ui.NoticeBox(ui.Good, a.doneMessage))
			}
			v.page, err = build(v)
			return err
		})
		if v != nil {
			v.writePage(w, http.StatusOK)
		}
	}
}

func (s *server) formActionHandler(name string, a formAction) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		// The second click of a double click cancels the first request. The action must still end, so that its outcome is known.
		r = r.WithContext(context.WithoutCancel(r.Context()))
		s.runAsAuthenticatedUser(w, r, s.pages, pageTimeout, func(v *userRequest) error {
			if !s.mayChange {
				return newHTTPError(http.StatusForbidden, readOnlyMessage)
			}
			next, err := s.submissions.runOnce(v, func() (string, error) {
				next, err := a.run(v)
				if errors.Is(err, errOutdatedPreview) {
					return next, nil
				} else if err != nil {
					return "", explainUnknownOutcome(err)
				}
				v.auditAction(name)
				s.node.Logger.Info("a console user changed the cluster", slog.String("action", name), slog.String("target", v.formatActionParamsForLog()),
					slog.String("user", v.user.name), slog.String("client", r.RemoteAddr))
				return setQueryParams(next, "done", s.newReceipt(name, time.Now())), nil
			})
			if err == nil {
				http.Redirect(w, r, next, http.StatusSeeOther)
			}
			return err
		})
	}
}

// fileDownload is a file whose content is generated while it is streamed to the browser.
type fileDownload struct {
	fileName string
	write    func(io.Writer) error
}

func (s *server) serveDownload(prepare func(*userRequest) (fileDownload, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		s.runAsAuthenticatedUser(w, r, s.downloads, downloadTimeout, func(v *userRequest) error {
			file, err := prepare(v)
			if err != nil {
				return err
			}
			_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(downloadTimeout)) // If this fails, the HTTP server's write timeout applies.
			sent := &downloadWriter{w: w, fileName: file.fileName}
			out := bufio.NewWriter(sent) // It holds back the heading of a CSV file until there are records.
			err = file.write(out)
			switch {
			case err == nil:
				sent.begin()
				_ = out.Flush() // The client is gone.
			case sent.hasBegun:
				s.node.Logger.Warn("a console download failed", slog.String("file", file.fileName), slog.Any("err", err))
				panic(http.ErrAbortHandler) // Break the connection, so that the partial file does not look complete.
			}
			return err
		})
	}
}

// downloadWriter sends the headers of a download with its first bytes. Until then, an error can still get a page.
type downloadWriter struct {
	w        http.ResponseWriter
	fileName string
	hasBegun bool
}

func (d *downloadWriter) begin() {
	if !d.hasBegun {
		d.hasBegun = true
		d.w.Header().Set("Content-Type", "application/octet-stream")
		d.w.Header().Set("Content-Disposition", `attachment; filename="`+d.fileName+`"`)
	}
}

func (d *downloadWriter) Write(p []byte) (int, error) {
	d.begin()
	return d.w.Write(p)
}

func serveAsset(w http.ResponseWriter, r *http.Request) {
	content, mediaType := ui.LookupAsset(r.PathValue("name"))
	if content == "" {
		http.NotFound(w, r)
		return
	}
	w.Header().Set("Cache-Control", "max-age=31536000, immutable")
	writeCompressedResponse(w, r, http.StatusOK, mediaType, g.Raw(content))
}

const htmlMediaType = "text/html; charset=utf-8"

// writeCompressedResponse sends a response, with gzip if the client accepts it. It ignores write errors, which
// mean that the client is gone.
func writeCompressedResponse(w http.ResponseWriter, r *http.Request, status int, mediaType string, body g.Node) {
	out := beginResponse(w, r, status, mediaType)
	_ = body.Render(out)
	out.finish()
}

// responseBody buffers and compresses the body of a response.
type responseBody struct {
	*bufio.Writer

	compressor *gzip.Writer // Nil if the client does not accept gzip.
	control    *http.ResponseController
}

func beginResponse(w http.ResponseWriter, r *http.Request, status int, mediaType string) *responseBody {
	w.Header().Set("Content-Type", mediaType)
	w.Header().Set("Vary", "Accept-Encoding")
	out := &responseBody{Writer: bufio.NewWriter(w), control: http.NewResponseController(w)}
	if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		w.Header().Set("Content-Encoding", "gzip")
		out.compressor = gzip.NewWriter(w)
		out.Reset(out.compressor)
	}
	w.WriteHeader(status)
	return out
}

// sendNow sends what was written so far. It fails if the client is gone, or reads nothing for downloadTimeout.
func (out *responseBody) sendNow() error {
	_ = out.control.SetWriteDeadline(time.Now().Add(downloadTimeout)) // If this fails, the HTTP server's write timeout applies.
	err := out.Flush()
	if err == nil && out.compressor != nil {
		err = out.compressor.Flush()
	}
	return cmp.Or(err, out.control.Flush())
}

func (out *responseBody) finish() {
	if _ = out.Flush(); out.compressor != nil {
		_ = out.compressor.Close()
	}
}

// runInSlot calls work as soon as the pool has a slot for the client.
func runInSlot(ctx context.Context, pool *slots.Pool, client string, work func() error) (err error) {
	if !pool.Run(ctx, client, func() { err = work() }) {
		return newHTTPError(http.StatusServiceUnavailable, "The console is busy. Try again later.")
	}
	return err
}

// verbatimFields are the fields of forms in which a space at the beginning or the end has a meaning.
var verbatimFields = []string{"key", "value", "password", "schema", "previewed", "id"}

// parseForm fills r.Form, and trims what the user has typed. The parameters of the URL stay as they are, because they name
// things that exist. It refuses a body that is too large. It also refuses what only a script can send: fields that
// are not UTF-8, and another media type, which ParseForm takes for an empty form.
func parseForm(r *http.Request) error {
	const formType = "application/x-www-form-urlencoded"
	if mediaType, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type")); r.Method == http.MethodPost && r.ContentLength != 0 && mediaType != formType {
		return newHTTPError(http.StatusUnsupportedMediaType, "Nothing was changed. Send the form as %s.", formType)
	}
	err := r.ParseForm()
	if _, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return newHTTPError(http.StatusRequestEntityTooLarge, "A form has at most %d MiB. Use the command line for more.", maxFormBytes>>20)
	} else if err != nil {
		return newHTTPError(http.StatusBadRequest, "The form cannot be read: %v.", err)
	}
	for name, values := range r.PostForm {
		if slices.ContainsFunc(values, func(value string) bool { return !utf8.ValidString(value) }) {
			return newHTTPError(http.StatusBadRequest, "The field %q is not valid UTF-8.", name)
		}
		if !slices.Contains(verbatimFields, name) {
			r.Form[name][0] = strings.TrimSpace(r.Form[name][0]) // The values of the body come before those of the URL.
		}
	}
	return nil
}
