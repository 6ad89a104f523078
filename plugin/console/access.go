package console

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/internal/httpserver"
	"github.com/moldau-broker/moldau/plugin/console/internal/ui"
	"github.com/moldau-broker/moldau/protocol/config"
)

const (
	maxLoginFormBytes = 32 << 10
	// maxUnsentFormBytes lets a form fit into the login form, in which each of its bytes may take three.
	maxUnsentFormBytes = 10 << 10

	readOnlyMessage = "This console is read-only. Set " + config.ConsoleMode + "=read-write to allow changes."
)

var (
	errNotLoggedIn      = errors.New("not logged in")
	errWrongCredentials = &httpError{http.StatusUnauthorized, "The user name or password is incorrect."}
)

func (s *server) usesSASL() bool   { return len(s.mechanisms) > 0 }
func (s *server) needsLogin() bool { return s.usesSASL() || s.password != "" }

// checkRemoteAccess refuses requests from other machines, unless remote access is configured.
// Remote access always requires a login. The admin listener has checked the host name.
func (s *server) checkRemoteAccess(r *http.Request) error {
	allowed, remedy := s.password != "", config.ConsolePassword+" (the variable MOLDAU_CONSOLE_PASSWORD)"
	if s.usesSASL() {
		allowed, remedy = s.node.Settings.Bool(config.ConsoleRemote), config.ConsoleRemote+"=true"
	}
	if allowed || httpserver.IsLocalRequest(r) {
		return nil
	}
	return newHTTPError(http.StatusForbidden, "The console is available only at localhost on the broker's machine. To "+
		"use it from another machine, through a proxy or from outside a container, set %s.", remedy)
}

// authenticate returns the session of a request. Browsers send a cookie, and scripts may use basic authentication.
func (s *server) authenticate(ctx context.Context, r *http.Request) (*session, error) {
	if !s.needsLogin() {
		return &s.anonymous, nil
	}
	if user := s.sessions.find(s.sessionToken(r), time.Now()); user != nil && user.credentialVersion == s.node.Metadata().CredentialVersion(user.name) {
		httpserver.MarkAuthenticated(r)
		return user, nil
	}
	if name, password, ok := r.BasicAuth(); ok {
		return s.logIn(ctx, r, name, password)
	}
	return nil, errNotLoggedIn
}

// logIn checks a user's name and password, and returns a session.
func (s *server) logIn(ctx context.Context, r *http.Request, name, password string) (user *session, err error) {
	if !s.usesSASL() {
		name = "console" // Its own password has no user, and failures without a name are not counted.
	}
	err = s.logins.Try(ctx, r.RemoteAddr, name, func() (err error) {
		user, err = s.checkCredentials(ctx, name, password)
		return err
	})
	if errors.Is(err, httpserver.ErrTooManyLogins) || errors.Is(err, errWrongCredentials) {
		s.node.Audit(host.NewAuditEntry(r, s.node.Metadata().PrincipalOf(name)).AsFailedLogin(err))
	}
	if errors.Is(err, httpserver.ErrTooManyLogins) {
		return nil, newHTTPError(http.StatusTooManyRequests, "Too many failed login attempts. Wait ten seconds.")
	}
	if err == nil {
		httpserver.MarkAuthenticated(r)
	}
	return user, err
}

func (s *server) checkCredentials(ctx context.Context, name, password string) (*session, error) {
	if !s.usesSASL() {
		given, wanted := sha256.Sum256([]byte(password)), sha256.Sum256([]byte(s.password))
		if subtle.ConstantTimeCompare(given[:], wanted[:]) == 0 {
			return nil, errWrongCredentials
		}
		return &session{}, nil
	}
	if name == "" || password == "" {
		return nil, errWrongCredentials
	}
	failure := newHTTPError(http.StatusUnauthorized, "The console needs a listener with SCRAM or PLAIN. Name one in %s.", config.ConsoleListener)
	// Try each mechanism, because a user may have a password for only one of them.
	auth := scram.Auth{User: name, Pass: password}
	for _, mechanism := range []sasl.Mechanism{auth.AsSha512Mechanism(), auth.AsSha256Mechanism(), plain.Auth{User: name, Pass: password}.AsMechanism()} {
		if !slices.Contains(s.mechanisms, mechanism.Name()) {
			continue
		}
		user := &session{name: name, password: password, mechanism: mechanism, credentialVersion: s.node.Metadata().CredentialVersion(name)}
		err := user.runWithClient(s.node, func(cl *client.Client) error {
			_, err := cl.Raw.SeedBrokers()[0].Request(ctx, kmsg.NewPtrApiVersionsRequest()) // Only this node surely answers.
			return err
		})
		if !errors.Is(err, kerr.SaslAuthenticationFailed) {
			return user, err
		}
		failure = errWrongCredentials
	}
	return nil, failure
}

func (s *server) serveLogin(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), pageTimeout)
	defer cancel()
	r.Body = http.MaxBytesReader(w, r.Body, maxLoginFormBytes)
	next := r.PostFormValue("next")
	// After the login, redirect only to a page of the console. Backslashes are rejected because
	// browsers treat them as slashes.
	if !strings.HasPrefix(next, ui.Root) || strings.Contains(next, "/..") || strings.Contains(next, `\`) {
		next = ui.Root
	}
	user, err := s.logIn(ctx, r, r.PostFormValue("user"), r.PostFormValue("password"))
	if err != nil {
		s.writeLoginPage(w, r, next, err)
		return
	}
	s.setSessionCookie(w, r, s.sessions.add(user, time.Now()), 0)
	switch unsent, _ := url.ParseQuery(r.PostFormValue("unsent")); { // The console has encoded it.
	case len(unsent) > 0:
		writeCompressedResponse(w, r, http.StatusOK, htmlMediaType, ui.HTMLDocument(newUnsentFormPage(next, unsent), nil, nil))
	case strings.HasPrefix(next, formActionURL("")):
		http.Redirect(w, r, ui.Root, http.StatusSeeOther)
	default:
		http.Redirect(w, r, next, http.StatusSeeOther)
	}
}

// unsentForm returns the encoded fields of a form that has arrived after its session had ended, so that the user can send
// it after the login. It returns "" for a form that is too large for that, or that has a password.
func unsentForm(w http.ResponseWriter, r *http.Request) string {
	if r.URL.Path == ui.Root+"login" {
		return r.PostFormValue("unsent") // An earlier login page has kept it.
	}
	r.Body = http.MaxBytesReader(w, r.Body, maxUnsentFormBytes) // The sender has not authenticated.
	if r.ParseForm() != nil || r.PostForm.Has("password") || len(r.PostForm.Encode()) > maxUnsentFormBytes {
		return ""
	}
	return r.PostForm.Encode()
}

// newUnsentFormPage shows the fields of unsentForm, and lets the user send them.
func newUnsentFormPage(action string, fields url.Values) ui.Page {
	path, query, _ := strings.Cut(action, "?")
	shown, _ := url.ParseQuery(query) // The action ignores invalid parameters, too.
	table, hidden := ui.NewTable("Fields", "", "Field", "Value"), g.Group{}
	for name := range fields {
		if name != ui.FormID {
			shown.Set(name, fields.Get(name))
			hidden = append(hidden, ui.HiddenInput(name, fields.Get(name)))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(shown)) {
		table.AddRow(name, shown.Get(name))
	}
	return ui.Page{Title: "Send the form now?", Content: g.Group{
		ui.MutedText("Your form " + strings.TrimPrefix(path, formActionURL("")) + " was not sent, because your session had ended."), table,
		ui.PostForm(action, hidden, h.Div(h.Class("actions"), ui.ButtonLink("Discard", ui.Root), ui.SubmitButton("Send"))),
	}}
}

func (s *server) serveLogout(w http.ResponseWriter, r *http.Request) {
	s.sessions.remove(s.sessionToken(r))
	s.setSessionCookie(w, r, "", -1)
	http.Redirect(w, r, ui.Root, http.StatusSeeOther)
}

// sessionCookieName returns the name of the session cookie. The name contains the node id, because browsers
// share cookies between all ports of a host, and several nodes may run on one host.
func (s *server) sessionCookieName() string { return fmt.Sprintf("moldau-console-%d", s.node.ID) }

func (s *server) sessionToken(r *http.Request) string {
	if cookie, err := r.Cookie(s.sessionCookieName()); err == nil {
		return cookie.Value
	}
	return ""
}

func (s *server) setSessionCookie(w http.ResponseWriter, r *http.Request, token string, maxAgeSeconds int) {
	http.SetCookie(w, &http.Cookie{
		Name: s.sessionCookieName(), Value: token, Path: "/console", MaxAge: maxAgeSeconds, HttpOnly: true, SameSite: http.SameSiteLaxMode,
		Secure: strings.HasPrefix(r.Header.Get("Origin"), "https:"), // A proxy has added TLS.
	})
}

func (s *server) writeLoginPage(w http.ResponseWriter, r *http.Request, next string, reason error) {
	status, failure := explainError(reason)
	if status != http.StatusTooManyRequests {
		status = http.StatusUnauthorized
	}
	unsent, advice := unsentForm(w, r), "Log in, and fill in the form again."
	if unsent != "" {
		advice = "Log in to send your form."
	}
	page := ui.Page{Title: "Log in", Content: g.Group{
		g.If(r.Method == http.MethodPost && errors.Is(reason, errNotLoggedIn), ui.NoticeBox(ui.Warning, "Nothing was changed, because your session has ended. "+advice)),
		g.If(!errors.Is(reason, errNotLoggedIn), ui.NoticeBox(ui.Bad, failure)),
		ui.PostForm(ui.Root+"login", h.Class("card stacked"), ui.HiddenInput("next", next), g.If(unsent != "", ui.HiddenInput("unsent", unsent)),
			g.If(s.usesSASL(), g.Group{
				ui.MutedText("Use your Kafka credentials. The console shows what your ACLs allow."),
				ui.Input("User", "user", "", h.Required(), h.AutoFocus(), h.AutoComplete("username")),
			}),
			ui.Input("Password", "password", "", h.Type("password"), h.Required(), g.If(!s.usesSASL(), h.AutoFocus()), h.AutoComplete("current-password")),
			ui.SubmitButton("Log in"),
		),
	}}
	writeCompressedResponse(w, r, status, htmlMediaType, ui.HTMLDocument(page, nil, nil))
}
