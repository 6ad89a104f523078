package config

// The settings of replication throttles (KIP-73). The rates belong to brokers, and the lists to topics.
const (
	LeaderThrottledRate       = "leader.replication.throttled.rate"
	FollowerThrottledRate     = "follower.replication.throttled.rate"
	LeaderThrottledReplicas   = "leader.replication.throttled.replicas"
	FollowerThrottledReplicas = "follower.replication.throttled.replicas"
)

// RackAwareSelector is the value of replica.selector.class that lets consumers read from followers (KIP-392).
const RackAwareSelector = "org.apache.kafka.common.replica.RackAwareReplicaSelector"

// clusterSettings lists the settings of nodes, controllers and replication.
func clusterSettings() []*SettingDefinition {
	return []*SettingDefinition{
		{
			Name: "alter.config.policy.class.name", Type: ClassRef, NoDefault: true, Class: Rejected,
			Doc:     "A Java class that may reject settings; no Java runs here.",
			Instead: "every valid change of settings is allowed",
		},
		{
			Name: "alter.log.dirs.replication.quota.window.num", Type: Int, Default: "11", Class: Inert,
			Doc: "Window of the throttle of moves between data directories. Moldau paces each step and needs none.",
		},
		{
			Name: "alter.log.dirs.replication.quota.window.size.seconds", Type: Int, Default: "1", Class: Inert,
			Doc: "Window of the throttle of moves between data directories. Moldau paces each step and needs none.",
		},
		{
			Name: "auto.create.topics.enable", Type: Boolean, Default: "true", Class: Works,
			Doc: "Whether asking for the metadata of a missing topic creates it.",
		},
		{
			Name: "auto.leader.rebalance.enable", Type: Boolean, Default: "true", Class: Works,
			Doc: "Whether the controller moves leaderships back to the preferred replicas.",
		},
		{
			Name: "broker.heartbeat.interval.ms", Type: Int, Default: "2000", Class: Works,
			Doc: "How often a broker tells the controller that it lives. If it is not set, a node of a cluster uses 500.",
		},
		{
			Name: "broker.id", Type: Int, Default: "-1", Class: Works,
			Doc: "The old name of node.id.",
		},
		{
			Name: "broker.rack", Type: String, NoDefault: true, Class: Works,
			Doc: "The rack of this broker; the replicas of a partition are spread over racks.",
		},
		{
			Name: "broker.session.timeout.ms", Type: Int, Default: "9000", Class: Works,
			Doc: "After how long without a heartbeat the controller fences a broker. If it is not set, 3000 applies to Moldau brokers with a heartbeat interval of at most 500.",
		},
		{
			Name: "controlled.shutdown.enable", Type: Boolean, Default: "true", Class: Works,
			Doc: "Whether a stopping broker hands its partitions over first.",
		},
		{
			Name: "controller.listener.names", Type: List, NoDefault: true, Class: Works,
			Doc: "The listeners that the controller uses; clients are not served there.", check: listValidator(false),
		},
		{
			Name: "controller.quorum.append.linger.ms", Type: Int, Default: "25", Class: Inert,
			Doc: "How long the active controller collects records before it writes them; here it does not wait.",
		},
		{
			Name: "controller.quorum.auto.join.enable", Type: Boolean, Default: "false", Class: Works,
			Doc: "Whether a controller makes itself a voter when it starts, also in place of its lost disk. It needs kraft.version 1.",
		},
		{
			Name: "controller.quorum.bootstrap.servers", Type: List, Class: Works,
			Doc: "Controllers as host:port, which a node asks for the leader of the quorum.",
		},
		{
			Name: "controller.quorum.election.backoff.max.ms", Type: Int, Default: "1000", Class: Works,
			Doc: "The longest wait of a controller before it stands for election after its leader has stepped down.",
		},
		{
			Name: "controller.quorum.election.timeout.ms", Type: Int, Default: "1000", Class: Works,
			Doc: "How long an election of the quorum's leader may take, and up to twice as long by chance.",
		},
		{
			Name: "controller.quorum.fetch.max.bytes", Type: Int, Default: "1048576", Class: Inert, check: minValidator(1),
			Doc: "The most bytes of the metadata log that Kafka asks for in one request.",
		},
		{
			Name: "controller.quorum.fetch.snapshot.max.bytes", Type: Int, Default: "1048576", Class: Inert, check: minValidator(1),
			Doc: "The most bytes of a metadata snapshot that Kafka asks for in one request.",
		},
		{
			Name: "controller.quorum.fetch.timeout.ms", Type: Int, Default: "2000", Class: Works,
			Doc: "How long a controller follows an unresponsive leader.",
		},
		{
			Name: "controller.quorum.request.timeout.ms", Type: Int, Default: "2000", Class: Works,
			Doc: "How long a request between controllers may take.",
		},
		{
			Name: "controller.quorum.retry.backoff.ms", Type: Int, Default: "20", Class: Works,
			Doc: "The pause after a failed request between controllers.",
		},
		{
			Name: "controller.quorum.voters", Type: List, Class: Works,
			Doc: "The controllers as id@host:port.",
		},
		{
			Name: "controller.quota.window.num", Type: Int, Default: "11", Class: Works, check: minValidator(1),
			Doc: "The number of periods over which usage is averaged.",
		},
		{
			Name: "controller.quota.window.size.seconds", Type: Int, Default: "1", Class: Works, check: minValidator(1),
			Doc: "The length of each period over which usage is averaged.",
		},
		{
			Name: "controller.socket.timeout.ms", Type: Int, Default: "30000", Class: Ignored,
			Doc:     "Timeout of requests to the controller; here each kind of request has its own.",
			Instead: "each kind of request to the controller has a fixed timeout",
		},
		{
			Name: "create.topic.policy.class.name", Type: ClassRef, NoDefault: true, Class: Rejected,
			Doc:     "A Java class that may reject new topics; no Java runs here.",
			Instead: "every valid topic can be created",
		},
		{
			Name: "default.replication.factor", Type: Int, Default: "1", Class: Works,
			Doc: "The replication factor of topics made without one." + safeReplicasDoc,
		},
		{
			Name: "delete.topic.enable", Type: Boolean, Default: "true", Class: Works,
			Doc: "Whether topics can be deleted.",
		},
		{
			Name: "early.start.listeners", Type: List, NoDefault: true, Class: Ignored,
			Doc:     "Listeners that open before the broker is ready; only the controller's does.",
			Instead: "only the controller listeners open before the node has read its metadata",
		},
		{
			Name: FollowerThrottledRate, Type: Long, Default: maxLong, Class: Works, Update: ClusterWide, Internal: true,
			Doc: "How many bytes a second a broker fetches for the replicas in " + FollowerThrottledReplicas + ".", check: minValidator(0),
		},
		{
			Name: "initial.broker.registration.timeout.ms", Type: Int, Default: "60000", Class: Works,
			Doc: "How long a starting broker tries to register.",
		},
		{
			Name: "inter.broker.listener.name", Type: String, NoDefault: true, Class: Works,
			Doc: "The listener that brokers use between themselves.",
		},
		{
			Name: "leader.imbalance.check.interval.seconds", Type: Long, Default: "300", Class: Works,
			Doc: "How often the controller moves leaderships back to the preferred replicas.",
		},
		{
			Name: LeaderThrottledRate, Type: Long, Default: maxLong, Class: Works, Update: ClusterWide, Internal: true,
			Doc: "How many bytes a second a broker sends to the followers of the replicas in " + LeaderThrottledReplicas + ".", check: minValidator(0),
		},
		{
			Name: "metadata.log.dir", Type: String, NoDefault: true, Class: Works,
			Doc: "The directory of the metadata log; by default the first of log.dirs.",
		},
		{
			Name: "metadata.log.max.record.bytes.between.snapshots", Type: Long, Default: "20971520", Class: Works,
			Doc: "After how many bytes of metadata records a snapshot is made.", check: minValidator(1),
		},
		{
			Name: "metadata.log.max.snapshot.interval.ms", Type: Long, Default: "3600000", Class: Works,
			Doc: "After how long a snapshot of new metadata records is made.", check: minValidator(0),
		},
		{
			Name: "metadata.log.segment.bytes", Type: Int, Default: "1073741824", Class: Works,
			Doc: "How large a segment of the metadata log grows.", check: minValidator(8388608),
		},
		{
			Name: "metadata.log.segment.ms", Type: Long, Default: "604800000", Class: Works,
			Doc: "How old a segment of the metadata log grows.",
		},
		{
			Name: "metadata.max.idle.interval.ms", Type: Int, Default: "500", Class: Ignored,
			Doc:     "How often an idle controller writes an empty record.",
			Instead: "an idle controller writes no records",
			Same:    []string{"0"},
		},
		{
			Name: "metadata.max.retention.bytes", Type: Long, Default: "104857600", Class: Works,
			Doc: "How many bytes of metadata log and snapshots are kept.",
		},
		{
			Name: "metadata.max.retention.ms", Type: Long, Default: "604800000", Class: Works,
			Doc: "How long metadata log and snapshots are kept.",
		},
		{
			Name: "node.id", Type: Int, NoDefault: true, Class: Works,
			Doc: "The id of this node.", check: minValidator(0),
		},
		{
			Name: "num.partitions", Type: Int, Default: "1", Class: Works,
			Doc: "How many partitions a topic made without a count gets.", check: minValidator(1),
		},
		{
			Name: "num.replica.fetchers", Type: Int, Default: "1", Class: Works, Update: ClusterWide,
			Doc: "Over how many connections a broker copies the partitions of one other broker. It uses more if one would have over 8,000 partitions.", check: minValidator(1),
		},
		{
			Name: "process.roles", Type: List, NoDefault: true, Class: Works,
			Doc: "What this node is: broker, controller, or both.", check: listValidator(false, "broker", "controller"),
		},
		{
			Name: "replica.alter.log.dirs.io.max.bytes.per.second", Type: Long, Default: maxLong, Class: Works, Update: ClusterWide, Internal: true,
			Doc: "How many bytes a second a broker moves between its data directories.", check: minValidator(0),
		},
		{
			Name: "replica.fetch.backoff.ms", Type: Int, Default: "1000", Class: Works,
			Doc: "The pause of a follower after a failed fetch.",
		},
		{
			Name: "replica.fetch.max.bytes", Type: Int, Default: "1048576", Class: Works,
			Doc: "How many bytes of a partition a follower fetches at once, unless its first batch is larger.",
		},
		{
			Name: "replica.fetch.min.bytes", Type: Int, Default: "1", Class: Works,
			Doc: "How many bytes the leader waits for before it responds to a follower.",
		},
		{
			Name: "replica.fetch.response.max.bytes", Type: Int, Default: "10485760", Class: Works,
			Doc: "How many bytes a follower fetches at once.",
		},
		{
			Name: "replica.fetch.wait.max.ms", Type: Int, Default: "500", Class: Works,
			Doc: "How long the leader waits for new records before it responds to a follower.",
		},
		{
			Name: "replica.high.watermark.checkpoint.interval.ms", Type: Long, Default: "5000", Class: Works,
			Doc: "How often high watermarks are written.",
		},
		{
			Name: "replica.lag.time.max.ms", Type: Long, Default: "30000", Class: Works,
			Doc: "How long a follower may lag before it leaves the in-sync replicas.",
		},
		{
			Name: "replica.selector.class", Type: String, NoDefault: true, Class: Works,
			Doc:     "With " + RackAwareSelector + ", a consumer reads from a replica in its client.rack.",
			Instead: "every consumer reads from the leader, because only Kafka's RackAwareReplicaSelector is built in",
			Same:    []string{RackAwareSelector},
		},
		{
			Name: "replica.socket.receive.buffer.bytes", Type: Int, Default: "65536", Class: Works,
			Doc: "The receive buffer of a follower's socket. If it is not set or -1, the operating system adapts the size.",
		},
		{
			Name: "replica.socket.timeout.ms", Type: Int, Default: "30000", Class: Works,
			Doc: "How long a request of a follower may take.",
		},
		{
			Name: "replication.quota.window.num", Type: Int, Default: "11", Class: Works,
			Doc: "For how many windows a replication throttle remembers that in-sync replicas have exceeded its rate.", check: minValidator(1),
		},
		{
			Name: "replication.quota.window.size.seconds", Type: Int, Default: "1", Class: Works,
			Doc: "The length of a window of the replication throttles.", check: minValidator(1),
		},
		{
			Name: "unclean.leader.election.interval.ms", Type: Long, Default: "300000", Class: Works, Internal: true, check: minValidator(1),
			Doc: "How often the controller tries unclean elections for partitions without a leader.",
		},
	}
}
