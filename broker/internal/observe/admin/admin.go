// Package admin serves metrics, health checks and profiles over HTTP. Metrics and health checks need
// no login, so only a trusted network should reach the listener.
//
//	/metrics       Prometheus metrics
//	/metrics/NAME  the metrics, with the names that existing Kafka dashboards expect
//	/livez         200 while the process runs
//	/readyz        200 if the node is ready, otherwise 503 and the reason; also /healthz
//	/v1/           health checks in the formats of Strimzi's agent and of Redpanda
//	/ca.pem        the certificate that clients must trust, if moldau.tls=true
//	/NAME/         a service, such as the web console; it has its own login and may change the cluster
//	/debug/pprof/  profiles, only for loopback clients; see net/http/pprof
//
// The Kafka protocol is not served here, but by the packages server and api.
package admin

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/pprof"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/moldau-broker/moldau/internal/httpserver"
	"github.com/moldau-broker/moldau/protocol/config"
)

// Options configures the handler.
type Options struct {
	// NewGatherer returns the Prometheus gatherer that serves one scrape of /metrics. Its argument is
	// the context of the HTTP request.
	NewGatherer func(context.Context) prometheus.Gatherer
	// KafkaMetrics serves the paths below /metrics. It may be nil.
	KafkaMetrics http.Handler
	// RefuseMetrics turns off all pages with metrics.
	RefuseMetrics bool
	// Hosts lists the public host names under which metrics and services are served, as in moldau.admin.hosts.
	Hosts httpserver.Hosts
	// CACertificate is the generated certificate authority as PEM, or nil.
	CACertificate []byte
	// Services are served below their names. The path / leads to the first one.
	Services []Service
}

// A Service serves /NAME and all paths below it, and checks access itself.
type Service struct {
	Name    string
	Handler http.Handler
}

// CheckServiceNames returns an error if the names cannot be the paths of services.
func CheckServiceNames(names []string) error {
	taken := []string{"metrics", "livez", "readyz", "healthz", "v1", "debug", "test"} // The last is the test API's.
	for _, name := range names {
		if name == "" || strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789-") != "" {
			return fmt.Errorf("a plug-in cannot have the name %q; use lower-case letters, digits and dashes", name)
		}
		if slices.Contains(taken, name) {
			return fmt.Errorf("the path /%s is taken; give the plug-in another name", name)
		}
		taken = append(taken, name)
	}
	return nil
}

// Handler returns the handler for the HTTP paths that work only after the node has started, such as
// /metrics. It does not serve the health checks; Router does.
func Handler(o Options) http.Handler {
	mux := http.NewServeMux()
	scrapes := newScrapeLimiter()
	handleMetrics := func(pattern string, h http.Handler) {
		if o.RefuseMetrics {
			h = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				writeTextResponse(w, http.StatusForbidden, "metrics are off; set "+config.AdminMetrics+"=true to serve them without authentication")
			})
		}
		mux.Handle(pattern, o.Hosts.Require(scrapes.limit(h)))
	}
	handleMetrics("GET /metrics", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		promhttp.HandlerFor(o.NewGatherer(r.Context()), promhttp.HandlerOpts{}).ServeHTTP(w, r)
	}))
	if o.KafkaMetrics != nil {
		handleMetrics("GET /metrics/{page}", o.KafkaMetrics)
	}
	if o.CACertificate != nil {
		mux.HandleFunc("GET /ca.pem", func(w http.ResponseWriter, _ *http.Request) {
			writeTextResponse(w, http.StatusOK, string(o.CACertificate))
		})
	}
	for _, s := range o.Services {
		mux.Handle("/"+s.Name, o.Hosts.Require(s.Handler))
		mux.Handle("/"+s.Name+"/", o.Hosts.Require(s.Handler))
	}
	if len(o.Services) > 0 {
		mux.Handle("GET /{$}", http.RedirectHandler("/"+o.Services[0].Name+"/", http.StatusFound))
	}
	// pprof.Cmdline is not served, because the command line may contain passwords.
	mux.HandleFunc("GET /debug/pprof/", requireLocalRequest(pprof.Index))
	mux.HandleFunc("GET /debug/pprof/mutex", requireLocalRequest(serveMutexProfile))
	mux.HandleFunc("GET /debug/pprof/profile", requireLocalRequest(pprof.Profile))
	mux.HandleFunc("GET /debug/pprof/symbol", requireLocalRequest(pprof.Symbol))
	mux.HandleFunc("GET /debug/pprof/trace", requireLocalRequest(pprof.Trace))
	return mux
}

// requireLocalRequest wraps a handler so that it refuses clients on other machines. It protects the
// pprof handlers, which reveal the broker's internals and slow the broker down. Binding the listener
// to a loopback address is not always possible, because other machines may need /metrics or /ca.pem.
func requireLocalRequest(serve http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if !httpserver.IsLocalRequest(r) {
			writeTextResponse(w, http.StatusForbidden, "profiles are served only over loopback and without a proxy; connect to localhost on the broker's machine or in its container")
			return
		}
		serve(w, r)
	}
}

func writeTextResponse(w http.ResponseWriter, status int, text string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.WriteHeader(status)
	_, _ = fmt.Fprintln(w, text) // An error means that the client is gone.
}

// Serve serves the admin listener until ctx is done. It takes any host name, because probes come under many.
// Handler checks the name for the metrics and the services.
func Serve(ctx context.Context, l net.Listener, h http.Handler, log *slog.Logger) error {
	return httpserver.Serve(ctx, l, h, httpserver.Options{Name: "admin", Logger: log, Hosts: httpserver.AnyHost()})
}
