package testcluster

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/tagged/activity"
)

// RegistryRule selects the HTTP requests to the schema registry that a fault disturbs.
type RegistryRule struct{ rule Rule }

// Registry turns a rule into one for the requests to the schema registry whose path begins with the prefix. Of the
// rule's conditions, only Times, Skip, Node and Optional apply.
func (r Rule) Registry(pathPrefix string) RegistryRule {
	r.registry = &pathPrefix
	return RegistryRule{r}
}

// registryAction is what a hook does with a request to the schema registry. next passes the request to the later hooks
// and then to the registry.
type registryAction func(w http.ResponseWriter, r *http.Request, next http.Handler)

func (r RegistryRule) register(name string, act registryAction) *Hook {
	return r.rule.install(&Hook{actOnRegistry: act}).expect(name)
}

// Fail implements brokertest.RegistryRule.Fail.
func (r RegistryRule) Fail(status int) *Hook {
	return r.register("error", func(w http.ResponseWriter, _ *http.Request, _ http.Handler) { writeRegistryError(w, status) })
}

// FailAfter implements brokertest.RegistryRule.FailAfter.
func (r RegistryRule) FailAfter(status int) *Hook {
	return r.register("error-after", func(w http.ResponseWriter, req *http.Request, next http.Handler) {
		next.ServeHTTP(discardedResponse{http.Header{}}, req)
		writeRegistryError(w, status)
	})
}

// Delay implements brokertest.RegistryRule.Delay.
func (r RegistryRule) Delay(d time.Duration) *Hook {
	return r.register("delay", func(w http.ResponseWriter, req *http.Request, next http.Handler) {
		// Read the body now, because the server's read deadline can pass during the delay.
		body, err := io.ReadAll(io.LimitReader(req.Body, maxBatchBytes))
		if err != nil || retry.Sleep(req.Context(), d) != nil {
			panic(http.ErrAbortHandler)
		}
		req.Body = io.NopCloser(bytes.NewReader(body))
		next.ServeHTTP(w, req)
	})
}

// Drop implements brokertest.RegistryRule.Drop.
func (r RegistryRule) Drop() *Hook {
	return r.register("drop", func(w http.ResponseWriter, _ *http.Request, _ http.Handler) { closeRegistryConnection(w) })
}

// LoseResponse implements brokertest.RegistryRule.LoseResponse.
func (r RegistryRule) LoseResponse() *Hook {
	return r.register("lose-response", func(w http.ResponseWriter, req *http.Request, next http.Handler) {
		next.ServeHTTP(discardedResponse{http.Header{}}, req)
		closeRegistryConnection(w)
	})
}

func closeRegistryConnection(w http.ResponseWriter) {
	recordInjectedError(w, activity.ConnectionClosed)
	panic(http.ErrAbortHandler) // Package http then closes the connection, and logs nothing.
}

func writeRegistryError(w http.ResponseWriter, status int) {
	recordInjectedError(w, nameStatus(status))
	w.Header().Set("Content-Type", "application/vnd.schemaregistry.v1+json")
	w.WriteHeader(status)
	_, _ = fmt.Fprintf(w, `{"error_code":%d,"message":"The test has injected this error."}`, status) // The client may be gone.
}

// discardedResponse is an http.ResponseWriter that sends nothing.
type discardedResponse struct{ header http.Header }

func (d discardedResponse) Header() http.Header       { return d.header }
func (discardedResponse) Write(b []byte) (int, error) { return len(b), nil }
func (discardedResponse) WriteHeader(int)             {}

// interceptRegistry returns a handler that passes the requests to a node's schema registry through the hooks,
// and adds them to a story.
func (h *hookRegistry) interceptRegistry(node int, story *registryStory, registry http.Handler) http.Handler {
	var through func(hooks []*Hook) http.Handler
	through = func(hooks []*Hook) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
			for i, hook := range hooks {
				r := hook.rule
				if r.registry != nil && strings.HasPrefix(req.URL.Path, *r.registry) && (r.node == 0 || r.node == node) && hook.countMatch(nil) {
					hook.actOnRegistry(w, req, through(hooks[i+1:]))
					return
				}
			}
			registry.ServeHTTP(w, req)
		})
	}
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) { through(h.all()).ServeHTTP(story.begin(w, req), req) })
}
