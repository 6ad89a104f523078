package settings

import (
	"cmp"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/broker/internal/peer"
	"github.com/moldau-broker/moldau/broker/internal/quota"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/fetchsession"
	"github.com/moldau-broker/moldau/broker/internal/replica/replication"
	"github.com/moldau-broker/moldau/broker/internal/replica/scrub"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/quarantine"
	"github.com/moldau-broker/moldau/protocol/config"
)

// Network holds the settings of connections. A buffer size of 0 lets the operating system choose.
type Network struct {
	MaxRequestBytes int
	// MaxBytesBeforeAuth is sasl.server.max.receive.size, but at most 80 KiB. That is enough for the
	// largest bearer token (64 KiB), and bounds what an unauthenticated client can make the broker parse.
	MaxBytesBeforeAuth                  int
	QueuedBytes                         int64 // 0 selects the server's default.
	SendBufferBytes, ReceiveBufferBytes int
	IdleTimeout                         time.Duration
	Peers                               peer.Options // For connections to other nodes.
}

// Admin holds the settings of the HTTP listener for metrics, health checks and services.
type Admin struct {
	Address string // HOST:PORT; empty for none.
	Metrics bool   // From moldau.admin.metrics.
	// Hosts are the names under which metrics and services are served: those of moldau.admin.hosts, and those that
	// the settings or the machine give to this node.
	Hosts             []string
	TelemetryMaxBytes int
}

// Log holds the static settings of the partitions' logs. Live has the others.
type Log struct {
	Dirs           logdir.Options
	Store          logstore.Options // For each directory.
	CleanerEnabled bool
	CleanerThreads int
	Scrub          scrub.Options
}

// Metadata holds the settings of the metadata log.
type Metadata struct {
	Log            logstore.Config
	RequestTimeout time.Duration // Of requests within the quorum.
	RetentionBytes int64
	RetentionAge   time.Duration
	// A snapshot is due when the log has grown by SnapshotBytes, or when it has changed and the last
	// snapshot is older than SnapshotAge. An age of 0 means no limit.
	SnapshotBytes int64
	SnapshotAge   time.Duration
}

// Membership holds the settings with which a broker joins and leaves its cluster.
type Membership struct {
	HeartbeatInterval, SessionTimeout, RegistrationTimeout time.Duration
	DirFailureTimeout, StopDelay                           time.Duration
	ControlledShutdown                                     bool
	MaxReplicas                                            int64 // -1 means as many as fit, and 0 no limit.
}

// Replication holds the settings with which leaders watch their followers, and followers fetch.
type Replication struct {
	Timing             replica.ReplicationTimeouts
	Fetcher            replication.FetcherOptions
	ReceiveBufferBytes int
	ThrottleWindow     time.Duration // See throttle.NewLimiter.
}

// Requests holds the static settings of the request handlers.
type Requests struct {
	FetchMaxBytes                     int
	FetchSessions                     fetchsession.Config
	ConsumerProtocol, StreamsProtocol bool
	AutoCreate, ReadFromRack          bool
	// Partitions and Replicas apply to topics that are created automatically. As in Kafka, they are -1
	// if this broker's settings lack them, and then the controller's settings apply.
	Partitions int32
	Replicas   int16
}

// parseComponents fills in the settings of all components but the coordinators. The listeners must be final.
func (s parser) parseComponents() {
	v := s.Values
	s.Network = Network{
		MaxRequestBytes:    int(s.Budget(v, requestBytes)),
		MaxBytesBeforeAuth: int(min(v.Int("sasl.server.max.receive.size"), 80<<10)),
		QueuedBytes:        s.Budget(v, queuedBytes),
		SendBufferBytes:    s.socketBufferBytes("socket.send.buffer.bytes"),
		ReceiveBufferBytes: s.socketBufferBytes("socket.receive.buffer.bytes"),
		IdleTimeout:        v.DurationFromMillis("connections.max.idle.ms"),
		Peers: peer.Options{
			ClientID:       strconv.Itoa(int(s.NodeID)),
			RequestTimeout: v.DurationFromMillis("replica.socket.timeout.ms"),
			SetupTimeout:   v.DurationFromMillis("socket.connection.setup.timeout.ms"),
		},
	}
	s.Security.GenerateTLS, s.Security.Listeners = v.Bool(config.GenerateTLS), s.listenerSecurityConfigs()
	s.Security.ClientQuotas, s.Security.ControllerQuotas = parseWindow(v, "quota.window."), parseWindow(v, "controller.quota.window.")
	s.Log = Log{
		CleanerEnabled: v.Bool("log.cleaner.enable"), CleanerThreads: int(v.Int("log.cleaner.threads")),
		Scrub: scrub.Options{Period: v.DurationFromMillis(config.ScrubInterval), BytesPerSecond: v.Int(config.ScrubRate)},
		Dirs: logdir.Options{
			Paths: s.LogDirs, MetadataPath: s.Dir, ReserveBytes: v.Int(config.DirReserveBytes), HangTimeout: v.DurationFromMillis(config.DirHangTimeout),
		},
		Store: logstore.Options{
			MaxFiles:              descriptorsForLogs(),
			LoadThreads:           int(v.Int("num.recovery.threads.per.data.dir")),
			HighWatermarkInterval: v.NonZeroDuration("replica.high.watermark.checkpoint.interval.ms"),
			PointsInterval:        v.NonZeroDuration("log.flush.offset.checkpoint.interval.ms"),
			RetentionInterval:     v.DurationFromMillis("log.retention.check.interval.ms"),
			FirstRetention:        v.DurationFromMillis("log.initial.task.delay.ms"),

			ProducerExpiryInterval: v.DurationFromMillis("producer.id.expiration.check.interval.ms"),

			Quarantine: quarantine.Limits{MaxBytes: cmp.Or(v.Int(config.QuarantineBytes), -1), Retention: v.DurationFromMillis(config.QuarantineRetention)},
		},
	}
	if v.Bool(config.LogSync) {
		s.Log.Store.Sync.Mode = logstore.SyncAlways
	}
	s.Membership = Membership{
		HeartbeatInterval:   v.DurationFromMillis("broker.heartbeat.interval.ms"),
		SessionTimeout:      v.DurationFromMillis("broker.session.timeout.ms"),
		RegistrationTimeout: v.DurationFromMillis("initial.broker.registration.timeout.ms"),
		DirFailureTimeout:   v.DurationFromMillis("log.dir.failure.timeout.ms"),
		StopDelay:           v.DurationFromMillis(config.StopDelay),
		ControlledShutdown:  v.Bool("controlled.shutdown.enable"),
		MaxReplicas:         v.Int(config.MaxReplicas),
	}
	if s.Membership.StopDelay > 0 && !s.Membership.ControlledShutdown {
		s.Warnings = append(s.Warnings, config.Finding{Name: config.StopDelay, Instead: "the broker stops at once, because controlled.shutdown.enable is false"})
	}
	if s.Static["broker.heartbeat.interval.ms"] == "" && !s.IsSingleNode() { // Nothing can take over from a single node.
		s.Membership.HeartbeatInterval = controller.ShortHeartbeatInterval
	}
	backoff := v.NonZeroDuration("replica.fetch.backoff.ms")
	s.Replication = Replication{
		Timing: replica.ReplicationTimeouts{
			LagTime: v.DurationFromMillis("replica.lag.time.max.ms"), Backoff: backoff, CompactionHold: v.DurationFromMillis(config.CompactionHold),
		},
		Fetcher: replication.FetcherOptions{
			NodeID: s.NodeID, Backoff: backoff,
			MaxWait:           v.NonZeroDuration("replica.fetch.wait.max.ms"),
			MinBytes:          int32(v.Int("replica.fetch.min.bytes")),
			MaxBytes:          int32(v.Int("replica.fetch.response.max.bytes")),
			PartitionMaxBytes: int32(v.Int("replica.fetch.max.bytes")),
		},
		ReceiveBufferBytes: s.socketBufferBytes("replica.socket.receive.buffer.bytes"),
		// The limit of a day keeps the duration from overflowing.
		ThrottleWindow: time.Duration(min(v.Int("replication.quota.window.num")*v.Int("replication.quota.window.size.seconds"), 86400)) * time.Second,
	}
	s.parseAdmin()
	s.parseController()
	s.parseRequests()
}

func (s parser) parseAdmin() {
	a := Admin{Address: s.Values(config.AdminListener), Metrics: s.Values.Bool(config.AdminMetrics), TelemetryMaxBytes: int(s.Values.Int("telemetry.max.bytes"))}
	bound, _, _ := net.SplitHostPort(a.Address) // Listening reports an invalid address.
	a.Hosts = append(config.SplitList(s.Values(config.AdminHosts)), bound, HostName())
	for _, l := range slices.Concat(s.Listeners, s.ControllerListeners) {
		a.Hosts = append(a.Hosts, l.Host, l.AdvertisedHost)
	}
	s.Admin = a
}

// shortSessionTimeout is the default session of brokers with frequent heartbeats. It outlasts three lost
// TCP segments in a row (1.4 s) after a full interval, and the replacement of a frozen controller.
const shortSessionTimeout = 3 * time.Second

func (s parser) parseController() {
	v := s.Values
	s.Metadata = Metadata{
		Log: logstore.Config{
			SegmentBytes:   v.Int("metadata.log.segment.bytes"),
			SegmentAge:     v.DurationFromMillis("metadata.log.segment.ms"),
			RetentionBytes: -1, RetentionAge: -1, // Records are deleted only after a snapshot.
		},
		RequestTimeout: v.DurationFromMillis("controller.quorum.request.timeout.ms"),
		RetentionBytes: v.Int("metadata.max.retention.bytes"),
		RetentionAge:   v.DurationFromMillis("metadata.max.retention.ms"),
		SnapshotBytes:  v.Int("metadata.log.max.record.bytes.between.snapshots"),
		SnapshotAge:    v.DurationFromMillis("metadata.log.max.snapshot.interval.ms"),
	}
	s.Controller = controller.Config{
		NodeID:          s.NodeID,
		Schema:          controller.KafkaConfigSchema{Static: s.Static},
		NumPartitions:   int32(v.Int("num.partitions")),
		NoTopicDeletion: !v.Bool("delete.topic.enable"),
		SessionTimeout:  s.Membership.SessionTimeout,
		EarlyFencing:    true,
		ProbedListener:  s.InterBrokerListener,
		BalanceInterval: -1, // Leadership never moves back to the preferred replicas.
		UncleanInterval: v.DurationFromMillis("unclean.leader.election.interval.ms"),
		Tokens: controller.DelegationTokenConfig{
			Secret:        v("delegation.token.secret.key"),
			MaxLifetime:   v.DurationFromMillis("delegation.token.max.lifetime.ms"),
			RenewPeriod:   v.DurationFromMillis("delegation.token.expiry.time.ms"),
			CheckInterval: v.DurationFromMillis("delegation.token.expiry.check.interval.ms"),
		},
	}
	if s.Static["default.replication.factor"] != "" {
		s.Controller.ReplicationFactor = int16(v.Int("default.replication.factor"))
	}
	if s.Static[config.MinInsyncReplicas] != "" {
		s.Controller.MinInsyncReplicas = int(v.Int(config.MinInsyncReplicas))
	}
	if s.Static["broker.session.timeout.ms"] == "" {
		s.Controller.ShortSessionTimeout = shortSessionTimeout
	}
	if v.Bool("auto.leader.rebalance.enable") {
		s.Controller.BalanceInterval = time.Duration(v.Int("leader.imbalance.check.interval.seconds")) * time.Second
	}
}

func (s parser) parseRequests() {
	v := s.Values
	protocols := config.SplitList(strings.ToLower(v("group.coordinator.rebalance.protocols")))
	s.Requests = Requests{
		FetchMaxBytes: int(v.Int("fetch.max.bytes")),
		// In fetchsession.Config, 0 would select the default number of slots.
		FetchSessions:    fetchsession.Config{Slots: cmp.Or(int(v.Int("max.incremental.fetch.session.cache.slots")), -1)},
		ConsumerProtocol: slices.Contains(protocols, "consumer"), StreamsProtocol: slices.Contains(protocols, "streams"),
		AutoCreate: v.Bool("auto.create.topics.enable"), Partitions: -1, Replicas: -1,
		ReadFromRack: strings.TrimSpace(v("replica.selector.class")) == config.RackAwareSelector,
	}
	if s.Static["num.partitions"] != "" {
		s.Requests.Partitions = s.Controller.NumPartitions
	}
	if s.Static["default.replication.factor"] != "" {
		s.Requests.Replicas = s.Controller.ReplicationFactor
	}
}

func parseWindow(v config.SettingValueGetter, prefix string) quota.SamplingWindow {
	return quota.SamplingWindow{Samples: int(v.Int(prefix + "num")), Period: time.Duration(v.Int(prefix+"size.seconds")) * time.Second}
}

// socketBufferBytes returns the value of a setting for a socket buffer, or 0 if the operating system
// chooses. Kafka's default does not apply, because a fixed size turns off the kernel's tuning, which
// reaches several MiB.
func (s parser) socketBufferBytes(name string) int {
	if _, set := s.Static[name]; !set {
		return 0
	}
	return int(max(s.Values.Int(name), 0))
}
