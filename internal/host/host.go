package host

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/moldau-broker/moldau/internal/httpserver"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/tagged/auditlog"
	"github.com/moldau-broker/moldau/protocol/config"
)

// Node is what a service gets from the broker in which it runs: four values that never change, and the [Host].
type Node struct {
	ID       int32
	Settings config.SettingValueGetter // The static settings, with defaults.
	Logger   *slog.Logger
	Metrics  prometheus.Registerer
	// ClockLead returns how far the node's clock is ahead of all other nodes, or behind all of them if it is negative.
	// It is 0 if they differ by a minute at most, or if there is no other node.
	ClockLead func() time.Duration

	Host
}

// Host is everything that a service can ask of its broker. Any goroutine may call it. A test can wrap it to inject
// faults.
type Host interface {
	// Metadata returns the newest cluster metadata that this broker has. It does not block.
	Metadata() Metadata
	// ConfirmedMetadata returns metadata with everything that the controller had committed before the call. It fails
	// if the broker cannot reach the controller.
	ConfirmedMetadata(context.Context) (Metadata, error)
	// IsCutOff reports whether the metadata, including the ACLs, may be more than a few seconds old.
	IsCutOff() bool

	// Request sends a Kafka request once, as the node, to a broker id or to AnyBroker. It may use another version
	// than that of the request.
	Request(ctx context.Context, broker int32, req kmsg.Request) (kmsg.Response, error)
	// NodeEndpoint connects a Kafka client to the inter-broker listener, with the certificate and the user of the node.
	// Use it and Request only for work that no user asks for, or that you have authorized.
	NodeEndpoint() (Endpoint, error)
	// ClientEndpoint connects a Kafka client to the listener for services (moldau.console.listener), without a
	// certificate or a user. The client must authenticate with one of SASLMechanisms, if there are any.
	ClientEndpoint() (Endpoint, error)
	// SASLMechanisms lists the mechanisms of the listener for services. It is empty if that does not use SASL.
	SASLMechanisms() []string
	// InternalTopicReplicas returns the replication factor for a topic that a service creates. isDefault means that
	// the user has not set it, so the controller should choose.
	InternalTopicReplicas() (replicas int16, isDefault bool)

	// Dial opens a plain connection, to a system outside the cluster.
	Dial(ctx context.Context, network, address string) (net.Conn, error)
	// ListenHTTP opens a port with the certificate and the users of the listener for services.
	ListenHTTP(address string) (*HTTPListener, error)
	// Authorizer returns the function that checks ACLs, or nil if the node has no authorizer.
	Authorizer() func(Access) bool
	// Audit adds a change or a failure to the audit log, and may wait a second for the disk. The host itself adds the
	// failures of HTTPListener.Authenticate, and those of an Access with LogDenial.
	Audit(auditlog.Entry)

	// OpenStore opens an object store that people outside the cluster will read. It rejects a directory through which
	// they would also reach the logs or the backup. The place is the URL without its parameters.
	OpenStore(url string) (store objectstore.Store, place string, err error)
	// NewTemporaryFile returns an empty file in the data directory, which is removed when it is closed. A write fails
	// if all such files would take more than half of the free space.
	NewTemporaryFile() (TemporaryFile, error)
	// Backup describes the store of moldau.remote.url.
	Backup() Backup

	// HoldCompaction makes compaction and retention wait for a reader, for at most moldau.compaction.hold.ms. firstUnread returns
	// the first offset that the reader still needs, or math.MaxInt64 for none. Call it in Service.Start.
	HoldCompaction(firstUnread func(topic string, partition int32) int64)
	// SchemaRegistry returns the registry of this broker, or nil if the program lacks that plug-in.
	SchemaRegistry() SchemaRegistry
}

// AnyBroker lets [Host.Request] choose the broker.
const AnyBroker = -1

// Endpoint says how a Kafka client reaches a cluster.
type Endpoint struct {
	// Bootstrap has addresses of the form HOST:PORT.
	Bootstrap []string
	// Dial adds TLS if the listener needs it.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// SASL is nil if the client does not authenticate with SASL.
	SASL sasl.Mechanism
}

// HTTPListener is the port of a service's own HTTP API.
type HTTPListener struct {
	net.Listener

	UsesTLS bool
	// Hosts are the public host names under which the API is served.
	Hosts httpserver.Hosts
	// Authenticate returns the principal of a request. The text of an error is meant for the client. The error may be
	// httpserver.ErrTooManyLogins.
	Authenticate func(*http.Request) (principal string, err error)
	// WrapRegistry is the middleware with which a test cluster injects faults into the schema registry. It is nil elsewhere.
	WrapRegistry func(http.Handler) http.Handler
}

// Access is an operation of an HTTP client on a topic or on the cluster.
type Access struct {
	Principal string
	Request   *http.Request
	Operation kmsg.ACLOperation
	Topic     string // Empty for the cluster.
	LogDenial bool
}

// NewAuditEntry returns an entry for Host.Audit that names the client of an HTTP request.
func NewAuditEntry(r *http.Request, principal string) auditlog.Entry {
	address, _, _ := net.SplitHostPort(r.RemoteAddr) // A request from inside the process may have no address.
	return auditlog.Entry{Principal: principal, Address: address, Client: r.UserAgent()}
}

// TemporaryFile is a file without a name. Only one goroutine at a time may write it.
type TemporaryFile interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
}

// Backup is the store of moldau.remote.url, as far as it concerns a service whose data must match a restored cluster.
// Without that setting, it has no restore points, and the cluster is never replaced.
type Backup interface {
	// ID is a digest of the URL, or "" without one. It reveals a cluster that was restored from a copy of a backup.
	ID() string
	// Retention is the longest retention of restore points, or 0 if the backup is off.
	Retention() time.Duration
	// CheckGeneration returns ErrReplaced if a restore has replaced this cluster, or if the restore that created this
	// cluster was undone. Any other error means that the store cannot tell.
	CheckGeneration(context.Context) error
	// OldestRestorePoint returns when the oldest restore point was taken, and when the store says that it was written.
	// Both are Unix milliseconds, or 0 if there is none. Restore points remain when the backup is turned off.
	OldestRestorePoint(context.Context) (takenAt, storedAt int64, err error)
	// NewestUndone returns the highest generation whose restore was undone, or 0.
	NewestUndone(context.Context) (generation int32, err error)
}

// ErrReplaced means that this cluster must no longer change its object stores; see [Backup].
var ErrReplaced = errors.New("another generation of this cluster has taken the bucket over; stop one of the two")

// These are the client ids of the web console and of `moldau health`. A test cannot predict when these two clients send
// requests, so an injected fault affects them only if the test names their client id.
const (
	ConsoleClientID     = "moldau-console"
	HealthCheckClientID = "moldau-health"
)
