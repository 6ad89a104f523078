package registry

import (
	"bufio"
	"context"
	"errors"
	"io"
	"iter"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/internal/httpserver"
	"github.com/moldau-broker/moldau/plugin/registry/internal/record"
	"github.com/moldau-broker/moldau/plugin/registry/internal/state"
)

const (
	maxBodyBytes = 1 << 20
	// maxBodyEntries bounds the memory of a decoded body, in which three bytes can be a rule of 170. It has room
	// for the 1,000 references that a schema may have. The schema is one string.
	maxBodyEntries = 10_000
	// maxConnections is higher than at other listeners, because each producer and consumer is a client.
	maxConnections = 1024
	// maxHeaderBytes has room for the largest token of OAUTHBEARER.
	maxHeaderBytes = 64 << 10
	// requestTimeout is below the 15 s after which Confluent's Python client gives up.
	requestTimeout = 14 * time.Second
)

// mediaTypes are the names of JSON that clients use. The first is the default.
var mediaTypes = []string{"application/vnd.schemaregistry.v1+json", "application/vnd.schemaregistry+json", "application/json"}

// serve serves the listener until the returned function is called, which waits for the running requests.
func (r *registry) serve(l *host.HTTPListener) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var handler http.Handler = r
	if l.WrapRegistry != nil {
		handler = l.WrapRegistry(r)
	}
	var serving sync.WaitGroup
	serving.Go(func() {
		_ = httpserver.Serve(ctx, l, handler, httpserver.Options{ // It logs its error.
			Name: "registry", Logger: r.log, MaxConns: maxConnections, MaxHeaderBytes: maxHeaderBytes, Hosts: l.Hosts,
			Refuse: func(w http.ResponseWriter, status int, message string) {
				w.Header().Set("Content-Type", mediaTypes[0])
				r.respond(w, nil, state.Errorf(status, "%s", message))
			},
		})
	})
	return func() {
		cancel()
		serving.Wait()
	}
}

// The answers that writeAnswer does not simply marshal.
type (
	// list is a JSON array. It is written element by element, so that a long one needs no memory.
	list iter.Seq[any]
	// bareText is the text of a schema.
	bareText string
	// noContent has the status 204.
	noContent struct{}
	// encodedAnswer is JSON.
	encodedAnswer []byte
)

// Size estimates the bytes of memory that a cached answer holds. Its key keeps the version, even after a deletion.
func (a encodedAnswer) Size() int { return 500 + cap(a) + len(a) }

// ServeHTTP answers a request to the REST API.
func (r *registry) ServeHTTP(w http.ResponseWriter, req *http.Request) { r.serveRequest(w, req, false) }

func (r *registry) serveRequest(w http.ResponseWriter, req *http.Request, isOwn bool) {
	mediaType, acceptable := chooseMediaType(req.Header.Get("Accept"))
	w.Header().Set("Content-Type", mediaType)
	w.Header().Set("X-Content-Type-Options", "nosniff")
	req.Body = http.MaxBytesReader(w, req.Body, maxBodyBytes)
	if !acceptable {
		r.respond(w, nil, state.Errorf(http.StatusNotAcceptable, "The registry can only respond with %s.", strings.Join(mediaTypes, ", ")))
		return
	}
	ctx := newLazyTimeout(req.Context(), requestTimeout)
	defer ctx.release()
	q := &request{registry: r, ctx: ctx, http: req.WithContext(ctx), query: req.URL.Query(), context: state.DefaultContext, isOwn: isOwn}
	serve, err := q.admit()
	if err == nil && isOwn { // Clients must not hold up the tables, whose threads bound these requests.
		answer, err := serve(q)
		r.respond(w, answer, err)
		return
	}
	if err == nil {
		err = q.serveWithinLimits(w, serve)
	}
	if err != nil {
		r.respond(w, nil, err)
	}
}

// serveWithinLimits bounds the memory of bodies, and of answers that the client does not read. It has written the
// answer unless it returns an error.
func (q *request) serveWithinLimits(w http.ResponseWriter, serve func(*request) (any, error)) (err error) {
	work := func() {
		var answer any
		if answer, err = serve(q); err != nil {
			return
		}
		// The time of q.ctx may be up, but the client must still learn of a change that was made.
		ctx := newLazyTimeout(context.WithoutCancel(q.ctx), readTimeout)
		defer ctx.release()
		if !q.answers.Run(ctx, q.client(), func() { q.respond(w, answer, nil) }) {
			err = state.Errorf(state.TimedOut, "The client does not read its earlier responses. A change may have been made.")
		}
	}
	if !q.hasBody() && !q.query.Has("format") { // The answer shares its memory with the image until it is written.
		work()
	} else if !q.uploads.Run(q.ctx, q.client(), work) {
		return errBusy
	}
	return err
}

func (r *registry) respond(w http.ResponseWriter, answer any, err error) {
	status := http.StatusOK
	if err != nil {
		refusal, ok := errors.AsType[*state.Error](err)
		if !ok {
			refusal, _ = errors.AsType[*state.Error](state.Errorf(state.StoreFailed, "%v", err))
		}
		answer, status = refusal, refusal.Status()
	}
	if status == http.StatusUnauthorized {
		w.Header().Set("WWW-Authenticate", `Basic realm="schema registry"`)
	}
	if _, empty := answer.(noContent); empty {
		status = http.StatusNoContent
	}
	r.metrics.requests.WithLabelValues(strconv.Itoa(status)).Inc()
	w.WriteHeader(status)
	writeAnswer(w, answer)
}

// writeAnswer ignores errors, which mean that the client is gone.
func writeAnswer(w io.Writer, answer any) {
	switch a := answer.(type) {
	case noContent:
	case encodedAnswer:
		_, _ = w.Write(a)
	case bareText:
		_, _ = io.WriteString(w, string(a))
	case list:
		out, separator := bufio.NewWriter(w), ""
		_ = out.WriteByte('[')
		for element := range a {
			_, _ = out.WriteString(separator)
			if _, err := out.Write(record.Marshal(element)); err != nil {
				return
			}
			separator = ","
		}
		_ = out.WriteByte(']')
		_ = out.Flush()
	default:
		_, _ = w.Write(record.Marshal(a))
	}
}

func chooseMediaType(accept string) (mediaType string, acceptable bool) {
	for offer := range strings.SplitSeq(accept, ",") {
		if offer = withoutParameters(offer); slices.Contains(mediaTypes, offer) {
			return offer, true
		}
		acceptable = acceptable || offer == "" || offer == "*/*" || offer == "application/*"
	}
	return mediaTypes[0], acceptable
}

func withoutParameters(mediaType string) string {
	mediaType, _, _ = strings.Cut(mediaType, ";")
	return strings.ToLower(strings.TrimSpace(mediaType))
}

// admit logs the client in, and returns the function of the request's route.
func (q *request) admit() (serve func(*request) (any, error), err error) {
	if q.isOwn {
		q.principal = "this node"
		return q.findRoute()
	}
	// Without a login, any web page could otherwise change the registry on a developer's machine.
	if err := new(http.CrossOriginProtection).Check(q.http); err != nil {
		return nil, state.Errorf(state.Forbidden, "Web pages of other sites may not change the registry.")
	}
	if q.principal, err = q.listener.Authenticate(q.http); errors.Is(err, httpserver.ErrTooManyLogins) {
		return nil, state.Errorf(http.StatusTooManyRequests, "%v.", err)
	} else if err != nil {
		return nil, state.Errorf(http.StatusUnauthorized, "Unauthorized: %v.", err)
	}
	if serve, err = q.findRoute(); err != nil || !q.hasBody() {
		return serve, err
	}
	if t := withoutParameters(q.http.Header.Get("Content-Type")); t != "" && t != "application/octet-stream" && !slices.Contains(mediaTypes, t) {
		return nil, state.Errorf(http.StatusUnsupportedMediaType, "Send the header Content-Type: %s.", mediaTypes[0])
	}
	return serve, nil
}

func (q *request) hasBody() bool {
	return q.http.Method == http.MethodPost || q.http.Method == http.MethodPut
}

var errBusy = state.Errorf(state.TimedOut, "The registry is busy. Nothing was changed.")

// findRoute returns the function for the request, and sets q.context and q.args. http.ServeMux would answer
// in plain text and redirect paths with empty parts, and clients handle neither.
func (q *request) findRoute() (func(*request) (any, error), error) {
	parts := make([]string, 0, 8)                                       // No route is longer.
	for part := range strings.SplitSeq(q.http.URL.EscapedPath(), "/") { // Split first, because a subject may have %2F.
		if part, _ = url.PathUnescape(part); part != "" { // The server has checked the escapes.
			parts = append(parts, part)
		}
	}
	if len(parts) > 2 && parts[0] == "contexts" {
		q.context, parts = contextName(parts[1]), parts[2:]
	}
	if strings.Contains(q.context, ":") { // It would end the context in the subject's name, which no other path could name then.
		return nil, state.Errorf(state.InvalidSubject, "The name of a context cannot have a colon.")
	}
	status := http.StatusNotFound
	for _, route := range routes {
		if args, ok := matchPath(route.path, parts); ok {
			if route.method == q.http.Method || route.method == http.MethodGet && q.http.Method == http.MethodHead {
				q.args = args
				return route.serve, nil
			}
			status = http.StatusMethodNotAllowed
		}
	}
	return nil, state.Errorf(status, "HTTP %d %s", status, http.StatusText(status))
}

// contextName accepts c, .c and :.c: for the context .c.
func contextName(text string) string { return "." + strings.TrimPrefix(strings.Trim(text, ":"), ".") }

// matchPath returns the parts of a path that stand where the pattern has *.
func matchPath(pattern string, parts []string) (args []string, ok bool) {
	for _, part := range parts {
		var want string
		if want, pattern, _ = strings.Cut(pattern, "/"); want == "*" {
			args = append(args, part)
		} else if want != part {
			return nil, false
		}
	}
	return args, pattern == ""
}
