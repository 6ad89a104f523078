package registry

import (
	"bufio"
	"context"
	"errors"
	"io"
	"iter"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/internal/service/registry/record"
	"github.com/moldau-broker/moldau/internal/service/registry/state"
)

const (
	maxBodyBytes = 1 << 20
	// maxConnections keeps HTTP clients from taking the file descriptors that the broker needs for its logs.
	maxConnections = 4096
	// requestTimeout is below the 15 s after which Confluent's Python client gives up.
	requestTimeout = 14 * time.Second
	// stopTimeout is how long running requests may take when the node stops.
	stopTimeout = time.Second
)

// mediaTypes are the names of JSON that clients use. The first is the default.
var mediaTypes = []string{"application/vnd.schemaregistry.v1+json", "application/vnd.schemaregistry+json", "application/json"}

func (r *registry) serve(l net.Listener) {
	var open atomic.Int32
	r.server = &http.Server{
		Handler: r, ReadTimeout: 30 * time.Second, WriteTimeout: time.Minute, IdleTimeout: time.Minute, MaxHeaderBytes: 64 << 10,
		ErrorLog: slog.NewLogLogger(r.node.Logger.Handler(), slog.LevelDebug),
		ConnState: func(c net.Conn, s http.ConnState) {
			if s == http.StateClosed {
				open.Add(-1)
			} else if s == http.StateNew && open.Add(1) > maxConnections {
				c.Close()
			}
		},
	}
	r.serving.Go(func() {
		if err := r.server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			r.node.Logger.Error("the listener of the schema registry failed; restart the node", slog.Any("err", err))
		}
	})
}

func (r *registry) stopServing() {
	ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
	defer cancel()
	if r.server.Shutdown(ctx) != nil {
		_ = r.server.Close() // Its error is that of the listener, which is closed.
	}
	r.serving.Wait()
}

// The answers that are not written as JSON in one piece.
type (
	// list is a JSON array. It is written element by element, so that a long one needs no memory.
	list iter.Seq[any]
	// bareText is the text of a schema.
	bareText string
	// noContent has the status 204.
	noContent struct{}
)

// ServeHTTP answers a request to the REST API.
func (r *registry) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	mediaType, acceptable := chooseMediaType(req.Header.Get("Accept"))
	w.Header().Set("Content-Type", mediaType)
	w.Header().Set("X-Content-Type-Options", "nosniff")
	req.Body = http.MaxBytesReader(w, req.Body, maxBodyBytes)
	var answer any
	var err error
	if acceptable {
		answer, err = r.answer(req)
	} else {
		err = state.Errorf(http.StatusNotAcceptable, "The registry answers only in %s.", strings.Join(mediaTypes, ", "))
	}
	status := http.StatusOK
	if err != nil {
		refusal, ok := errors.AsType[*state.Error](err)
		if !ok {
			refusal = &state.Error{Code: state.StoreFailed, Message: err.Error()}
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

// answer logs the client in, and calls the function of the request's route.
func (r *registry) answer(req *http.Request) (answer any, err error) {
	// Without a login, any web page could otherwise change the registry on a developer's machine.
	if err := new(http.CrossOriginProtection).Check(req); err != nil {
		return nil, state.Errorf(state.Forbidden, "Web pages of other sites may not change the registry.")
	}
	ctx, cancel := context.WithTimeout(req.Context(), requestTimeout)
	defer cancel()
	q := &request{registry: r, ctx: ctx, http: req, query: req.URL.Query(), context: state.DefaultContext}
	if q.principal, err = r.node.Authenticate(req); errors.Is(err, broker.ErrTooManyLogins) {
		return nil, state.Errorf(http.StatusTooManyRequests, "%v.", err)
	} else if err != nil {
		return nil, state.Errorf(http.StatusUnauthorized, "Unauthorized: %v.", err)
	}
	serve, err := q.findRoute()
	if err != nil {
		return nil, err
	}
	if req.Method != http.MethodPost && req.Method != http.MethodPut {
		return serve(q)
	}
	if t := withoutParameters(req.Header.Get("Content-Type")); t != "" && t != "application/octet-stream" && !slices.Contains(mediaTypes, t) {
		return nil, state.Errorf(http.StatusUnsupportedMediaType, "Send the header Content-Type: %s.", mediaTypes[0])
	}
	if !r.uploads.Run(ctx, q.client(), func() { answer, err = serve(q) }) {
		return nil, errBusy
	}
	return answer, err
}

var errBusy = state.Errorf(state.TimedOut, "The registry is busy. Nothing was changed.")

// findRoute returns the function for the request, and sets q.context and q.args. http.ServeMux would answer
// in plain text and redirect paths with empty parts, and clients handle neither.
func (q *request) findRoute() (func(*request) (any, error), error) {
	var parts []string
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
	err := state.Errorf(http.StatusNotFound, "HTTP 404 Not Found")
	for _, route := range routes {
		if args, ok := matchPath(route.path, parts); ok {
			if route.method == q.http.Method || route.method == http.MethodGet && q.http.Method == http.MethodHead {
				q.args = args
				return route.serve, nil
			}
			err = state.Errorf(http.StatusMethodNotAllowed, "HTTP 405 Method Not Allowed")
		}
	}
	return nil, err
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
