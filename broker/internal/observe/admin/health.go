package admin

import (
	"encoding/json"
	"net/http"
	"time"
)

// BrokerState is a value of Kafka's metric BrokerState.
type BrokerState int

// The states that a node reports while its admin listener is open.
const (
	Starting                  BrokerState = 1
	Recovery                  BrokerState = 2
	Running                   BrokerState = 3
	PendingControlledShutdown BrokerState = 6
)

// Health is the result of a node's health check.
type Health struct {
	State BrokerState
	// NotReadyReason is empty if the node is ready.
	NotReadyReason string
	// LogsToLoad is the number of partition logs that the node still has to open while it is in the
	// state Recovery.
	LogsToLoad int64
}

// startupWait is how long a request other than a health check waits for the node to finish starting.
// Most nodes start much faster than this. A script can therefore send a request as soon as the port
// is open, without getting an error.
const startupWait = 2 * time.Second

// Router is the HTTP handler of the admin listener. It answers health checks even while the node is
// starting. It serves all other paths only after SetHandlerAfterStartup has been called. It is safe for
// concurrent use.
type Router struct {
	http.ServeMux

	started        chan struct{}
	startedHandler http.Handler
}

// NewRouter returns a Router that calls checkHealth for each health check.
func NewRouter(checkHealth func() Health) *Router {
	r := &Router{started: make(chan struct{})}
	r.HandleFunc("GET /livez", func(w http.ResponseWriter, _ *http.Request) { writeTextResponse(w, http.StatusOK, "ok") })
	for path, writeSuccess := range map[string]func(http.ResponseWriter){
		"/readyz":          func(w http.ResponseWriter) { writeTextResponse(w, http.StatusOK, "ok") },
		"/healthz":         func(w http.ResponseWriter) { writeTextResponse(w, http.StatusOK, "ok") },
		"/v1/ready":        func(w http.ResponseWriter) { w.WriteHeader(http.StatusNoContent) },
		"/v1/status/ready": func(w http.ResponseWriter) { writeJSONResponse(w, map[string]any{"status": "ready"}) },
	} {
		r.registerGetRoute(path, func(w http.ResponseWriter, _ *http.Request) {
			if reason := checkHealth().NotReadyReason; reason != "" {
				writeTextResponse(w, http.StatusServiceUnavailable, reason)
				return
			}
			writeSuccess(w)
		})
	}
	r.registerGetRoute("/v1/broker-state", func(w http.ResponseWriter, _ *http.Request) {
		health := checkHealth()
		body := map[string]any{"brokerState": health.State}
		if health.State == Recovery {
			body["recoveryState"] = map[string]any{"remainingLogsToRecover": health.LogsToLoad}
		}
		writeJSONResponse(w, body)
	})
	r.HandleFunc("/", func(w http.ResponseWriter, req *http.Request) {
		select {
		case <-r.started:
			r.startedHandler.ServeHTTP(w, req)
		case <-time.After(startupWait):
			writeTextResponse(w, http.StatusServiceUnavailable, checkHealth().NotReadyReason)
		case <-req.Context().Done():
		}
	})
	return r
}

// registerGetRoute registers a handler for GET requests to path. It also registers the path with a
// trailing slash, because Strimzi's scripts send that form.
func (r *Router) registerGetRoute(path string, serve http.HandlerFunc) {
	r.Handle("GET "+path, serve)
	r.Handle("GET "+path+"/{$}", serve)
}

// SetHandlerAfterStartup sets the handler for all paths that are not health checks. Call it only once.
func (r *Router) SetHandlerAfterStartup(h http.Handler) {
	r.startedHandler = h
	close(r.started)
}

func writeJSONResponse(w http.ResponseWriter, body map[string]any) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(body) // An error means that the client is gone.
}
