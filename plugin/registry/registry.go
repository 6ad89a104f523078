// Package registry is a schema registry with the REST API of Confluent's, and with the topic _schemas as its only
// storage. docs/guide/schemas.md describes it for users, and docs/internals/adr/0007-schema-registry.md says why
// it is built as it is.
//
// There is no elected registry. Each node follows the topic into an immutable image (follow.go). For a write it
// catches up, lets package state decide, and appends the records on the condition that the log still ends where
// it has stopped reading (topic.go). Package journal does the reading and the appending.
//
// An HTTP request passes http.go, which finds its function in routes.go. request.go has what these functions
// share: parameters, ACLs, and the choice of an image that is new enough. check.go serves the broker's check of
// the schema ids in records.
//
// The registry does not run the rules of data contracts, and has no keys for field encryption and no exporters.
package registry

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"runtime"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/internal/slots"
	"github.com/moldau-broker/moldau/internal/tagged/auditlog"
	"github.com/moldau-broker/moldau/plugin/internal/journal"
	"github.com/moldau-broker/moldau/plugin/registry/internal/state"
	"github.com/moldau-broker/moldau/protocol/config"
)

// maxTransfers limits the requests that hold a body in memory, and the answers that are being written. One client
// gets half of each.
const maxTransfers = 128

// maxQueuedWrites limits the writes that wait for the turn of the writer. So a write waits for few of another client.
const maxQueuedWrites = 4

// registry is the registry of one node. Any goroutine may use it.
type registry struct {
	settings  config.SettingValueGetter
	log       *slog.Logger
	listen    func(address string) (*host.HTTPListener, error)
	authorize func(host.Access) bool // Nil if there are no ACLs.
	audit     func(auditlog.Entry)   // Nil without a broker.

	life     context.Context // Ends in Stop.
	end      context.CancelFunc
	metrics  *metrics
	topic    *journal.Topic
	follower *journal.Follower[*state.Image]
	writer   *journal.Writer[*state.Image]
	parsed   parseCache

	listener                           *host.HTTPListener // Nil if moldau.registry.listener is not set.
	stopServing                        func()
	userBytes                          int64
	uploads, answers, parsers, writers *slots.Pool

	answersByID memo[*state.Version, encodedAnswer] // Consumers ask for the same few schemas.
}

// Plugin returns the schema registry as a plug-in. The setting moldau.registry.listener turns on its REST API. Without
// that setting it starts no goroutine and sends no request, until a topic asks for the validation of schema ids.
func Plugin() broker.Plugin {
	return host.Plugin{Name: "registry", NewService: func(node host.Node) (host.Service, error) {
		r := newRegistry(node.Settings, journal.ClusterOf(node), node.Metrics)
		r.listen, r.authorize, r.audit = node.ListenHTTP, node.Authorizer(), node.Audit
		return r, nil
	}}
}

func newRegistry(settings config.SettingValueGetter, cluster journal.Cluster, registerer prometheus.Registerer) *registry {
	r := &registry{
		settings: settings, log: cluster.Logger, metrics: newMetrics(), userBytes: settings.Int(config.RegistryUserBytes),
		writers: slots.NewPool(maxQueuedWrites), uploads: slots.NewPool(maxTransfers), answers: slots.NewPool(maxTransfers),
		parsers: slots.NewPool(max(runtime.GOMAXPROCS(0), 2)),
	}
	r.life, r.end = context.WithCancel(context.Background())
	r.topic = &journal.Topic{Name: settings(config.RegistryTopic), Cluster: cluster, Reword: r.reword}
	r.follower = journal.NewFollower[*state.Image](r.life, r.topic, &replayer{
		image: state.NewImage(strings.ToUpper(settings(config.RegistryCompatibility))), metrics: r.metrics, registerer: registerer,
		log: r.log.With(slog.String("topic", r.topic.Name)),
	})
	r.writer = r.newWriter()
	return r
}

// Start implements host.Service.
func (r *registry) Start() (err error) {
	address := r.settings(config.RegistryListener)
	if address == "" {
		return nil
	}
	if r.listener, err = r.listen(address); err != nil {
		r.end()
		return fmt.Errorf("the schema registry cannot listen on %s: %w; set another address by %s", address, err, config.RegistryListener)
	}
	r.follower.Start()
	r.stopServing = r.serve(r.listener)
	r.log.Info("schema registry started", slog.String("address", r.listener.Addr().String()),
		slog.Bool("tls", r.listener.UsesTLS), slog.String("topic", r.topic.Name))
	return nil
}

// Handler implements host.SchemaRegistry.
func (r *registry) Handler() http.Handler {
	if r.stopServing == nil {
		return nil
	}
	return r
}

// OwnHandler implements host.SchemaRegistry.
func (r *registry) OwnHandler() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) { r.serveRequest(w, req, req.Method == http.MethodGet) })
}

// Stop implements host.Service.
func (r *registry) Stop() {
	if r.stopServing != nil {
		r.stopServing()
	}
	r.end()
	r.follower.Wait()
}
