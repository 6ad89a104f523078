// Package host is the contract between a node and its plug-ins. It is the only package that both sides know.
//
// A plug-in describes itself with a [Plugin], which a program passes in broker.Config.Plugins. There is no global
// registration, so importing a plug-in has no effect, and two brokers in one process can have different plug-ins.
// The node calls the plug-in through [Service], and the plug-in calls the node through [Host].
//
// The package is internal so that it can change with the plug-ins. Other modules see only the opaque broker.Plugin.
// The package comment of plugin/balancer explains how to write a plug-in.
package host

import (
	"context"
	"fmt"
	"net/http"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/schemaid"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/internal/tagged/tablestate"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// Plugin describes a plug-in. It holds no state, so any number of nodes can share one. Only Name is required.
type Plugin struct {
	// Name is the plug-in's folder below plugin/. It consists of lower-case letters, digits and dashes.
	Name string

	// NewService creates the plug-in's service for one run of a broker, or returns nil if the settings turn it off. A
	// node that is only a controller has no services.
	//
	// NewService should reject invalid settings, because it runs before the data directory is touched, and also for
	// broker.CheckConfig. It must not open a port or start a goroutine, because Start may never follow. Of the
	// methods of Host, it may call only Dial, OpenStore and InternalTopicReplicas.
	NewService func(Node) (Service, error)

	// OpenStore takes the place of objectstore.Open, to support more kinds of URLs. It passes the other URLs on to that
	// function. It must not make a request, so that a store that is down cannot delay startup.
	OpenStore func(url string, fsys vfs.FS) (objectstore.Store, error)

	// NewGSSAPI creates the SASL mechanism GSSAPI for one node, of any role. It must not read a file or fail, because
	// the node calls it whether or not a listener uses the mechanism.
	NewGSSAPI func() SASLMechanism
}

// Sealed is a [Plugin] whose fields other modules cannot reach. It is the base of broker.Plugin.
type Sealed interface{ unseal() Plugin }

func (p Plugin) unseal() Plugin { return p }

// Unseal returns the description of a broker.Plugin.
func Unseal(s Sealed) Plugin { return s.unseal() }

// OpenStore opens an object store with the first of the plug-ins that provides stores, or else with objectstore.Open.
func OpenStore[P Sealed](plugins []P, url string, fsys vfs.FS) (objectstore.Store, error) {
	for _, p := range plugins {
		if open := p.unseal().OpenStore; open != nil {
			return open(url, fsys)
		}
	}
	return objectstore.Open(url, fsys)
}

// A Service is the part of a plug-in that runs in a broker. Services start in the order of broker.Config.Plugins once
// the broker serves clients. They stop in reverse order, while the broker still serves clients.
//
// A service that the broker should call also implements [WebPages], [SchemaRegistry], [Tables] or [Mirrors]. Any
// goroutine may call the methods of those interfaces, also after Stop.
type Service interface {
	// Start must not block. An error stops the node, and Stop is not called then.
	Start() error
	// Stop returns when the service has closed its listeners and ended its goroutines.
	Stop()
}

// WebPages is a service that the admin listener serves at /NAME and below. The path / leads to the first such service.
type WebPages interface {
	Service
	// Pages returns the handler, which must check access itself. It is called after Start.
	Pages() http.Handler
}

// SchemaRegistry is the service that knows the schemas of records. Unlike other services, it starts before the broker
// serves clients and stops after the broker has handed over its partitions, because Produce requests depend on it.
type SchemaRegistry interface {
	Service
	// CheckSchemaID reports whether a topic accepts a key or a value with this schema id. It may block for a few
	// seconds, until the context ends. An error means that the registry cannot tell now.
	CheckSchemaID(context.Context, schemaid.Use) (allowed bool, err error)
	// Handler returns the REST API as clients get it, or nil if the registry has no listener.
	Handler() http.Handler
	// OwnHandler returns the REST API for the node itself, which may read all schemas and change none.
	OwnHandler() http.Handler
}

// RecordDecoder is the service with which a test cluster shows records as JSON.
type RecordDecoder interface {
	Service
	// NewDecodeFunc returns a function for the records of one topic. One goroutine at a time may use it.
	NewDecodeFunc(topic string) (DecodeFunc, error)
}

// DecodeFunc returns a key or a value as JSON if it has a schema id, and otherwise unchanged. idHeader is the value of
// the record header that can carry the id, or nil.
type DecodeFunc func(ctx context.Context, data, idHeader []byte, isKey bool) ([]byte, error)

// Tables is the service that writes topics to Iceberg tables.
type Tables interface {
	Service
	// Serve executes a request of `moldau tables`. The function may reports whether the client has a permission on a
	// topic, or on the cluster if the topic is "". Serve is not called before Start.
	Serve(
		ctx context.Context, q tablestate.Request, principal string, may func(op kmsg.ACLOperation, topic string) bool,
	) tablestate.Reply
}

// Mirrors is the service that coordinates mirrors. The broker itself copies the records, because only the leader of a
// partition can append them. The methods may also be called before Start.
type Mirrors interface {
	Service
	// Source says how to reach a source of moldau.mirror.sources. It is called for each new connection, so that a
	// new password needs no restart.
	Source(name string) (Endpoint, error)
	// Serve executes a command of `moldau mirror` that the broker has authorized.
	Serve(context.Context, mirrorstate.Command) mirrorstate.Reply
}

// Loop returns a service that calls run in a goroutine. Stop cancels the context, and waits for run to return.
func Loop(run func(context.Context)) Service { return &loop{run: run} }

type loop struct {
	run     func(context.Context)
	cancel  context.CancelFunc
	running sync.WaitGroup
}

func (l *loop) Start() error {
	ctx, cancel := context.WithCancel(context.Background())
	l.cancel = cancel
	l.running.Go(func() { l.run(ctx) })
	return nil
}

func (l *loop) Stop() {
	l.cancel()
	l.running.Wait()
}

// MissingError returns the error for a feature whose plug-in the program lacks. The subject of its sentence is what,
// such as "the setting moldau.tables.url".
func MissingError(what, plugin string) error {
	return fmt.Errorf("%s needs a plug-in that this program lacks; import github.com/moldau-broker/moldau/plugin/%s, "+
		"and pass %[2]s.Plugin() to broker.Config.Plugins or brokertest.With", what, plugin)
}
