package testapi

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
	"github.com/moldau-broker/moldau/internal/apischema"
	"github.com/moldau-broker/moldau/internal/slots"
	"github.com/moldau-broker/moldau/internal/textfile"
)

// BasePath is the prefix of all paths of the API.
const BasePath = "/test/v1"

const (
	maxBodyBytes = 16 << 20
	// maxBodyValues limits the memory of a body with small values. A record takes about 800 bytes.
	maxBodyValues = 250_000
	// The server reads only a few bodies above smallBodyBytes at the same time, to limit their memory.
	smallBodyBytes, maxConcurrentUploads = 64 << 10, 8
	// maxRequestTime is the deadline for one HTTP request. It must be longer than the largest
	// timeoutMs that a wait operation accepts.
	maxRequestTime = 6 * time.Minute
)

// ErrorResponse is the body of a response to a failed operation.
type ErrorResponse struct {
	Code    string `json:"code" enum:"invalid,forbidden,not-found,rejected,timeout"`
	Message string `json:"message"`
	Seen    any    `json:"seen,omitzero" doc:"After a timeout: the last state that the wait saw, in the format of its successful response."`
}

// statusError is an error with the status 400 or 403.
type statusError struct {
	status  int
	message string
}

func (e *statusError) Error() string { return e.message }

func (s *Server) newHandler() http.Handler {
	routes, operations := http.NewServeMux(), Operations()
	for _, op := range operations {
		routes.HandleFunc(op.Method+" "+BasePath+op.Path, func(w http.ResponseWriter, r *http.Request) { s.serveOperation(w, r, op) })
	}
	routes.HandleFunc("GET "+BasePath+"/openapi.json", func(w http.ResponseWriter, _ *http.Request) {
		writeJSON(w, http.StatusOK, buildOpenAPIDocument(operations))
	})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasPrefix(r.URL.Path, BasePath) {
			s.main.AdminHandler().ServeHTTP(w, r)
		} else if err := cmp.Or(s.cfg.rejectBrowserRequest(r), s.cfg.authenticate(r)); err != nil {
			writeError(w, err)
		} else if !hasRouteForPath(routes, r) {
			writeError(w, testcluster.NotFoundError("no operation has this path; "+BasePath+"/openapi.json lists them"))
		} else {
			routes.ServeHTTP(w, r)
		}
	})
}

// hasRouteForPath reports whether the request's path has a route for any method.
func hasRouteForPath(routes *http.ServeMux, r *http.Request) bool {
	return slices.ContainsFunc([]string{http.MethodPost, http.MethodGet, http.MethodDelete}, func(method string) bool {
		_, pattern := routes.Handler(&http.Request{Method: method, URL: r.URL})
		return pattern != ""
	})
}

func (s *Server) serveOperation(w http.ResponseWriter, r *http.Request, op *Operation) {
	var input map[string]any
	var err error
	read := func() { input, err = op.readInput(w, r) }
	if r.ContentLength >= 0 && r.ContentLength <= smallBodyBytes {
		read()
	} else if !s.uploads.Run(r.Context(), slots.ClientOf(r.RemoteAddr), read) {
		err = context.Cause(r.Context())
	}
	if err != nil {
		writeError(w, &statusError{http.StatusBadRequest, err.Error()})
		return
	}
	// Extend the connection's deadlines, because an operation may wait longer than the admin
	// listener's timeouts. Setting a deadline fails only if the client has disconnected.
	deadline, connection := time.Now().Add(maxRequestTime), http.NewResponseController(w)
	_, _ = connection.SetReadDeadline(deadline), connection.SetWriteDeadline(deadline)
	ctx, cancel := context.WithDeadline(r.Context(), deadline)
	defer cancel()
	if output, err := op.run(ctx, s, input); err != nil {
		writeError(w, err)
	} else {
		writeJSON(w, http.StatusOK, output)
	}
}

// readInput collects and validates the fields of the operation's input from the body, the query and the path.
func (op *Operation) readInput(w http.ResponseWriter, r *http.Request) (map[string]any, error) {
	input := map[string]any{}
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxBodyBytes))
	if err != nil {
		return nil, fmt.Errorf("the body cannot be read (the limit is %d bytes): %w", maxBodyBytes, err)
	}
	if body, err = textfile.Decode(body, "the body"); err != nil {
		return nil, err
	}
	if textfile.CountJSONSigns(body, ",[{") > maxBodyValues {
		return nil, fmt.Errorf("the body has more than %d JSON values; send the records in several requests", maxBodyValues)
	}
	if len(bytes.TrimSpace(body)) > 0 {
		parsed, err := apischema.ParseJSON(body)
		if err != nil {
			return nil, fmt.Errorf("the body is not JSON: %w", err)
		}
		if input, _ = parsed.(map[string]any); input == nil {
			return nil, errors.New("the body must be a JSON object")
		}
	}
	query, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return nil, fmt.Errorf("the query is invalid: %w", err)
	}
	for name, property := range op.Input.Properties {
		_, inBody := input[name]
		switch location := op.InputFieldLocation(name); {
		case inBody && location != InBody:
			return nil, fmt.Errorf("%q belongs in the %s, not in the body", name, location)
		case location == InPath:
			input[name] = property.ParseParameter(r.PathValue(name))
		case location == InQuery && len(query[name]) == 1:
			input[name] = property.ParseParameter(query.Get(name))
			query.Del(name)
		}
	}
	if len(query) > 0 {
		return nil, fmt.Errorf("unknown or repeated query parameters: %s", query.Encode())
	}
	_, err = op.Input.ValidateAndFillDefaults("request", input)
	return input, err
}

// writeError writes the HTTP response for an error. No other function maps errors to status codes. A
// timeout gets the status 409, because some HTTP clients silently repeat a request after 408 or 504.
func writeError(w http.ResponseWriter, err error) {
	status, body := http.StatusConflict, ErrorResponse{Code: "rejected", Message: err.Error()}
	if timeout, ok := errors.AsType[*testcluster.TimeoutError](err); ok {
		body.Code, body.Seen = "timeout", timeout.Seen
	} else if _, ok := errors.AsType[testcluster.NotFoundError](err); ok || errors.Is(err, kerr.UnknownTopicOrPartition) {
		status, body.Code = http.StatusNotFound, "not-found"
	} else if e, ok := errors.AsType[*statusError](err); ok {
		status, body.Code = e.status, map[int]string{http.StatusBadRequest: "invalid", http.StatusForbidden: "forbidden"}[e.status]
	}
	writeJSON(w, status, body)
}

func writeJSON(w http.ResponseWriter, status int, body any) {
	text, err := json.Marshal(body)
	if err != nil { // A Kafka message can contain NaN.
		writeError(w, err)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.WriteHeader(status)
	_, _ = w.Write(append(text, '\n')) // An error means that the client is gone.
}

// decodeJSONValueInto stores a JSON value in the variable that target points to.
func decodeJSONValueInto(value, target any) error {
	text, err := json.Marshal(value)
	if err != nil {
		return err
	}
	return json.Unmarshal(text, target)
}
