package tables

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/internal/httpserver"
	"github.com/moldau-broker/moldau/internal/slots"
	"github.com/moldau-broker/moldau/plugin/tables/plan"
	"github.com/moldau-broker/moldau/protocol"
	"github.com/moldau-broker/moldau/protocol/config"
)

// The catalog serves the read-only routes of Iceberg's open-api/rest-catalog-open-api.yaml. It hands out no credentials,
// so a query engine needs its own for the store.

const (
	// namespace is the catalog's only namespace.
	namespace = "kafka"
	// maxLoads limits the catalog requests that are served at once, because each response is held in memory. One client may use half.
	maxLoads    = 32
	loadTimeout = 30 * time.Second
	// maxHeaderBytes leaves room in the HTTP headers for the largest token that the broker accepts for SASL/OAUTHBEARER.
	maxHeaderBytes = 64 << 10
)

const (
	namespacesPath = "/v1/namespaces"
	namespacePath  = namespacesPath + "/{namespace}"
	tablePath      = namespacePath + "/tables/{table}"
)

type catalogError struct {
	Message string `json:"message"`
	Type    string `json:"type"`
	Code    int    `json:"code"`
}

func (e *catalogError) Error() string { return e.Message }

type catalogRequest struct {
	*service
	http      *http.Request
	principal string
}

// A route is one endpoint of the REST catalog. serve returns the body of the response, or nil for the status 204.
type route struct {
	pattern string
	serve   func(catalogRequest) (any, error)
}

func routes() []route {
	noContent := func(catalogRequest) (any, error) { return nil, nil }
	exists := func(q catalogRequest) (any, error) {
		_, err := q.findTable()
		return nil, err
	}
	return []route{
		{"GET " + namespacesPath, catalogRequest.listNamespaces},
		{"GET " + namespacePath, func(catalogRequest) (any, error) {
			return map[string]any{"namespace": []string{namespace}, "properties": struct{}{}}, nil
		}},
		{"HEAD " + namespacePath, noContent},
		{"GET " + namespacePath + "/tables", catalogRequest.listTables},
		{"GET " + tablePath, catalogRequest.loadTable},
		{"HEAD " + tablePath, exists},
		{"POST " + tablePath + "/metrics", noContent}, // Spark reports each scan.
	}
}

func getConfig(catalogRequest) (any, error) {
	var endpoints []string // A client that sees only these endpoints rejects writes by itself.
	for _, r := range routes() {
		endpoints = append(endpoints, strings.Replace(r.pattern, "/v1/", "/v1/{prefix}/", 1))
	}
	return map[string]any{"defaults": struct{}{}, "overrides": struct{}{}, "endpoints": endpoints}, nil
}

func refuseOtherRoutes(q catalogRequest) (any, error) {
	if q.http.Method == http.MethodGet || q.http.Method == http.MethodHead {
		return nil, &catalogError{"This is the Iceberg REST catalog of Moldau. It has no such path; begin at /v1/config.", "NotFoundException", http.StatusNotFound}
	}
	return nil, &catalogError{"This catalog is read-only. A table changes only by the records of its topic.", "ForbiddenException", http.StatusForbidden}
}

// listen starts the HTTP server of the Iceberg REST catalog, if a setting gives it an address. The server runs until the service stops.
func (s *service) listen() error {
	address := s.node.Settings(config.TablesListener)
	if address == "" {
		return nil
	}
	l, err := s.node.ListenHTTP(address)
	if err != nil {
		return fmt.Errorf("the catalog of the tables cannot listen on %s: %w; set another address by %s", address, err, config.TablesListener)
	}
	s.authenticate = l.Authenticate
	mux := http.NewServeMux()
	for _, r := range append(routes(), route{"GET /v1/config", getConfig}, route{"/", refuseOtherRoutes}) {
		mux.HandleFunc(r.pattern, func(w http.ResponseWriter, req *http.Request) { s.serveRoute(w, req, r) })
	}
	s.running.Go(func() {
		_ = httpserver.Serve(s.life, l, mux, httpserver.Options{ // It logs its error.
			Name: "tables", Logger: s.log, MaxHeaderBytes: maxHeaderBytes, Hosts: l.Hosts,
			Refuse: func(w http.ResponseWriter, status int, message string) {
				respond(w, nil, &catalogError{message, "RESTException", status})
			},
		})
	})
	s.log.Info("Iceberg catalog started", slog.String("address", l.Addr().String()), slog.Bool("tls", l.UsesTLS))
	return nil
}

func (s *service) serveRoute(w http.ResponseWriter, req *http.Request, r route) {
	ctx, cancel := context.WithTimeout(req.Context(), loadTimeout)
	defer cancel()
	if s.mayHaveOldMetadata(req.Context()) { // Check this before the login, because the users may be as outdated as the ACLs.
		respond(w, nil, errIsolated)
		return
	}
	principal, err := s.authenticate(req)
	client := principal
	if principal == protocol.AnonymousPrincipal {
		client = slots.ClientOf(req.RemoteAddr)
	}
	switch asked := req.PathValue("namespace"); {
	case errors.Is(err, httpserver.ErrTooManyLogins):
		respond(w, nil, &catalogError{err.Error(), "NotAuthorizedException", http.StatusTooManyRequests})
	case err != nil:
		w.Header().Set("WWW-Authenticate", `Basic realm="tables"`)
		respond(w, nil, &catalogError{err.Error(), "NotAuthorizedException", http.StatusUnauthorized})
	case asked != namespace && req.PathValue("table") != "": // Spark asks for kafka.T.files in this way, before it asks for kafka.T.
		respond(w, nil, &catalogError{errNoNamespace.Message, "NoSuchTableException", http.StatusNotFound})
	case asked != "" && asked != namespace:
		respond(w, nil, errNoNamespace)
	default:
		if !s.loads.Run(ctx, client, func() {
			var answer any
			if answer, err = r.serve(catalogRequest{s, req.WithContext(ctx), principal}); err == nil {
				respond(w, answer, nil)
			}
		}) {
			err = errors.New("the catalog is busy")
		}
		if err != nil { // Write errors after the slot is released, so that an unauthorized client cannot hold it by reading slowly.
			respond(w, nil, err)
		}
	}
}

var errNoNamespace = &catalogError{"The only namespace is " + namespace + ".", "NoSuchNamespaceException", http.StatusNotFound}

func respond(w http.ResponseWriter, answer any, err error) {
	status := http.StatusOK
	if err != nil {
		refused, ok := errors.AsType[*catalogError](err)
		if !ok {
			refused = &catalogError{err.Error(), "ServiceUnavailableException", http.StatusServiceUnavailable}
		}
		answer, status = map[string]any{"error": refused}, refused.Code
	}
	if answer == nil {
		w.WriteHeader(http.StatusNoContent)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(answer) // The client is gone.
}

func (q catalogRequest) mayRead(h *plan.Head, logDenial bool) bool {
	may := func(op kmsg.ACLOperation, topic string) bool {
		return q.node.Authorizer() == nil || q.node.Authorizer()(host.Access{
			Principal: q.principal, Request: q.http, Operation: op, Topic: topic, LogDenial: logDenial,
		})
	}
	return may(kmsg.ACLOperationRead, h.Topic) && q.appliesTo(h, may)
}

// heads reads the current state of each table. With the cached state, a query could silently miss rows that a flush has confirmed.
func (q catalogRequest) heads() (plan.Heads, error) { return q.journal.Read(q.http.Context()) }

func (q catalogRequest) listNamespaces() (any, error) {
	switch q.http.URL.Query().Get("parent") {
	case "":
		return map[string]any{"namespaces": [][]string{{namespace}}}, nil
	case namespace:
		return map[string]any{"namespaces": []string{}}, nil
	}
	return nil, errNoNamespace
}

func (q catalogRequest) listTables() (any, error) {
	type identifier struct {
		Namespace [1]string `json:"namespace"`
		Name      string    `json:"name"`
	}
	heads, err := q.heads()
	found := []identifier{}
	for _, h := range heads {
		if h.Dropped == nil && q.mayRead(h, false) {
			found = append(found, identifier{[1]string{namespace}, h.Name})
		}
	}
	slices.SortFunc(found, func(a, b identifier) int { return strings.Compare(a.Name, b.Name) })
	return map[string]any{"identifiers": found}, err
}

// findTable returns the requested table. A table that the client may not read gives the same error as a missing one, to hide that it exists.
func (q catalogRequest) findTable() (*plan.Head, error) {
	heads, err := q.heads()
	if err != nil {
		return nil, err
	}
	if h := heads.Named(strings.ToLower(q.http.PathValue("table"))); h != nil && q.mayRead(h, true) {
		return h, nil
	}
	return nil, &catalogError{
		fmt.Sprintf("There is no table %.250q, or %s lacks READ permission on its topic. If that topic is deleted, it also needs ALTER on the cluster.", q.http.PathValue("table"), q.principal),
		"NoSuchTableException", http.StatusNotFound,
	}
}

func (q catalogRequest) loadTable() (any, error) {
	h, err := q.findTable()
	if err != nil {
		return nil, err
	}
	if err := q.keeper.CheckPlace(h); err != nil {
		return nil, err
	}
	text, err := q.keeper.MetadataText(q.http.Context(), h)
	return map[string]any{"metadata-location": h.URL(h.Metadata.Key), "metadata": json.RawMessage(text), "config": struct{}{}}, err
}
