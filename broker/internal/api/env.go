package api

import (
	"context"
	"iter"
	"log/slog"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/observe/instrument"
	"github.com/moldau-broker/moldau/broker/internal/observe/telemetry"
	"github.com/moldau-broker/moldau/broker/internal/quota"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/share"
	"github.com/moldau-broker/moldau/broker/internal/share/stateclient"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/coordinator/txn"
	"github.com/moldau-broker/moldau/protocol"
	"github.com/moldau-broker/moldau/protocol/config"
)

// HandlerEnv holds the dependencies of the request handlers. Package broker fills it in once. It does not
// change while requests are served, and it is safe for concurrent use. Tests fill in only what the
// tested handler needs.
type HandlerEnv struct {
	// NodeID is this broker's node.id.
	NodeID int32
	// ClusterID is the cluster id of the data directory.
	ClusterID string
	// Logger is for messages that an operator may have to act on. It is never used to log
	// every request.
	Logger *slog.Logger
	// Buffers is a pool of buffers for encoded responses. If it is nil, each response allocates a new
	// buffer.
	Buffers *protocol.BufferPool

	// Authorizer decides what clients may do. Nil allows everything, as Kafka does without an
	// authorizer. Handlers call IsAuthorized.
	Authorizer Authorizer
	// Quotas throttles clients. It may be nil.
	Quotas *quota.Manager
	// Telemetry receives the metrics of clients. If it is nil, the telemetry APIs are not served.
	Telemetry *telemetry.Receiver
	// TokenSecret is Kafka's delegation.token.secret.key. Empty disables delegation tokens.
	TokenSecret string
	// CheckDynamicSettings returns an error if a node cannot use the given dynamic settings instead of
	// its current ones. The node is a node id, or "" for all brokers. The function may be nil.
	CheckDynamicSettings func(node string, after map[string]string) error
	// LogLevel is the level of Logger. If it is nil, clients cannot change the level.
	LogLevel *slog.LevelVar
	// NoConsumerProtocol and NoStreamsProtocol are set if group.coordinator.rebalance.protocols
	// lacks consumer or streams.
	NoConsumerProtocol, NoStreamsProtocol bool
	// Features returns the cluster's feature levels. If this function is nil, the broker reports no
	// features and an unknown feature epoch.
	Features func() Features

	// Image returns the newest metadata that this broker knows. A handler calls it once
	// and uses that image for the whole response.
	Image func() *controller.Image
	// Reached reports whether a listener advertises the local address to which the client has
	// connected. A listener does this if no advertised address is configured for it.
	Reached func(listener string) bool
	// Misled, if not nil, is called when the broker advertises a loopback address to a client
	// on another machine. Without port forwarding, that client will try to connect to its own
	// machine.
	Misled func(conn *Conn, host string)
	// Settings returns the current settings of this broker.
	Settings func() config.SettingValueGetter
	// Layers returns the settings of this broker, grouped by their source.
	Layers func(*controller.Image) config.LayeredSettings
	// Control sends a request to the controller and waits until the resulting metadata changes are
	// committed. It then waits up to one more second for this broker to apply the changes.
	Control func(ctx context.Context, req controller.ClientRequest) (kmsg.Response, error)
	// Ask sends a request to the controller in this process and waits until the resulting changes are
	// committed. It fails with NOT_CONTROLLER if the active controller is not in this process.
	Ask func(ctx context.Context, req controller.ClientRequest) (kmsg.Response, error)
	// Active reports whether the active controller is in this process. The function is nil in a
	// single-node cluster.
	Active func() bool
	// Forward sends a client's request to the active controller in another process.
	Forward func(ctx context.Context, req *kmsg.EnvelopeRequest) (*kmsg.EnvelopeResponse, error)
	// MetadataLog serves the Raft requests of other nodes: Fetch, FetchSnapshot, Vote,
	// BeginQuorumEpoch and EndQuorumEpoch. It also serves the requests that change voters.
	MetadataLog func(ctx context.Context, req kmsg.Request) (kmsg.Response, error)
	// AutoCreate creates a missing topic with the default settings when a Metadata request asks for
	// the topic. It is nil if auto.create.topics.enable is false. It must call the controller through
	// send, because send applies the client's quota.
	AutoCreate func(ctx context.Context, topic string, send ControllerSender) error
	// Quorum returns the state of the metadata quorum.
	Quorum func(context.Context) (QuorumState, error)
	// Groups is the group coordinator.
	Groups GroupCoordinator
	// ShareState reaches the share coordinators.
	ShareState *stateclient.Client
	// Transactions is the transaction coordinator.
	Transactions TxnCoordinator

	// AddAtCoordinator asks the transaction coordinator to add partitions to a transaction, or to
	// verify that they are part of it. The coordinator may be on another broker. The function returns
	// the same errors as TxnCoordinator.CallShard. If the field is nil, handlers use the coordinator
	// in this process.
	AddAtCoordinator func(ctx context.Context, in txn.AddPartitionsRequest) (*kmsg.AddPartitionsToTxnResponseTransaction, error)

	// Replicas gives access to the partition replicas on this broker.
	Replicas ReplicaManager
	// Cordoned reports whether the data directory is cordoned, which means that it accepts no new
	// replicas (KIP-1066). If the function is nil, the directory is never cordoned.
	Cordoned func() bool
	// Fetches holds the fetch sessions. If it is nil, fetch sessions are disabled.
	Fetches *FetchSessions
	// SharePartitions delivers records to the members of share groups.
	SharePartitions *share.Manager
	// FetchMaxBytes is Kafka's fetch.max.bytes. It limits the total size of the records in a Fetch
	// response. Zero selects the default of 55 MiB.
	FetchMaxBytes int
	// ProducerID returns a new producer id.
	ProducerID func(ctx context.Context) (int64, error)

	// Requests counts the error codes in responses. It may be nil.
	Requests *instrument.RequestMetrics
	// Audit, if not nil, is called with every response that kmsg encodes. Tests use it to
	// check rules that apply to all handlers.
	Audit func(*RawRequest, kmsg.Response)
}

// ControllerSender sends a request to the active controller, and returns the response.
type ControllerSender func(context.Context, kmsg.Request) (kmsg.Response, error)

// ReplicaManager has the methods of replica.Manager that handlers use.
type ReplicaManager interface {
	Partition(topic string, n int32) (*replica.Partition, error)
	Partitions() iter.Seq[*replica.Partition]
	LogDir() replica.LogDir
}

func (e *HandlerEnv) features() Features {
	if e.Features == nil {
		return Features{Epoch: -1}
	}
	return e.Features()
}
