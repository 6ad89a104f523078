package api

import (
	"context"
	"iter"
	"log/slog"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/broker/internal/observe/instrument"
	"github.com/moldau-broker/moldau/broker/internal/observe/recorder"
	"github.com/moldau-broker/moldau/broker/internal/observe/telemetry"
	"github.com/moldau-broker/moldau/broker/internal/quota"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/move"
	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/broker/internal/share"
	"github.com/moldau-broker/moldau/broker/internal/share/stateclient"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/coordinator/txn"
	"github.com/moldau-broker/moldau/internal/tagged/backupstate"
	"github.com/moldau-broker/moldau/internal/tagged/nodestate"
	"github.com/moldau-broker/moldau/internal/tagged/scrubstate"
	"github.com/moldau-broker/moldau/protocol"
	"github.com/moldau-broker/moldau/protocol/config"
)

// HandlerEnv holds the dependencies of the request handlers. The node fills it in once. It does not
// change while requests are served, and it is safe for concurrent use. A field is nil only if its
// comment says what that means.
type HandlerEnv struct {
	NodeID    int32
	ClusterID string
	// InterBrokerListener is the name of the listener that the brokers use among themselves.
	InterBrokerListener string
	// Logger is for messages that an operator may have to act on. It is never used to log
	// every request.
	Logger *slog.Logger
	// LogLevel is the level of Logger. If it is nil, clients cannot change the level.
	LogLevel *slog.LevelVar
	// Buffers is a pool of buffers for encoded responses.
	Buffers *protocol.BufferPool

	// TokenSecret is Kafka's delegation.token.secret.key. Empty disables delegation tokens.
	TokenSecret string
	// NodePasswords returns the passwords of the users as which this node logs in to other nodes, by name.
	NodePasswords func() map[string]string
	// FetchMaxBytes is Kafka's fetch.max.bytes, the limit for the records of one Fetch response.
	FetchMaxBytes int
	// ReadFromRack is true if replica.selector.class names Kafka's RackAwareReplicaSelector.
	ReadFromRack bool
	// AutoCreateTopics is Kafka's auto.create.topics.enable.
	AutoCreateTopics bool
	// NamesZooKeeper is true if the node's settings were written for a Kafka broker that uses ZooKeeper.
	NamesZooKeeper bool
	// NoConsumerProtocol and NoStreamsProtocol are set if group.coordinator.rebalance.protocols
	// lacks consumer or streams.
	NoConsumerProtocol, NoStreamsProtocol bool

	Metadata
	Settings   Settings
	Controller Controller
	Quorum     Quorum
	Advertiser Advertiser
	Topics     TopicCreator

	Groups       GroupCoordinator
	Transactions TxnCoordinator
	TxnRouter    TxnRouter
	ProducerIDs  ProducerIDs
	ShareState   *stateclient.Client

	Replicas        ReplicaManager
	Fetches         *FetchSessions
	SharePartitions *share.Manager
	Backup          Backup      // Nil unless moldau.backup.enable is true.
	Tables          ServeTables // Nil without moldau.tables.url.
	Mirrors         Mirrors     // Nil without moldau.mirror.sources.

	// CheckGeneration is host.Backup.CheckGeneration.
	CheckGeneration func(context.Context) error

	// Authorizer decides what clients may do. Nil allows everything, as Kafka does without an
	// authorizer. Handlers call IsAuthorized.
	Authorizer Authorizer
	// Audit gets the administrative changes and the denials. Nil records nothing.
	Audit AuditLog
	// Quotas throttles clients. Nil throttles no client.
	Quotas *quota.Manager
	// Telemetry receives the metrics of clients. If it is nil, the telemetry APIs are not served.
	Telemetry *telemetry.Receiver
	// Requests counts the error codes in responses. Nil counts nothing.
	Requests *instrument.RequestMetrics

	// Recorder knows what the clients of this broker did. If it is nil, queries for that get no answer.
	Recorder *recorder.Recorder
	// ScrubMetadata starts the scrub of this node's metadata log. It may be nil.
	ScrubMetadata func()
	// Report returns the troubles and the version of this node, and of those of the given voters that answer. It may be nil.
	Report func(ctx context.Context, voters []int32) nodestate.Answer
	// UsedStore returns moldau.remote.url without its parameters, or "" if this node has never used that store. It may be nil.
	UsedStore func() string

	isOwn bool // See ServeOwnRequest.
}

// Metadata is what this node knows about the cluster.
type Metadata interface {
	// Image returns the newest metadata. A handler calls it once and uses that image for the whole
	// response.
	Image() *controller.Image
	// Features returns the supported and the finalized feature levels.
	Features() Features
}

// Settings gives the settings of this node that can change while it runs.
type Settings interface {
	// Layers returns the settings as of the given image, grouped by their source.
	Layers(*controller.Image) config.LayeredSettings
	// CheckDynamic returns an error if a node cannot use the given dynamic settings instead of its
	// current ones. The node is a node id, or "" for all brokers.
	CheckDynamic(node string, after map[string]string) error
	// IsDirCordoned reports whether a data directory accepts no new replicas (KIP-1066).
	IsDirCordoned(path string) bool
}

// Controller reaches the active controller.
type Controller interface {
	// IsActive reports whether the active controller is in this process.
	IsActive() bool
	// CallLocal sends a request to the controller in this process and waits until the resulting changes
	// are committed. It fails with coordinator.ErrNotCoordinator if that controller is not active.
	CallLocal(context.Context, controller.ClientRequest) (kmsg.Response, error)
	// CallAndApply is like CallLocal, but waits for a controller that is still loading. It then waits
	// up to five more seconds for this broker to apply the changes.
	CallAndApply(context.Context, controller.ClientRequest) (kmsg.Response, error)
	// ReportClosedConnection tells the controller in this process that a connection with heartbeats has ended.
	ReportClosedConnection(id uint64)
	// Forward sends a client's request to the active controller in another process.
	Forward(context.Context, *kmsg.EnvelopeRequest) (*kmsg.EnvelopeResponse, error)
	// AwaitForwarded waits up to five seconds for this broker to apply the changes of the requests that Forward has
	// returned from.
	AwaitForwarded(context.Context)
	// CatchUp waits until this broker has applied all that the active controller had committed before the call.
	CatchUp(context.Context) error
	// CheckNotFrozen returns an error while this node cannot follow the cluster's metadata, because its disk is full.
	CheckNotFrozen() error
}

// Quorum is this node's part of the metadata quorum.
type Quorum interface {
	// Describe returns the state of the quorum.
	Describe(context.Context) (QuorumState, error)
	// VoterIDs returns the node ids of the voters, as far as this node knows them.
	VoterIDs() []int32
	// HandleRequest serves the Raft requests of other nodes (Fetch, FetchSnapshot, Vote,
	// BeginQuorumEpoch and EndQuorumEpoch), and the requests that change voters.
	HandleRequest(context.Context, kmsg.Request) (kmsg.Response, error)
	// RaiseKRaftVersion raises kraft.version to 1 and waits for the commit. If a voter is not ready for that,
	// the error wraps kerr.InvalidUpdateVersion.
	RaiseKRaftVersion(ctx context.Context, validateOnly bool) error
}

// Advertiser knows how this node's listeners are advertised.
type Advertiser interface {
	// UsesLocalAddress reports whether a listener advertises the address to which the client has
	// connected. A listener does this if no advertised address is configured for it.
	UsesLocalAddress(listener string) bool
	// IsBehindPublishedPort reports whether the client is on the host of this broker's container, and
	// reaches the container only through a port that is published on its localhost.
	IsBehindPublishedPort(conn *rpc.Conn) bool
	// WarnLoopback is called when the broker advertises a loopback address to a client on another
	// machine. Without port forwarding, that client will try to connect to its own machine.
	WarnLoopback(conn *rpc.Conn, host string)
}

// TopicCreator creates the missing topics that a Metadata request asks for.
type TopicCreator interface {
	// AutoCreate creates a topic with the default settings. It must call the controller through send,
	// because send applies the client's quota.
	AutoCreate(ctx context.Context, topic string, send ControllerSender) error
}

// TxnRouter reaches the coordinator of a transaction, which may be on another broker.
type TxnRouter interface {
	// AddPartitions adds partitions to a transaction, or verifies that they are part of it. It returns
	// the same errors as TxnCoordinator.CallShard.
	AddPartitions(context.Context, txn.AddPartitionsRequest) (*kmsg.AddPartitionsToTxnResponseTransaction, error)
	// AnswerInquiry passes the question of another broker to shards of this broker.
	AnswerInquiry(context.Context, txn.BrokerInquiry) []txn.ShardAnswer
}

// ProducerIDs hands out producer ids that the cluster has never used.
type ProducerIDs interface {
	NextID(context.Context) (int64, error)
}

// ControllerSender sends a request to the active controller, and returns the response.
type ControllerSender func(context.Context, kmsg.Request) (kmsg.Response, error)

// ReplicaFinder is the part of replica.Manager that finds a replica.
type ReplicaFinder interface {
	Partition(topic string, n int32) (*replica.Partition, error)
}

// ReplicaManager has the methods of maintenance.Replicas that handlers use.
type ReplicaManager interface {
	ReplicaFinder
	Partitions() iter.Seq[*replica.Partition]
	Dirs() []*logdir.Dir
	Moves() []move.Progress
	StartScrub(topic string, bytesPerSecond int64)
	ScrubStatus(*logdir.Dir) scrubstate.Status
	AcceptLosses([]scrubstate.Corruption)
	MoveReplica(topic string, n int32, to *logdir.Dir) error
	TrafficHistory() []replica.TrafficSample
	Throttles() replica.Throttles
}

// brokerSettings returns the current settings of this broker.
func (e *HandlerEnv) brokerSettings() config.SettingValueGetter {
	return e.Settings.Layers(e.Image()).BrokerSettingGetter()
}

// Backup is a broker's part of the cluster's backup.
type Backup interface {
	// ServeStep runs a step of a round for the broker that leads it.
	ServeStep(ctx context.Context, request []byte) (reply []byte)
	State() backupstate.State
}
